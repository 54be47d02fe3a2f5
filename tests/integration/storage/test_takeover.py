"""A branch has one writer. When a second endpoint takes over with a new term, the first one is fenced."""

import contextlib
import os
import shutil
import signal
import tempfile
import time

import psycopg
import pytest

from harness import failpoints
from harness.storage_clients import ProposerConnection
from harness.expected_logs import TAKE_OVER
from harness.cluster import PG_BIN, PG_VERSION, pid_alive, wait_until


def test_the_first_endpoint_is_killed_at_once_and_acknowledges_nothing_more(cluster):
    cluster.expect_log(*TAKE_OVER)
    first = cluster.endpoint("first", branch="main")
    first.pgbench_init(1)
    first.sql("CREATE TABLE t (who text, n int)")
    session = first.connect()
    session.execute("SET synchronous_commit = off")  # commits without the safekeepers, so fencing must be local
    session.execute("INSERT INTO t VALUES ('first', 0)")
    first.sql("SELECT 1")
    agent, postgres = first.agent_pid, first.postgres_pids()
    assert len(postgres) >= 3

    second = cluster.endpoint("second", branch="main", start=False)
    refusal = cluster.expect_error("endpoint", "start", "second")
    assert "endpoint 'first' serves branch 'main'" in refusal and "--take-over" in refusal, refusal
    session.execute("INSERT INTO t VALUES ('first', 1)")
    first.sql("CREATE TABLE durable ()")  # also makes the earlier rows durable
    assert "Endpoint 'first' was stopped: 'second' took over branch 'main'" in second.start(take_over=True)
    for pid in postgres:
        wait_until(lambda: not pid_alive(pid), 3, f"the end of the first endpoint's process {pid}")
    wait_until(lambda: not pid_alive(agent), 5, "the end of the first agent")
    with pytest.raises(psycopg.Error):
        session.execute("INSERT INTO t VALUES ('first', 2)")
    assert second.sql("SELECT n FROM t WHERE who = 'first' ORDER BY n") == [(0,), (1,)]
    second.sql("INSERT INTO t VALUES ('second', 1)")
    assert "fenced by second" in [line for line in cluster.helium("endpoint", "list").splitlines() if " first " in line][0]


@pytest.mark.long
def test_takeover_under_load_loses_nothing_acknowledged(cluster):
    cluster.expect_log(*TAKE_OVER)
    from test_stateless import Writers
    endpoint = cluster.endpoint("first", branch="main")
    endpoint.sql("CREATE TABLE log (writer int, i int, PRIMARY KEY (writer, i))")
    second = None
    with Writers(endpoint) as writers:
        wait_until(lambda: writers.total() > 300, 60, "some acknowledged rows")
        second = cluster.endpoint("second", branch="main", take_over=True)
        at_takeover = writers.total()
    assert writers.total() - at_takeover <= len(writers.acknowledged)
    writers.check(second)


@pytest.mark.long
def test_two_endpoints_taking_turns(cluster):
    cluster.expect_log(*TAKE_OVER)
    one = cluster.endpoint("one", branch="main")
    two = cluster.endpoint("two", branch="main", start=False)
    one.sql("CREATE TABLE turns (n int)")
    for n in range(6):
        current, other = (one, two) if n % 2 == 0 else (two, one)
        current.sql("INSERT INTO turns VALUES (%s)", n)
        other.start(take_over=True)
        wait_until(lambda: f"fenced by {other.name}" in next(line for line in cluster.helium("endpoint", "list").splitlines()
                                                             if f" {current.name} " in line),
                   10, "the replaced endpoint to stop")
    assert one.sql("SELECT n FROM turns ORDER BY n") == [(n,) for n in range(6)]


def test_a_frozen_first_endpoint_is_fenced_when_it_resumes(cluster, monkeypatch):
    """The whole compute is stopped with SIGSTOP during the take-over. After it resumes, it must acknowledge nothing."""
    failpoints.patch(monkeypatch, separate_machines=True)  # otherwise the second endpoint would kill it
    cluster.expect_log(*TAKE_OVER)
    first = cluster.endpoint("first", branch="main")
    first.sql("CREATE TABLE t (who text)")
    session = first.connect()
    session.execute("SELECT 1")
    pids = [first.agent_pid, *first.postgres_pids()]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    second = cluster.endpoint("second", branch="main")  # needs no --take-over, because the first one does not respond
    second.sql("INSERT INTO t VALUES ('second')")
    for pid in reversed(pids):
        os.kill(pid, signal.SIGCONT)
    with pytest.raises(psycopg.Error):
        session.execute("INSERT INTO t VALUES ('first')")
        time.sleep(3)
        session.execute("SELECT 1")
    for pid in pids:
        wait_until(lambda: not pid_alive(pid), 10, f"process {pid} to exit")
    assert second.sql("SELECT who FROM t") == [("second",)]


@contextlib.contextmanager
def failing(endpoint):
    """Kills PostgreSQL and makes the endpoint's directory inaccessible to it, so that its restarts fail."""
    owner = endpoint.dir.stat()
    if os.geteuid() == 0:
        shutil.chown(endpoint.dir, 0, 0)
    endpoint.dir.chmod(0o555)
    try:
        os.kill(endpoint.status()["postgres_pid"], signal.SIGKILL)
        log = endpoint.dir / "compute.log"
        wait_until(lambda: "could not restart PostgreSQL" in log.read_text(), 20, "a failed restart")
        yield
    finally:
        endpoint.dir.chmod(0o700)
        if os.geteuid() == 0:
            shutil.chown(endpoint.dir, owner.st_uid, owner.st_gid)


def test_a_take_over_that_cannot_start_does_not_disturb_a_restarting_primary(cluster):
    cluster.expect_log("could not restart PostgreSQL")
    first = cluster.endpoint("first", branch="main")
    first.sql("CREATE TABLE t AS SELECT 42 AS x")
    agent = first.agent_pid
    second = cluster.endpoint("second", branch="main", settings={"work_mem": "5MB"}, start=False)
    second.edit_record(settings={"shared_preload_libraries": "nosuch"})
    with failing(first):
        assert '"nosuch"' in cluster.expect_error("endpoint", "start", "second", "--take-over")
    first.wait_for_sql()
    assert first.value("SELECT x FROM t") == 42 and first.agent_pid == agent
    assert not (first.dir / "taken_over_by").exists()

    # If the second endpoint got one vote before it failed, the first one needs a new start to use that safekeeper
    # again.
    wait_until(lambda: first.status()["status"] == "running")
    assert "was restarted" not in cluster.run("endpoint", "start", "second", "--take-over", check=False).stdout
    cluster.expect_log("promised a later term that no compute won")  # if the next command is slow
    assert ProposerConnection(cluster, cluster.token("endpoint-second"), safekeeper=3).vote(2 << 24)
    assert "'first' was restarted" in cluster.run("endpoint", "start", "second", "--take-over", check=False).stdout
    first.wait_for_sql()
    wait_until(lambda: cluster.safekeeper(3)["log_term"] == first.status()["term"])


def test_a_take_over_that_fails_after_its_election_restarts_the_old_primary(cluster):
    """PostgreSQL passes the check of its settings but then fails to start, when the first endpoint is already fenced or
    about to be."""
    cluster.expect_log(*TAKE_OVER)
    first = cluster.endpoint("first", branch="main")
    first.sql("CREATE TABLE t AS SELECT 42 AS x")
    agent = first.agent_pid
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        program = os.path.join(directory, "bin", "postgres")
        os.makedirs(os.path.dirname(program))
        with open(program, "w") as script:
            script.write(f"""#!/bin/sh
case "$*" in --version | *"log_line_prefix=[%p]"*) exec {PG_BIN}/postgres "$@";; esac
ln -sf {PG_BIN}/postgres "$0"  # whoever starts next is served well
exit 1
""")
        os.chmod(program, 0o755)
        os.chmod(os.path.dirname(program), 0o777)
        cluster.helium("postgres", "use", str(PG_VERSION), directory)
        cluster.endpoint("second", branch="main", start=False)
        result = cluster.run("endpoint", "start", "second", "--take-over", check=False)
        assert result.returncode == 1 and "Endpoint 'first' was restarted" in result.stdout, result
        first.wait_for_sql()
        assert first.value("SELECT x FROM t") == 42 and first.agent_pid != agent


def test_a_compute_that_fails_again_and_again_never_takes_the_branch_back(cluster):
    cluster.expect_log(*TAKE_OVER, "could not restart PostgreSQL")
    first = cluster.endpoint("first", branch="main")
    first.sql("CREATE TABLE t (who text)")
    agent = first.agent_pid
    with failing(first):
        os.kill(agent, signal.SIGSTOP)  # otherwise the second start would stop it
        first.dir.chmod(0o755)  # for the command, which may run as the same user
        second = cluster.endpoint("second", branch="main")
        first.dir.chmod(0o555)
        os.kill(agent, signal.SIGCONT)
    postgres = second.status()["postgres_pid"]
    second.sql("INSERT INTO t VALUES ('second')")
    wait_until(lambda: not pid_alive(agent), 60, "the end of the first agent")
    assert second.status()["postgres_pid"] == postgres
    assert second.sql("SELECT who FROM t") == [("second",)]


@pytest.mark.auth_off
def test_a_dead_take_over_and_a_dead_safekeeper_stop_commits_for_seconds_only(cluster):
    """Two of three safekeepers are running, and one of them has voted for a compute that no longer exists."""
    cluster.expect_log(*TAKE_OVER)
    endpoint = cluster.endpoint("main")
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    agent, postgres = endpoint.agent_pid, endpoint.status()["postgres_pid"]
    assert ProposerConnection(cluster, "", safekeeper=3).vote(9)  # like a compute that dies after its first vote
    endpoint.sql("INSERT INTO t VALUES (2)")
    assert endpoint.status()["postgres_pid"] == postgres
    cluster.kill("sk2")
    with contextlib.suppress(psycopg.Error):
        endpoint.sql("INSERT INTO t VALUES (3)")  # blocks, and may or may not be lost with its session
    endpoint.wait_for_sql()
    endpoint.sql("INSERT INTO t VALUES (4)")
    assert {1, 2, 4} <= {x for x, in endpoint.sql("SELECT x FROM t")}
    assert endpoint.agent_pid == agent
