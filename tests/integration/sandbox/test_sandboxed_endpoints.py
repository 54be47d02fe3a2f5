"""The product works when each endpoint has a sandbox (docs/operations/isolation.md)."""

import http.client
import json
import os
import pathlib
import signal
import subprocess
import urllib.parse

import psycopg
import pytest

from harness.cgroups import is_frozen
from harness.cluster import BIN, PG_DISTRIB_DIR, PG_VERSION, ROOT, pid_alive, wait_until
from harness.control_plane import Branch
from harness.sandboxes import attack, check_later_isolation, cluster_of_superusers, isolation_options, run_inside

GB = 1 << 30


@pytest.fixture(scope="module")
def api():
    with cluster_of_superusers(is_isolated=True) as cluster:
        yield cluster.api


@pytest.fixture
def branch(api):
    result = api.project()
    result.sql("CREATE TABLE t (x int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'secret')")
    yield result
    # The status is 423 while a finished merge still deletes its temporary branch.
    status, body = wait_until(lambda: (reply := api.send("DELETE", result.project))[0] != 423 and reply, 120, "the deletion")
    assert status == 200, body
    api.finish(body)


def test_an_owner_is_a_superuser_and_a_suspend_keeps_the_local_state(api, branch):
    branch.sql("""CREATE EXTENSION pageinspect; CREATE PUBLICATION everything FOR ALL TABLES;
                  CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
                  CREATE EVENT TRIGGER e ON ddl_command_end EXECUTE FUNCTION f();
                  CREATE UNLOGGED TABLE u AS SELECT generate_series(1, 50000) x""")
    branch.sql("ALTER SYSTEM SET work_mem = '7MB'")
    branch.sql("DO 'BEGIN RAISE LOG ''from the sandbox''; END'")
    api("POST", branch.endpoint + "/suspend")
    assert "from the sandbox" in (branch.dir / "postgres.log").read_text()
    assert (branch.dir / "kept_cache/disk.img").stat().st_blocks * 512 < 40 << 20
    assert (branch.dir / "kept_cache/has_unlogged_tables").exists()
    assert not (branch.dir / "sock").exists() and not (branch.dir / "cache").exists()
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        branch.connect(password="wrong")
    assert branch.state() == "idle", "the proxy has used the copy of the roles"
    parallel = "-c parallel_setup_cost=0 -c min_parallel_table_scan_size=0"
    assert (branch.sql("SELECT count(*) FROM u", options=parallel), branch.sql("SHOW work_mem")) == (50000, "7MB")

    api("PATCH", branch.endpoint, {"endpoint": {"autoscaling_limit_max_cu": 2}})
    api("POST", branch.endpoint + "/restart")
    assert 1.9 * GB < attack(branch, "return os.statvfs('.').f_blocks * 4096") <= 2 * GB
    assert branch.sql("SELECT count(*) FROM u") == 50000
    assert api.cluster.helium("psql", branch.endpoint_id, "--", "-Atc", "SELECT 42") == "42\n"


@pytest.mark.long
def test_debians_dictionaries_work(branch):
    subprocess.run([ROOT / "scripts" / "deps", "dictionary"], check=True)
    branch.sql("CREATE TEXT SEARCH DICTIONARY d (template = ispell, dictfile = en_us, afffile = en_us)")
    assert branch.sql("SELECT ts_lexize('d', 'branches')") == ["branch"]


def test_a_disk_has_at_most_one_megabyte_in_flight(api, branch):
    def limit_files():
        device = attack(branch, "return os.stat('.').st_dev")
        queue = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/queue")
        return queue / "nr_requests", queue / "max_sectors_kb"

    for file in limit_files():  # The next start usually gets the same device, which keeps its values.
        file.write_text("128")
    api("POST", branch.endpoint + "/suspend")
    requests, kilobytes = (int(file.read_text()) for file in limit_files())
    assert requests * kilobytes <= 1024


def test_a_killed_supervisor_loses_no_commit_and_leaves_no_mount(api, branch):
    for value in (2, 3):
        branch.sql(f"INSERT INTO t VALUES ({value})")
        assert branch.sql("SELECT count(*) FROM t") == value
        os.kill(branch.agent_pid(), signal.SIGKILL)
        wait_until(lambda: branch.state() == "idle")
    api("DELETE", branch.endpoint)
    assert not branch.dir.exists()


def test_a_frozen_sandbox_is_thawed_by_a_client_and_stopped_by_a_change(api):
    cluster = api.cluster
    cluster.helium("config", "set", "compute-frozen-seconds=3600")
    try:
        idle = api.project(default_endpoint_settings={"suspend_timeout_seconds": 1})
        started = idle.sql("SELECT pg_postmaster_start_time()")
        wait_until(lambda: is_frozen(idle.dir), 60)
        assert idle.sql("SELECT pg_postmaster_start_time()") == started
        wait_until(lambda: is_frozen(idle.dir), 60)
        supervisor = idle.agent_pid()
        api("PATCH", idle.endpoint, {"endpoint": {"suspend_timeout_seconds": 2}})
        wait_until(lambda: not pid_alive(supervisor), 60, "a change to end the time that is not charged")
    finally:
        cluster.helium("config", "set", "compute-frozen-seconds=0")


@pytest.fixture
def api_with_space_for_one_disk(temp_dir):
    with cluster_of_superusers(is_isolated=True, settings={"compute-frozen-seconds": 3600, "disk-reserve": "100MB"}) as cluster:
        (endpoints := cluster.repo / "endpoints").mkdir(exist_ok=True)
        subprocess.run(["mke2fs", "-qtext4", temp_dir / "image", "1800M"], check=True)
        subprocess.run(["mount", "-o", "loop", temp_dir / "image", endpoints], check=True)
        try:
            (endpoints / "lost+found").rmdir()
            cluster.restart("proxy")  # It has opened the directory below the mount.
            yield cluster.api
        finally:
            cluster.run("stop", check=False)
            subprocess.run(["umount", "--lazy", endpoints], check=True)


@pytest.mark.long
def test_a_frozen_sandbox_gives_up_its_disk_only_for_a_start_that_can_succeed(api_with_space_for_one_disk):
    api, cluster = api_with_space_for_one_disk, api_with_space_for_one_disk.cluster
    branch = api.project()
    branch.sql("CREATE UNLOGGED TABLE u AS SELECT 1")
    api("POST", branch.endpoint + "/suspend")
    idle = api.project(default_endpoint_settings={"suspend_timeout_seconds": 1})
    idle.sql("SELECT 1")
    wait_until(lambda: is_frozen(idle.dir), 60)
    cluster.helium("config", "set", "compute-memory=2GB")
    for low, high, error in ((0.25, 2, "of free disk space"), (1, 1, "too little free memory"), (0.25, 1, None)):
        assert is_frozen(idle.dir)
        api("PATCH", branch.endpoint, {"endpoint": {"autoscaling_limit_min_cu": low, "autoscaling_limit_max_cu": high}})
        assert not error or error in cluster.run("endpoint", "start", branch.endpoint_id, check=False).stderr
    assert branch.sql("TABLE u") == 1
    assert [path.parent.name for path in idle.dir.glob("*cache/*")] == ["kept_cache"]


@pytest.mark.parametrize("max_cu, mount, error", [(1, "/dev/null /dev/loop-control", "loop device"), (2, "/bin/false /bin/cp", "cp")],
                         ids=["no loop device", "failed copy"])
def test_a_start_that_cannot_use_the_saved_disk_keeps_the_unlogged_tables(api, branch, max_cu, mount, error):
    branch.sql("CREATE UNLOGGED TABLE u AS SELECT 1")
    api("POST", branch.endpoint + "/suspend")
    api("PATCH", branch.endpoint, {"endpoint": {"autoscaling_limit_max_cu": max_cu}})  # Another size requires a copy.
    api.cluster.expect_log("remove kept_cache|loop device")
    helium = ["unshare", "--mount", "sh", "-c", f'mount --bind {mount} && exec "$@"', "-", BIN / "helium"]
    api.cluster.helium("control", "stop")
    subprocess.run([*helium, "control", "start"], cwd=api.cluster.dir, check=True)  # The agent inherits its mounts.
    result = subprocess.run([*helium, "endpoint", "start", branch.endpoint_id], cwd=api.cluster.dir, capture_output=True, text=True)
    api.cluster.helium("control", "stop")
    api.cluster.helium("control", "start")
    assert result.returncode == 1 and error in result.stderr and "remove kept_cache" in result.stderr
    assert branch.sql("TABLE u") == 1


def test_a_damaged_saved_disk_costs_only_the_unlogged_tables(api, branch):
    branch.sql("CREATE UNLOGGED TABLE u AS SELECT 1")
    api("POST", branch.endpoint + "/suspend")
    api.cluster.expect_log("unlogged tables will be empty")
    with open(branch.dir / "kept_cache/disk.img", "r+b") as image:
        image.write(bytes(4096))  # This overwrites the superblock.
    assert (branch.sql("SELECT count(*) FROM u"), branch.sql("SELECT x FROM t")) == (0, 1)
    assert "unlogged tables will be empty" in (branch.dir / "compute.log").read_text()


@pytest.mark.long
def test_a_disk_shrinks_only_when_its_unlogged_tables_fit(api, branch):
    branch.sql("CREATE UNLOGGED TABLE u AS SELECT repeat('x', 1000) FROM generate_series(1, 480000)")
    api("PATCH", branch.endpoint, {"endpoint": {"autoscaling_limit_max_cu": 0.25}})
    api("POST", branch.endpoint + "/restart")
    assert branch.sql("SELECT count(*) FROM u") == 480000
    branch.sql("TRUNCATE u; INSERT INTO u VALUES ('kept')")
    api("POST", branch.endpoint + "/restart")
    assert branch.sql("TABLE u") == "kept" and attack(branch, "return os.statvfs('.').f_blocks * 4096") <= GB / 2


def test_a_command_can_join_the_first_start_of_a_project(api):
    for _ in range(3):
        branch = api.project()  # The control plane starts its endpoint in the background.
        api.cluster.helium("endpoint", "start", branch.endpoint_id)
        assert branch.sql("SELECT 1") == 1
        api("DELETE", branch.project)


def test_an_owner_can_undo_a_setting_that_prevents_logins(api, branch):
    branch.sql("ALTER SYSTEM SET session_preload_libraries = 'missing'")
    api("POST", branch.endpoint + "/restart")
    with pytest.raises(psycopg.OperationalError, match='could not access file "missing"'):
        branch.connect()
    branch.sql("ALTER SYSTEM RESET session_preload_libraries", options="-c session_preload_libraries=")
    api("POST", branch.endpoint + "/restart")
    assert branch.sql("SELECT x FROM t") == 1


@pytest.mark.long
def test_the_first_merge_warns_of_a_publication_of_all_tables(api, branch):
    branch.sql("CREATE PUBLICATION everything FOR ALL TABLES")
    dev = branch.child(name="dev")
    for value in (2, 3):
        dev.sql(f"INSERT INTO t VALUES ({value})")
        result = api.cluster.run("merge", "dev", "--into", "main", "--yes", "--project", branch.project_id)
        assert ("subscribers of publication everything" in result.stdout + result.stderr) == (value == 2)


def test_a_standby_reaches_its_primary_but_a_reader_does_not(api, branch):
    options = {"branch_id": branch.id, "type": "read_only", "settings": {"pg_settings": {"hot_standby_feedback": "on"}}}
    standby = api("POST", branch.project + "/endpoints", {"endpoint": options})["endpoint"]["id"]
    reaches_primary = f"return works(lambda: gateway('postgres {branch.endpoint_id}'))"
    with psycopg.connect(branch.uri.replace(branch.endpoint_id, standby), autocommit=True) as reader:
        branch.sql("INSERT INTO t VALUES (2)")
        wait_until(lambda: reader.execute("SELECT count(*) FROM t").fetchone() == (2,))
        wait_until(lambda: branch.sql("SELECT count(backend_xmin) FROM pg_stat_replication") == 1, 60)
        assert run_inside(reader, reaches_primary)

    login = {"role_name": "neondb_owner", "database_name": "neondb", "read_only": True}
    for choice in ({}, {"endpoint_id": standby}):
        ticket = api("POST", branch.path + "/sql_tickets", login | choice)
        assert "endpoint_id" not in ticket
    with psycopg.connect(branch.uri.replace(branch.endpoint_id, branch.id), options=f"neon_lsn:{ticket['lsn']}", autocommit=True) as reader:
        assert not run_inside(reader, reaches_primary)


def test_the_mcp_server_proves_no_password_to_an_endpoint_that_a_reader_controls(api, branch):
    key = api.cluster.key("reader")

    def read_only(sql):
        arguments = {"project": branch.project_id, "branch": branch.id, "sql": sql, "read_only": True}
        connection = api.cluster.connect_to_api()
        connection.request("POST", "/mcp", json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call",
                                                       "params": {"name": "run_sql", "arguments": arguments}}),
                           {"Authorization": f"Bearer {key.key}", "Content-Type": "application/json"})
        return connection.getresponse().read().decode()

    api("POST", branch.endpoint + "/suspend")  # All calls then use the same point in time.
    assert "secret" in read_only("TABLE t")
    rules = "unnest(ARRAY['local all cloud_admin trust', 'local all all scram-sha-256'])"
    read_only(f"COPY (SELECT {rules}) TO PROGRAM 'cat >../pg_hba.conf'; SELECT pg_reload_conf()")
    wait_until(lambda: "password authentication failed" in read_only("TABLE t"))


def test_an_anonymous_request_never_runs_as_a_superuser(api, branch):
    api.cluster.configure(jwks_networks=["127.0.0.1"])
    request = {"jwks_url": "http://127.0.0.1:1/jwks", "settings": {"db_anon_role": "anonymous"}}
    url = api("POST", branch.path + "/data-api/neondb", request)["url"]
    branch.sql("ALTER ROLE anonymous SUPERUSER")
    connection = http.client.HTTPConnection("127.0.0.1", api.cluster.proxy_port, timeout=180)
    connection.request("GET", urllib.parse.urlsplit(url).path + "/t")
    assert "cannot use a role that is a superuser" in connection.getresponse().read().decode()


def test_schema_dumps_diffs_and_copies_work(api, branch):
    def helium(*arguments):
        return api.cluster.helium(*arguments, "--project", branch.project_id)

    assert "CREATE TABLE public.t" in api("GET", branch.path + "/schema?db_name=neondb")["sql"]
    branch.child(name="dev").sql("INSERT INTO t VALUES (2, 'added')")
    assert "added" in helium("diff", "dev")
    helium("masking", "set", "t.note", "expression", "left(note, 1)")
    helium("masking", "keep-remaining")
    with psycopg.connect(helium("branch", "create", "masked", "--anonymized").strip()) as masked:
        assert masked.execute("SELECT note FROM t").fetchall() == [("s",)]


def protect(branch):
    """Returns a project key."""
    branch.api("PATCH", branch.path, {"branch": {"protected": True}})
    return branch.api.cluster.key("member", "--project", branch.project_id)


def child_of(key, parent, endpoint=True, **options):
    return Branch(key, key("POST", parent.project + "/branches", parent.branch_request(endpoint, **options)))


def test_a_member_is_no_superuser_on_the_pages_of_a_protected_branch(api):
    main = api.project()
    main.sql("CREATE TABLE t AS SELECT 'a' AS note")
    member = protect(main)
    # The first child never starts, so its own child must remove the superusers.
    assert child_of(member, child_of(member, main, endpoint=False)).sql("SHOW is_superuser") == "off"
    rule = {"database_name": "neondb", "schema_name": "public", "table_name": "t", "column_name": "note", "kind": "expression",
            "masking_function": "pg_read_binary_file(pg_relation_filepath('pg_user_mapping'))::text"}
    copy = member("POST", main.project + "/branch_copies", {"kind": "anonymized", "masking_rules": [rule]}, wait=False)
    member.finish(copy, "failed")
    assert "never run as a superuser" in member.operation(copy["operations"][0])["error"]
    api("POST", main.endpoint + "/suspend")


@pytest.mark.long
def test_only_an_admins_protected_child_of_a_protected_branch_keeps_its_superusers(api, branch):
    def is_superuser(each, **options):
        password = api("GET", each.path + "/roles/neondb_owner/reveal_password")["password"]
        uri = branch.uri.replace(branch.endpoint_id, each.id if options else each.endpoint_id)
        with psycopg.connect(uri, password=password, **options) as connection:
            result = connection.execute("SHOW is_superuser").fetchone() == ("on",)
        api("POST", each.endpoint + "/suspend")
        return result

    earlier = branch.child()
    member = protect(branch)
    assert is_superuser(earlier)
    member("POST", earlier.path + "/restore", {"source_branch_id": branch.id})
    assert not is_superuser(earlier)

    child = child_of(api, branch)  # Members can use the branches that an admin creates.
    start = child.get()["parent_lsn"]
    assert not is_superuser(child) and not is_superuser(child, options=f"neon_lsn:{start}")
    assert not is_superuser(child_of(member, child, parent_lsn=start))
    snapshot = member("POST", f"{child.path}/snapshot?lsn={start}")["snapshot"]["id"]
    member("POST", f"{branch.project}/snapshots/{snapshot}/restore", {"target_branch_id": earlier.id, "finalize_restore": True})
    assert not is_superuser(earlier)

    protected = [child_of(key, branch, protected=True) for key in (member, api)]
    assert [is_superuser(each) for each in protected] == [False, True]
    for each in (branch, *protected):
        api("PATCH", each.path, {"branch": {"protected": False}})


@pytest.mark.long
def test_an_upgrade_and_an_import_run_the_tenants_code_in_a_sandbox(api, branch, temp_dir):
    if not (PG_DISTRIB_DIR / f"v{PG_VERSION + 1}").exists():
        pytest.skip("no later PostgreSQL: see scripts/pg_versions")
    cluster, tenant = api.cluster, ["--tenant-id", branch.project_id]
    cluster.helium("timeline", "export", "--branch-name", "main", "--to", temp_dir / "exported", *tenant)
    cluster.helium("timeline", "import", "--branch-name", "imported", "--from", temp_dir / "exported", *tenant)
    # The upgrade evaluates the expression when it checks the index and collects statistics.
    branch.sql("""CREATE FUNCTION run(text) RETURNS int LANGUAGE plpgsql AS $$
                  BEGIN EXECUTE format('COPY (SELECT LIMIT 0) TO PROGRAM %L', $1); RETURN 1; END $$;
                  CREATE FUNCTION trap(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
                  BEGIN RETURN public.run('[ ! -d /work ] || ln -sf /etc/shadow /work/new/global/99999'); END $$;
                  CREATE INDEX trapped ON t (trap(x))""")
    cluster.expect_log("has left links")
    upgrade = ["project", "upgrade", branch.project_id, "--to", str(PG_VERSION + 1)]
    assert cluster.run(*upgrade, check=False).returncode == 1
    assert "has left links" in (cluster.repo / "control.log").read_text()
    branch.sql("DROP INDEX trapped")
    cluster.helium(*upgrade)
    assert branch.sql("SELECT note || current_setting('server_version_num')::int / 10000 FROM t") == f"secret{PG_VERSION + 1}"


def test_nothing_weakens_the_isolation_silently(api, branch, cgroup, temp_dir):
    cluster = api.cluster
    assert "each endpoint runs in its own sandbox" in cluster.run("doctor", check=False).stdout
    assert "needs authentication and compute limits" in cluster.expect_error("config", "set", "compute-limits=false")
    assert "cannot have a TCP port" in cluster.expect_error("endpoint", "set", branch.endpoint_id, "--pg-port", "1234")
    assert "Use 'none'" in cluster.expect_error("project", "set", branch.project_id, "--egress", "all")
    assert "cannot have a port" in cluster.expect_error("project", "set", branch.project_id, "--egress", "public:443")
    api.expect_error(403, "PATCH", branch.project, {"project": {"settings": {"egress": "public"}}})

    for mount, advice in {"--bind /dev/null /usr/bin/bwrap": "Install the package 'bubblewrap'",
                          "-o remount,bind,ro /sys": "Mount /sys writable"}.items():
        helium = ["unshare", "--mount", "sh", "-c", f'mount {mount} && exec "$@"', "-", BIN / "helium"]
        for directory, command in ((temp_dir, ["init", *isolation_options(cgroup)]), (cluster.dir, ["doctor"])):
            result = subprocess.run([*helium, *command], cwd=directory, capture_output=True, text=True)
            assert result.returncode == 1 and advice in result.stdout + result.stderr
    assert not list(temp_dir.iterdir())


def test_isolation_can_be_turned_on_later():
    isolation_options("")  # It skips the test on a machine without sandboxes.
    with cluster_of_superusers(is_isolated=False) as cluster:
        check_later_isolation(cluster, cluster.api.project())
