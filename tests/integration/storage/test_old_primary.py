"""Goal: on one machine, the PostgreSQL of a replaced primary is dead before the new primary accepts a connection.

Method: the tests stop the old agent with SIGSTOP, so that it cannot learn of the election, and start a new primary in
every possible way. They check the old processes as soon as the new primary is known to accept connections.
"""

import contextlib
import os
import signal
import subprocess

import psycopg
import pytest

from harness.cluster import _descendants, pid_alive, wait_until
from test_takeover import TAKE_OVER

pytestmark = pytest.mark.own_cluster  # The tests leave fenced endpoints behind.


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def assert_dead(pids):
    assert len(pids) >= 3 and not [pid for pid in pids if pid_alive(pid)]


def assert_killed_before_opening(directory):
    log = (directory / "compute.log").read_text().rsplit("compute_ctl started", 1)[-1]
    assert "killing the PostgreSQL of an older primary" in log.split("PostgreSQL accepts connections")[0]


def test_a_command_kills_the_old_primary_whose_agent_is_stopped(cluster):
    cluster.expect_log(*TAKE_OVER)
    old, new = cluster.endpoint("one", "main"), cluster.endpoint("two", "main", start=False)
    old.sql("CREATE TABLE t AS SELECT 0 AS v")
    cluster.branch("other")
    bystanders = [cluster.endpoint("other"), cluster.endpoint("replica", "main", options=["--hot-standby"])]
    postmasters = [each.status()["postgres_pid"] for each in bystanders]
    for value, take_over in (1, False), (2, True):
        session = old.connect()
        session.execute("TABLE t")
        agent, postgres = old.agent_pid, old.postgres_pids()
        # A stopped backend would not notice that its postmaster died.
        with stopped(agent), stopped(session.info.backend_pid):
            new.start(take_over)
            assert_dead(postgres)
            assert_killed_before_opening(new.dir)
            new.sql("UPDATE t SET v = %s", value)
            with pytest.raises(psycopg.OperationalError):
                old.connect()
        wait_until(lambda: not pid_alive(agent), 60, "the end of the old agent")
        assert f"fenced by {new.name}" in cluster.helium("endpoint", "list") and new.value("TABLE t") == value
        old, new = new, old
    assert [each.status()["postgres_pid"] for each in bystanders] == postmasters


def test_an_agent_kills_the_old_primary_without_the_command_that_started_it(cluster):
    """The new agent starts without a command, as it does when it restarts PostgreSQL or after its command was
    killed."""
    cluster.expect_log(*TAKE_OVER)
    old, new = cluster.endpoint("old", "main"), cluster.endpoint("new", "main", start=False)
    new.start(take_over=True)
    arguments = [each for each in open(f"/proc/{new.agent_pid}/cmdline").read().split("\0") if each not in ("", "--take-over")]
    new.stop("immediate")
    old.start()
    credentials = cluster.repo / "keys" / "holders" / "endpoint-old"  # a start number that is still valid
    arguments[arguments.index("--credentials") + 1] = str(credentials)
    postgres = old.postgres_pids()
    with stopped(old.agent_pid), open(new.dir / "compute.log", "a") as log:
        agent = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            new.wait_for_sql()
            assert_dead(postgres)
        finally:
            agent.send_signal(signal.SIGINT)
            agent.wait(60)


def endpoint_by_command(api, branch, name):
    """Starts a second primary on an API branch by the command line, because the API allows only one."""
    api.cluster.helium("endpoint", "create", name, "--tenant-id", branch.project_id, "--branch-name", branch.get()["name"])
    api.cluster.helium("endpoint", "start", name, "--take-over")
    return int((api.cluster.repo / "endpoints" / name / "compute_ctl.pid").read_text())


def postgres_below(agent):
    return [pid for pid in _descendants(agent) if pid != agent]


@pytest.mark.parametrize("way", ["api", "proxy"])
def test_a_start_by_the_control_plane_kills_the_old_primary(api, main, way):
    agent = endpoint_by_command(api, main, f"old-{way}")
    postgres = postgres_below(agent)
    with stopped(agent):
        if way == "api":
            api("POST", main.endpoint + "/start")
        else:
            # The proxy gets the roles from the primary that 'helium start' would start. That must not be the stopped
            # one.
            api.cluster.edit_endpoint_record("old-proxy", wanted="stopped")
            api("PATCH", main.endpoint, {"endpoint": {"suspend_timeout_seconds": 600}})  # publishes the routes again
            assert main.sql("TABLE t") == 1
        assert_dead(postgres)
        assert_killed_before_opening(main.dir)
    wait_until(lambda: not pid_alive(agent), 60, "the end of the old agent")


def test_a_reset_by_command_kills_the_old_primary(cluster):
    cluster.branch("dev")
    agent = cluster.endpoint("dev").agent_pid
    postgres = postgres_below(agent)
    with stopped(agent):
        cluster.helium("timeline", "reset", "dev")
        assert_dead(postgres)


@pytest.mark.long
def test_a_restore_by_the_api_kills_the_old_primary(api, main):
    api.cluster.expect_log("operation will be retried.*did not stop within")
    dev = main.child()
    dev.sql("UPDATE t SET x = 2")
    postgres = postgres_below(dev.agent_pid())
    with stopped(dev.agent_pid()), stopped(postgres[-1]):
        api("POST", f"{dev.path}/restore", {"source_branch_id": main.id})
        assert_dead(postgres)
    assert dev.sql("TABLE t") == 1
