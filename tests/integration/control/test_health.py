"""`helium status`, `helium doctor` and the metrics show lost copies of WAL, a lost quorum, a stopped pageserver and a
stalled ingest, and show nothing once the fault is repaired."""

import json
import re
import shutil

import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import http, wait_until


def findings(cluster):
    """Returns {(branch name, id): finding} from `helium status --json`."""
    return {(each["branch_name"], each["id"]): each for each in json.loads(cluster.helium("status", "--json"))["findings"]
            if each["branch_name"] and not each["id"].endswith("_wait")}


def doctor_lines(cluster, severity, exit_status):
    result = cluster.run("doctor", check=False)
    assert result.returncode == exit_status, result.stdout
    return "\n".join(line for line in result.stdout.splitlines() if line.startswith(severity))


def wait_for_gauge(cluster, name, label, value):
    def has_value():
        page = http("GET", cluster.api_port + 1, "/metrics")
        return re.search(rf"^helium_control_{name}{{.*{label}.*}} {value}$", page, re.M)
    wait_until(has_value, 90, f"{name} to be {value}", interval=0.2)


@pytest.mark.long
def test_a_safekeeper_that_lost_its_disk_is_reported_for_every_branch(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    cluster.branch("sleeping")
    cluster.endpoint("sleeping").stop()
    cluster.branch("never_started")
    config = json.loads((cluster.repo / "config.json").read_text())
    config["control"]["replaces_safekeepers"] = False
    (cluster.repo / "config.json").write_text(json.dumps(config))
    cluster.helium("control", "start")
    assert "proxy is stopped" in doctor_lines(cluster, "problem", 1)
    cluster.helium("proxy", "start")
    wait_until(lambda: not findings(cluster), 60, "a healthy cluster")
    assert "all copies of the WAL are available" in doctor_lines(cluster, "ok", 0)
    wait_for_gauge(cluster, "branch_wal_copies", cluster.main_id, 3)

    cluster.helium("safekeeper", "stop", "1", "-m", "immediate")
    assert "safekeeper 1 does not respond" in doctor_lines(cluster, "warning", 0)
    shutil.rmtree(cluster.repo / "safekeepers" / "sk1")
    cluster.helium("safekeeper", "start", "1")
    main.restart()
    assert main.value("SELECT count(*) FROM t") == 1000
    found = findings(cluster)
    assert {key: each["wal_copies"] for key, each in found.items()} == {("main", "wal_copy_lost"): 2,
                                                                        ("sleeping", "wal_copy_lost"): 2}
    assert re.search(r"problem .* 'main' .* 2 .*helium admin safekeeper replace 1", cluster.helium("status"))
    problems = doctor_lines(cluster, "problem", 1)
    assert "branch 'main'" in problems and "branch 'sleeping'" in problems and "safekeeper 1 has lost its copy" in problems
    wait_for_gauge(cluster, "branch_wal_copies", cluster.main_id, 2)

    # Two safekeepers respond, but only one of them has the branch.
    cluster.helium("safekeeper", "stop", "2")
    assert set(findings(cluster)) == {("main", "no_quorum"), ("sleeping", "no_quorum")}
    assert "no quorum, so commits wait" in doctor_lines(cluster, "problem", 1)
    wait_for_gauge(cluster, "branch_wal_quorum", cluster.main_id, 0)
    wait_for_gauge(cluster, "storage_daemon_up", 'daemon="safekeeper",id="2"', 0)

    # The repair that the finding recommends removes the finding.
    cluster.helium("safekeeper", "start", "2")
    cluster.helium("safekeeper", "add")
    cluster.helium("safekeeper", "replace", "1", "4")
    wait_until(lambda: not findings(cluster), 60, "a healthy cluster")
    wait_for_gauge(cluster, "branch_wal_copies", cluster.main_id, 3)


@pytest.mark.long
def test_a_stopped_pageserver_and_a_stalled_ingest_are_reported(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint(settings={"autovacuum": "off"})
    cluster.helium("control", "start")
    with main.connect() as connection:
        connection.execute("CREATE TABLE t (x int); INSERT INTO t VALUES (1)")
        cluster.helium("pageserver", "stop")
        assert set(findings(cluster)) == {("main", "pageserver_down")}
        assert json.loads(cluster.helium("status", "--json"))["projects"][0]["trouble"] == "pageserver_down"
        assert "the pageserver does not respond" in doctor_lines(cluster, "problem", 1)
        wait_for_gauge(cluster, "storage_daemon_up", 'daemon="pageserver"', 0)
        connection.execute("INSERT INTO t VALUES (2)")

    # Without a compute and without the broker, the restarted pageserver cannot find a source of WAL.
    main.kill()
    cluster.helium("storage_broker", "stop")
    cluster.helium("pageserver", "start")
    cluster.wait_for_attach()
    assert "ingest is stalled" in doctor_lines(cluster, "problem", 1)
    assert ("main", "ingest_stalled") in findings(cluster)
    wait_for_gauge(cluster, "storage_daemon_up", 'daemon="pageserver"', 1)
    wait_for_gauge(cluster, "branch_ingest_stalled", cluster.main_id, 1)

    cluster.helium("storage_broker", "start")
    wait_until(lambda: not findings(cluster), 60, "a healthy cluster")
    wait_for_gauge(cluster, "branch_ingest_stalled", cluster.main_id, 0)

    cluster.stop()
    assert not findings(cluster)


def test_an_endpoint_without_any_storage_and_a_branch_that_does_not_load_are_reported(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE, "could not load timeline", "could not delete old history")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (x int)")
    cluster.helium("pageserver", "stop", "-m", "immediate")
    for number in "123":
        cluster.helium("safekeeper", "stop", number)
    assert set(findings(cluster)) == {("main", "no_quorum"), ("main", "pageserver_down")}
    assert "no quorum" in doctor_lines(cluster, "problem", 1)

    for number in "123":
        cluster.helium("safekeeper", "start", number)
    main.kill()
    for index in [*cluster.repo.glob(f"object_store/tenants/*/index/{cluster.main_id}/*"),
                  *cluster.repo.glob(f"pageserver_1/tenants/*/timelines/{cluster.main_id}/index")]:
        index.write_bytes(index.read_bytes()[:-1])
    cluster.helium("pageserver", "start")
    cluster.helium("control", "start")
    wait_for_gauge(cluster, "branch_ingest_stalled", cluster.main_id, 1)
    assert ("main", "ingest_stalled") in findings(cluster)
