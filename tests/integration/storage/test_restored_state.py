"""Goal: restoring old state leads either to one history with all acknowledged commits, or to a clear error.

Method: a stopped cluster is copied twice, before and after a day's work. Each test starts with the second copy and
restores some parts from the first. docs/concepts/restored-state.md has the table of expected outcomes.
"""

import datetime
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time

import psycopg
import pytest

from harness.control_plane import ControlPlaneCluster
from harness.cluster import SHARDS, Cluster, parse_lsn, pid_alive, wait_until
from harness.directories import cluster_directory

SK1, SK2, SK3 = SAFEKEEPERS = [f"safekeepers/sk{n}" for n in (1, 2, 3)]
PAGESERVER, STORE, CONTROL_DB, ENDPOINTS, KEYS = "pageserver_1", "object_store", "control.db*", "endpoints", "keys"
MACHINE = [*SAFEKEEPERS, PAGESERVER, CONTROL_DB, ENDPOINTS, KEYS, "marker"]  # everything but the object store
PUT_BACK = "were put back to an earlier state"


def save(cluster, name):
    subprocess.run(["cp", "-a", "--sparse=always", cluster.repo, cluster.dir / name], check=True)


def restore_copy(cluster, name, *parts):
    for part in parts:
        subprocess.run(["rm", "-rf", *cluster.repo.glob(part)], check=True)
        for path in (cluster.dir / name).glob(part):
            target = cluster.repo / path.relative_to(cluster.dir / name)
            subprocess.run(["cp", "-a", "--sparse=always", path, target], check=True)


def rows(endpoint):
    return [day for day, in endpoint.sql("SELECT day FROM t ORDER BY day")]


def doctor(cluster):
    return "\n".join(line for line in cluster.run("doctor", check=False).stdout.splitlines() if line.startswith("problem"))


def follow_advice(cluster, message, command, **names):
    """Runs the command that the message quotes, with placeholders such as NAME filled in."""
    words = shlex.split(re.search(rf"'helium ({command} [^']*)'", message).group(1))
    return cluster.helium(*[names.get(word, word) for word in words])


def take_store_over(cluster):
    """An old machine must leave the store alone, because the original may be running, until the operator decides."""
    def claims():
        return sorted((cluster.repo / STORE / "claims").glob("*/*"))
    before = claims()
    cluster.restart("pageserver")
    refusal = cluster.expect_error("endpoint", "start", "main")
    assert "may not write to object store" in refusal and claims() == before, refusal
    assert "took the object store over" in cluster.helium("tenant", "attach")


def assert_serves(endpoint, days):
    """The endpoint has exactly these rows, and keeps a new one over a crash and a cold start."""
    endpoint.start()
    assert rows(endpoint) == days and endpoint.value("SELECT sum(balance) FROM account") == 200000
    endpoint.sql("INSERT INTO t VALUES (9)")
    endpoint.restart("immediate")
    assert rows(endpoint) == [*days, 9] and endpoint.value("SELECT sum(balance) FROM account") == 200000


def first_day(cluster):
    main = cluster.endpoint("main", settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t AS SELECT 1 AS day;"
             "CREATE TABLE account AS SELECT id, 100 AS balance FROM generate_series(1, 2000) id")
    cluster.endpoint("replica", "main", start=False, options=["--hot-standby"])
    cluster.wait_for_ingest(main.lsn())
    cluster.stop()
    save(cluster, "old")
    cluster.start()
    main.start()
    main.sql("INSERT INTO t VALUES (2); UPDATE account SET balance = balance + CASE WHEN id <= 1000 THEN 7 ELSE -7 END")
    return main


def may_prune_terms(status):
    return parse_lsn(status["remote_consistent_lsn"]) > parse_lsn(status["term_history"][-1]["lsn"])


@pytest.fixture(scope="module")
def two_days():
    """On the second day, main gets row 2 and a branch `child` with row 3. Everything is uploaded, and caches are kept."""
    with cluster_directory() as path:
        cluster = Cluster.__new__(Cluster)
        try:
            cluster.__init__(path)
            main = first_day(cluster)
            cluster.child_id, cluster.child_lsn = cluster.branch("child")
            child = cluster.endpoint("child")
            child.sql("INSERT INTO t VALUES (3)")
            for endpoint in main, child:
                endpoint.stop()
                path = cluster.timeline_path(endpoint.timeline_id)
                end = max((cluster.safekeeper(n, path=path)["flush_lsn"] for n in (1, 2, 3)), key=parse_lsn)
                wait_until(lambda: all(cluster.safekeeper(n, path=path)["commit_lsn"] == end for n in (1, 2, 3)))
                cluster.wait_for_ingest(end, endpoint.timeline_id)
            cluster.helium("tenant", "compact")
            wait_until(lambda: all(may_prune_terms(cluster.safekeeper(n)) for n in (1, 2, 3)))
            time.sleep(7)  # They prune when they save their control files, which is every 5 seconds.
            cluster.stop()
            save(cluster, "new")
            yield cluster
        finally:
            if hasattr(cluster, "repo"):
                cluster.destroy()


@pytest.fixture
def restored(two_days):
    """restored(*parts) starts the storage of `two_days` with these parts from the first day."""
    def start(*parts):
        restore_copy(two_days, "new", "*")
        restore_copy(two_days, "old", *parts)
        two_days.start_output = two_days.run("start", "--no-endpoints").stderr
        return two_days
    yield start
    two_days.stop("immediate")


@pytest.mark.parametrize("parts", [
    [SK1, SK2], [PAGESERVER, ENDPOINTS],
    *(pytest.param(parts, marks=pytest.mark.long) for parts in (
        [SK1], [PAGESERVER], [ENDPOINTS], [KEYS], [SK2, SK3, KEYS], [SK1, SK2, PAGESERVER, STORE]))], ids="+".join)
def test_what_other_components_still_have_is_recovered(restored, parts):
    cluster = restored(*parts)
    main, replica = cluster.endpoints["main"], cluster.endpoints["replica"]
    assert_serves(main, [1, 2])
    if ENDPOINTS in parts:
        assert "the timeline has changed since the stop" in (main.dir / "compute.log").read_text()
    replica.start()
    wait_until(lambda: rows(replica) == [1, 2, 9])
    assert "branch 'main' " + PUT_BACK not in doctor(cluster)
    if STORE not in parts and ENDPOINTS not in parts:
        child = cluster.endpoints["child"]
        if len(set(parts) & set(SAFEKEEPERS)) == 2:  # a majority does not know the branch
            follow_advice(cluster, cluster.expect_error("endpoint", "start", "child"), "timeline restore")
        child.start()
        assert rows(child) == [1, 2, 3]


def test_two_old_safekeepers_catch_up_before_they_can_vote(restored):
    cluster = restored()
    cluster.kill("storage_broker")
    for name in "sk1", "sk2":
        cluster.kill(name)
    restore_copy(cluster, "old", SK1, SK2)
    for name in "sk1", "sk2":
        cluster.start_daemon(name)
    cluster.branch("now")
    assert_serves(cluster.endpoint("now"), [1, 2])
    assert_serves(cluster.endpoints["main"], [1, 2])


@pytest.mark.parametrize("parts", [MACHINE, pytest.param(SAFEKEEPERS, marks=pytest.mark.long)], ids=["machine", "safekeepers"])
def test_old_safekeepers_are_refused_and_the_advised_repair_keeps_every_commit(restored, parts):
    cluster = restored(*parts)
    main = cluster.endpoints["main"]
    if parts == MACHINE:
        take_store_over(cluster)
    before = cluster.safekeeper(1)["term"]
    for command in (["endpoint", "start", "replica"], ["timeline", "branch", "--branch-name", "now"],
                    ["timeline", "restore", "main", "--from", "main"], ["endpoint", "start", "main"]):
        refusal = cluster.expect_error(*command)
        assert PUT_BACK in refusal and "LOSES" not in refusal, refusal
    assert cluster.safekeeper(1)["term"] == before, "a refusal changes nothing"
    assert "the safekeepers of branch 'main' " + PUT_BACK in doctor(cluster)
    assert "the safekeepers of branch 'main' " + PUT_BACK in cluster.helium("status")

    follow_advice(cluster, refusal, "timeline restore")
    assert_serves(main, [1, 2])
    cluster.endpoints["replica"].start()
    wait_until(lambda: rows(cluster.endpoints["replica"]) == [1, 2, 9])
    assert "branch 'main' " + PUT_BACK not in doctor(cluster)

    # The safekeepers do not know the branch of the second day, but the object store has all of it.
    if CONTROL_DB in parts:
        follow_advice(cluster, doctor(cluster), "timeline branch", NAME="child")
        child = cluster.endpoint("child", start=False)
        follow_advice(cluster, cluster.expect_error("endpoint", "start", "child"), "timeline restore")
    else:
        child = cluster.endpoints["child"]
        follow_advice(cluster, cluster.expect_error("endpoint", "start", "child"), "timeline restore")
    assert_serves(child, [1, 2, 3])


def test_putting_the_newest_safekeepers_back_ends_the_refusal(restored):
    cluster = restored(SK1, SK2)
    cluster.stop("immediate")
    restore_copy(cluster, "old", *SAFEKEEPERS)
    cluster.start()
    assert PUT_BACK in cluster.expect_error("endpoint", "start", "main")
    cluster.stop("immediate")
    restore_copy(cluster, "new", SK3)
    cluster.start()
    assert_serves(cluster.endpoints["main"], [1, 2])


def test_an_agent_that_restarts_by_itself_is_refused_too(restored):
    cluster = restored()
    main = cluster.endpoints["main"]
    main.start()
    main.sql("INSERT INTO t VALUES (4)")
    cluster.wait_for_ingest(main.lsn())
    for name in "sk1", "sk2", "sk3":
        cluster.kill(name)
    restore_copy(cluster, "old", *SAFEKEEPERS)
    os.kill(main.status()["postgres_pid"], signal.SIGKILL)
    cluster.start()
    wait_until(lambda: PUT_BACK in json.dumps(main.status()), 60, "the refusal")
    with pytest.raises(psycopg.OperationalError):
        main.connect()
    main.stop("immediate")
    follow_advice(cluster, doctor(cluster), "timeline restore main")
    assert_serves(main, [1, 2, 4])


def test_an_old_machine_without_its_store_is_refused_and_forced_endpoints_end_when_it_returns(restored):
    """That start cannot detect the second day, because the start number and the WAL position are the same."""
    cluster = restored()
    cluster.stop("immediate")
    restore_copy(cluster, "old", *MACHINE)
    shutil.move(cluster.repo / STORE, cluster.dir / "away")
    (cluster.repo / STORE).mkdir()  # a mount point without its file system
    cluster.start()
    main, replica = cluster.endpoints["main"], cluster.endpoints["replica"]
    refusal = cluster.expect_error("endpoint", "start", "main")
    assert "has not reached the object store" in refusal
    os.unlink(re.search(r"delete '([^']*)'", refusal).group(1))
    for _ in range(SHARDS - 1):
        os.unlink(re.search(r"delete '([^']*)'", cluster.expect_error("endpoint", "start", "main")).group(1))
    main.start()
    main.sql("INSERT INTO t VALUES (5)")
    replica.start()
    wait_until(lambda: rows(replica) == [1, 5])
    postmasters = {each: each.status()["postgres_pid"] for each in (main, replica)}
    cluster.kill("pageserver")
    shutil.rmtree(cluster.repo / STORE)
    shutil.move(cluster.dir / "away", cluster.repo / STORE)
    cluster.start_daemon("pageserver")
    cluster.helium("tenant", "attach")
    for endpoint, postmaster in postmasters.items():
        wait_until(lambda: not pid_alive(postmaster), 60, f"the end of {endpoint.name}")
        wait_until(lambda: PUT_BACK in json.dumps(endpoint.status()), 60, "the refusal")
        endpoint.stop("immediate")
    follow_advice(cluster, cluster.expect_error("endpoint", "start", "main"), "timeline restore")
    assert_serves(main, [1, 2])


def test_a_machine_that_was_not_restored_starts_without_its_store(restored):
    cluster = restored()
    cluster.endpoints["main"].start()  # so the pageserver has compared its directory with the store
    cluster.stop("immediate")
    shutil.rmtree(cluster.repo / STORE)
    (cluster.repo / STORE).mkdir()
    cluster.start()
    cluster.endpoints["main"].start()
    assert rows(cluster.endpoints["main"]) == [1, 2]


def test_an_old_control_db_loses_no_branch(restored):
    cluster = restored(CONTROL_DB)
    unknown = f"does not know timeline {cluster.child_id}"
    assert unknown in cluster.start_output and unknown in doctor(cluster)
    cluster.helium("tenant", "gc")
    assert_serves(cluster.endpoints["main"], [1, 2])
    follow_advice(cluster, doctor(cluster), "timeline branch", NAME="child")
    cluster.branch("grandchild", "child")  # control.db does not know yet that `child` has WAL
    assert_serves(cluster.endpoint("grandchild", options=["--pg-port", str(cluster.endpoint_port + 10), "--http-port",
                                                          str(cluster.endpoint_port + 11)]), [1, 2, 3])
    assert_serves(cluster.endpoints["child"], [1, 2, 3])
    cluster.helium("proxy", "start")  # Without it, doctor reports a problem.
    assert doctor(cluster) == ""


@pytest.mark.parametrize("parts", [[CONTROL_DB, ENDPOINTS], pytest.param([CONTROL_DB], marks=pytest.mark.long)],
                         ids="+".join)
def test_an_old_control_db_does_not_undo_a_restore_silently(restored, parts):
    cluster = restored()
    main = cluster.endpoints["main"]
    cluster.helium("timeline", "restore", "main", "--from", "main")
    main.start()
    main.sql("INSERT INTO t VALUES (4)")
    cluster.stop("immediate")
    restore_copy(cluster, "new", *parts)
    cluster.start()
    refusal = cluster.expect_error("endpoint", "start", "main")
    follow_advice(cluster, refusal, "timeline branch", NAME="found")
    follow_advice(cluster, refusal, "timeline restore", NAME="found")
    assert_serves(main, [1, 2, 4])


@pytest.mark.long
def test_an_old_control_db_loses_no_project(restored):
    cluster = restored()
    tenant = re.search(r"tenant (\w{32})", cluster.helium("tenant", "create")).group(1)
    other = cluster.endpoint("other", "main", options=["--tenant-id", tenant])
    other.sql("CREATE TABLE t AS SELECT 7 AS day")
    cluster.stop("immediate")
    restore_copy(cluster, "new", CONTROL_DB)
    cluster.start()
    follow_advice(cluster, doctor(cluster), "tenant create")
    other.start()
    assert rows(other) == [7]


def test_an_old_object_store_is_filled_again_from_the_pageserver(restored):
    cluster = restored(STORE)
    wait_until(lambda: "does not have the tenant's latest ownership claim" in doctor(cluster), 60, "the report")
    cluster.helium("tenant", "attach")
    cluster.helium("tenant", "compact")
    cluster.lose_pageserver_disk()
    assert_serves(cluster.endpoints["main"], [1, 2])
    assert_serves(cluster.endpoints["child"], [1, 2, 3])


def test_an_old_object_store_and_pageserver_are_filled_again_from_the_safekeepers(restored):
    cluster = restored(STORE, PAGESERVER)
    assert "the pageserver does not have branch 'child'" in doctor(cluster)
    assert cluster.run("endpoint", "start", "child", check=False).returncode == 1
    assert_serves(cluster.endpoints["main"], [1, 2])
    (child,) = [each for each in json.loads(cluster.helium("timeline", "list", "--json")) if each["branch_name"] == "child"]
    cluster.pageserver("POST", f"/v1/tenant/{cluster.tenant_id}/timeline", {
        "new_timeline_id": child["timeline_id"], "ancestor_timeline_id": cluster.main_id,
        "ancestor_start_lsn": child["start_lsn"], "exact": True})
    assert_serves(cluster.endpoints["child"], [1, 2, 3])


@pytest.mark.parametrize("witness", ["branch point", pytest.param("offloaded WAL", marks=pytest.mark.long)])
@pytest.mark.cold
def test_an_old_machine_is_refused_although_no_layer_of_the_day_was_uploaded(cluster, witness):
    main = first_day(cluster)
    if witness == "branch point":
        cluster.branch("child")
    else:
        main.sql("SELECT pg_switch_wal()")
        main.sql("INSERT INTO t VALUES (3)")
        wait_until(lambda: list((cluster.repo / STORE / "wal").glob("*/*/0000000100*")), 60, "an offloaded segment")
    cluster.stop("immediate")
    restore_copy(cluster, "old", *MACHINE)
    cluster.expect_log("may not write to object store")
    cluster.start()
    take_store_over(cluster)
    refusal = cluster.expect_error("endpoint", "start", "main")
    assert PUT_BACK in refusal and "LOSES the commits after" in refusal, refusal
    follow_advice(cluster, refusal, "timeline restore")
    assert_serves(main, [1])


@pytest.mark.long
def test_a_tenant_sees_a_history_conflict_but_not_the_repair_hint(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    main = cluster.api.project()
    main.sql("CREATE TABLE t AS SELECT 1")
    cluster.stop()
    save(cluster, "old")
    cluster.start()
    main.sql("INSERT INTO t VALUES (2)")
    cluster.api("POST", f"{main.endpoint}/suspend")
    main.child(False)  # the pageserver records the branch point as committed
    cluster.stop()
    restore_copy(cluster, "old", SK1)
    cluster.start()
    for request in (("POST", f"{main.path}/roles", {"role": {"name": "r"}}), ("POST", f"{main.project}/branches")):
        message = cluster.api.expect_error(409, *request)
        assert "restored from an older copy" in message and "helium" not in message, message
    assert "helium timeline restore" in (cluster.repo / "control.log").read_text()


@pytest.mark.cold
def test_an_old_control_db_does_not_purge_a_branch_that_was_recovered(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    api = cluster.api
    main = api.project(name="project")
    dev, marker = main.child(), main.child(endpoint=False)
    for branch in dev, marker:
        api("DELETE", branch.path)
    cluster.helium("control", "backup", cluster.dir / "copy")
    api("POST", f"{dev.path}/recover")
    dev.sql("CREATE TABLE t AS SELECT 2")
    cluster.stop()
    for path in cluster.repo.glob(CONTROL_DB):
        path.unlink()
    (cluster.dir / "copy").rename(cluster.repo / "control.db")
    cluster.configure(recovery_seconds=0)
    cluster.start()
    timelines = f"/v1/tenant/{main.project_id}/timeline"
    wait_until(lambda: len(cluster.pageserver("GET", timelines)) < 3, 60, "the purge of the branch that stayed deleted")
    assert f"lists branch {dev.id} as deleted" in doctor(cluster)
    cluster.configure(recovery_seconds=3600)
    api("POST", f"{dev.path}/recover")
    assert dev.sql("TABLE t") == 2


def test_an_old_control_db_brings_back_no_expiry_and_no_revoked_key(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    api, revoked = cluster.api, cluster.key("revoked")
    main = api.project(name="project")
    tomorrow = (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=1)).strftime("%FT%TZ")
    kept, marker = (main.child(endpoint=False, expires_at=tomorrow) for _ in range(2))

    def is_listed(branch):
        return branch.id in [each["id"] for each in api("GET", f"{main.project}/branches")["branches"]]

    cluster.helium("control", "backup", cluster.dir / "copy")
    api("PATCH", kept.path, {"branch": {"expires_at": None}})
    api("DELETE", "/api_keys/%d" % next(key["id"] for key in api("GET", "/api_keys") if key["name"] == "revoked"))
    cluster.stop()
    for path in cluster.repo.glob(CONTROL_DB):
        path.unlink()
    (cluster.dir / "copy").rename(cluster.repo / "control.db")
    cluster.state_sql("UPDATE documents SET body = replace(body, 'expires_at ', 'expires_at 1' || char(10) || 'was ') "
                      "WHERE kind = 'timeline'")  # as if a day had passed
    cluster.start()
    revoked.expect_error(401, "GET", "/projects")
    assert "revoked" not in [key["name"] for key in api("GET", "/api_keys")]
    wait_until(lambda: not is_listed(marker), 60, "the expiry that was not removed")
    assert is_listed(kept) and f"has an expiry for branch {kept.id}" in doctor(cluster)
    api("PATCH", kept.path, {"branch": {"expires_at": None}})
    assert "has an expiry" not in doctor(cluster)
