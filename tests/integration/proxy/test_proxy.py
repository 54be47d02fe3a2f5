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
import struct
import subprocess
import time
from http.client import HTTPException

import asyncpg
import psycopg
import pytest

from harness.control_plane import as_admin, node_modules
from harness.cluster import PG_BIN, ROOT, free_port_block, agent_http, http, pid_alive, wait_until
from harness.proxy_support import Client, Refused, metric

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]

OWNER = "neondb_owner"


def starts(branch):
    return (branch.dir / "compute.log").read_text().count("compute_ctl started")


def wait_for_idle_suspend(branch):
    branch.sql("SELECT 1")
    branch.wait_for_idle_suspend()


def client_at_challenge(branch, role=OWNER, source="127.0.0.1"):
    return Client(branch.api.cluster.proxy_port, source).begin_login(f"{role}@{branch.endpoint_id}")


def ca(branch):
    return branch.api.cluster.repo / "proxy" / "ca.crt"


def require_path(path):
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
def daemons_down(cluster, *daemons):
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
    async def run_query():
        connection = await asyncpg.connect(host="127.0.0.1", port=port, user=f"{OWNER}@{branch.endpoint_id}", password=branch.password,
                                           database="neondb", ssl="require")
        value = await connection.fetchval("SELECT x FROM t WHERE x = $1", 1)
        await connection.close()
        return value
    return asyncio.run(run_query())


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


def jdbc(branch, port, directory):
    (directory / "Ask.java").write_text("""class Ask { public static void main(String[] a) throws Exception {
        var rows = java.sql.DriverManager.getConnection(a[0], a[1], a[2]).prepareStatement("TABLE t").executeQuery();
        rows.next(); System.out.println(rows.getInt(1)); } }""")
    host = f"{branch.endpoint_id}.helium.localhost"
    (directory / "hosts").write_text(f"127.0.0.1 {host}\n")
    return output_of("java", f"-Djdk.net.hosts.file={directory}/hosts", "-cp", require_path("/usr/share/java/postgresql.jar"), directory / "Ask.java",
                     f"jdbc:postgresql://{host}:{port}/neondb?sslmode=verify-full&sslrootcert={ca(branch)}", OWNER, branch.password)


def pgbouncer(branch, port, directory):
    front = free_port_block()
    (directory / "ini").write_text(f"[databases]\nneondb = host=127.0.0.1 port={port} user={OWNER}@{branch.endpoint_id} password={branch.password}\n"
                                   f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {front}\nunix_socket_dir =\nauth_type = any\n"
                                   "server_tls_sslmode = require\n" + "user = nobody\n" * (os.geteuid() == 0))
    with subprocess.Popen([require_path("/usr/sbin/pgbouncer"), directory / "ini"], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("process up" in line for line in process.stderr)
            return output_of(PG_BIN / "psql", "-XAtc", "TABLE t", f"postgresql://127.0.0.1:{front}/neondb")
        finally:
            process.kill()


def by_neon(name, branch, directory):
    package = node_modules() / name
    program = package / json.loads((package / "package.json").read_text())["bin"][name]
    return output_of("node", program, "connection-string", "--project-id", branch.project_id, "--no-analytics", "--psql", "--", "-XAtc", "TABLE t",
                     HOME=str(directory), CI="1", PGHOSTADDR="127.0.0.1", NEON_API_KEY=branch.api.key,
                     NEON_API_HOST=f"http://127.0.0.1:{branch.api.cluster.api_port}/api/v2")


def neon(branch, port, directory):
    return by_neon("neon", branch, directory)


def neonctl(branch, port, directory):
    return by_neon("neonctl", branch, directory)


@pytest.mark.parametrize("client", [psql, libpq_verify_full, psycopg_by_password, asyncpg_by_user, node_postgres, postgres_js,
                                    *(pytest.param(each, marks=pytest.mark.long) for each in [jdbc, pgbouncer, neon, neonctl])])
def test_a_stock_client_wakes_a_suspended_endpoint(api, main, temp_dir, client):
    wait_for_idle_suspend(main)
    before = starts(main)
    assert str(client(main, api.cluster.proxy_port, temp_dir)) == "1"
    assert starts(main) == before + 1


# --- wake and sleep

@pytest.mark.sanitized
def test_many_clients_cause_one_start_and_queue_at_max_connections(api, main, size):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    wait_for_idle_suspend(main)
    before = starts(main)
    with proxy_with(api.cluster, threads=3, login_seconds=600, wait_seconds=600):
        crowd = [client_at_challenge(main) for _ in range(size(120, 1000))]
        assert main.state() == "idle"
        for client in crowd:
            client.send_proof(main.password).query("TABLE t")
        log = main.dir / "postgres.log"
        old = log.stat().st_size
        wait_until(lambda: re.search(b"connection slots|too many clients", log.read_bytes()[old:]), 180, "a full server")
        for client in crowd:
            client.send(b"X\0\0\0\4")
        assert {client.ready().value() for client in crowd} == {"1"}
    assert starts(main) == before + 1


@pytest.mark.long
@pytest.mark.sanitized
def test_a_writer_that_races_with_suspend_always_learns_the_outcome(api, main, size):
    """A row is there if and only if it was acknowledged, and no connection fails."""
    table, acknowledged, number = f"log_{size(0, 1)}", [], 0
    main.sql(f"CREATE TABLE {table} (n int PRIMARY KEY)")
    for _ in range(size(6, 200)):
        with main.connect() as connection:
            assert connection.execute(f"SELECT ARRAY(TABLE {table} ORDER BY n)").fetchone()[0] == acknowledged
            before = starts(main)
            with pytest.raises(psycopg.OperationalError):
                for turn in range(10_000):
                    main.send_suspend_timeout(0.02)
                    number += 1
                    connection.execute(f"INSERT INTO {table} VALUES ({number})")
                    acknowledged.append(number)
                    time.sleep(random.uniform(0.02, 0.03 + 0.005 * turn))
        assert main.sql(f"SELECT count(*) FROM {table}") == len(acknowledged) and starts(main) == before + 1


def test_an_endpoint_is_suspended_after_the_api_timeout_but_not_inside_a_transaction(api, main):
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

@pytest.mark.sanitized
def test_all_failed_logins_get_the_same_error_and_wake_nothing(api, main):
    main.sql("SELECT 1")
    as_admin(main, "CREATE USER old PASSWORD 'pw' VALID UNTIL '2001-01-01'; CREATE USER bare; CREATE ROLE shut PASSWORD 'pw';"
                   "SET password_encryption = md5; CREATE USER weak PASSWORD 'pw'")
    wait_for_idle_suspend(main)
    before, errors = starts(main), set()
    for role, endpoint in [*((each, main.endpoint_id) for each in [OWNER, "old", "bare", "shut", "weak", "nobody"]), (OWNER, "ep-no")]:
        client, again = (Client(api.cluster.proxy_port, "127.0.0.3").begin_login(f"{role}@{endpoint}") for _ in range(2))
        assert client.salt == again.salt
        with pytest.raises(Refused, match="28P01") as refused:
            client.send_proof("wrong" if role == "shut" else "pw").ready()
        errors.add((len(client.challenge), str(refused.value).replace(f'"{role}"', "")))
    with pytest.raises(Refused, match="28000.*not permitted to log in"):
        client_at_challenge(main, "shut").send_proof("pw").ready()
    assert len(errors) == 1 and starts(main) == before


def test_the_time_to_a_challenge_does_not_reveal_whether_a_role_exists(api, main):
    def seconds(role):
        began = time.monotonic()
        client_at_challenge(main, role).socket.close()
        return time.monotonic() - began

    # Other load only adds time, so the shortest time of each role approaches the work for it. The order is random,
    # because the proxy's threads take connections in turn, and one of them may be slower than the other.
    order = random.Random(1)
    for prepare in (lambda: main.sql("SELECT 1"), lambda: wait_for_idle_suspend(main)):
        prepare()
        times = {OWNER: [], "nobody": []}
        for _ in range(20):
            for role in order.sample(60 * list(times), 120):
                times[role].append(seconds(role))
            ratio = min(times[OWNER]) / min(times["nobody"])
            if 2 / 3 < ratio < 3 / 2:
                break
        assert 2 / 3 < ratio < 3 / 2, ratio


def test_a_remote_client_needs_tls(api, main):
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        if probe.connect_ex(("192.0.2.1", 9)) != 0:  # nothing is sent
            pytest.skip("this machine has no address but its loopback")
        own = probe.getsockname()[0]
    with pytest.raises(Refused, match="TLS is required"):
        client_at_challenge(main, source=own)
    assert Client(api.cluster.proxy_port, own).tls().begin_login(f"{OWNER}@{main.endpoint_id}").send_proof(main.password).ready()


def test_a_rotation_of_keys_leaves_the_api_and_a_suspended_endpoint_working(api, main):
    wait_for_idle_suspend(main)
    api.cluster.helium("auth", "rotate")
    child = main.child()
    assert main.sql("TABLE t") == child.sql("TABLE t") == 1
    api("DELETE", child.path)


def test_a_replication_connection_works_through_the_proxy(api, main):
    as_admin(main, "CREATE USER copier REPLICATION PASSWORD 'pw'")
    wait_for_idle_suspend(main)
    with main.connect(user="copier", password="pw", replication="true") as connection:
        assert connection.pgconn.exec_(b"IDENTIFY_SYSTEM").ntuples == 1


def test_a_role_change_applies_immediately_even_during_a_login(api, main):
    main.sql("SELECT 1")
    as_admin(main, """CREATE USER "a""';%I\\é" PASSWORD 'Ⅸ'; CREATE USER ann PASSWORD 'one'; CREATE USER bob PASSWORD 'bob'""")
    odd = "a\"';%I\\é"
    assert main.sql("SELECT user", user=odd, password="Ⅸ") == odd
    assert main.sql("SELECT user", user=odd, password=f"endpoint={main.endpoint_id};Ⅸ", host="localhost", channel_binding="disable") == odd
    for old, change, new in [("one", "ALTER USER ann PASSWORD 'two'", "two"), ("two", "DROP USER ann; ALTER USER bob RENAME TO ann", "bob")]:
        halfway = client_at_challenge(main, "ann")
        as_admin(main, change)
        with pytest.raises(Refused, match="28P01"):
            halfway.send_proof(old).ready()
        assert main.sql("SELECT 1", user="ann", password=new)

    wait_for_idle_suspend(main)  # its saved copy of the roles must not outlive the next start
    main.sql("ALTER USER ann PASSWORD 'three'", user="ann", password="bob")
    os.kill(agent := main.agent_pid(), signal.SIGKILL)
    wait_until(lambda: not pid_alive(agent))
    assert main.sql("SELECT 1", user="ann", password="three")
    as_admin(main, "ALTER USER ann CONNECTION LIMIT 0")
    with pytest.raises(Refused, match="53300.*for role"):
        client_at_challenge(main, "ann").send_proof("three").ready()


def test_only_allowed_addresses_can_connect(api, main):
    api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["127.0.1.0/24"]}}}})
    try:
        client_at_challenge(main, source="127.0.1.7").send_proof(main.password).ready()
        with pytest.raises(Refused, match="allowed_ips"):
            client_at_challenge(main)
        with pytest.raises(Refused, match="allowed_ips"):
            Client(api.cluster.proxy_port).begin_login(f"{OWNER}@{main.id}", options="neon_lsn:0/1")
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["127.0.1.0/24"], "protected_branches_only": True}}}})
        client_at_challenge(main).send_proof(main.password).ready()
        api("PATCH", main.path, {"branch": {"protected": True}})
        with pytest.raises(Refused, match="allowed_ips"):
            client_at_challenge(main)
    finally:
        api("PATCH", main.path, {"branch": {"protected": False}})
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": [], "protected_branches_only": False}}}})


def test_a_point_in_time_is_read_with_the_current_password(api, main):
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
            agent_http("PUT", each, "/v1/suspend_timeout", {"seconds": 0.04})
    wait_until(lambda: not any(each.exists() for each in computes), 120, "their removal")
    api("DELETE", branch.path)


def test_slow_logins_delay_no_others(api, main):
    main.sql("CREATE DATABASE locked")
    with main.connect() as holder, holder.transaction(force_rollback=True):
        holder.execute("ALTER DATABASE locked RENAME TO other")
        waiting = [Client(api.cluster.proxy_port).begin_login(f"{OWNER}@{main.endpoint_id}", "locked").send_proof(main.password) for _ in range(5)]
        wait_until(lambda: holder.execute("SELECT count(*) FROM pg_locks WHERE NOT granted").fetchone() == (5,), 25, "all five logins")
        assert main.sql("TABLE t") == 1
    for client in waiting:
        client.ready().socket.close()
    main.sql("DROP DATABASE locked WITH (FORCE)")


# --- restarts and failures

@pytest.mark.sanitized
def test_restarts_drop_no_session_and_only_the_right_key_cancels(api, main):
    cluster = api.cluster

    def cancel(key):
        assert Client(cluster.proxy_port).send(struct.pack("!II", 16, 80877102) + key).socket.recv(1) == b""

    def sleeper():
        return main.sql("SELECT max(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    client, first = client_at_challenge(main).send_proof(main.password).ready(), cluster.pid("proxy")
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
        lingering, draining = client_at_challenge(main).send_proof(main.password).ready(), cluster.pid("proxy")
        cluster.helium("proxy", "restart")
        wait_until(lambda: not pid_alive(draining), what="the drain timeout")
        with pytest.raises((Refused, ConnectionError)):
            lingering.query("TABLE t").value()


def test_without_the_control_plane_logins_and_suspends_work_and_wakes_wait(api, main):
    main.sql("SELECT 1")
    with daemons_down(api.cluster, "control"):
        agent = main.agent_pid()
        api.cluster.kill("proxy")
        api.cluster.helium("proxy", "start", env={"HELIUM_PROXY_WAIT_SECONDS": "180"})
        assert main.sql("TABLE t") == 1 and main.agent_pid() == agent
        wait_for_idle_suspend(main)
        waiter = client_at_challenge(main).send_proof(main.password)
    assert waiter.ready().query("TABLE t").value() == "1"


@pytest.mark.parametrize("victim", ["proxy", "control", "agent"])
def test_a_wake_survives_the_death_of(api, main, victim):
    wait_for_idle_suspend(main)
    before, waiter, ended = starts(main), client_at_challenge(main), main.agent_pid()

    def frozen_agent():
        with contextlib.suppress(OSError, ValueError):
            if (pid := main.agent_pid()) != ended and "compute_ctl" in pathlib.Path(f"/proc/{pid}/comm").read_text():
                os.kill(pid, signal.SIGSTOP)
                return pid

    waiter.send_proof(main.password)
    agent = wait_until(frozen_agent, 60, interval=0.001)
    was_in_time = starts(main) == before or (main.dir / "compute.log").read_text().rsplit("compute_ctl started")[-1].count("accepts") == 0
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
            wait_until(lambda: main.send_suspend_timeout(1) or main.agent("GET", "/v1/activity")["keeps_awake"] == ["client of the proxy"],
                       120, interval=0.02)
        finally:
            api.cluster.restart("proxy")
    wait_until(lambda: not pid_alive(agent) or main.send_suspend_timeout(1), 120, "sleep")


@pytest.mark.parametrize("daemons", [["pageserver"], ["sk1"]], ids=["pageserver", "safekeepers"])
def test_without_storage_a_wake_fails_and_a_waiting_client_is_served_later(api, main, daemons):
    wait_for_idle_suspend(main)
    with daemons_down(api.cluster, *daemons):
        with proxy_with(api.cluster, wait_seconds=1), pytest.raises(Refused, match="57P03.*did not start"):
            client_at_challenge(main).send_proof(main.password).ready()
        with proxy_with(api.cluster, wait_seconds=180):
            waiter = client_at_challenge(main).send_proof(main.password)
    assert waiter.ready().query("TABLE t").value() == "1"


# --- reporting

def test_usage_is_metered_dashboard_metrics_exist_and_no_password_leaks(api, main):
    cluster, label = api.cluster, f'endpoint="{main.endpoint_id}"'
    before = metric(cluster.proxy_port + 1, "helium_proxy_egress_bytes_total", label)
    main.sql("SELECT repeat('x', 100000)")
    assert 100_000 < metric(cluster.proxy_port + 1, "helium_proxy_egress_bytes_total", label) - before < 100_200
    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_compute_seconds_total", label) > 0)
    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_branch_logical_bytes", main.id) > 20e6, 120)
    assert psycopg_by_password(main, None, None) == 1

    wait_until(lambda: metric(cluster.api_port + 1, "helium_control_branch_wal_copies", main.id) == 1, 120)
    pages = "".join(pages_of_metrics(main))
    for query in dashboard_queries():
        for name in re.findall(r"\b(?:helium|pageserver|safekeeper)_\w+", query):
            assert re.search(rf"^{name}\b", pages, re.M), name
    processes = [pathlib.Path(f"/proc/{cluster.pid(daemon)}/{name}")
                 for daemon in ("control", "proxy", "storage_broker") for name in ("cmdline", "environ")]
    # only root can read the environment of a non-dumpable process
    readable = [path for path in processes if os.access(path, os.R_OK)]
    output = pages + "".join(path.read_text(errors="replace") for path in cluster.log_files() + readable)
    assert not [secret for secret in (main.password, api.key, "helium1_") if secret in output]


def pages_of_metrics(branch):
    cluster = branch.api.cluster
    return [http("GET", port, "/metrics") for port in [cluster.proxy_port + 1, cluster.api_port + 1, cluster.pageserver_http,
                                                       cluster.safekeeper_http, cluster.broker_http]] + [branch.agent("GET", "/metrics")]


def dashboard_queries():
    return [target["expr"] for panel in json.loads((ROOT / "docs/grafana_dashboard.json").read_text())["panels"] for target in panel["targets"]]


@pytest.mark.long
def test_promtool_finds_nothing(api, main, temp_dir):
    require_path("/usr/bin/promtool")
    main.sql("UPDATE t SET x = 1")
    checks = [subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True) for page in pages_of_metrics(main)]
    assert not any(each.returncode for each in checks), "".join(each.stderr for each in checks)
    rules = [{"record": f"r{number}", "expr": query.replace("$__rate_interval", "1m")} for number, query in enumerate(dashboard_queries())]
    (temp_dir / "rules").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    output_of("promtool", "check", "rules", temp_dir / "rules")
