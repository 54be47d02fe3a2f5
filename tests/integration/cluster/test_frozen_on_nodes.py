"""Each node freezes and thaws its own endpoints (docs/protocols/freezing.md)."""

import psycopg
import pytest

from harness import cgroups
from harness.cluster import wait_until
from test_computes import cluster, directory_on, listed, project_on, wait_until_settled  # noqa: F401
from test_proxies import value_at

STARTED_AT = "SELECT pg_postmaster_start_time()"


@pytest.mark.long
def test_a_node_thaws_its_endpoint_unless_it_has_moved(cluster, cgroup):  # noqa: F811
    def wait_for_freeze(node):
        wait_until(lambda: cgroups.is_frozen(directory_on(main, node)), 90, "the freeze")

    cluster.helium("config", "set", "compute-limits=true", f"compute-cgroup={cgroup}", "compute-memory=2GB")
    main = project_on(cluster, "b")
    started_at = main.sql(STARTED_AT)
    cluster.api("PATCH", main.endpoint, {"endpoint": {"suspend_timeout_seconds": 2}})
    wait_for_freeze("b")
    assert (listed(main)["status"], main.state()) == ("frozen", "idle")
    with main.connect() as session, session.transaction():
        assert (session.execute(STARTED_AT).fetchone()[0], main.state()) == (started_at, "active")

    cluster.helium("control", "stop")
    wait_for_freeze("b")
    assert value_at(main, "b", STARTED_AT) == started_at
    cluster.helium("control", "start")

    wait_until_settled(cluster)
    wait_for_freeze("b")
    cluster.network.partition(cluster.hosts["b"])
    try:
        main.sql("UPDATE t SET x = 2")
        assert listed(main)["node"] != "b"
    finally:
        cluster.network.heal()
    try:
        assert value_at(main, "b", "TABLE t") == 2
    except psycopg.OperationalError as error:  # A proxy that notices its exclusion refuses the clients that wait at it.
        assert "is not available" in str(error)
        wait_until_settled(cluster)
        assert value_at(main, "b", "TABLE t") == 2
    wait_until(lambda: not directory_on(main, "b").exists(), 90, "the end of the old compute")

    wait_until_settled(cluster)
    wait_for_freeze(listed(main)["node"])
    cluster.helium("endpoint", "move", main.endpoint_id, "b")
    assert (main.state(), main.sql("TABLE t")) == ("idle", 2)
    wait_for_freeze("b")
    cluster.api("DELETE", main.project)
    assert not cgroups.is_frozen(directory_on(main, "b"))
