"""Sandboxes work on every node, and an egress policy decides where they can connect to."""

import contextlib
import errno
import json
import socket
import subprocess
import threading

import psycopg
import pytest

from harness.cluster import wait_until
from harness.nodes import NodeCluster
from harness.sandboxes import attack, check_later_isolation, create_neighbour, isolation_options, pgbench_without_errors
from harness.sources import Followed, servers  # noqa: F401
from s3_server import S3Server

# The test itself has these addresses, and is the router and the DNS server of the hosts.
OUTSIDE = {"public": "203.0.113.7", "private": "10.9.9.9", "metadata": "169.254.169.254",
           "public IPv6": "2001:db8:7::7", "private IPv6": "fd00:7::7", "metadata IPv6": "fd00:ec2::254"}
NAMES = {b"public": OUTSIDE["public"], b"rebind": OUTSIDE["metadata"]}


def serve_dns(server):
    """Answers queries for the IPv4 address of public.example and rebind.example. Source: RFC 1035."""
    with contextlib.suppress(OSError):
        while True:
            query, client = server.recvfrom(512)
            address = NAMES.get(query[13:19]) if query.endswith(b"\0\1\0\1") else None
            answer = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) if address else b""
            server.sendto(query[:2] + b"\x81\x80\0\1\0" + bytes([bool(answer), 0, 0, 0, 0]) + query[12:] + answer, client)


@pytest.fixture
def cluster(cgroup, network):
    with S3Server(host=network.address) as s3_server:
        result = NodeCluster(network, s3_server, isolation_options(cgroup))
        result.helium("config", "set", "sandbox-disk=1GB")
        result.enable()
        yield result
        result.destroy()
        result.check_logs()


@pytest.fixture
def outside(cluster, network):
    for address in (*OUTSIDE.values(), "2001:db8::1/64"):
        subprocess.run(["ip", "address", "add", address, "dev", "bridge0", *["nodad"] * (":" in address)], check=True)
    cluster.host.run("sh", "-ec", f"""ip route add default via {network.address}
        ip address add 2001:db8::11/64 dev eth0 nodad; ip -6 route add default via 2001:db8::1
        echo nameserver {network.address} >/tmp/resolv.conf; mount --bind /tmp/resolv.conf /etc/resolv.conf""")
    with contextlib.ExitStack() as stack:
        for port in (25, 80):
            stack.enter_context(socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True))
        with cluster.host.as_client():
            stack.enter_context(socket.create_server(("2001:db8::11", 80), family=socket.AF_INET6))
        dns = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        dns.bind((network.address, 53))
        threading.Thread(target=serve_dns, args=[dns], daemon=True).start()
        yield


def reachable(branch, targets):
    return set(attack(branch, "return [name for name in targets if works(lambda: socket.create_connection(targets[name], 20))]",
                      targets=targets))


def test_egress_policies_and_sandboxes_on_other_nodes(cluster, outside):
    api, own = cluster.api, cluster.host.address
    branch = api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    targets = {name: (address, 80) for name, address in OUTSIDE.items()} | {
        "name": ("public.example", 80), "rebinding": ("rebind.example", 80), "mail": (OUTSIDE["public"], 25),
        "mapped": ("::ffff:" + OUTSIDE["metadata"], 80), "proxy": (own, 4432), "API": (own, 7480), "storage": (own, 5454),
        "node": (own, 7490), "node IPv6": ("2001:db8::11", 80), "loopback": ("127.0.0.1", 7480), "router": ("192.0.0.1", 7480)}
    neighbour = create_neighbour(api)
    with pgbench_without_errors(neighbour):
        assert reachable(branch, targets) == set()
        public = {"public", "public IPv6", "name", "proxy"}
        for policy, expected in {
            # This policy shows that the other ones fail because of their rules.
            f"{own}:7480,{own}:5454,{own}:7490,[2001:db8::11]:80,169.254.169.254:80,[fd00:ec2::254]:80,0.0.0.0/0,::/0":
                set(targets) - {"loopback", "router"},
            "0.0.0.0/0,::/0": public | {"private", "private IPv6", "mail"},
            "10.0.0.0/8:80,203.0.113.0/24:443": {"private", "proxy"},
            "public": public,
        }.items():
            cluster.helium("project", "set", branch.project_id, "--egress", policy)
            assert reachable(branch, targets) == expected, policy
            assert not attack(branch, "return works(lambda: socket.socket().setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'lo'))")

    # The cutover of a source needs to tell a closed port from a denied one.
    connect = "return [socket.socket(socket.AF_INET6 if ':' in each else socket.AF_INET).connect_ex((each, 81)) for each in addresses]"
    addresses = [OUTSIDE[name] for name in ("public", "public IPv6", "private")]
    assert attack(branch, connect, addresses=addresses) == [errno.ECONNREFUSED, errno.ECONNREFUSED, errno.EHOSTUNREACH]

    # A machine becomes unreachable for a running sandbox when it joins.
    other = cluster.add_host("b")
    with other.as_client():
        listener = socket.create_server((other.address, 80), backlog=4096)
    with listener:
        assert reachable(branch, {"b": (other.address, 80)})
        cluster.join("b", "compute")
        wait_until(lambda: not reachable(branch, {"b": (other.address, 80)}), 60, "the new rules", 0.5)

    cluster.wait_until_healthy()
    cluster.helium("project", "set", branch.project_id, "--egress", "none")
    cluster.helium("endpoint", "move", branch.endpoint_id, "b")
    assert attack(branch, "return os.getuid()") > 2_000_000_000
    assert "CREATE TABLE public.t" in api("GET", branch.path + "/schema?db_name=neondb")["sql"]
    options = {"branch_id": branch.id, "type": "read_only", "settings": {"pg_settings": {"hot_standby_feedback": "on"}}}
    standby = api("POST", branch.project + "/endpoints", {"endpoint": options})["endpoint"]["id"]
    with psycopg.connect(branch.uri.replace(branch.endpoint_id, standby), autocommit=True) as reader:
        branch.sql("UPDATE t SET x = 2")
        wait_until(lambda: reader.execute("TABLE t").fetchone() == (2,))
        wait_until(lambda: branch.sql("SELECT count(backend_xmin) FROM pg_stat_replication") == 1, 60)

    # The relay would believe a request that names its target as its sender.
    ask_relay = """
        request = {"kind": "peer_status", "id": target, "argument": target}
        return "timeline_id" in gateway("relay " + json.dumps(request)).recv(9000).decode("latin-1")
        """
    cluster.run("endpoint", "move", neighbour.endpoint_id, "b")
    assert [attack(each, ask_relay, target=branch.endpoint_id) for each in (branch, neighbour)] == [True, False]


@pytest.mark.long
def test_isolation_can_be_turned_on_later_for_all_nodes(cgroup, network):
    isolation_options(cgroup)  # It skips the test on a machine without sandboxes.
    with S3Server(host=network.address) as s3_server:
        cluster = NodeCluster(network, s3_server, ["--superuser", "--compute-cgroup", cgroup, "--sandbox-disk", "1GB"])
        try:
            cluster.enable()
            cluster.join("b", "compute")
            neighbour, branch = create_neighbour(cluster.api), cluster.api.project()
            cluster.wait_until_healthy()
            cluster.run("endpoint", "move", neighbour.endpoint_id, "a")
            cluster.run("endpoint", "move", branch.endpoint_id, "b")
            assert {each["node"] for each in json.loads(cluster.helium("endpoint", "list", "--project", branch.project_id, "--json"))} == {"b"}
            check_later_isolation(cluster, branch)
            assert neighbour.sql("SELECT (pg_stat_file('/gateway')).isdir")
        finally:
            cluster.destroy()
        cluster.check_logs()


@pytest.mark.long
def test_a_follower_runs_in_a_sandbox_and_reaches_only_allowed_addresses(cluster, network, outside, servers):  # noqa: F811
    source = servers.primary(listen_addresses="0.0.0.0")
    source.pgbench_init()

    def check(host):
        return cluster.api.send("POST", "/sources/check", {"source": {"url": source.url().replace(f"127.0.0.1:{source.pg_port}", host)}})

    for host in (f"{OUTSIDE['private']}:{source.pg_port}", f"rebind.example:{source.pg_port}", f"{cluster.host.address}:5454"):
        assert "Is the server running on that host" in check(host)[1]["message"]
    main = Followed.add(cluster.api, source.url().replace("127.0.0.1", "public.example"))
    cluster.add_host("b").run("sh", "-ec", f"""ip route add default via {network.address}
        echo nameserver {network.address} >/tmp/resolv.conf; mount --bind /tmp/resolv.conf /etc/resolv.conf""")
    cluster.join("b", "compute")
    cluster.wait_until_healthy()
    [follower] = cluster.host.disk.glob(".helium/endpoints/follower-*")
    cluster.helium("endpoint", "move", follower.name, "b")
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main.catch_up(source)
    cluster.hosts["b"].crash()
    source.sql("INSERT INTO t VALUES (2)")
    main.catch_up(source)
    assert main.child().sql("SELECT sum(n) FROM t") == 3
    assert "dropped its slot" in main.command("remove")


@pytest.mark.long
def test_a_sandboxed_follower_tells_a_stopped_server_from_a_denied_one(cluster, outside, servers):  # noqa: F811
    source = servers.primary(listen_addresses="0.0.0.0")
    stopped_hosts = [servers.unstarted(15) for _ in range(3)]
    main = Followed.add(cluster.api, source.url(*stopped_hosts).replace("127.0.0.1", "public.example"))
    main.catch_up(source)
    source.stop()
    main.wait_for(lambda status: status["is_shut_down"], "the shutdown")
    cluster.api("POST", main.project + "/source/cutover", {})
    assert main.status()["error"] == ""
    cluster.helium("config", "set", "source-egress=10.0.0.0/8")
    main.wait_for(lambda status: "could not check the old server" in status["error"], "the finding about the denied address")


@pytest.mark.long
def test_a_logical_follower_reaches_its_primary_on_another_node(cluster, outside, servers):  # noqa: F811
    source = servers.primary(listen_addresses="0.0.0.0", wal_level="logical")
    source.sql("GRANT CREATE ON DATABASE postgres TO follower; CREATE TABLE t (n int PRIMARY KEY); ALTER TABLE t OWNER TO follower")
    main = Followed.add(cluster.api, source.url().replace("127.0.0.1", "public.example"), mode="logical", accepted_risks=["dropped_key"])
    cluster.join("b", "compute")
    cluster.wait_until_healthy()
    [target] = cluster.host.disk.glob(".helium/endpoints/target-*")
    cluster.helium("endpoint", "move", target.name, "b")
    source.sql("INSERT INTO t VALUES (1)")
    main.catch_up(source)
    cluster.hosts["b"].crash()
    source.sql("INSERT INTO t VALUES (2)")
    main.catch_up(source)
    assert main.child().sql("SELECT sum(n) FROM t") == 3
    assert "dropped its slot" in main.command("remove")
