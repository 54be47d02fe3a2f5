"""Goal: whatever is killed, a merge happens exactly once or not at all, its request says which, and nothing leaks.
Method: kill helium_control, helium_diff or its backend at each step, while pgbench writes to the target. The merged table
has no key, so a second merge would double its rows.
"""

import contextlib
import fcntl
import json
import os
import pathlib
import signal

import pytest

from harness.cluster import BIN, parse_lsn, pid_alive, wait_until
from harness.control_plane import Branch, ControlPlaneCluster
from harness.machine_loss import lose_machine, restore_command, wait_for_state_upload
from request_support import Pgbench, merge_all, open_merge, rows, wait_for_clean_up

pytestmark = pytest.mark.own_cluster

ROWS = 100
LONG = pytest.mark.long


@pytest.fixture(scope="module")
def load(api):
    target = api.project()
    target.sql("""CREATE TABLE event (n int);
                  CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(7); RETURN NULL; END';
                  CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON event INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait()""")
    return Pgbench(target).initialize()


@pytest.fixture
def source(load):
    load.branch.sql("DELETE FROM event")
    branch = load.branch.child()
    branch.sql(f"INSERT INTO event SELECT generate_series(1, {ROWS})")
    with load:
        yield branch
    branch.api("DELETE", branch.path + "?hard_delete=true")
    wait_for_clean_up(load.branch, snapshots=0)
    cluster = branch.api.cluster  # The purge of the branch must not reach the failpoint of the next test.
    wait_until(lambda: len(json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", branch.project_id))) == 1,
               120, "the purge of the source")


@contextlib.contextmanager
def control_dies(cluster, failpoint, step, before_restart=lambda: None):
    cluster.kill("control")
    cluster.start_control_to_crash(**{failpoint: step})
    pid = cluster.pid("control")
    try:
        with contextlib.suppress(OSError):
            yield
        wait_until(lambda: not pid_alive(pid), 180, f"helium_control to exit {step}")
        before_restart()
    finally:
        cluster.start()


def check_outcome(request, target, status, snapshots=1):
    """Checks that the request tells the truth, and that it can be merged exactly once."""
    request.wait().expect(status)
    if status == "ready":
        assert target.sql("SELECT count(*) FROM event") == 0
        request.post("merge").expect("merged")
    assert target.sql("SELECT count(*) FROM event") == ROWS
    assert target.sql(f"SELECT count(*) FROM helium.merges WHERE request_id = '{request['id']}'") == 1
    wait_for_clean_up(target, snapshots)


@LONG
@pytest.mark.parametrize("step", ["before create_timeline", "after create_timeline", "after snapshot", "after diff",
                                  "after rehearsal branch", "after rehearsal", "before remove_endpoints", "after purge"])
def test_control_dies_during_the_preparation(api, load, source, step):
    is_step_of_operation = step.endswith(("create_timeline", "remove_endpoints", "purge"))
    with control_dies(api.cluster, "control_dies_at" if is_step_of_operation else "merge_dies_at", step):
        request = open_merge(source, load.branch, wait=False)
    check_outcome(request, load.branch, "ready")


@LONG
def test_control_dies_after_it_has_migrated_a_copy_of_the_base(api, load, source):
    with control_dies(api.cluster, "merge_dies_at", "after copy of base"):
        request = open_merge(source, load.branch, wait=False, migration=f"INSERT INTO event SELECT generate_series(1, {ROWS})")
    check_outcome(request, load.branch, "ready", snapshots=2)  # The second attempt's copy stays as the parent of its snapshot.


@pytest.mark.parametrize("step, status", [pytest.param("before merge", "merged", marks=LONG), pytest.param("before program", "ready", marks=LONG),
                                          ("after commit", "merged"), pytest.param("after merge", "merged", marks=LONG)])
def test_control_dies_during_the_merge(api, load, source, step, status):
    request = open_merge(source, load.branch).expect("ready")
    with control_dies(api.cluster, "merge_dies_at", step):
        request.post("merge", wait=False)
    check_outcome(request, load.branch, status)


@LONG
@pytest.mark.parametrize("choices", [{}, {"schema_only": True}, {"migration": "ALTER TABLE product ADD gross int"}], ids=["all", "schema", "migration"])
def test_a_merge_whose_result_was_lost_keeps_its_pairs_of_columns(api, choices):
    source, target = branches_with_two_new_columns(api)
    request = open_merge(source, target, **choices).expect("ready")
    with control_dies(api.cluster, "merge_dies_at", "after commit"):
        request.post("merge", wait=False)
    request.wait().expect("merged")
    target.sql("ALTER TABLE product RENAME gross TO total; ALTER TABLE product ADD gross int")
    source.sql("INSERT INTO product VALUES (1, 80)")
    open_merge(source, target).expect("ready").post("merge").expect("merged")
    assert rows(target, "SELECT stock, total, gross FROM product") == [(None, 80, None)]


HIDE_ROWS, SHOW_ROWS = "ALTER TABLE helium.merges RENAME request_id TO hidden", "ALTER TABLE helium.merges RENAME hidden TO request_id"
EVENTS = "SELECT n FROM event ORDER BY n"


def merge_without_verification(source, target, step="after commit", **choices):
    """Returns a request that stays in the status merging until SHOW_ROWS. The target must have helium.merges by `step`."""
    request = open_merge(source, target, **choices).expect("ready")
    with contextlib.closing(target.connect()) as owner:
        with control_dies(target.api.cluster, "merge_dies_at", step, lambda: owner.execute(HIDE_ROWS)):
            request.post("merge", wait=False)
    return request


def merge_with_unknown_outcome(source, target, step="after commit", **choices):
    merge_without_verification(source, target, step, **choices).post("close").expect("closed", "can no longer tell")
    target.sql(SHOW_ROWS)


@LONG
@pytest.mark.parametrize("step", ["before program", "after commit"])
def test_a_merge_with_an_unknown_outcome_is_not_repeated(api, step):
    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    source = target.child()
    source.sql("INSERT INTO event VALUES (1)")
    merge_all(source, target)
    source.sql("INSERT INTO event VALUES (2)")
    merge_with_unknown_outcome(source, target, step)
    source.sql("INSERT INTO event VALUES (3)")
    for branch in (target.child(), target):
        merge_all(source, branch)
        assert rows(branch, EVENTS) == [(1,), (2,), (3,)]


def branches_with_two_new_columns(api):
    """Both columns have the number 2."""
    target = api.project()
    target.sql("CREATE TABLE product (id int PRIMARY KEY)")
    source = target.child()
    target.sql("ALTER TABLE product ADD stock int")
    source.sql("ALTER TABLE product ADD gross int")
    return source, target


@LONG
@pytest.mark.parametrize("choices", [{}, {"schema_only": True}, {"migration": "ALTER TABLE product ADD gross int"}], ids=["all", "schema", "migration"])
def test_a_merge_with_an_unknown_outcome_keeps_its_pairs_of_columns(api, choices):
    source, target = branches_with_two_new_columns(api)
    merge_with_unknown_outcome(source, target, **choices)
    target.sql("ALTER TABLE product RENAME gross TO total; ALTER TABLE product ADD gross int")
    source.sql("INSERT INTO product VALUES (1, 80)")
    merge_all(source, target)
    assert rows(target, "SELECT stock, total, gross FROM product") == [(None, 80, None)]


@LONG
def test_the_row_of_a_merge_with_an_unknown_outcome_is_also_found_in_a_source(api):
    source, target = branches_with_two_new_columns(api)
    merge_with_unknown_outcome(source, target, schema_only=True)
    source.sql("INSERT INTO product VALUES (1, 80)")
    merge_all(target, source)
    assert rows(source, "SELECT stock, gross FROM product") == [(None, 80)]


@LONG
@pytest.mark.parametrize("is_backup", [False, True], ids=["child", "backup"])
def test_another_branch_cannot_change_the_pairs_of_a_merge_with_an_unknown_outcome(api, is_backup):
    source, target = branches_with_two_new_columns(api)
    merge_with_unknown_outcome(source, target)
    other = restore_to_its_end(target) if is_backup else target.child()
    assert other.sql("""WITH forged AS (UPDATE helium.merges SET identities = replace(identities, ':3"', ':2"')
                        WHERE identities LIKE '%:3"%' RETURNING 1) SELECT count(*) FROM forged""") == 1
    source.sql("INSERT INTO product VALUES (1, 80)")
    open_merge(source, other).expect("failed", "in helium.merges was changed").post("close")
    for branch in (target, other):
        merge_all(source, branch)
        assert rows(branch, "SELECT stock, gross FROM product") == [(None, 80)]


@LONG
@pytest.mark.parametrize("refusal", ["REVOKE CONNECT ON DATABASE neondb FROM PUBLIC, neondb_owner", "ALTER DATABASE neondb CONNECTION LIMIT 0"],
                         ids=["privilege", "limit"])
def test_a_request_can_be_closed_if_its_role_may_no_longer_connect_for_the_verification(api, refusal):
    source, target = branches_with_two_new_columns(api)
    request = open_merge(source, target).expect("ready")
    with contextlib.closing(target.connect()) as owner:
        with control_dies(api.cluster, "merge_dies_at", "after commit", lambda: owner.execute(refusal)):
            request.post("merge", wait=False)
        request.post("close").expect("closed", "can no longer tell")


@LONG
def test_a_merge_is_refused_until_the_one_with_its_base_is_verified(api):
    source, target = branches_with_two_new_columns(api)
    request = merge_without_verification(source, target, schema_only=True)
    child = target.child()
    child.sql(SHOW_ROWS)
    source.sql("INSERT INTO product VALUES (1, 80)")
    later = open_merge(source, child, accept=["unclear_base"]).expect("failed", f"{request['id']} is not verified yet")
    target.sql(SHOW_ROWS)
    request.wait().expect("merged")
    later.post("update").expect("ready").post("merge").expect("merged")
    assert rows(child, "SELECT stock, gross FROM product") == [(None, 80)]


@LONG
def test_a_merge_is_not_repeated_after_a_restore_has_hidden_it_from_the_verification(api):
    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    source = target.child()
    source.sql("INSERT INTO event VALUES (1)")
    lsn = target.sql("SELECT pg_current_wal_flush_lsn()::text")
    request = merge_without_verification(source, target)
    api("POST", target.path + "/restore", {"source_branch_id": target.id, "source_lsn": lsn, "preserve_under_name": "old"})
    request.wait().expect("closed", "can no longer tell")
    old = next(each for each in api("GET", target.project + "/branches")["branches"] if each["name"] == "old")
    api("POST", target.path + "/restore", {"source_branch_id": old["id"], "preserve_under_name": "older"})
    target.sql(SHOW_ROWS)
    merge_all(source, target)
    assert rows(target, EVENTS) == [(1,)]


def restore_to_its_end(branch):
    """Returns the backup, with an endpoint."""
    lsn = branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    branch.api("POST", branch.path + "/restore", {"source_branch_id": branch.id, "source_lsn": lsn, "preserve_under_name": "old"})
    backup = next(each for each in branch.api("GET", branch.project + "/branches")["branches"] if each["name"] == "old")
    endpoint = branch.api("POST", branch.project + "/endpoints", {"endpoint": {"branch_id": backup["id"], "type": "read_write"}})["endpoint"]
    found = Branch(branch.api, {"branch": backup, "endpoints": [endpoint]})
    found.uri = branch.uri.replace(branch.endpoint_id, found.endpoint_id)
    return found


@LONG
def test_a_merge_is_not_repeated_after_the_backup_of_its_restored_target_was_purged(api):
    """The purge first promotes the restored branch, which changes the ancestors of all branches."""
    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    source = target.child()
    source.sql("INSERT INTO event VALUES (1)")
    merge_all(source, target)
    api("DELETE", restore_to_its_end(target).path)
    api.cluster.configure(recovery_seconds=0)
    try:
        wait_until(lambda: not api("GET", target.project + "/branches?include_deleted=true")["branches"][2:], 180, "the purge")
    finally:
        api.cluster.configure(recovery_seconds=604800)
    api.cluster.kill("control")
    api.cluster.start()
    source.sql("INSERT INTO event VALUES (2)")
    merge_all(source, target)
    assert rows(target, EVENTS) == [(1,), (2,)]


@LONG
def test_a_merge_is_not_repeated_if_a_restore_of_the_cluster_has_lost_its_record(make_cluster_of, temp_dir):
    store = ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster_of(ControlPlaneCluster, init_options=store)
    command = restore_command(cluster, store)
    target = cluster.api.project()
    target.sql("CREATE TABLE event (n int)")
    source, third = target.child(), target.child()
    source.sql("INSERT INTO event VALUES (1)")
    wait_for_state_upload(cluster)
    with open(cluster.repo / "backup" / "lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # The state is no longer uploaded, but the WAL is.
        merge_all(source, target)
        [timeline] = [each["timeline_id"] for each in json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", target.project_id))
                      if each["branch_name"] == "main"]
        path, end = f"/v1/tenant/{target.project_id}/timeline/{timeline}", parse_lsn(target.sql("SELECT pg_current_wal_flush_lsn()::text"))
        wait_until(lambda: parse_lsn(cluster.safekeeper(1, "GET", path)["commit_lsn"]) >= end, 60, "the commit LSN")
        cluster.safekeeper(1, "POST", path + "/upload_wal")
        lose_machine(cluster, keeps_marker=True)
    cluster.helium(*command, "--accept-loss")
    cluster.start()
    assert rows(target, EVENTS) == [(1,)]
    open_merge(source, target).expect("failed", "the record of the earlier merge")
    for other in (source, third):
        open_merge(target, other).expect("failed", "the record of the earlier merge")

    # The source may have brought changes of any other branch, so its deletion ends nothing.
    cluster.helium("cluster", "confirm")
    cluster.expect_log("operation will be retried.*is a branch of timeline")  # The state lacks the merge's snapshot too.
    cluster.api("DELETE", source.path + "?hard_delete=true")
    open_merge(third, target).expect("failed", "the record of the earlier merge")
    later = target.child()
    later.sql("INSERT INTO event VALUES (2)")
    merge_all(later, target)
    assert rows(target, EVENTS) == [(1,), (2,)]


@LONG
def test_a_merge_is_not_repeated_after_its_changes_have_passed_through_a_renamed_database(api):
    def rename(branch, old, new):
        api("PATCH", f"{branch.path}/databases/{old}", {"database": {"name": new}})

    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    source, first = target.child(), target.child()
    source.sql("INSERT INTO event VALUES (1)")
    rename(first, "neondb", "renamed")
    second = first.child()
    rename(first, "renamed", "neondb")
    merge_all(source, first)
    rename(first, "neondb", "renamed")
    merge_all(first, second, database_name="renamed", accept=["unclear_base"])
    rename(second, "renamed", "neondb")
    merge_all(second, target, accept=["unclear_base"])
    assert rows(target, EVENTS) == [(1,)]

    api("DELETE", second.path + "?hard_delete=true")  # The record of the merge into it is removed.
    wait_for_clean_up(target, snapshots=1)
    open_merge(source, target).expect("failed", "is for another name of the database")


@LONG
def test_rows_of_merges_without_records_that_are_harmless_stop_nothing(api):
    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    old, purged = target.child(), target.child()
    purged.sql("INSERT INTO event VALUES (1)")
    merge_all(purged, target)
    api("DELETE", purged.path + "?hard_delete=true")
    wait_for_clean_up(target, snapshots=0)
    old.sql("INSERT INTO event VALUES (2)")
    merge_all(old, target)
    assert rows(target, EVENTS) == [(1,), (2,)]

    # A dump of another project brings such rows, whose positions can be later than those of this project.
    target.sql("UPDATE helium.merges SET request_id = 'other-' || request_id, lsn = 'FF/0'")
    new = target.child()
    new.sql("INSERT INTO event VALUES (3)")
    merge_all(new, target)
    assert rows(target, EVENTS) == [(1,), (2,), (3,)]


def find_child(pid, program):
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # Threads and other children come and go.
            for child in (task / "children").read_text().split():
                if os.path.exists(f"/proc/{child}/exe") and program.samefile(f"/proc/{child}/exe"):
                    return int(child)
    raise AssertionError(f"process {pid} has no child {program}")


@LONG
@pytest.mark.parametrize("victim", ["control", "control twice", "helium_diff", "backend"])
def test_a_process_dies_after_the_rows_were_written(api, load, source, victim):
    target, cluster = load.branch, api.cluster
    request = open_merge(source, target).expect("ready")
    waiting = "SELECT max(pid) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"
    with target.connect() as holder:
        holder.execute("SELECT pg_advisory_lock(7)")
        request.post("merge", wait=False)
        wait_until(lambda: target.sql(waiting), 120, "the trigger to wait")
        if victim == "backend":
            target.sql(f"SELECT pg_terminate_backend(({waiting}))")
        elif victim == "helium_diff":
            cluster.expect_log("a merge request failed.*helium_diff exited with status 137")
            os.kill(find_child(cluster.pid("control"), BIN / "helium_diff"), signal.SIGKILL)
        elif victim == "control":
            cluster.kill("control")
            cluster.start()
        else:
            with control_dies(cluster, "merge_dies_at", "after verification"):
                pass
        request.wait().expect("ready", "nothing was changed")
    check_outcome(request, target, "ready")


@LONG
def test_the_target_is_restored_during_the_merge(api):
    target = api.project()
    target.sql("CREATE TABLE event (n int)")
    source = target.child()
    source.sql(f"INSERT INTO event SELECT generate_series(1, {ROWS})")
    lsn = target.sql("SELECT pg_current_wal_flush_lsn()::text")
    request = open_merge(source, target).expect("ready")
    with contextlib.closing(target.connect()) as holder:
        holder.execute("BEGIN; LOCK event")
        request.post("merge", wait=False)
        wait_until(lambda: target.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), 120, "the merge to wait")
        api("POST", target.path + "/restore", {"source_branch_id": target.id, "source_lsn": lsn, "preserve_under_name": "old"})
    request.wait().expect("closed", "can no longer tell")
    check_outcome(open_merge(source, target), target, "ready", snapshots=2)  # The closed request keeps its snapshot.
