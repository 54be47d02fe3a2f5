"""The same bytes must get the same responses through the proxy as at PostgreSQL's own port.

Logins and exchanges are drawn from seeds. The sessions through the proxy stay open, and the endpoint must then fall
asleep. It does not if the proxy still expects a response that PostgreSQL will never send.
"""

import contextlib
import os
import random
import socket
import struct
import time

import pytest

from harness.control_plane import ControlPlaneCluster, as_admin
from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.proxy_support import SSL_REQUEST, Client, Refused, message, tls_context
from test_proxy import OWNER, proxy_with

pytestmark = pytest.mark.own_cluster

LONG_NAME = "n" * 63
SYNC, FLUSH, COPY_DONE, TERMINATE = (message(kind, b"") for kind in (b"S", b"H", b"c", b"X"))
VERSIONS = [(18, 40), *(pytest.param(version, 600, marks=pytest.mark.long) for version in (14, 15, 16, 17, 18, 19))]


def query(sql):
    return message(b"Q", sql.encode() + b"\0")


def extended(sql, rows=0, describe=False):
    return (message(b"P", b"\0" + sql.encode() + bytes(3)) + message(b"B", bytes(8)) +
            message(b"D", b"P\0") * describe +
            message(b"E", b"\0" + struct.pack("!I", rows)))


class Session(Client):
    """Records what it receives, without the values that differ between any two sessions."""

    def __init__(self, branch, through_proxy):
        super().__init__(branch.api.cluster.proxy_port if through_proxy else branch.own_port)
        if through_proxy:  # the host name selects the endpoint, so both get the same startup packet
            assert self.send(SSL_REQUEST).read(1) == b"S"
            self.socket = tls_context().wrap_socket(self.socket,
                                                    server_hostname=f"{branch.endpoint_id}.helium.localhost")
        self.received = []

    def receive(self):
        kind, payload = self.read(1), self.read_packet()
        shown = payload
        if kind == b"R":
            shown = payload[:4]
        elif kind == b"K":
            self.key, shown = payload, len(payload)
        elif kind == b"A":
            shown = payload[:4] == self.key[:4], payload[4:]
        elif kind in b"EN":  # the field s has the name of the session's temporary schema
            shown = {field[:1]: field[1:] for field in payload.split(b"\0") if field[:1] not in b"s"}
        self.received.append((kind, shown))
        return kind, payload

    def log_in(self, parameters, password, version=3 << 16, pipelined=b"", first_is_empty=False):
        """Returns after the first ReadyForQuery, or when the server has closed the connection."""
        pairs = "".join(f"{name}\0{value}\0" for name, value in parameters).encode()
        self.send(message(b"", struct.pack("!I", version) + pairs + b"\0"))
        with contextlib.suppress(Refused):
            while (response := self.receive())[0] != b"Z":
                code, data = (response[1][3], response[1][4:]) if response[0] == b"R" else (None, None)
                if code == 10:
                    self.send(message(b"p", b"SCRAM-SHA-256\0" +
                                      (b"\xff" * 4 if first_is_empty else b"\0\0\0\x09n,,n=,r=x")))
                elif code == 11 and not data:
                    self.send(message(b"p", b"n,,n=,r=x"))
                elif code == 11:
                    self.set_challenge(data).send_proof(password).send(pipelined)
        return self

    def finish(self):
        with contextlib.suppress(Refused), self.socket:
            while True:
                self.receive()
        return self.received


# --- logins

SETTINGS = [("application_name", "a b"), ("application_name", "é" * 40), ("DateStyle", "German"), ("datestyle", "ISO"),
            ("DateStyle", "DMY"), ("TimeZone", "Asia/Tokyo"), ("timezone", "UTC"), ("client_encoding", "LATIN1"),
            ("_pq_.b", "1"), ("_pq_.a", ""), ("options", r"-c application_name=x\ y"),
            ("options", "-cDateStyle=SQL\t--TimeZone=CET"),
            ("options", ""), ("search_path", "nowhere"), ("replication", "off"), ("client_min_messages", "debug1")]
BAD_SETTINGS = [("work_mem", "1 parsec"), ("no_such", "1"), ("DateStyle", "odd"), ("log_statement", "all"),
                ("options", "-c"),
                ("options", "junk"), ("replication", "database"), ("database", "missing"), ("database", "template0"),
                ("database", "closed"), ("database", "full_db"), ("role", "cloud_admin")]


def compare_login(branch, parameters, password, fields=None, **options):
    """`fields` limits the comparison for errors that the proxy generates, which lack PostgreSQL's source location."""
    direct, proxied = (Session(branch, through_proxy).log_in(parameters, password, **options)
                       for through_proxy in (False, True))
    for session in (direct, proxied):
        if session.received[-1][0] == b"Z":
            session.send(query("SELECT session_user, current_database(), current_setting('search_path')") + TERMINATE)
        session.finish()
        if fields:
            session.received[-1] = {name: session.received[-1][1][name.encode()] for name in fields}
    assert proxied.received == direct.received, (parameters, options)


def compare_logins(branch, rounds):
    owner = [("user", OWNER), ("database", "neondb")]
    for role in ["limited", LONG_NAME + "cut off"]:
        compare_login(branch, [("user", role), ("database", "neondb")], "pw")
    compare_login(branch, [("user", LONG_NAME + "cut off")], "pw")  # the database has the role's name
    compare_login(branch, [("user", "cloud_admin"), *owner], branch.password, first_is_empty=True)
    for role, password in [("expired", "pw"), ("shut", "pw"), ("shut", "wrong"), ("nobody", "pw"), (OWNER, "wrong"),
                           ("", "")]:
        compare_login(branch, [("user", role), ("database", "neondb")], password, fields="SVCM")
    compare_login(branch, owner, branch.password, fields="SVC", version=4 << 16)
    for setting in BAD_SETTINGS:
        compare_login(branch, [*owner, setting], branch.password)
    for seed in range(rounds):
        draw = random.Random(seed)
        bad = draw.choices(BAD_SETTINGS, k=draw.choice([0, 0, 0, 2]))
        parameters = owner + draw.choices(SETTINGS, k=draw.randrange(6)) + bad
        draw.shuffle(parameters)
        compare_login(branch, parameters, branch.password, version=3 << 16 | draw.choice([0, 0, 1, 2, 2, 9]),
                      pipelined=b"" if bad else draw.choice([b"", query("SELECT 1")]))


# --- exchanges

PREPARE = query("CREATE TEMP TABLE c (x int UNIQUE DEFERRABLE INITIALLY DEFERRED); CREATE TEMP VIEW v AS SELECT 1 AS x;"
                "SET synchronous_commit = off")
STATEMENTS = ["SELECT 1", "SELECT generate_series(1, 5)", "SELECT repeat('x', 70000)", "SELECT count(*) FROM c", "",
              "BEGIN", "COMMIT",
              "ROLLBACK", "SELECT 1 / 0", "SELECT 1 / (3 - g) FROM generate_series(1, 5) g", "nonsense",
              "SELECT 1; SELECT 2",
              "INSERT INTO c VALUES (-1), (-1)", "DO $$BEGIN RAISE NOTICE 'n' USING HINT = 'h'; END$$",
              "SET application_name = 'b'",
              "NOTIFY {channel}, 'p'", "COPY (SELECT generate_series(1, 300)) TO STDOUT",
              "COPY (SELECT 1 / (3 - g) FROM generate_series(1, 5) g) TO STDOUT"]


def draw_copy_in(draw):
    """COPY into a view fails before PostgreSQL reads any data. COPY into a missing table fails before it begins."""
    def data():
        rows = [message(b"d", row) for row in (b"%d\n" % draw.randrange(50), b"%d\n" % draw.randrange(50), b"bad\n")]
        end = draw.choice([COPY_DONE, COPY_DONE, message(b"f", b"no\0")])
        return b"".join(draw.choices([*rows, SYNC, FLUSH], k=draw.randrange(4))) + end

    sql = f"COPY {draw.choice(['c', 'c', 'c', 'v', 'missing'])} FROM STDIN"
    return draw.choice([query(sql) + data(), query(f"{sql}; {sql}") + data() + data(),
                        extended(sql) + SYNC + data() + SYNC, extended(sql) + data()])


def draw_exchange(seed):
    draw, channel = random.Random(seed), f"channel{seed}"

    def statement():
        return draw.choice(STATEMENTS).format(channel=channel)

    kinds = [lambda: query(statement()),
             lambda: extended(statement(), draw.choice([0, 0, 2]), draw.random() < 0.5),
             lambda: extended(statement()) + SYNC,
             lambda: draw_copy_in(draw),
             lambda: message(b"P", b"s\0" + statement().encode() + bytes(3)) + message(b"D", b"Ss\0"),
             lambda: message(b"F", struct.pack("!IHHH", draw.choice([89, 0]), 0, 0, 0)),  # version(), and no function
             lambda: draw.choice([SYNC, SYNC, FLUSH, COPY_DONE, message(b"d", b"stray"), message(b"C", b"Ss\0"),
                                  message(b"E", bytes(5))])]
    return [PREPARE + query(f"LISTEN {channel}"), *(draw.choice(kinds)() for _ in range(draw.randint(1, 12))), SYNC]


def compare_exchange(branch, seed):
    """Returns the session through the proxy, which has read all its responses."""
    requests, draw, owner = draw_exchange(seed), random.Random(seed), [("user", OWNER), ("database", "neondb")]
    direct = Session(branch, False).log_in(owner, branch.password).send(b"".join(requests) + TERMINATE)
    expected = direct.finish()
    assert expected[-1][0] == b"Z", (seed, expected)

    proxied = Session(branch, True).log_in(owner, branch.password)
    stream = b"".join(requests)
    cuts = sorted(draw.sample(range(len(stream)), draw.choice([0, 3, 20])))
    for begin, end in zip([0, *cuts], [*cuts, len(stream)]):  # the pauses let responses overtake later requests
        proxied.send(stream[begin:end])
        time.sleep(0.002)
    while len(proxied.received) < len(expected):
        proxied.receive()
    assert proxied.received == expected, (seed, requests)
    return proxied


def end_transactions(branch, sessions):
    """Uses pg_stat_activity, because PostgreSQL 18 reports "idle" in an open transaction after Execute, Query, Sync."""
    pids = branch.sql("SELECT ARRAY(SELECT pid FROM pg_stat_activity WHERE state LIKE 'idle in transaction%')")
    for session in sessions:
        if struct.unpack("!I", session.key[:4])[0] in pids:
            session.send(query("ROLLBACK"))
            while session.receive()[0] != b"Z":  # in that state ROLLBACK fails, which ends the transaction as well
                pass


def check_cancel(branch):
    """The cancel key contains the backend's process id, and its length depends on the protocol version."""
    session = Session(branch, True).log_in([("user", OWNER), ("database", "neondb")], branch.password,
                                           version=3 << 16 | 2)
    pid = int(session.query("SELECT pg_backend_pid()").value())
    assert session.key[:4] == struct.pack("!I", pid)
    session.query("SELECT pg_sleep(600)")
    with proxy_with(branch.api.cluster):  # the request reaches the session through the proxy's successor
        wait_until(lambda: branch.sql(f"SELECT wait_event = 'PgSleep' FROM pg_stat_activity WHERE pid = {pid}"))
        request = message(b"", struct.pack("!I", 80877102) + session.key)
        Client(branch.api.cluster.proxy_port).send(request).socket.recv(1)
        with pytest.raises(Refused, match="57014"), session.socket:
            session.value()


@pytest.mark.parametrize("version, rounds", VERSIONS)
def test_the_proxy_responds_as_postgres_does_and_then_allows_suspend(make_cluster_of, version, rounds):
    if not os.access(PG_DISTRIB_DIR / f"v{version}/bin/postgres", os.X_OK):
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    branch = cluster.api.project(pg_version=version)
    as_admin(branch, f"""CREATE USER expired PASSWORD 'pw' VALID UNTIL '2001-01-01'; CREATE ROLE shut PASSWORD 'pw';
                         CREATE USER limited PASSWORD 'pw' CONNECTION LIMIT 0; CREATE USER {LONG_NAME} PASSWORD 'pw'""")
    for sql in ["CREATE DATABASE closed", "REVOKE CONNECT ON DATABASE closed FROM PUBLIC",
                "CREATE DATABASE full_db CONNECTION LIMIT 0"]:
        as_admin(branch, sql)
    branch.own_port = branch.open_port()

    for first in range(0, rounds, 40):
        branch.sql("SELECT 1")
        sessions = [compare_exchange(branch, seed) for seed in range(first, first + 40)]
        end_transactions(branch, sessions)
        branch.wait_for_idle_suspend(f"sleep after the seeds from {first} on")
        for session in sessions:
            with pytest.raises(Refused, match="57P01"), session.socket:
                session.read_until(b"Z")
    branch.sql("SELECT 1")
    compare_logins(branch, rounds // 2)
    check_cancel(branch)


def test_a_client_that_has_closed_its_sending_side_gets_a_late_response(api, main):
    main.sql("SELECT 1")
    with proxy_with(api.cluster, wait_seconds=3):
        client = Client(api.cluster.proxy_port).begin_login(f"{OWNER}@{main.endpoint_id}").send_proof(main.password).ready()
        client.query("SELECT 'late' FROM pg_sleep(3.5)").socket.shutdown(socket.SHUT_WR)
        assert client.value() == "late"
