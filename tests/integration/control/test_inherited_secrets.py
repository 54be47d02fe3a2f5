"""Goal: whoever may only copy a branch gets none of the secrets with which it logs in to other servers.
Method: every such secret contains one marker, and each way to the copy's data and to its past is searched for it.
"""

import contextlib
import json
import subprocess
import urllib.error
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.cluster import PG_BIN, PG_DISTRIB_DIR, PG_VERSION, http, wait_until
from harness.console import operator_console
from harness.control_plane import Branch, ControlPlaneCluster, as_admin
from harness.isolation_modes import api_of_each_mode  # noqa: F401
from harness.leaked_verifiers import VERIFIERS, current_wal_segment, leaked_secrets
from harness.proxy_support import Refused
from harness.sandboxes import suspending_new_endpoints

MARKER = "s3cr3t"
# ANALYZE stores values only if a column has at least two.
FOREIGN_OBJECTS = f"""
CREATE FOREIGN DATA WRAPPER wrapper OPTIONS (api_key '{MARKER}', level '1');
CREATE SERVER first FOREIGN DATA WRAPPER wrapper OPTIONS (host 'one', "Access_Token" '{MARKER}', keepalives '1');
CREATE SERVER second FOREIGN DATA WRAPPER wrapper OPTIONS (url 'mysql://app:{MARKER}@two', dsn 'UID=app;PWD={MARKER}');
CREATE USER MAPPING FOR neondb_owner SERVER first OPTIONS (user 'app', password '{MARKER}1', password_required 'false');
CREATE USER MAPPING FOR PUBLIC SERVER second OPTIONS (anything '{MARKER}2');
CREATE FOREIGN TABLE remote (x int) SERVER first OPTIONS (table_name 'orders', secret_id '{MARKER}');
ANALYZE pg_user_mapping, pg_foreign_server, pg_subscription, pg_db_role_setting, pg_authid;
"""
SHARED_OBJECTS = [
    f"CREATE SUBSCRIPTION a CONNECTION 'host=one password={MARKER}1' PUBLICATION p WITH (connect = false)",
    f"CREATE SUBSCRIPTION b CONNECTION 'postgresql://app:{MARKER}2@two' PUBLICATION p WITH (connect = false)",
    f"ALTER DATABASE neondb SET app.jwt_secret = '{MARKER}'; ALTER DATABASE neondb SET app.mode = 'shop'",
    f"ALTER ROLE neondb_owner IN DATABASE neondb SET app.db_pass = '{MARKER}'",
    "CREATE DATABASE sealed OWNER neondb_owner",
]
CATALOGS = ["pg_subscription", "pg_user_mapping", "pg_foreign_data_wrapper", "pg_foreign_server", "pg_foreign_table",
            "pg_db_role_setting", "pg_statistic"]
# Lists the catalogs that have the marker.
LEAKS = "SELECT concat_ws(' ', " + ", ".join(f"(SELECT '{each}' FROM {each} x WHERE x::text ~ '{MARKER}' LIMIT 1)" for each in CATALOGS) + ")"


def files_with_secrets(admin):
    """Lists the catalogs that have the marker anywhere in their pages."""
    admin.execute("CREATE EXTENSION IF NOT EXISTS pageinspect")
    search = """SELECT FROM generate_series(0, pg_relation_size(%(name)s::text::regclass) / 8192 - 1) page
                WHERE position(%(marker)s IN get_raw_page(%(name)s::text, page::int)) > 0"""
    return [each for each in CATALOGS if admin.execute(search, {"name": each, "marker": MARKER.encode()}).rowcount]


def create_production(api, **options):
    branch = api.project(**options)
    branch.sql("CREATE TABLE t (x int PRIMARY KEY); INSERT INTO t VALUES (1)")
    for statement in SHARED_OBJECTS:
        as_admin(branch, statement)
    for database in ("neondb", "sealed"):
        with branch.admin(database) as admin:
            admin.execute(FOREIGN_OBJECTS)
    branch.sql("ALTER DATABASE sealed ALLOW_CONNECTIONS false")
    assert branch.sql(LEAKS).split() == CATALOGS
    api("PATCH", branch.path, {"branch": {"protected": True}})
    branch.project_key = api.cluster.key("ci", "--project", branch.project_id)
    return branch


@pytest.fixture(autouse=True)
def freed_capacity(request):
    """Only the isolated cluster limits its endpoints."""
    is_isolated = "[isolated]" in request.node.name
    with suspending_new_endpoints(request.getfixturevalue("api_of_each_mode")) if is_isolated else contextlib.nullcontext():
        yield


@pytest.fixture(scope="module")
def production(api_of_each_mode):  # noqa: F811
    return create_production(api_of_each_mode)


@pytest.fixture(scope="module")
def copyable(api_of_each_mode):  # noqa: F811
    """Like `production`, but with only such objects as a schema-only or anonymized branch can have."""
    api, branch = api_of_each_mode, api_of_each_mode.project()
    branch.sql(f"""CREATE TABLE t AS SELECT 1 AS x; CREATE EXTENSION postgres_fdw;
                   CREATE SERVER first FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host 'one', dbname 'password={MARKER}');
                   CREATE USER MAPPING FOR neondb_owner SERVER first OPTIONS (password '{MARKER}')""")
    api("PATCH", branch.path, {"branch": {"protected": True}})
    branch.project_key = api.cluster.key("ci", "--project", branch.project_id)
    return branch


def copy_with(key, parent, endpoint=True, **options):
    return Branch(key, key("POST", parent.project + "/branches", parent.branch_request(endpoint, **options)))


def test_neither_a_copy_nor_its_past_has_the_secrets(production):
    api, key = production.api, production.project_key
    console, copy = operator_console(api.cluster), copy_with(key, production, endpoint=False)
    start = copy.get()["parent_lsn"]
    assert "no read-write endpoint" in key.expect_error(422, "GET", f"{copy.path}/schema?db_name=neondb&lsn={start}")

    # The past is requested before anything else has connected.
    primary = key("POST", copy.project + "/endpoints", {"endpoint": {"branch_id": copy.id, "type": "read_write"}})["endpoint"]
    copy = Branch(key, {"branch": copy.get(), "endpoints": [primary]})
    schema = key("GET", f"{copy.path}/schema?db_name=neondb&lsn={start}")["sql"]
    assert "host 'one'" in schema and MARKER not in schema
    replica = key("POST", copy.project + "/endpoints", {"endpoint": {"branch_id": copy.id, "type": "read_only"}})["endpoint"]["id"]
    for where in ({}, {"endpoint_id": replica}, {"lsn": start}):
        assert console.sql(copy.path, LEAKS, **where) == "", where
    console.sql(copy.path, "ALTER DATABASE sealed ALLOW_CONNECTIONS true; SELECT 1")
    assert console.sql(copy.path, LEAKS, database_name="sealed") == ""
    for database in ("neondb", "sealed"):
        with copy.admin(database) as admin:
            assert files_with_secrets(admin) == []
    assert copy_with(key, copy, parent_lsn=start).sql(LEAKS) == ""

    remaining = """SELECT concat_ws(' ', current_setting('app.mode'), srvoptions, umoptions, (TABLE t))
                   FROM pg_foreign_server s JOIN pg_user_mapping ON umserver = s.oid WHERE srvname = 'first'"""
    assert console.sql(copy.path, remaining) == "shop {host=one,keepalives=1} {user=app} 1"
    comparison = key("GET", f"{copy.path}/compare_schema?db_name=neondb")["diff"]
    assert MARKER not in comparison and MARKER in api("GET", f"{copy.path}/compare_schema?db_name=neondb")["diff"]
    assert production.sql(LEAKS).split() == CATALOGS


def test_a_restricted_key_finds_no_secret_and_can_still_merge(production):
    api = production.api
    key = api.cluster.key("agent", "--project", production.project_id, "--branches-of", "main")
    copy = Branch(key, key("POST", production.project + "/branches", {"endpoints": [{"type": "read_write"}]}))
    assert copy.sql(LEAKS) == ""
    copy.sql("INSERT INTO t VALUES (2)")

    def finished(path, name, body):
        path = f"{copy.project}/{path}/" + key("POST", f"{copy.project}/{path}", body)[name]["id"]
        return wait_until(lambda: (job := key("GET", path + "?wait=5")[name])["status"] not in ("running", "preparing") and job, 180, path)

    diff = finished("diffs", "diff", {"to": {"branch_id": copy.id}})
    assert (diff["summary"]["schema_changes"], diff["summary"]["rows_added"]) == (0, 1) and MARKER not in json.dumps(diff), diff
    assert "database_settings" not in json.dumps(diff)
    # The script runs on the rehearsal's copy of the parent.
    script = f"DO $$BEGIN IF ({LEAKS}) <> '' THEN RAISE 'found a secret'; END IF; END$$"
    request = finished("merge_requests", "merge_request", {"source_branch_id": copy.id, "migration": script})
    assert request["status"] == "ready", request


@pytest.mark.long
def test_replication_from_a_copy_shows_no_old_row_versions(api_of_each_mode):  # noqa: F811
    api, parent = api_of_each_mode, api_of_each_mode.project(pg_version=PG_VERSION)
    # The roles fill pages of pg_authid, so that their demotion writes whole rows to the WAL.
    roles = "".join(f"CREATE ROLE r{n} CREATEROLE PASSWORD 'md5{'ab' * 16}';" for n in range(100))
    as_admin(parent, f"""CREATE USER standby REPLICATION PASSWORD 'old'; {roles}
                         ALTER DATABASE neondb SET app.secret = '{MARKER}'; ALTER DATABASE neondb RESET app.secret""")
    secrets = [MARKER, *parent.sql(VERIFIERS)]
    key = api.cluster.key("agent", "--project", parent.project_id, "--branches-of", "main")
    copy = Branch(key, key("POST", parent.project + "/branches", {"endpoints": [{"type": "read_write"}]}))
    assert copy.sql("SHOW is_superuser") == "off"
    password = key("POST", copy.path + "/roles/standby/reset_password")["role"]["password"]
    uri = copy.uri.replace(f"neondb_owner:{copy.password}", f"standby:{password}")
    assert leaked_secrets(copy, current_wal_segment(uri), secrets) == []
    assert leaked_secrets(copy, subprocess.check_output([PG_BIN / "pg_basebackup", "-d", uri, "-D-", "-Ft", "-Xnone", "-cfast"]), secrets) == []


@pytest.mark.long
def test_owners_who_get_new_rights_on_a_copy_leave_no_verifiers_in_its_wal(api_of_each_mode):  # noqa: F811
    api, parent = api_of_each_mode, api_of_each_mode.project(pg_version=PG_VERSION)
    as_admin(parent, "".join(f"CREATE ROLE r{n} IN ROLE helium_owner PASSWORD 'md5{'ab' * 16}';" for n in range(100)))
    secrets = parent.sql(VERIFIERS)
    api("POST", parent.endpoint + "/suspend")
    api("PATCH", parent.project, {"project": {"settings": {"enable_logical_replication": True}}})
    key = api.cluster.key("agent", "--project", parent.project_id, "--branches-of", "main")
    copy = Branch(key, key("POST", parent.project + "/branches", {"endpoints": [{"type": "read_write"}]}))
    assert leaked_secrets(copy, current_wal_segment(copy.uri), secrets) == []
    assert copy.sql("SELECT pg_replication_origin_create('mine')") == 1


def test_a_reader_of_a_protected_branch_cannot_read_its_secrets(production):
    api, key = production.api, production.project_key
    console, login = operator_console(api.cluster), {"role_name": "neondb_owner", "database_name": "neondb"}
    assert console.sql(production.path, LEAKS, read_only=True).split() == CATALOGS
    unhide = {"options": "-c helium.hides_secrets=off", "Helium.hides_secrets": "off"}
    for query in ("SELECT subconninfo FROM pg_subscription", "TABLE pg_user_mappings", "TABLE pg_stats", "TABLE pg_toast.pg_toast_1418",
                  "COPY pg_user_mapping TO STDOUT", "SELECT table_to_xml('pg_subscription', true, true, '')",
                  "SET helium.hides_secrets = off; TABLE pg_subscription", "RESET ALL; TABLE pg_subscription"):
        session = console.open_sql(key("POST", production.path + "/sql_tickets", login), **unhide)
        assert session.query("TABLE t").value() == "1"
        with pytest.raises(Refused, match="only an admin can read"):
            session.query(query).read_until(b"Z")
        session.socket.raw.socket.close()

    def run_tool(sql):
        arguments = {"project": production.project_id, "branch": "main", "sql": sql}
        request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "run_sql", "arguments": arguments}}
        with contextlib.closing(api.cluster.connect_to_api()) as connection:
            connection.request("POST", "/mcp", json.dumps(request), {"Authorization": f"Bearer {key.key}", "Content-Type": "application/json"})
            return connection.getresponse().read().decode()

    assert "only an admin can read" in run_tool("TABLE pg_subscription")


@pytest.mark.long
def test_a_masking_rule_cannot_copy_the_secrets(copyable):
    key = copyable.project_key
    rule = {"database_name": "neondb", "schema_name": "public", "table_name": "t", "column_name": "x", "kind": "expression"}

    def copy_with_mask(name, table):
        request = {"kind": "anonymized", "source_project_id": copyable.project_id, "source_branch_id": copyable.id, "name": name,
                   "masking_rules": [rule | {"masking_function": f"(SELECT max(ascii(o::text)) FROM pg_catalog.{table} o)"}]}
        path = f"{copyable.project}/branch_copies"
        path += "/" + key("POST", path, request, wait=False)["copy"]["branch_id"]
        return wait_until(lambda: (copy := key("GET", path)["copy"])["status"] != "running" and copy, 300, "the copy")["status"]

    assert (copy_with_mask("attack", "pg_user_mapping"), copy_with_mask("harmless", "pg_language")) == ("failed", "finished")


def test_a_typed_password_does_not_reach_the_wal(api_of_each_mode):  # noqa: F811
    branch = api_of_each_mode.project()
    branch.sql("CREATE EXTENSION pg_stat_statements")
    branch.sql(f"DO $$BEGIN PERFORM '{MARKER}'; END$$")
    branch.sql(f"ALTER ROLE neondb_owner /* rotation */ PASSWORD '{branch.password}'")
    branch.api("POST", branch.endpoint + "/suspend")
    assert branch.sql("SELECT query FROM pg_stat_statements WHERE query ~ '^ALTER.*rotation'").endswith("PASSWORD '...'")
    wal = [path.read_bytes() for path in branch.api.cluster.repo.glob(f"safekeepers/sk1/{branch.project_id}/*/0000*")]
    assert [any(text.encode() in each for each in wal) for text in ("rotation", MARKER, branch.password)] == [True, False, False]


@pytest.mark.long
def test_a_schema_only_branch_has_no_secrets(copyable):
    copy = copy_with(copyable.project_key, copyable, init_source="schema-only")
    assert (copy.sql(LEAKS), copy.sql("SELECT srvoptions FROM pg_foreign_server")) == ("", ["host=one"])


@pytest.mark.long
def test_a_restore_or_a_merge_does_not_remove_the_branchs_own_secrets(api_of_each_mode):  # noqa: F811
    api, production = api_of_each_mode, create_production(api_of_each_mode)
    snapshot = f"{production.project}/snapshots/" + api("POST", production.path + "/snapshot")["snapshot"]["id"]
    restored = api("POST", snapshot + "/restore", {"name": "restored"})["branch"]["id"]
    assert operator_console(api.cluster).sql(f"{production.project}/branches/{restored}", LEAKS) == ""
    api("PATCH", production.path, {"branch": {"protected": False}})
    assert "lacks the passwords" in api.expect_error(422, "POST", f"{production.project}/branches/{restored}/finalize_restore", {})
    api("POST", snapshot + "/restore", {"finalize_restore": True})
    assert production.sql(LEAKS).split() == CATALOGS

    # Neither a merge from a copy without the secrets nor a restore from the branch's own past removes them.
    key = api.cluster.key("agent", "--project", production.project_id, "--branches-of", "main")
    copy = Branch(key, key("POST", production.project + "/branches", {"endpoints": [{"type": "read_write"}]}))
    assert copy.sql(LEAKS) == "" and copy.sql("INSERT INTO t VALUES (2) RETURNING x") == 2
    api.cluster.helium("merge", copy.id, "--into", production.id, "--yes", "--project", production.project_id)
    assert production.sql("SELECT max(x) FROM t") == 2 and production.sql(LEAKS).split() == CATALOGS
    past = {"source_branch_id": production.id, "source_lsn": production.sql("SELECT pg_current_wal_flush_lsn()::text")}
    api("POST", production.path + "/restore", past | {"preserve_under_name": "before"})
    assert production.sql(LEAKS).split() == CATALOGS


@pytest.mark.long
@pytest.mark.parametrize("version", [14, 16, 17, 18, 19])
def test_the_files_of_the_catalogs_have_no_secrets_in_any_version(make_cluster_of, version):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    production = create_production(cluster.api, pg_version=version)
    copy = production.child()
    assert copy.sql(LEAKS) == ""
    for branch, expected in ((production, CATALOGS), (copy, [])):
        with branch.admin() as admin:
            assert files_with_secrets(admin) == expected


def clear_secrets(endpoint):
    http("POST", endpoint.http_port, "/v1/catalog", {"changes": [{"op": "clear_secrets"}]})


@pytest.mark.long
@pytest.mark.parametrize("ending", ["DROP FOREIGN DATA WRAPPER wrapper CASCADE; COMMIT", "ROLLBACK", "PREPARE TRANSACTION 'p'"])
def test_clearing_removes_invisible_rows(cluster, ending):
    endpoint = cluster.endpoint(settings={"max_prepared_transactions": 1})
    with endpoint.connect() as admin:
        admin.execute(f"BEGIN; CREATE ROLE neondb_owner; {FOREIGN_OBJECTS} {ending}")
        assert "pg_user_mapping" in files_with_secrets(admin)
        clear_secrets(endpoint)
        assert files_with_secrets(admin) == []


@pytest.mark.long
@pytest.mark.parametrize("query", ["SELECT pg_current_xact_id()", "SELECT 1"])
def test_clearing_waits_for_an_older_transaction(cluster, query):
    endpoint = cluster.endpoint()
    with ThreadPoolExecutor() as pool, endpoint.connect() as admin, endpoint.connect() as older:
        admin.execute(f"ALTER DATABASE postgres SET app.secret = '{MARKER}'")
        older.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {query}")
        clearing = pool.submit(clear_secrets, endpoint)
        wait_until(lambda: endpoint.value(LEAKS) == "", 30, "the update")
        with pytest.raises(TimeoutError):
            clearing.result(timeout=2)
        # A rewrite at this point would have copied the secret to the WAL.
        assert endpoint.value("SELECT pg_relation_filenode('pg_db_role_setting') = 'pg_db_role_setting'::regclass")
        older.execute("COMMIT")
        clearing.result()
        assert files_with_secrets(admin) == []


@pytest.mark.long
def test_clearing_cancels_a_slow_automatic_analyze(cluster):
    endpoint = cluster.endpoint(settings={"autovacuum_naptime": 1})
    with endpoint.connect() as admin:
        admin.execute(f"""ALTER DATABASE postgres SET app.secret = '{MARKER}';
            CREATE TABLE t WITH (fillfactor = 10, autovacuum_vacuum_insert_threshold = -1, autovacuum_vacuum_cost_limit = 1,
                                 autovacuum_vacuum_cost_delay = 100) AS SELECT generate_series(1, 30000)""")
        wait_until(lambda: admin.execute("SELECT FROM pg_stat_progress_analyze WHERE relid = 't'::regclass").rowcount, 60, "ANALYZE")
        clear_secrets(endpoint)
        assert files_with_secrets(admin) == []


@pytest.mark.long
def test_clearing_that_fails_after_its_update_is_finished_by_the_next(cluster):
    endpoint = cluster.endpoint()

    def defer_cleanup(age):
        endpoint.sql(f"ALTER SYSTEM SET vacuum_defer_cleanup_age = {age}")
        endpoint.sql("SELECT pg_reload_conf()")
        wait_until(lambda: endpoint.value("SHOW vacuum_defer_cleanup_age") == str(age), 30, "the reload")

    endpoint.sql(f"ALTER DATABASE postgres SET app.secret = '{MARKER}'")
    defer_cleanup(100)
    with pytest.raises(urllib.error.HTTPError) as error:
        clear_secrets(endpoint)
    assert "vacuum_defer_cleanup_age" in error.value.read().decode() and endpoint.value(LEAKS) == ""
    defer_cleanup(0)
    clear_secrets(endpoint)
    with endpoint.connect() as admin:
        assert files_with_secrets(admin) == []

    # Without secrets, no catalog of a database is rewritten.
    files = "SELECT sum(pg_relation_filenode(oid)::int8) FROM pg_class WHERE NOT relisshared"
    before = endpoint.value(files)
    clear_secrets(endpoint)
    assert endpoint.value(files) == before


@pytest.mark.long
def test_a_project_that_defers_cleanup_can_be_copied(api):
    parent = api.project(pg_version=15, default_endpoint_settings={"pg_settings": {"vacuum_defer_cleanup_age": "100"}})
    assert parent.sql("SHOW vacuum_defer_cleanup_age") == "100"
    api("PATCH", parent.path, {"branch": {"protected": True}})
    assert parent.child().sql("SHOW vacuum_defer_cleanup_age") == "0"
