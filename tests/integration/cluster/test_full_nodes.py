"""With compute limits, endpoints avoid the nodes that cannot guarantee their minimum size."""

import pytest

from harness.cluster import wait_until
from test_computes import cluster, listed, project_on  # noqa: F401


@pytest.mark.long
def test_wakes_moves_and_failovers_avoid_a_full_node(cluster, cgroup):  # noqa: F811
    api = cluster.api
    cluster.helium("config", "set", "compute-limits=true", f"compute-cgroup={cgroup}", "compute-memory=2GB")
    sleeping = project_on(cluster, "b")
    api("POST", sleeping.endpoint + "/suspend")
    large = project_on(cluster, "b")
    api("PATCH", large.endpoint, {"endpoint": {"autoscaling_limit_min_cu": 0.5}})
    wait_until(lambda: api("GET", large.endpoint)["endpoint"].get("resources", {}).get("guaranteed_memory_bytes") == 2 << 30)

    assert sleeping.sql("TABLE t") == 1 and listed(sleeping)["node"] != "b"
    with sleeping.connect() as session:
        assert "too little free memory" in cluster.error_on(cluster.host, "endpoint", "move", sleeping.endpoint_id, "b")
        session.execute("SELECT 1")

    # The planner prefers node a, which has the pageserver. Only c has enough memory.
    cluster.helium("endpoint", "move", sleeping.endpoint_id, "a")
    cluster.network.partition(cluster.hosts["b"])
    try:
        wait_until(lambda: {"node": "c", "status": "running"}.items() <= listed(large).items(), 90, "the failover", 0.5)
        assert large.sql("TABLE t") == 1
    finally:
        cluster.network.heal()
    for branch in (sleeping, large):
        api("DELETE", branch.project)
