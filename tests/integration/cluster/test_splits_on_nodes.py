"""Splits a project on three hosts while pgbench runs (docs/operations/shards.md)."""

import contextlib
import json
import signal
import subprocess
import time

import pytest

from harness.cluster import PG_BIN, wait_until
from harness.zone_faults import ZoneFaults
from harness.zones import ThreeZones, ViaProxy, three_zones

pytestmark = [pytest.mark.long, pytest.mark.cold]


class UnsplitZones(ThreeZones):
    def shard_options(self):
        return []


@pytest.fixture
def cluster(network):
    with three_zones(network, UnsplitZones) as result:
        result.main = result.api.project()
        result.main.sql("SELECT 1")
        subprocess.run([PG_BIN / "pgbench", "-i", "-q", "-s", "5", result.main.uri], check=True, capture_output=True)
        result.wait_until_redundant()
        yield result


@contextlib.contextmanager
def pgbench(cluster, directory):
    """Runs pgbench on an empty cache, at a rate that keeps it reading from storage. No query may fail, and no commit may be lost."""
    proxy = ViaProxy(cluster.main, cluster.host)

    def wait_for_commits():
        wanted = proxy.sql("SELECT count(*) FROM pgbench_history") + 100
        wait_until(lambda: run.poll() is not None or proxy.sql("SELECT count(*) FROM pgbench_history") >= wanted, 120, "commits", 1)

    cluster.api("POST", cluster.main.endpoint + "/restart")
    with subprocess.Popen([PG_BIN / "pgbench", "-n", "-c", "4", "-R", "50", "-T", "1000", "-l", proxy.dsn()], cwd=directory,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        try:
            wait_for_commits()
            began = time.time()
            yield
            seconds = time.time() - began
            wait_for_commits()
            run.send_signal(signal.SIGALRM)  # This is how the time of -T ends.
            output = run.communicate(timeout=120)[0]
        finally:
            run.kill()
    assert run.returncode == 0 and "number of failed transactions: 0 " in output, output
    log = [list(map(int, line.split())) for line in (directory / f"pgbench_log.{run.pid}").read_text().splitlines()]
    pause = max(latency - lag for _, _, latency, _, ended, _, lag in log if ended >= int(began)) / 1e6
    print(f"the split took {seconds:.1f} s, and the slowest of {len(log)} transactions took {pause:.2f} s")
    cluster.api("POST", cluster.main.endpoint + "/restart")
    assert proxy.sql("SELECT count(*) FROM pgbench_history") == len(log)
    assert proxy.sql("SELECT sum(abalance) FROM pgbench_accounts") == proxy.sql("SELECT sum(delta) FROM pgbench_history")


def check_spread(cluster):
    nodes = cluster.wait_until_redundant()["nodes"]
    assert sorted(each["tenants"] for each in nodes) == [2, 3, 3] and sum(each["secondaries"] for each in nodes) == 8


def test_a_project_goes_from_1_to_8_shards_without_a_failed_query(cluster, tmp_path):
    with pgbench(cluster, tmp_path):
        cluster.helium("project", "split", cluster.main.project_id, "--shards", "8", timeout=600)
    check_spread(cluster)
    cluster.check_logs()


@pytest.mark.parametrize("victim", ["a", "c"], ids=["leader_with_shard_0", "only_new_shards"])
def test_the_loss_of_a_node_during_a_split_loses_nothing(cluster, tmp_path, victim):
    main, lost = cluster.main, cluster.hosts[victim]
    assert cluster.leader() is cluster.hosts["a"] and json.loads(cluster.helium("tenant", "list", "--json"))[0]["pageserver"] == 1
    cluster.helium("endpoint", "move", main.endpoint_id, "b")
    cluster.host = cluster.hosts["b"]

    def split():
        with contextlib.suppress(OSError):
            return cluster.api.send("GET", f"{main.project}/split")[1].get("split", {})
        return {}

    with pgbench(cluster, tmp_path):
        cluster.api("POST", f"{main.project}/split", {"shards": 8})
        wait_until(lambda: list(lost.disk.glob(f".helium/pageserver_*/tenants/{main.project_id}-*")), 60, "a new shard", 0.01)
        assert not split()["is_committed"]
        lost.crash()
        wait_until(lambda: split().get("status") == "finished", 300, "the end of the split", 1)
    cluster.reboot(lost)
    check_spread(cluster)
    cluster.api("POST", main.endpoint + "/restart")
    assert ViaProxy(main, cluster.host).sql("SELECT (SELECT sum(abalance) FROM pgbench_accounts) = sum(delta) FROM pgbench_history")


def test_an_endpoint_reports_the_shard_for_which_it_waits(cluster):
    """The controller fails that shard over if the wait goes on."""
    cluster.helium("project", "split", cluster.main.project_id, "--shards", "2", timeout=600)
    nodes = cluster.wait_until_redundant()["nodes"]
    cluster.helium("cluster", "placement", "--pause")
    holders = [cluster.hosts[each["name"]] for each in nodes if each["tenants"]]
    [compute] = set(cluster.hosts.values()) - set(holders)
    cluster.helium("endpoint", "move", cluster.main.endpoint_id, compute.name)

    def reported():
        findings = json.loads(cluster.run("doctor", "--json", check=False).stdout)["findings"]
        return [each["message"] for each in findings if each["id"] == "reads_wait"]

    for holder in holders:
        cluster.api("POST", cluster.main.endpoint + "/restart")
        with ViaProxy(cluster.main, compute).connect() as session, ZoneFaults(cluster, None).blocked_port(holder, "pages"):
            session.pgconn.send_query(b"SELECT sum(abalance) FROM pgbench_accounts")
            [message] = wait_until(reported, 90, "the finding", 1)
            assert f"pageserver on node '{holder.name}'" in message
            session.close()
        wait_until(lambda: not reported(), 90, "the end of the wait", 1)
