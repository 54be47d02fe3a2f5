"""The backup of the control plane's state, `helium cluster restore`, and `helium timeline recover` and `adopt`."""

import datetime
import itertools
import json
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time
import urllib.request

import psycopg
import pytest

from harness import failpoints
from harness.cluster import HeliumError, parse_lsn, wait_until
from harness.console import PASSWORD, Console, operator_console
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import cut_power, lose_machine, outcomes, restore_command, state_backup, wait_for_state_upload
from harness.s3_fixtures import s3_options

LOST = "any later commits are lost"
UNCHANGED = "is as it was when it was created or last restored"


def files_in(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def refusal(cluster, *arguments):
    """Returns the error and the hint of a command that must fail. It may print progress first."""
    with pytest.raises(HeliumError) as failure:
        cluster.run(*arguments)
    assert failure.value.status == 1
    return failure.value.stderr[failure.value.stderr.index("error: "):]


def rfc3339(moment):
    return moment.astimezone(datetime.timezone.utc).isoformat().replace("+00:00", "Z")


class Writer(threading.Thread):
    """Commits the rows 1, 2, 3, … of a branch until its connection breaks. Each transaction also raises a counter."""

    def __init__(self, branch):
        super().__init__(daemon=True)
        self.branch, self.connection = branch, branch.connect()
        self.attempted = self.connection.execute("SELECT n FROM counter").fetchone()[0]
        self.acknowledged = [(0, self.attempted)]  # pairs of time.monotonic() and a row
        self.is_stopping = False
        self.start()

    def run(self):
        try:
            while not self.is_stopping:
                self.attempted += 1
                self.connection.execute("WITH added AS (INSERT INTO t VALUES (%s, repeat(md5(random()::text), 20))) "
                                        "UPDATE counter SET n = n + 1", (self.attempted,))
                self.acknowledged.append((time.monotonic(), self.attempted))
                time.sleep(0.005)
        except psycopg.OperationalError:
            pass
        self.connection.close()

    def rows_before(self, moment):
        return max(row for at, row in self.acknowledged if at <= moment)

    def check(self, rows_min):
        count, last, counter = self.branch.sql("SELECT ARRAY[count(*), coalesce(max(n), 0), (SELECT n FROM counter)] FROM t")
        assert count == last == counter, "the branch is not a prefix of its transactions"
        assert rows_min <= count <= self.attempted


def amcheck(cluster, branch, name):
    cluster.helium("psql", "--tenant-id", branch.project_id, name, "-d", "neondb", "-v", "ON_ERROR_STOP=1", "-c", """
        CREATE EXTENSION IF NOT EXISTS amcheck;
        SELECT bt_index_parent_check(indexrelid, true) FROM pg_index;
        DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM pg_class, verify_heapam(oid) WHERE relkind IN ('r', 't')); END $$""")


def recovery_point(cluster):
    """Returns the time.monotonic() before which, according to `helium status`, all commits are in the object store."""
    asked_at = time.monotonic()
    lag = cluster.status()["recovery_point"]["lag_seconds"]
    return 0 if lag is None else asked_at - lag


@pytest.mark.long
def test_the_cluster_directory_is_deleted_under_load(s3_server, make_cluster_of, temp_dir, size):
    seed = int(os.environ.get("HELIUM_FAULT_SEED", random.randrange(2**32)))
    print(f"HELIUM_FAULT_SEED={seed}")
    chance = random.Random(seed)
    store = s3_options(s3_server, temp_dir)
    cluster = make_cluster_of(ControlPlaneCluster, init_options=[*store, "--wal-upload-interval", "1"])
    restore = restore_command(cluster, store)
    branches = {"main": cluster.api.project()}
    branches["main"].sql("CREATE TABLE t (n int PRIMARY KEY, pad text); CREATE TABLE counter AS SELECT 0 AS n")
    branches["dev"] = branches["main"].child(name="dev")
    if size(False, True):
        branches["trial"] = branches["dev"].child(name="trial")
    wait_for_state_upload(cluster)
    ca = (cluster.repo / "proxy" / "ca.crt").read_bytes()

    for _ in range(size(1, 20)):
        writers = [Writer(branch) for branch in branches.values()]
        wait_until(lambda: all(len(writer.acknowledged) > 3 for writer in writers), 60, "the first commits")
        first_commits_at = time.monotonic()
        wait_until(lambda: recovery_point(cluster) > first_commits_at, 60, "the recovery point to pass them", 0.3)
        time.sleep(chance.uniform(0, size(0.5, 4)))
        promised = recovery_point(cluster)
        time.sleep(chance.uniform(0, 0.3))
        lose_machine(cluster)
        for writer in writers:
            writer.join(60)

        restored = outcomes(cluster.helium(*restore, "--accept-loss"))
        assert {name: outcome for name, (_, outcome) in restored.items()} == dict.fromkeys(branches, LOST)
        cluster.start()
        for writer, name in zip(writers, branches):
            writer.check(writer.rows_before(max(promised, first_commits_at)))
            amcheck(cluster, writer.branch, name)
    assert branches["dev"].get()["parent_id"] == branches["main"].id
    assert (cluster.repo / "proxy" / "ca.crt").read_bytes() == ca


def test_everything_is_back_after_a_clean_stop_and_a_refused_restore_changes_nothing(make_cluster_of, temp_dir):
    store = temp_dir / "store"
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--object-store", str(store), "--wal-upload-interval", "3"])
    restore = restore_command(cluster, ["--object-store", str(store)])
    api = cluster.api
    main = api.project(name="shop")
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS n")
    before_the_mistake = rfc3339(main.sql("SELECT clock_timestamp()"))
    old_lsn = main.sql("SELECT pg_current_wal_flush_lsn()::text")
    cluster.helium("endpoint", "create", "report", "--tenant-id", main.project_id, "--lsn", old_lsn)
    (report_id,) = {each["id"] for each in api("GET", main.project + "/endpoints")["endpoints"]} - {main.endpoint_id}
    main.sql("DELETE FROM t WHERE n > 400")
    dev = main.child(name="dev")
    deleted = main.child(name="deleted")
    deleted.sql("DELETE FROM t WHERE n > 7")
    api("DELETE", deleted.path)
    data_api = api("POST", main.path + "/data-api/neondb", {"settings": {"db_anon_role": "anonymous"}})["url"]
    main.sql("GRANT SELECT ON t TO anonymous")
    operator_console(cluster).invite("member@example.com", "member")
    query = api("POST", main.project + "/saved_queries", {"saved_query": {"name": "all", "sql": "TABLE t"}})["saved_query"]
    cluster.helium("project", "set", main.project_id, "--max-inherited-role", "none")
    cluster.helium("project", "set-role", "member@example.com", "viewer", "--project", main.project_id)
    api("PATCH", main.path, {"branch": {"protected": True}})
    expires_at = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(hours=1)
    preview = main.child(endpoint=False, name="preview", expires_at=rfc3339(expires_at))
    branches_before = [(each["id"], each["name"], each.get("parent_id"), each.get("parent_lsn"), each["protected"])
                       for each in api("GET", main.project + "/branches?sort_by=name")["branches"]]
    ca = (cluster.repo / "proxy" / "ca.crt").read_bytes()
    elsewhere = {"HELIUM_REPO_DIR": str(temp_dir / "elsewhere")}
    assert "is still running" in cluster.run(*restore, "--accept-loss", check=False, env=elsewhere).stderr
    assert not (temp_dir / "elsewhere").exists()
    assert "already exists" in refusal(cluster, *restore, "--accept-loss")
    dev.sql("INSERT INTO t VALUES (0)")
    cluster.stop()
    while_stopped = rfc3339(datetime.datetime.now(datetime.timezone.utc))
    late = cluster.key("made-while-stopped")
    lose_machine(cluster)

    objects = files_in(store)
    assert not any(b"made-while-stopped" in content or b"PRIVATE KEY" in content for content in objects.values())
    assert "0 of 1 safekeepers" in refusal(cluster, *restore)
    key = (cluster.dir / "cluster.key").read_text().strip()
    for text, message in ((key[:-8] + "0" * 8, "does not decrypt"), (key[:13] + "0" * 32 + key[45:], "has no backup"),
                          ("hello", "not a cluster key")):
        (temp_dir / "wrong.key").write_text(text)
        assert message in refusal(cluster, *restore[:-1], str(temp_dir / "wrong.key"), "--accept-loss")
    assert outcomes(cluster.helium(*restore, "--dry-run"))["dev"][1] == "can be restored"
    layers = next(path for path in store.glob("tenants/*/layers/*") if any(path.iterdir()))
    layers.rename(temp_dir / "layers")
    assert "incomplete" in refusal(cluster, *restore, "--dry-run")
    assert layers.name in refusal(cluster, *restore, "--accept-loss")
    (temp_dir / "layers").rename(layers)
    assert files_in(store) == objects and not cluster.repo.exists()

    restored = outcomes(cluster.helium(*restore, "--accept-loss"))
    assert (restored["main"][1], restored["preview"][1]) == (LOST, UNCHANGED)
    assert restored["main"][0] > before_the_mistake.replace("T", " ")
    cluster.configure(recovery_seconds=0)
    cluster.start()
    assert (cluster.repo / "proxy" / "ca.crt").read_bytes() == ca
    assert (main.sql("SELECT count(*) FROM t"), dev.sql("SELECT count(*) FROM t")) == (400, 401)
    assert branches_before == [(each["id"], each["name"], each.get("parent_id"), each.get("parent_lsn"), each["protected"])
                               for each in late("GET", main.project + "/branches?sort_by=name")["branches"]]
    with psycopg.connect(main.pooled_uri()) as pooled:
        assert pooled.execute("SELECT count(*) FROM t").fetchone() == (400,)
    with urllib.request.urlopen(data_api + "/t?n=eq.3") as response:
        assert json.load(response) == [{"n": 3}]
    assert Console(cluster).sign_in(email="member@example.com", password=PASSWORD)("GET", main.project)["project"]["effective_role"] == "viewer"
    assert api("GET", main.project + "/saved_queries")["saved_queries"] == [query]
    api("POST", deleted.path + "/recover")
    assert deleted.sql("SELECT count(*) FROM t") == 7
    api("DELETE", preview.path)

    # The history from before the restore is there, and it is still protected.
    main.sql("DELETE FROM t")
    for moment, rows in (before_the_mistake, 1000), (while_stopped, 400):
        assert main.sql("SELECT count(*) FROM t", host=f"{main.id}.helium.localhost", options=f"neon_timestamp:{moment}") == rows
    with psycopg.connect(main.uri.replace(main.endpoint_id, report_id)) as static:
        assert static.execute("SELECT count(*) FROM t").fetchone() == (1000,)
    past = main.child(parent_timestamp=before_the_mistake)
    assert past.sql("SELECT count(*) FROM t") == 1000
    assert past.password != main.password and past.get()["parent_id"] == main.id

    def is_purged():
        return preview.id not in json.dumps(api("GET", main.project + "/branches?include_deleted=true"))
    assert "helium cluster confirm" in cluster.helium("doctor") and not is_purged()
    cluster.helium("cluster", "confirm")
    wait_until(is_purged, 60, "the purge")


@pytest.mark.long
def test_a_branch_keeps_its_own_changes_and_their_undo_across_two_restores(make_cluster_of, temp_dir):
    store = ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster_of(ControlPlaneCluster, init_options=store)
    restore = restore_command(cluster, store)
    main = cluster.api.project()
    main.sql("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id serial PRIMARY KEY)")
    many_commits = "DO 'BEGIN FOR i IN 1..300 LOOP INSERT INTO other SELECT FROM generate_series(1, 100); COMMIT; END LOOP; END'"
    main.sql(many_commits)
    inherited_xid = main.sql("INSERT INTO t VALUES (1) RETURNING pg_current_xact_id()::text")
    dev, trial = main.child(name="dev"), main.child(name="trial")
    trial.sql("DELETE FROM t")  # A search finds this row only if it looks at the branch point.
    trial.sql(many_commits)
    dev.sql("INSERT INTO t VALUES (2)")
    merge = re.search(r"undo merge (\S+)'", cluster.helium("merge", "dev", "--into", "main", "--yes"))[1]
    for outcome in LOST, UNCHANGED:
        cluster.stop()
        lose_machine(cluster, keeps_marker=True)
        assert outcomes(cluster.helium(*restore, "--accept-loss"))["dev"][1] == outcome
        cluster.start()
    assert len(json.loads(cluster.helium("row-history", "t", "id=1", "--branch", "trial", "--json"))["versions"]) == 2
    main.sql("INSERT INTO t VALUES (3)")
    cluster.helium("undo", "merge", merge, "--yes")
    assert [each.sql("SELECT array_agg(id ORDER BY id) FROM t") for each in (main, dev)] == [[1, 3], [1, 2]]
    assert "committed before branch 'dev'" in cluster.expect_error("undo", "transaction", inherited_xid, "--branch", "dev", "--yes")


@pytest.mark.long
def test_a_restore_that_is_killed_at_any_step_can_be_repeated(make_cluster, temp_dir, size):
    store = temp_dir / "store"
    cluster = make_cluster(init_options=["--object-store", str(store)])
    restore = [*restore_command(cluster, ["--object-store", str(store)]), "--accept-loss"]
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 100) AS n")
    cluster.branch("dev")
    dev = cluster.endpoint("dev")
    dev.sql("DELETE FROM t WHERE n > 10")
    cluster.stop()
    lose_machine(cluster)
    shutil.copytree(store, temp_dir / "pristine")

    def finish_and_check():
        output = cluster.helium(*restore)
        assert "adopt" not in output and [outcome for _, outcome in outcomes(output).values()] == [LOST, LOST]
        cluster.helium("start")
        assert (main.value("SELECT count(*) FROM t"), dev.value("SELECT count(*) FROM t")) == (100, 10)
        assert len(json.loads(cluster.helium("timeline", "list", "--json"))) == 4
        cluster.helium("doctor")

    # The daily variant lets each attempt continue the one before. The long one begins with the same store each time.
    steps = size(itertools.chain([2, 3, 1, 2], itertools.count(5, 4)), itertools.count(1))
    for attempt, step in enumerate(steps):
        result = cluster.run(*restore, check=False, env=failpoints.env(cli_dies_at_step=step))
        if result.returncode != -signal.SIGKILL:
            assert result.returncode == 0 and attempt > 6, result.stderr
            break
        if step == 3:
            assert "has not finished" in refusal(cluster, "start")
        if attempt % 2:
            cut_power(cluster)
        if size(False, True):
            finish_and_check()
            lose_machine(cluster)
            shutil.rmtree(store)
            shutil.copytree(temp_dir / "pristine", store)
    finish_and_check()


def test_damaged_branches_can_be_skipped_and_do_not_spoil_later_backups(make_cluster, temp_dir):
    store = temp_dir / "store"
    cluster = make_cluster(init_options=["--object-store", str(store), "--wal-upload-interval", "3600"])
    restore = [*restore_command(cluster, ["--object-store", str(store)]), "--accept-loss"]
    gone_id, _ = cluster.branch("gone")
    main = cluster.endpoint()
    for statement in "CREATE TABLE t AS SELECT 1 AS n", "INSERT INTO t VALUES (2)":
        main.sql(statement)
        end = parse_lsn(main.lsn())
        wait_until(lambda: parse_lsn(cluster.safekeeper(1)["commit_lsn"]) >= end, 60, "the commit LSN")
        cluster.safekeeper(1, "POST", cluster.timeline_path() + "/upload_wal")
    damaged = max((store / "wal" / cluster.tenant_id / cluster.main_id / "tail").iterdir())
    cluster.kill("pageserver")  # before it uploads layers that would replace that WAL
    cluster.stop()
    lose_machine(cluster)
    damaged.write_bytes(damaged.read_bytes()[:-1])
    shutil.rmtree(store / "tenants" / cluster.tenant_id / "index" / gone_id)

    assert "--skip-damaged" in refusal(cluster, *restore)
    output = cluster.helium(*restore, "--skip-damaged")
    assert damaged.name in output and outcomes(output)["gone"][1].startswith("NOT RESTORED")
    assert outcomes(output)["main"][1] == LOST + ", because an object of its WAL is missing or damaged"
    cluster.helium("start")
    assert main.sql("TABLE t") == [(1,)]
    cluster.helium("timeline", "delete", "--yes", "gone")
    cluster.stop()
    assert "The backup is complete" in cluster.helium(*restore, "--dry-run")
    mistake = cluster.run("init", "--object-store", str(store), env={"HELIUM_REPO_DIR": str(temp_dir / "new")})
    assert "run 'helium cluster restore'" in mistake.stderr


def recover_while_stopping(cluster, timeline_id, safekeeper):
    """Stops the safekeeper after the command has found its copy. The timeline's lock delays the command."""
    with cluster.hold_work_lock(f"timeline {timeline_id}"):
        command = subprocess.Popen([cluster.bin / "helium", "timeline", "recover", "main", "--accept-loss"], stderr=subprocess.PIPE, text=True,
                                   env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)})
        assert any("other work on timeline" in line for line in command.stderr)
        cluster.helium("safekeeper", "stop", safekeeper)
    with command:
        return command.stderr.read()


@pytest.mark.cold
def test_surviving_safekeepers_save_the_commits_that_were_not_uploaded(make_cluster, temp_dir):
    store = ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster(init_options=[*store, "--wal-upload-interval", "3600"])
    cluster.expect_log(*STORAGE_UNAVAILABLE, "a safekeeper has lost WAL and is being replaced", "could not replace a safekeeper yet")
    restore = restore_command(cluster, store)
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 100) AS n")
    assert "has lost no commit" in refusal(cluster, "timeline", "recover", "main", "--accept-loss")

    # Two safekeepers are lost while the rest runs. The pageserver lacks the last commit, so only the survivor has it.
    with main.connect(autocommit=False) as connection:
        connection.execute("SELECT pg_current_wal_flush_lsn()::text")  # reads the catalogs while the pageserver runs
        connection.execute("INSERT INTO t VALUES (101)")
        cluster.kill("pageserver")
        connection.commit()
        end = connection.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()[0]
    wait_until(lambda: parse_lsn(cluster.safekeeper(3)["commit_lsn"]) >= parse_lsn(end), 60, "the survivor's commit LSN")
    for name in ("sk1", "sk2"):
        cluster.kill(name)
        shutil.rmtree(cluster.pid_file(name).parent)
    cluster.start_daemon("pageserver")
    for name in ("sk1", "sk2"):
        cluster.start_daemon(name)
    assert "helium timeline recover main" in cluster.run("doctor", check=False).stdout
    assert re.search(r"only safekeeper 3 .* committed up to .*--accept-loss", refusal(cluster, "timeline", "recover", "main"), re.S)
    assert "has stopped responding" in recover_while_stopping(cluster, main.timeline_id, "3")
    cluster.helium("safekeeper", "start", "3")
    assert LOST in cluster.helium("timeline", "recover", "main", "--accept-loss")
    cluster.helium("start")
    main.sql("INSERT INTO t VALUES (102)")
    assert main.value("SELECT count(*) FROM t") == 102
    cluster.helium("doctor")
    sizes = operator_console(cluster)("GET", f"/projects/{cluster.tenant_id}/storage")["branches"]
    assert [(each["name"], each["kind"]) for each in sizes] == [("main", "branch")]  # the old timeline is part of the branch

    # The machine is lost, but the disks of two safekeepers are not. The store's last object is a finished segment,
    # which does not say which term wrote it.
    main.sql("INSERT INTO t VALUES (103)")
    main.sql("SELECT pg_switch_wal()")
    wait_until(lambda: list((temp_dir / "store" / "wal").glob("*/*/00000001*")), 60, "the upload of the segment")
    cluster.branch("idle")
    wait_for_state_upload(cluster)
    main.sql("INSERT INTO t VALUES (104)")
    lose_machine(cluster, surviving_safekeepers=["sk1", "sk2"], keeps_marker=True)
    restored = {name: outcome for name, (_, outcome) in outcomes(cluster.helium(*restore)).items()}
    assert restored == {"main": "complete", "idle": UNCHANGED}
    cluster.helium("start")
    assert (main.value("SELECT count(*) FROM t"), cluster.endpoint("idle").value("SELECT count(*) FROM t")) == (104, 103)


def test_a_failing_store_delays_only_purges_and_the_restore_reports_what_it_lacks(s3_server, make_cluster_of, temp_dir):
    store = s3_options(s3_server, temp_dir)
    cluster = make_cluster_of(ControlPlaneCluster, init_options=[*store, "--wal-upload-interval", "1"])
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    restore = restore_command(cluster, store)
    api = cluster.api
    main = api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS n")
    doomed = main.child(endpoint=False, name="doomed")
    api("POST", main.endpoint + "/suspend")
    suspended_at = time.monotonic()
    wait_until(lambda: recovery_point(cluster) > suspended_at, 60, "the upload of the WAL", 0.3)

    # The state is uploaded and the WAL is not: a password and a branch point are lost with it.
    s3_server.inject("503", r"PUT \S*/wal/", times=None)
    main.sql("INSERT INTO t VALUES (2)")
    new_password = api("POST", main.path + "/roles/neondb_owner/reset_password")["role"]["password"]
    main.child(name="ahead")
    wait_for_state_upload(cluster)

    s3_server.inject("stall", r"PUT \S*/control/", times=None)
    unknown = main.child(endpoint=False, name="unknown", parent_lsn=doomed.get()["parent_lsn"])
    api("POST", main.endpoint + "/suspend")
    assert main.sql("SELECT count(*) FROM t", password=new_password) == 2
    timelines = {each["branch_name"]: each["timeline_id"]
                 for each in json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", main.project_id))}
    api("DELETE", doomed.path + "?hard_delete=true", wait=False)
    wait_until(lambda: state_backup(cluster)["lag_seconds"] >= 3, 60, "the lag in the status", 0.3)

    def exported_lag():
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.api_port + 1}/metrics") as response:
            return float(re.search(r"^helium_control_state_upload_lag_seconds (\S+)$", response.read().decode(), re.M)[1])
    wait_until(lambda: exported_lag() >= 3, 60, "the lag in the metrics")
    lose_machine(cluster)
    s3_server.heal()

    output = cluster.helium(*restore, "--accept-loss")
    restored = {name: outcome for name, (_, outcome) in outcomes(output).items()}
    assert restored == {"main": LOST, "doomed": UNCHANGED,
                        "ahead": "its branch point is lost, so it begins at the end of its parent"}
    assert timelines["unknown"] in output.split("helium timeline adopt")[1]
    cluster.start()
    assert main.sql("SELECT count(*) FROM t", password=new_password) == 1
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        main.connect()
    api.expect_error(404, "GET", unknown.path)
    assert f"helium timeline adopt {timelines['unknown']}" in cluster.run("doctor", check=False).stdout
    cluster.helium("timeline", "adopt", timelines["unknown"], "--tenant-id", main.project_id, "--branch-name", "found")
    for name in ("ahead", "found"):
        assert cluster.helium("psql", "--tenant-id", main.project_id, name, "-d", "neondb", "-XAtc", "TABLE t").split()[-1] == "1"
    cluster.helium("doctor")
