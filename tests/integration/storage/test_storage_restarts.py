"""Storage daemons may be killed at any moment. Clients see at most a pause, and pgbench's sums stay correct."""

import signal
import time

import psycopg
import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import parse_lsn, wait_until

pytestmark = pytest.mark.cold


@pytest.mark.long
def test_every_daemon_is_killed_under_pgbench(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint(settings={"shared_buffers": "8MB"})
    endpoint.pgbench_init(10)
    load = endpoint.start_pgbench(36, 6)
    time.sleep(2)
    for daemon in ("pageserver", "sk1", "sk3", "storage_broker", "pageserver", "sk2", "storage_broker", "sk1"):
        cluster.restart(daemon, pause=0.5)
        time.sleep(2)
    transactions = load.finish()
    assert transactions > 500
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.amcheck()


@pytest.mark.long
def test_pageserver_and_safekeepers_killed_together(cluster, size):
    """Simulates a power loss of everything except the compute, and then of everything."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.pgbench_init(size(1, 2))
    load = endpoint.start_pgbench(600, 4, *size(["-R", "200"], []))

    def wait_for_commits():
        count = "SELECT count(*) FROM pgbench_history"
        wanted = endpoint.value(count) + size(50, 3000)
        wait_until(lambda: endpoint.value(count) >= wanted, 120, "commits of pgbench")

    wait_for_commits()
    daemons = ("pageserver", "sk1", "sk2", "sk3", "storage_broker")
    for daemon in daemons:
        cluster.kill(daemon)
    time.sleep(1)
    cluster.start()
    wait_for_commits()
    load.process.send_signal(signal.SIGALRM)  # pgbench ends as if its time were over
    transactions = load.finish()
    assert endpoint.check_pgbench_sums() == transactions
    for daemon in daemons:
        cluster.kill(daemon)
    endpoint.stop("immediate")
    cluster.start()
    endpoint.start()
    assert endpoint.check_pgbench_sums() == transactions


def test_commits_continue_with_one_safekeeper_stopped_and_wait_with_two(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x int)")
    cluster.helium("safekeeper", "stop", "2")
    for x in range(20):
        endpoint.sql("INSERT INTO t VALUES (%s)", x)

    cluster.helium("safekeeper", "stop", "3", "-m", "immediate")
    connection = endpoint.connect()
    connection.execute("SELECT pg_backend_pid()")
    import threading
    done = threading.Event()

    def insert():
        connection.execute("INSERT INTO t VALUES (100)")
        done.set()

    writer = threading.Thread(target=insert)
    writer.start()
    assert not done.wait(3), "a commit was acknowledged by a minority"
    cluster.helium("safekeeper", "start", "2")
    assert done.wait(20), "the commit did not resume when a majority was back"
    writer.join()
    connection.close()
    cluster.helium("safekeeper", "start", "3")
    assert endpoint.value("SELECT count(*) FROM t") == 21

    def flush_positions():
        return {cluster.safekeeper(n)["flush_lsn"] for n in (1, 2, 3)}
    wait_until(lambda: len(flush_positions()) == 1, 20, "all safekeepers to have the same WAL")
    endpoint.restart("immediate")
    assert endpoint.value("SELECT count(*) FROM t") == 21


def test_a_single_safekeeper_is_not_enough_to_start_or_branch(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    endpoint.stop()
    cluster.helium("safekeeper", "stop", "1")
    cluster.helium("safekeeper", "stop", "2")
    assert "majority" in cluster.expect_error("endpoint", "start", "main")
    assert "safekeepers" in cluster.expect_error("timeline", "branch", "--branch-name", "b")
    assert "majority" in cluster.expect_error("tenant", "create")
    cluster.start()
    endpoint.start()
    assert endpoint.value("SELECT x FROM t") == 1


def test_a_lagging_safekeeper_never_wins_and_catches_up(cluster, size):
    """A different safekeeper is down at each restart of the compute, so the newest rows are only on the other two."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (round int)")
    for round_number in range(size(2, 6)):
        lagging = f"sk{round_number % 3 + 1}"
        cluster.kill(lagging)
        endpoint.sql("INSERT INTO t SELECT %s FROM generate_series(1, 200)", round_number)
        endpoint.stop("immediate")
        cluster.start_daemon(lagging)
        cluster.kill(f"sk{(round_number + 1) % 3 + 1}")
        endpoint.start()
        assert endpoint.value("SELECT count(*) FROM t WHERE round = %s", round_number) == 200
        cluster.start_daemon(f"sk{(round_number + 1) % 3 + 1}")
    assert endpoint.value("SELECT count(*) FROM t") == 200 * size(2, 6)


@pytest.mark.long
def test_a_killed_pageserver_recovers_its_unflushed_data(cluster):
    """The pageserver is killed before it has written a layer. It reads the WAL again from the end of its files."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    cluster.checkpoint()
    endpoint.sql("INSERT INTO t SELECT generate_series(1001, 2000)")
    cluster.wait_for_ingest(endpoint.lsn())
    for _ in range(3):
        cluster.restart("pageserver")
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    assert endpoint.value("SELECT count(DISTINCT x) FROM t") == 2000


def test_connections_stay_when_the_pageserver_is_down_for_a_while(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint(settings={"shared_buffers": "1MB"})
    endpoint.pgbench_init(1)
    endpoint.stop()
    endpoint.start()
    with endpoint.connect() as connection:
        connection.execute("SELECT 1")
        cluster.kill("pageserver")
        connection.execute("SET statement_timeout = '2s'")
        with pytest.raises(psycopg.errors.QueryCanceled):  # a wait for storage can be canceled: 57014
            connection.execute("SELECT sum(abalance) FROM pgbench_accounts")
        connection.execute("SET statement_timeout = 0")
        cluster.start_daemon("pageserver")
        assert connection.execute("SELECT count(*) FROM pgbench_accounts").fetchone()[0] == 100000


@pytest.mark.long
def test_after_a_death_of_the_pageserver_a_branch_waits_for_its_parent(cluster):
    """The branch's data is on disk, but the parent's data up to the branch point is not. The branch must not ingest WAL
    until the parent has caught up."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE a (i int)")
    main.sql("CREATE TABLE b AS SELECT g AS i, repeat('b', 500) AS pad FROM generate_series(1, 100) g")
    main.sql("CREATE TABLE c (i int PRIMARY KEY, pad text)")
    cluster.checkpoint()
    main.sql("INSERT INTO b SELECT g, repeat('b', 500) FROM generate_series(101, 30000) g")
    main.sql("INSERT INTO c SELECT g, repeat('c', 100) FROM generate_series(1, 20000) g")
    child_id, _ = cluster.branch("kid")
    child = cluster.endpoint("kid", settings={"autovacuum": "off"})
    child.sql("INSERT INTO a VALUES (1)")
    cluster.wait_for_ingest(child.lsn(), child_id)
    cluster.checkpoint(child_id)
    # This WAL is not in the branch's files on disk. It extends both tables beyond their sizes in the parent's files.
    child.sql("INSERT INTO b SELECT g, repeat('k', 500) FROM generate_series(1000001, 1002000) g")
    child.sql("INSERT INTO c SELECT g, repeat('k', 100) FROM generate_series(1000001, 1005000) g")
    child.sql("UPDATE c SET pad = pad WHERE i % 50 = 0")
    sums = "SELECT (SELECT count(*) || '/' || sum(i) || '/' || md5(string_agg(pad, '' ORDER BY i)) FROM b), (SELECT count(*) || '/' || sum(i) FROM c)"
    before = child.sql(sums)
    for _ in range(2):
        cluster.restart("pageserver")
        child.stop("immediate")
        child.wipe()
        child.start()
        assert child.sql(sums) == before
    child.amcheck()
    assert "no differences" in cluster.helium("verify", "kid")


def test_a_safekeeper_that_missed_wal_catches_up_with_no_compute(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    cluster.kill("sk3")
    endpoint.sql("INSERT INTO t SELECT generate_series(1001, 2000)")
    endpoint.restart("immediate")  # sk3 also misses a term
    endpoint.sql("INSERT INTO t SELECT generate_series(2001, 3000)")
    endpoint.stop()
    ends = [cluster.safekeeper(n) for n in (1, 2)]
    cluster.start_daemon("sk3")
    most = max(parse_lsn(end["flush_lsn"]) for end in ends)
    wait_until(lambda: parse_lsn(cluster.safekeeper(3)["commit_lsn"]) >= most, 60, "WAL that was missed")
    assert cluster.safekeeper(3)["term_history"][-1] == ends[0]["term_history"][-1]
    # Now the cluster can lose another safekeeper.
    cluster.kill("sk1")
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 3000
    cluster.start_daemon("sk1")
