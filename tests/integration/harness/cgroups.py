"""Gives a test a cgroup of its own, for the setting compute-cgroup or for a container."""

import contextlib
import os
import pathlib
import re
import uuid

import pytest

MOUNT = pathlib.Path("/sys/fs/cgroup")
V1_CONTROLLERS = ("cpu", "cpuacct", "memory", "pids", "freezer")


def directories(cgroup):
    """Returns the directories of a cgroup: one with cgroup v2, and one for each controller with v1."""
    return [path for base in (MOUNT, *MOUNT.iterdir()) if (path := base / cgroup.lstrip("/")).is_dir()]


def unused_name():
    """Returns the name of a cgroup that does not exist yet, or None if this process cannot create one."""
    # With v1, the endpoints stay below the test's own memory group. With v2, a group with processes cannot have children.
    v1_group = re.search(r":memory:(.*)", pathlib.Path("/proc/self/cgroup").read_text())
    if not os.access(MOUNT / ("memory" if v1_group else "") / "cgroup.procs", os.W_OK):
        return None
    return os.path.join(v1_group[1] if v1_group else "/", f"helium-test-{uuid.uuid4().hex}")


def create(cgroup):
    """Creates a cgroup in the hierarchies that Helium and systemd use, and returns its directories."""
    if (MOUNT / "cgroup.procs").exists():
        (MOUNT / "cgroup.subtree_control").write_text("+cpu +memory +pids")
    for hierarchy in ("", "systemd", "unified", *V1_CONTROLLERS):
        if (MOUNT / hierarchy / "cgroup.procs").exists():
            (MOUNT / hierarchy / cgroup.lstrip("/")).mkdir(parents=True, exist_ok=True)
    return directories(cgroup)


def directories_of_process(cgroup, pid):
    """Returns the directories at or below a cgroup that contain this process."""
    names = {line.split(":", 2)[2] for line in pathlib.Path(f"/proc/{pid}/cgroup").read_text().splitlines()}
    return [path for name in names if name.startswith(cgroup) for path in directories(name)
            if str(pid) in (path / "cgroup.procs").read_text().split()]


def join_command(paths):
    """Returns a prefix for a command line, which runs the command in the cgroups with these directories."""
    return ["sh", "-ec", "".join(f"echo $$ >'{path}/cgroup.procs'; " for path in paths) + 'exec "$@"', "sh"]


def remove(cgroup):
    for top in directories(cgroup):
        for state in top.rglob("freezer.state"):  # With cgroup v1, not even SIGKILL ends a frozen process.
            with contextlib.suppress(OSError):
                state.write_text("THAWED")
        for directory, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):  # A failed test may leave a process behind.
                os.rmdir(directory)


def is_frozen(endpoint_dir):
    """Returns true if the kernel has frozen the endpoint with this directory."""
    with contextlib.suppress(OSError):
        return (endpoint_dir.parent.parent / "frozen" / endpoint_dir.name).read_text() in ("FROZEN\n", "1\n")
    return False


@contextlib.contextmanager
def new_cgroup():
    """Yields the name of a cgroup that does not exist yet, and removes it afterwards. Skips the test without cgroups."""
    if not (name := unused_name()):
        pytest.skip("the test needs root and writable cgroups")
    yield name
    remove(name)


@pytest.fixture
def cgroup():
    with new_cgroup() as name:
        yield name
