"""Tests the console's files, SQL tickets, and the routes behind the console's screens."""

import datetime
import gzip
import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.cluster import BIN, parse_lsn, wait_until
from harness.console import Console, operator_console
from harness.proxy_support import Refused

pytestmark = pytest.mark.own_cluster


@pytest.fixture(scope="module")
def console(api):
    return operator_console(api.cluster)


def test_the_files_are_served_with_a_strict_policy(api):
    browser = Console(api.cluster)
    response, page = browser.fetch("GET", "/projects/some/view")
    assert response.status == 200 and "script-src 'self';" in response.getheader("Content-Security-Policy")
    response, script = browser.fetch("GET", path := re.search(r'src="(/assets/.*?\.js)"', page.decode())[1])
    assert "javascript" in response.getheader("Content-Type") and response.getheader("Content-Encoding") == "gzip"
    assert gzip.decompress(script) == (BIN.parent / "console" / path[1:]).read_bytes()
    assert [browser.fetch("GET", f"/assets/{each}")[0].status for each in ("%2E%2E/config.json", "..%2Findex.html", "none.js")] == [400, 404, 404]
    assert browser.fetch("GET", "/", headers={"Host": "rebound.example.com"})[0].status in (404, 421)


def test_a_ticket_works_once_and_asks_for_a_password_that_is_not_stored(console, main):
    ticket = console.ticket(main.path)
    assert main.password not in json.dumps(ticket)
    assert console.open_sql(ticket).query("SELECT current_user").value() == "neondb_owner"
    with pytest.raises(Refused, match="28000"):
        console.open_sql(ticket)
    path = main.path + "/sql_tickets"
    console.expect_error(400, "POST", path, {"role_name": "cloud_admin", "database_name": "postgres", "password": "x"})

    assert "password" not in console("POST", main.path + "/roles", {"role": {"name": "app"}})["role"]
    assert console("POST", main.path + "/roles/app/reset_password?show_password=true")["role"]["password"]
    console.sql(main.path, "ALTER ROLE app PASSWORD 'set by SQL'; SELECT 1", role_name="app")
    console.expect_error(412, "POST", path, {"role_name": "app", "database_name": "neondb"})
    assert console.sql(main.path, "SELECT current_user", role_name="app", password="set by SQL") == "app"


def test_the_history_leads_to_the_state_before_a_write(api, console):
    branch = api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    before = branch.sql("SELECT clock_timestamp()").astimezone(datetime.timezone.utc) + datetime.timedelta(milliseconds=1)
    branch.sql("SELECT pg_sleep(0.01)")
    branch.sql("INSERT INTO t SELECT generate_series(2, 20000)")
    end = parse_lsn(str(branch.sql("SELECT pg_current_wal_flush_lsn()")))
    wait_until(lambda: parse_lsn(console("GET", branch.path + "/history?buckets=1")["last_lsn"]) >= end, 180)
    stamp = before.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    buckets = console("GET", f"{branch.path}/history?from={stamp}&buckets=10")["buckets"]
    assert len(buckets) == 10 and max(each["wal_bytes"] for each in buckets) > 1_000_000
    earlier = console("GET", f"{branch.path}/history?to={stamp}")
    assert earlier["from"] == earlier["retained_from"]
    assert console.sql(branch.path, "SELECT count(*) FROM t", lsn=earlier["buckets"][-1]["lsn"]) == "1"
    child = branch.child(endpoint=False, parent_timestamp=stamp)
    assert child.get()["parent_timestamp"] == stamp[:23] + "Z"
    api("DELETE", child.path)
    sizes = console("GET", branch.project + "/storage")["branches"]
    assert [each["kind"] for each in sizes] == ["branch", "deleted"] and sizes[0]["logical_bytes"] > 20_000_000


def test_monitoring_shows_locks_and_queries_and_keeps_nothing_awake(api, console):
    branch = api.project()
    branch.sql("CREATE TABLE t (x int)")
    assert console("GET", branch.endpoint + "/slow_queries")["state"] == "disabled"
    console("POST", branch.endpoint + "/slow_queries/enable")
    with branch.connect() as holder:
        holder.execute("BEGIN; LOCK t; ALTER ROLE CURRENT_USER PASSWORD 'never shown'")
        waiter = console.open_sql(console.ticket(branch.path)).query("SELECT count(*) FROM t")
        (blocked,) = wait_until(lambda: [each for each in console("GET", branch.endpoint + "/sessions")["sessions"] if each["blocked_by"]], 180)
        assert (blocked["blocked_by"], blocked["query"]) == ([holder.info.backend_pid], "SELECT count(*) FROM t")
        sessions = console("GET", branch.endpoint + "/sessions")
        assert not sessions["locks"][0]["granted"]
        assert "BEGIN; LOCK t; ALTER ROLE CURRENT_USER PASSWORD [hidden]" in [each["query"] for each in sessions["sessions"]]
        wait_until(lambda: console("GET", branch.endpoint + "/metrics")["series"]["connections"][-1:] == [2], 180, interval=0.5)
        holder.execute("ROLLBACK")
    assert waiter.value() == "0"
    queries = console("GET", branch.endpoint + "/slow_queries")["queries"]
    assert "SELECT count(*) FROM t" in [each["query"] for each in queries] and {each["role"] for each in queries} == {"neondb_owner"}
    assert "ALTER ROLE CURRENT_USER PASSWORD" in json.dumps(queries) and "never shown" not in json.dumps(queries)

    def poll_every_screen():
        for path in ("/metrics", "/sessions", "/slow_queries", ""):
            assert console.send("GET", branch.endpoint + path)[0] in (200, 503)
        for path in ("/history", "/sql_access", "/roles", "/databases", ""):
            console("GET", branch.path + path)
        for path in (branch.project + "/storage", "/cluster"):
            console("GET", path)
        return branch.state()

    api("PATCH", branch.endpoint, {"endpoint": {"suspend_timeout_seconds": 1}})
    wait_until(lambda: poll_every_screen() == "idle", 180, "the suspension")
    assert poll_every_screen() == "idle" and console("GET", branch.endpoint + "/sessions")["state"] == "asleep"
    cluster = console("GET", "/cluster")
    assert all(each["is_up"] for each in cluster["daemons"]) and len(cluster["daemons"]) == 6 and cluster["operations"]
    assert cluster["recovery_point"]["state_lag_seconds"] is not None


def test_the_editor_role_opens_a_project_of_the_command_line(api, console):
    cluster = api.cluster
    cluster.tenant_id = re.search("[0-9a-f]{32}", cluster.helium("tenant", "create", "--set-default"))[0]
    cluster.endpoint().sql("CREATE TABLE orders (id serial); CREATE EXTENSION pg_stat_statements")
    (branch,) = console("GET", f"/projects/{cluster.tenant_id}/branches")["branches"]
    path = f"/projects/{cluster.tenant_id}/branches/{branch['id']}"
    assert console("GET", path + "/sql_access")["default_role"] is None
    for _ in range(2):
        console("POST", path + "/editor_role", {})
    access = console("GET", path + "/sql_access")
    login = {"role_name": access["default_role"], "database_name": access["default_database"]}
    assert console.sql(path, "CREATE TABLE own (); INSERT INTO orders DEFAULT VALUES RETURNING id", **login) == "1"
    for statement in ("SELECT rolpassword FROM pg_authid", "CREATE TABLE public.planted ()", "COPY own FROM PROGRAM 'true'"):
        with pytest.raises(Refused, match="42501"):
            console.sql(path, statement + "; SELECT 1", **login)
    assert console.sql(path, "SELECT has_table_privilege('pg_stat_statements', 'UPDATE')", **login) == "f"


def saved_query(**fields):
    return {"saved_query": fields}


def test_one_of_several_concurrent_edits_of_a_saved_query_wins(api, console, main):
    path = main.project + "/saved_queries"
    member = console.invite("analyst@example.com", "member")
    query = member("POST", path, saved_query(name="Größe", sql="SELECT 'private'"))["saved_query"]
    assert query["updated_by"] == "analyst@example.com" and api("GET", path)["saved_queries"] == [query]
    assert "private" not in json.dumps(console("GET", "/audit_log"))
    api.cluster.key("query-reader", "--read-only").expect_error(403, "GET", path)
    one = f"{path}/{query['id']}"
    elsewhere = one.replace(main.project_id, api.project().project_id)
    for method in ("GET", "PATCH", "DELETE"):
        api.expect_error(404, method, elsewhere, saved_query(version=1) if method == "PATCH" else None)
    for control in "\u061c\u200f\u202a\u202e\u2066\u2069":
        assert f"U+{ord(control):04X}" in api.expect_error(400, "PATCH", one, saved_query(sql=f"SELECT /*{control}*/", version=1))
        api.expect_error(400, "POST", path, saved_query(name=f"a{control}", sql="SELECT"))
    assert "version is required" in api.expect_error(400, "PATCH", one, saved_query(sql="SELECT"))

    with ThreadPoolExecutor(8) as pool:
        edits = list(pool.map(lambda n: api.send("PATCH", one, saved_query(sql=f"SELECT {n}", version=1))[0], range(8)))
        creations = list(pool.map(lambda _: api.send("POST", path, saved_query(name="same", sql="SELECT"))[0], range(8)))
    assert sorted(edits) == [200] + 7 * [409] and sorted(creations) == [201] + 7 * [409]
    assert member("GET", one)["saved_query"]["sql"] == f"SELECT {edits.index(200)}"
    assert member("GET", one)["saved_query"]["updated_by"] == "API key 'tests'"
    assert "already has" in api.expect_error(409, "PATCH", one, saved_query(name="same", version=2))
    member.expect_error(409, "DELETE", one + "?version=1")
    member("DELETE", one + "?version=2")
    assert [each["name"] for each in api("GET", path)["saved_queries"]] == ["same"]


@pytest.mark.long
def test_saved_queries_have_limits(api):
    path = api.project().project + "/saved_queries"
    for name, sql in (("", "SELECT"), ("a\nb", "SELECT"), ("x" * 257, "SELECT"), ("a", ""), ("a", "x" * 30_001), ("a", 1)):
        api.expect_error(400, "POST", path, saved_query(name=name, sql=sql))
    for n in range(200):
        last = api("POST", path, saved_query(name=str(n), sql='"' * 30_000 if n < 16 else "x"))["saved_query"]
    api.expect_error(422, "POST", path, saved_query(name="more", sql="x"))
    free = 500_000 - 16 * 30_000 - 183
    api.expect_error(422, "PATCH", f"{path}/{last['id']}", saved_query(sql="x" * (free + 1), version=1))
    api("PATCH", f"{path}/{last['id']}", saved_query(sql="x" * free, version=1))
