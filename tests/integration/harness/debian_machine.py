"""A clean Debian system for tests: a root file system from mmdebstrap, which systemd-nspawn runs or boots. Needs root.

Commands before boot() use the host's network, so that they can download packages. After boot(), the machine has its own
network with only a loopback interface, so it can use Helium's default ports. It can also create sandboxes, because it
has loop devices and a cgroup of its own.
"""

import contextlib
import fcntl
import pathlib
import shutil
import signal
import subprocess

from harness import cgroups
from harness.cluster import ROOT, wait_until

CACHE = pathlib.Path("/var/cache/helium/debian")
BASE_PACKAGES = "systemd,systemd-sysv,dbus,sudo,ca-certificates,man-db,bash-completion,procps"
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8",
               "DEBIAN_FRONTEND": "noninteractive", "NODE_EXTRA_CA_CERTS": "/etc/ssl/certs/ca-certificates.crt"}
# systemd-nspawn mounts /sys and the controllers of cgroup v1 read-only. This unit makes only the parts writable that sandboxes
# need, because the machine would otherwise change the settings of the host's kernel when it boots.
MOUNTS_SERVICE = f"""[Unit]
Before=helium.service
ConditionVirtualization=container
[Service]
Type=oneshot
ExecStart=mount --bind /mnt/block /sys/devices/virtual/block
ExecStart=sh -ec 'cd /sys/fs/cgroup; [ -e cgroup.procs ] || for c in {" ".join(cgroups.V1_CONTROLLERS)}; do mount -o remount,bind,rw $$PWD/$$c; done'
[Install]
WantedBy=multi-user.target
"""
TEST_SERVICE = """[Unit]
After=multi-user.target
SuccessAction=poweroff
FailureAction=poweroff
[Service]
User=root
WorkingDirectory=~
Environment=PAGER=cat
ExecStart=bash -euxo pipefail /dev/vdb
StandardOutput=tty
"""


@contextlib.contextmanager
def one_worker_at_a_time():
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def run_script(prefix, script, timeout, check=True):
    """Runs a bash script behind a command prefix. Returns its standard output, or with check=False the whole result."""
    result = subprocess.run([*prefix, "bash", "-euo", "pipefail", "-c", script], env=ENVIRONMENT, stdin=subprocess.DEVNULL,
                            capture_output=True, text=True, timeout=timeout)
    print(f"$ {script}\n{result.stdout[-6000:]}{result.stderr[-3000:]}")
    if not check:
        return result
    assert result.returncode == 0, f"status {result.returncode}: {script}\n{result.stdout[-6000:]}{result.stderr[-3000:]}"
    return result.stdout


class DebianMachine:
    def __init__(self, suite, directory, cgroup, binds=()):
        """`suite` is bookworm or trixie. `cgroup` is an unused name. `binds` has (host directory, directory in the machine) pairs."""
        self.root, self.cgroup, self.nspawn, self.init_pid = directory / "root", cgroup, None, None
        self.options = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--link-journal=no", "--directory",
                        self.root, f"--machine={directory.name.replace('_', '0')}x",
                        *(f"--bind={host}:{inside}" for host, inside in binds)]
        base = CACHE / f"{suite}.tar"
        with one_worker_at_a_time():
            subprocess.run([ROOT / "scripts" / "deps", "systems"], check=True)
            if not base.exists():
                new = CACHE / "new.tar"
                subprocess.run(["mmdebstrap", "--quiet", "--variant=minbase", f"--include={BASE_PACKAGES}", suite, new], check=True)
                new.rename(base)
        self.root.mkdir()
        subprocess.run(["tar", "-xf", base, "-C", self.root], check=True)
        # A network that inspects TLS has its own authority, which the host trusts.
        shutil.copytree("/usr/local/share/ca-certificates", self.root / "usr/local/share/ca-certificates", dirs_exist_ok=True)
        (self.root / "etc/apt/apt.conf.d/50yes").write_text('APT::Get::Assume-Yes "true";\n')
        (self.root / "etc/systemd/system/sandbox-mounts.service").write_text(MOUNTS_SERVICE)
        self.run("systemctl enable sandbox-mounts && update-ca-certificates && apt-get -qq update")

    def run(self, script, timeout=600, check=True):
        """Runs a bash script as root, in /root. See run_script()."""
        if self.init_pid:
            prefix = [*cgroups.join_command(cgroups.directories_of_process(self.cgroup, self.init_pid)),
                      "nsenter", "--target", str(self.init_pid), "--all", "--root", "--wdns=/root"]
        else:
            prefix = [*self.options, "--as-pid2", "--pipe", "--chdir=/root", "--resolv-conf=copy-host",
                      *(f"--setenv={name}={value}" for name, value in ENVIRONMENT.items())]
        return run_script(prefix, script, timeout, check)

    def boot(self):
        self.nspawn = subprocess.Popen([*cgroups.join_command(cgroups.create(self.cgroup)), *self.options, "--boot", "--private-network",
                                        "--console=passive", "--bind=/dev/loop-control", "--bind=/sys/devices/virtual/block:/mnt/block"],
                                       stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        children = pathlib.Path(f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children")

        def has_systemd():
            for pid in children.read_text().split():
                with contextlib.suppress(OSError):
                    if pathlib.Path(f"/proc/{pid}/comm").read_text() == "systemd\n":
                        self.init_pid = int(pid)
            return self.init_pid

        wait_until(has_systemd, 60)
        wait_until(lambda: self.run("systemctl is-system-running", check=False).stdout in ("running\n", "degraded\n"), 300, interval=0.3)

    def shut_down(self):
        if self.nspawn:
            self.nspawn.send_signal(signal.SIGTERM)  # systemd-nspawn turns it into an orderly shutdown
            self.nspawn.wait(300)
            cgroups.remove(self.cgroup)
        self.nspawn = self.init_pid = None

    def run_on_own_kernel(self, script):
        """Boots the machine in an emulator, runs a bash script as root, and shuts it down. Returns the console's output.

        The machine must have a kernel package for x86-64. The first call copies its files to a disk, which later calls keep."""
        disk, script_disk = self.root.with_name("disk"), self.root.with_name("script")
        if not disk.exists():
            subprocess.run([ROOT / "scripts" / "deps", "vm"], check=True)
            (self.root / "etc/systemd/system/test.service").write_text(TEST_SERVICE)
            subprocess.run(["mke2fs", "-qt", "ext4", "-d", self.root, disk, "30G"], check=True)
        script_disk.write_text(f"{script}\necho script has succeeded".ljust(1 << 16))
        output = subprocess.check_output(
            ["qemu-system-x86_64", "-cpu", "Nehalem", "-smp", "2", "-m", "4G", "-nographic", "-no-reboot", "-nic", "none",
             "-kernel", next(self.root.glob("boot/vmlinuz-*")), "-initrd", next(self.root.glob("boot/initrd.img-*")),
             "-append", "root=/dev/vda rw console=ttyS0 quiet panic=-1 mitigations=off systemd.wants=test.service systemd.mask=getty.target",
             *(word for file in (disk, script_disk) for word in ("-drive", f"file={file},format=raw,if=virtio"))],
            stdin=subprocess.DEVNULL, text=True, errors="replace", timeout=1800)
        print(output)
        assert "script has succeeded" in output, output[-9000:]
        return output
