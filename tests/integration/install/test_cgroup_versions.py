"""Runs the unit tests of the cgroups on Debian's kernel in a virtual machine, because a running machine has only one of the
two versions of cgroups."""

import pathlib
import platform
import re
import shutil
import subprocess

import pytest

from harness.cluster import BIN, ROOT

pytestmark = [pytest.mark.long, pytest.mark.skipif(platform.machine() != "x86_64", reason="the virtual machine is x86-64")]

MOUNTS = {
    "v2": "mount -t cgroup2 none /cgroup",
    "v1": "for each in cpu,cpuacct memory pids freezer; do mkdir /cgroup/$each; mount -t cgroup -o $each none /cgroup/$each; done",
}


@pytest.fixture(scope="module")
def kernel(tmp_path_factory):
    subprocess.run([ROOT / "scripts" / "deps", "vm"], check=True)
    directory = tmp_path_factory.mktemp("kernel")
    depends = subprocess.check_output(["apt-cache", "depends", "linux-image-cloud-amd64"], text=True)
    subprocess.run(["apt-get", "download", re.search(r"Depends: (\S+)", depends)[1]], cwd=directory, check=True)
    subprocess.run(["dpkg-deb", "-x", next(directory.glob("*.deb")), directory], check=True)
    return next(directory.glob("boot/vmlinuz-*"))


@pytest.mark.parametrize("version", MOUNTS)
def test_the_limits_work_with_each_version_of_cgroups(kernel, version, tmp_path):
    root, program, busybox = tmp_path / "root", BIN.parent / "tests" / "limits_test", shutil.which("busybox")
    libraries = re.findall(r"(/\S+) \(", subprocess.check_output(["ldd", program], text=True))
    for file in map(pathlib.Path, [program, busybox, *libraries]):
        (root / file.parent.relative_to("/")).mkdir(parents=True, exist_ok=True)
        shutil.copy(file, root / file.relative_to("/"))
    (root / "init").write_text(f"#!{busybox} sh\n{busybox} mkdir /proc /cgroup\n{busybox} mount -t proc none /proc\n"
                               f"{MOUNTS[version]}\n{program} --gtest_color=no\necho status $?\nreboot -f\n")
    (root / "init").chmod(0o755)
    subprocess.run("find . | busybox cpio -o -H newc >../initrd", shell=True, cwd=root, check=True)
    output = subprocess.check_output(["qemu-system-x86_64", "-cpu", "max", "-m", "1G", "-nographic", "-no-reboot", "-nic", "none",
                                      "-kernel", kernel, "-initrd", tmp_path / "initrd", "-append", "console=ttyS0 quiet panic=-1"],
                                     stdin=subprocess.DEVNULL, text=True, errors="replace", timeout=600)
    assert "status 0" in output and "OK ] EndpointGroupsTest." in output and "SKIPPED" not in output, output
