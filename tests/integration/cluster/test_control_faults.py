"""Tests faults and maintenance of a cluster with three control nodes."""

import json
import re
import time

import pytest

from harness import failpoints
from harness.cluster import wait_until
from harness.control_nodes import (ROLES, join_control_nodes, placement, project_name, rename_eventually, send_eventually,
                                   start_first_node, using, wait_for_leader, wait_until_spread)
from harness.machine_loss import wait_for_state_upload

pytestmark = pytest.mark.long


@pytest.fixture
def cluster(one_machine):
    start_first_node(one_machine)
    join_control_nodes(one_machine)
    return one_machine


def metric(host, name):
    """Returns None while helium_control restarts, as a leader does when it loses its lease."""
    page = host.run("curl", "--silent", "--header", "Host: localhost", f"http://{host.address}:7481/metrics", check=False).stdout
    found = re.search(rf"^helium_control_{name} (\d+)$", page, re.M)
    return found and int(found[1])


def leads_etcd(host):
    status = json.loads(host.run("curl", "--silent", "--unix-socket", ".helium/etcd/client:0", "--data", "{}",
                                 "http://localhost/v3/maintenance/status").stdout)
    return status.get("leader") == status["header"]["member_id"]


def test_one_bad_link_moves_nothing(cluster):
    """The leader gets no reports from d, but the other control nodes do."""
    d = cluster.join("d", "pageserver")
    cluster.wait_until_healthy()
    wait_until(lambda: placement(cluster).get("is_settled"), 120, "a settled placement", 0.5)
    leader = cluster.hosts[wait_for_leader(cluster)]
    follower = next(cluster.hosts[name] for name in "abc" if name != leader.name)

    def health():
        with using(cluster, follower.name):
            return cluster.nodes()["d"]["health"]

    cluster.network.block([d], [leader])
    end = time.monotonic() + 12
    while time.monotonic() < end:
        assert health() != "down"
        time.sleep(0.5)
    cluster.network.block([d], [follower])
    wait_until(lambda: health() == "down", 60, "most control nodes to find d down", 0.3)


def test_a_leader_does_not_hand_over_for_a_node_that_is_about_to_stop(cluster):
    """Only the stopping node reaches both others. It avoids leading, so they would exchange the leadership without end."""
    wait_until_spread(cluster)
    leader = cluster.hosts[wait_for_leader(cluster)]
    other, stopping = (each for each in cluster.hosts.values() if each is not leader)
    cluster.helium("node", "prepare-stop", on=stopping)
    cluster.network.block([leader], [other])
    cluster.network.block([other], [leader])
    time.sleep(25)  # A handover would come after about 10 seconds.
    assert not any("so this one hands over" in (each.disk / ".helium/control.log").read_text() for each in (leader, other))
    cluster.network.heal()


def test_a_leader_whose_disk_fails_is_replaced(cluster):
    old = cluster.hosts[wait_for_leader(cluster)]
    old.run("ln", "--symbolic", "--force", "/missing/file", ".helium/disk_check")
    others = [name for name in cluster.hosts if name != old.name]
    with using(cluster, others[0]):
        wait_for_leader(cluster, other_than=old.name)
        rename_eventually(cluster, "without a disk")
        wait_until(lambda: cluster.nodes()[old.name]["health"] == "down", 60, "the detection of the failed disk", 0.3)

    # The node does not lead even if no other node wants to. It does so again after the repair.
    for name in others:
        cluster.hosts[name].run("bash", "-c", "kill -STOP $(cat .helium/control.pid)")
    wait_until(lambda: metric(old, "has_leader") == 0, 60, "the end of the lease", 0.3)
    time.sleep(2)
    assert metric(old, "has_leader") == 0
    (old.disk / ".helium/disk_check").unlink()
    wait_until(lambda: metric(old, "has_leader") == 1, 60, "the repaired node to lead", 0.3)


def test_a_drain_hands_over_both_leaderships(cluster):
    for _ in range(2):
        name = next(name for name, host in cluster.hosts.items() if leads_etcd(host))
        cluster.helium("node", "drain", name, "--no-wait")
        wait_until(lambda: not leads_etcd(cluster.hosts[name]), 60, "another leader of etcd", 0.3)
        wait_for_leader(cluster, other_than=name)
        rename_eventually(cluster, f"drained {name}")
        cluster.helium("node", "undrain", name)


def test_the_loss_of_the_leader_shows_in_the_status_and_the_metrics(cluster):
    wait_until_spread(cluster)
    assert sorted(metric(host, "is_leader") for host in cluster.hosts.values()) == [0, 0, 1]
    assert not any(metric(host, "majority_at_risk") for host in cluster.hosts.values())
    name = wait_for_leader(cluster)
    cluster.main.sql("INSERT INTO t VALUES (2)")
    diff = cluster.api("POST", cluster.main.project + "/diffs", {"to": {"branch_id": cluster.main.child(endpoint=False).id}})["diff"]
    cluster.hosts[name].crash()
    survivor, last = (host for host in cluster.hosts.values() if host.pid)
    with using(cluster, survivor.name):
        rename_eventually(cluster, "after the crash")
        cluster.main.child(endpoint=False, name="after the crash")
        status, body = cluster.api.send("GET", f"{cluster.main.project}/diffs/{diff['id']}")
        assert status == 404 and "lost when the control plane fails over" in json.dumps(body)
        wait_until(lambda: "only 2 of 3 control nodes work" in cluster.helium("status"), 60, "the warning", 0.5)
        assert [each["name"] for each in cluster.api("GET", "/cluster")["nodes"] if each["is_leader"]] == [wait_for_leader(cluster)]
    wait_until(lambda: metric(survivor, "majority_at_risk") == 1, 60, "the metric")
    assert [metric(survivor, each) for each in ("control_nodes", "control_nodes_up", "has_leader")] == [3, 2, 1]
    last.crash()
    wait_until(lambda: metric(survivor, "has_leader") == 0, 60, "the loss of the majority", 0.3)


@pytest.mark.parametrize("network", ["ipv6"], indirect=True)
def test_all_control_nodes_stop_and_start_with_ipv6(cluster):
    wait_until_spread(cluster)
    cluster.main.sql("INSERT INTO t VALUES (2)")
    rename_eventually(cluster, "before the stop")
    for host in cluster.hosts.values():
        cluster.helium("stop", on=host)
    for host in cluster.hosts.values():
        cluster.helium("start", on=host)
    cluster.wait_until_healthy()
    for name in cluster.hosts:  # A member of etcd that has started alone needs some seconds more than the others.
        with using(cluster, name):
            send_eventually(cluster, "GET", cluster.main.project)
    assert project_name(cluster) == "before the stop"
    assert cluster.main.sql("SELECT sum(x) FROM t") == 3


def test_an_interrupted_join_of_a_control_node_can_be_repeated(one_machine):
    cluster = one_machine
    start_first_node(cluster)
    for name in "bc":
        host = cluster.add_host(name)
        cluster.give_token(host, "--roles", ROLES)
        command = ("helium", "node", "join", "a", "--token-file", "token", "--address", name)
        for step in range(1, 6):
            result = host.run("env", failpoints.assignment(cli_dies_at_step=step), *command, check=False)
            assert result.returncode not in (0, 1), result
            # The control plane works in between, and still judges the health of the nodes.
            rename_eventually(cluster, f"{name} at step {step}")
            wait_until(lambda: cluster.nodes()["a"]["health"] == "up", 60, "the first node to count as up", 0.3)
        host.run(*command)
    cluster.wait_until_healthy()
    cluster.host.crash()
    with using(cluster, "b"):
        rename_eventually(cluster, "without a")


def test_a_cluster_with_several_control_nodes_is_restored(cluster):
    """Two control nodes are lost for good. The storage nodes d and e have most safekeepers of the branch."""
    cluster.helium("config", "set", "wal-upload-interval", "2")
    for name in "de":
        cluster.join(name)
    cluster.wait_until_healthy()
    for name in "bc":
        cluster.helium("node", "drain", name)
    for host in cluster.hosts.values():
        cluster.helium("restart", "--keep-endpoints", on=host)
    rename_eventually(cluster, "before the loss")
    wait_for_state_upload(cluster)  # A restore may undo the API calls of the last five seconds.
    cluster.main.sql("INSERT INTO t VALUES (2)")
    new = cluster.add_host("f")
    (new.disk / "cluster.key").write_text(cluster.helium("cluster", "key"))
    restore = ("cluster", "restore", "--object-store", f"s3://{cluster.s3_server.bucket}/cluster", "--s3-endpoint",
               cluster.s3_server.endpoint, "--key-file", "cluster.key", "--address", "f")
    for name in "ab":
        cluster.hosts[name].crash()
    assert "control node 'c' is still running" in cluster.error_on(new, *restore)
    cluster.helium("stop", "-m", "immediate", on=cluster.hosts["c"])
    cluster.helium(*restore, on=new)

    cluster.main.uri = cluster.main.uri.replace(f"hostaddr={cluster.host.address}", f"hostaddr={new.address}")
    cluster.host = new
    cluster.helium("start")
    assert project_name(cluster) == "before the loss"
    assert cluster.main.sql("SELECT sum(x) FROM t") == 3
    assert "must not run" in cluster.error_on(cluster.hosts["c"], "start")
    for name in "gh":
        cluster.join(name, ROLES)
    cluster.wait_until_healthy()
    new.crash()
    with using(cluster, "g"):
        rename_eventually(cluster, "with a new etcd")


def test_the_second_control_node_can_repeat_its_join_after_a_crash(one_machine):
    """Its etcd member counts toward the majority by then, so there is no leader without it."""
    cluster = one_machine
    start_first_node(cluster)
    host = cluster.join("b", ROLES)
    wait_until(lambda: "counts toward the majority" in (cluster.host.disk / ".helium/control.log").read_text(), 90, "the promotion")
    host.crash()
    wait_until(lambda: "started as a follower" in (cluster.host.disk / ".helium/control.log").read_text(), 90, "the end of the lease")
    host.boot()
    cluster.helium("node", "join", "a", "--token-file", "token", "--address", "b", on=host)
    rename_eventually(cluster, "after the crash")
