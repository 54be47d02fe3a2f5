"""Goal: history outside the retention window is removed and its space is freed, except what a branch, a lease or a
copied database needs. Branches can be created by time, restored, reset and deleted.

Method: the tests use the command line, as a user would.
"""

import json
import time

import pytest

from harness.cluster import parse_lsn, wait_until

pytestmark = [pytest.mark.cold, pytest.mark.on_disk]

ROWS = "SELECT i AS k, 0 AS v, md5(i::text) AS x FROM generate_series(1, {}) i"


def size(cluster, branch="main"):
    return json.loads(cluster.helium("timeline", "size", branch, "--json"))[0]


def files_of(cluster, some_id):
    """Returns the files that have the id in their path, except marker files."""
    return [path for path in cluster.repo.rglob("*") if some_id in str(path) and path.is_file() and path.stat().st_size > 200]


def moment(endpoint):
    now = endpoint.value("SELECT clock_timestamp()::text")
    time.sleep(0.002)
    return now


@pytest.mark.long
def test_history_is_removed_unless_it_is_still_needed(cluster):
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE DATABASE source")
    main.sql(f"CREATE TABLE t AS {ROWS.format(5000)}", database="source")
    main.sql("CREATE DATABASE copy TEMPLATE source STRATEGY file_copy")
    main.sql("DROP DATABASE source")
    main.sql(f"CREATE TABLE t AS {ROWS.format(5000)}; CREATE INDEX ON t (k); CREATE INDEX ON t USING gin (to_tsvector('simple', x))")
    cluster.branch("early")
    main.sql("UPDATE t SET v = 1")
    cluster.wait_for_ingest(leased := main.lsn())
    leased = cluster.pageserver("POST", cluster.timeline_path() + "/lsn_lease", {"lsn": leased})["lsn"]
    main.sql(f"CREATE TABLE big AS {ROWS.format(200_000)}")
    lost, lost_time = main.lsn(), moment(main)
    main.sql("DROP TABLE big; UPDATE t SET v = 2")
    main.sql("VACUUM t")

    assert "7d" in cluster.helium("tenant", "config")
    cluster.helium("tenant", "compact", "--images")
    cluster.helium("tenant", "gc")
    before = size(cluster)
    assert before["oldest_lsn"] == cluster.initdb_lsn and before["history_bytes"] > 0
    assert "such as 7d" in cluster.expect_error("tenant", "config", "--pitr-interval", "7")
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.restart("pageserver")  # the setting and the lease are durable
    cluster.wait_for_attach()
    cluster.helium("tenant", "gc")
    after = size(cluster)
    assert after["physical_bytes"] < before["physical_bytes"] - 200_000 * 16, "the md5 sums of the dropped table"
    for option in (["--ancestor-start-lsn", lost], ["--at", lost_time]):
        assert "older than the retained history" in cluster.expect_error("timeline", "branch", "--branch-name", "late", *option)

    assert "no differences" in cluster.helium("verify", "main")
    main.restart()
    assert main.value("SELECT sum(v) FROM t") == 10_000
    assert main.value("SELECT count(DISTINCT x) FROM t", database="copy") == 5000
    main.amcheck()
    assert cluster.endpoint("early").sql("SELECT count(*), sum(v) FROM t") == [(5000, 0)]
    cluster.branch("leased", lsn=leased)
    assert cluster.endpoint("leased").value("SELECT sum(v) FROM t") == 5000
    assert "problems: 0" in cluster.helium("fsck")
    index = next(cluster.repo.glob(f"pageserver_1/tenants/*/timelines/{cluster.main_id}/index"))
    assert "the source of a copied database" in cluster.helium("layer", "dump", str(index))


def test_a_branch_is_restored_to_a_time_and_reset_to_its_parent(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    first, first_lsn = moment(main), main.lsn()
    main.sql("INSERT INTO t VALUES (2)")
    second = moment(main)
    main.sql("DROP TABLE t")
    assert parse_lsn(first_lsn) < parse_lsn(cluster.helium("timeline", "lsn-at", second))
    assert "UTC offset" in cluster.expect_error("timeline", "lsn-at", "2026-11-22 06:00:00")
    assert "is in the future" in cluster.expect_error("timeline", "lsn-at", "9999-01-01 00:00:00Z")
    assert "older than the retained history" in cluster.expect_error("timeline", "lsn-at", "2001-01-01 00:00:00Z")
    cluster.helium("timeline", "branch", "--branch-name", "dev", "--at", first)
    dev = cluster.endpoint("dev")
    assert dev.value("SELECT sum(x) FROM t") == 1

    restored = cluster.run("timeline", "restore", "main", "--at", second)
    assert "main_old_1" in restored.stdout and "endpoint main was stopped" in restored.stderr
    main.start()
    main.sql("INSERT INTO t VALUES (4)")
    assert "no parent" in cluster.expect_error("timeline", "reset", "main")
    dev.stop()
    assert "empty" in cluster.expect_error("timeline", "reset", "dev", "--tenant-id", "", status=2)
    cluster.helium("timeline", "restore", "dev", "--from", "main_old_1")
    cluster.helium("timeline", "reset", "dev")
    dev.start()
    assert dev.value("SELECT sum(x) FROM t") == 7, "its parent is the branch that has the name now"
    assert cluster.endpoint("main_old_1").value("SELECT to_regclass('t')") is None


@pytest.mark.long
def test_a_promoted_branch_keeps_its_history_and_older_siblings_without_its_ancestor(cluster):
    main = cluster.endpoint(settings={"wal_level": "logical"})
    main.sql(f"CREATE TABLE t AS {ROWS.format(5000)}; CREATE INDEX ON t (k)")
    main.sql("SELECT pg_create_logical_replication_slot('of_the_ancestor', 'pgoutput')")
    cluster.branch("older")
    main.sql("UPDATE t SET v = 1")
    past = moment(main)
    main.sql("UPDATE t SET v = 2")
    promoted_id, _ = cluster.branch("heir")
    main.sql("DROP TABLE t")
    cluster.branch("younger")
    main.stop()
    promoted, older = cluster.endpoint("heir"), cluster.endpoint("older")
    promoted.sql("CREATE TABLE own AS SELECT 7 AS x")
    assert "timeline promote" in cluster.expect_error("timeline", "delete", "--yes", "main")

    assert cluster.helium("timeline", "promote", "heir").endswith("now its children: older\n")
    assert "already" in cluster.helium("timeline", "promote", "heir")
    largest = max((cluster.repo / "object_store").glob(f"tenants/*/layers/{promoted_id}/*"), key=lambda path: path.stat().st_size)
    assert any(map(largest.samefile, largest.parent.parent.glob(f"{cluster.main_id}/*"))), "nothing is copied"
    assert (promoted.value("SELECT sum(v) FROM t"), older.value("SELECT count(*) FROM t WHERE v = 0")) == (10_000, 5000)
    for name in ("younger", "main"):
        cluster.helium("timeline", "delete", "--yes", name)
    assert "created from 'main', which no longer exists" in cluster.expect_error("timeline", "reset", "older")
    cluster.lose_pageserver_disk()
    cluster.helium("timeline", "branch", "--branch-name", "past", "--ancestor-branch-name", "heir", "--at", past)
    assert "no differences" in cluster.helium("verify", "heir")
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "compact", "--images", "heir")
    cluster.helium("tenant", "gc")
    for endpoint in (promoted, older):
        endpoint.restart()
    assert [each.value("SELECT sum(v) FROM t") for each in (older, cluster.endpoint("past"), promoted)] == [0, 5000, 10_000]
    assert promoted.sql("SELECT x, (SELECT count(*) FROM pg_replication_slots) FROM own") == [(7, 0)]
    promoted.amcheck()
    assert "problems: 0" in cluster.helium("fsck")


def test_an_archived_branch_stays_unloaded_until_it_is_used(cluster):
    main = cluster.endpoint()
    main.sql(f"CREATE TABLE t AS {ROWS.format(5000)}")
    assert "endpoint stop main" in cluster.expect_error("timeline", "archive", "main")
    main.stop()
    cluster.helium("timeline", "archive", "main")
    assert not list(cluster.repo.glob("pageserver_1/tenants/*/timelines/*/layers/*"))
    cluster.lose_pageserver_disk()
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "gc")
    assert "(archived)" in cluster.helium("timeline", "list")
    assert "main (archived)" in cluster.helium("timeline", "size") and size(cluster)["oldest_lsn"] == cluster.initdb_lsn
    cluster.helium("tenant", "config", "--pitr-interval", "7d")
    cluster.helium("timeline", "unarchive", "main")
    assert "(archived)" not in cluster.helium("timeline", "list")
    back = size(cluster)
    assert not back["is_archived"] and back["resident_bytes"] == back["physical_bytes"]
    cluster.helium("timeline", "archive", "main")
    main.start()
    assert main.value("SELECT count(*) FROM t") == 5000
    wait_until(lambda: not size(cluster)["is_archived"])


@pytest.mark.parametrize("store", [[], ["--object-store", "none"]], ids=["directory", "none"])
def test_deletion_leaves_no_files(make_cluster, store):
    cluster = make_cluster(init_options=store)
    child_id, _ = cluster.branch("kid")
    cluster.branch("leaf", "kid")
    child = cluster.endpoint("kid")
    child.sql("CREATE TABLE t AS SELECT 1 AS x")
    child.sql("SELECT pg_switch_wal()")
    cluster.helium("tenant", "compact")
    assert "leaf" in cluster.expect_error("timeline", "delete", "--yes", "kid")
    cluster.helium("timeline", "delete", "--yes", "leaf")
    assert "endpoint stop kid" in cluster.expect_error("timeline", "delete", "--yes", "kid")
    child.stop()
    if not store:
        wait_until(lambda: list(cluster.repo.glob(f"object_store/wal/*/{child_id}/*")), 60, "WAL in the object store")
    cluster.helium("safekeeper", "stop", "2")
    assert "safekeeper 2" in cluster.run("timeline", "delete", "--yes", "kid").stderr
    cluster.stop("immediate")
    cluster.start()
    assert not files_of(cluster, child_id) and not child.dir.exists()
    assert len(cluster.pageserver("GET", f"/v1/tenant/{cluster.tenant_id}/timeline")) == 1
    assert "tenant delete" in cluster.expect_error("timeline", "delete", "--yes", "main")
    assert "tenant id" in cluster.expect_error("tenant", "delete", "--yes", " ")
    cluster.helium("tenant", "delete", "--yes", cluster.tenant_id)
    cluster.restart("pageserver")
    assert not files_of(cluster, cluster.tenant_id) and cluster.pageserver("GET", "/v1/tenant") == []
