"""Tests two releases side by side, and `helium cluster finalize` (docs/decisions/0060-rolling-upgrades.md)."""

import json

import pytest

from harness import failpoints
from harness.cluster import wait_until
from harness.control_nodes import ROLES, join_control_nodes, project_name, rename_eventually, start_first_node, using, wait_for_leader


def select_release(host, offset):
    """Makes the programs that start from now on behave as the release that is `offset` after this one."""
    host.environment |= failpoints.env(release_offset=offset)


def install(cluster, host, offset):
    select_release(host, offset)
    cluster.helium("restart", "--keep-endpoints", on=host)


def wait_for_finding(cluster, text):
    wait_until(lambda: text in cluster.helium("status"), 90, f"'{text}' in the status", 0.3)


def run_during_handover(cluster, *command):
    """Repeats an idempotent command that the leader's exit interrupts. A drained leader exits a moment after the drain returns."""
    def succeeds():
        result = cluster.run(*command, check=False)
        assert result.returncode == 0 or "may have taken effect" in result.stderr, result
        return result.returncode == 0

    wait_until(succeeds, 90, f"the success of {command}", 0.2)


def stored_version(host):
    return json.loads((host.disk / ".helium/config.json").read_text())["cluster_version"]


def test_an_upgrade_can_be_undone_until_it_is_final(one_machine):
    cluster = one_machine
    assert "final at once" in cluster.helium("cluster", "finalize")
    start_first_node(cluster)
    a, b, c = cluster.host, cluster.add_host("b"), cluster.add_host("c")
    version = stored_version(a)

    def refused_join(host):
        cluster.give_token(host)
        return cluster.error_on(host, "node", "join", "a", "--token-file", "token", "--address", host.name)

    select_release(b, 2)
    assert "which is too new" in refused_join(b)
    select_release(b, 1)
    cluster.join("b", "safekeeper")
    wait_for_finding(cluster, "the nodes run different releases")
    assert cluster.helium("node", "list").count(", release ") == 2
    assert "node 'a' still runs Helium" in cluster.expect_error("cluster", "finalize")

    # The first node is upgraded, and the other one goes back.
    install(cluster, a, 1)
    wait_for_finding(cluster, "the upgrade is not final")
    install(cluster, b, 0)
    wait_for_finding(cluster, "the nodes run different releases")
    assert "node 'b' still runs Helium" in cluster.expect_error("cluster", "finalize")
    cluster.main.sql("INSERT INTO t VALUES (2)")
    install(cluster, b, 1)

    # The safekeeper's program is replaced while the safekeeper runs.
    b.run("bash", "-c", "cp $(which safekeeper) new && mount --bind new $(which safekeeper)")
    wait_for_finding(cluster, "node 'b' still runs programs that have been replaced")
    assert "(safekeeper-" in cluster.expect_error("cluster", "finalize")
    cluster.helium("stop", on=b)
    wait_until(lambda: "because it is down" in cluster.expect_error("cluster", "finalize"), 60, "the last report to expire", 0.5)
    assert stored_version(a) == stored_version(b) == version

    cluster.helium("start", on=b)
    wait_for_finding(cluster, "the upgrade is not final")
    assert "is now final" in cluster.helium("cluster", "finalize")
    wait_until(lambda: stored_version(b) == version + 1, 60, "the new version on b")
    assert "was already final" in cluster.helium("cluster", "finalize")
    assert "not final" not in cluster.helium("status")

    assert "which is too old" in refused_join(c)
    for host in (a, b):
        select_release(host, 0)
        assert "which is too old" in cluster.error_on(host, "start")
        select_release(host, 1)
    assert cluster.main.sql("SELECT sum(x) FROM t") == 3

    # The relay on a still runs the old release, and must learn of a new node.
    select_release(c, 1)
    cluster.join("c", "compute")
    cluster.helium("endpoint", "move", cluster.main.endpoint_id, "c")  # It waits until the leader knows the new node.
    assert cluster.main.sql("SELECT sum(x) FROM t") == 3
    assert c.run("pgrep", "compute_ctl").stdout


@pytest.mark.long
def test_control_nodes_of_both_releases_can_lead(one_machine):
    cluster = one_machine
    start_first_node(cluster)
    select_release(cluster.add_host("b"), 1)
    join_control_nodes(cluster)
    a, b, c = cluster.hosts.values()
    for leader in "bca":
        for name in cluster.hosts:
            run_during_handover(cluster, "node", *(["undrain", name] if name == leader else ["drain", name, "--no-wait"]))
            rename_eventually(cluster, "changing")
        wait_until(lambda: wait_for_leader(cluster) == leader, 90, f"{leader} to lead")
        rename_eventually(cluster, f"led by {leader}")
        assert "still runs Helium" in cluster.error_on(b, "cluster", "finalize")
    for name in "bc":
        cluster.helium("node", "undrain", name)
    for host in (a, c):
        install(cluster, host, 1)
    wait_for_finding(cluster, "the upgrade is not final")
    with using(cluster, next(name for name in cluster.hosts if name != wait_for_leader(cluster))):
        assert "is now final" in cluster.helium("cluster", "finalize")
        assert project_name(cluster) == "led by a"
    cluster.give_token(cluster.add_host("d"), "--roles", ROLES)
    assert "which is too old" in cluster.error_on(cluster.hosts["d"], "node", "join", "a", "--token-file", "token", "--address", "d")
    assert cluster.main.sql("SELECT x FROM t") == 1
