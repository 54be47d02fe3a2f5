"""Goal: one machine recovers from hung processes, and all ways to see the findings show the same ones."""

import ctypes
import json
import os
import pathlib
import subprocess
import urllib.request

import psycopg
import pytest

from harness.cluster import freeze, wait_until
from harness.control_plane import QuorumCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from test_webhooks import receive  # noqa: F401

pytestmark = pytest.mark.long


@pytest.fixture
def api(make_cluster_of, monkeypatch):
    monkeypatch.delenv("HELIUM_HANG_TIMEOUT_SECONDS")
    cluster = make_cluster_of(QuorumCluster)
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    return cluster.api


def ids(cluster, command="doctor"):
    return {each["id"] for each in json.loads(cluster.run(command, "--json", check=False).stdout)["findings"]}


def test_hung_processes_are_replaced(api):
    cluster, branch = api.cluster, api.project()
    cluster.expect_log("killing a daemon that does not respond", "killing PostgreSQL, because")
    branch.sql("CREATE TABLE t AS SELECT 1")
    files = [*cluster.repo.glob("pageserver_*/*.pid"), *(cluster.repo / name for name in (
        "proxy.pid", "control.pid", f"endpoints/{branch.endpoint_id}/pgdata/postmaster.pid"))]
    pids = [each.read_text().split()[0] for each in files]
    for pid in pids:
        freeze(int(pid))
    wait_until(lambda: subprocess.run(["ps", *pids], capture_output=True).returncode, 120, "the end of the hung processes")
    wait_until(lambda: cluster.run("doctor", check=False).returncode == 0, 120, "a healthy cluster", 1)
    assert branch.sql("TABLE t") == 1


def test_a_waiting_commit_reaches_commands_the_api_metrics_and_only_the_chosen_webhooks(api, receive):  # noqa: F811
    cluster, branch, operations = api.cluster, api.project(), api.project()
    other, chosen = receive(branch), receive(operations, events=["finding.*"])
    assert "no project with the id" in cluster.run("config", "set", "findings-project", "nothing", check=False).stderr
    cluster.helium("config", "set", "findings-project", operations.project_id)
    assert api("GET", "/cluster")["redundancy"]["disks"] == 1

    def announced(kind):
        return {each["data"]["finding"]["id"] for each in chosen.events(kind)}

    with branch.connect() as session:
        for number in "12":
            cluster.helium("safekeeper", "stop", number)
        session.pgconn.send_query(b"CREATE TABLE t ()")
        expected = {"commits_wait", "no_quorum", "copies_share_disk"}
        wait_until(lambda: expected <= announced("finding.opened"), 120, "the events")
        assert expected <= ids(cluster) & ids(cluster, "status") & {each["id"] for each in api("GET", "/cluster")["findings"]}
        assert cluster.run("doctor", "--json", check=False).returncode == 1
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.api_port + 1}/metrics") as page:
            assert 'helium_control_findings{id="commits_wait",level="critical"' in page.read().decode()
        cluster.helium("start")
        session.close()
    wait_until(lambda: "commits_wait" in announced("finding.resolved"), 240, "the end of the finding")
    assert not other.events("finding.opened")
    cluster.helium("control", "stop")
    assert "control_plane_down" in ids(cluster)
    cluster.helium("start")


def test_subscriptions_slots_transaction_ids_and_certificates(api, temp_dir):
    cluster, branch = api.cluster, api.project()

    def as_superuser(*statements):
        cluster.helium("psql", branch.endpoint_id, "-v", "ON_ERROR_STOP=1", *(f"--command={each}" for each in statements))

    as_superuser("CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p WITH (connect = false)", "ALTER SUBSCRIPTION s ENABLE")
    cluster.helium("restart")  # No client connects afterwards.
    wait_until(lambda: "subscription_failing" in ids(cluster), 120, "the failing subscription", 2)
    as_superuser("ALTER SUBSCRIPTION s DISABLE", "SELECT pg_create_physical_replication_slot('unused', true)",
                 "SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal() FROM generate_series(1, 70)")
    wait_until(lambda: ids(cluster) & {"slot_holds_wal", "subscription_failing"} == {"slot_holds_wal"}, 240, "the slot", 5)
    as_superuser("ALTER SYSTEM SET autovacuum_naptime = '1d'", "SELECT pg_reload_conf()",
                 "UPDATE pg_database SET datfrozenxid = '3000000000' WHERE datname = 'template0'")
    wait_until(lambda: "transaction_ids_old" in ids(cluster), 240, "the old transaction ids", 5)
    subprocess.run("openssl req -x509 -nodes -days 3 -subj /CN=x -keyout key -out crt".split(), cwd=temp_dir, check=True, capture_output=True)
    cluster.helium("config", "set", "tls-cert", temp_dir / "crt", "tls-key", temp_dir / "key")
    assert "certificate_expiring" in ids(cluster)


def test_wakes_that_keep_failing(api):
    cluster, branch = api.cluster, api.project()
    api("POST", branch.endpoint + "/suspend")
    cluster.helium("pageserver", "stop")
    with pytest.raises(psycopg.OperationalError):
        branch.sql("SELECT 1")
    assert "endpoint_failed" in ids(cluster)
    cluster.helium("start")
    assert branch.sql("SELECT 1") == 1 and "endpoint_failed" not in ids(cluster)


def test_an_agent_is_replaced_if_only_its_wal_shipper_hangs(api):
    cluster, branch = api.cluster, api.project()
    cluster.expect_log("killing an agent that does not respond")
    seize, interrupt, detach, any_thread = 0x4206, 0x4207, 17, 0x40000000  # See ptrace(2).
    ptrace = ctypes.CDLL(None).ptrace
    with branch.connect() as session:
        agent = next(cluster.repo.glob(f"endpoints/{branch.endpoint_id}/*.pid")).read_text().split()[0]
        thread = next(int(each.parent.name) for each in pathlib.Path("/proc", agent).glob("task/*/comm") if each.read_text() == "wal_shipper\n")
        assert ptrace(seize, thread, None, None) == ptrace(interrupt, thread, None, None) == 0
        try:
            os.waitpid(thread, any_thread)
            session.pgconn.send_query(b"CREATE TABLE t ()")
            wait_until(lambda: os.waitpid(thread, any_thread | os.WNOHANG)[0], 120, "the end of the agent")
        finally:
            ptrace(detach, thread, None, None)
            session.close()
    assert branch.sql("SELECT to_regclass('t')") is None
