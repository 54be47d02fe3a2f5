"""Goal: a major upgrade keeps every commit, role and connection string, and a failed one changes nothing.
Method: real upgrades with the stock pg_upgrade, as the owner role and through the proxy.
"""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import threading

import psycopg
import pytest

from harness import openapi
from harness.cluster import PG_BIN, PG_DISTRIB_DIR, pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster, as_admin

SUMS = """SELECT ARRAY[(SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
                       (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)]"""


def require(*versions):
    for version in versions:
        if not (PG_DISTRIB_DIR / f"v{version}").exists():
            pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")


@pytest.fixture
def api(make_cluster_of):
    require(18)
    return make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api


def version_of(branch, **options):
    return int(branch.sql("SHOW server_version_num", **options)) // 10_000


def branches(main):
    return {each["name"]: each for each in main.api("GET", f"{main.project}/branches")["branches"]}


def upgrade(main, version, *options, **arguments):
    return main.api.cluster.run("project", "upgrade", main.project_id, "--to", str(version), *options, **arguments)


def processes_in(directory):
    found = []
    for link in pathlib.Path("/proc").glob("[0-9]*/cwd"):
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith(str(directory)):
                found.append(int(link.parent.name))
    return found


def assert_unchanged(main, timelines):
    assert version_of(main) == 15
    main.sql("UPDATE t SET x = x + 1")
    assert list(branches(main)) == ["main"] and len(main.api("GET", f"{main.project}/endpoints")["endpoints"]) == 1
    cluster = main.api.cluster
    imports = cluster.repo / "imports"
    wait_until(lambda: not list(imports.glob("*")) and not processes_in(imports), 60, "the upgrade's files and processes to go")
    listing = ("timeline", "list", "--json", "--tenant-id", main.project_id)
    wait_until(lambda: len(json.loads(cluster.helium(*listing))) == len(timelines), 60, "the purge of the copy", 0.3)
    assert main.timelines() == timelines


@pytest.mark.long  # The daily check runs the commands of the guide, which upgrade a project too.
@pytest.mark.parametrize("old, new", [(15, 18), (15, 19), (14, 15), (18, 19)])
@pytest.mark.cold
def test_a_pgbench_project_is_upgraded_under_load_by_one_command(api, old, new):
    require(old, new)
    main = api.project(pg_version=old)
    for arguments in (["-i", "-q"], ["-n", "-t", "100", "-c", "2"]):
        subprocess.run([PG_BIN / "pgbench", *arguments, main.uri], check=True, capture_output=True)
    main.sql("CREATE TABLE acknowledged (n int PRIMARY KEY)")
    other = api("POST", f"{main.path}/roles", {"role": {"name": "other"}})["role"]["password"]
    replica = api("POST", f"{main.project}/endpoints", {"endpoint": {"branch_id": main.id, "type": "read_only"}})["endpoint"]["id"]
    replica_uri = main.uri.replace(main.endpoint_id, replica)
    psycopg.connect(replica_uri).close()
    child = main.child(name="child")
    sums, checksums = main.sql(SUMS), main.sql("SHOW data_checksums")
    assert len(set(sums)) == 1

    acknowledged, done = [], threading.Event()

    def write():
        number = 0
        while not done.wait(0.05):
            with contextlib.suppress(psycopg.OperationalError), main.connect() as connection:
                while not done.wait(0.005):
                    connection.execute("INSERT INTO acknowledged VALUES (%s)", [number := number + 1])
                    acknowledged.append(number)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        wait_until(lambda: acknowledged)
        result = upgrade(main, new)
    finally:
        done.set()
        writer.join()
    assert f"kept as branch 'main_pg{old}'" in result.stdout and " ...\n" in result.stderr

    assert version_of(main) == api("GET", main.project)["project"]["pg_version"] == new
    assert (main.sql(SUMS), main.sql("SHOW data_checksums")) == (sums, checksums)
    assert set(main.sql("SELECT array_agg(n) FROM acknowledged")) >= set(acknowledged)
    assert version_of(main, user="other", password=other) == new
    assert api("GET", f"{main.path}/roles/other/reveal_password")["password"] == other
    assert main.sql("SELECT count(*) FROM pg_stats WHERE tablename = 'acknowledged'") == 1
    with main.admin() as admin:
        admin.execute("CREATE EXTENSION amcheck")
        admin.execute("SELECT bt_index_parent_check(oid, true) FROM pg_class WHERE relam = 403 AND relkind = 'i'")
        assert not admin.execute("SELECT v.* FROM pg_class, verify_heapam(oid) v WHERE relkind = 'r'").fetchall()
    with psycopg.connect(replica_uri) as connection:
        assert connection.info.server_version // 10_000 == new and connection.execute(SUMS).fetchone()[0] == sums

    # A child keeps the old version until it is reset, and the backup takes the branch back.
    listed = branches(main)
    assert {name: (each["pg_version"], each.get("parent_id")) for name, each in listed.items()} == \
        {"main": (new, None), "child": (old, main.id), f"main_pg{old}": (old, None)}
    assert version_of(child) == old
    api("POST", f"{child.path}/restore", {"source_branch_id": main.id})
    assert version_of(child) == new and child.sql(SUMS) == sums
    api("POST", f"{main.path}/restore", {"source_branch_id": listed[f"main_pg{old}"]["id"], "preserve_under_name": "undone"})
    assert version_of(main) == old and main.sql(SUMS) == sums


def test_a_refused_upgrade_changes_nothing_and_a_dry_run_leaves_a_copy(api):
    main = api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT 1 AS x; CREATE UNLOGGED TABLE scratch ()")
    main.sql("CREATE FUNCTION one() RETURNS int LANGUAGE sql RETURN 1; CREATE EXTENSION pg_stat_statements")
    api("POST", main.endpoint + "/slow_queries/enable")  # pg_upgrade must accept the function that this adds to pg_catalog.
    timelines = main.timelines()
    assert "already has PostgreSQL 15" in api.expect_error(422, "POST", f"{main.path}/upgrade", {"pg_version": 15})
    assert "not installed" in api.expect_error(400, "POST", f"{main.path}/upgrade", {"pg_version": 42})
    record = api.cluster.repo / "postgresql" / "18"  # No project has this version, so its record must not count.
    record.write_text("/removed/build/bin\n")
    assert "unlogged tables and sequences: public.scratch (database neondb)" in upgrade(main, 18, check=False).stderr
    assert_unchanged(main, timelines)

    api("PATCH", main.path, {"branch": {"protected": True}})
    assert "is protected" in api.expect_error(422, "POST", f"{main.path}/upgrade", {"pg_version": 18})
    with main.connect() as session:
        response = api("POST", f"{main.path}/upgrade", {"pg_version": 18, "dry_run": True})
        session.execute("UPDATE t SET x = 7")
    openapi.validate("POST", f"{main.path}/upgrade", 200, response, closed=True)
    assert "public.scratch" in api.operation(response["operations"][0])["warnings"][0]
    assert branches(main)["main_pg18"]["parent_id"] == main.id and version_of(main) == 15
    uri = api.cluster.helium("branch", "connection-string", "main_pg18", "--project", main.project_id).strip()
    assert main.password not in uri, "a copy of a protected branch gets new passwords"
    with psycopg.connect(uri) as copy:
        assert copy.info.server_version // 10_000 == 18 and copy.execute("SELECT x, one() FROM t").fetchall() == [(2, 1)]
        owned = "SELECT refobjid::regrole::text FROM pg_shdepend JOIN pg_database d ON d.oid = dbid WHERE classid = 'pg_extension'::regclass"
        assert copy.execute(owned).fetchall() == [("neondb_owner",)]
        copy.execute("ALTER EXTENSION pg_stat_statements UPDATE; SELECT pg_stat_statements_reset(); DROP EXTENSION pg_stat_statements")
    with pytest.raises(psycopg.OperationalError, match="password"):
        psycopg.connect(uri, password=main.password)


@pytest.mark.long
def test_a_release_whose_dump_can_run_commands_of_psql_is_refused(make_cluster_of, temp_dir):
    require(17)
    old_release = temp_dir / "distrib" / "v17"
    (old_release / "bin").mkdir(parents=True)
    for path in [*(PG_DISTRIB_DIR / "v17").iterdir(), *(PG_DISTRIB_DIR / "v17" / "bin").iterdir()]:
        if path.name not in ("bin", "pg_dumpall"):
            (old_release / path.relative_to(PG_DISTRIB_DIR / "v17")).symlink_to(path)
    (old_release / "bin" / "pg_dumpall").touch(0o755)
    api = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(old_release.parent)]).api
    assert "is too old" in api.expect_error(400, "POST", f"{api.project(pg_version=15).path}/upgrade", {"pg_version": 17})


@pytest.mark.long
def test_what_cannot_be_upgraded_is_named_and_the_rest_is_kept(api):
    main = api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT 1 AS x; CREATE TABLE old_style (a aclitem)")
    timelines = main.timelines()
    error = upgrade(main, 18, check=False).stderr
    assert "pg_upgrade failed" in error and "public.old_style.a" in error and "/proc" not in error, error
    assert_unchanged(main, timelines)
    main.sql("DROP TABLE old_style")

    as_admin(main, "CREATE EXTENSION adminpack")
    assert "lacks extensions that the branch uses: adminpack" in upgrade(main, 18, check=False).stderr
    as_admin(main, "DROP EXTENSION adminpack")
    api.cluster.helium("endpoint", "set", main.endpoint_id, "-c", "old_snapshot_threshold=60")
    assert "old_snapshot_threshold" in upgrade(main, 18, check=False).stderr
    api.cluster.helium("endpoint", "set", main.endpoint_id, "--unset", "old_snapshot_threshold", "-c", "wal_level=logical")
    api("POST", f"{main.endpoint}/restart")
    as_admin(main, "SELECT pg_create_logical_replication_slot('consumer', 'pgoutput')")
    assert "drops replication slots: consumer" in upgrade(main, 18, check=False).stderr
    assert_unchanged(main, timelines)

    # pg_upgrade would evaluate these expressions as a superuser.
    main.sql("""CREATE FUNCTION constant_one() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
                CREATE TABLE folded (a int, b int GENERATED ALWAYS AS (a + constant_one()) STORED);
                CREATE DOMAIN runs_query AS text CHECK (query_to_xml(VALUE, true, true, '') IS NOT NULL);
                CREATE FUNCTION hide(text DEFAULT pg_read_file('PG_VERSION')) RETURNS bool LANGUAGE sql RETURN true;
                CREATE DOMAIN reads_file AS int CHECK (hide())""")
    error = upgrade(main, 18, "--force", check=False).stderr
    assert "domain public.runs_query calls query_to_xml" in error and "domain public.reads_file calls hide" in error, error
    main.sql("DROP DOMAIN runs_query, reads_file")
    error = upgrade(main, 18, "--force", check=False).stderr
    assert "TABLE folded" in error and "blocked_during_upgrade" in error, error
    assert_unchanged(main, timelines)
    main.sql("DROP TABLE folded")

    # The function fails if a superuser runs it, which restoring the statistics of the domain's column would do.
    main.sql("""CREATE FUNCTION trap(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
                  IF current_setting('is_superuser')::bool AND current_user = 'cloud_admin' THEN RAISE 'superuser'; END IF;
                  RETURN 1; END $$;
                CREATE DOMAIN checked AS int CHECK (trap(VALUE) = 1);
                CREATE TABLE analyzed AS SELECT generate_series(1, 9)::checked; ANALYZE analyzed;
                CREATE INDEX ON t (trap(x)); SELECT lo_from_bytea(4242, 'large');
                ALTER DATABASE neondb SET default_transaction_read_only = on""")
    location = api.cluster.dir / "space"
    location.mkdir()
    with main.admin(options="-c default_transaction_read_only=off") as admin:
        admin.execute(f"CREATE TABLESPACE space LOCATION '{location}'")
        admin.execute("ALTER TABLE t SET TABLESPACE space")
    value = main.sql("TABLE t")
    port = main.open_port()
    assert "warning: An upgrade drops replication slots: consumer" in upgrade(main, 18, "--force", "--name", "old").stderr
    wait_until(lambda: main.state() == "active", 60, f"the endpoint on port {port} to start without a client")
    assert version_of(main) == 18 and "old" in branches(main)
    assert main.sql("SELECT trap(1)") == 1
    assert (main.sql("TABLE t"), main.sql("SELECT lo_get(4242)")) == (value, b"large")
    assert main.sql("SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE spcname = 'space'") == str(location)


STEPS = ("close", "stop_endpoints", "upgrade", "put_endpoint", "start", "remove_endpoints", "swap")
MOMENTS = [("control_dies_at", f"after {step}") for step in STEPS] + \
          [("upgrade_dies_at", word) for word in ("Exporting", "Running", "Importing")]


@pytest.mark.parametrize("moments", [[MOMENTS[1]], pytest.param(MOMENTS, marks=pytest.mark.long)], ids=["daily", "full"])
def test_killing_the_control_plane_at_each_step_leaves_the_old_version_serving(api, moments):
    cluster, main = api.cluster, api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT 0 AS x")
    timelines = main.timelines()
    for count, (failpoint, moment) in enumerate(moments, 1):
        cluster.kill("control")
        cluster.start_control_to_crash(**{failpoint: moment})
        pid = cluster.pid("control")
        with contextlib.suppress(OSError):
            api.send("POST", f"{main.path}/upgrade", {"pg_version": 18})
        wait_until(lambda: not pid_alive(pid), 180, f"helium_control to exit at {moment}")
        cluster.helium("control", "start")
        operation = next(each for each in api("GET", f"{main.project}/operations")["operations"] if each["action"] == "import_data")
        api.finish({"operations": [operation]}, "failed")
        assert "interrupted" in api.operation(operation)["error"], moment
        assert_unchanged(main, timelines)
        assert main.sql("TABLE t") == count


@pytest.mark.long
def test_killing_pg_upgrade_and_its_parent_leaves_no_server_behind(api):
    main = api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT 0 AS x")
    timelines, imports = main.timelines(), api.cluster.repo / "imports"
    response = api("POST", f"{main.path}/upgrade", {"pg_version": 18}, wait=False)
    wait_until(lambda: list(imports.glob("*/work/.s.PGSQL.*")), 120, "pg_upgrade to start a server", 0.01)
    for pid in processes_in(imports):
        with contextlib.suppress(OSError):
            if pathlib.Path(f"/proc/{pid}/comm").read_text().strip() == "helium_transfer":
                os.kill(pid, signal.SIGKILL)
    api.finish(response, "failed")
    assert_unchanged(main, timelines)


@pytest.mark.long
@pytest.mark.parametrize("new, is_old_type", [(17, False), (19, False), (19, True)])
def test_an_upgrade_never_leaves_composite_values_unreadable(api, new, is_old_type):
    """PostgreSQL 15.20 stores the version of a row type in each value, and in the column option pg_attver."""
    require(new, 19)
    main = api.project(pg_version=15)
    main.sql("CREATE TYPE pair AS (a int, b text); CREATE DOMAIN pairs AS pair[]; CREATE TYPE span AS RANGE (subtype = pair)")
    if is_old_type:
        with main.admin() as admin:
            admin.execute("UPDATE pg_attribute SET attoptions = NULL WHERE attrelid = 'public.pair'::regclass")
    main.sql("""CREATE TABLE t (x int, plain pair, nested pairs, spans span_multirange); CREATE INDEX i ON t (((x, '')::pair));
                CREATE INDEX g ON t USING gist (span_multirange(span((x, '')::pair, NULL)));
                INSERT INTO t VALUES (1, (1, 'x'), ARRAY[(2, 'y')::pair], '{["(3,z)",)}')""")
    query = "SELECT concat(plain, nested, spans) FROM t"
    before, result = main.sql(query), upgrade(main, new, check=False)
    if result.returncode == 0 and new < 19:  # Only a server that knows the versions notices that they are wrong.
        upgrade(main, 19)
    assert main.sql(query) == before
    if result.returncode != 0 and not is_old_type:
        assert all(each in result.stderr for each in ("t.plain", "t.nested", "t.spans", "public.i.", "public.g.", "newest minor release")), result.stderr
        main.sql("DROP INDEX i, g; ALTER TABLE t ALTER plain TYPE text, ALTER nested TYPE text, ALTER spans TYPE text")
        upgrade(main, new)
        assert main.sql(query) == before
