"""Temporary directories for clusters."""

import contextlib
import os
import pathlib
import shutil
import tempfile

MEMORY = "/dev/shm"
MEMORY_BYTES_MIN = 6 << 30
test_needs_a_disk = False  # conftest.py sets it from the marks of each test.


def _has_room_in_memory():
    return shutil.disk_usage(MEMORY).free >= MEMORY_BYTES_MIN and not os.statvfs(MEMORY).f_flag & os.ST_NOEXEC


@contextlib.contextmanager
def cluster_directory(on_disk=False):
    """Yields a new directory that every user can read, because computes drop root privileges. Removes it afterwards.

    It is in memory if there is room. That saves the time of fsync, which a test that only kills processes cannot notice.
    Reads with RWF_NOWAIT always fail in memory, so tests of page reads have the mark `on_disk`."""
    in_memory = not (on_disk or test_needs_a_disk) and _has_room_in_memory()
    path = pathlib.Path(tempfile.mkdtemp(prefix="helium-test-", dir=MEMORY if in_memory else None))
    path.chmod(0o755)
    try:
        yield path
    finally:
        if os.environ.get("HELIUM_TEST_KEEP"):
            print(f"kept the test directory {path}")
        else:
            shutil.rmtree(path, ignore_errors=True)
