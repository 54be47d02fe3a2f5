"""Tests placement and automatic failover of storage on several hosts (docs/concepts/placement.md).

Clients write all the time, and each test checks that no acknowledged row is lost.
"""

import itertools
import json
import shutil
import threading

import psycopg
import pytest

from harness import failpoints
from harness.cluster import SHARDS, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.nodes import NodeCluster
from s3_server import S3Server

pytestmark = pytest.mark.cold

STORAGE = "safekeeper,pageserver"


class Writer:
    """Inserts rows into a branch until the context ends, and then checks that the acknowledged ones are there."""

    numbers = itertools.count()

    def __init__(self, branch):
        self.branch, self.acknowledged, self.errors = branch, [], []
        self.stop, self.thread = threading.Event(), threading.Thread(target=self.write, daemon=True)
        branch.sql("CREATE TABLE IF NOT EXISTS written (n int PRIMARY KEY, filler text)")

    def write(self):
        while not self.stop.wait(0.1):
            try:
                with self.branch.connect() as connection:
                    while not self.stop.wait(0.05):
                        number = next(self.numbers)
                        connection.execute("INSERT INTO written VALUES (%s, repeat('x', 1000))", [number])
                        self.acknowledged.append(number)
            except psycopg.Error as error:
                self.errors.append(error)

    def wait_for_commits(self):
        wanted = len(self.acknowledged) + 5
        wait_until(lambda: len(self.acknowledged) >= wanted, 120, "further commits")

    def __enter__(self):
        self.thread.start()
        self.wait_for_commits()
        return self

    def __exit__(self, error_type, *_):
        try:
            if error_type:
                return
            self.wait_for_commits()
        finally:
            self.stop.set()
        self.thread.join()
        assert not self.errors
        # After a restart the rows can only come from storage.
        self.branch.api("POST", self.branch.endpoint + "/restart")
        assert set(self.acknowledged) <= set(self.branch.sql("SELECT array_agg(n) FROM written"))


def moves(cluster):
    return json.loads(cluster.helium("cluster", "placement", "--json"))["moves"]


def rules(status):
    """Returns the violated rules. Whether a node that is down had a secondary depends on the order of the moves."""
    violated = {each["rule"] for each in status["violations"]}
    return violated - {"no_secondary"} if "node_down" in violated else violated


def settled(cluster, violated=(), condition=lambda nodes: True):
    """Waits until nothing moves and exactly these rules are violated. Returns the nodes by name."""
    last = {}

    def check():
        result = cluster.run("cluster", "placement", "--json", check=False)
        last.update(json.loads(result.stdout or "{}"))
        nodes = {each["name"]: each for each in last.get("nodes", [])}
        return result.returncode == 0 and last["is_settled"] and rules(last) == set(violated) and condition(nodes) and nodes

    try:
        return wait_until(check, 120, "placement to settle", 0.5)
    except AssertionError as error:
        raise AssertionError(f"{error}: {json.dumps(last, indent=1)}") from None


def safekeepers(node):
    return [each["id"] for each in node["daemons"] if each["role"] == "safekeeper"]


def copies(host, branch):
    return [path for path in host.disk.glob(f".helium/safekeepers/*/{branch.project_id}/*") if path.is_dir()]


def grow(cluster, *names, roles=STORAGE, zone=None):
    for name in names:
        cluster.join(name, roles, zone)


def enable(cluster, *options):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.enable()
    cluster.helium("cluster", "placement", "--return-delay", "0s", *options)


def project_on(cluster, name):
    """Creates a project whose pageserver is on that node."""
    branch = cluster.api.project()
    pageserver = next(each["id"] for each in settled(cluster)[name]["daemons"] if each["role"] == "pageserver")
    cluster.helium("tenant", "migrate", branch.project_id, "--to", str(pageserver))
    settled(cluster, condition=lambda nodes: nodes[name]["tenants"] == 1)
    return branch


def begin_fault(cluster, host, fault):
    {"crash": host.crash, "pause": host.pause, "partition": lambda: cluster.network.partition(host)}[fault]()


def end_fault(cluster, host, fault):
    {"crash": lambda: cluster.reboot(host), "pause": host.resume, "partition": cluster.network.heal}[fault]()


def test_one_machine_spreads_over_three_zones_and_survives_the_loss_of_one(one_machine):
    cluster = one_machine
    sleeping, busy = cluster.api.project(), cluster.api.project()
    sleeping.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.api("POST", sleeping.endpoint + "/suspend")
    enable(cluster)
    with Writer(busy) as writer:
        grow(cluster, "b", "c")
        nodes = settled(cluster, condition=lambda nodes: len(nodes) == 3)
        assert [safekeepers(nodes[name]) for name in "abc"] == [[3], [4], [5]]
        assert [nodes[name]["timelines"] for name in "abc"] == [2, 2, 2]
        shards = [nodes[name]["tenants"] for name in "abc"]
        assert shards == [1, 1, 0] if SHARDS == 1 else sum(shards) == 2 * SHARDS and max(shards) - min(shards) <= 1
        assert sum(each["secondaries"] for each in nodes.values()) == 2 * SHARDS
        wait_until(lambda: all(len(copies(host, branch)) == 1 for host in cluster.hosts.values() for branch in (sleeping, busy)),
                   60, "one copy of each timeline on each node's disk")

        cluster.hosts["b"].crash()
        writer.wait_for_commits()
        nodes = settled(cluster, {"node_down", "too_few_copies"})
        assert nodes["b"]["tenants"] == 0
        assert sleeping.sql("SELECT x FROM t") == 1


@pytest.mark.long
@pytest.mark.parametrize("fault", ["crash", "pause", "partition"])
def test_a_tenant_fails_over_and_does_not_move_back(one_machine, fault):
    cluster = one_machine
    enable(cluster)
    grow(cluster, "b", "c")
    branch, failed = project_on(cluster, "b"), cluster.hosts["b"]
    branch.sql("CREATE TABLE cold AS SELECT generate_series(1, 50000) AS x")
    cluster.api("POST", branch.endpoint + "/restart")
    with Writer(branch):
        secondary = next(name for name, node in settled(cluster).items() if node["secondaries"])
        wait_until(lambda: list(cluster.hosts[secondary].disk.glob(f".helium/pageserver_*/**/{branch.project_id}")), 60, "the secondary")
        begin_fault(cluster, failed, fault)
        assert branch.sql("SELECT count(*) FROM cold") == 50000  # The endpoint has none of these pages.
        assert settled(cluster, {"node_down", "too_few_copies"})[secondary]["tenants"] == 1
        metrics = cluster.host.run("curl", "--silent", "--noproxy", "*", "http://a:7481/metrics").stdout
        assert 'helium_control_node_up{node="b",zone="b"} 0' in metrics and 'moves_total{kind="fail_over",outcome="finished"}' in metrics
        child = branch.child()
        assert child.sql("SELECT count(*) FROM cold") == 50000
        end_fault(cluster, failed, fault)
        nodes = settled(cluster)
        assert (nodes["b"]["tenants"], nodes[secondary]["tenants"]) == (0, 1)
        assert "tenant was removed from this pageserver" in (failed.disk / ".helium/pageserver_2/pageserver.log").read_text()
        assert len(copies(failed, branch)) == 2  # It has got the branch that was created in the meantime.


@pytest.mark.long
@pytest.mark.parametrize("fault", ["crash", "pause", "partition"])
def test_a_safekeeper_is_replaced_and_its_node_returns_under_a_new_id(one_machine, fault):
    cluster = one_machine
    enable(cluster, "--replace-after", "10s")
    grow(cluster, "b", roles=STORAGE)
    grow(cluster, "c", roles="safekeeper")
    settled(cluster, condition=lambda nodes: len(nodes) == 3)
    branch, failed = cluster.api.project(), cluster.hosts["c"]
    grow(cluster, "d", roles="safekeeper", zone="b")
    with Writer(branch) as writer:
        begin_fault(cluster, failed, fault)
        writer.wait_for_commits()
        nodes = settled(cluster, {"node_down", "shared_zone"})
        assert [nodes[name]["timelines"] for name in "abcd"] == [1, 1, 0, 1]
        end_fault(cluster, failed, fault)
        nodes = settled(cluster)
        assert nodes["c"]["timelines"] == 1 and safekeepers(nodes["c"]) == [7]
        assert len(copies(failed, branch)) == 1
        # The new member counts: commits continue without the other one that has moved.
        next(cluster.hosts[name] for name in "bd" if nodes[name]["timelines"]).crash()


@pytest.mark.long
def test_a_safekeeper_that_lost_a_timeline_is_replaced_on_its_own_node(one_machine):
    cluster = one_machine
    enable(cluster)
    grow(cluster, "b", "c")
    settled(cluster, condition=lambda nodes: len(nodes) == 3)
    branch, damaged = cluster.api.project(), cluster.hosts["c"]
    with Writer(branch):
        settled(cluster)
        damaged.crash()
        shutil.rmtree(copies(damaged, branch)[0])
        cluster.reboot(damaged)
        settled(cluster, condition=lambda nodes: safekeepers(nodes["c"]) == [6])
        cluster.hosts["b"].crash()


@pytest.mark.long
def test_a_change_is_aborted_if_its_newcomer_dies_and_a_drain_continues_later(one_machine):
    cluster = one_machine
    enable(cluster)
    grow(cluster, "b", "c")
    branch = project_on(cluster, "c")
    grow(cluster, "d", zone="c")
    newcomer = cluster.hosts["d"]
    with Writer(branch):
        settled(cluster, condition=lambda nodes: len(nodes) == 4)
        # The node reports, but the control plane cannot create the timeline on it.
        newcomer.run("nft", "add table inet t; add chain inet t c { type filter hook input priority 0; };"
                     f"add rule inet t c ip saddr {cluster.host.address} tcp dport 7676 drop")
        cluster.helium("node", "drain", "c", "--no-wait")
        wait_until(lambda: [each["kind"] for each in moves(cluster)] == ["change_member"], 60, "the change", 0.5)
        newcomer.crash()
        nodes = settled(cluster, {"node_down", "drain_blocked"})
        assert (nodes["c"]["timelines"], nodes["c"]["tenants"], nodes["c"]["is_empty"]) == (1, 0, False)
        cluster.reboot(newcomer)
        nodes = settled(cluster, condition=lambda nodes: nodes["c"]["is_empty"])
        assert safekeepers(nodes["d"]) == [7]
        cluster.helium("node", "remove", "c")
        cluster.hosts["b"].crash()


@pytest.mark.long
def test_an_evicted_timeline_leaves_all_its_members_and_a_removed_node_is_replaced_at_once(one_machine):
    cluster = one_machine
    cluster.helium("config", "set", "evict-idle-after", "1")
    cluster.helium("config", "set", "wal-upload-interval", "1")
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT generate_series(1, 400000) AS x")  # more than one WAL segment
    cluster.api("POST", branch.endpoint + "/suspend")
    enable(cluster)
    # A safekeeper evicts a timeline only after the pageserver has uploaded its layers.
    cluster.helium("stop")
    cluster.helium("start")
    wait_until(lambda: "evicted" in cluster.helium("safekeeper", "status", "3", "--json"), 120, "the eviction", 0.5)
    grow(cluster, "b", "c", "d")
    cluster.helium("node", "drain", "a")
    nodes = settled(cluster, condition=lambda nodes: nodes["a"]["is_empty"])
    attached = next(name for name, node in nodes.items() if node["tenants"])
    grow(cluster, "e")
    cluster.hosts[attached].crash()
    cluster.helium("node", "remove", attached, "--force")
    settled(cluster, condition=lambda nodes: nodes["e"]["timelines"] == 1)
    assert len(json.loads(cluster.helium("pageserver", "list", "--json"))) == 4
    assert branch.sql("SELECT count(*) FROM t") == 400000
    branch.sql("INSERT INTO t VALUES (0)")


@pytest.mark.long
def test_a_deletion_finishes_without_a_node_and_is_repeated_when_it_returns(one_machine):
    cluster = one_machine
    enable(cluster)
    cluster.helium("config", "set", "recovery-period", "0s")
    grow(cluster, "b", "c")
    branch, failed = project_on(cluster, "a"), cluster.hosts["c"]
    child = branch.child()
    child.sql("CREATE TABLE t AS SELECT 1")
    settled(cluster)
    failed.crash()
    cluster.api("DELETE", child.path)
    wait_until(lambda: all(len(copies(cluster.hosts[name], branch)) == 1 for name in "ab"), 120, "the deletion")
    assert len(copies(failed, branch)) == 2
    cluster.reboot(failed)
    wait_until(lambda: len(copies(failed, branch)) == 1, 120, "the repeated deletion")


@pytest.mark.long
def test_a_single_safekeeper_grows_to_three(network):
    with S3Server(host=network.address) as s3_server:
        cluster = NodeCluster(network, s3_server, ["--num-safekeepers", "1"])
        branch = cluster.api.project()
        enable(cluster)
        with Writer(branch):
            grow(cluster, "b")
            branch.child()
            settled(cluster, ["too_few_copies"], condition=lambda nodes: [each["timelines"] for each in nodes.values()] == [2, 0])
            grow(cluster, "c")
            settled(cluster, condition=lambda nodes: [each["timelines"] for each in nodes.values()] == [2, 2, 2])
            cluster.hosts["b"].crash()
        cluster.destroy()


@pytest.mark.long
def test_moves_continue_after_crashes_of_the_control_plane(one_machine):
    """The control plane dies once in the middle of a membership change, and once before it has stored a result."""
    cluster = one_machine
    sleeping, busy = cluster.api.project(), cluster.api.project()
    sleeping.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    cluster.api("POST", sleeping.endpoint + "/suspend")
    enable(cluster, "--pause")
    grow(cluster, "b", "c")
    with Writer(busy):
        for failpoint, value in [("change_dies_after_messages", "12"), ("control_dies_at", "after change_member")]:
            cluster.helium("control", "stop")
            cluster.helium("cluster", "placement", "--resume")
            cluster.host.run("env", failpoints.assignment(**{failpoint: value}), "helium", "control", "start")
            pid_file = next(cluster.host.disk.glob(".helium/**/*control*.pid"))
            pid = pid_file.read_text().split()[0]
            wait_until(lambda: cluster.host.run("grep", "-q", failpoint, f"/proc/{pid}/environ", check=False).returncode, 120, "the crash", 0.1)
            cluster.helium("cluster", "placement", "--pause")
            cluster.run("control", "start", check=False)
        cluster.helium("cluster", "placement", "--resume")
        nodes = settled(cluster)
        assert [safekeepers(nodes[name]) for name in "abc"] == [[3], [4], [5]]
    assert sleeping.sql("SELECT count(*) FROM t") == 1000
