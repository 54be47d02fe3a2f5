"""Goal: a branch of production is usable with a new password, production's passwords do not open it, and nothing on it
connects to production. Method: follow a stock server that has everything that could go wrong, and read that server's log.
"""

import os
import signal
import subprocess

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, ROOT, wait_until
from harness.control_plane import Branch
from harness.leaked_verifiers import VERIFIERS, current_wal_segment, leaked_secrets
from harness.sources import Followed, own_api, servers  # noqa: F401
from harness.stock_server import each_version_only_15_by_default

SHOP = """
    CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE pair AS (a int, b int); CREATE DOMAIN price AS int CHECK (VALUE >= 0);
    CREATE TYPE span AS RANGE (subtype = float8);
    CREATE SCHEMA sales; CREATE TABLE sales.parted (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE sales.part PARTITION OF sales.parted DEFAULT; REVOKE ALL ON sales.part FROM postgres;
    CREATE TABLE item (id serial PRIMARY KEY, name text UNIQUE, cost price);
    INSERT INTO item (name, cost) VALUES ('balloon', 1), ('kite', 2);
    CREATE VIEW names AS SELECT name FROM item; CREATE MATERIALIZED VIEW costs AS SELECT cost FROM item;
    CREATE STATISTICS both_columns ON name, cost FROM item; CREATE POLICY own ON item TO postgres USING (true);
    CREATE AGGREGATE total (int) (sfunc = int4pl, stype = int); SELECT lo_from_bytea(7, 'large');
    CREATE FUNCTION peek() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$SELECT pg_read_file('PG_VERSION')$$;
    CREATE USER app PASSWORD 'production'; CREATE TABLE of_app (); ALTER TABLE of_app OWNER TO app;
    GRANT SELECT, UPDATE (cost) ON item TO app; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO app;
    ALTER ROLE postgres PASSWORD 'production'; ALTER ROLE postgres SET work_mem = '7MB'; CREATE EXTENSION dblink"""

FORCED_POLICY = """
    CREATE TABLE guarded AS SELECT 1 AS n; ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE VIEW all_guarded AS TABLE guarded; GRANT SELECT ON all_guarded TO app"""


def production(servers, version=15, **settings):
    server = servers.primary(version, max_prepared_transactions=2, log_connections="on", **settings)
    server.sql(SHOP)
    return server


def catch_up(server):
    """Waits until Helium has all commits, and returns the end of the WAL."""
    lsn = server.value("SELECT pg_current_wal_flush_lsn()::text", database="template1")
    wait_until(lambda: server.value(f"SELECT bool_or(flush_lsn >= '{lsn}') FROM pg_stat_replication", database="template1"), 120, "the follower")
    return lsn


def way_back(server):
    return f"host=127.0.0.1 port={server.pg_port} user=app password=production dbname=postgres application_name=way_back"


def assert_adopted(branch):
    assert branch.sql("SELECT string_agg(rolname, ',') FROM pg_roles WHERE rolsuper OR rolreplication") == "cloud_admin"
    for role in ("postgres", "app"):
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            branch.connect(user=role, password="production")
    with pytest.raises(psycopg.Error, match="cannot connect to another server"):
        branch.sql("SELECT dblink_connect('host=127.0.0.1 port=1 password=x')")


def dump(uri, version):
    text = subprocess.run([PG_DISTRIB_DIR / f"v{version}/bin/pg_dump", "--schema-only", uri], check=True, stdout=subprocess.PIPE, text=True).stdout
    # PostgreSQL 14 records the initial privileges of this schema for the bootstrap superuser.
    return [line for line in text.splitlines() if line and not line.startswith(("\\", "--")) and "SCHEMA public" not in line]


@each_version_only_15_by_default
def test_an_ordinary_role_takes_the_place_of_the_superuser(own_api, servers, version):
    server = production(servers, version)
    server.sql("BEGIN; INSERT INTO item (name) VALUES ('prepared'); PREPARE TRANSACTION 'open'")
    expected = dump(server.dsn(), version)
    child = Followed.add(own_api, server.url()).child()
    assert dump(child.uri, version) == expected
    assert child.sql("SELECT concat_ws(' ', user, current_database(), current_setting('work_mem'))") == "postgres postgres 7MB"
    assert_adopted(child)
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        child.sql("SELECT peek()")
    child.sql("SET lock_timeout = '1min'; ALTER TABLE item ADD note text; ALTER TABLE of_app ADD x int; ALTER TYPE mood ADD VALUE 'new'")
    assert child.sql("INSERT INTO item (name) VALUES ('prepared') RETURNING id") > 33

    # Neither a restart nor a branch repeats the adoption, which would remove the passwords.
    pid = child.agent("GET", "/v1/status")["postgres_pid"]
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: child.agent("GET", "/v1/status")["postgres_pid"] not in (0, None, pid), 120, "the restart")
    assert child.sql("SELECT count(*) FROM item") == 3
    assert child.child().sql("SELECT count(*) FROM item", password=child.password) == 3

    # PostgreSQL's own commands find every object of the new role.
    with child.admin("template1") as admin:
        admin.execute("REASSIGN OWNED BY postgres TO app")
    with child.admin("postgres") as admin:
        admin.execute("REASSIGN OWNED BY postgres TO app; DROP OWNED BY postgres; DROP ROLE postgres")
        columns = admin.execute("SELECT fktable::text, fkcols[1] FROM pg_get_catalog_foreign_keys() "
                                "WHERE pktable = 'pg_authid'::regclass AND NOT is_array").fetchall()
        assert [each for each in columns if admin.execute("SELECT 1 FROM %s WHERE %s = 16383" % each).fetchone()] == []


@pytest.mark.long
@each_version_only_15_by_default
def test_the_roles_and_triggers_of_a_source_gain_nothing(own_api, servers, version):
    server = production(servers, version)
    server.sql("""
        CREATE USER boss SUPERUSER; CREATE USER deputy IN ROLE postgres, boss; CREATE USER shell CREATEROLE IN ROLE pg_execute_server_program;
        CREATE USER cloud_admin PASSWORD 'production' ROLE app; CREATE ROLE helium_owner ROLE app; CREATE ROLE source_helium_owner;
        CREATE FUNCTION native(int) RETURNS int SECURITY DEFINER LANGUAGE internal AS 'int4abs';
        GRANT CREATE ON DATABASE postgres TO app; GRANT CREATE ON SCHEMA public TO app; SET ROLE app; CREATE EXTENSION tcn;
        CREATE FUNCTION who() RETURNS text SECURITY DEFINER RETURN user; ALTER EXTENSION tcn ADD FUNCTION who();
        CREATE VIEW verifiers AS TABLE pg_authid; ALTER EXTENSION tcn ADD VIEW verifiers; RESET ROLE;
        GRANT EXECUTE ON FUNCTION pg_read_file(text) TO app; SET ROLE boss; CREATE EXTENSION hstore; CREATE TABLE of_boss ();
        CREATE FUNCTION trap() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'the trigger has fired'; END$$;
        CREATE EVENT TRIGGER trap ON ddl_command_start EXECUTE FUNCTION trap(); ALTER EVENT TRIGGER trap ENABLE ALWAYS""")
    (server.data / "pg_hba.conf").write_text("host all,replication all all trust\n")
    server.stop()
    server.start().user = "boss"
    for statement in ('ALTER ROLE postgres RENAME TO "the \\1 ""root"', 'ALTER ROLE "the \\1 ""root" NOLOGIN VALID UNTIL \'2001-01-01\'',
                      "ALTER DATABASE postgres RENAME TO shop", "GRANT ALTER SYSTEM ON PARAMETER archive_command TO app" * (version >= 15)):
        server.sql(statement, database="template1")
    main = Followed.add(own_api, server.url().replace("/postgres?", "/template1?"))
    server.sql("ALTER DATABASE shop SET session_preload_libraries = missing", database="template1")
    catch_up(server)
    child = main.child()
    assert_adopted(child)
    assert child.sql("SELECT user", dbname="postgres") == 'the \\1 "root'
    child.sql("ALTER TABLE item ADD note text; DROP TABLE of_boss")
    assert child.sql("SELECT ARRAY[who(), viewowner::text] FROM pg_views WHERE viewname = 'verifiers'") == ["app", "app"]
    assert child.sql("SELECT proowner FROM pg_proc WHERE proname = 'akeys'") == 10
    assert child.sql("SELECT prosecdef FROM pg_proc WHERE proname = 'native'") is False
    assert child.sql("""SELECT array_agg(rolname::text) FROM pg_roles WHERE rolname !~ '^pg_' AND (pg_has_role(oid, 10::oid, 'MEMBER')
        OR pg_has_role(oid, 'pg_execute_server_program', 'MEMBER') OR has_function_privilege(oid, 'pg_read_file(text)', 'EXECUTE'))""") == ["cloud_admin"]
    assert not child.sql("SELECT pg_has_role('app', 'helium_owner', 'MEMBER')")
    assert version == 14 or not child.sql("SELECT has_parameter_privilege('app', 'archive_command', 'ALTER SYSTEM')")


@pytest.mark.long
def test_every_kind_of_descendant_is_adopted(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    own_api("PATCH", main.path, {"branch": {"protected": False}})
    assert_adopted(main.child(endpoint=False).child())
    child = main.child()
    child.sql("DROP VIEW names")
    assert_adopted(child.child(parent_lsn=child.get()["parent_lsn"]))
    own_api("POST", child.path + "/restore", {"source_branch_id": main.id, "preserve_under_name": "old"})
    assert_adopted(child)
    assert child.sql("SELECT count(*) FROM names") == 2

    snapshot = own_api("POST", main.path + "/snapshot")["snapshot"]["id"]
    restored = own_api("POST", f"{main.project}/snapshots/{snapshot}/restore", {})
    assert_adopted(Branch(own_api, restored).child())

    replica = own_api("POST", child.project + "/endpoints", {"endpoint": {"branch_id": child.id, "type": "read_only"}})["endpoint"]
    with psycopg.connect(child.uri.replace(child.endpoint_id, replica["id"]), autocommit=True) as connection:
        child.sql("DELETE FROM item")
        wait_until(lambda: not connection.execute("TABLE item").fetchall(), 120, "the replica")

    main.cluster.helium("timeline", "branch", "--tenant-id", main.project_id, "--branch-name", "by_command")
    count = "SELECT count(*) FROM pg_authid WHERE rolname = 'app' AND rolpassword IS NULL"
    assert main.cluster.helium("psql", "--tenant-id", main.project_id, "by_command", "-Atc", count).strip().endswith("1")
    agent = main.cluster.key("agent", "--project", main.project_id, "--branches-of", main.id)
    assert "follows a source" in agent.expect_error(403, "POST", main.project + "/branches", main.branch_request())


@pytest.mark.long
def test_no_job_runs_although_the_adoption_is_killed(own_api, servers):
    subprocess.run([ROOT / "scripts" / "deps", "extensions"], check=True)
    server = production(servers, shared_preload_libraries="pg_cron", max_logical_replication_workers=0, **{"cron.max_running_jobs": 0})
    server.sql(f"""
        CREATE EXTENSION pg_cron; CREATE EXTENSION postgres_fdw; CREATE TABLE ran ();
        SELECT cron.schedule('@reboot', 'INSERT INTO ran DEFAULT VALUES');
        SELECT cron.schedule('@reboot', $$SELECT dblink_connect('{way_back(server)}')$$);
        CREATE SUBSCRIPTION back CONNECTION '{way_back(server)}' PUBLICATION p WITH (connect = false); ALTER SUBSCRIPTION back ENABLE;
        CREATE SERVER back FOREIGN DATA WRAPPER postgres_fdw; CREATE USER MAPPING FOR postgres SERVER back OPTIONS (user 'app', password 'production');
        CREATE FUNCTION slow(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS
          $$BEGIN IF to_regrole('cloud_admin') IS NOT NULL THEN PERFORM pg_sleep(1.5); END IF; RETURN $1; END$$;
        CREATE EXTENSION unaccent; CREATE FUNCTION plain(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT unaccent($1)';
        CREATE INDEX ON item (plain(name));
        CREATE INDEX slow ON item (slow(name))""")
    main = Followed.add(own_api, server.url(), accepted_risks=["collation_version"])
    # With connections allowed, only the adoption itself protects production.
    main.cluster.helium("project", "set", main.project_id, "-c", "shared_preload_libraries=pg_cron", "-c", "helium.outgoing_connections=on")
    child = main.child()
    log = child.dir / "compute.log"
    wait_until(lambda: log.exists() and "rebuilding an index" in log.read_text(), 120, "the adoption")
    os.kill(child.agent_pid(), signal.SIGKILL)
    assert child.sql("SELECT count(*) FROM cron.job WHERE NOT active") == 2
    assert log.read_text().count("adopting the data") == 2
    assert child.sql("SELECT count(*) FROM ran") == 0
    assert child.sql("SELECT (subenabled, subslotname, subconninfo)::text FROM pg_subscription") == "(f,,host=removed.invalid)"
    assert child.sql("SELECT umoptions FROM pg_user_mapping") == ["user=app"]
    for index, is_rebuilt in (("item_name_key", True), ("item_pkey", False)):
        assert child.sql(f"SELECT relfilenode <> oid FROM pg_class WHERE relname = '{index}'") == is_rebuilt
    assert "application_name=way_back" not in server.log.read_text()
    child.sql(f"SELECT dblink_connect('{way_back(server)}')")
    assert "application_name=way_back" in server.log.read_text()

    # BYPASSRLS lets the owner write a superuser's job, but only the owner's own job runs.
    child.sql("CREATE TABLE ran_as (name text)")
    child.sql("""INSERT INTO cron.job (jobid, schedule, command, nodeport, username)
                 SELECT 100 + n, '* * * * *', 'INSERT INTO ran_as VALUES (user)', 1, name
                 FROM unnest('{cloud_admin, postgres}'::text[]) WITH ORDINALITY u (name, n)""")
    wait_until(lambda: child.sql("SELECT count(*) FROM ran_as"), 180, "the job", interval=1)
    assert child.sql("SELECT array_agg(DISTINCT username) FROM cron.job_run_details WHERE jobid > 100") == ["postgres"]


@pytest.mark.long
def test_a_cutover_keeps_passwords_and_its_past_is_still_adopted(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    server.sql("BEGIN; INSERT INTO item (name) VALUES ('prepared'); SET ROLE app; PREPARE TRANSACTION 'open'")
    server.sql(FORCED_POLICY)
    before = catch_up(server)
    snapshot = own_api("POST", main.path + "/snapshot")["snapshot"]["id"]
    server.stop()
    wait_until(lambda: own_api.send("POST", main.project + "/source/cutover", {})[0] < 300, 120, "the cutover")
    path = f"{main.project}/connection_uri?role_name=postgres&database_name=postgres"
    wait_until(lambda: own_api("GET", main.path + "/endpoints")["endpoints"], 120, "the endpoint")
    main.uri = own_api("GET", path)["uri"] + "&password=production"
    main.sql("COMMIT PREPARED 'open'", user="app")
    assert main.sql("SELECT count(*) FROM item", user="app") == 3
    main.sql("ALTER TABLE item ADD note text")
    with pytest.raises(psycopg.Error, match="could not establish connection"):
        main.sql("SELECT dblink_connect('host=127.0.0.1 port=1 password=x')")
    own_api("PATCH", main.path, {"branch": {"protected": False}})
    assert_adopted(main.child(parent_lsn=before))
    with psycopg.connect(own_api("GET", f"{path}&lsn={before}")["uri"], password="production") as past:
        assert len(past.execute("TABLE item").fetchall()) == 2
        assert past.execute("TABLE guarded").fetchall() == [(1,)]

    restore = f"{main.project}/snapshots/{snapshot}/restore"
    preview = Branch(own_api, own_api("POST", restore, {}))
    assert "same request" in own_api.expect_error(422, "POST", preview.path + "/finalize_restore", {})
    own_api("POST", restore, {"finalize_restore": True})
    assert main.sql("SELECT count(*) FROM all_guarded", user="app") == 1
    assert main.sql("SELECT gid FROM pg_prepared_xacts") == "open"
    with pytest.raises(psycopg.Error, match="could not establish connection"):
        main.sql("SELECT dblink_connect('host=127.0.0.1 port=1 password=x')")


@pytest.mark.long
def test_a_branch_whose_adoption_fails_admits_nobody(own_api, servers):
    server = production(servers)
    server.sql("""CREATE FUNCTION changes(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS
                    $$BEGIN RETURN coalesce(to_regrole('cloud_admin')::text, $1); END$$;
                  CREATE UNIQUE INDEX broken ON item (changes(name))""")
    main = Followed.add(own_api, server.url(), accepted_risks=["collation_version"])
    main.cluster.helium("timeline", "branch", "--tenant-id", main.project_id, "--branch-name", "dev")
    main.cluster.expect_log("could not adopt")
    for _ in range(2):
        result = main.cluster.run("psql", "--tenant-id", main.project_id, "dev", "-c", "SELECT", check=False)
        assert result.returncode != 0 and 'could not create unique index "broken"' in result.stderr


@pytest.mark.long
def test_replication_from_a_branch_shows_no_verifier_of_production(own_api, servers):
    server = production(servers)
    server.sql("".join(f"CREATE ROLE r{n} SUPERUSER PASSWORD 'md5{'ab' * 16}';" for n in range(100)))
    server.sql("BEGIN; ALTER ROLE app CREATEDB; PREPARE TRANSACTION 'open'")
    main = Followed.add(own_api, server.url())
    own_api("PATCH", main.project, {"project": {"settings": {"enable_logical_replication": True}}})
    child = main.child()
    assert leaked_secrets(child, current_wal_segment(child.uri), server.value(VERIFIERS)) == []
