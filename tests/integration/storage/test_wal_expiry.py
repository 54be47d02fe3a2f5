"""Goal: WAL is removed from the object store when it leaves the history window. Everything that depended on it either
continues or reports what to do (docs/internals/wal-expiry.md).

Method: real processes run with a window of 0. Where possible, pg_switch_wal() finishes the segments.
"""

import json

import pytest

from harness.cluster import parse_lsn, wait_until
from test_history import size
from test_offload import SEGMENT_SIZE, receive_all, segment_name, stored, write

pytestmark = pytest.mark.cold


def finish_segments(endpoint, count):
    """Finishes `count` segments, with one row in each."""
    for _ in range(count):
        endpoint.sql("INSERT INTO t VALUES ('row')")
        endpoint.sql("SELECT pg_switch_wal()")


def collect_until(cluster, first_segno):
    def done():
        cluster.helium("tenant", "gc")
        return min(stored(cluster), default="") >= segment_name(first_segno)

    wait_until(done, 90, "the expiry of WAL", interval=0.5)


def collect_all(cluster, endpoint):
    collect_until(cluster, parse_lsn(endpoint.lsn()) // SEGMENT_SIZE - 1)
    assert len(stored(cluster)) == 1


def wait_until_trimmed(cluster, *safekeepers):
    """Waits until no safekeeper's disk has WAL that was removed from the object store."""

    def first_local(number):
        return segment_name(parse_lsn(cluster.safekeeper(number)["local_start_lsn"]) // SEGMENT_SIZE)

    wait_until(lambda: min(map(first_local, safekeepers)) >= min(stored(cluster)), 90, "trimming")


def skips(cluster, number):
    return (cluster.repo / "safekeepers" / f"sk{number}" / "safekeeper.log").read_text().count("skipped missing WAL that has expired")


@pytest.mark.parametrize("fed_by", ["the proposer", pytest.param("a peer", marks=pytest.mark.long)])
def test_members_that_lack_expired_wal_continue_after_it(make_cluster, temp_dir, fed_by):
    cluster = make_cluster(init_options=["--keep-wal-mb", "0"])
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t (x text)")
    cluster.kill("sk3")
    main.restart()  # sk3 also misses an election
    finish_segments(main, 1)
    write(main, 20)  # a record crosses into the segment that stays
    finish_segments(main, 1)
    collect_all(cluster, main)
    end = main.lsn()
    main.stop()
    wait_until_trimmed(cluster, 1, 2)
    with pytest.raises(AssertionError, match="(?s)has expired .* from a new base backup"):
        receive_all(cluster, temp_dir, end)
    cluster.lose_pageserver_disk()

    cluster.kill("sk1")  # commits now need the safekeeper that was down
    if fed_by == "the proposer":
        cluster.kill("storage_broker")
    cluster.start_daemon("sk3")
    if fed_by == "a peer":
        wait_until(lambda: parse_lsn(cluster.safekeeper(3)["commit_lsn"]) >= parse_lsn(end), 90, "the catch-up")
    main.start()
    main.sql("INSERT INTO t VALUES ('with 2 and 3')")
    if fed_by == "the proposer":
        cluster.start_daemon("storage_broker")

    cluster.helium("safekeeper", "replace", "1", "4")
    cluster.kill("sk2")  # both remaining members have skipped expired WAL
    main.sql("INSERT INTO t VALUES ('with 3 and 4')")
    main.stop("immediate")
    cluster.lose_pageserver_disk()
    main.start()
    assert main.value("SELECT count(*) FROM t") == 18_004
    assert (skips(cluster, 3), skips(cluster, 4), len(stored(cluster))) == (1, 1, 1)
    assert all(": good, " in cluster.helium("safekeeper", "verify", number) for number in "34")
    assert "no differences" in cluster.helium("verify", "main")


@pytest.mark.long
def test_a_member_skips_ahead_when_the_proposers_wal_begins_in_its_expired_segment(make_cluster):
    cluster = make_cluster(init_options=["--keep-wal-mb", "0"])
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t (x text)")
    cluster.kill("sk3")
    main.restart()
    finish_segments(main, 2)
    collect_all(cluster, main)
    wait_until_trimmed(cluster, 1, 2)
    for daemon in ("sk1", "storage_broker"):
        cluster.kill(daemon)
    cluster.start_daemon("sk3")
    wait_until(lambda: skips(cluster, 3) == 1, 40, "the skip")
    main.sql("INSERT INTO t VALUES ('with 2 and 3')")


@pytest.mark.parametrize("backend", ["directory", pytest.param("s3", marks=pytest.mark.long)])
def test_the_retention_period_and_slots_retain_wal_and_a_rebuild_needs_it(request, backend):
    cluster = request.getfixturevalue("make_s3_cluster" if backend == "s3" else "make_cluster")(init_options=["--keep-wal-mb", "0"])
    child_id, _ = cluster.branch("kid")
    child = cluster.endpoint("kid", settings={"wal_level": "logical", "autovacuum": "off"})

    def segment_sizes():
        if backend == "directory":
            return [path.stat().st_size for path in stored(cluster, child_id).values()]
        server = request.getfixturevalue("s3_server")
        return [len(server.objects[key].content) for key in server.keys(f"cluster/wal/{cluster.tenant_id}/{child_id}/0")]

    def kept():
        cluster.helium("tenant", "gc")
        return len(segment_sizes()), size(cluster, "kid")["wal_held_by"]

    child.sql("CREATE TABLE t (x text)")
    finish_segments(child, 1)
    child.sql("SELECT pg_create_logical_replication_slot('reader', 'test_decoding')")
    finish_segments(child, 2)
    wait_until(lambda: kept() == (3, "window"), 90, "the offload", interval=0.5)
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    assert kept() == (2, "slot reader")
    assert size(cluster, "kid")["wal_bytes"] == sum(segment_sizes())
    assert f"'kid': {sum(segment_sizes()) / 1024:.1f} kB of WAL" in cluster.helium("tenant", "gc")
    assert "slot reader" in cluster.helium("timeline", "size")

    # The slot starts at the last checkpoint, which has expired. That must not make other slots lose their WAL.
    child.sql("SELECT pg_create_physical_replication_slot('late', true)")
    child.stop()
    assert "has expired" in cluster.expect_error("timeline", "rebuild", "kid")
    path = cluster.timeline_path(child_id)
    wait_until(lambda: all((now := cluster.safekeeper(n, path=path))["local_start_lsn"] == now["backup_lsn"] for n in (1, 2, 3)),
               90, "trimming")
    child.start()
    assert child.value("SELECT count(*) FROM pg_logical_slot_get_changes('reader', NULL, NULL) WHERE data ~ 'INSERT'") == 2
    child.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
    assert kept() == (1, "window")


@pytest.mark.long
def test_the_store_shrinks_by_itself_under_load(cluster):
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    main = cluster.endpoint()
    for _ in range(3):
        main.pgbench_init(5)
    load = main.start_pgbench(20, 2, "-R", "100")
    cluster.wait_for_ingest(main.lsn())
    cluster.checkpoint()
    last = segment_name(parse_lsn(main.lsn()) // SEGMENT_SIZE - 2)
    wait_until(lambda: min(stored(cluster), default="") >= last, 180, "the background removal of WAL")
    transactions = load.finish()
    collect_all(cluster, main)
    in_store = sum(path.stat().st_size for path in (cluster.repo / "object_store").rglob("*") if path.is_file())
    print(json.dumps(size(cluster)), "in the store:", in_store, "end of WAL:", main.lsn())
    assert in_store < 2.5 * size(cluster)["logical_bytes"]
    main.stop()
    cluster.lose_pageserver_disk()
    main.start()
    assert main.check_pgbench_sums() == transactions
