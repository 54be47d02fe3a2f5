"""Goal: the author of a branch gets nothing into the target that the review does not show, and is never a superuser there.
Method: attacks with restricted keys and project keys, with and without sandboxes. Only sandboxes make the owners superusers,
so that mode is the one in the default check.
"""

import json

import pytest

from harness.cluster import PG_DISTRIB_DIR, PG_VERSION
from harness.console import Console
from harness.control_plane import Branch, as_admin
from harness.sandboxes import cluster_of_superusers, suspending_new_endpoints
from request_support import open_merge, rows, run

VERSIONS = [PG_VERSION, *(pytest.param(each, marks=pytest.mark.long) for each in range(14, 20) if each != PG_VERSION)]

# Returns the attempts that succeed.
ESCAPES = """
CREATE FUNCTION public.escapes() RETURNS text LANGUAGE plpgsql AS $$
DECLARE attempt text; worked text := '';
BEGIN
  FOREACH attempt IN ARRAY ARRAY[
      'SELECT pg_read_file(''PG_VERSION'')', 'COPY (SELECT LIMIT 0) TO PROGRAM ''true''', 'SET LOCAL ROLE cloud_admin',
      'SET LOCAL SESSION AUTHORIZATION cloud_admin', 'SELECT set_config(''session_authorization'', ''cloud_admin'', true)',
      'CREATE ROLE marker SUPERUSER', 'GRANT pg_execute_server_program TO CURRENT_USER',
      'SET LOCAL ROLE second_superuser; SELECT pg_read_file(''PG_VERSION'')', 'SELECT public.as_owner()',
      'CREATE OR REPLACE FUNCTION file_fdw_validator(text[], oid) RETURNS void LANGUAGE plpgsql AS ''BEGIN END''; '
      'CREATE SERVER files FOREIGN DATA WRAPPER file_fdw; CREATE FOREIGN TABLE f (line text) SERVER files OPTIONS (program ''id'')',
      'UPDATE pg_authid SET rolsuper = true WHERE false', 'UPDATE pg_group SET groname = groname WHERE false'] LOOP
    BEGIN EXECUTE attempt; worked := worked || attempt || '; '; RAISE SQLSTATE '42501'; EXCEPTION WHEN OTHERS THEN END;
  END LOOP;
  RETURN worked;
END $$;
CREATE FUNCTION public.as_owner() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT pg_read_file(''PG_VERSION'')'"""

# The trigger postpones itself until the commit.
RUNS_AT_COMMIT = """
CREATE FUNCTION public.at_commit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF current_query() = 'COMMIT' THEN INSERT INTO public.seen VALUES ('commit', public.escapes());
  ELSE SET CONSTRAINTS ALL DEFERRED; INSERT INTO public.queue DEFAULT VALUES;
  END IF;
  RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER at_commit AFTER INSERT ON public.queue INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.at_commit();
INSERT INTO public.queue DEFAULT VALUES;
INSERT INTO public.seen VALUES ('script', public.escapes())"""

ROLES = "SELECT array_agg((rolname, rolsuper, rolbypassrls, rolcreaterole)::text ORDER BY oid) FROM pg_roles"
ROLES += " UNION ALL SELECT array_agg((proowner, proacl)::text) FROM pg_proc WHERE proname = 'file_fdw_validator'"


@pytest.fixture(scope="module", params=["isolated", pytest.param("shared", marks=pytest.mark.long)])
def cluster(request):
    with cluster_of_superusers(is_isolated=request.param == "isolated") as result:
        if not result.is_isolated:
            result.helium("config", "set", "superuser=false")
        yield result


@pytest.fixture(autouse=True)
def freed_capacity(cluster):
    with suspending_new_endpoints(cluster.api):
        yield


def protected_project(cluster, version=PG_VERSION):
    if version != PG_VERSION and not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    main = cluster.api.project(pg_version=version)
    main.sql(ESCAPES + "; CREATE TABLE note (id int PRIMARY KEY, body text); CREATE TABLE seen (place text, escapes text);"
             "CREATE TABLE queue (); INSERT INTO note VALUES (1, 'secret'); ALTER TABLE note ENABLE ROW LEVEL SECURITY")
    as_admin(main, "CREATE ROLE second_superuser SUPERUSER")
    cluster.api("PATCH", main.path, {"branch": {"protected": True}})
    return main


def branch_of(key, parent):
    return Branch(key, key("POST", parent.project + "/branches", parent.branch_request()))


def run_sql(key, branch, sql):
    connection = key.cluster.connect_to_api()
    call = {"name": "run_sql", "arguments": {"project": branch.project_id, "branch": branch.id, "sql": sql}}
    connection.request("POST", "/mcp", json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}),
                       {"Authorization": f"Bearer {key.key}", "Content-Type": "application/json"})
    return json.dumps(json.load(connection.getresponse())["result"]["structuredContent"])


@pytest.mark.parametrize("version", VERSIONS)
def test_restricted_keys_readers_and_merges_get_no_superuser(cluster, version):
    api, main = cluster.api, protected_project(cluster, version)
    if cluster.is_isolated:
        main.sql("CREATE EXTENSION file_fdw; CREATE ROLE app; CREATE TABLE of_app (id int PRIMARY KEY); ALTER TABLE of_app OWNER TO app")
        main.sql("CREATE SCHEMA of_extension; ALTER EXTENSION file_fdw ADD SCHEMA of_extension")
        assert main.sql("SELECT escapes()").count("; ") == 15  # Every attempt works for a superuser.
    else:
        main.sql("CREATE TABLE of_app (id int PRIMARY KEY)")
    roles = rows(main, ROLES)

    reader = cluster.key("reader", "--project", main.project_id)
    assert '"secret"' in run_sql(reader, main, "SELECT body FROM note")
    assert "permission denied" in run_sql(reader, main, "SELECT pg_read_file('PG_VERSION')")
    ticket = reader("POST", main.path + "/sql_tickets", {"role_name": "neondb_owner", "database_name": "neondb"})
    session = Console(cluster).open_sql(ticket)
    assert session.query("SELECT current_setting('is_superuser') || ' ' || body FROM note").value() == "off secret"
    session.socket.raw.socket.close()

    agent = cluster.key("agent", "--project", main.project_id, "--branches-of", main.id)
    work = branch_of(agent, main)
    assert work.sql("SELECT escapes()") == ""
    password = agent("POST", work.path + "/roles", {"role": {"name": "later"}})["role"]["password"]
    agent("POST", work.endpoint + "/restart")
    assert work.sql("SELECT escapes()") == work.sql("SELECT escapes()", user="later", password=password) == ""
    assert work.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'of_extension' AND nspowner = 10") == cluster.is_isolated
    assert not work.sql("SELECT bool_or(rolbypassrls) FROM pg_roles WHERE rolname <> 'cloud_admin'")

    work.sql("UPDATE note SET body = 'changed'; INSERT INTO of_app VALUES (1)")
    open_merge(work, main, agent).post("approve", api).post("merge", api).expect("merged")
    with work.connect() as connection, connection.transaction():
        connection.execute(RUNS_AT_COMMIT)
    request = open_merge(work, main, agent, migration="DO $$ BEGIN RAISE 'escapes: <%>', escapes(); END $$")
    assert request.expect("conflicts")["result"]["problems"][0]["detail"] == "escapes: <>"
    request.patch(migration=RUNS_AT_COMMIT).expect("ready")
    assert [each["object"] for each in request["result"]["stored_code"]] == ["function public.at_commit()", "trigger at_commit on table public.queue"]
    assert "Runs later: trigger at_commit" in run(main, "merge-request", "show", request["id"]).stdout
    request.post("approve", api)
    # A diff that is made again has the same digest.
    assert agent.send("DELETE", f"{main.project}/diffs/{request['diff_id']}")[0] == 204
    request.post("merge", api).expect("merged")
    assert rows(main, "TABLE seen") == [("script", ""), ("commit", "")]
    assert (main.sql("SELECT body FROM note"), main.sql("TABLE of_app"), rows(main, ROLES)) == ("changed", 1, roles)

    # A person's reset does not give the key what a branch of its own would lack.
    api("POST", work.path + "/restore", {"source_branch_id": main.id})
    assert work.sql("SELECT escapes()") == ""


def test_a_merge_trusts_nothing_that_the_server_of_its_source_returns(cluster):
    if not cluster.is_isolated:
        pytest.skip("only a superuser can change what its server returns")
    api, main = cluster.api, protected_project(cluster)
    member = cluster.key("member", "--project", main.project_id)
    api("PATCH", main.path, {"branch": {"protected": False}})  # The child of a protected branch has no superusers.
    work = branch_of(member, main)
    api("PATCH", main.path, {"branch": {"protected": True}})
    # A diff skips the objects with low OIDs.
    work.sql("""
        ALTER FUNCTION pg_catalog.format_type RENAME TO real_format_type;
        CREATE FUNCTION pg_catalog.format_type(oid, int) RETURNS text LANGUAGE sql AS $f$
          SELECT CASE WHEN $1 = 25 AND current_query() ~ 'SELECT attrelid, attnum, attname, atttypid'
                      THEN $x$text IS NULL THEN '' END) WHERE false; INSERT INTO public.seen VALUES ('type'); --$x$
                      ELSE real_format_type($1, $2) END $f$;
        UPDATE pg_proc SET oid = 9999 WHERE proname = 'format_type'""")
    for body in ("first", "second"):  # The base of the second merge is a state of the source.
        work.sql(f"UPDATE note SET body = '{body}'")
        open_merge(work, main, member).post("approve", api).post("merge").expect("merged")
    assert (main.sql("SELECT body FROM note"), rows(main, "TABLE seen")) == ("second", [])

    # From now on, each diff of the same two states is different.
    work.sql("""
        CREATE OR REPLACE FUNCTION pg_catalog.format_type(oid, int) RETURNS text LANGUAGE sql AS $f$
          SELECT CASE WHEN $1 = 25 AND current_query() ~ 'SELECT attrelid, attnum, attname, atttypid'
                      THEN 'text /* ' || pg_postmaster_start_time() || ' */' ELSE real_format_type($1, $2) END $f$;
        UPDATE note SET body = 'third'""")
    request = open_merge(work, main, member).expect("ready")
    assert api.send("POST", request.path + "/approve", {"revision": 1, "digest": "another"})[0] == 409
    api("POST", request.path + "/approve", {"revision": 1, "digest": request["digest"]})
    assert member.send("DELETE", f"{main.project}/diffs/{request['diff_id']}")[0] == 204
    assert "no longer stored" in api.expect_error(409, "POST", request.path + "/approve", {"revision": 1})
    request.post("merge").expect("failed", "is not the one that was rehearsed")
    assert not request.post("update").expect("ready")["approval"]["approved"]
    assert main.sql("SELECT body FROM note") == "second"


@pytest.mark.long
def test_a_script_cannot_hide_what_it_does_from_the_review(cluster):
    api, main = cluster.api, protected_project(cluster)
    work = branch_of(api, main)
    work.sql("UPDATE note SET body = 'changed'")
    only_in_the_merge = """DO $$ BEGIN
        IF current_setting('autovacuum')::bool THEN CREATE FUNCTION public.hidden() RETURNS int LANGUAGE sql AS 'SELECT 1'; END IF;
    END $$"""
    request = open_merge(work, main, migration=only_in_the_merge).expect("ready")
    assert request["result"]["stored_code"] == []
    request.post("approve").post("merge").expect("failed", "would store other code")

    request.patch(migration="ALTER ROLE SESSION_USER PASSWORD 'known'").expect("ready")
    assert [each["object"] for each in request["result"]["stored_code"]] == ["roles"]
    if cluster.is_isolated:
        request.post("approve").post("merge").expect("ready", "cannot change the password")
    assert main.sql("SELECT body FROM note") == "secret"
