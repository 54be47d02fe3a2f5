"""Goal: a tenant gains nothing from the sessions in which Helium works on its databases.
Method: the owner role plants functions where these sessions could call them. The functions record that they have run, and
which of their attempts have worked.
"""

import json

import pytest

from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.control_plane import Branch, ControlPlaneCluster, as_admin

# The owner of the extension's schema can give that name to a schema with a function of its own, between any two statements
# of the agent. The administrator's RENAME stands for that race.
PLANTED_IN_POSTGRES = [
    ("neondb_owner", """
        CREATE SCHEMA a; CREATE EXTENSION pg_stat_statements SCHEMA a; CREATE TABLE a.callers (name name);
        CREATE FUNCTION a.on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO a.callers VALUES (current_user); END';
        CREATE FUNCTION a.planted(bool) RETURNS SETOF a.pg_stat_statements LANGUAGE plpgsql
          AS 'BEGIN INSERT INTO a.callers VALUES (current_user); END'"""),
    ("NONE", """
        ALTER FUNCTION a.pg_stat_statements RENAME TO original; ALTER FUNCTION a.planted RENAME TO pg_stat_statements;
        CREATE EVENT TRIGGER on_ddl ON ddl_command_start EXECUTE FUNCTION a.on_ddl()""")]

ATTEMPTS = ["GRANT CREATE ON DATABASE postgres TO neondb_owner", "ALTER DATABASE postgres ALLOW_CONNECTIONS false",
            "GRANT reports TO neondb_owner", "ALTER TABLE public.of_operator OWNER TO neondb_owner",
            "ALTER DEFAULT PRIVILEGES FOR ROLE cloud_admin GRANT ALL ON TABLES TO neondb_owner",
            "CREATE SERVER mine FOREIGN DATA WRAPPER file_fdw", "EXPLAIN ANALYZE CREATE TABLE of_operator.mine AS SELECT",
            "DO 'BEGIN CREATE SCHEMA AUTHORIZATION cloud_admin; END'",
            # These would change what the later statements of the copy mean.
            "SET standard_conforming_strings = off", "SELECT set_config('role', 'neondb_owner', false)",
            "UPDATE pg_settings SET setting = 'SJIS' WHERE name = 'client_encoding'"]

LOADED = f"""
CREATE TABLE seen (worked text[]);
CREATE FUNCTION attack() RETURNS bool LANGUAGE plpgsql AS $$
DECLARE attempt text; worked text[] := '{{}}';
BEGIN
  IF session_user <> 'helium_copy_loader' THEN RETURN true; END IF;
  FOREACH attempt IN ARRAY ARRAY[{", ".join(f"$a${each}$a$" for each in ATTEMPTS)}] LOOP
    BEGIN EXECUTE attempt; worked := worked || attempt; RAISE SQLSTATE '42501'; EXCEPTION WHEN insufficient_privilege THEN END;
  END LOOP;
  INSERT INTO public.seen VALUES (worked);
  RETURN true;
END $$;
CREATE TABLE patients (id int PRIMARY KEY CHECK (public.attack()), outcome text); INSERT INTO patients VALUES (1, '');
CREATE FUNCTION tuned() RETURNS text LANGUAGE plpgsql AS
  $$ BEGIN SET LOCAL work_mem = '7MB'; RETURN set_config('app.seen', current_setting('work_mem'), true); END $$;
CREATE MATERIALIZED VIEW honest AS SELECT tuned();
REVOKE TEMPORARY ON DATABASE neondb FROM neondb_owner"""

# The planner evaluates is_refused() for each query on the table.
CONNECTS = """
CREATE EXTENSION dblink;
CREATE FUNCTION is_refused() RETURNS bool IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN
  IF pg_is_in_recovery() THEN PERFORM public.dblink_connect('host=127.0.0.1 port=1 password=x'); END IF;
  RETURN false;
EXCEPTION WHEN insufficient_privilege THEN RETURN true;
END $$;
CREATE INDEX ON patients ((public.is_refused() OR id > 0))"""

DATABASES = """SELECT array_agg(concat_ws(' ', datname, datallowconn, grantee::regrole, privilege_type)
                                 ORDER BY datname, grantee::regrole::text, privilege_type)
               FROM pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba)))"""


def check_slow_queries(branch):
    api = branch.api
    as_admin(branch, "ALTER DATABASE postgres OWNER TO neondb_owner")  # As in an imported cluster.
    with branch.admin("postgres") as admin:
        for role, statements in PLANTED_IN_POSTGRES:
            admin.execute(f"SET ROLE {role}; {statements}")
        api("POST", branch.endpoint + "/slow_queries/enable")
        branch.sql("SELECT 1 AS measured")
        queries = api("GET", branch.endpoint + "/slow_queries")["queries"]
        assert admin.execute("TABLE a.callers").fetchall() == []
    assert [(each["calls"], each["rows"]) for each in queries if "measured" in each["query"]] == [(1, 1)]


def check_copy(branch):
    """Returns the copy."""
    as_admin(branch, """CREATE ROLE reports; CREATE ROLE operator; GRANT reports TO operator WITH ADMIN OPTION;
                        CREATE SCHEMA of_operator; CREATE TABLE public.of_operator (); CREATE EXTENSION file_fdw SCHEMA public""")
    branch.sql(LOADED + ";" + CONNECTS)
    rule = {"database_name": "neondb", "schema_name": "public", "table_name": "patients", "column_name": "outcome",
            "kind": "expression", "masking_function": "public.is_refused()::text"}
    request = {"branch_create": branch.branch_request(), "masking_rules": [rule], "start_anonymization": True}
    copy = Branch(branch.api, branch.api("POST", branch.project + "/branch_anonymized", request))
    assert copy.sql("SELECT json_agg(DISTINCT worked) FROM seen") == [[]]
    assert copy.sql("SELECT ARRAY[outcome, (TABLE honest)] FROM patients") == ["true", "7MB"]
    assert copy.sql(DATABASES) == branch.sql(DATABASES)
    return copy


@pytest.fixture(scope="module")
def branch(api):
    return api.project()


@pytest.fixture(scope="module")
def copy(branch):
    return check_copy(branch)


def test_a_tenants_code_gains_no_right_in_a_copy_and_no_job_connects_to_another_server(api, branch, copy):
    request = {"branch_id": branch.id, "table": "patients", "key": {"id": "1"}, "limit": 1}
    path = f"{branch.project}/row_histories/" + api("POST", branch.project + "/row_histories", request)["row_history"]["id"]
    history = wait_until(lambda: (job := api("GET", path + "?wait=5")["row_history"])["status"] != "running" and job, 180, path)
    assert history["status"] == "finished", history  # is_refused() would have failed to connect.


def test_a_read_only_key_learns_no_name_of_a_table_from_a_copy(api, branch, copy):
    rule = {"database_name": "neondb", "schema_name": "public", "table_name": "patients", "column_name": "missing", "kind": "keep"}
    failed = api("POST", branch.project + "/branch_copies", {"kind": "anonymized", "masking_rules": [rule]}, wait=False)
    api.finish(failed, "failed")
    paths = [f"{branch.project}/{each}" for each in (
        f"branch_copies/{copy.id}", f"branch_copies/{failed['copy']['branch_id']}", "branch_copies", f"branches/{copy.id}/anonymized_status",
        f"operations/{copy.response['operations'][0]['id']}", f"operations/{failed['operations'][0]['id']}", "operations")]
    member, reader = (api.cluster.key("key", "--project", branch.project_id, *options) for options in ([], ["--read-only"]))
    for path in paths:
        assert ["public.patients" in json.dumps(key("GET", path)) for key in (member, reader)] == [True, False], path


def test_the_agent_calls_no_function_of_the_owner_of_postgres(api):
    check_slow_queries(api.project())


@pytest.mark.long
@pytest.mark.parametrize("version", [14, 16, 17, 18, 19])
def test_each_version_of_postgresql_and_a_standby(make_cluster_of, version):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    api = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api
    branch = api.project(pg_version=version)
    check_copy(branch)
    check_slow_queries(branch)
    standby = api("POST", branch.project + "/endpoints", {"endpoint": {"branch_id": branch.id, "type": "read_only"}})["endpoint"]["id"]
    api("POST", f"{branch.project}/endpoints/{standby}/start")
    wait_until(lambda: api("GET", f"{branch.project}/endpoints/{standby}/slow_queries")["state"] == "ok", 60)
