"""Tests how one machine grows into a cluster of several nodes."""

import subprocess

import pytest

from harness import failpoints
from harness.cluster import ROOT, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.nodes import virtual_hosts


@pytest.mark.parametrize("network", [pytest.param("ipv4", marks=pytest.mark.long), "ipv6"], indirect=True)
@pytest.mark.cold
def test_one_machine_grows_into_three_and_commits_without_one_of_them(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    old = cluster.api.project()
    old.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.enable()
    b, c = cluster.join("b", "safekeeper,pageserver"), cluster.join("c", "safekeeper")
    cluster.wait_until_healthy()
    assert old.sql("SELECT x FROM t") == 1

    new = cluster.api.project()
    new.sql("CREATE TABLE t AS SELECT generate_series(1, 10000) AS x")
    for host in (b, c):
        wait_until(lambda: list(host.disk.glob(f".helium/safekeepers/*/{new.project_id}")), 60, f"the timeline on {host.name}")
    assert list(b.disk.glob(f".helium/pageserver_2/tenants/{new.project_id}*"))
    c.crash()
    new.sql("INSERT INTO t VALUES (0)")
    cluster.reboot(c)
    cluster.api("POST", new.endpoint + "/restart")
    assert new.sql("SELECT count(*) FROM t") == 10001


@pytest.mark.long
def test_a_join_waits_for_a_control_plane_that_restarts(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.enable()
    b = cluster.add_host("b")
    cluster.give_token(b)
    cluster.helium("control", "stop")
    command = b.command("helium", "node", "join", "a", "--token-file", "token", "--address", "b")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as join:
        assert "Waiting for the control plane" in join.stdout.readline()
        cluster.helium("control", "start")
        assert "This machine is now node 'b'" in join.communicate(timeout=180)[0]


@pytest.mark.long
def test_an_interrupted_enable_can_be_repeated(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    project = cluster.api.project()
    project.sql("CREATE TABLE t AS SELECT 1 AS x")
    for step in range(1, 100):
        command = ("env", failpoints.assignment(cli_dies_at_step=step), "helium", "cluster", "enable", "--address", "a")
        assert cluster.host.run(*command, check=False).returncode not in (0, 1)
        if '"nodes"' in (cluster.host.disk / ".helium/config.json").read_text():
            break
    cluster.enable()
    cluster.join("b")
    cluster.wait_until_healthy()
    assert project.sql("SELECT x FROM t") == 1


def test_join_tokens_are_replaced_and_revoked(one_machine):
    cluster = one_machine
    cluster.enable()
    b, c = cluster.add_host("b"), cluster.add_host("c")
    options = ("--reusable", "--name", "pool", "--roles", "proxy")

    def join_arguments(host):
        return "node", "join", "a", "--token-file", "token", "--address", host.name

    cluster.give_token(b, *options)
    cluster.give_token(c, *options)
    assert "has expired or been revoked" in cluster.error_on(b, *join_arguments(b))
    cluster.helium(*join_arguments(c), on=c)
    assert "helium node revoke-tokens" in cluster.run("node", "remove", "c", "--force").stderr

    cluster.give_token(b)
    assert "Revoked 2 join tokens" in cluster.helium("node", "revoke-tokens")
    assert "has expired or been revoked" in cluster.error_on(b, *join_arguments(b))
    (b.disk / "token").write_text((c.disk / "token").read_text())
    assert "has expired or been revoked" in cluster.error_on(b, *join_arguments(b))
    (cluster.host.disk / "token").write_text((c.disk / "token").read_text())
    assert "has been revoked" in cluster.host.run("sh", "-c", "helium node token --reusable --from-stdin <token", check=False).stderr
    assert list(cluster.nodes()) == ["a"]


@pytest.mark.long
def test_a_first_pod_that_was_killed_during_init_keeps_its_cluster(one_machine):
    """The cluster is committed to control.db, but config.json has not been written."""
    cluster, host = one_machine, one_machine.host
    cluster.helium("stop")
    (host.disk / ".helium/config.json").unlink()
    (host.disk / "creates_cluster").touch()
    (host.disk / "pod_start").write_text((ROOT / "packaging/pod_start").read_text())
    variables = {"REPO_DIR": virtual_hosts.HOME / ".helium", "POD_NAME": "a", "FIRST_POD": "a", "POD_ADDRESS": "a", "POD_ROLES": "all",
                 "POD_LABELS": "", "POD_MACHINE": "m", "ZONE_LABEL": "", "JOIN_ADDRESS": "a", "JOIN_TOKENS": ".", "POOL": "main", "POOL_ROLES": ""}
    host.environment |= {f"HELIUM_{name}": value for name, value in variables.items()}
    with subprocess.Popen(host.command("sh", "pod_start")):
        try:
            wait_until((host.disk / "pod_ready").exists, 90, "the pod to become a node")
            assert list(cluster.nodes()) == ["a"]
        finally:
            host.crash()
