"""pg_basebackup succeeds while files are removed under it, and a stock server starts from the result.

Method: the test reads the backup as a tar stream from a pipe. While it does not read, the server stands still inside
the file that it is sending, because each of these files is larger than all buffers on the way.
"""

import concurrent.futures
import contextlib
import json
import os
import signal
import struct
import subprocess
import tarfile

import pytest

from harness.cluster import PG_BIN, PG_DISTRIB_DIR, PG_VERSION, parse_lsn, wait_until
from harness.held_commit import SETTINGS, held_commit
from harness.stock_standby import AS_USER, StockStandby
from test_read_only import catch_up, frozen, standby_of
from test_tablespaces import create as create_tablespace, make_location

ROWS = 9000  # of 2 kB each
KEEP_WAL = {"wal_keep_size": "1GB"}


def fill(endpoint, table, database="postgres", tablespace="pg_default"):
    """Returns the path of the table's file."""
    endpoint.sql(f"CREATE TABLE {table} WITH (fillfactor = 25) TABLESPACE {tablespace} AS "
                 f"SELECT g, repeat('x', 900) pad FROM generate_series(1, {ROWS}) g", database=database)
    return endpoint.value(f"SELECT pg_relation_filepath('{table}')", database=database)


def command(endpoint, *options, programs=PG_BIN):
    return [programs / "pg_basebackup", "-d", endpoint.dsn(), "-c", "fast", "--no-sync", *options]


def back_up(endpoint, target, actions, programs=PG_BIN):
    """Extracts a backup into `target`. actions[path]() is called when the server has begun to send that file."""
    with subprocess.Popen(command(endpoint, "-D", "-", "-Ft", "-X", "fetch", programs=programs), stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as backup:
        with contextlib.suppress(tarfile.ReadError), tarfile.open(fileobj=backup.stdout, mode="r|") as archive:
            for member in archive:
                actions.pop(member.name, lambda: None)()
                archive.extract(member, target)
        errors = backup.communicate()[1].decode()
    assert backup.returncode == 0 and not actions, errors


@contextlib.contextmanager
def stock_server(endpoint, data, verify=True):
    server = StockStandby(endpoint, data, endpoint.cluster.first_port + 38)
    data.chmod(0o700)
    if AS_USER:
        subprocess.run(["chown", "-R", "postgres:postgres", data], check=True)
    if verify:
        server.run("pg_verifybackup", str(data))
    server.trust()
    (data / "standby.signal").unlink(missing_ok=True)
    with open(data / "postgresql.auto.conf", "a") as settings:
        settings.write(f"port = {server.port}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\n"
                       "shared_buffers = 16MB\nfsync = off\nsynchronous_standby_names = ''\n")
    try:
        server.start()
        wait_until(lambda: not server.value("SELECT pg_is_in_recovery()"), what="the end of recovery")
        yield server
        # Every start from a backup of a standby logs a hint that mentions corruption.
        assert not [line for line in server.corruption_log_lines() if "If this has occurred more than once" not in line]
    finally:
        server.stop("immediate")


@pytest.mark.cold
@pytest.mark.parametrize("source", ["primary", pytest.param("standby", marks=pytest.mark.long)])
@pytest.mark.long
def test_files_are_removed_and_truncated_while_they_are_sent(cluster, temp_dir, source):
    primary = cluster.endpoint(settings=SETTINGS | KEEP_WAL | {"full_page_writes": "on"})
    statements = {
        fill(primary, "dropped"): ["DROP TABLE dropped", "CHECKPOINT"],
        fill(primary, "rewritten"): ["DELETE FROM rewritten WHERE g > 10", "VACUUM FULL rewritten", "CHECKPOINT"],
        fill(primary, "shortened"): ["DELETE FROM shortened WHERE g > 10", "VACUUM shortened"],
    }
    primary.restart()  # the backup must fetch the blocks
    endpoint = primary if source == "primary" else standby_of(cluster, settings=KEEP_WAL)

    def run(statements):
        for statement in statements:
            primary.sql(statement)
        if endpoint is not primary:
            catch_up(endpoint, primary)

    back_up(endpoint, temp_dir / "copy", {path: lambda each=each: run(each) for path, each in statements.items()})
    with stock_server(primary, temp_dir / "copy") as server:
        assert server.value("SELECT to_regclass('dropped')") is None
        for table in ("rewritten", "shortened"):
            assert server.sql(f"SELECT g FROM {table} ORDER BY g") == [(g,) for g in range(1, 11)]


@pytest.mark.parametrize("source", ["primary", pytest.param("standby", marks=pytest.mark.long)])
def test_a_database_is_dropped_while_it_is_sent(cluster, temp_dir, source):
    """The drop removes files once all processes have passed a barrier, which a blocked backup would never do.

    So the drop begins before the backup, and a stopped backend holds it at that barrier.
    """
    primary = cluster.endpoint(settings=KEEP_WAL | {"autovacuum": "off", "full_page_writes": "on"})
    primary.sql("CREATE DATABASE gone")
    path = fill(primary, "t", "gone")
    endpoint = primary if source == "primary" else standby_of(cluster, settings=KEEP_WAL)
    is_held = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'ProcSignalBarrier'"
    with endpoint.connect() as idle, concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as barrier:
        barrier.enter_context(frozen(idle.info.backend_pid))
        drop = pool.submit(primary.sql, "DROP DATABASE gone")
        wait_until(lambda: endpoint.value(is_held), 60, "the wait at the barrier")

        def finish_the_drop():
            barrier.close()
            drop.result()
            if endpoint is not primary:
                catch_up(endpoint, primary)

        back_up(endpoint, temp_dir / "copy", {path: finish_the_drop})
    with stock_server(primary, temp_dir / "copy") as server:
        assert server.sql("SELECT FROM pg_database WHERE datname = 'gone'") == []
        assert not (server.data / path).parent.exists()


@pytest.mark.cold
@pytest.mark.long
def test_the_pageserver_drops_a_table_before_postgresql_removes_its_file(cluster, temp_dir):
    endpoint = cluster.endpoint(settings=SETTINGS | KEEP_WAL)
    path = fill(endpoint, "dropped")
    endpoint.restart()
    with contextlib.ExitStack() as commit:
        def release_once_the_backup_has_missed_a_block():
            seen = []

            def is_stuck_or_over():
                seen.append(endpoint.sql("SELECT wait_event = 'BaseBackupRead', backup_streamed "
                                         "FROM pg_stat_progress_basebackup JOIN pg_stat_activity USING (pid)"))
                return not seen[-1] or (seen[-1][0][0] and seen[-5:] == [seen[-1]] * 5)
            wait_until(is_stuck_or_over, 60, "the backup's wait for a dropped block")
            commit.close()

        def drop():
            commit.enter_context(held_commit(endpoint, "DROP TABLE dropped"))
            released.append(pool.submit(release_once_the_backup_has_missed_a_block))

        released = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            back_up(endpoint, temp_dir / "copy", {path: drop})
            released[0].result()
    with stock_server(endpoint, temp_dir / "copy") as server:
        assert server.value("SELECT to_regclass('dropped')") is None


@pytest.mark.cold
@pytest.mark.parametrize("version", [pytest.param(each, marks=[pytest.mark.long] * (each != PG_VERSION)) for each in range(14, 20)])
def test_a_backup_of_a_standby_has_no_page_from_after_its_end(make_cluster, temp_dir, version):
    """Replay keeps the changed pages in its buffers, so the backup gets them from the pageserver."""
    programs = PG_BIN if version == PG_VERSION else PG_DISTRIB_DIR / f"v{version}" / "bin"
    if not programs.exists():
        pytest.skip(f"PostgreSQL {version} is not installed")
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant_options=["--pg-version", str(version)])
    primary = cluster.endpoint(settings={"autovacuum": "off", "full_page_writes": "on"})
    path = fill(primary, "t")
    primary.restart()
    standby = standby_of(cluster, settings=KEEP_WAL | {"bgwriter_lru_maxpages": "0", "shared_buffers": "128MB"})

    def update():
        primary.sql(f"UPDATE t SET g = -g WHERE g > {ROWS - 100}")
        catch_up(standby, primary)
        cluster.wait_for_ingest(primary.lsn())

    back_up(standby, temp_dir / "copy", {path: update}, programs)
    end = parse_lsn(json.loads((temp_dir / "copy" / "backup_manifest").read_text())["WAL-Ranges"][-1]["End-LSN"])
    pages = (temp_dir / "copy" / path).read_bytes()
    high, low = max(struct.unpack_from("II", pages, at) for at in range(0, len(pages), 8192))
    assert high << 32 | low <= end
    if version == PG_VERSION:
        with stock_server(primary, temp_dir / "copy") as server:
            assert server.sql("SELECT count(*), count(*) FILTER (WHERE g < 0) FROM t") == [(ROWS, 100)]


def test_a_tablespace_is_dropped_while_it_is_sent(cluster, temp_dir):
    """Several tablespaces cannot go to a pipe, so this test stops the client."""
    endpoint = cluster.endpoint(settings={"autovacuum": "off"})
    location, copy = make_location(temp_dir, "space"), temp_dir / "copy"
    create_tablespace(endpoint, "space", location)
    path = fill(endpoint, "moved", tablespace="space").split("/", 2)[2]
    mapping = f"--tablespace-mapping={location}={copy}_space"
    with subprocess.Popen(command(endpoint, "-D", copy, mapping, "--max-rate=20M"), stderr=subprocess.PIPE) as backup:
        wait_until((temp_dir / "copy_space" / path).exists, 60, "the start of the file", interval=0.005)
        os.kill(backup.pid, signal.SIGSTOP)
        try:
            endpoint.sql("ALTER TABLE moved SET TABLESPACE pg_default")
            endpoint.sql("CHECKPOINT")  # removes the old file; otherwise the drop would wait for the blocked backup
            endpoint.sql("DROP TABLESPACE space")
        finally:
            os.kill(backup.pid, signal.SIGCONT)
        errors = backup.communicate()[1].decode()
    assert backup.returncode == 0, errors
    if AS_USER:
        subprocess.run(["chown", "-R", "postgres:postgres", temp_dir / "copy_space"], check=True)
    # As with a stock server, the manifest names the tablespace's files, but the backup has no link to them.
    with stock_server(endpoint, copy, verify=False) as server:
        assert server.value("SELECT count(*) FROM moved") == ROWS
        assert server.sql("SELECT FROM pg_tablespace WHERE spcname = 'space'") == []
