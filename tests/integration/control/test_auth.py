"""Goal: everything that docs/operations/security.md describes as protected is protected.

Method: each port of one cluster receives forged tokens and valid tokens of the wrong holder. Each rejection is paired
with the correct token, which must be accepted. src/broker/broker_test.cc tests the broker's port.
"""

import base64
import concurrent.futures
import contextlib
import json
import os
import pathlib
import select
import shutil
import signal
import socket
import struct
import subprocess
import threading

import psycopg
import pytest

from harness import failpoints
from harness.storage_clients import PageServiceClient, ProposerConnection, RawConnection, Refused, WalServiceClient, encode_string, http_status
from harness.cluster import PASSWORD, ROOT, Cluster, http, pid_alive, wait_until
from harness.directories import cluster_directory

pytestmark = [pytest.mark.cold, pytest.mark.sanitized_long]

TERMS_PER_START = 1 << 24


@pytest.fixture(scope="module")
def shared():
    with cluster_directory() as directory:
        cluster = Cluster(directory, start=False)
        try:
            cluster.init()
            cluster.start()
            cluster.create_tenant()
            cluster.endpoint(settings={"log_statement": "all", "shared_preload_libraries": "pg_stat_statements"})
            cluster.endpoints["main"].sql("CREATE TABLE t (x int); CREATE EXTENSION pg_stat_statements;"
                                          "CREATE TABLE first_statements AS SELECT query FROM pg_stat_statements")
            yield cluster
            cluster.check_logs()
        finally:
            cluster.destroy()


@pytest.fixture
def main(shared):
    """The shared endpoint. After each test it must still be able to commit."""
    yield shared.endpoints["main"]
    shared.endpoints["main"].sql("INSERT INTO t VALUES (0)")


def opened_by(cluster, token):
    """Returns the services of branch main that accept this token."""
    main = cluster.endpoints["main"]
    term, lsn = main.status()["term"], cluster.initdb_lsn
    opened = set()
    for name, attempt in {"pages": lambda: PageServiceClient(cluster, token),
                          "primary": lambda: PageServiceClient(cluster, token, term),
                          "stream": lambda: WalServiceClient(cluster, token, f"START_REPLICATION {lsn}"),
                          "feed": lambda: WalServiceClient(cluster, token, f"START_WAL_FEED {lsn}"),
                          "tail": lambda: WalServiceClient(cluster, token, f"READ_WAL {term} {lsn} {lsn}"),
                          "push": lambda: ProposerConnection(cluster, token)}.items():
        with contextlib.suppress(Refused):
            attempt()
            opened.add(name)
    for name, request in {"pageserver": (cluster.pageserver_http, "GET", cluster.timeline_path()),
                          "lease": (cluster.pageserver_http, "POST", cluster.timeline_path() + "/lsn_lease"),
                          "safekeeper": (cluster.safekeeper_http, "POST", cluster.timeline_path() + "/membership/accept"),
                          "positions": (cluster.safekeeper_http, "GET", cluster.timeline_path()),
                          "agent": (main.http_port, "GET", "/v1/verify")}.items():
        if http_status(*request, token) not in (401, 403):
            opened.add(name)
    return opened


def wait_for_all_members(cluster):
    term = cluster.endpoints["main"].status()["term"]
    wait_until(lambda: all(cluster.safekeeper(n)["log_term"] == term for n in (1, 2, 3)), what="all members in the compute's term")
    return term


def test_each_token_grants_only_the_access_that_its_holder_needs(shared, main):
    wait_for_all_members(shared)
    shared.endpoint("reader", "main", options=["--lsn", main.lsn()]).stop("immediate")
    for holder, expected in {"control": "pages stream pageserver lease safekeeper positions agent",
                             "endpoint-main": "primary stream tail push agent",
                             "endpoint-reader": "pages stream lease positions",
                             "pageserver-1": "stream feed",
                             "safekeeper-1": "stream feed tail positions",
                             "broker": ""}.items():
        assert opened_by(shared, shared.token(holder)) == set(expected.split()), holder
    assert shared.helium("auth", "token") == shared.token() + "\n"


def test_an_unauthenticated_client_has_no_access(shared, main):
    def encoded(raw):
        return base64.urlsafe_b64encode(raw).decode().rstrip("=")

    compute = base64.urlsafe_b64decode(shared.token("endpoint-main")[8:] + "=")
    for token in ("", PASSWORD, "%s%n{}\";'\\../", "x" * 4000,
                  encoded(b'{"alg":"none"}') + "." + encoded(b'{"sub":"control"}') + ".",
                  "helium1_" + encoded(compute[:49]), "helium1_" + encoded(compute[:49] + bytes(64)),  # no signature
                  *("helium1_" + encoded(compute[:8] + role + compute[9:]) for role in (b"\1", b"\7")),
                  (ROOT / "tests/compat/credentials_v1").read_text().split()[3]):  # a token of another cluster
        assert opened_by(shared, token) == set(), token
    assert set(json.loads(shared.helium("auth", "status", "--json"))["processes"].values()) == {"closed"}
    main.sql("CREATE ROLE without_password LOGIN")
    for wrong in ("password=wrong", "password=wrong replication=true", "user=without_password"):
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            psycopg.connect(f"{main.dsn()} {wrong}")


def test_the_token_of_another_branch_or_tenant_has_no_access(shared, main):
    shared.branch("child")
    shared.endpoint("child").stop("immediate")
    shared.helium("tenant", "create", "--tenant-id", "ab" * 16)
    shared.endpoint("foreign", "main", options=["--tenant-id", "ab" * 16]).stop("immediate")
    assert opened_by(shared, shared.token("endpoint-child")) == opened_by(shared, shared.token("endpoint-foreign")) == set()


def test_a_token_expires_at_the_next_start_even_if_the_counter_is_lost(shared, main):
    token, term = shared.token("endpoint-main"), main.status()["term"]
    stream = WalServiceClient(shared, token, f"START_REPLICATION {main.lsn()}")
    (shared.repo / "keys" / "last_start").unlink()
    main.restart("immediate")
    main.sql("CREATE TABLE of_the_successor ()")
    later = wait_for_all_members(shared)
    assert later // TERMS_PER_START == term // TERMS_PER_START + 1
    assert b"of_the_successor" not in stream.read_to_end()
    assert opened_by(shared, token) == {"push"}  # there the old compute learns that it was replaced
    last_of_its_start = later - later % TERMS_PER_START - 1
    assert not ProposerConnection(shared, token).vote(last_of_its_start)
    for forge in (ProposerConnection.vote, ProposerConnection.send_elected, ProposerConnection.append):
        with pytest.raises(Refused, match="outside the range of terms that the token allows"):
            forge(ProposerConnection(shared, token), later)
    with pytest.raises(Refused, match="superseded"):
        PageServiceClient(shared, token, last_of_its_start)


def test_huge_terms_are_harmless(shared, main):
    token, term = shared.token("endpoint-main"), wait_for_all_members(shared)
    for huge in (term + TERMS_PER_START, 1 << 61, (1 << 64) - 1):
        for attempt in (ProposerConnection(shared, token).vote, ProposerConnection(shared, token).send_elected,
                        lambda term: PageServiceClient(shared, token, term)):
            with pytest.raises(Refused):
                attempt(huge)
    assert shared.safekeeper(1)["term"] == main.status()["term"] == term


def test_a_compute_cannot_set_members_and_a_lagging_safekeeper_learns_them_from_peers(shared, main):
    members = shared.safekeeper(1)["membership"]
    with socket.create_server(("127.0.0.1", 0)) as trap:
        ProposerConnection(shared, shared.token("endpoint-main")).send_membership(9, [trap.getsockname()[1]] * 3)
        assert shared.safekeeper(1)["membership"] == members and not select.select([trap], [], [], 0)[0]
    members["generation"] += 1
    shared.safekeeper(2, "POST", shared.timeline_path() + "/membership/accept", {"membership": members})
    wait_until(lambda: shared.safekeeper(1)["membership"] == shared.safekeeper(3)["membership"] == members)


def test_a_compute_cannot_redirect_the_pageserver(shared, main):
    """A pageserver without a WAL source would follow a hint at once. The broker is killed so that it has no source."""
    token, term = shared.token("endpoint-main"), main.status()["term"]
    main.stop("immediate")
    shared.kill("storage_broker")
    shared.restart("pageserver")
    shared.wait_for_attach()
    with socket.create_server(("127.0.0.1", 0)) as trap:
        address, far = encode_string(f"127.0.0.1:{trap.getsockname()[1]}"), 1 << 40
        pages = PageServiceClient(shared, token, term)
        pages.send(18, struct.pack("<QQ", 1, far) + address)
        pages.request(23, struct.pack("<QQQ", 2, far, far) + address)
        main.start()
        assert not select.select([trap], [], [], 0)[0]
    shared.start()


# A fake server that prints what it receives on each connection.
IMPOSTOR = """
import os, socket, sys, threading
os.setuid(54321)
def listen(port):
    server = socket.create_server(("127.0.0.1", port))
    while True:
        with server.accept()[0] as client:
            os.write(1, f"{port} {client.recv(4096)}\\n".encode())
for port in sys.argv[1:]:
    threading.Thread(target=listen, args=[int(port)]).start()
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")
def test_an_impostor_on_a_dead_daemons_port_receives_no_token(shared, main):
    for daemon in ("pageserver", "sk3", "storage_broker"):
        shared.kill(daemon)
    ports = {str(port) for port in (shared.pageserver_port, shared.pageserver_http, shared.safekeeper_port + 2, shared.broker_port)}
    with subprocess.Popen(["timeout", "120", "/usr/bin/python3", "-c", IMPOSTOR, *ports], stdout=subprocess.PIPE, text=True) as impostor:
        try:
            wait_until(lambda: "another user (uid 54321)" in shared.expect_error("tenant", "config"))
            while ports:
                port, received = impostor.stdout.readline().strip().split(" ", 1)
                assert received == "b''" or ("GET /v1/status" in received and "helium1_" not in received), port
                ports.discard(port)
        finally:
            impostor.terminate()
            impostor.wait()
            shared.start()
            shared.wait_for_attach()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")
def test_a_superuser_cannot_gain_root_access_through_the_endpoint_directory(shared):
    shared.branch("hostile")
    endpoint = shared.endpoint("hostile")
    secret = shared.repo / "secret"
    secret.write_text("root's")
    endpoint.sql("COPY (SELECT WHERE false) TO PROGRAM 'test ! -w ../endpoint.json && ln -s ../../secret ../endpoint.json.tmp'")
    endpoint.stop("immediate")
    for name in ("compute.log", "compute_ctl.pid"):
        (endpoint.dir / name).unlink(missing_ok=True)
        (endpoint.dir / name).symlink_to(secret)
        assert "symbolic links" in shared.expect_error("endpoint", "start", "hostile")
        (endpoint.dir / name).unlink()
    assert secret.read_text() == "root's"
    registration = json.loads((endpoint.dir / "endpoint.json").read_text())
    os.chown(endpoint.dir / "endpoint.json", endpoint.dir.stat().st_uid, -1)
    (endpoint.dir / "endpoint.json").write_text(json.dumps(registration | {"timeline_id": shared.main_id}))
    shutil.copytree(endpoint.dir, endpoint.dir.with_name("forged"), ignore=lambda _, names: set(names) - {"endpoint.json"})
    os.chown(endpoint.dir.with_name("forged") / "endpoint.json", endpoint.dir.stat().st_uid, -1)
    shared.run("doctor", check=False)  # imports the directories that control.db does not know
    assert "forged" not in shared.helium("endpoint", "list")
    endpoint.start()
    assert endpoint.status()["timeline_id"] == registration["timeline_id"] != shared.main_id
    endpoint.stop(destroy=True)


def test_slow_and_malformed_requests_are_refused_and_delay_nobody(shared, main):
    http_ports = (shared.pageserver_http, shared.safekeeper_http, shared.broker_http, main.http_port)
    slow = [RawConnection(port) for port in (*http_ports, shared.pageserver_port, shared.safekeeper_port) for _ in range(30)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        served = pool.submit(lambda: [http("GET", port, "/metrics") for port in http_ports] and opened_by(shared, shared.token()))
        while True:
            for each in slow[:30 * len(http_ports)]:
                with contextlib.suppress(OSError):
                    each.socket.send(b"G")
            if concurrent.futures.wait([served], 0.2).done:
                break
    assert {"pageserver", "pages", "stream"} <= served.result()
    bearer = f"Authorization: Bearer {shared.token()}\r\n"
    for status, path, headers in ((200, "/v1/tenant", bearer), (200, "/metrics", ""), (401, "/v1/tenant", bearer * 2),
                                  (401, "/v1/status/../tenant", ""), (401, "/v1/tenant?/v1/status", ""), (401, "/v1/status%00", ""),
                                  (400, "/v1/tenant/..%00%25n/config", bearer), (413, "/v1/tenant", f"Content-Length: {1 << 30}\r\n"),
                                  (411, "/v1/status", "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n"),
                                  (403, "/v1/tenant", bearer + "Origin: http://evil.example\r\n")):
        client = RawConnection(shared.pageserver_http)
        client.socket.sendall(f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode())
        assert int(client.input.readline().split()[1]) == status, (path, headers)


def test_key_rotation_invalidates_old_tokens_but_keeps_sessions(shared, main):
    old = [shared.token(holder) for holder in ("control", "endpoint-main", "safekeeper-2")]
    stolen = [PageServiceClient(shared, old[0]), WalServiceClient(shared, old[2])]
    replica = shared.helium("auth", "token", "--replica", "reports").strip()
    standby = psycopg.connect(f"host=127.0.0.1 port={shared.safekeeper_port} replication=true password={replica}", autocommit=True)
    session, written, done = main.connect(), [], threading.Event()

    def write():
        while not done.wait(0.02):
            written.append(session.execute("INSERT INTO t VALUES (1)"))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            # at this step only some holders have new tokens
            step = len(list((shared.repo / "keys" / "holders").iterdir())) + 3
            assert shared.crashes_during("auth", "rotate", command_dies_at_step=step)
            assert "rotation was interrupted" in shared.helium("auth", "status")
            shared.helium("auth", "rotate")
            assert [each.read_to_end() for each in stolen] == [b"", b""]
        finally:
            done.set()
    writer.result()
    assert session.execute("DELETE FROM t WHERE x = 1").rowcount == len(written)
    # read from the pageserver
    assert session.execute("SELECT count(*) FROM information_schema.sql_features").fetchone()[0] > 0
    shared.wait_for_ingest(main.lsn())
    assert [opened_by(shared, token) for token in old] == [set()] * 3

    def standby_is_served():
        return standby.pgconn.exec_(b"IDENTIFY_SYSTEM").ntuples == 1

    assert opened_by(shared, replica) == {"stream"} and standby_is_served()
    for name in ("reports", "a b", "x\nkey y", "../x"):
        assert shared.run("auth", "token", "--replica", name, check=False).returncode == 1
    shared.helium("auth", "revoke", "reports")
    assert opened_by(shared, replica) == set()
    wait_until(lambda: not standby_is_served())


def test_no_secret_is_in_a_log_a_statistic_or_a_process_list(shared, main):
    keys = shared.repo / "keys"
    assert not [path for path in (shared.repo, keys, *keys.rglob("*")) if path.stat().st_mode & 0o077]
    pids = [shared.pid("pageserver"), shared.pid("sk1"), main.agent_pid, main.status()["postgres_pid"]]
    files = [*shared.log_files(), shared.repo / "config.json", main.dir / "endpoint.json",
             *(pathlib.Path(f"/proc/{pid}/{name}") for pid in pids for name in ("cmdline", "environ"))]
    for output in (*(path.read_text(errors="replace") for path in files), str(main.sql("TABLE first_statements")), str(main.status())):
        assert not [secret for secret in (PASSWORD, "helium1_", "SCRAM-SHA-256$") if secret in output]
    assert not [fd for fd in pathlib.Path(f"/proc/{pids[-1]}/fd").iterdir() if "holders" in os.path.realpath(fd)]


@pytest.mark.auth_off
def test_authentication_can_be_enabled_and_stays_on_when_keys_are_missing(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 42 AS x")
    cluster.branch("own")
    own = cluster.endpoint("own")
    own.sql("ALTER ROLE cloud_admin PASSWORD 'set before'")
    assert "auth enable" in cluster.helium("auth", "status") and "auth enable" in cluster.expect_error("auth", "rotate")
    assert {"push", "pageserver"} <= opened_by(cluster, "")
    agent, without_password = main.agent_pid, main.lsn()
    os.chown(main.dir / "endpoint.json", main.dir.stat().st_uid, -1)
    assert cluster.run("auth", "enable", check=False, env=failpoints.env(cli_dies_at_step=1)).returncode == -signal.SIGKILL
    assert not pid_alive(agent)
    cluster.start()
    cluster.helium("auth", "enable", "--no-pgpass")
    assert main.value("SELECT x FROM t") == 42 and opened_by(cluster, "") == set()
    psycopg.connect(own.dsn(), password="set before").close()
    own.stop(destroy=True)
    for name, lsn, is_readable in [("before", without_password, True), ("after", None, False)]:
        cluster.branch(name, lsn=lsn)
        branch = cluster.endpoint(name, settings={"log_connections": "on"})
        assert branch.value("SELECT x FROM t") == 42
        assert ("application_name=compute_ctl" in (branch.dir / "postgres.log").read_text()) == is_readable
        branch.stop(destroy=True)
    assert "already" in cluster.helium("auth", "enable") and cluster.helium("auth", "password") == PASSWORD + "\n"

    main.sql("ALTER ROLE cloud_admin PASSWORD 'my own'")
    (cluster.repo / "keys").rename(cluster.dir / "lost")
    assert opened_by(cluster, "") == set()
    cluster.helium("storage_broker", "stop")
    cluster.helium("storage_broker", "start")  # writes the keys again from control.db
    assert (cluster.repo / "keys" / "keyring").read_text() == (cluster.dir / "lost" / "keyring").read_text()
    cluster.helium("storage_broker", "stop")
    cluster.expect_log("could not start a daemon.*keyring")
    (cluster.repo / "keys" / "keyring").write_text("damaged")
    assert "auth enable" in cluster.expect_error("storage_broker", "start")
    cluster.helium("auth", "enable")
    assert cluster.helium("config", "get", "pgpass") == "false\n"
    with psycopg.connect(main.dsn(), password="my own") as session:
        assert session.execute("SELECT x FROM t").fetchall() == [(42,)]
