"""A primary that cannot be stopped is fenced, a late order to attach is refused, and a lost safekeeper is replaced."""

import json
import os
import shutil
import signal
import urllib.error

import psycopg
import pytest

from harness.cluster import free_port_block, http, pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE


@pytest.mark.cold
def test_a_restore_fences_a_primary_that_the_control_plane_cannot_find(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (n int)")
    lsn = cluster.helium("psql", "main", "--", "-Atc", "SELECT pg_current_wal_flush_lsn()").strip()
    agent, session = main.agent_pid, main.connect()
    session.execute("INSERT INTO t VALUES (1)")
    # Without its pid file and its ports, nothing leads to the running agent any more.
    for file in main.dir.glob("*.pid*"):
        file.unlink()
    shutil.move(main.dir, cluster.repo / "lost")
    port = free_port_block()
    main.edit_record(pg_port=port, http_port=port + 1)
    try:
        result = cluster.run("timeline", "restore", "main", "--lsn", lsn)
        assert "was fenced" in result.stdout + result.stderr
        with pytest.raises(psycopg.OperationalError):
            session.execute("INSERT INTO t VALUES (2)")
    finally:
        if pid_alive(agent):
            os.kill(agent, signal.SIGKILL)
    assert cluster.endpoint("old", branch="main_old_1").sql("TABLE t") == [(1,)]


def test_an_order_to_attach_is_refused_after_a_later_one(cluster):
    tenant = f"/v1/tenant/{cluster.tenant_id}"
    cluster.helium("tenant", "detach")
    cluster.helium("tenant", "attach")
    claim = cluster.pageserver("GET", tenant + "/claim")
    assert claim["assignment"] == 1 and claim["is_owner"]
    cluster.helium("tenant", "attach")
    assert cluster.pageserver("GET", tenant + "/claim") == claim

    # The owner records a later order, and a restart and a detach keep its number.
    cluster.pageserver("POST", tenant + "/attach", {"assignment": 5})
    cluster.restart("pageserver")
    cluster.wait_for_attach()
    cluster.helium("tenant", "detach")
    for late in (1, 5):
        with pytest.raises(urllib.error.HTTPError, match="409"):
            cluster.pageserver("POST", tenant + "/attach", {"assignment": late})
    # The state knows only of order 1, as after a restore of an old copy of it.
    cluster.helium("tenant", "attach")
    assert cluster.pageserver("GET", tenant + "/claim")["assignment"] == 6


@pytest.mark.cold
def test_a_safekeeper_with_an_empty_disk_is_replaced_while_commits_continue(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE, "a safekeeper has lost WAL and is being replaced")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (n int)")
    cluster.branch("sleeping")
    sleeping = cluster.endpoint("sleeping")
    sleeping.sql("INSERT INTO t VALUES (-1)")
    sleeping.stop()
    cluster.helium("safekeeper", "stop", "1", "-m", "immediate")
    shutil.rmtree(cluster.repo / "safekeepers" / "sk1")
    cluster.helium("safekeeper", "start", "1")
    cluster.helium("control", "start")

    commits = []

    def is_replaced():
        commits.append(main.value("INSERT INTO t VALUES (1) RETURNING n"))
        listed = json.loads(cluster.helium("safekeeper", "list", "--json"))
        return [(each["id"], each["role"]) for each in listed] == [(1, "retired"), (2, "active"), (3, "active"), (4, "active")]
    wait_until(is_replaced, 120, "the replacement", interval=0.5)
    wait_until(lambda: not http("GET", cluster.api_port + 1, "/v1/placement")["moves"], 60, "the end of the stored move")
    assert "was retired" in cluster.expect_error("safekeeper", "start", "1")
    # Both branches work without one more of the original safekeepers.
    cluster.helium("safekeeper", "stop", "2")
    main.restart()
    assert main.value("SELECT count(*) FROM t") == len(commits)
    sleeping.start()
    assert sleeping.sql("UPDATE t SET n = 2 * n RETURNING n") == [(-2,)]


@pytest.mark.long
@pytest.mark.cold
def test_the_operator_aborts_an_automatic_replacement_that_is_stuck(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE, "a safekeeper has lost WAL and is being replaced")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (n int)")
    cluster.helium("safekeeper", "add")
    os.kill(cluster.pid("sk4"), signal.SIGSTOP)
    try:
        cluster.helium("safekeeper", "stop", "1", "-m", "immediate")
        shutil.rmtree(cluster.repo / "safekeepers" / "sk1")
        cluster.helium("safekeeper", "start", "1")
        cluster.helium("control", "start")
        wait_until(lambda: http("GET", cluster.api_port + 1, "/v1/placement")["moves"], 60, "the replacement")
        assert "no unfinished replacement remains" in cluster.helium("safekeeper", "replace", "1", "4", "--abort")
        wait_until(lambda: not http("GET", cluster.api_port + 1, "/v1/placement")["moves"], 60, "the end of the stored move")
    finally:
        cluster.crash("sk4")
    main.sql("INSERT INTO t VALUES (1)")
