"""While the pageserver is down, a timeout, a cancel or a termination ends a read with PostgreSQL's own error."""

import concurrent.futures
import os
import signal

import psycopg
import pytest

from harness.cluster import freeze, pid_alive, wait_until

pytestmark = pytest.mark.cold

SETTINGS = {"autovacuum": "off", "max_parallel_workers_per_gather": "0"}
PARALLEL = ("SET LOCAL max_parallel_workers_per_gather = 2; SET LOCAL parallel_setup_cost = 0;"
            "SET LOCAL min_parallel_table_scan_size = 0;")
READS = {
    "one block": "SELECT length(pad) FROM big WHERE i = {row}",
    "under a buffer lock": "INSERT INTO big VALUES ({row}, '')",  # the uniqueness check reads the heap
    "a scan": "SELECT count(pad) FROM big",
    "a parallel scan": PARALLEL + "SELECT count(pad) FROM big",  # the leader waits until its workers have exited
    "the first open": "SELECT FROM untouched",
}


def warm_session(endpoint):
    """Opens a session that has all catalogs for READS in its caches."""
    session = endpoint.connect()
    session.prepare_threshold = None
    session.execute("SELECT length(pad) FROM big WHERE i = 1; SELECT count(pad) FROM small")
    session.execute("SELECT length(pg_read_binary_file(pg_relation_filepath('big_i_idx')))")
    session.execute("EXPLAIN SELECT count(pad) FROM big; INSERT INTO big VALUES (0, '') ON CONFLICT DO NOTHING")
    session.execute("BEGIN; INSERT INTO big VALUES (-1, ''); ROLLBACK")
    session.execute(PARALLEL + "SELECT count(pad) FROM small")
    session.execute("SELECT pg_cancel_backend(0), pg_terminate_backend(0)")
    return session


def is_waiting(observer, pid):
    query = "SELECT count(*) FROM pg_stat_get_activity(%s::int) WHERE wait_event_type = 'IO'"
    return observer.execute(query, [pid]).fetchone()[0]


@pytest.mark.parametrize("version, io_method", [
    (18, "worker"), (15, None), pytest.param(18, "sync", marks=pytest.mark.long),
    pytest.param(19, "worker", marks=pytest.mark.long),
    pytest.param(19, "sync", marks=pytest.mark.long), pytest.param(14, None, marks=pytest.mark.long),
    pytest.param(17, None, marks=pytest.mark.long)])
def test_a_read_can_be_canceled_while_the_pageserver_is_down(cluster_of_version, io_method):
    cluster = cluster_of_version
    endpoint = cluster.endpoint(settings=SETTINGS | ({"io_method": io_method} if io_method else {}))
    endpoint.sql("CREATE TABLE big AS SELECT g i, repeat('b', 500) pad FROM generate_series(1, 20000) g;"
                 "CREATE UNIQUE INDEX ON big (i);"
                 "CREATE TABLE small AS SELECT '' pad; CREATE TABLE untouched AS SELECT 1")
    endpoint.sql("VACUUM ANALYZE big")
    endpoint.restart("immediate")
    postmaster = endpoint.status()["postgres_pid"]
    observer, session = warm_session(endpoint), warm_session(endpoint)
    victims = {read: warm_session(endpoint) for read in ("one block", "a scan")}
    is_waiting(observer, 0)
    rows = iter(range(5000, 19000, 1000))

    def interrupted(connection, read, function):
        """Returns the error with which the read ends."""
        running = pool.submit(connection.execute, READS[read].format(row=next(rows)))
        if function:
            wait_until(lambda: is_waiting(observer, pid[connection]), what=f"the wait for {read}")
            observer.execute(f"SELECT {function}({pid[connection]})")
        return running.exception(timeout=60)

    pid = {each: each.info.backend_pid for each in (session, *victims.values())}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        freeze(cluster.pid("pageserver"))
        try:
            error = interrupted(session, "one block", "pg_cancel_backend")
            assert isinstance(error, psycopg.errors.QueryCanceled) and "user request" in str(error), error
            # The scan of this backend leaves reads with the I/O workers, which must not keep it from exiting.
            for read, victim in victims.items():
                error = str(interrupted(victim, read, "pg_terminate_backend"))
                assert "terminating connection due to administrator command" in error, (read, error)
                wait_until(lambda: not pid_alive(pid[victim]), what=f"the exit of the backend that waited for {read}")
            session.execute("SET statement_timeout = '300ms'")
            for read in READS:
                error = interrupted(session, read, None)
                assert isinstance(error, psycopg.errors.QueryCanceled), (read, error)
                assert "statement timeout" in str(error), (read, error)
        finally:
            os.kill(cluster.pid("pageserver"), signal.SIGCONT)

    session.execute("RESET statement_timeout")
    assert session.execute("SELECT count(pad) FROM big WHERE i > 0").fetchone() == (20000,)
    for _ in range(3):  # new backends inherit the I/O handles of the terminated ones
        assert endpoint.value("SELECT count(pad) FROM big WHERE i > 0") == 20000
    assert endpoint.status()["postgres_pid"] == postmaster


@pytest.mark.parametrize("version", [18, pytest.param(19, marks=pytest.mark.long)])
def test_io_workers_that_wait_for_the_pageserver_do_not_delay_a_stop(cluster_of_version):
    cluster = cluster_of_version
    endpoint = cluster.endpoint(settings=SETTINGS)
    endpoint.sql("CREATE TABLE big AS SELECT g i, repeat('b', 500) pad FROM generate_series(1, 20000) g")
    endpoint.restart("immediate")
    session = endpoint.connect()
    session.execute("EXPLAIN SELECT count(pad) FROM big")
    freeze(cluster.pid("pageserver"))
    try:
        session.pgconn.send_query(b"SELECT count(pad) FROM big")
        wait_until(lambda: endpoint.status()["waits"], what="a wait for a page")
        processes = endpoint.postgres_pids()
        os.kill(endpoint.status()["postgres_pid"], signal.SIGINT)
        wait_until(lambda: not any(map(pid_alive, processes)), 60, "the shutdown of PostgreSQL")
    finally:
        os.kill(cluster.pid("pageserver"), signal.SIGCONT)
    assert "database system is shut down" in (endpoint.dir / "postgres.log").read_text().splitlines()[-1]


@pytest.mark.parametrize("version", [15, pytest.param(18, marks=pytest.mark.long), pytest.param(19, marks=pytest.mark.long)])
def test_a_cancel_does_not_interrupt_the_removal_of_files_after_a_commit(cluster_of_version):
    """PostgreSQL first opens the dropped index after the commit record, where any error is a PANIC."""
    cluster = cluster_of_version
    endpoint = cluster.endpoint(settings=SETTINGS)
    # The first open of an unlogged index always needs the pageserver, for its init fork.
    endpoint.sql("CREATE UNLOGGED TABLE t (i int); CREATE INDEX untouched ON t (i)")
    endpoint.restart("immediate")
    with endpoint.connect() as session, concurrent.futures.ThreadPoolExecutor() as pool:
        session.execute("BEGIN; DROP INDEX untouched")
        pid = session.info.backend_pid
        freeze(cluster.pid("pageserver"))
        try:
            commit = pool.submit(session.execute, "COMMIT")
            wait_until(lambda: any("size of relation" in wait["for"] for wait in endpoint.status()["waits"]),
                       what="the open of the index")
            os.kill(pid, signal.SIGINT)
            concurrent.futures.wait([commit], timeout=2)  # a wait that can be canceled ends after 200 ms
        finally:
            os.kill(cluster.pid("pageserver"), signal.SIGCONT)
        error = commit.exception(timeout=60)
    assert "PANIC" not in (endpoint.dir / "postgres.log").read_text()
    assert error is None
    assert endpoint.value("SELECT to_regclass('untouched')") is None
