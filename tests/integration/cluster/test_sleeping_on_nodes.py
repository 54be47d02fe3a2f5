"""The controller and the nodes skip sleeping projects, and still notice what happens to them."""

import time

import pytest

from harness.cluster import wait_until
from test_control_faults import metric
from test_placement import Writer, copies, enable, grow, settled


@pytest.mark.long
def test_a_settled_cluster_makes_no_plans_until_a_sleeping_branch_loses_a_copy(one_machine):
    def makes_no_plans():
        before = metric(cluster.host, "placement_plans_total")
        time.sleep(10)
        return 0 < before == metric(cluster.host, "placement_plans_total")

    def markers():
        return [path.name for path in cluster.host.disk.glob(".helium/run/launches/*")]

    cluster = one_machine
    enable(cluster)
    grow(cluster, "b", "c")
    sleeping, busy = cluster.api.project(), cluster.api.project()
    sleeping.sql("CREATE TABLE t AS SELECT 1")
    cluster.api("POST", sleeping.endpoint + "/suspend")
    settled(cluster)
    with Writer(busy):
        wait_until(makes_no_plans, 120, "the end of the plans")
        wait_until(lambda: markers() == [busy.endpoint_id])

        host = cluster.hosts["b"]
        copies(host, sleeping)[0].rename(host.disk / "lost")
        # The node restarts the safekeeper before it counts as down.
        host.run("sh", "-c", "kill -KILL $(head -qn1 .helium/safekeepers/*/*.pid)")
        settled(cluster, condition=lambda nodes: copies(host, sleeping))
    assert sleeping.sql("TABLE t") == 1
