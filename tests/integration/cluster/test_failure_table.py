"""Tests the rows of the failure table that no other file covers (docs/internals/cluster-tests.md), and that all traffic
between three nodes with all roles is encrypted."""

import concurrent.futures
import time

import psycopg
import pytest

from harness.cluster import wait_until
from harness.nodes import virtual_hosts
from harness.zone_faults import PORTS as FAULT_PORTS, ZoneFaults, repeating
from harness.zones import ViaProxy, three_zones
from test_node_life import capture_between_hosts

pytestmark = [pytest.mark.cold, pytest.mark.long]

# The patterns match the command lines. The agent helium_node is not listed, because systemd restarts it.
DAEMONS = ["/safekeeper ", "/pageserver ", "/storage_broker", "^[^ ]*etcd ", "/helium_control", "/helium_proxy", "/compute_ctl"]
PORTS = {"relay": 7491, "etcd": 7493, "control plane": 7481, "broker": 7470, "pages": 64000}


@pytest.fixture
def cluster(network):
    with three_zones(network) as result:
        result.main = result.api.project()
        result.main.sql("CREATE TABLE t AS SELECT 0 AS x")
        result.wait_until_redundant()
        yield result


def insert_eventually(proxy, value):
    def insert():
        try:
            return proxy.sql(f"INSERT INTO t VALUES ({value}) RETURNING true")
        except psycopg.OperationalError:
            return False

    wait_until(insert, 120, f"the commit of row {value}", 0.2)


def stored_values(cluster):
    """Returns the rows after a restart, when they can only come from storage."""
    cluster.api("POST", cluster.main.endpoint + "/restart")
    return cluster.main.sql("SELECT array_agg(DISTINCT x ORDER BY x) FROM t")


def host_of_pageserver(cluster):
    return next(cluster.hosts[each["name"]] for each in cluster.placement()["nodes"] if each["tenants"])


def test_each_kind_of_process_is_restarted_after_a_crash(cluster):
    for number, pattern in enumerate(DAEMONS, 1):
        host = cluster.host_of_endpoint(cluster.main)
        host = {"/pageserver ": host_of_pageserver(cluster), "/helium_control": cluster.leader()}.get(pattern, host)
        pids = host.run("pgrep", "--full", pattern).stdout.split()
        host.run("kill", "-KILL", *pids, check=False)
        insert_eventually(ViaProxy(cluster.main, host), number)
        wait_until(lambda: set(host.run("pgrep", "--full", pattern, check=False).stdout.split()) - set(pids), 60, f"a new {pattern}", 0.2)
        cluster.wait_until_redundant()
    assert stored_values(cluster) == list(range(len(DAEMONS) + 1))


def replace_program(host, name, commands):
    """Replaces a program on this host with shell commands, in which $original is the program."""
    host.run("sh", "-c", f"touch {name} && mount --bind {virtual_hosts.PROGRAMS / name} {name}")
    script = host.disk / f"{name}.sh"
    script.write_text(f"#!/bin/sh\noriginal={virtual_hosts.HOME / name}\n{commands}\n")
    script.chmod(0o755)
    host.run("mount", "--bind", script.name, virtual_hosts.PROGRAMS / name)


def test_an_endpoint_leaves_a_node_on_which_its_agent_takes_long_to_crash(cluster):
    host = cluster.host_of_endpoint(cluster.main)
    replace_program(host, "compute_ctl", "sleep 4; exit 1")
    ZoneFaults(cluster, None).signal(host, "agent", "KILL")
    insert_eventually(ViaProxy(cluster.main, host), 1)
    assert cluster.host_of_endpoint(cluster.main) is not host
    assert stored_values(cluster) == [0, 1]


@pytest.mark.parametrize("fault", ["blocked_outgoing_port:control", "blocked_outgoing_port:control+blocked_port:control"], ids=["outgoing", "both"])
def test_a_leader_that_cannot_ask_the_other_control_nodes_hands_over(cluster, fault):
    """It still reaches etcd, and keeps its lease. Without the opinions of the others, it could never fail anything over."""
    leader = cluster.leader()
    if cluster.host_of_endpoint(cluster.main) is not leader:
        cluster.helium("endpoint", "move", cluster.main.endpoint_id, leader.name)
    with ZoneFaults(cluster, None).inject(f"{fault}+crash_loop:postmaster", leader):
        wait_until(lambda: cluster.host_of_endpoint(cluster.main) is not leader, 90, "the failover of the endpoint", 0.3)
        insert_eventually(ViaProxy(cluster.main, cluster.host), 1)
        assert cluster.leader() is not leader
    cluster.wait_until_redundant()
    assert stored_values(cluster) == [0, 1]


def test_a_node_that_cannot_reach_the_other_control_nodes_loses_each_election(cluster):
    """It reaches etcd. As the leader it could fail nothing over, and would know no node to hand over to."""
    faults, leader = ZoneFaults(cluster, None), cluster.leader()
    drained, cut_off = faults.others(leader)
    cluster.helium("node", "drain", drained.name, "--no-wait")  # It campaigns late, so the cut-off node has a good chance.

    def victories(*hosts):
        return sum((host.disk / ".helium/control.log").read_text().count("is now the leader") for host in hosts)

    of_cut_off = victories(cut_off)
    with faults.inject("blocked_outgoing_port:control+blocked_port:control", cut_off):
        for _ in range(5):
            leader, before = cluster.leader(), victories(*cluster.hosts.values())
            faults.signal(leader, "control", "KILL")
            wait_until(lambda: victories(*cluster.hosts.values()) > before, 90, "an election", 0.2)
            assert victories(cut_off) == of_cut_off


def test_a_shard_leaves_a_pageserver_that_keeps_crashing_before_it_has_caught_up(cluster):
    """Each restart is too short for the pageserver to count as down."""
    faults, host = ZoneFaults(cluster, None), host_of_pageserver(cluster)
    other = faults.others(host)[0]
    cluster.helium("endpoint", "move", cluster.main.endpoint_id, other.name)
    proxy = ViaProxy(cluster.main, other)
    replace_program(host, "pageserver", 'sleep 2; exec $original "$@"')
    host.run("nft", "add table inet t; add chain inet t c { type filter hook output priority 0; };"
                    f"add rule inet t c tcp dport {FAULT_PORTS['wal']} drop")
    insert_eventually(proxy, 1)
    faults.signal(other, "agent", "KILL")  # The next start needs a pageserver that has row 1.
    with repeating(lambda: faults.signal(host, "pageserver", "KILL"), 12):
        insert_eventually(proxy, 2)
        wait_until(lambda: host_of_pageserver(cluster) is not host, 60, "the shard's new node in the status", 0.3)
    assert stored_values(cluster) == [0, 1, 2]


def test_the_loss_of_a_proxy_node_ends_only_its_sessions_and_frees_their_locks(cluster):
    lost = cluster.join("p", "proxy")
    with ViaProxy(cluster.main, cluster.hosts["b"]).connect() as surviving:
        stranded = ViaProxy(cluster.main, lost).connect(autocommit=False)
        stranded.execute("UPDATE t SET x = 100")
        lost.crash()
        surviving.execute("SET lock_timeout = '120s'")
        assert surviving.execute("UPDATE t SET x = x + 1 RETURNING x").fetchall() == [(1,)]
        with pytest.raises(psycopg.OperationalError):
            stranded.commit()
    assert stored_values(cluster) == [1]


def test_an_endpoint_leaves_a_node_that_cannot_reach_its_pageserver(cluster):
    cluster.helium("cluster", "placement", "--failover-window", "0s")
    pageservers = {node["name"]: each["id"] for node in cluster.placement()["nodes"] for each in node["daemons"] if each["role"] == "pageserver"}
    # Each case has the hosts of the endpoint and of the pageserver, and the host that the pageserver cannot reach. 0 is the leader.
    cases = [(0, 1, 0), (1, 1, 0), (1, 0, 1), (2, 1, 2)]
    for number, case in enumerate(cases, 1):
        leader = cluster.leader()
        hosts = sorted(cluster.hosts.values(), key=lambda host: host is not leader)
        compute, storage, cut_off = (hosts[index] for index in case)
        if host_of_pageserver(cluster) is not storage:
            cluster.helium("tenant", "migrate", cluster.main.project_id, "--to", str(pageservers[storage.name]))
        cluster.helium("endpoint", "move", cluster.main.endpoint_id, compute.name)
        cluster.main.sql(f"CREATE TABLE cold_{number} AS SELECT generate_series(1, 50000) AS x")
        cluster.wait_until_redundant()
        cluster.network.block([storage, cut_off], [storage, cut_off])
        (cluster.host,) = (host for host in cluster.hosts.values() if host not in (storage, cut_off))
        if compute is cut_off:
            wait_until(lambda: cluster.host_of_endpoint(cluster.main) is not compute, 90, f"the failover in case {number}", 0.3)
        insert_eventually(ViaProxy(cluster.main, cluster.host), number)
        assert ViaProxy(cluster.main, cluster.host).sql(f"SELECT count(*) FROM cold_{number}") == 50000
        cluster.network.heal()
        cluster.wait_until_redundant()
    assert stored_values(cluster) == list(range(len(cases) + 1))


def test_without_the_object_store_commits_continue_and_a_pageserver_failover_waits(cluster):
    failed = cluster.join("d", "pageserver")
    pageserver = next(each["id"] for node in cluster.wait_until_redundant()["nodes"] if node["name"] == "d" for each in node["daemons"])
    cluster.main.sql("CREATE TABLE cold AS SELECT generate_series(1, 50000) AS x")
    cluster.helium("tenant", "migrate", cluster.main.project_id, "--to", str(pageserver))
    cluster.wait_until_redundant()
    assert stored_values(cluster) == [0]
    with cluster.main.connect() as session, concurrent.futures.ThreadPoolExecutor() as threads:
        session.execute("INSERT INTO t VALUES (1)")
        cluster.s3_server.inject("503", times=None)
        try:
            failed.crash()
            read = threads.submit(cluster.main.sql, "SELECT count(*) FROM cold")
            wait_until(lambda: [each["kind"] for each in cluster.placement().get("moves", [])] == ["fail_over"], 60, "the failover", 0.5)
            session.execute("INSERT INTO t VALUES (2)")
            assert not concurrent.futures.wait([read], timeout=5).done
        finally:
            cluster.s3_server.heal()
        assert read.result(180) == 50000
    assert stored_values(cluster) == [0, 1, 2]


def test_commits_wait_for_the_second_safekeeper_and_nothing_is_forced(cluster):
    cluster.helium("cluster", "placement", "--replace-after", "1s")
    cluster.join("d", "safekeeper")
    members = [each for each in cluster.wait_until_redundant()["nodes"] if each["timelines"]]
    ids = [(cluster.hosts[node["name"]], str(each["id"])) for node in members[1:] for each in node["daemons"] if each["role"] == "safekeeper"]
    cluster.helium("cluster", "placement", "--pause")  # Otherwise the first one is replaced before the second one stops.
    with cluster.main.connect() as session, concurrent.futures.ThreadPoolExecutor() as threads:
        for host, safekeeper in ids:
            cluster.helium("safekeeper", "stop", safekeeper, on=host)
        try:
            commit = threads.submit(session.execute, "INSERT INTO t VALUES (1)")
            wait_until(lambda: "no_quorum" in {each["rule"] for each in cluster.placement()["violations"]}, 60, "the alert", 0.5)
            cluster.helium("cluster", "placement", "--resume")
            time.sleep(5)
            status = cluster.placement()
            assert not commit.done() and status["moves"] == []
            assert [each["name"] for each in status["nodes"] if each["timelines"]] == [each["name"] for each in members]
        finally:
            cluster.helium("safekeeper", "start", ids[0][1], on=ids[0][0])
        commit.result(120)
    assert stored_values(cluster) == [0, 1]


def test_every_connection_between_nodes_with_all_roles_is_encrypted(cluster):
    marker = "marker-row-7c1f0e"
    secrets = [marker, "helium2_", "helium/log", "HTTP/1.1", "HTTP/2", "SCRAM-SHA", "neondb", cluster.main.project_id, cluster.main.endpoint_id]
    with capture_between_hosts(cluster.network) as streams:
        cluster.api("PATCH", cluster.main.project, {"project": {"name": marker}})
        branches = [cluster.main, *(cluster.main.child() for _ in range(5))]
        for branch, host in zip(branches, 2 * list(cluster.hosts.values())):
            branch.uri = getattr(branch, "uri", None) or cluster.main.uri.replace(cluster.main.endpoint_id, branch.endpoint_id)
            ViaProxy(branch, host).sql(f"CREATE TABLE marked_{host.name} AS SELECT '{marker}' AS m FROM generate_series(1, 2000)")
            for other in cluster.hosts.values():
                assert ViaProxy(branch, other).sql(f"SELECT min(m) FROM marked_{host.name}") == marker
        remote, far = branches[-1], next(each for each in cluster.hosts.values() if each not in (cluster.leader(), host_of_pageserver(cluster)))
        cluster.helium("endpoint", "move", remote.endpoint_id, far.name)
        cluster.api("POST", remote.endpoint + "/restart")
        cluster.api("POST", remote.path + "/roles", {"role": {"name": marker}})
    sizes = {name: sum(len(stream) for key, stream in streams.items() if port.to_bytes(2) in (key[8:10], key[10:12])) for name, port in PORTS.items()}
    assert min(sizes.values()) > 1000, sizes
    assert [text for text in secrets if any(text.encode() in stream for stream in streams.values())] == []
