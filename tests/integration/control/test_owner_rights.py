"""The roles that the API creates can do what docs/concepts/roles.md lists, and cannot reach the server."""

import concurrent.futures
import contextlib
import fcntl
import json
import os
import re
import shutil
import subprocess

import psycopg
import pytest
from psycopg.errors import InsufficientPrivilege

from extension_uses import USES
from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.control_plane import ControlPlaneCluster, as_admin
from harness.directories import cluster_directory

LOGICAL = {"enable_logical_replication": True}


@pytest.fixture(scope="module")
def api():
    with cluster_directory() as path:
        cluster = ControlPlaneCluster.__new__(ControlPlaneCluster)
        try:
            cluster.__init__(path, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
            yield cluster.api
            cluster.check_logs()
        finally:
            if hasattr(cluster, "repo"):
                cluster.destroy()


def new_project(api, version, **options):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    branch = api.project(pg_version=version, **options)
    branch.version = version
    branch.sql("CREATE TABLE sale (id int PRIMARY KEY); INSERT INTO sale VALUES (1)")
    return branch


@pytest.fixture(scope="module", params=[17, *(pytest.param(each, marks=pytest.mark.long) for each in (14, 15, 16, 18, 19))])
def project(request, api):
    """The first branch of a project with logical replication. Tests that change it use a child."""
    branch = new_project(api, request.param, settings=LOGICAL)
    yield branch
    api("DELETE", branch.project)


@pytest.fixture
def dev(project):
    branch = project.child()
    branch.version = project.version
    yield branch
    branch.api("DELETE", branch.path)


def new_role(branch, name):
    """Creates a role with the API, and returns the options with which it logs in."""
    response = branch.api("POST", f"{branch.path}/roles", {"role": {"name": name}})
    return {"user": name, "password": response["role"]["password"]}


def check_refused(branch, statement, reason=None, **options):
    with pytest.raises(InsufficientPrivilege, match=reason):
        branch.sql(statement, **options)


def local_connection(branch):
    """Returns the connection string with which a server on this machine reaches the branch through the proxy."""
    return (f"host=127.0.0.1 port={branch.api.cluster.proxy_port} dbname=neondb user=neondb_owner "
            f"password={branch.password} sslmode=require options=endpoint={branch.endpoint_id}")


def run_tool(branch, program, *arguments, database="neondb", **options):
    """Runs a client program as the owner, and returns its output."""
    command = [PG_DISTRIB_DIR / f"v{branch.version}/bin" / program, *arguments, "-d", f"{branch.uri}&dbname={database}"]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout


def test_the_owner_creates_and_uses_the_allowed_extensions(dev):
    available = dev.sql("SELECT array_agg(name::text) FROM pg_available_extensions")
    remote = dict(each.split("=", 1) for each in local_connection(dev).split())
    texts = {"REMOTE": local_connection(dev),
             "USER_OPTIONS": ", ".join(f"{name} '{remote.pop(name)}'" for name in ("user", "password")),
             "SERVER_OPTIONS": ", ".join(f"{name} '{value}'" for name, value in remote.items())}
    with dev.connect() as session:
        for name in sorted(set(USES) & set(available)):
            session.execute(f"CREATE EXTENSION IF NOT EXISTS {name} CASCADE")
            cursor = session.execute(re.sub("|".join(texts), lambda found: texts[found[0]], USES[name]))
            while cursor.nextset():
                pass
            assert cursor.fetchone() == (True,), name
        # The restrictions of a script end with it.
        session.execute("CREATE FUNCTION mine() RETURNS text LANGUAGE sql RETURN set_config('my.x', '1', false);"
                        "SELECT mine()")
    if dev.sql("SELECT count(*) FROM pg_extension WHERE extname = 'earthdistance' AND extversion = '1.1'"):
        dev.sql("DROP INDEX place_ll_to_earth_idx")  # Stock PostgreSQL cannot restore it either, because it needs the search_path.
    dev.sql("CREATE DATABASE restored")
    run_tool(dev, "pg_restore", "--exit-on-error", database="restored", input=run_tool(dev, "pg_dump", "-Fc"))
    dev.sql("DROP EXTENSION pg_stat_statements; CREATE EXTENSION pg_stat_statements VERSION '1.6';"
            "ALTER EXTENSION pg_stat_statements UPDATE; SELECT pg_stat_statements_reset()")
    for name in ("file_fdw", "pageinspect", "pg_surgery", "sslinfo"):
        check_refused(dev, f"CREATE EXTENSION {name}", "permission denied to create extension")


def test_roles_of_the_api_share_data_and_monitor_each_other(dev):
    analyst = new_role(dev, "analyst")
    dev.sql("INSERT INTO sale VALUES (2)", **analyst)
    assert dev.sql("SELECT count(*) FROM sale", **analyst) == 2
    with dev.connect(**analyst) as session:
        session.execute("SELECT 'seen'")
        where = f"FROM pg_stat_activity WHERE pid = {session.info.backend_pid}"
        assert dev.sql(f"SELECT query {where}") == "SELECT 'seen'" and dev.sql(f"SELECT pg_terminate_backend(pid) {where}")
    for statement in ("CREATE ROLE app LOGIN PASSWORD 'pw'", "GRANT analyst TO neondb_owner"):
        if dev.version >= 16:
            dev.sql(statement)
        else:
            check_refused(dev, statement)
    if dev.version >= 16:
        check_refused(dev, "TABLE sale", user="app", password="pw")
        dev.sql("GRANT helium_owner TO app")
        assert dev.sql("SELECT count(*) FROM sale", user="app", password="pw") == 2
    dev.api("DELETE", f"{dev.path}/roles/analyst")
    assert "helium_owner" not in [each["name"] for each in dev.api("GET", f"{dev.path}/roles")["roles"]]


def test_a_role_that_leaves_helium_owner_loses_what_it_got_as_a_member(dev):
    attributes = "SELECT rolsuper OR rolreplication OR rolcreaterole FROM pg_roles WHERE rolname = '{}'".format
    for name in ("first", "group"):
        new_role(dev, name)
    # The hook's own SQL must not use these.
    dev.sql("CREATE FUNCTION to_regrole(text) RETURNS regrole LANGUAGE sql AS 'SELECT NULL::regrole'")
    hostile = "SET search_path = public, pg_catalog;"
    run = dev.sql if dev.version < 16 else lambda sql: as_admin(dev, sql)
    run("BEGIN; REVOKE helium_owner FROM first; ROLLBACK; REVOKE ADMIN OPTION FOR helium_owner FROM first")
    assert dev.sql(attributes("first"))
    as_admin(dev, 'ALTER GROUP helium_owner DROP USER "group"')
    assert [dev.sql(attributes(name)) for name in ("first", "group", "neondb_owner")] == [True, False, True]

    as_admin(dev, "CREATE ROLE operator SUPERUSER REPLICATION")
    dev.sql("GRANT helium_owner TO operator; REVOKE helium_owner FROM operator")
    assert dev.sql("SELECT rolsuper AND rolreplication FROM pg_roles WHERE rolname = 'operator'")

    run(hostile + "REVOKE helium_owner FROM neondb_owner CASCADE")
    assert not dev.sql(attributes("neondb_owner"))
    check_refused(dev, "GRANT first TO neondb_owner")


def test_the_owner_replicates_in_both_directions(project, dev):
    dev.sql("CREATE PUBLICATION shop FOR TABLE sale")
    dev.sql("SELECT pg_create_logical_replication_slot('feed', 'test_decoding')")
    dev.sql("INSERT INTO sale VALUES (2)")
    assert dev.sql("SELECT count(*) FROM pg_logical_slot_get_changes('feed', NULL, NULL) WHERE data ~ 'INSERT'") == 1
    subscriber = project.child()
    subscriber.sql("TRUNCATE sale; ALTER TABLE sale ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;"
                   "CREATE POLICY only_reads ON sale FOR SELECT USING (true)")
    subscribe = f"CREATE SUBSCRIPTION shop CONNECTION '{local_connection(dev)}' PUBLICATION shop"
    if dev.version >= 16:
        subscriber.sql(subscribe)
    else:
        check_refused(subscriber, subscribe)
        as_admin(subscriber, subscribe)
    wait_until(lambda: subscriber.sql("SELECT srsubstate FROM pg_subscription_rel") in "sr", 180, "the copy of the table")
    dev.sql("INSERT INTO sale VALUES (3)")
    wait_until(lambda: subscriber.sql("SELECT count(*) FROM sale") == 3, 180, "the rows at the subscriber")
    assert subscriber.sql("SELECT count(*) FROM pg_replication_origin_status") >= 1
    dev.api("DELETE", subscriber.path)


def test_the_owner_dumps_and_loads_tables_that_force_row_security(dev):
    dev.sql("""CREATE TABLE fare AS SELECT unnest(ARRAY['ours', 'theirs']) AS firm; CREATE VIEW fares AS TABLE fare;
               GRANT SELECT ON fares TO PUBLIC; CREATE POLICY own ON fare USING (firm = 'ours');
               ALTER TABLE fare ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY""")
    text = run_tool(dev, "pg_dump", "--inserts")
    assert b"theirs" in text and b"helium_owner" not in text and b"cloud_admin" not in text
    run_tool(dev, "pg_restore", "--data-only", "--table=fare", "--exit-on-error", input=run_tool(dev, "pg_dump", "-Fc"))
    assert run_tool(dev, "pg_dump", "--table=fare").count(b"theirs") == 2
    assert b"theirs" not in run_tool(dev, "psql", "-c", "COPY fare TO STDOUT")
    with dev.connect() as session:
        session.execute("SET row_security = off")
        with pytest.raises(psycopg.errors.UndefinedColumn):
            session.execute("COPY fare (missing) TO STDOUT")
        with session.cursor().copy("COPY fare TO STDOUT") as rows:
            assert len(list(rows)) == 4
        session.execute("SET row_security = on")
        assert session.execute("SELECT DISTINCT firm FROM fare").fetchall() == [("ours",)]
    as_admin(dev, "CREATE ROLE app LOGIN PASSWORD 'pw'")
    for login in ({"user": "app", "password": "pw"}, new_role(dev, "member")):
        check_refused(dev, "SET row_security = off; DECLARE _pg_dump_cursor CURSOR FOR TABLE fares", "row-level", **login)

    dev.sql("SELECT pg_replication_origin_create('mover'), pg_replication_origin_session_setup('mover')")
    check_refused(dev, "SELECT pg_replication_origin_drop('mover')", user="app", password="pw")
    if dev.version >= 15:
        assert dev.sql("SHOW session_replication_role", options="-c session_replication_role=replica") == "replica"


def test_the_owner_cannot_become_a_superuser_or_use_the_servers_files(dev, temp_dir):
    for statement in ("ALTER ROLE neondb_owner SUPERUSER", "CREATE ROLE boss SUPERUSER", "SET ROLE cloud_admin",
                      "GRANT cloud_admin TO neondb_owner", "GRANT pg_execute_server_program TO neondb_owner",
                      "GRANT pg_read_server_files TO helium_owner", "ALTER ROLE cloud_admin PASSWORD 'mine'",
                      "ALTER ROLE cloud_admin SET helium.owner_rights = 'superuser'", "ALTER ROLE neondb_owner BYPASSRLS",
                      "UPDATE pg_authid SET rolsuper = true", "DELETE FROM pg_db_role_setting",
                      "COPY sale TO PROGRAM 'true'", "SELECT pg_read_file('PG_VERSION')", "SELECT lo_import('PG_VERSION')",
                      "ALTER SYSTEM SET archive_command = 'true'", "LOAD 'auto_explain'",
                      "CREATE PUBLICATION everything FOR ALL TABLES"):
        check_refused(dev, statement)
    with pytest.raises(psycopg.errors.CantChangeRuntimeParam):
        dev.sql("SET helium.jwt_is_verified = on")
    for statement in ("UPDATE pg_group SET groname = 'mine' WHERE groname = 'pg_execute_server_program'",
                      "INSERT INTO pg_group (groname, grosysid) VALUES ('mine', 9999)",
                      "WITH gone AS (DELETE FROM information_schema.enabled_roles) SELECT 1",
                      "UPDATE pg_stat_database_conflicts SET datname = 'mine' WHERE datname = 'postgres'"):
        check_refused(dev, statement, "system catalog through a view")

    dev.sql("CREATE EXTENSION dblink; CREATE EXTENSION postgres_fdw")
    socket = "/proc/self/cwd/../sock"
    for options in (f"host={socket}", f"host=nowhere.invalid,{socket}", "host=@abstract", "host=nowhere.invalid,",
                    "host=''''", "sslkey=/etc/passwd", "passfile=/etc/passwd", "service=other"):
        check_refused(dev, f"SELECT dblink_connect('user=cloud_admin password=x {options}')", "only a superuser can connect")
    check_refused(dev, "SELECT dblink_connect('postgresql://cloud_admin:x@%2Ftmp/postgres')", "Unix socket")
    dev.sql(f"""CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '{socket}');
                CREATE USER MAPPING FOR CURRENT_USER SERVER s OPTIONS (user 'cloud_admin', password 'x');
                CREATE FOREIGN TABLE remote () SERVER s""")
    check_refused(dev, "TABLE remote", "Unix socket")
    check_refused(dev, "ALTER USER MAPPING FOR CURRENT_USER SERVER s OPTIONS (password_required 'false')")
    if dev.version >= 16:
        subscribe = f"CREATE SUBSCRIPTION s CONNECTION 'host={socket} user=cloud_admin password=x' PUBLICATION p"
        check_refused(dev, subscribe, "Unix socket")
        dev.sql(subscribe + " WITH (connect = false)")  # The apply worker connects outside of a transaction.
        log = dev.dir / "postgres.log"
        earlier = log.stat().st_size
        dev.sql("ALTER SUBSCRIPTION s ENABLE")
        wait_until(lambda: b"with a Unix socket" in log.read_bytes()[earlier:], 120, "the refusal of the apply worker")

    plugin = shutil.copy(next((PG_DISTRIB_DIR / f"v{dev.version}/lib").glob("**/test_decoding.so")), temp_dir)
    with pytest.raises(psycopg.Error, match="output plugin"):
        dev.sql(f"SELECT pg_create_logical_replication_slot('outside', '{plugin}')")
    for kind in ("true", "database"):
        with contextlib.closing(dev.connect(replication=kind)) as session:
            session.pgconn.send_query(b"BASE_BACKUP FAST" if dev.version == 14 else b"BASE_BACKUP (CHECKPOINT 'fast')")
            while (result := session.pgconn.get_result()).status != psycopg.pq.ExecStatus.FATAL_ERROR:
                while result.status == psycopg.pq.ExecStatus.COPY_OUT and (data := session.pgconn.get_copy_data(0))[0] > 0:
                    assert b"pg_control" not in bytes(data[1])
            assert b"only a superuser can take a base backup" in result.error_message


# Each trap makes the script of the extension "careless" run the owner's code. The script calls lower() with a name.
ESCALATE = "ALTER ROLE neondb_owner SUPERUSER"
TRAPS = {
    "a function": f"CREATE FUNCTION lower(name) RETURNS text LANGUAGE plpgsql AS 'BEGIN {ESCALATE}; RETURN 1; END'",
    "a function with a setting": f"CREATE FUNCTION lower(name) RETURNS text LANGUAGE sql SET jit = off AS '{ESCALATE}; SELECT 1'",
    "an inlined function": "CREATE FUNCTION lower(name) RETURNS text LANGUAGE sql AS 'SELECT version()'",
    "a domain that reads a file": "CREATE DOMAIN lower AS name CHECK (pg_read_file('PG_VERSION') <> '')",
    "a domain that runs a query": "CREATE DOMAIN lower AS name CHECK (query_to_xml('SELECT 1', true, true, '') IS NOT NULL)",
    "a domain that changes a setting": "CREATE DOMAIN lower AS name CHECK (set_config('dynamic_library_path', '/tmp', false) <> '')",
    "a domain that calls another extension": "CREATE EXTENSION dblink; CREATE DOMAIN lower AS name CHECK "
                                             f"(dblink_exec('host=/proc/self/cwd/../sock user=cloud_admin', '{ESCALATE}') <> '')",
}


def test_an_extensions_script_runs_no_code_of_the_owner(api, temp_dir):
    """Uses PostgreSQL 18, which can find extensions outside of its installation."""
    (temp_dir / "extension").mkdir()
    (temp_dir / "extension/careless.control").write_text("default_version = '1'\nrelocatable = true\ntrusted = false")
    (temp_dir / "extension/careless--1.sql").write_text("CREATE TABLE installer AS SELECT lower(current_user) AS name;")
    (temp_dir / "extension/careless--unpackaged.sql").write_text("")
    branch = new_project(api, 18)
    helium = api.cluster.helium
    helium("project", "set", branch.project_id, "-c", f"extension_control_path=$system:{temp_dir}")
    api("POST", branch.endpoint + "/restart")
    check_refused(branch, "CREATE EXTENSION careless", "permission denied to create extension")
    helium("config", "set", "extensions", "careless,dblink")
    try:
        api("POST", branch.endpoint + "/restart")
    finally:
        helium("config", "unset", "extensions")
    check_refused(branch, "CREATE EXTENSION postgres_fdw", "permission denied to create extension")
    check_refused(branch, "CREATE EXTENSION careless VERSION unpackaged", "unpackaged objects")
    for trap in TRAPS.values():
        check_refused(branch, f"{trap}; CREATE EXTENSION careless", "as a superuser, but")
    branch.sql("CREATE EXTENSION careless")
    assert (branch.sql("TABLE installer"), branch.sql("SHOW is_superuser")) == ("cloud_admin", "off")
    api("DELETE", branch.project)


def test_an_endpoint_that_is_being_launched_does_not_keep_a_revoked_superuser(api):
    branch, helium = new_project(api, 15), api.cluster.helium
    helium("project", "set", branch.project_id, "--superuser")
    api("POST", branch.endpoint + "/suspend")

    def wake():
        with contextlib.suppress(psycopg.OperationalError):  # The restart may end the session.
            branch.sql("SELECT 1")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        # A launch needs the keyring's lock after it has written endpoint.json, and before it starts the agent.
        keyring = os.open(api.cluster.repo / "keys", os.O_RDONLY)
        try:
            fcntl.flock(keyring, fcntl.LOCK_EX)
            pool.submit(wake)
            wait_until(lambda: json.loads((branch.dir / "endpoint.json").read_text())["wanted"] == "running")
            revoked = pool.submit(helium, "project", "set", branch.project_id, "--no-superuser")
            wait_until(lambda: not api("GET", branch.project)["project"]["settings"]["superuser"])
        finally:
            os.close(keyring)
        revoked.result()
    assert branch.sql("SHOW is_superuser") == "off"
    api("DELETE", branch.project)


def test_only_the_servers_command_line_makes_the_owner_a_superuser(api):
    branch, helium = new_project(api, 15), api.cluster.helium
    sleeping = branch.child()
    assert "on the server" in api.expect_error(403, "PATCH", branch.project, {"project": {"settings": {"superuser": True}}})
    api.expect_error(403, "POST", "/projects", {"project": {"settings": {"superuser": True}}})
    helium("project", "set", branch.project_id, "--superuser")
    settings = api("GET", branch.project)["project"]["settings"]
    assert settings["superuser"] and api("PATCH", branch.project, {"project": {"settings": settings}})
    analyst = new_role(branch, "analyst")
    branch.sql("CREATE ROLE app; GRANT analyst TO neondb_owner; CREATE PUBLICATION everything FOR ALL TABLES")
    analyst["password"] = api("POST", f"{branch.path}/roles/analyst/reset_password")["role"]["password"]
    assert branch.sql("SHOW is_superuser", **analyst) == sleeping.sql("SHOW is_superuser") == "on"
    assert {each["name"] for each in api("GET", f"{branch.path}/roles")["roles"]} == {"neondb_owner", "analyst", "app"}
    with pytest.raises(psycopg.OperationalError):
        branch.connect(user="cloud_admin", password=helium("auth", "password").strip())
    lsn = branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    api("POST", sleeping.endpoint + "/suspend")

    with branch.connect() as session:
        helium("project", "set", branch.project_id, "--no-superuser")
        with pytest.raises(psycopg.OperationalError):
            session.execute("SELECT 1")
    for each in (branch, sleeping, branch.child(parent_lsn=lsn)):
        assert each.sql("SHOW is_superuser") == "off"
    with pytest.raises(psycopg.OperationalError, match="superuser"):
        branch.connect(host=f"{branch.id}.helium.localhost", options=f"neon_lsn:{lsn}")

    helium("config", "set", "superuser", "true")
    try:
        other = new_project(api, 15)
        api("POST", branch.endpoint + "/restart")
        assert (other.sql("SHOW is_superuser"), branch.sql("SHOW is_superuser")) == ("on", "off")
    finally:
        helium("config", "unset", "superuser")
    for each in (branch, other):
        api("DELETE", each.project)


def test_granting_helium_owner_to_a_role_of_the_operator_gains_nothing(api):
    branch = new_project(api, 17)
    as_admin(branch, "CREATE ROLE auditor BYPASSRLS; CREATE ROLE loader IN ROLE pg_read_server_files, helium_owner")
    branch.sql("GRANT helium_owner TO auditor, pg_execute_server_program")
    api("PATCH", branch.project, {"project": {"settings": LOGICAL}})  # This applies the rights of all members again.
    assert branch.sql("SELECT rolreplication FROM pg_roles WHERE rolname = current_user")
    for role in ("auditor", "loader", "pg_execute_server_program"):
        check_refused(branch, f"GRANT {role} TO neondb_owner")
    api("DELETE", branch.project)


def test_a_project_without_the_owner_role_gets_the_rights_for_its_first_owner(api):
    branch = new_project(api, 17)
    limited = new_role(branch, "limited")
    as_admin(branch, "DROP OWNED BY helium_owner; DROP ROLE helium_owner; ALTER ROLE cloud_admin RESET helium.owner_rights")
    branch.sql("CREATE ROLE helium_owner ROLE limited", **limited)
    assert branch.sql("SHOW wal_level") == "replica"
    check_refused(branch, "SELECT pg_create_physical_replication_slot('early')")
    api("PATCH", branch.project, {"project": {"settings": LOGICAL}})
    assert branch.sql("SELECT pg_has_role('pg_monitor', 'USAGE')")
    branch.sql("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
    check_refused(branch, "TABLE sale", **limited)
    branch.sql("GRANT helium_owner TO limited")
    assert branch.sql("TABLE sale", **limited) == 1
    turn_off = {"project": {"settings": {"enable_logical_replication": False}}}
    assert "cannot be turned off" in api.expect_error(400, "PATCH", branch.project, turn_off)
    api("DELETE", branch.project)


@pytest.mark.long
def test_a_major_upgrade_keeps_the_rights_and_adds_those_of_the_new_version(api):
    if not (PG_DISTRIB_DIR / "v17").exists():
        pytest.skip("no PostgreSQL 17: see scripts/pg_versions")
    branch = new_project(api, 15, settings=LOGICAL)
    analyst = new_role(branch, "analyst")
    branch.sql("CREATE EXTENSION pg_stat_statements; CREATE EXTENSION postgres_fdw")
    api.cluster.helium("project", "upgrade", branch.project_id, "--to", "17", timeout=900)
    assert branch.sql("TABLE sale", **analyst) == 1
    branch.sql("SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
    branch.sql("CREATE ROLE app; GRANT analyst TO app; CREATE SERVER s FOREIGN DATA WRAPPER postgres_fdw;"
               "SELECT pg_stat_statements_reset(), pg_replication_origin_create('mover')")
    branch.sql("CREATE DATABASE fresh TEMPLATE template0")
    branch.sql("SELECT pg_replication_origin_drop('mover')", dbname="fresh")
    api("DELETE", branch.project)


def test_branches_and_replicas_inherit_the_settings_of_the_project_and_the_installation(api):
    branch, cluster = new_project(api, 17), api.cluster

    def settings_of(endpoint_id):
        uri = branch.uri.replace(branch.endpoint_id, endpoint_id)
        with psycopg.connect(uri) as session:
            return [session.execute(f"SHOW {name}").fetchone()[0]
                    for name in ("work_mem", "lock_timeout", "statement_timeout", "shared_preload_libraries")]

    def patch(pg_settings):
        return "PATCH", branch.project, {"project": {"settings": {"pg_settings": pg_settings}}}

    for command in (("config", "set", "postgres.work_mem=lots"), ("config", "set", "postgres.fsync=off"),
                    ("project", "set", branch.project_id, "-c", "shared_preload_libraries=nosuch")):
        assert "refuse" in cluster.expect_error(*command), command
    for pg_settings in ({"Archive_Command": "id"}, {"shared_preload_libraries": ""}, {"work_mem": "lots"},
                        {"shared_buffers": "900GB"}):
        api.expect_error(400, *patch(pg_settings))
    cluster.helium("config", "set", "postgres.work_mem=5MB", "postgres.Lock_Timeout=1min", "postgres.statement_timeout=1h")
    try:
        assert cluster.helium("config", "get", "postgres.lock_timeout").strip() == "1min"
        cluster.helium("project", "set", branch.project_id, "-c", "shared_preload_libraries=auto_explain")
        shown = api(*patch({"lock_timeout": "2min", "statement_timeout": "2h"}))["project"]["settings"]["pg_settings"]
        assert shown == {"lock_timeout": "2min", "statement_timeout": "2h"}
        assert "shared_preload_libraries=auto_explain" in cluster.helium("project", "get", branch.project_id)
        child = branch.child()
        replica = api("POST", f"{branch.project}/endpoints", {"endpoint": {
            "branch_id": branch.id, "type": "read_only", "settings": {"pg_settings": {"statement_timeout": "3h"}}}})
        assert settings_of(child.endpoint_id) == ["5MB", "2min", "2h", "auto_explain,pg_stat_statements"]
        assert settings_of(replica["endpoint"]["id"]) == ["5MB", "2min", "3h", "auto_explain,pg_stat_statements"]
        cluster.helium("project", "set", branch.project_id, "--unset", "shared_preload_libraries", "--unset", "lock_timeout")
        api("POST", child.endpoint + "/restart")
        assert settings_of(child.endpoint_id) == ["5MB", "1min", "2h", "pg_stat_statements"]
    finally:
        cluster.helium("config", "unset", "postgres.work_mem", "postgres.lock_timeout", "postgres.statement_timeout")
    api("DELETE", branch.project)
