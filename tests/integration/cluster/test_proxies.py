"""Tests that the proxy of any node serves an endpoint on another (docs/protocols/relay.md). The tests share one cluster,
in which a has everything, and p and q have only a proxy."""

import base64
import concurrent.futures
import contextlib
import copy
import functools
import http.client
import http.server
import json
import os
import re
import socket
import ssl
import struct
import subprocess
import threading
import urllib.parse

import psycopg
import pytest

from harness.cluster import BIN, PG_BIN, ROOT, wait_until
from harness.control_plane import connect_when_ready
from harness.directories import cluster_directory
from harness.nodes import NodeCluster, virtual_hosts
from harness.proxy_support import Client, PgConnection, message, tls_context
from s3_server import S3Server

RELAY_PORT = 7491
SLEEPERS = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"


@pytest.fixture(scope="module")
def cluster():
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    with cluster_directory() as path:
        with virtual_hosts.Network(path, BIN) as network, S3Server(host=network.address) as s3_server:
            result = NodeCluster(network, s3_server)
            result.enable()
            for name in "pq":
                result.join(name, "proxy")
            yield result
            result.destroy()
            result.check_logs()


@pytest.fixture(scope="module")
def main(cluster):
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    return branch


def uri_at(branch, name, pooled=False):
    cluster = branch.api.cluster
    return (branch.pooled_uri() if pooled else branch.uri).replace(cluster.proxy_address, cluster.hosts[name].address)


def connect_at(branch, name, pooled=False, **options):
    return connect_when_ready(uri_at(branch, name, pooled), autocommit=True, **options)


def value_at(branch, name, query, **options):
    with connect_at(branch, name, **options) as connection:
        return connection.execute(query).fetchone()[0]


def proxy_of(branch, name):
    return branch.api.cluster.hosts[name].address, urllib.parse.urlsplit(branch.uri).port


def https_at(branch, name, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPSConnection(*proxy_of(branch, name), context=tls_context(), timeout=180)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def websocket_at(branch, name, pooled=False):
    client = Client.__new__(Client)
    PgConnection.__init__(client, socket.create_connection(proxy_of(branch, name)))
    client.tls(direct=True).websocket(f"{branch.endpoint_id}{'-pooler' * pooled}.helium.localhost")
    return client.send_cleartext_login(branch.password, user="neondb_owner", database="neondb").ready()


@pytest.mark.sanitized
def test_each_kind_of_client_works_through_another_node(cluster, main, tmp_path):
    (tmp_path / "ca.crt").write_text(cluster.helium("ca"))
    verified = uri_at(main, "p").replace("sslmode=require", f"sslmode=verify-full&sslrootcert={tmp_path}/ca.crt")
    assert subprocess.check_output([PG_BIN / "psql", "-XAtc", "TABLE t", verified], text=True) == "1\n"
    assert value_at(main, "q", "TABLE t", pooled=True) == 1
    status, body = https_at(main, "p", "POST", "/sql", '{"query": "TABLE t"}', {"Neon-Connection-String": main.uri})
    assert (status, json.loads(body)["rows"]) == (200, [{"x": 1}])
    assert websocket_at(main, "q").query("TABLE t").value() == "1"
    assert https_at(main, "p", "GET", "/console/")[0] == https_at(main, "a", "GET", "/console/")[0] != 502

    large = os.urandom(5_000_000)
    with connect_at(main, "p") as connection:
        assert connection.execute("SELECT %b", [large], binary=True).fetchone()[0] == large
        before = connection.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()[0]
        connection.execute("CREATE TABLE later ()")
    with psycopg.connect(uri_at(main, "q").replace(main.endpoint_id, main.id), options=f"neon_lsn:{before}") as past:
        assert past.execute("SELECT to_regclass('later')").fetchone() == (None,)
    assert len({(cluster.hosts[name].disk / ".helium/proxy/secret").read_bytes() for name in "apq"}) == 1


def test_a_wrong_password_wakes_nothing_and_the_right_one_does(cluster, main):
    with connect_at(main, "p", pooled=True) as pooled:
        cluster.api("POST", main.endpoint + "/suspend")
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            connect_at(main, "q", password="wrong")
        assert main.state() == "idle"
        assert pooled.execute("TABLE t").fetchone() == (1,)


@pytest.mark.parametrize("pooled", [False, True])
@pytest.mark.sanitized_long
def test_a_cancel_request_works_through_any_proxy(main, pooled):
    client = websocket_at(main, "p", pooled)
    for name in "pqa":
        client.query("SELECT pg_sleep(600)")
        wait_until(lambda: main.sql(SLEEPERS) == 1, 60, "the statement")
        for key, sleepers in [(client.key[:4] + bytes(4), 1), (client.key, 0)]:
            with socket.create_connection(proxy_of(main, name), timeout=180) as canceler:
                canceler.sendall(message(b"", struct.pack("!I", 80877102) + key))
                assert canceler.recv(1) == b""
            wait_until(lambda: main.sql(SLEEPERS) == sleepers, 60, "the effect of the request")
        with pytest.raises(Exception, match="57014"):
            client.read_until(b"D")
        client.read_until(b"Z")


def test_a_proxy_that_is_cut_off_from_the_leader_does_not_use_old_rules(cluster, main):
    def allow(*addresses):
        cluster.api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": addresses}}}})

    p = cluster.hosts["p"]
    assert value_at(main, "p", "TABLE t", pooled=True) == 1
    p.run("nft", "add", "rule", "inet", "faults", "input", "tcp", "sport", "7481", "drop")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        try:
            assert value_at(main, "p", "TABLE t") == 1
            allow("10.0.0.1")
            with pytest.raises(psycopg.OperationalError, match="not allowed"):
                connect_at(main, "q")
            login = threads.submit(connect_at, main, "p", pooled=True)
            assert not concurrent.futures.wait([login], timeout=1).done
        finally:
            cluster.network.heal()
        assert "not allowed" in str(login.exception())
    allow()
    wait_until(lambda: "10.0.0.1" not in (p.disk / f".helium/run/routes/{main.endpoint_id}.json").read_text(), 60, "the route")
    assert value_at(main, "p", "TABLE t") == 1


def test_routes_reach_a_proxy_that_was_down_and_it_serves_without_the_control_plane(cluster, main):
    q, deleted = cluster.hosts["q"], main.child()
    assert value_at(deleted, "q", "TABLE t") == 1
    with connect_at(main, "q") as lost:
        lost.execute("BEGIN; LOCK t")
        q.crash()
        assert value_at(main, "p", "TABLE t") == 1  # It waits until the lost proxy's transaction has been rolled back.
        lost.close()
    cluster.api("DELETE", deleted.path)
    added = main.child()
    cluster.reboot(q)
    route_of = (q.disk / ".helium/run/routes").joinpath
    wait_until(lambda: route_of(f"{added.endpoint_id}.json").exists() and not route_of(f"{deleted.endpoint_id}.json").exists(), 60, "routes")
    assert value_at(added, "q", "TABLE t") == 1

    cluster.helium("control", "stop")
    try:
        cluster.helium("restart", on=q)
        assert [value_at(added, name, "TABLE t", pooled=name == "p") for name in "apq"] == [1, 1, 1]
    finally:
        cluster.helium("control", "start")


@pytest.mark.long
def test_a_new_string_and_the_vitest_package_avoid_a_lost_proxy(cluster, main):
    def new_string():
        return cluster.api("GET", f"{main.project}/connection_uri?database_name=neondb&role_name=neondb_owner")["uri"]

    def choose_for_vitest(url):
        script = f"import('{ROOT}/clients/vitest/hosts.mjs').then((module) => module.withOneHost('{url}')).then(console.log)"
        return subprocess.run(["node", "-e", script], capture_output=True, text=True)

    a, p, q = re.search("@(.*?)/", new_string())[1].split(",")
    cluster.hosts["p"].crash()
    try:
        wait_until(lambda: f"@{a},{q},{p}/" in new_string(), 120, "the lost proxy to be listed last", 0.5)
        lost, alive = (f"{host}:{port}" for host, port in (proxy_of(main, "p"), proxy_of(main, "q")))
        assert choose_for_vitest(f"postgresql://r:p@{lost},{alive}/db?a=b,c").stdout == f"postgresql://r:p@{alive}/db?a=b,c\n"
        assert "no proxy accepts" in choose_for_vitest(f"postgresql://r:p@{lost},{lost}/db").stderr
    finally:
        cluster.reboot(cluster.hosts["p"])
    assert value_at(main, "p", "TABLE t") == 1


def test_a_json_web_token_works_through_another_node(cluster, main, tmp_path):
    def encode(data):
        return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).rstrip(b"=").decode()

    def openssl(*arguments):
        return subprocess.check_output(["openssl", *arguments], cwd=tmp_path)

    openssl("genpkey", "-algorithm", "ed25519", "-out", "key")
    public = openssl("pkey", "-in", "key", "-pubout", "-outform", "DER")[-32:]
    (tmp_path / "jwks").write_text(json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": encode(public)}]}))
    signed = encode({"alg": "EdDSA", "kid": "one"}) + "." + encode({"sub": "ann", "exp": 4_000_000_000})
    (tmp_path / "signed").write_text(signed)
    token = signed + "." + encode(openssl("pkeyutl", "-sign", "-rawin", "-inkey", "key", "-in", "signed"))

    cluster.helium("config", "set", "jwks-networks", cluster.network.address)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=tmp_path)
    with http.server.HTTPServer((cluster.network.address, 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster.api("POST", f"{main.path}/data-api/neondb", {"jwks_url": f"http://{cluster.network.address}:{server.server_port}/jwks"})
        server.shutdown()
    headers = {"Authorization": f"Bearer {token}",
               "Neon-Connection-String": f"postgresql://authenticated@{urllib.parse.urlsplit(main.uri).hostname}/neondb"}
    status, body = https_at(main, "p", "POST", "/sql", '{"query": "SELECT auth.user_id()"}', headers)
    assert (status, json.loads(body).get("rows")) == (200, [{"user_id": "ann"}]), body


def add_standby(branch, **settings):
    """Returns the branch as its new read replica serves it."""
    request = {"endpoint": {"branch_id": branch.id, "type": "read_only", "settings": {"pg_settings": settings}}}
    standby = copy.copy(branch)
    standby.endpoint_id = branch.api("POST", f"{branch.project}/endpoints", request)["endpoint"]["id"]
    standby.endpoint = f"{branch.project}/endpoints/{standby.endpoint_id}"
    standby.uri = branch.uri.replace(branch.endpoint_id, standby.endpoint_id)
    return standby


def wait_for_feedback(branch):
    query = "SELECT count(backend_xmin) FROM pg_stat_activity WHERE usename = 'cloud_admin' AND datname IS NULL"
    wait_until(lambda: branch.sql(query) > 0, 120, "the standby's feedback at the primary", 0.2)


def test_a_standby_reaches_its_own_primary_and_no_other_through_the_relay(cluster, main):
    standby, other = add_standby(main, hot_standby_feedback="on"), main.child()
    assert other.sql("TABLE t") == 1
    with connect_at(standby, "p") as reader:
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t")
        wait_for_feedback(main)

    def status_of(branch):
        request = json.dumps({"kind": "peer_status", "id": branch.endpoint_id, "argument": standby.endpoint_id}).encode()
        with socket.socket(socket.AF_UNIX) as relay, contextlib.chdir(cluster.host.disk / ".helium/endpoints"):
            relay.connect(".relay.sock")
            relay.sendall(struct.pack("!I", len(request)) + request)
            return json.loads(relay.makefile("rb").read()[4:])["status"]

    assert (status_of(main), status_of(other)) == ("ok", "not_found")
    assert (cluster.host.disk / ".helium/endpoints/.relay.sock").stat().st_mode & 0o077 == 0
    cluster.api("DELETE", standby.endpoint)


@pytest.mark.sanitized_long
def test_the_relay_refuses_unauthenticated_clients(cluster, main):
    request = json.dumps({"kind": "postgres", "dir": main.endpoint_id, "port": 5432}).encode()
    frame = struct.pack("!I", len(request)) + request
    with socket.create_connection((cluster.host.address, RELAY_PORT), timeout=180) as plain, contextlib.suppress(ConnectionError):
        plain.sendall(frame)
        assert b"status" not in plain.recv(1000)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection((cluster.host.address, RELAY_PORT), timeout=180)) as encrypted:
        encrypted.sendall(frame)
        assert json.loads(encrypted.recv(1000)[4:])["status"] == "refused"


def test_a_removed_node_stops_serving(cluster, main):
    with connect_at(main, "q") as session:
        cluster.helium("node", "remove", "q", "--force")
        with pytest.raises(psycopg.OperationalError):
            session.execute("SELECT pg_sleep(120)")

    def is_stopped():
        with socket.socket() as probe:
            return probe.connect_ex(proxy_of(main, "q")) != 0

    wait_until(is_stopped, 60, "the proxy's stop")
