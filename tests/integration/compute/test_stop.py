"""No client delays a stop, and a stop that loses unlogged tables is reported (docs/concepts/scale-to-zero.md)."""

import concurrent.futures
import contextlib
import fcntl
import os
import signal
import socket
import struct
import subprocess
import time

import psycopg
import pytest

from harness import failpoints
from harness.control_plane import QuorumCluster
from harness.cluster import wait_until
from harness.stock_server import each_version_with_default
from test_read_only import frozen
from test_versions import make_cluster_with  # noqa: F401


def query_message(text):
    return b"Q" + struct.pack("!i", len(text) + 5) + text.encode() + b"\0"


def send_and_never_read(stack, endpoint, data, **options):
    connection = psycopg.connect(endpoint.dsn(), autocommit=True, **options)
    stack.callback(connection.close)
    os.write(connection.fileno(), data)


def count(endpoint, condition):
    return endpoint.value(f"SELECT count(*) FROM pg_stat_activity WHERE {condition}")


@each_version_with_default(14)
def test_stalled_clients_do_not_make_a_stop_unclean(make_cluster_with, version):
    cluster = make_cluster_with(version)
    main = cluster.endpoint(settings={"wal_level": "logical", "wal_sender_timeout": 0,
                                      "authentication_timeout": "10min"})
    main.sql("CREATE UNLOGGED TABLE u AS SELECT 1 AS n; CREATE TABLE t (n int)")
    main.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    with contextlib.ExitStack() as stack:
        for command, kind in [("START_REPLICATION SLOT s LOGICAL 0/0", "database"),
                              (f"START_REPLICATION {main.lsn()}", "true"), ("BASE_BACKUP", "true")]:
            send_and_never_read(stack, main, query_message(command), replication=kind)
        for statement in ["SELECT repeat('x', 1000) FROM generate_series(1, 100000)", "COPY t FROM STDIN",
                          # PostgreSQL holds its interrupts while it sends an error, so SIGTERM does not end this one.
                          "SET log_min_messages = fatal; SET log_min_error_statement = panic;"
                          "DO $$ BEGIN RAISE '%', repeat('x', 20000000); END $$"]:
            send_and_never_read(stack, main, query_message(statement))
        send_and_never_read(stack, main, query_message("SELECT 'half a message'")[:10])
        stack.enter_context(socket.create_connection(("127.0.0.1", main.pg_port)))
        main.sql("INSERT INTO t VALUES (1)")
        wait_until(lambda: count(main, "wait_event = 'ClientWrite' AND backend_type = 'client backend'") == 2
                   and main.value("SELECT count(*) FROM pg_stat_replication WHERE state <> 'startup'") == 3,
                   120, "the clients to stall")
        main.sql("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
        main.sql("SELECT pg_reload_conf()")

        def waits_for_the_standby():
            if count(main, "wait_event = 'SyncRep'"):
                return True
            send_and_never_read(stack, main, query_message("INSERT INTO t VALUES (2)"))
        wait_until(waits_for_the_standby, what="a commit that waits for a standby", interval=0.5)

        stop = subprocess.Popen([cluster.bin / "helium", "endpoint", "stop", "main"], cwd=cluster.dir)
        # A connection that arrives during the shutdown gets a process that PostgreSQL waits for, and does not signal.
        wait_until(lambda: "received fast shutdown request" in (main.dir / "postgres.log").read_text())
        with contextlib.suppress(ConnectionRefusedError):
            stack.enter_context(socket.create_connection(("127.0.0.1", main.pg_port)))
        assert stop.wait(180) == 0
    assert "the fast shutdown has stalled" not in (main.dir / "compute.log").read_text()
    main.start()
    assert main.sql("TABLE u") == [(1,)]


def test_a_slow_stop_that_makes_progress_is_not_cut_short(cluster, monkeypatch, size):
    """The postmaster is frozen for longer than the timeouts, while the WAL writer saves statistics every second."""
    failpoints.patch(monkeypatch, stop_stall_seconds=5)
    monkeypatch.setenv("HELIUM_STATE_SECONDS", "1")
    main = cluster.endpoint()
    main.sql("CREATE UNLOGGED TABLE u AS SELECT 1")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with frozen(main.status()["postgres_pid"]):
            stopped = pool.submit(main.stop)
            wait_until(lambda: main.status()["status"] == "stopping")
            time.sleep(size(10, 65))
        stopped.result()
    main.start()
    assert main.sql("TABLE u") == [(1,)]


def test_every_route_reports_an_unclean_stop(make_cluster_of, monkeypatch):
    failpoints.patch(monkeypatch, stop_stall_seconds=2)
    cluster = make_cluster_of(QuorumCluster)
    cluster.expect_log("the stop was not clean: unlogged tables will be empty")
    branch = cluster.api.project()
    name = branch.endpoint_id

    def agent_status():
        return branch.agent("GET", "/v1/status")

    def with_a_crash(stop):
        """Kills the postmaster after the agent has asked it to stop."""
        branch.sql("SELECT 1")
        postmaster = agent_status()["postgres_pid"]
        log = branch.dir / "compute.log"
        stops = log.read_text().count("stopping PostgreSQL")
        os.kill(postmaster, signal.SIGSTOP)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            result = pool.submit(stop)
            wait_until(lambda: log.read_text().count("stopping PostgreSQL") > stops, 60)
            with contextlib.suppress(ProcessLookupError):
                os.kill(postmaster, signal.SIGKILL)
            return result.result()

    def check_reported(result):
        assert result.returncode == 1 and f"endpoint {name} did not stop cleanly" in result.stderr, result
        assert "unlogged tables will be empty" in result.stderr

    branch.sql("SELECT 1")
    os.kill(agent_status()["postgres_pid"], signal.SIGSTOP)
    stalled = cluster.run("endpoint", "stop", name, check=False)
    check_reported(stalled)
    assert "made no progress" in stalled.stderr
    assert "the stop was not clean" in (branch.dir / "compute.log").read_text()
    cluster.helium("endpoint", "stop", name)  # it does not run, so there is nothing to report

    check_reported(with_a_crash(lambda: cluster.run("endpoint", "restart", name, check=False)))
    assert branch.state() == "active"

    for number in "12":
        cluster.helium("safekeeper", "stop", number)
    operation = cluster.api.operation(cluster.api("POST", branch.endpoint + "/suspend")["operations"][0])
    assert "did not stop cleanly" in operation["error"] and operation["failures_count"] == 1
    for number in "12":
        cluster.helium("safekeeper", "start", number)

    check_reported(with_a_crash(lambda: cluster.run("stop", check=False)))
    assert not list(cluster.repo.glob("*/*.pid")), "storage was left running"


def test_unresponsive_hosts_and_a_hanging_archiver_do_not_make_a_stop_unclean(cluster):
    """Up to version 15, dblink processes no interrupts while it connects."""
    main = cluster.endpoint(settings={"archive_mode": "on", "archive_command": "sleep 1000"})
    main.sql("CREATE UNLOGGED TABLE u AS SELECT 1; CREATE EXTENSION dblink")
    with contextlib.ExitStack() as stack:
        silent, full = (stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0)) for _ in range(2))
        # fills the backlog, so the kernel drops later attempts
        stack.enter_context(socket.create_connection(full.getsockname()))
        for host in (silent, full):
            statement = f"SELECT dblink_connect('host=127.0.0.1 port={host.getsockname()[1]}')"
            send_and_never_read(stack, main, query_message(statement))
        wait_until(lambda: count(main, "state = 'active' AND starts_with(query, 'SELECT dblink')") == 2)
        time.sleep(1)  # nothing shows that both calls have reached connect()
        main.stop()
    main.start()
    assert main.sql("TABLE u") == [(1,)]


def test_saving_after_the_shutdown_counts_as_progress(cluster):
    """Operations kill an agent whose stop has stalled. A file lease blocks this agent at the file that it saves
    last."""
    main = cluster.endpoint(settings={"wal_level": "logical"})
    main.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")  # so that the checkpoint keeps the file
    snapshots = main.dir / "pgdata" / "pg_logical" / "snapshots"
    with concurrent.futures.ThreadPoolExecutor() as pool, open(snapshots / "FFFFFFFF-0.snap", "wb") as file:
        os.fchmod(file.fileno(), 0o644)
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # SIGURG is ignored by default, unlike SIGIO
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        stopped = pool.submit(main.stop)
        wait_until(lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK, 120, "the agent to open the file")
        assert main.status()["stop_stalled_seconds"] == 0
    stopped.result()


@pytest.mark.auth_off
def test_enabling_authentication_continues_after_an_unclean_stop(cluster, monkeypatch):
    failpoints.patch(monkeypatch, stop_stall_seconds=1)
    cluster.expect_log("the stop was not clean: unlogged tables will be empty")
    main = cluster.endpoint()
    failpoints.patch(monkeypatch, stop_stall_seconds=False)
    os.kill(main.status()["postgres_pid"], signal.SIGSTOP)
    assert "warning: endpoint main did not stop cleanly" in cluster.run("auth", "enable", "--no-pgpass").stderr
    assert "already" in cluster.helium("auth", "enable") and main.value("SELECT 1") == 1
