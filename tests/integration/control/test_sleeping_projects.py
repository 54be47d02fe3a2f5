"""Sleeping projects keep their caches within a budget. They stay correct although periodic work and a start skip them."""

import json
import shutil

import pytest

from harness.cluster import http, wait_until
from harness.control_plane import ControlPlaneCluster, QuorumCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from test_health import wait_for_gauge


def run_and_suspend(branch, query):
    result = branch.sql(query)
    branch.api("POST", branch.endpoint + "/suspend")
    return result


def saved_bytes(branch):
    return sum(path.stat().st_blocks * 512 for path in (branch.dir / "kept_cache").iterdir())


def test_the_budget_removes_caches_with_unlogged_tables_last(make_cluster_of, temp_dir):
    cluster = make_cluster_of(ControlPlaneCluster)
    unlogged = cluster.api.project()
    logged, hostile = unlogged.child(), unlogged.child()
    run_and_suspend(hostile, "SELECT 1")
    (hostile.dir / "kept_cache").rename(temp_dir / "foreign")
    (hostile.dir / "kept_cache").symlink_to(temp_dir / "foreign")
    run_and_suspend(unlogged, "CREATE UNLOGGED TABLE t AS SELECT 1")
    run_and_suspend(logged, "CREATE TABLE t AS SELECT 1")

    cluster.helium("config", "set", "cache-budget", f"{(saved_bytes(unlogged) + saved_bytes(logged)) // 1024 - 1}kB")
    wait_until(lambda: not (logged.dir / "kept_cache").exists(), 60, "the removal of the newer cache")
    assert logged.sql("SELECT count(*) FROM t") == 1
    assert run_and_suspend(unlogged, "SELECT count(*) FROM t") == 1

    cluster.expect_log("its unlogged tables will be empty")
    cluster.helium("config", "set", "cache-budget", "1kB")
    wait_until(lambda: not (unlogged.dir / "kept_cache").exists(), 60, "the removal of the last cache")
    assert unlogged.sql("SELECT count(*) FROM t") == 0
    assert (temp_dir / "foreign" / "blocks").exists()


@pytest.mark.long
def test_the_health_check_skips_a_dormant_branch_but_notices_its_loss(make_cluster_of):
    cluster = make_cluster_of(QuorumCluster, init_options=["--evict-idle-after", "1"])
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.configure(replaces_safekeepers=False)
    main = cluster.api.project()
    run_and_suspend(main, "CREATE TABLE t AS SELECT 1")

    def is_dormant(number):
        cursor = cluster.safekeeper(number, path="/v1/timeline?cursor=none")["cursor"]
        return not cluster.safekeeper(number, path=f"/v1/timeline?cursor={cursor}")["timelines"]

    wait_until(lambda: all(map(is_dormant, (1, 2, 3))), 300, "a dormant timeline", interval=1)
    assert not cluster.safekeeper(1, path="/v1/recovery_point?skip_dormant=true")["timelines"]
    wait_for_gauge(cluster, "branch_upload_lag_seconds", main.id, 0)
    wait_for_gauge(cluster, "branch_wal_copies", main.id, 3)
    cluster.safekeeper(1, "DELETE", f"/v1/tenant/{main.project_id}/timeline/{main.timelines().pop()}")
    wait_for_gauge(cluster, "branch_wal_copies", main.id, 2)
    cluster.helium("safekeeper", "stop", "2")
    shutil.rmtree(cluster.repo / "safekeepers" / "sk2" / main.project_id)
    cluster.helium("safekeeper", "start", "2")
    wait_for_gauge(cluster, "branch_wal_copies", main.id, 1)


@pytest.mark.long
def test_a_start_with_many_projects_loads_and_checks_them_later(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    changed, unchanged = cluster.api.project(), cluster.api.project()
    for branch in (changed, unchanged):
        run_and_suspend(branch, "CREATE TABLE t AS SELECT 1")
    for _ in range(100):
        cluster.helium("tenant", "create")
    cluster.helium("restart")
    routes = {branch: next(cluster.repo.glob(f"run/*/{branch.endpoint_id}.json")) for branch in (changed, unchanged)}
    revision_file = routes[changed].with_name(".revision")
    outdated = {path: path.read_text() for path in (routes[changed], revision_file)}
    cluster.api("PATCH", changed.endpoint, {"endpoint": {"disabled": True}})
    cluster.stop()
    for path, text in outdated.items():  # as if the control plane had been killed right after its commit
        path.write_text(text)
    routes[unchanged].unlink()

    cluster.start()
    assert json.loads(routes[changed].read_text())["disabled"]
    wait_until(routes[unchanged].exists, 180, "the check of all routes")
    assert http("GET", cluster.api_port + 1, "/metrics").count("helium_control_branch_info{") == 102

    cluster.stop()
    routes[unchanged].unlink()
    revision_file.write_text("another boot" + revision_file.read_text())
    cluster.start()
    assert unchanged.child().sql("SELECT count(*) FROM t") == unchanged.sql("SELECT count(*) FROM t") == 1
    wait_until(lambda: [each["state"] for each in cluster.pageserver("GET", "/v1/tenant")] == ["Active"] * 102, 120)
