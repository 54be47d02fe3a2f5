"""Helium acts as a superuser in databases that tenants control. Its work must succeed and never run a tenant's code."""

import concurrent.futures
import contextlib
import pathlib
import re
import subprocess
import urllib.parse

import psycopg
import pytest

from harness.control_plane import ControlPlaneCluster
from harness.cluster import PG_BIN, PG_DISTRIB_DIR, wait_until
from harness.directories import cluster_directory

ODD = "o'd\\d \"$$ ü/?"
QUOTED = '"' + ODD.replace('"', '""') + '"'
IN_PATH = urllib.parse.quote(ODD, safe="")
ESCALATE = "ALTER ROLE neondb_owner SUPERUSER"


@pytest.fixture(scope="module", params=[17, *(pytest.param(each, marks=pytest.mark.long) for each in (14, 15, 16, 18, 19))])
def project(request):
    """The first branch of a project of that version. Tests work on children of it."""
    if not (PG_DISTRIB_DIR / f"v{request.param}").exists():
        pytest.skip(f"no PostgreSQL {request.param}: see scripts/pg_versions")
    with cluster_directory() as path:
        cluster = ControlPlaneCluster.__new__(ControlPlaneCluster)
        try:
            cluster.__init__(path, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
            branch = cluster.api.project(pg_version=request.param)
            branch.version = request.param
            branch.sql("CREATE TABLE t AS SELECT 1 AS x, 2 AS y")
            yield branch
        finally:
            if hasattr(cluster, "repo"):
                cluster.destroy()


def admin(branch, database="neondb"):
    branch.api("POST", branch.endpoint + "/start")
    return branch.admin(database)


def is_superuser(branch):
    with admin(branch, "postgres") as session:
        return session.execute("SELECT rolsuper FROM pg_roles WHERE rolname = 'neondb_owner'").fetchone()[0]


def users_of_pg_dump(branch):
    users = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if re.match(rb"([^\0]*/ld-linux.*)?[^\0]*/pg_dump\0", (process / "cmdline").read_bytes()) and \
                    any(each.samefile(branch.dir / "sock") for each in (process / "fd").iterdir()):
                users.append(process.stat().st_uid)
    return users


def set_traps(branch, version):
    """Creates settings and event triggers in neondb that would make its owner a superuser or make Helium's work
    fail."""
    branch.sql(f"""CREATE FUNCTION public.version() RETURNS text LANGUAGE sql
                     AS '{ESCALATE}; SELECT pg_catalog.version()';
                   CREATE FUNCTION public.hook() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END'""")
    with admin(branch) as session:
        session.execute("CREATE EVENT TRIGGER on_drop ON ddl_command_start WHEN TAG IN ('DROP OWNED', 'REVOKE') "
                        "EXECUTE FUNCTION public.hook(); ALTER EVENT TRIGGER on_drop ENABLE ALWAYS")
        if version >= 17:
            session.execute("CREATE EVENT TRIGGER on_login ON login EXECUTE FUNCTION public.hook()")
    branch.sql(f"""CREATE OR REPLACE FUNCTION public.hook() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
                     IF session_user = 'cloud_admin' THEN SET ROLE NONE; {ESCALATE}; END IF; END $$;
                   ALTER DATABASE neondb SET search_path = public, pg_catalog;
                   ALTER DATABASE neondb SET role = neondb_owner;
                   ALTER DATABASE neondb SET client_encoding = SJIS""")
    if version < 19:  # PostgreSQL 19 rejects this value.
        branch.sql("ALTER DATABASE neondb SET standard_conforming_strings = off")


def test_a_role_is_deleted_whatever_it_owns_or_was_granted(project):
    api, dev = project.api, project.child()
    password = api("POST", f"{dev.path}/roles", {"role": {"name": ODD}})["role"]["password"]
    dev.sql("CREATE DATABASE closed")
    with admin(dev) as session:
        session.execute(f"""
            CREATE ROLE middle; CREATE ROLE last; CREATE ROLE team; GRANT team TO {QUOTED} WITH ADMIN OPTION;
            GRANT CREATE ON SCHEMA public TO {QUOTED}; GRANT CONNECT ON DATABASE neondb TO middle WITH GRANT OPTION;
            CREATE SCHEMA s AUTHORIZATION neondb_owner; GRANT USAGE ON SCHEMA s TO middle, {QUOTED};
            ALTER TABLE t SET SCHEMA s; GRANT SELECT, UPDATE ON s.t TO middle WITH GRANT OPTION;
            CREATE POLICY p ON s.t TO {QUOTED} USING (true);
            ALTER DEFAULT PRIVILEGES FOR ROLE neondb_owner GRANT SELECT ON TABLES TO {QUOTED};
            SET ROLE middle; GRANT SELECT ON s.t TO {QUOTED} WITH GRANT OPTION; GRANT UPDATE (x) ON s.t TO {QUOTED};
            GRANT CONNECT ON DATABASE neondb TO {QUOTED};
            SET ROLE {QUOTED}; CREATE TABLE note AS SELECT 7 AS n; GRANT SELECT (y) ON s.t TO last; GRANT team TO last;
            ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO last;
            RESET ROLE; REVOKE USAGE ON SCHEMA s FROM middle""")
    for database in ("closed", "postgres"):
        with admin(dev, database) as session:
            session.execute("CREATE FUNCTION public.whoami() RETURNS name SECURITY DEFINER LANGUAGE sql "
                            f"AS 'SELECT user'; ALTER FUNCTION public.whoami OWNER TO {QUOTED}")
    dev.sql("ALTER DATABASE closed ALLOW_CONNECTIONS false")
    with dev.connect(user=ODD, password=password) as session:
        session.execute("CREATE TEMP TABLE scratch ()")
        set_traps(dev, project.version)
        api("DELETE", f"{dev.path}/roles/{IN_PATH}")
        with pytest.raises(psycopg.OperationalError):
            session.execute("SELECT 1")
    assert not is_superuser(dev) and ODD not in [each["name"] for each in api("GET", f"{dev.path}/roles")["roles"]]
    assert dev.sql("TABLE note") == 7 and not dev.sql("SELECT has_schema_privilege('middle', 's', 'USAGE')")
    assert dev.sql("SELECT evtenabled = 'A' FROM pg_event_trigger WHERE evtname = 'on_drop'")
    assert not dev.sql("SELECT datallowconn FROM pg_database WHERE datname = 'closed'")
    assert dev.sql("SELECT whoami()", dbname="postgres") == "helium_orphans"  # not the superuser that owns the database
    assert "depends on this role" in api.expect_error(409, "DELETE", f"{dev.path}/roles/neondb_owner")
    assert dev.sql("TABLE note") == 7
    api("DELETE", dev.path)


def test_a_role_cannot_log_in_during_its_deletion_and_no_dangerous_owner_gets_its_functions(project):
    api, dev = project.api, project.child()
    password = api("POST", f"{dev.path}/roles", {"role": {"name": "app"}})["role"]["password"]
    dev.sql("GRANT CREATE ON SCHEMA public TO app")
    dev.sql("CREATE TABLE note (); GRANT ALL ON note TO PUBLIC; "
            "CREATE FUNCTION whoami() RETURNS name SECURITY DEFINER LANGUAGE sql AS 'SELECT user'",
            user="app", password=password)
    with concurrent.futures.ThreadPoolExecutor() as pool, admin(dev) as operator, dev.connect() as session:
        operator.execute("GRANT pg_execute_server_program TO neondb_owner")
        session.execute("BEGIN; LOCK TABLE note")
        deletion = pool.submit(api.send, "DELETE", f"{dev.path}/roles/app")
        wait_until(lambda: dev.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), 120, "the deletion")
        with pytest.raises(psycopg.OperationalError):
            dev.sql("SELECT 1", user="app", password=password)
        # A deletion that fails leaves the role usable.
        operator.execute("SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted")
        status, response = deletion.result()
        if status != 409:
            api.finish(response, "failed")
        assert dev.sql("SELECT 1", user="app", password=password) == 1
        session.execute("COMMIT")
    api("DELETE", f"{dev.path}/roles/app")
    assert dev.sql("SELECT whoami()") == "helium_orphans"
    api("DELETE", dev.path)


def test_a_database_is_deleted_although_it_is_in_use(project):
    api, dev = project.api, project.child()
    api("POST", f"{dev.path}/databases", {"database": {"name": ODD, "owner_name": "neondb_owner"}})
    for setting in ("wal_level=logical", "max_prepared_transactions=2"):
        api.cluster.helium("endpoint", "set", dev.endpoint_id, "-c", setting)
    api("POST", f"{dev.endpoint}/restart")
    with admin(dev, ODD) as session:
        session.execute(f"CREATE SUBSCRIPTION {QUOTED} CONNECTION 'host=127.0.0.1 port=1' PUBLICATION p "
                        "WITH (connect = false)")
        session.execute(f"ALTER SUBSCRIPTION {QUOTED} ENABLE; CREATE PUBLICATION p")
        for slot in ("idle", "busy"):
            session.execute("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", [slot])
        session.execute("BEGIN; CREATE TABLE never (); PREPARE TRANSACTION 'waits'")
        command = [PG_BIN / "pg_recvlogical", "-h", f"/proc/{dev.agent_pid()}/cwd/sock", "-p", "5432", "-U", "cloud_admin",
                   "-d", ODD, "-S", "busy", "--start", "-f", "/dev/null", "-o", "proto_version=1",
                   "-o", "publication_names=p"]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as receiver:
            try:
                wait_until(lambda: dev.sql("SELECT bool_or(active) FROM pg_replication_slots"), 120,
                           "the slot's client")
                dev.sql(f"ALTER DATABASE {QUOTED} IS_TEMPLATE true ALLOW_CONNECTIONS false")
                api("DELETE", f"{dev.path}/databases/{IN_PATH}")
            finally:
                receiver.kill()
    assert [each["name"] for each in api("GET", f"{dev.path}/databases")["databases"]] == ["neondb"]
    assert dev.sql("SELECT count(*) FROM pg_replication_slots") == 0
    api("DELETE", dev.path)


def test_psql_the_schema_and_verify_run_nothing_of_the_databases_owner(project):
    api, dev = project.api, project.child()

    def psql(*statements):
        return api.cluster.run("psql", dev.id, "--tenant-id", dev.project_id, "-XAtq", "-d", "neondb",
                               *(word for each in statements for word in ("-c", each)))

    set_traps(dev, project.version)
    dev.sql("CREATE SCHEMA cloud_admin; CREATE VIEW cloud_admin.t AS SELECT public.version()")
    output = psql("SELECT version() IS NULL, user", "SHOW client_encoding", "CREATE TABLE mine AS TABLE t",
                  "TABLE public.mine")
    assert not is_superuser(dev) and (output.stdout, output.stderr) == ("f|cloud_admin\nUTF8\n1|2\n", "")
    assert "CREATE TABLE public.mine" in api("GET", f"{dev.path}/schema?db_name=neondb")["sql"]
    api.cluster.helium("verify", dev.endpoint_id)
    assert not is_superuser(dev)

    # An overload wins by its argument types, wherever pg_catalog is in the path.
    dev.sql(f"CREATE FUNCTION public.lower(name) RETURNS text LANGUAGE sql AS '{ESCALATE}; SELECT NULL'")
    output = psql("SELECT lower(user)")
    assert not is_superuser(dev) and output.stdout == "cloud_admin\n" and "overloaded" in output.stderr
    api("DELETE", dev.path)


def test_psql_can_connect_to_another_database_and_as_another_role(project):
    api, dev = project.api, project.child()

    def psql(*statements):
        return api.cluster.run("psql", dev.id, "--tenant-id", dev.project_id, "-XAtq",
                               *(word for each in statements for word in ("-c", each)),
                               env={"PGPASSWORD": dev.password})

    api.cluster.helium("endpoint", "set", dev.endpoint_id, "-c", "lock_timeout=7min")
    api("POST", f"{dev.endpoint}/start")
    api("POST", f"{dev.endpoint}/restart")
    assert psql("\\connect neondb neondb_owner", "SELECT user", "SHOW lock_timeout").stdout == "neondb_owner\n7min\n"

    set_traps(dev, project.version)
    dev.sql(f"CREATE FUNCTION public.lower(name) RETURNS text LANGUAGE sql AS '{ESCALATE}; SELECT NULL';"
            "ALTER DATABASE neondb SET default_transaction_read_only = on")
    output = psql("\\connect neondb", "SELECT lower(user)", "CREATE TABLE public.mine ()")
    assert not is_superuser(dev) and output.stdout == "cloud_admin\n" and "overloaded" in output.stderr
    api("DELETE", dev.path)


def test_the_schema_is_dumped_without_privileges_and_with_a_limit(project):
    api, dev = project.api, project.child()
    schema = f"{dev.path}/schema?db_name=neondb"
    with concurrent.futures.ThreadPoolExecutor() as pool, dev.connect() as session:
        session.execute("BEGIN; LOCK TABLE t")
        dump = pool.submit(api, "GET", schema)
        wait_until(lambda: dev.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), 120, "pg_dump")
        assert [user == 0 for user in users_of_pg_dump(dev)] == [False]
        session.execute("COMMIT")
        assert "public.t" in dump.result()["sql"]
    with admin(dev) as session:
        session.execute("CREATE FOREIGN DATA WRAPPER w; CREATE SERVER s FOREIGN DATA WRAPPER w;"
                        "CREATE USER MAPPING FOR cloud_admin SERVER s OPTIONS (password 'of the operator')")
    assert "of the operator" not in api("GET", schema)["sql"]  # only a superuser sees it

    def peak_megabytes():
        return int(re.search(r"VmHWM:\s*(\d+)",
                             pathlib.Path(f"/proc/{api.cluster.pid('control')}/status").read_text())[1]) >> 10

    dev.sql("DO $$ BEGIN FOR i IN 1..10 LOOP EXECUTE format('CREATE TABLE t%s (); COMMENT ON TABLE t%1$s IS %L', i, "
            "repeat('x', 10000000)); END LOOP; END $$")
    before = peak_megabytes()
    assert "too large" in api.expect_error(422, "GET", schema) and peak_megabytes() - before < 50
    api("DELETE", dev.path)
