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
