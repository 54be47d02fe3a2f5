"""Tests the node lease and the proxies of a cluster with three control nodes (docs/protocols/relay.md)."""

import json
import time

import psycopg
import pytest

from harness.cluster import wait_until
from harness.control_nodes import send_eventually
from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.zone_faults import ZoneFaults
from harness.zones import ViaProxy, three_zones
from test_proxies import connect_at, value_at


def relay_status(host):
    return json.loads(host.run("curl", "--silent", "--noproxy", "*", "http://127.0.0.1:7492/v1/status").stdout)


def test_an_endpoint_serves_without_a_leader_but_not_without_a_lease(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
    main = cluster.api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.enable()
    for name in "bc":
        cluster.join(name, "control,safekeeper,proxy")
    a, b, c = cluster.hosts.values()
    assert [value_at(main, name, "TABLE t") for name in "abc"] == [1, 1, 1]
    for file in ("ca.crt", "secret"):
        assert len({(host.disk / ".helium/proxy" / file).read_bytes() for host in (a, b, c)}) == 1

    # The safekeeper nodes grant the lease. The statements outlast each lease that a control node has granted.
    for host in (a, b, c):
        cluster.helium("control", "stop", on=host)
    assert [value_at(main, name, "SELECT x FROM t, pg_sleep(2)") for name in "abc"] == [1, 1, 1]
    for host in (a, b, c):
        cluster.helium("control", "start", on=host)
    wait_until(lambda: all(relay_status(host)["gets_routes"] for host in (a, b, c)), 90, "a leader", 0.2)

    stranded = connect_at(main, "a")
    cluster.network.partition(a)
    wait_until(lambda: not relay_status(a)["may_serve"], 60, "the end of the lease", 0.2)
    with pytest.raises(psycopg.OperationalError):
        stranded.execute("SELECT 1")
    # Its proxy refuses connections, so libpq tries the next host.
    wait_until(lambda: a.run("bash", "-c", ": </dev/tcp/a/4432", check=False).returncode, 60, "a closed port")
    assert "refuses clients" in a.run("curl", "--silent", "--noproxy", "*", "http://127.0.0.1:4433/v1/ready").stdout
    wait_until(lambda: json.loads((b.disk / ".helium/config.json").read_text())["nodes"][0].get("excluded"), 90, "the exclusion")

    # The endpoint's node gets a lease again only with the routes that it has missed.
    cluster.host = b
    allowed = {"project": {"settings": {"allowed_ips": {"ips": [cluster.network.address]}}}}
    send_eventually(cluster, "PATCH", main.project, allowed)
    cluster.host = a
    cluster.network.heal()
    wait_until(lambda: relay_status(a)["may_serve"], 90, "a new lease")
    assert cluster.network.address in (a.disk / f".helium/run/routes/{main.endpoint_id}.json").read_text()
    assert [value_at(main, name, "TABLE t") for name in "abc"] == [1, 1, 1]


@pytest.mark.long
def test_a_waiting_client_gets_through_after_the_loss_of_the_node_with_the_leader_and_the_endpoint(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
    cluster.enable()
    cluster.helium("cluster", "placement", "--return-delay", "0s")
    for name in "bc":
        cluster.join(name, "all")
    cluster.wait_until_healthy()
    main = cluster.api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")

    def is_spread():
        status = json.loads(cluster.run("cluster", "placement", "--json", check=False).stdout or "{}")
        return status.get("is_settled") and all(each["timelines"] for each in status["nodes"])

    wait_until(is_spread, 120, "a safekeeper on each node", 0.5)
    assert value_at(main, "c", "INSERT INTO t VALUES (2) RETURNING x") == 2
    cluster.host.crash()
    begin = time.monotonic()
    assert value_at(main, "c", "INSERT INTO t VALUES (3) RETURNING x") == 3
    print(f"next commit after {time.monotonic() - begin:.1f} s")
    assert value_at(main, "b", "SELECT sum(x) FROM t", pooled=True) == 6


@pytest.mark.long
def test_a_replaced_primary_closes_its_own_port_although_its_supervisors_hang(network):
    with three_zones(network) as cluster:
        a, b, _ = cluster.hosts.values()
        main = cluster.api.project()
        main.sql("CREATE TABLE t AS SELECT 1 AS x")
        cluster.api("POST", main.endpoint + "/suspend")
        cluster.helium("endpoint", "set", main.endpoint_id, "--pg-port", "15432", "--http-port", "15433")
        cluster.api("POST", main.endpoint + "/start")
        cluster.wait_until_redundant()
        a.environment["PGPASSWORD"] = cluster.helium("auth", "password").strip()
        direct = ("psql", "-XAt", "host=127.0.0.1 port=15432 user=cloud_admin dbname=postgres connect_timeout=20", "-c")
        assert a.run(*direct, "SELECT 1 FROM pg_sleep(10)").stdout == "1\n"  # The statement outlasts the timer.
        with ZoneFaults(cluster, None).inject("hung:node+hung:agent+partition", a):
            assert ViaProxy(main, b).sql("UPDATE t SET x = 2 RETURNING x") == 2
            assert "Connection refused" in a.run(*direct, "SELECT 1", check=False).stderr


@pytest.mark.long
def test_the_primary_of_a_removed_node_is_replaced_only_after_its_lease(network):
    with three_zones(network) as cluster:
        removed = cluster.join("d", "compute", zone="a")
        cluster.wait_until_redundant()
        main = cluster.api.project()
        main.sql("CREATE TABLE t AS SELECT 1 AS x")
        assert cluster.host_of_endpoint(main) is removed
        cluster.helium("cluster", "placement", "--pause")
        cluster.network.partition(removed)
        cluster.helium("node", "remove", "d", "--force")
        cluster.helium("cluster", "placement", "--resume")
        assert ViaProxy(main, cluster.hosts["b"]).sql("UPDATE t SET x = 2 RETURNING x") == 2
        assert not relay_status(removed)["may_serve"]
