"""Tests how one machine grows into a cluster of several nodes."""

import pytest

from harness.cluster import wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE


@pytest.mark.parametrize("network", [pytest.param("ipv4", marks=pytest.mark.long), "ipv6"], indirect=True)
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
    assert list(b.disk.glob(f".helium/pageserver_2/tenants/{new.project_id}"))
    c.crash()
    new.sql("INSERT INTO t VALUES (0)")
    cluster.reboot(c)
    cluster.api("POST", new.endpoint + "/restart")
    assert new.sql("SELECT count(*) FROM t") == 10001


@pytest.mark.long
def test_an_interrupted_enable_can_be_repeated(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    project = cluster.api.project()
    project.sql("CREATE TABLE t AS SELECT 1 AS x")
    for step in range(1, 100):
        command = ("env", f"HELIUM_CLI_DIES_AT_STEP={step}", "helium", "cluster", "enable", "--address", "a")
        assert cluster.host.run(*command, check=False).returncode not in (0, 1)
        if '"nodes"' in (cluster.host.disk / ".helium/config.json").read_text():
            break
    cluster.enable()
    cluster.join("b")
    cluster.wait_until_healthy()
    assert project.sql("SELECT x FROM t") == 1
