"""A branch has exactly the rows of its branch point and is isolated from its parent's writes and vice versa, at any
depth."""

import threading
import urllib.error
import uuid

import pytest

from harness.cluster import format_lsn, parse_lsn, wait_until

pytestmark = [pytest.mark.cold, pytest.mark.sanitized_long]


@pytest.mark.long
@pytest.mark.sanitized
def test_branches_at_the_current_and_an_earlier_lsn_see_the_rows_at_that_lsn(cluster):
    """Branches are created under pgbench load, and the row counts of pgbench_history identify their moments."""
    main = cluster.endpoint()
    main.pgbench_init(2)
    moments = []  # (LSN, rows at that LSN)
    total = 0
    for _ in range(3):
        total += main.pgbench(2, 4)
        moments.append((main.lsn(), total))

    branch_id, lsn = cluster.branch("now")
    assert parse_lsn(lsn) >= parse_lsn(moments[-1][0])
    for number, (lsn, _) in enumerate(moments):
        _, chosen = cluster.branch(f"at{number}", lsn=lsn)
        assert parse_lsn(chosen) <= parse_lsn(lsn)
    total_later = total + main.pgbench(2, 4)

    assert main.check_pgbench_sums() == total_later
    assert cluster.endpoint("now").check_pgbench_sums() == total
    for number, (_, rows) in enumerate(moments):
        endpoint = cluster.endpoint(f"at{number}")
        assert endpoint.check_pgbench_sums() == rows
        endpoint.stop("immediate")


def test_a_new_branch_has_all_acknowledged_commits_even_under_load(cluster, size):
    """A row that was acknowledged before `timeline branch` began is on the branch; one inserted after is not."""
    main = cluster.endpoint()
    main.pgbench_init(1)
    main.sql("CREATE TABLE marks (n int)")
    load = main.start_pgbench(20, 4, *size(["-R", "200"], []))
    try:
        wait_until(lambda: main.value("SELECT count(*) FROM pgbench_history"))
        for n in range(size(2, 5)):
            main.sql("INSERT INTO marks VALUES (%s)", n)
            cluster.branch(f"b{n}")
    finally:
        load.stop()
    for n in range(size(2, 5)):
        endpoint = cluster.endpoint(f"b{n}")
        assert endpoint.value("SELECT max(n) FROM marks") == n
        endpoint.check_pgbench_sums()
        endpoint.stop("immediate")


@pytest.mark.long
@pytest.mark.sanitized
def test_writes_are_isolated_in_both_directions(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (id int PRIMARY KEY, x text)")
    main.sql("INSERT INTO t SELECT i, 'old' FROM generate_series(1, 5000) i")
    cluster.branch("child")
    child = cluster.endpoint("child")
    main.sql("UPDATE t SET x = 'main' WHERE id % 2 = 0")
    child.sql("UPDATE t SET x = 'child' WHERE id % 5 = 0")
    child.sql("DELETE FROM t WHERE id > 4000")
    main.sql("CREATE TABLE only_main ()")
    child.sql("CREATE TABLE only_child ()")
    main.sql("DROP TABLE IF EXISTS only_child")
    for _ in range(2):
        assert main.sql("SELECT x, count(*) FROM t GROUP BY x ORDER BY x") == [("main", 2500), ("old", 2500)]
        assert child.sql("SELECT x, count(*) FROM t GROUP BY x ORDER BY x") == [("child", 800), ("old", 3200)]
        assert child.value("SELECT to_regclass('only_main') IS NULL AND to_regclass('only_child') IS NOT NULL")
        for endpoint in (main, child):
            endpoint.amcheck()
            endpoint.stop("immediate")
            endpoint.wipe()
            endpoint.start()


def test_dropped_and_truncated_tables_remain_on_other_branches(cluster):
    """A branch keeps the data that its parent drops, truncates or vacuums, and vice versa."""
    main = cluster.endpoint()
    for table in ("dropped", "truncated", "shrunk"):
        main.sql(f"CREATE TABLE {table} AS SELECT i AS x FROM generate_series(1, 20000) i")
    main.sql("CREATE DATABASE gone")
    main.sql("CREATE TABLE inside AS SELECT 1 AS x", database="gone")
    cluster.branch("keeps")
    main.sql("DROP TABLE dropped")
    main.sql("TRUNCATE truncated")
    main.sql("DELETE FROM shrunk WHERE x > 100")
    main.sql("VACUUM shrunk")
    main.sql("DROP DATABASE gone")
    main.restart("immediate")
    assert main.value("SELECT count(*) FROM truncated") == 0
    assert main.value("SELECT pg_relation_size('shrunk')") < 20 * 8192
    keeps = cluster.endpoint("keeps")
    for table in ("dropped", "truncated", "shrunk"):
        assert keeps.value(f"SELECT count(*) FROM {table}") == 20000
    assert keeps.value("SELECT x FROM inside", database="gone") == 1
    keeps.sql("TRUNCATE dropped")
    keeps.sql("INSERT INTO dropped VALUES (7)")
    keeps.restart("immediate")
    assert keeps.sql("SELECT x FROM dropped") == [(7,)]


def test_a_branch_of_a_branch_of_a_branch(cluster):
    names = ["main", "child", "grandchild", "great_grandchild"]
    endpoints = [cluster.endpoint()]
    endpoints[0].sql("CREATE TABLE t (level int, n int)")
    for level, name in enumerate(names):
        if level:
            cluster.branch(name, ancestor=names[level - 1])
            endpoints.append(cluster.endpoint(name))
        endpoints[level].sql("INSERT INTO t SELECT %s, i FROM generate_series(1, 1000) i", level)
    for ancestor in endpoints[:-1]:  # later writes to ancestors must not appear in descendants
        ancestor.sql("INSERT INTO t SELECT 99, i FROM generate_series(1, 500) i")
    for endpoint in endpoints:
        endpoint.stop("immediate")
        endpoint.wipe()
        endpoint.start()
    for level, endpoint in enumerate(endpoints):
        expected = [(each, 1000) for each in range(level + 1)]
        if level < len(endpoints) - 1:
            expected.append((99, 500))
        assert endpoint.sql("SELECT level, count(*) FROM t GROUP BY level ORDER BY level") == expected
    tree = cluster.helium("timeline", "list").splitlines()
    assert len(tree) == 4 and tree[3].startswith("(L)       ┗━ @")


def test_branches_of_one_that_was_never_started(cluster):
    """No endpoint ever ran on the middle branch, so it ends at its branch point."""
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    _, first = cluster.branch("middle")
    _, second = cluster.branch("leaf", ancestor="middle")
    assert first == second
    assert cluster.endpoint("leaf").value("SELECT x FROM t") == 1


def test_a_branch_point_is_rounded_down_to_a_transaction_end(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (x int)")
    main.sql("INSERT INTO t VALUES (1)")
    before = main.lsn()
    main.sql("INSERT INTO t SELECT 2 FROM generate_series(1, 2000)")
    after = main.lsn()
    middle = format_lsn((parse_lsn(before) + parse_lsn(after)) // 2)
    _, chosen = cluster.branch("middle", lsn=middle)
    assert parse_lsn(before) <= parse_lsn(chosen) <= parse_lsn(middle)
    assert cluster.endpoint("middle").sql("SELECT DISTINCT x FROM t") == [(1,)]


@pytest.mark.on_disk
@pytest.mark.sanitized
def test_branching_when_the_compute_is_gone(cluster):
    """Only the safekeepers know the end of the WAL, and one of them lags."""
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (x int)")
    cluster.kill("sk1")
    main.sql("INSERT INTO t SELECT generate_series(1, 3000)")
    main.stop("immediate")
    cluster.start_daemon("sk1")
    cluster.kill("sk2")
    cluster.branch("b")
    cluster.start_daemon("sk2")
    assert cluster.endpoint("b").value("SELECT count(*) FROM t") == 3000
    main.start()
    assert main.value("SELECT count(*) FROM t") == 3000


@pytest.mark.long
@pytest.mark.sanitized
def test_a_new_branch_copies_no_data(cluster):
    """The time to branch therefore does not depend on the size of the parent. bench/ measures that time."""
    cluster.endpoint().pgbench_init(10)
    child = cluster.branch("child")[0]
    cluster.wait_for_ingest(cluster.timeline(child)["ancestor_lsn"])  # The child has no size until then.
    sizes = []
    for timeline in (cluster.main_id, child):
        cluster.checkpoint(timeline)
        sizes.append(cluster.pageserver("GET", cluster.timeline_path(timeline) + "/size"))
    assert sizes[0]["physical_bytes"] > 1 << 20 and sizes[1]["logical_bytes"] > 100 << 20 and sizes[1]["physical_bytes"] == 0, sizes
    assert not list(cluster.repo.glob(f"pageserver_1/tenants/*/timelines/{child}/layers/*"))


@pytest.mark.long
@pytest.mark.sanitized
def test_branches_run_side_by_side(cluster):
    main = cluster.endpoint()
    main.pgbench_init(1)
    before = main.pgbench(1, 2)
    endpoints = [main]
    for n in range(3):
        cluster.branch(f"b{n}")
        endpoints.append(cluster.endpoint(f"b{n}"))
    counts = [0] * len(endpoints)

    def work(i):
        counts[i] = endpoints[i].pgbench(5, 2)

    threads = [threading.Thread(target=work, args=(i,)) for i in range(len(endpoints))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for endpoint, count in zip(endpoints, counts):
        assert endpoint.check_pgbench_sums() == before + count


@pytest.mark.parametrize("mode", [pytest.param("fast", marks=pytest.mark.long), "immediate"])
def test_a_branch_of_a_stopped_timeline_starts_after_everything_restarted(cluster, mode):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 100) AS x")
    main.stop(mode)
    cluster.branch("b")
    cluster.stop()
    cluster.start()
    assert cluster.endpoint("b").value("SELECT count(*) FROM t") == 100


def test_both_lsn_options_work_and_invalid_lsns_are_refused(cluster):
    """A WAL page boundary has two LSNs in PostgreSQL. A branch can never begin at an LSN where no record ends."""
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    switched, named = main.sql("SELECT pg_switch_wal()::text, pg_current_wal_insert_lsn()::text")[0]
    assert parse_lsn(named) % (1 << 24) == 0x28, (switched, named)
    _, at = cluster.branch("named", lsn=named)
    assert parse_lsn(at) <= parse_lsn(named)
    assert cluster.endpoint("named").value("SELECT x FROM t") == 1

    # The pageserver lags, and without the broker it finds no safekeeper.
    cluster.checkpoint()
    cluster.kill("storage_broker")
    main.sql("INSERT INTO t SELECT generate_series(2, 500)")
    end = parse_lsn(main.lsn())
    cluster.restart("pageserver")
    assert parse_lsn(cluster.timeline()["last_record_lsn"]) < end
    before = len(cluster.pageserver("GET", f"/v1/tenant/{cluster.tenant_id}/timeline"))

    def refused(lsn):
        request_body = {"new_timeline_id": uuid.uuid4().hex, "ancestor_timeline_id": cluster.main_id, "exact": True,
                        "ancestor_start_lsn": format_lsn(lsn),
                        "safekeepers": [f"127.0.0.1:{cluster.safekeeper_port + n}" for n in range(3)]}
        with pytest.raises(urllib.error.HTTPError) as error:
            cluster.pageserver("POST", f"/v1/tenant/{cluster.tenant_id}/timeline", request_body)
        return error.value.code

    assert refused(end - 8) == 400, "inside a record"
    assert refused(end - 3) == 400
    assert refused(end + (1 << 30)) == 406, "far ahead"
    assert len(cluster.pageserver("GET", f"/v1/tenant/{cluster.tenant_id}/timeline")) == before
    cluster.branch("ahead")
    cluster.start_daemon("storage_broker")
    assert cluster.endpoint("ahead").value("SELECT count(*) FROM t") == 500


def test_a_damaged_branch_is_rebuilt_from_its_wal(cluster):
    cluster.expect_log("layer upload failed", "layer compaction failed", "layer file is missing")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    child_id, _ = cluster.branch("kid")
    child = cluster.endpoint("kid")
    child.sql("INSERT INTO t SELECT generate_series(1001, 3000)")
    leaf_id, _ = cluster.branch("leaf", ancestor="kid")
    leaf = cluster.endpoint("leaf")
    leaf.sql("DELETE FROM t WHERE x <= 500")
    child.sql("CREATE INDEX ON t (x)")
    with pytest.raises(urllib.error.HTTPError, match="400"):  # no branch
        cluster.pageserver("POST", cluster.timeline_path() + "/rebuild", {})
    assert "endpoint stop" in cluster.expect_error("timeline", "rebuild", "kid")
    for endpoint in (child, leaf):
        cluster.wait_for_ingest(endpoint.lsn(), endpoint.timeline_id)
        endpoint.stop("immediate")
    for timeline_id in (cluster.main_id, child_id, leaf_id):
        cluster.checkpoint(timeline_id)
    cluster.helium("pageserver", "stop")
    layers = list((cluster.repo / "pageserver_1" / "tenants" / cluster.tenant_id / "timelines" / child_id / "layers").iterdir())
    assert layers
    for layer in [*layers, *cluster.repo.glob(f"object_store/tenants/*/layers/{child_id}/*")]:
        layer.unlink()
    cluster.start_daemon("pageserver")
    assert cluster.run("verify", "kid", check=False).returncode == 1
    rebuild_output = cluster.helium("timeline", "rebuild", "kid")
    assert "'kid'" in rebuild_output and "'leaf'" in rebuild_output
    assert "no differences" in cluster.helium("verify", "kid")
    child.start()
    leaf.start()
    assert child.value("SELECT count(*) || '/' || sum(x) FROM t") == f"3000/{3000 * 3001 // 2}"
    assert leaf.value("SELECT count(*) FROM t") == 2500
    assert main.value("SELECT count(*) FROM t") == 1000
    child.amcheck()
