"""Tests the life of a node: joining, the operator's commands, keys, and removal. The tests share one cluster of the
nodes a, b and c, and each leaves it as it found it. The host d joins and leaves."""

import base64
import collections
import concurrent.futures
import contextlib
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import socket
import sqlite3
import ssl
import subprocess
import tempfile
import threading
import types

import pytest

from harness import failpoints
from harness.cluster import BIN, PG_BIN, wait_until
from harness.directories import cluster_directory
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.nodes import NodeCluster, virtual_hosts
from s3_server import S3Server

JOIN = ("node", "join", "a", "--token-file", "token")
DIRECT = ("psql", "-XAt", "-h", "127.0.0.1", "-p", "15432", "-U", "cloud_admin", "postgres", "-c")


def states_of_endpoints(cluster):
    return {each["name"]: each["status"] for each in json.loads(cluster.helium("status", "--json"))["endpoints"]}


@pytest.fixture(scope="module")
def cluster():
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    with cluster_directory() as path:
        with virtual_hosts.Network(path, BIN) as network, S3Server(host=network.address) as s3_server:
            cluster = NodeCluster(network, s3_server)
            cluster.expect_log(*STORAGE_UNAVAILABLE)
            cluster.host.environment["PGPASSWORD"] = cluster.helium("auth", "password").strip()
            cluster.main = cluster.api.project()
            cluster.main.sql("CREATE TABLE t AS SELECT 1 AS x")
            cluster.api("POST", cluster.main.endpoint + "/suspend")
            cluster.helium("endpoint", "set", cluster.main.endpoint_id, "--pg-port", "15432", "--http-port", "15433")
            cluster.api("POST", cluster.main.endpoint + "/start")
            cluster.enable()
            cluster.states_after_enable = states_of_endpoints(cluster)
            cluster.join("b")
            cluster.join("c")
            cluster.add_host("d")
            cluster.wait_until_healthy()
            wait_until(lambda: all(each["timelines"] == 1 for each in cluster.nodes().values()), 120, "a safekeeper on each node", 0.5)
            yield cluster
            cluster.destroy()
            cluster.check_logs()


@pytest.fixture
def d(cluster):
    """A host that is not a node, with a valid join token. It is removed again if the test makes it join."""
    host = cluster.hosts["d"]
    environment = dict(host.environment)
    cluster.give_token(host)
    yield host
    if "d" in cluster.nodes():
        cluster.helium("node", "drain", "d")
        cluster.helium("node", "remove", "d")
    host.crash()
    host.lose_disk()
    host.environment = environment
    cluster.network.heal()
    host.boot()


def daemons_on(cluster, host):
    return {each["name"]: each for each in json.loads(cluster.helium("status", "--json", on=host))["daemons"]}


def field_of(path, name):
    return next(line.split()[1] for line in path.read_text().splitlines() if line.startswith(name + " "))


def secret_key_of(host):
    return base64.b64decode(field_of(host.disk / ".helium/keys/node", "node-key"))


def token_of(host, holder):
    return field_of(host.disk / ".helium/keys/holders" / holder, "token")


def openssl(*arguments, input):
    return subprocess.run(["openssl", *map(str, arguments)], input=input, capture_output=True, check=True).stdout


def public_key_of(certificate):
    return base64.b64decode(b"".join(openssl("x509", "-inform", "DER", "-noout", "-pubkey", input=certificate).splitlines()[1:-1]))[-32:]


@contextlib.contextmanager
def connect_with_key(secret_key, host, port):
    """Connects as the owner of an Ed25519 key. Yields the HTTP connection and the public keys of both ends."""
    with tempfile.TemporaryDirectory() as path:
        pem = pathlib.Path(path) / "node.pem"
        pem.write_bytes(openssl("pkey", "-inform", "DER", input=bytes.fromhex("302e020100300506032b657004220420") + secret_key))
        certificate = openssl("req", "-x509", "-key", pem, "-subj", "/CN=test", "-outform", "DER", input=b"")
        pem.write_text(pem.read_text() + ssl.DER_cert_to_PEM_cert(certificate))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.load_cert_chain(pem)
    with contextlib.closing(http.client.HTTPSConnection(host.address, port, timeout=60, context=context)) as connection:
        connection.connect()
        yield connection, public_key_of(certificate) + public_key_of(connection.sock.getpeercert(binary_form=True))


def exchange(connection, path, body, headers=None):
    connection.request("POST", path, None if body is None else json.dumps(body), headers or {})
    response = connection.getresponse()
    return types.SimpleNamespace(status=response.status, text=response.read().decode())


def report_with(cluster, secret_key, node, token=""):
    with connect_with_key(secret_key, cluster.host, 7481) as (connection, _):
        return exchange(connection, "/v1/node/report", {"node": node}, {"Authorization": f"Bearer {token}"})


def status_at_safekeeper(cluster, secret_key, token):
    """Returns 401 if the safekeeper of node b does not accept the token from the owner of this key, and otherwise 404."""
    with connect_with_key(secret_key, cluster.hosts["b"], 7676) as (connection, _):
        return exchange(connection, "/v1/nothing", None, {"Authorization": f"Bearer {token}"}).status


def test_enable_keeps_the_data_and_the_addresses_of_running_endpoints(cluster):
    assert cluster.states_after_enable == {cluster.main.endpoint_id: "running"}
    assert cluster.main.sql("SELECT x FROM t LIMIT 1") == 1
    assert cluster.host.run(PG_BIN / DIRECT[0], *DIRECT[1:], "SELECT 7").stdout == "7\n"
    for port in (15432, 15433):
        pytest.raises(ConnectionRefusedError, socket.create_connection, (cluster.host.address, port))
    assert "now node 'a'" in cluster.helium("cluster", "enable", "--address", "a")
    assert "other machines cannot reach 'localhost'" in cluster.expect_error("cluster", "enable", "--address", "localhost")


def test_a_join_that_cannot_work_leaves_nothing_behind(cluster, d):
    def error_of(*options):
        error = cluster.error_on(d, *JOIN, *options)
        assert sorted(cluster.nodes()) == ["a", "b", "c"] and not (d.disk / ".helium/config.json").exists()
        return error

    assert "'cache' is not a role" in cluster.expect_error("node", "token", "--roles", "safekeeper,cache")
    assert "allows only the roles" in error_of("--roles", "all")
    assert "node 'b' at b is already in the cluster" in error_of("--name", "b")
    assert "is not an address of this machine" in error_of("--address", "c")
    d.run("ip", "address", "add", "203.0.113.7/32", "dev", "eth0")
    assert "the first node cannot reach this machine at 203.0.113.7:7490" in error_of("--address", "203.0.113.7")
    d.run("nft", "--file", "-", input="add rule inet faults input tcp dport 5454 reject with tcp reset\n")
    assert f"cannot reach this machine at {d.address}:5454" in error_of()
    cluster.network.heal()

    secret, d.environment["AWS_SECRET_ACCESS_KEY"] = d.environment["AWS_SECRET_ACCESS_KEY"], "wrong"
    assert "this machine cannot use the object store s3://helium/cluster" in error_of()
    d.environment["AWS_SECRET_ACCESS_KEY"] = secret
    d.environment["HELIUM_POSTGRES_DIR"] = "/nowhere"
    d.run("mount", "-t", "tmpfs", "tmpfs", "/usr/lib/postgresql")
    assert "is not installed on this machine" in error_of()

    (d.disk / "token").write_text((cluster.hosts["b"].disk / "token").read_text())
    assert "has been used already" in error_of()
    (d.disk / "token").write_text("helium_join_wrong")
    assert "the join token is not valid" in error_of()

    def count_tokens():
        with contextlib.closing(sqlite3.connect(f"file:{cluster.host.disk}/.helium/control.db?mode=ro", uri=True)) as state:
            return state.execute("SELECT count(*) FROM documents WHERE kind = 'join_token'").fetchone()[0]

    before = count_tokens()
    cluster.give_token(d, "--expires-in", "1s")
    wait_until(lambda: count_tokens() == before, 60, "the deletion of the expired token")
    assert before > 0 and "has expired" in error_of()


def test_the_join_route_checks_the_release_and_the_size_of_a_request(cluster):
    token = cluster.helium("node", "token").strip().encode()
    body = json.dumps({"version": "0.0.0-other", "cluster_version": 99, "name": "e", "zone": "e", "host": "198.51.100.99"})
    token_id = base64.urlsafe_b64encode(hmac.digest(token, b"token id", hashlib.sha256)).decode()[:22]
    with connect_with_key(os.urandom(32), cluster.host, 7481) as (connection, keys):
        proof = base64.b64encode(hmac.digest(token, b"join request " + keys + body.encode(), hashlib.sha256)).decode()
        message = {"token_id": token_id, "body": body, "proof": proof}
        assert "the node runs Helium 0.0.0-other" in exchange(connection, "/v1/node/join", message).text
    with connect_with_key(os.urandom(32), cluster.host, 7481) as (connection, _):
        assert "not valid" in exchange(connection, "/v1/node/join", message).text  # the proof is for another key
    with connect_with_key(os.urandom(32), cluster.host, 7481) as (connection, _):
        connection.request("POST", "/v1/node/join", headers={"Content-Length": "1000000"})
        assert connection.getresponse().status == 413


def test_the_token_that_storage_sees_runs_nothing_on_a_node(cluster):
    """A storage daemon has its node's key, and receives the control plane's token with each request."""
    def status(token, port, path):
        with connect_with_key(secret_key_of(cluster.host), cluster.host, port) as (connection, _):
            return exchange(connection, path, {}, {"Authorization": f"Bearer {token}"}).status

    for port, path in (7490, "/v1/compute_order"), (7481, "/v1/forward"):
        assert status(token_of(cluster.host, "control"), port, path) == 403
    assert status(field_of(cluster.host.disk / ".helium/keys/holders/control", "operator-token"), 7490, "/v1/compute_order") == 200


def test_commands_work_on_both_kinds_of_node_or_say_where_to_run(cluster):
    b = cluster.hosts["b"]
    wait_until(lambda: "control  a: connected" in cluster.helium("status", on=b), 60, "an accepted report")
    wait_until(lambda: "the control plane gets this node's reports" in cluster.helium("doctor", on=b), 60, "an accepted report")
    assert "node agent started" in cluster.helium("logs", "node", on=b)
    wait_until(lambda: "node 'c' is up" in cluster.helium("doctor"), 60, "node c to count as up")
    wait_until(lambda: {each["name"]: each["health"] for each in cluster.api("GET", "/cluster")["nodes"]} == dict.fromkeys("abc", "up"),
               60, "all nodes to count as up")
    for command in (("project", "list"), ("node", "list"), ("auth", "rotate"), ("config", "set", "keep-wal-mb", "5")):
        assert "hint: Run it on a.\n" in cluster.error_on(b, *command)
    for command in (("safekeeper", "add"), ("safekeeper", "replace", "4", "9"), ("pageserver", "add"), ("pageserver", "remove", "2")):
        assert "helium node drain" in cluster.expect_error(*command)
    assert "safekeeper 4 runs on node 'b'" in cluster.expect_error("safekeeper", "stop", "4")
    assert "pageserver 3 runs on node 'c'" in cluster.error_on(b, "pageserver", "start", "3")
    assert "b:5454" in cluster.helium("safekeeper", "list") and "c:64000" in cluster.helium("pageserver", "list")
    assert "FLUSH LSN" in cluster.helium("safekeeper", "status", "4")
    assert "which runs the control plane" in cluster.expect_error("node", "remove", "a")
    assert "helium node drain b" in cluster.expect_error("node", "remove", "b")

    config = cluster.host.disk / ".helium/config.json"
    text = config.read_text()
    config.write_text(text.replace('"auth": true', '"auth": false'))
    try:
        assert "authentication cannot be turned off" in cluster.expect_error("status")
    finally:
        config.write_text(text)
    cluster.wait_until_healthy()


@pytest.mark.sanitized_long
def test_the_agent_restarts_a_killed_daemon_but_not_a_stopped_one(cluster):
    b = cluster.hosts["b"]
    (b.disk / ".helium/node_config.json").unlink()  # The next command writes it again.
    cluster.helium("safekeeper", "stop", "4", on=b)
    killed = daemons_on(cluster, b)["pageserver 2"]["pid"]
    b.run("kill", "-KILL", killed)
    wait_until(lambda: daemons_on(cluster, b)["pageserver 2"]["pid"] not in (None, killed), 60, "a new pageserver")
    assert daemons_on(cluster, b)["safekeeper 4"]["status"] == "stopped"
    cluster.helium("safekeeper", "start", "4", on=b)
    cluster.wait_until_healthy()


def test_a_node_keeps_reporting_while_it_saves_its_orders(cluster):
    """Saving them takes about ten syncs, which is seconds on a busy disk. Here a named pipe in place of the old orders delays it."""
    def report():
        return cluster.nodes()["c"]["report"]

    def open_when_read():
        with contextlib.suppress(OSError):
            return open(os.open(saved, os.O_WRONLY | os.O_NONBLOCK), "w")

    saved = cluster.hosts["c"].disk / ".helium/orders.json"
    saved.unlink()
    os.mkfifo(saved)
    with concurrent.futures.ThreadPoolExecutor() as pool:  # The command waits for the node.
        command = pool.submit(cluster.helium, "config", "set", "keep-wal-mb", "776")
        with wait_until(open_when_read, 60, "the node to receive new orders"):
            first = report()
            wait_until(lambda: report()["clock_ms"] > first["clock_ms"], 30, "a further report", 0.3)
            assert report()["orders_digest"] == first["orders_digest"]
        command.result()
    wait_until(lambda: report()["orders_digest"] != first["orders_digest"], 60, "the node to confirm the orders", 0.3)
    cluster.helium("config", "unset", "keep-wal-mb")


@pytest.mark.long
def test_a_setting_reaches_a_node_when_it_restarts(cluster):
    c = cluster.hosts["c"]
    assert "on each of the other nodes" in cluster.helium("config", "set", "keep-wal-mb", "777")
    before = daemons_on(cluster, c)
    cluster.helium("restart", "--keep-endpoints", on=c)
    after = daemons_on(cluster, c)
    assert all(after[name]["pid"] not in (None, before[name]["pid"]) for name in before)
    assert "--keep-wal-mb\x00777" in c.run("cat", f"/proc/{after['safekeeper 5']['pid']}/cmdline").stdout
    cluster.wait_until_healthy()


@contextlib.contextmanager
def capture_between_hosts(network):
    """Collects the TCP payload of each connection between two hosts, as the bridge's ports receive it."""
    streams, addresses = collections.defaultdict(bytearray), {socket.inet_aton(host.address) for host in network.hosts.values()}
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(3)) as raw:  # 3 is ETH_P_ALL
        raw.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
        raw.settimeout(0.02)
        is_done = threading.Event()

        def collect():
            while True:
                try:
                    packet, (_, protocol, kind, *_) = raw.recvfrom(1 << 17)
                except TimeoutError:
                    if is_done.is_set():
                        return
                    continue
                if protocol == 0x800 and kind != socket.PACKET_OUTGOING and packet[9] == 6 and {packet[12:16], packet[16:20]} <= addresses:
                    segment = packet[4 * (packet[0] & 15):]
                    streams[packet[12:20] + segment[:4]] += segment[4 * (segment[12] >> 4):]

        thread = threading.Thread(target=collect)
        thread.start()
        try:
            yield streams
        finally:
            is_done.set()
            thread.join()


def test_nothing_crosses_the_network_in_clear(cluster):
    a, b = cluster.host, cluster.hosts["b"]
    marker = "marker-row-7c1f0e"
    secrets = [marker, "helium2_", "helium_join_", "HTTP/1.1", "HTTP/2", "orders_digest", cluster.main.project_id]

    def found_in(streams):
        return [text for text in secrets if any(text.encode() in stream for stream in streams.values())]

    with capture_between_hosts(cluster.network) as streams:
        cluster.main.sql(f"CREATE TABLE marked AS SELECT '{marker}' AS m FROM generate_series(1, 5000)")
        cluster.helium("tenant", "migrate", cluster.main.project_id, "--to", "2")
        cluster.helium("endpoint", "restart", cluster.main.endpoint_id, "--cold")
        assert cluster.main.sql(f"SELECT count(*) FROM marked WHERE m = '{marker}'") == 5000
    for port, direction in ((5454, slice(10, 12)), (64000, slice(8, 10))):  # the WAL that went to b, and the pages from it
        assert sum(len(stream) for key, stream in streams.items() if key[direction] == port.to_bytes(2)) > 100_000
    assert found_in(streams) == []

    with b.as_client():
        server = socket.create_server((b.address, 7000))
    with server, capture_between_hosts(cluster.network) as streams:
        with a.as_client(), socket.create_connection((b.address, 7000)) as client, server.accept()[0] as accepted:
            client.sendall(marker.encode())
            accepted.recv(100)
    assert found_in(streams) == [marker]


@pytest.mark.long
def test_keys_are_replaced_while_commits_continue(cluster):
    a, b, c = (cluster.hosts[name] for name in "abc")
    old_key, old_token = secret_key_of(c), token_of(c, "safekeeper-5")
    assert status_at_safekeeper(cluster, old_key, old_token) == 404
    before = {name: node["keys"] for name, node in cluster.nodes().items()}
    with cluster.main.connect() as session:
        cluster.helium("node", "renew-key", "c")
        assert status_at_safekeeper(cluster, old_key, old_token) == 401
        assert report_with(cluster, old_key, cluster.nodes()["c"]["id"], token_of(c, "node")).status == 400
        assert status_at_safekeeper(cluster, secret_key_of(c), old_token) == 404
        session.execute("INSERT INTO t VALUES (1)")
        a.run("touch", "--date=31 days ago", ".helium/keys/node")
        cluster.helium("node", "renew-key", on=b)
        wait_until(lambda: all(len(node["keys"]) == 1 and node["keys"] != before[name] for name, node in cluster.nodes().items()),
                   60, "new keys", 0.3)
        cluster.helium("auth", "rotate")
        assert status_at_safekeeper(cluster, secret_key_of(c), old_token) == 401
        assert status_at_safekeeper(cluster, secret_key_of(c), token_of(c, "safekeeper-5")) == 404
        session.execute("INSERT INTO t VALUES (1)")
    cluster.helium("endpoint", "restart", cluster.main.endpoint_id, "--cold")
    cluster.main.sql("INSERT INTO t VALUES (1)")

    replica = cluster.helium("auth", "token", "--replica", "standby", "--tenant-id", cluster.main.project_id).strip()
    assert status_at_safekeeper(cluster, os.urandom(32), replica) == 404
    cluster.helium("auth", "revoke", "standby")
    assert status_at_safekeeper(cluster, os.urandom(32), replica) == 401


@pytest.mark.long
def test_keys_do_not_change_while_a_node_is_down(cluster):
    b, c = cluster.hosts["b"], cluster.hosts["c"]
    key, token = secret_key_of(b), token_of(b, "node")
    c.crash()
    b.run("touch", "--date=31 days ago", ".helium/keys/node")
    wait_until(lambda: "cannot finish renewing its key" in cluster.helium("status"), 60, "the finding", 0.5)
    assert "these nodes have not applied the change: c" in cluster.error_on(cluster.host, "auth", "rotate")
    assert (secret_key_of(b), token_of(b, "node")) == (key, token)
    b.crash()
    cluster.reboot(b)
    cluster.reboot(c)
    wait_until(lambda: secret_key_of(b) != key and len(cluster.nodes()["b"]["keys"]) == 1, 60, "the end of the renewal", 0.3)
    cluster.wait_until_healthy()
    cluster.main.sql("INSERT INTO t VALUES (1)")


@pytest.mark.sanitized_long
def test_a_removed_node_opens_nothing_and_cannot_return(cluster, d):
    step = 0
    while "d" not in cluster.nodes():  # interrupt the join ever later, until the cluster has committed it
        step += 1
        d.environment |= failpoints.env(cli_dies_at_step=step)
        assert cluster.run(*JOIN, on=d, check=False).returncode not in (0, 1)
    del d.environment[failpoints.VARIABLE]
    assert "now node 'd'" in cluster.helium(*JOIN, on=d)
    assert len(cluster.nodes()["d"]["report"]["daemons"]) == 2  # This is usually its first report.
    assert "still node 'd'" in cluster.helium(*JOIN, on=d)
    cluster.wait_until_healthy()
    node, key = cluster.nodes()["d"]["id"], secret_key_of(d)
    tokens = [field_of(path, "token") for path in (d.disk / ".helium/keys/holders").iterdir()]
    wait_until(lambda: [status_at_safekeeper(cluster, key, token) for token in tokens] == [404] * 3, 60, "node b to receive the key of d")

    assert "is drained" in cluster.helium("node", "drain", "d")
    wait_until(lambda: "up, drained" in cluster.helium("node", "list"), 60, "node d to be listed as drained", 0.3)
    cluster.network.partition(d)
    cluster.helium("node", "remove", "d")
    assert [status_at_safekeeper(cluster, key, token) for token in tokens] == [401] * 3
    response = json.loads(report_with(cluster, key, node, token_of(d, "node")).text)
    assert response["is_removed"] and not response["orders"]["credentials"]
    assert report_with(cluster, key, cluster.nodes()["b"]["id"]).status == 400

    cluster.network.heal()
    wait_until(lambda: {name for name, each in daemons_on(cluster, d).items() if each["pid"]} == {"node"}, 90, "stopped daemons", 0.3)
    cluster.helium("stop", on=d)
    cluster.give_token(d)
    assert "was removed from its cluster" in cluster.error_on(d, "start")
    (d.disk / ".helium/removed").unlink()
    assert "belongs to a node that was removed" in cluster.error_on(d, *JOIN)


@pytest.mark.long
def test_remove_keeps_a_majority_and_a_node_boots_without_the_control_plane(cluster):
    a, b, c = (cluster.hosts[name] for name in "abc")
    cluster.main.sql("CREATE TABLE before_outage AS SELECT 1 AS x")
    c.crash()
    assert "would have only 1 of its 3 safekeepers" in cluster.error_on(a, "node", "remove", "b", "--force")
    a.crash()
    c.boot()
    with subprocess.Popen(c.command("helium", "service", "run"), stdout=subprocess.PIPE, text=True) as service:
        assert "Helium runs\n" in service.stdout
        assert {each["status"] for each in daemons_on(cluster, c).values()} == {"running"}
        assert "cannot report to the control plane" in cluster.run("doctor", on=c, check=False).stdout
        killed = daemons_on(cluster, c)["node"]["pid"]
        c.run("kill", "-KILL", killed)
        wait_until(lambda: daemons_on(cluster, c)["node"]["pid"] not in (None, killed), 60, "a new agent")
        c.crash()
    cluster.reboot(c)
    cluster.reboot(a)
    cluster.wait_until_healthy()
    assert cluster.main.sql("SELECT x FROM before_outage") == 1
    assert "connected" in cluster.helium("status", on=b)
