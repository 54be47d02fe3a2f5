"""Tests how clients reach sleeping endpoints through the proxy, and what they see when a process dies."""

import asyncio
import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import re
import resource
import signal
import socket
import statistics
import struct
import subprocess
import time
from http.client import HTTPException

import asyncpg
import psycopg
import pytest

from harness.control_plane import as_admin, node_modules
from harness.cluster import PG_BIN, ROOT, free_port_block, http, pid_alive, wait_until
from harness.proxy_rig import Client, Refused, metric

OWNER = "neondb_owner"


def spec(branch):
    return json.loads((branch.folder / "endpoint.json").read_text())


def starts(branch):
    return (branch.folder / "compute.log").read_text().count("compute_ctl started")


def make_drowsy(branch, seconds=0.04):
    with contextlib.suppress(ConnectionError, HTTPException):  # the agent may exit before it responds
        http("PUT", spec(branch)["http_port"], "/v1/suspend_timeout", {"seconds": seconds})


def let_sleep(branch):
    branch.sql("SELECT 1")
    agent = branch.agent_pid()
    make_drowsy(branch)
    wait_until(lambda: not pid_alive(agent), 120, "sleep", interval=0.01)


def greeted(branch, role=OWNER, source="127.0.0.1"):
    return Client(branch.api.cluster.proxy_port, source).greet(f"{role}@{branch.endpoint_id}")


def ca(branch):
    return branch.api.cluster.repo / "proxy" / "ca.crt"


def need(path):
    return path if os.path.exists(path) else pytest.skip(f"no {path}: scripts/deps clients")


def output_of(*command, **environment):
    result = subprocess.run(command, env=os.environ | environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()


@contextlib.contextmanager
def proxy_with(cluster, **limits):
    cluster.helium("proxy", "restart", env={f"HELIUM_PROXY_{name.upper()}": str(value) for name, value in limits.items()})
    try:
        yield
    finally:
        cluster.helium("proxy", "restart")


@contextlib.contextmanager
def dead(cluster, *daemons):
    for daemon in daemons:
        cluster.kill(daemon)
    try:
        yield
    finally:
        for daemon in daemons:
            cluster.start_daemon(daemon)


# --- stock clients: each returns the result of `TABLE t`

def psql(branch, port, _):
    return output_of(PG_BIN / "psql", "-XAtc", "TABLE t", branch.uri)


def libpq_verify_full(branch, port, _):
    return branch.sql("TABLE t", sslmode="verify-full", sslrootcert=ca(branch), channel_binding="require")


def psycopg_by_password(branch, port, _):
    return branch.sql("TABLE t", host="localhost", channel_binding="disable", password=f"endpoint={branch.endpoint_id};{branch.password}")


def asyncpg_by_user(branch, port, _):
    async def ask():
        connection = await asyncpg.connect(host="127.0.0.1", port=port, user=f"{OWNER}@{branch.endpoint_id}", password=branch.password,
                                           database="neondb", ssl="require")
        value = await connection.fetchval("SELECT x FROM t WHERE x = $1", 1)
        await connection.close()
        return value
    return asyncio.run(ask())


def by_node(branch, port, program):
    options = {"host": "127.0.0.1", "port": port, "user": OWNER, "password": branch.password, "database": "neondb",
               "ssl": {"ca": ca(branch).read_text(), "servername": f"{branch.endpoint_id}-pooler.helium.localhost"}}
    return output_of("node", "-e", f"(async o => {{ {program} }})({json.dumps(options)})", NODE_PATH=str(node_modules()), NO_COLOR="1")


def node_postgres(branch, port, _):
    return by_node(branch, port, "const c = new (require('pg').Client)({...o, enableChannelBinding: true}); await c.connect();"
                                 "console.log((await c.query('TABLE t')).rows[0].x); await c.end()")


def postgres_js(branch, port, _):
    return by_node(branch, port, "const sql = (await import(require.resolve('postgres'))).default(o);"
                                 "console.log((await sql`TABLE t`)[0].x); await sql.end()")


def jdbc(branch, port, folder):
    (folder / "Ask.java").write_text("""class Ask { public static void main(String[] a) throws Exception {
        var rows = java.sql.DriverManager.getConnection(a[0], a[1], a[2]).prepareStatement("TABLE t").executeQuery();
        rows.next(); System.out.println(rows.getInt(1)); } }""")
    host = f"{branch.endpoint_id}.helium.localhost"
    (folder / "hosts").write_text(f"127.0.0.1 {host}\n")
    return output_of("java", f"-Djdk.net.hosts.file={folder}/hosts", "-cp", need("/usr/share/java/postgresql.jar"), folder / "Ask.java",
                     f"jdbc:postgresql://{host}:{port}/neondb?sslmode=verify-full&sslrootcert={ca(branch)}", OWNER, branch.password)


def pgbouncer(branch, port, folder):
    front = free_port_block()
    (folder / "ini").write_text(f"[databases]\nneondb = host=127.0.0.1 port={port} user={OWNER}@{branch.endpoint_id} password={branch.password}\n"
                                f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {front}\nunix_socket_dir =\nauth_type = any\n"
                                "server_tls_sslmode = require\n" + "user = nobody\n" * (os.geteuid() == 0))
    with subprocess.Popen([need("/usr/sbin/pgbouncer"), folder / "ini"], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("process up" in line for line in process.stderr)
            return output_of(PG_BIN / "psql", "-XAtc", "TABLE t", f"postgresql://127.0.0.1:{front}/neondb")
        finally:
            process.kill()


def by_neon(name, branch, folder):
    package = node_modules() / name
    program = package / json.loads((package / "package.json").read_text())["bin"][name]
    return output_of("node", program, "connection-string", "--project-id", branch.project_id, "--no-analytics", "--psql", "--", "-XAtc", "TABLE t",
                     HOME=str(folder), CI="1", PGHOSTADDR="127.0.0.1", NEON_API_KEY=branch.api.key,
                     NEON_API_HOST=f"http://127.0.0.1:{branch.api.cluster.api_port}/api/v2")


def neon(branch, port, folder):
    return by_neon("neon", branch, folder)


def neonctl(branch, port, folder):
    return by_neon("neonctl", branch, folder)


@pytest.mark.parametrize("client", [psql, libpq_verify_full, psycopg_by_password, asyncpg_by_user, node_postgres, postgres_js,
                                    *(pytest.param(each, marks=pytest.mark.long) for each in [jdbc, pgbouncer, neon, neonctl])])
def test_a_stock_client_wakes_a_sleeping_endpoint(api, main, folder, client):
    let_sleep(main)
    before = starts(main)
    assert str(client(main, api.cluster.proxy_port, folder)) == "1"
    assert starts(main) == before + 1


# --- wake and sleep

def test_a_crowd_costs_one_start_and_waits_in_line_at_max_connections(api, main, size):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    let_sleep(main)
    before = starts(main)
    with proxy_with(api.cluster, threads=3, login_seconds=600, wait_seconds=600):
        crowd = [greeted(main) for _ in range(size(120, 1000))]
        assert main.state() == "idle"
        for client in crowd:
            client.prove(main.password).query("TABLE t")
        log = main.folder / "postgres.log"
        old = log.stat().st_size
        wait_until(lambda: re.search(b"connection slots|too many clients", log.read_bytes()[old:]), 180, "a full server")
        for client in crowd:
            client.send(b"X\0\0\0\4")
        assert {client.ready().value() for client in crowd} == {"1"}
    assert starts(main) == before + 1


def test_a_writer_that_races_with_sleep_is_never_in_doubt(api, main, size):
    """A row is there if and only if it was acknowledged, and no connection fails."""
    table, acknowledged, number = f"log_{size(0, 1)}", [], 0
    main.sql(f"CREATE TABLE {table} (n int PRIMARY KEY)")
    for _ in range(size(6, 200)):
        with main.connect() as connection:
            assert connection.execute(f"SELECT ARRAY(TABLE {table} ORDER BY n)").fetchone()[0] == acknowledged
            before = starts(main)
            make_drowsy(main, 0.02)
            with pytest.raises(psycopg.OperationalError):
                for turn in range(10_000):
                    number += 1
                    connection.execute(f"INSERT INTO {table} VALUES ({number})")
                    acknowledged.append(number)
                    time.sleep(random.uniform(0.02, 0.03 + 0.005 * turn))
        assert main.sql(f"SELECT count(*) FROM {table}") == len(acknowledged) and starts(main) == before + 1


def test_an_endpoint_sleeps_by_the_timeout_of_the_api_but_not_inside_a_transaction(api, main):
    branch = main.child()
    with branch.connect() as connection:
        with connection.transaction():
            api("PATCH", branch.endpoint, {"endpoint": {"suspend_timeout_seconds": 1}})
            wait_until(lambda: api("GET", branch.endpoint)["endpoint"]["keeps_awake"] == ["open transaction"])
            with connection.cursor().copy("COPY t FROM STDIN") as copy:
                copy.write("2\n" * 50_000)
        wait_until(lambda: branch.state() == "idle", 120, "sleep")
    wait_until(lambda: [each["status"] for each in api.cluster.status()["endpoints"] if each["id"] == branch.endpoint_id] == ["asleep"])
    assert "suspending the endpoint" in api.cluster.helium("logs", branch.id, "-n", "1000")
    api("PATCH", branch.endpoint, {"endpoint": {"suspend_timeout_seconds": 0}})
    assert branch.sql("SELECT string_agg(repeat(x::text, 100), '') FROM t") == "1" * 100 + "2" * 5_000_000
    api("DELETE", branch.path)
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        branch.connect()


# --- authentication

def test_who_has_no_valid_password_is_told_the_same_and_wakes_nothing(api, main):
    main.sql("SELECT 1")
    as_admin(main, "CREATE USER old PASSWORD 'pw' VALID UNTIL '2001-01-01'; CREATE USER bare; CREATE ROLE shut PASSWORD 'pw';"
                   "SET password_encryption = md5; CREATE USER weak PASSWORD 'pw'")
    let_sleep(main)
    before, errors = starts(main), set()
    for role, endpoint in [*((each, main.endpoint_id) for each in [OWNER, "old", "bare", "shut", "weak", "nobody"]), (OWNER, "ep-no")]:
        client, again = (Client(api.cluster.proxy_port, "127.0.0.3").greet(f"{role}@{endpoint}") for _ in range(2))
        assert client.salt == again.salt
        with pytest.raises(Refused, match="28P01") as refused:
            client.prove("wrong" if role == "shut" else "pw").ready()
        errors.add((len(client.challenge), str(refused.value).replace(f'"{role}"', "")))
    with pytest.raises(Refused, match="28000.*not permitted to log in"):
        greeted(main, "shut").prove("pw").ready()
    assert len(errors) == 1 and starts(main) == before


def test_the_time_to_a_challenge_does_not_tell_whether_a_role_exists(api, main):
    def seconds(role):
        began = time.monotonic()
        greeted(main, role).socket.close()
        return time.monotonic() - began

    for prepare in (lambda: main.sql("SELECT 1"), lambda: let_sleep(main)):
        prepare()
        ratio = statistics.median(seconds(OWNER) / seconds("nobody") for _ in range(60))
        assert 2 / 3 < ratio < 3 / 2, ratio


def test_a_client_from_elsewhere_needs_tls(api, main):
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        if probe.connect_ex(("192.0.2.1", 9)) != 0:  # nothing is sent
            pytest.skip("this machine has no address but its loopback")
        own = probe.getsockname()[0]
    with pytest.raises(Refused, match="TLS is required"):
        greeted(main, source=own)
    assert Client(api.cluster.proxy_port, own).tls().greet(f"{OWNER}@{main.endpoint_id}").prove(main.password).ready()


def test_a_rotation_of_keys_leaves_the_api_and_a_sleeping_endpoint_working(api, main):
    let_sleep(main)
    api.cluster.helium("auth", "rotate")
    child = main.child()
    assert main.sql("TABLE t") == child.sql("TABLE t") == 1
    api("DELETE", child.path)


def test_a_replication_connection_comes_through(api, main):
    as_admin(main, "CREATE USER copier REPLICATION PASSWORD 'pw'")
    let_sleep(main)
    with main.connect(user="copier", password="pw", replication="true") as connection:
        assert connection.pgconn.exec_(b"IDENTIFY_SYSTEM").ntuples == 1


def test_a_change_of_a_role_counts_at_once_even_inside_a_login(api, main):
    main.sql("SELECT 1")
    as_admin(main, """CREATE USER "a""';%I\\é" PASSWORD 'Ⅸ'; CREATE USER ann PASSWORD 'one'; CREATE USER bob PASSWORD 'bob'""")
    odd = "a\"';%I\\é"
    assert main.sql("SELECT user", user=odd, password="Ⅸ") == odd
    assert main.sql("SELECT user", user=odd, password=f"endpoint={main.endpoint_id};Ⅸ", host="localhost", channel_binding="disable") == odd
    for old, change, new in [("one", "ALTER USER ann PASSWORD 'two'", "two"), ("two", "DROP USER ann; ALTER USER bob RENAME TO ann", "bob")]:
        halfway = greeted(main, "ann")
        as_admin(main, change)
        with pytest.raises(Refused, match="28P01"):
            halfway.prove(old).ready()
        assert main.sql("SELECT 1", user="ann", password=new)

    let_sleep(main)  # its saved copy of the roles must not outlive the next start
    main.sql("ALTER USER ann PASSWORD 'three'", user="ann", password="bob")
    os.kill(agent := main.agent_pid(), signal.SIGKILL)
    wait_until(lambda: not pid_alive(agent))
    assert main.sql("SELECT 1", user="ann", password="three")
    as_admin(main, "ALTER USER ann CONNECTION LIMIT 0")
    with pytest.raises(Refused, match="53300.*for role"):
        greeted(main, "ann").prove("three").ready()


def test_only_allowed_addresses_come_in(api, main):
    api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["127.0.1.0/24"]}}}})
    try:
        greeted(main, source="127.0.1.7").prove(main.password).ready()
        with pytest.raises(Refused, match="allowed_ips"):
            greeted(main)
        with pytest.raises(Refused, match="allowed_ips"):
            Client(api.cluster.proxy_port).greet(f"{OWNER}@{main.id}", options="neon_lsn:0/1")
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["127.0.1.0/24"], "protected_branches_only": True}}}})
        greeted(main).prove(main.password).ready()
        api("PATCH", main.path, {"branch": {"protected": True}})
        with pytest.raises(Refused, match="allowed_ips"):
            greeted(main)
    finally:
        api("PATCH", main.path, {"branch": {"protected": False}})
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": [], "protected_branches_only": False}}}})


def test_a_point_in_time_is_read_with_the_password_of_today(api, main):
    parents = main.sql("SELECT pg_current_wal_flush_lsn()::text")
    main.sql("UPDATE t SET x = 1")
    branch = main.child()
    branch.sql("UPDATE t SET x = 2")
    as_admin(branch, "CREATE USER eve PASSWORD 'eve'")
    lsn = branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    then = branch.sql("SELECT clock_timestamp()").isoformat()
    as_admin(branch, f"UPDATE t SET x = 3; ALTER USER {OWNER} PASSWORD 'new'; DROP USER eve; CREATE USER eve PASSWORD 'eve'")
    as_admin(branch, f"GRANT {OWNER} TO eve")
    past = {"host": f"{branch.id}.helium.localhost", "password": "new", "options": f"neon_lsn:{lsn}"}
    assert branch.sql("TABLE t", **past) == branch.sql("TABLE t", **past | {"options": f"neon_timestamp:{then}"}) == 2
    for other, reason in [({}, "read-only"), ({"password": branch.password}, "password authentication failed"),
                          ({"user": "eve", "password": "eve"}, "at that time"), ({"options": "neon_lsn:FF/0"}, "FF/0"),
                          ({"options": f"neon_lsn:{parents}"}, "before")]:
        with pytest.raises(psycopg.Error, match=reason):
            branch.sql("UPDATE t SET x = 4", **past | other)
    assert len(api("GET", branch.path + "/endpoints")["endpoints"]) == 1
    assert not [path for path in (api.cluster.repo / "run/routes").glob("*.json") if "past-" in path.read_text()]

    computes = list((api.cluster.repo / "endpoints").glob("past-*"))
    for each in computes:
        with contextlib.suppress(OSError, HTTPException):  # it may have timed out already
            http("PUT", json.loads((each / "endpoint.json").read_text())["http_port"], "/v1/suspend_timeout", {"seconds": 0.04})
    wait_until(lambda: not any(each.exists() for each in computes), 120, "their removal")
    api("DELETE", branch.path)


def test_slow_logins_hold_up_no_others(api, main):
    main.sql("CREATE DATABASE locked")
    with main.connect() as holder, holder.transaction(force_rollback=True):
        holder.execute("ALTER DATABASE locked RENAME TO other")
        waiting = [Client(api.cluster.proxy_port).greet(f"{OWNER}@{main.endpoint_id}", "locked").prove(main.password) for _ in range(5)]
        wait_until(lambda: holder.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone() == (5,), 25, "all five logins")
        assert main.sql("TABLE t") == 1
    for client in waiting:
        client.ready().socket.close()
    main.sql("DROP DATABASE locked WITH (FORCE)")


# --- restarts and failures

def test_restarts_drop_nobody_and_only_the_right_key_cancels(api, main):
    cluster = api.cluster

    def cancel(key):
        assert Client(cluster.proxy_port).send(struct.pack("!II", 16, 80877102) + key).socket.recv(1) == b""

    def sleeper():
        return main.sql("SELECT max(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    client, first = greeted(main).prove(main.password).ready(), cluster.pid("proxy")
    assert cluster.run("proxy", "restart", env={"HELIUM_PROXY_THREADS": "none"}, check=False).returncode == 1
    assert cluster.pid("proxy") == first
    for restarts in [0, 2]:
        client.query("SELECT pg_sleep(600)")
        pid = wait_until(sleeper)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            done = pool.submit(lambda: [cluster.helium("proxy", "restart") for _ in range(restarts)])
            while not done.done():
                assert main.sql("TABLE t", sslmode="verify-full", sslrootcert=ca(main)) == 1
            done.result()
        for key in [struct.pack("!I", pid + 1) + client.key[4:], client.key[:4] + bytes(4), client.key[:7],
                    b"\xffstop   "]:
            cancel(key.ljust(8, bytes([client.key[7] ^ 1])))
        assert sleeper() == pid
        cancel(client.key)
        with pytest.raises(Refused, match="57014"):
            client.value()
    assert client.query("TABLE t").value() == "1" and cluster.pid("proxy") != first
    client.socket.close()
    wait_until(lambda: not pid_alive(first), what="the end of the drained proxy")

    with main.connect():
        draining = cluster.pid("proxy")
        for word in ["restart", "stop", "start"]:
            cluster.helium("proxy", word)
        wait_until(lambda: not pid_alive(draining), what="the end of the draining proxy")

    with proxy_with(cluster, drain_seconds=1):
        lingering, draining = greeted(main).prove(main.password).ready(), cluster.pid("proxy")
        cluster.helium("proxy", "restart")
        wait_until(lambda: not pid_alive(draining), what="the end of its patience")
        with pytest.raises((Refused, ConnectionError)):
            lingering.query("TABLE t").value()


def test_without_control_clients_come_endpoints_sleep_and_waiters_wait(api, main):
    main.sql("SELECT 1")
    with dead(api.cluster, "control"):
        agent = main.agent_pid()
        api.cluster.kill("proxy")
        api.cluster.helium("proxy", "start", env={"HELIUM_PROXY_WAIT_SECONDS": "180"})
        assert main.sql("TABLE t") == 1 and main.agent_pid() == agent
        let_sleep(main)
        waiter = greeted(main).prove(main.password)
    assert waiter.ready().query("TABLE t").value() == "1"


@pytest.mark.parametrize("victim", ["proxy", "control", "agent"])
def test_a_wake_survives_the_death_of(api, main, victim):
    let_sleep(main)
    before, waiter, ended = starts(main), greeted(main), main.agent_pid()

    def frozen_agent():
        with contextlib.suppress(OSError, ValueError):
            if (pid := main.agent_pid()) != ended and "compute_ctl" in pathlib.Path(f"/proc/{pid}/comm").read_text():
                os.kill(pid, signal.SIGSTOP)
                return pid

    waiter.prove(main.password)
    agent = wait_until(frozen_agent, 60, interval=0.001)
    was_in_time = starts(main) == before or (main.folder / "compute.log").read_text().rsplit("compute_ctl started")[-1].count("accepts") == 0
    if victim != "agent":
        api.cluster.restart(victim)
    os.kill(agent, signal.SIGKILL if victim == "agent" else signal.SIGCONT)
    if victim != "proxy" and was_in_time:
        assert waiter.ready().query("TABLE t").value() == "1"
    wait_until(lambda: victim != "agent" or not pid_alive(agent))
    assert main.sql("TABLE t") == 1 and (main.agent_pid() == agent) == (victim != "agent")


def test_a_frozen_proxy_keeps_an_endpoint_awake_and_a_dead_one_does_not(api, main):
    with main.connect():
        agent = main.agent_pid()
        os.kill(api.cluster.pid("proxy"), signal.SIGSTOP)
        try:
            make_drowsy(main, 1)
            wait_until(lambda: http("GET", spec(main)["http_port"], "/v1/activity")["keeps_awake"] == ["client of the proxy"], 120, interval=0.02)
        finally:
            api.cluster.restart("proxy")
    wait_until(lambda: not pid_alive(agent), 120, "sleep")


@pytest.mark.parametrize("daemons", [["pageserver"], ["sk1", "sk2"]], ids=["pageserver", "safekeepers"])
def test_without_storage_a_wake_fails_and_a_patient_client_is_served_later(api, main, daemons):
    let_sleep(main)
    with dead(api.cluster, *daemons):
        with proxy_with(api.cluster, wait_seconds=1), pytest.raises(Refused, match="57P03.*did not start"):
            greeted(main).prove(main.password).ready()
        with proxy_with(api.cluster, wait_seconds=180):
            waiter = greeted(main).prove(main.password)
    assert waiter.ready().query("TABLE t").value() == "1"


# --- reporting

def test_usage_is_metered_the_dashboard_asks_for_what_exists_and_no_password_shows(api, main):
    cluster, label = api.cluster, f'endpoint="{main.endpoint_id}"'
    before = metric(cluster.proxy_port + 1, "helium_proxy_egress_bytes_total", label)
    main.sql("SELECT repeat('x', 100000)")
    assert 100_000 < metric(cluster.proxy_port + 1, "helium_proxy_egress_bytes_total", label) - before < 100_200
    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_compute_seconds_total", label) > 0)
    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_branch_logical_bytes", main.id) > 20e6, 120)
    assert psycopg_by_password(main, None, None) == 1

    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_branch_wal_copies", main.id) == 3, 120)
    pages = "".join(pages_of_metrics(main))
    for query in dashboard_queries():
        for name in re.findall(r"\b(?:helium|pageserver|safekeeper)_\w+", query):
            assert re.search(rf"^{name}\b", pages, re.M), name
    processes = [pathlib.Path(f"/proc/{cluster.pid(daemon)}/{name}")
                 for daemon in ("control", "proxy", "storage_broker") for name in ("cmdline", "environ")]
    # only root can read the environment of a non-dumpable process
    readable = [path for path in processes if os.access(path, os.R_OK)]
    said = pages + "".join(path.read_text(errors="replace") for path in cluster.log_files() + readable)
    assert not [secret for secret in (main.password, api.key, "helium1_") if secret in said]


def pages_of_metrics(branch):
    cluster = branch.api.cluster
    return [http("GET", port, "/metrics") for port in [cluster.proxy_port + 1, cluster.api_port + 1, cluster.pageserver_http,
                                                       cluster.safekeeper_http, cluster.broker_http, spec(branch)["http_port"]]]


def dashboard_queries():
    return [target["expr"] for panel in json.loads((ROOT / "docs/grafana_dashboard.json").read_text())["panels"] for target in panel["targets"]]


@pytest.mark.long
def test_promtool_finds_nothing(api, main, folder):
    need("/usr/bin/promtool")
    main.sql("UPDATE t SET x = 1")
    checks = [subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True) for page in pages_of_metrics(main)]
    assert not any(each.returncode for each in checks), "".join(each.stderr for each in checks)
    rules = [{"record": f"r{number}", "expr": query.replace("$__rate_interval", "1m")} for number, query in enumerate(dashboard_queries())]
    (folder / "rules").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    output_of("promtool", "check", "rules", folder / "rules")
