"""Runs a cluster with sandboxes on Debian's own kernel with cgroup v2, as the Debian package does by default.

The virtual machine sees this machine's files read-only, and has an ext4 disk for the cluster."""

import os
import platform
import re
import shutil
import subprocess

import pytest

from harness.cluster import BIN, INITDB_IMAGES, PG_BIN, ROOT

pytestmark = [pytest.mark.long, pytest.mark.skipif(platform.machine() != "x86_64" or os.geteuid() != 0, reason="needs root on x86-64")]

MODULES = ["virtio_pci", "virtio_blk", "9pnet_virtio", "9p", "crc32c_generic", "ext4", "loop"]
INIT = """#!/busybox sh
/busybox mkdir /proc /new; /busybox mount -t proc none /proc
for module in /*.ko*; do insmod $module; done
mount -t 9p -o ro,trans=virtio,msize=512000,cache=loose host /new
mount -t proc none /new/proc; mount -t sysfs none /new/sys; mount -t cgroup2 -o nsdelegate none /new/sys/fs/cgroup
mount -t devtmpfs none /new/dev; mkdir /new/dev/shm; mount -t tmpfs none /new/dev/shm; mount -t ext4 /new/dev/vda /new/mnt
ip link set lo up
exec switch_root /new /bin/bash -ex {script}
"""
SCRIPT = """
export PATH={path}:/usr/sbin:/usr/bin HOME=/mnt PAGER=cat TMPDIR=/dev/shm
cd /mnt
trap 'tail -n 8 .helium/control.log .helium/endpoints/*/*.log' EXIT
eventually() {{ for _ in $(seq 120); do "$@" && return; sleep 1; done; false; }}
is_frozen() {{ grep -qx 'frozen 1' /sys/fs/cgroup/helium-*/ep-*/cgroup.events; }}
wake() {{ eventually psql "$url" -c SELECT; }}  # An emulated start can take longer than the proxy waits.
helium init --isolation tenants --no-pgpass --num-safekeepers 1
helium config set sandbox-disk 1GB
mkdir -m 700 .helium/pageserver_1/initdb_cache
ln -s {images}/initdb_* .helium/pageserver_1/initdb_cache || true
helium start
url=$(helium project create shop)
endpoint=$(ls .helium/endpoints)
wake
psql "$url" -c "CREATE UNLOGGED TABLE u (id bigint); COPY u FROM PROGRAM 'id -u'"
helium endpoint stop "$endpoint"
curl -fsX PATCH -H "Authorization: Bearer $(helium api-key create test)" --json '{{"endpoint": {{"suspend_timeout_seconds": 2}}}}' \\
  "http://127.0.0.1:7480/api/v2/projects/$(jq -r .tenant_id .helium/endpoints/*/endpoint.json)/endpoints/$endpoint"
wake
started=$(psql "$url" -Atc 'SELECT pg_postmaster_start_time()')
eventually is_frozen
psql "$url" -Atc "SELECT 'result ' || (id > 2e9) || ' ' || (pg_postmaster_start_time() = '$started') FROM u"
helium stop
echo "loop devices: $(losetup -n | wc -l)"
"""


def test_a_sandbox_starts_stops_and_freezes(tmp_path):
    def run(*command, **options):
        return subprocess.check_output(command, text=True, errors="replace", stdin=subprocess.DEVNULL, **{"cwd": tmp_path} | options)

    run(ROOT / "scripts" / "deps", "vm")
    run("apt-get", "download", re.search(r"Depends: (\S+)", run("apt-cache", "depends", "linux-image-amd64"))[1])
    run("dpkg-deb", "-x", next(tmp_path.glob("*.deb")), ".")
    kernel, root = next(tmp_path.glob("boot/vmlinuz-*")), tmp_path / "root"
    version, base = kernel.name.removeprefix("vmlinuz-"), next(tmp_path.glob("**/lib/modules")).parent.parent
    run("depmod", "-b", base, version)
    root.mkdir()
    modules = re.findall(r"insmod (\S+)", run("modprobe", "-d", base, "-S", version, "--show-depends", "-a", *MODULES))
    for number, module in enumerate(dict.fromkeys(modules)):
        shutil.copy(module, root / f"{number:02}-{os.path.basename(module)}")
    shutil.copy(shutil.which("busybox"), root)
    (tmp_path / "script").write_text(SCRIPT.format(path=f"{BIN}:{PG_BIN}", images=INITDB_IMAGES))
    (root / "init").write_text(INIT.format(script=tmp_path / "script"))
    (root / "init").chmod(0o755)
    run("sh", "-c", "find . | busybox cpio -o -H newc >../initrd", cwd=root)
    run("mke2fs", "-qt", "ext4", "disk", "8G")
    output = run("qemu-system-x86_64", "-cpu", "Nehalem", "-m", "3G", "-nographic", "-no-reboot", "-nic", "none", "-kernel", kernel,
                 "-initrd", "initrd", "-append", "console=ttyS0 quiet panic=-1 mitigations=off", "-drive", "file=disk,format=raw,if=virtio",
                 "-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap", timeout=1800)
    assert "result true true" in output and "loop devices: 0" in output, output[-9000:]
