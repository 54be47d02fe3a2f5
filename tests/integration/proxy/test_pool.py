"""Tests the transaction pool behind -pooler hosts (docs/guides/pooling.md)."""

import asyncio
import contextlib
import json
import os
import resource
import signal
import struct
import subprocess

import asyncpg
import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.control_plane import ControlPlaneCluster, as_admin, node_modules
from harness.proxy_support import Client, Refused, message, metric
from test_proxy import OWNER, ca, proxy_with, require_path, wait_for_idle_suspend

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]


def pooled(branch, **options):
    return psycopg.connect(branch.pooled_uri(), autocommit=True, **options)


def raw_pooled(branch, suffix="-pooler"):
    return Client(branch.api.cluster.proxy_port).begin_login(f"{OWNER}@{branch.endpoint_id}{suffix}").send_proof(branch.password).ready()


def value(connection, sql):
    return connection.execute(sql).fetchone()[0]


def pool_metric(branch, name):
    return metric(branch.api.cluster.proxy_port + 1, f"helium_proxy_pool_{name}", branch.endpoint_id)


def cancel(branch, client):
    assert Client(branch.api.cluster.proxy_port).send(struct.pack("!II", 16, 80877102) + client.key).socket.recv(1) == b""


@pytest.mark.sanitized
def test_no_state_reaches_the_next_client_even_if_a_function_creates_it(api, main):
    main.sql("CREATE SEQUENCE numbers")
    as_admin(main, f"CREATE ROLE other; GRANT other TO {OWNER}")
    state = """SELECT pg_backend_pid(), user, current_setting('work_mem'), current_setting('TimeZone'), current_setting('application_name'),
                      coalesce(current_setting('app.tenant', true), ''), to_regclass('scratch'), ARRAY(SELECT pg_listening_channels()),
                      ARRAY(SELECT name FROM pg_cursors), ARRAY(SELECT name FROM pg_prepared_statements WHERE from_sql),
                      ARRAY(SELECT objid FROM pg_locks WHERE locktype = 'advisory')"""
    with proxy_with(api.cluster, pool_size=1, threads=3), pooled(main, application_name="first") as first, \
            pooled(main, application_name="second") as second:
        before = second.execute(state).fetchone()
        first.execute("PREPARE secret AS SELECT 1")
        first.execute("""DO $$ BEGIN
            PERFORM set_config('work_mem', '77MB', false), set_config('app.tenant', '7', false), pg_advisory_lock(7), nextval('numbers');
            CREATE TEMP TABLE scratch (); LISTEN events; EXECUTE 'DECLARE held CURSOR WITH HOLD FOR SELECT 1';
            SET TimeZone = 'Asia/Tokyo'; SET ROLE other; END $$""")
        assert [changed for old, changed in zip(before, first.execute(state).fetchone()) if old == changed] == [before[0]]
        first.execute("DEALLOCATE secret; SELECT pg_advisory_unlock(7); DISCARD TEMP; UNLISTEN events; CLOSE held")
        assert second.execute(state).fetchone() == before
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState):
            second.execute("SELECT lastval()")
        assert first.execute(state).fetchone() == (before[0], "other", "77MB", "Asia/Tokyo", "first", "7", *before[6:])

        # A literal in a prepared statement depends on the time zone in which the statement is parsed.
        epoch = "SELECT extract(epoch FROM timestamptz '1970-01-02')::int"
        for _ in range(2):
            assert [each.execute(epoch, prepare=True).fetchone()[0] for each in (first, second)] == [54_000, 86_400]

        first.execute("SELECT pg_advisory_lock(8)")
        first.close()
        wait_until(lambda: main.sql("SELECT pg_try_advisory_lock(8)"), what="the release of the lock")
        abandoned = raw_pooled(main).query("BEGIN; DELETE FROM t; SELECT 1")
        abandoned.value()
        abandoned.socket.close()
        assert value(second, "TABLE t") == 1


# Each has a statement that creates session state, a query for it, and a statement that removes it.
PINNING_STATE = [
    ("PERFORM pg_try_advisory_lock(1)", "SELECT FROM pg_locks WHERE locktype = 'advisory'", "SELECT pg_advisory_unlock(1)"),
    ("BEGIN PERFORM pg_advisory_lock_shared(1, 2), 1 / (random() * 0)::int; EXCEPTION WHEN division_by_zero THEN END",
     "SELECT FROM pg_locks WHERE locktype = 'advisory'", "SELECT pg_advisory_unlock_all()"),
    ("LISTEN events", "SELECT pg_listening_channels()", "UNLISTEN events"),
    ("CREATE TEMP TABLE scratch AS SELECT 1", "TABLE scratch", "DROP TABLE scratch"),
    ("CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1", "SELECT pg_temp.f()", "DISCARD ALL"),
    ("EXECUTE 'DECLARE held CURSOR WITH HOLD FOR SELECT 1'", "FETCH held", "CLOSE held"),
    ("EXECUTE 'PREPARE one AS SELECT 1'", "EXECUTE one", "DEALLOCATE one"),
    ("PERFORM set_config('app.big', repeat('x', 9000), false)", "SELECT WHERE length(current_setting('app.big')) = 9000", "RESET app.big"),
]


def test_session_state_stays_with_its_client(api):
    check_session_state(api, api.project())


@pytest.mark.long
def test_every_version_reports_session_state(make_cluster_of):
    api = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api
    for directory in sorted(PG_DISTRIB_DIR.glob("v[0-9][0-9]")):
        check_session_state(api, api.project(pg_version=int(directory.name[1:])))


def test_a_backend_with_a_temporary_slot_passes_to_no_other_client(api):
    branch = api.project(settings={"enable_logical_replication": True})
    slots = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'mine'"
    with pooled(branch) as first, pooled(branch) as second:
        first.execute("SELECT pg_create_logical_replication_slot('mine', 'test_decoding', temporary => true)")
        backend = value(first, "SELECT pg_backend_pid()")
        assert value(second, "SELECT pg_backend_pid()") != backend
        assert value(second, slots) == 1
        first.close()
        wait_until(lambda: value(second, slots) == 0, what="the end of the slot's backend")


def check_session_state(api, branch):
    as_admin(branch, f"CREATE ROLE clerk; GRANT clerk TO {OWNER}")
    settings = "SELECT user::text, current_setting('work_mem'), current_setting('search_path'), coalesce(current_setting('app.tenant', true), '')"
    with proxy_with(api.cluster, pool_size=1), pooled(branch, prepare_threshold=None) as client, pooled(branch) as watcher:
        other = raw_pooled(branch)
        for create, use, remove in PINNING_STATE:
            client.execute(f"DO $$ BEGIN {create}; END $$")
            other.query("SELECT 1")
            wait_until(lambda: pool_metric(branch, "waiting_clients") == 1, what=f"a wait after {create}", interval=0.01)
            assert len(client.execute(use).fetchall()) == 1
            client.execute(remove)
            assert other.value() == "1"

        # Settings move with their client, and state that ends with its transaction does not pin it.
        defaults = watcher.execute(settings).fetchone()
        client.execute("""BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT pg_advisory_xact_lock(1); CREATE TEMP TABLE brief () ON COMMIT DROP;
            DECLARE brief CURSOR FOR SELECT 1; SET work_mem = '77MB'; SET search_path = "a b", public; SET LOCAL app.other = 1;
            SELECT set_config('app.tenant', 'o''k = 100% é\\', false); SET ROLE clerk; COMMIT""")
        client.execute("BEGIN; SET work_mem = '1MB'; ROLLBACK")
        assert watcher.execute(settings).fetchone() == defaults
        assert client.execute(settings).fetchone() == ("clerk", "77MB", '"a b", public', "o'k = 100% é\\")

        # A suspend ends a pinned client with an error, and keeps the settings of any other.
        other.query("LISTEN events").read_until(b"Z")
        branch.sql("NOTIFY events, 'hello'")
        assert b"hello" in other.read_until(b"A")
        wait_for_idle_suspend(branch)
        with pytest.raises(Refused, match="57P01"):
            other.value()
        assert client.execute(settings).fetchone()[:2] == ("clerk", "77MB")
        assert value(watcher, "SELECT 1") == 1
        as_admin(branch, f"REVOKE clerk FROM {OWNER}")
        with pytest.raises(psycopg.Error, match="could not restore the session's settings"):
            client.execute("SELECT 1")
    api("DELETE", branch.project)


def test_no_client_changes_what_another_runs(api, main):
    epoch = "SELECT extract(epoch FROM timestamptz '1970-01-02')::int"
    main.sql(f"CREATE FUNCTION epoch() RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN ({epoch}); END $$")
    with proxy_with(api.cluster, pool_size=1), pooled(main) as victim, pooled(main) as attacker:
        assert victim.execute(epoch, prepare=True).fetchone() == (86_400,)
        name = value(victim, "SELECT name FROM pg_prepared_statements")
        assert value(attacker, "SELECT name FROM pg_prepared_statements") == name  # Clients share it while that is safe.
        closer = raw_pooled(main).send(message(b"C", b"S%s\0" % name.encode()) + message(b"S", b""))
        closer.read_until(b"Z")
        assert victim.execute(epoch, prepare=True).fetchone() == (86_400,)
        with attacker.transaction():
            attacker.execute("SET LOCAL TimeZone = 'Asia/Tokyo'")
            assert attacker.execute(epoch, prepare=True).fetchone()[0] == value(attacker, "SELECT epoch()") == 54_000
        assert victim.execute(epoch, prepare=True).fetchone()[0] == value(victim, "SELECT epoch()") == 86_400
        predicted = attacker.execute("SELECT setseed(0), random(), setseed(0)").fetchone()[1]
        assert value(victim, "SELECT random()") != predicted
        attacker.execute(f"DO $$ BEGIN DEALLOCATE ALL; EXECUTE 'PREPARE {name} AS SELECT 666'; END $$")
        attacker.close()
        assert victim.execute(epoch, prepare=True).fetchone() == (86_400,)


def test_clients_wait_in_line_and_can_cancel_only_their_own_request(api, main):
    with proxy_with(api.cluster, pool_size=1, threads=3):
        holder = raw_pooled(main).query("SELECT pg_sleep(600)")
        wait_until(lambda: main.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        idle, canceled, waiter = (raw_pooled(main) for _ in range(3))  # a login needs no free connection
        for client in (canceled, waiter):
            client.query("TABLE t")
        wait_until(lambda: pool_metric(main, "waiting_clients") == 2)
        for client in (idle, canceled):
            cancel(main, client)
        with pytest.raises(Refused, match="57014"):
            canceled.value()
        assert main.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == 1
        cancel(main, holder)
        with pytest.raises(Refused, match="57014"):
            holder.value()
        assert waiter.value() == "1" and [each.query("TABLE t").value() for each in (holder, canceled, idle)] == ["1"] * 3

    with proxy_with(api.cluster, pool_size=1, pool_wait_seconds=2):
        with wait_until(lambda: try_to_connect(main)) as holder, pooled(main) as waiter:
            with holder.transaction(), pytest.raises(psycopg.errors.TooManyConnections):
                waiter.execute("SELECT %s", [1])
            assert value(waiter, "TABLE t") == 1


def test_the_endpoints_of_a_project_share_its_memory_for_prepared_statements(api, main):
    def statements_that_fit(connection):
        """Prepares statements of 300 kB until one is refused."""
        for number in range(20):
            result = connection.pgconn.prepare(b"s%d" % number, b"SELECT %d --" % number + b"x" * 300_000)
            if result.status != psycopg.pq.ExecStatus.COMMAND_OK:
                assert result.error_field(psycopg.pq.DiagnosticField.SQLSTATE) == b"54000"
                return number

    branches = main, main.child(), main.child(), api.project()
    with proxy_with(api.cluster, statement_megabytes=8), contextlib.ExitStack() as stack:
        first, _, third, _ = connections = [stack.enter_context(pooled(branch)) for branch in branches]
        assert [statements_that_fit(each) for each in connections] == [3, 3, 2, 3]
        assert value(third, "TABLE t") == 1
        for connection in first, third:
            connection.execute("DEALLOCATE ALL")
        assert statements_that_fit(third) == 3


def test_a_project_has_a_share_of_the_sessions_and_of_the_memory_for_messages(api, main):
    child, neighbor = main.child(), api.project()
    with proxy_with(api.cluster, sessions=4, statement_megabytes=4):
        first, second = raw_pooled(main), raw_pooled(child)
        with pytest.raises(Refused, match="its share of the proxy"):
            raw_pooled(main, suffix="")
        assert raw_pooled(neighbor).query("SELECT 1").value() == "1"
        with pytest.raises((Refused, ConnectionError)):  # the pool must have all of a Parse message before it can send it on
            first.send(b"P" + struct.pack("!I", 4_000_000) + bytes(3_000_000)).value()
        assert second.query("TABLE t").value() == "1" and wait_until(lambda: try_to_connect(main))


def test_an_endpoint_gets_half_of_its_projects_memory_for_messages(api, main):
    """The project may use 2 MB. The message needs more than 1 MB, and less than 2 MB."""
    with proxy_with(api.cluster, statement_megabytes=8):
        client = raw_pooled(main)
        with contextlib.suppress(ConnectionError):  # The proxy may refuse the message before all of it is sent.
            client.send(b"P" + struct.pack("!I", 4_000_000) + bytes(1_500_000))
        with pytest.raises(Refused, match="large messages of this endpoint"):
            client.value()


def try_to_connect(branch):
    with contextlib.suppress(psycopg.OperationalError):
        return pooled(branch)


def test_thousands_of_clients_share_fifty_backends(api, main, size):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with proxy_with(api.cluster, pool_size=50, threads=3, pool_wait_seconds=600):
        gate = raw_pooled(main, suffix="").query("BEGIN; LOCK t; SELECT 1")  # psycopg cannot use so many descriptors
        gate.value()
        with contextlib.ExitStack() as sockets:
            crowd = [raw_pooled(main) for _ in range(size(300, 5000))]
            for client in [gate, *crowd]:
                sockets.enter_context(client.socket)
            for number, client in enumerate(crowd):
                client.query(f"SELECT {number} || ' ' || pg_backend_pid() FROM t")
            # The queue also passes through its final length while it grows, before all backends are open.
            blocked = "SELECT count(*) FROM pg_locks WHERE relation = 't'::regclass AND NOT granted"
            wait_until(lambda: gate.query(blocked).value() == "50", 180)
            wait_until(lambda: pool_metric(main, "waiting_clients") == len(crowd) - 50, 180)
            gate.query("COMMIT")
            numbers, backends = zip(*(client.value().split() for client in crowd))
    assert list(map(int, numbers)) == list(range(len(crowd))) and len(set(backends)) == 50


@pytest.mark.long
@pytest.mark.sanitized
def test_the_pool_leaves_connections_for_others_and_shares_its_own_between_databases(api, main):
    branch = main.child()
    api("PATCH", branch.endpoint, {"endpoint": {"settings": {"pg_settings": {"max_connections": "12"}}}})
    api("POST", branch.endpoint + "/restart")
    branch.sql("CREATE DATABASE second")
    crowd = [raw_pooled(branch) for _ in range(10)]
    with branch.connect() as gate, gate.transaction():
        gate.execute("LOCK t")
        for client in crowd:
            client.query("TABLE t")
        wait_until(lambda: pool_metric(branch, "waiting_clients") == 3 and pool_metric(branch, "connections") == 7)
    assert {client.value() for client in crowd} == {"1"}
    with pooled(branch, dbname="second") as other, contextlib.ExitStack() as direct:
        assert value(other, "SELECT current_database()") == "second"
        for _ in range(6):  # idle connections of the pool give way
            direct.enter_context(branch.connect())
    api("DELETE", branch.path)


def test_a_pooled_login_gets_the_checks_of_any_other(api, main):
    branch = main.child()
    as_admin(branch, "CREATE USER ann PASSWORD 'one'")
    with pooled(branch, user="ann", password="one"):
        for change, password, reason in [("PASSWORD 'two'", "one", "password authentication"), ("NOLOGIN", "two", "not permitted")]:
            as_admin(branch, f"ALTER USER ann {change}")
            with pytest.raises(psycopg.OperationalError, match=reason):
                pooled(branch, user="ann", password=password)
    for options, reason in [({"dbname": "none"}, "does not exist"), ({"options": "-c work_mem=x"}, "invalid value")]:
        with pytest.raises(psycopg.OperationalError, match=reason):
            pooled(branch, **options)

    with pooled(branch) as connection:
        api("POST", branch.path + "/restore", {"source_branch_id": main.id})
        with pytest.raises(psycopg.OperationalError, match="reset or restored"):
            connection.execute("TABLE t")
    assert api("GET", branch.endpoint)["endpoint"]["pooler_enabled"]
    api("DELETE", branch.path)


# --- stock drivers: each is a context manager for a function that runs one prepared statement

STATEMENT = "SELECT x + $1::int AS sum FROM t"


@contextlib.contextmanager
def with_psycopg(branch, _):
    with pooled(branch) as connection:
        yield lambda number: connection.execute(STATEMENT.replace("$1", "%s"), [number], prepare=True).fetchone()[0]


@contextlib.contextmanager
def with_asyncpg(branch, _):
    with asyncio.Runner() as runner:
        connection = runner.run(asyncpg.connect(host="127.0.0.1", port=branch.api.cluster.proxy_port, password=branch.password,
                                                user=f"{OWNER}@{branch.endpoint_id}-pooler", database="neondb", ssl="require"))
        yield lambda number: runner.run(connection.fetchval(STATEMENT, number))
        runner.run(connection.close())


@contextlib.contextmanager
def line_by_line(*command, **environment):
    with subprocess.Popen(command, env=os.environ | environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        def run(number):
            print(number, file=process.stdin, flush=True)
            return int(process.stdout.readline())
        try:
            yield run
        finally:
            process.kill()


def in_node(branch, program):
    options = {"host": "127.0.0.1", "port": branch.api.cluster.proxy_port, "user": OWNER, "password": branch.password, "database": "neondb",
               "ssl": {"ca": ca(branch).read_text(), "servername": f"{branch.endpoint_id}-pooler.helium.localhost"}}
    return line_by_line("node", "-e", f"""(async (o, text) => {{ {program}
        for await (const line of require('readline').createInterface(process.stdin)) console.log(String(await run(line)));
        }})({json.dumps(options)}, {json.dumps(STATEMENT)})""", NODE_PATH=str(node_modules()))


def with_node_postgres(branch, _):
    return in_node(branch, """const c = new (require('pg').Client)(o); await c.connect();
                              const run = async n => (await c.query({name: 'sum', text, values: [n]})).rows[0].sum;""")


def with_postgres_js(branch, _):
    return in_node(branch, """const sql = (await import(require.resolve('postgres'))).default({...o, max: 1, onclose: () => process.exit(1)});
                              const run = async n => (await sql.unsafe(text, [n], {prepare: true}))[0].sum;""")


def with_jdbc(branch, directory):
    (directory / "Sum.java").write_text("""class Sum { public static void main(String[] a) throws Exception {
        var statement = java.sql.DriverManager.getConnection(a[0], a[1], a[2]).prepareStatement(a[3]);
        for (var lines = new java.util.Scanner(System.in); lines.hasNextInt();) {
            statement.setInt(1, lines.nextInt());
            var rows = statement.executeQuery(); rows.next(); System.out.println(rows.getInt(1)); } } }""")
    return line_by_line("java", "-cp", require_path("/usr/share/java/postgresql.jar"), directory / "Sum.java",
                        f"jdbc:postgresql://127.0.0.1:{branch.api.cluster.proxy_port}/neondb?sslmode=require&prepareThreshold=1",
                        f"{OWNER}@{branch.endpoint_id}-pooler", branch.password, STATEMENT.replace("$1", "?"))


@pytest.mark.parametrize("drivers", [pytest.param([with_psycopg, with_asyncpg, with_node_postgres, with_postgres_js], id="daily"),
                                     pytest.param([with_jdbc], id="jdbc", marks=pytest.mark.long)])
def test_prepared_statements_outlive_a_suspend_a_restart_and_a_crash(api, main, temp_dir, drivers):
    def kill():
        with contextlib.closing(pooled(main)) as interrupted:
            interrupted.execute("BEGIN; INSERT INTO t VALUES (2)")
            os.kill(main.agent_pid(), signal.SIGKILL)
            wait_until(lambda: pool_metric(main, "connections") == 0, 120)
            with pytest.raises(psycopg.OperationalError):
                interrupted.execute("COMMIT")

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(driver(main, temp_dir)) for driver in drivers]
        for disturb in [lambda: None, lambda: wait_for_idle_suspend(main), lambda: api("POST", main.endpoint + "/restart"), kill]:
            disturb()
            for number in range(3):
                assert [run(number) for run in clients] == [number + 1] * len(clients)
        with pooled(main) as observer:
            assert value(observer, "SELECT count(*) FROM t") == 1
