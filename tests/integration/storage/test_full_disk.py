"""When an endpoint's disk is full, statements fail but the server keeps running, and it can restart after a kill.

The endpoints' directory is a small separate file system, so these tests need root. They use both tmpfs, where a
directory takes no space, and ext4, where it does.
"""

import contextlib
import os
import re
import signal
import subprocess
import time

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, pid_alive, wait_until

pytestmark = pytest.mark.cold

MEGABYTE = 1 << 20
VERSIONS = [(15, "ext4"), pytest.param(16, "tmpfs", marks=pytest.mark.long), pytest.param(17, "ext4", marks=pytest.mark.long),
            pytest.param(18, "tmpfs", marks=pytest.mark.long)]


@pytest.fixture
def endpoint_disk(temp_dir):
    """Mounts a file system of 200 MB as the endpoints' directory of a cluster."""
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    mounted = []

    def run(*command):
        result = subprocess.run([str(part) for part in command], capture_output=True, text=True)
        if result.returncode != 0:
            pytest.skip(f"cannot mount a small file system here: {result.stderr.strip()}")

    def mount(cluster, file_system):
        mount_point, image = cluster.repo / "endpoints", temp_dir / "endpoints.ext4"
        mount_point.mkdir(exist_ok=True)
        if file_system == "tmpfs":
            run("mount", "-t", "tmpfs", "-o", "size=200m,mode=755", "tmpfs", mount_point)
        else:
            run("truncate", "-s", "200M", image)
            run("mkfs.ext4", "-q", "-m", "0", image)
            run("mount", "-o", "loop", image, mount_point)
            (mount_point / "lost+found").rmdir()
        mounted.append(mount_point)

    yield mount
    for mount_point in mounted:
        subprocess.run(["umount", "-l", mount_point], check=False)


def fill_free_space(path, keep_free=0):
    """Fills all free space except `keep_free` bytes, as another program might."""
    with path.open("wb") as file:
        for _ in range(20):  # retry, because the endpoint may use space between the two calls
            disk = os.statvfs(path)
            with contextlib.suppress(OSError):
                os.posix_fallocate(file.fileno(), 0, max(disk.f_bavail * disk.f_frsize - keep_free, 4096))
                break


def fill(endpoint, table):
    """Fills the disk with an unlogged table, which cannot be evicted. Returns how often it incremented the counter."""
    endpoint.sql(f"CREATE UNLOGGED TABLE {table} (pad text)")
    bytes_on_disk = misses = 0
    while misses < 5:
        rows = 4000 if misses == 0 else 100
        try:
            endpoint.sql(f"INSERT INTO {table} SELECT repeat('f', 1000) FROM generate_series(1, {rows})")
            misses = min(misses, 1)
        except psycopg.errors.DiskFull:
            misses += 1
        endpoint.sql("UPDATE counter SET n = n + 1")  # needs no new space in its file
        bytes_on_disk += 1
    return bytes_on_disk


@pytest.mark.parametrize("version, file_system", VERSIONS)
def test_a_full_disk_fails_statements_and_nothing_else(endpoint_disk, make_cluster, version, file_system):
    if not os.access(PG_DISTRIB_DIR / f"v{version}" / "bin" / "postgres", os.X_OK):
        pytest.skip(f"PostgreSQL {version} is not installed")
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)],
                           tenant_options=["--pg-version", str(version)])
    cluster.expect_log("the disk is full", "beyond its budget", "No space left on device", "could not restart PostgreSQL", "last state of statistics")
    endpoint_disk(cluster, file_system)
    other = cluster.repo / "endpoints" / "of-another-program"
    fill_free_space(other, keep_free=60 * MEGABYTE)
    endpoint = cluster.endpoint(settings={"autovacuum": "off", "max_wal_size": "1GB"}, start=False)

    # If the disk is too small, the start fails immediately with a one-line error, before any election.
    message = cluster.expect_error("endpoint", "start", "main")
    assert re.search(r"64 MB are needed in '\S+/endpoints/main', but only (5\d|60) MB are free", message), message
    assert len(message.splitlines()) == 1, message

    other.unlink()
    endpoint.start()
    endpoint.sql("CREATE TABLE counter (n int) WITH (fillfactor = 10)")
    endpoint.sql("INSERT INTO counter VALUES (0)")
    began = endpoint.value("SELECT pg_postmaster_start_time()")
    # A table may be larger than the disk. A temporary file may not, but the cache shrinks to make space for it.
    endpoint.sql("CREATE TABLE large (pad text) WITH (fillfactor = 10)")
    endpoint.sql("INSERT INTO large SELECT repeat('l', 500) FROM generate_series(1, 30000)")
    assert endpoint.value("SELECT pg_relation_size('large')") > 200 * MEGABYTE
    with pytest.raises(psycopg.errors.DiskFull):
        endpoint.sql("WITH w AS MATERIALIZED (SELECT repeat('t', 1000) || i FROM generate_series(1, 300000) i) SELECT count(w) FROM w")
    count = fill(endpoint, "first")
    # Write far more WAL than the space reserved for it, although max_wal_size would allow keeping all of it.
    endpoint.sql("DELETE FROM first")
    # Write in steps. If a writer outpaces the checkpoints on a busy machine, PostgreSQL restarts.
    for _ in range(20):
        endpoint.sql("SELECT count(pg_logical_emit_message(false, 'load', repeat('x', 1000000))) FROM generate_series(1, 5)")
        time.sleep(0.2)
    assert endpoint.value("SELECT pg_postmaster_start_time()") == began, "the server restarted"
    endpoint.sql("CHECKPOINT")
    assert endpoint.value("SELECT n FROM counter") == count
    endpoint.sql("DROP TABLE first")

    def has_free_space():
        try:
            endpoint.sql("CREATE UNLOGGED TABLE again AS SELECT repeat('r', 1000) FROM generate_series(1, 10000)")
            return True
        except psycopg.errors.DiskFull:
            return False

    wait_until(has_free_space, 60, "free space after DROP TABLE")
    assert endpoint.value("SELECT pg_postmaster_start_time()") == began, "the server restarted"

    # Fill the disk again to the last byte, partly with another program's file. Then kill the processes.
    count += fill(endpoint, "second")
    fill_free_space(other)
    # as after a power cut, so the command also finds the disk full
    agent = [endpoint.agent_pid] if file_system == "ext4" else []
    for pid in agent + endpoint.postgres_pids():
        with contextlib.suppress(ProcessLookupError):  # killing one process can end the others
            os.kill(pid, signal.SIGKILL)
    if agent:
        wait_until(lambda: not pid_alive(agent[0]), 30, "the agent to exit")
        with contextlib.suppress(OSError), other.open("ab", buffering=0) as file:
            while file.write(bytes(1024)):  # take the space that was freed
                pass
        endpoint.start()

    def responds():
        try:
            return endpoint.value("SELECT n FROM counter") == count
        except psycopg.OperationalError:
            return False

    wait_until(responds, 60, "the restart on a disk that its own files had filled")
    assert endpoint.value("SELECT count(*) FROM large") == 30000

    # An immediate stop keeps no cache, because the next start could not use it.
    endpoint.stop("immediate")
    bytes_on_disk = sum(path.stat().st_blocks * 512 for path in endpoint.dir.rglob("*") if path.is_file())
    assert bytes_on_disk < MEGABYTE, f"a stopped endpoint uses {bytes_on_disk} bytes"
    endpoint.start()
    assert endpoint.value("SELECT n FROM counter") == count


@pytest.mark.parametrize("file_system", ["ext4", pytest.param("tmpfs", marks=pytest.mark.long)])
@pytest.mark.cold(False)
def test_a_saved_cache_is_removed_to_free_space_for_a_start(endpoint_disk, make_cluster, file_system):
    cluster = make_cluster()
    cluster.expect_log("the disk is full")
    endpoint_disk(cluster, file_system)
    other = cluster.repo / "endpoints" / "of-another-program"
    endpoint = cluster.endpoint(settings={"autovacuum": "off"}, start=False)
    cluster.helium("endpoint", "set", "main", "--cache-size", "1GB")
    endpoint.start()
    endpoint.sql("CREATE UNLOGGED TABLE u AS SELECT 1 i")
    endpoint.sql("CREATE TABLE t WITH (fillfactor = 10) AS SELECT repeat('l', 500) FROM generate_series(1, 10000)")
    for free, unlogged_rows in [(58 * MEGABYTE, 1), (0, 0)]:
        endpoint.stop()
        fill_free_space(other, keep_free=free)
        endpoint.start()
        assert endpoint.value("SELECT count(*) FROM u") == unlogged_rows
        other.unlink()
        assert endpoint.value("SELECT count(*) FROM t") == 10000


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
def test_a_command_starts_the_control_plane_on_a_full_disk(make_cluster, temp_dir):
    disk = temp_dir / "disk"
    disk.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m,mode=755", "tmpfs", disk]).returncode != 0:
        pytest.skip("cannot mount a small file system here")
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(subprocess.run, ["umount", "-l", disk])
        cluster = make_cluster("disk")
        cleanup.callback(cluster.destroy)
        endpoint = cluster.endpoint()
        cluster.stop()  # No other process then takes the space that is reserved for the start.
        fill_free_space(disk / "filler")
        endpoint.stop("immediate", destroy=True)
        assert not endpoint.dir.exists()
        (disk / "filler").unlink()
        cluster.helium("api-key", "create", "later")
