"""WAL goes to S3 compressed and in parallel, with few requests, and a restore reports the gap that a crash leaves."""

import pytest

from harness.cluster import format_lsn, parse_lsn, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import lose_machine, outcomes, restore_command, wait_for_state_upload
from harness.s3_fixtures import s3_options
from harness.stored_segments import compress_segment, decompress_segment
from s3_server import Object
from test_offload import SEGMENT_SIZE, segment_name

pytestmark = pytest.mark.cold


def has_uploaded(cluster, safekeeper, lsn):
    timelines = cluster.safekeeper(safekeeper, path="/v1/recovery_point")["timelines"]
    return any(parse_lsn(each["uploaded_lsn"]) >= parse_lsn(lsn) for each in timelines)


@pytest.mark.parametrize("safekeepers", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_restore_ends_at_an_unfinished_upload_and_refuses_a_lost_segment(safekeepers, make_s3_cluster, s3_server, temp_dir):
    cluster = make_s3_cluster(init_options=["--num-safekeepers", str(safekeepers)])
    cluster.expect_log(*STORAGE_UNAVAILABLE, "could not offload WAL")
    restore = restore_command(cluster, s3_options(s3_server, temp_dir))
    main = cluster.endpoint(settings={"autovacuum": "off"})
    s3_server.inject("stall", "PUT .*/layers/", times=None)
    main.sql("CREATE TABLE t AS SELECT 0 AS n")
    first = parse_lsn(main.lsn()) // SEGMENT_SIZE
    keys = [f"cluster/wal/{cluster.tenant_id}/{cluster.main_id}/{segment_name(first + n)}" for n in range(4)]
    main.sql("SELECT pg_switch_wal()")
    wait_until(lambda: all(has_uploaded(cluster, n + 1, main.lsn()) for n in range(safekeepers)), 90, "the first segment")
    wait_for_state_upload(cluster)

    stored = s3_server.objects[keys[0]].content
    local = next((cluster.repo / "safekeepers").rglob(segment_name(first))).read_bytes()
    assert len(stored) < SEGMENT_SIZE / 10
    assert decompress_segment(stored) == local, "the object must be an ordinary Zstandard file"

    s3_server.inject("stall", f"PUT .*({keys[2]}|/tail/)", times=None)
    with s3_server.lock:  # No request is served meanwhile, so the next three segments form one batch.
        for n in 1, 2, 3:
            main.sql("INSERT INTO t VALUES (%s)", n)
            main.sql("SELECT pg_switch_wal()")
        main.sql("INSERT INTO t VALUES (4)")
    wait_until(lambda: {keys[1], keys[3]} <= set(s3_server.keys()), 60, "the segments around the gap")
    delayed = next((cluster.repo / "safekeepers").rglob(segment_name(first + 2))).read_bytes()
    lose_machine(cluster, keeps_marker=True)
    s3_server.heal()

    uploaded = s3_server.objects.pop(keys[0])
    assert f"{keys[0][-24:]}' does not exist" in cluster.run(*restore, "--accept-loss", check=False).stderr
    s3_server.objects[keys[0]] = uploaded
    gap = f"its WAL has a gap at {format_lsn((first + 2) * SEGMENT_SIZE)}"
    assert gap in cluster.helium(*restore, "--dry-run")
    assert gap in outcomes(cluster.helium(*restore, "--accept-loss"))["main"][1]
    s3_server.objects[keys[2]] = Object(compress_segment(first + 2, delayed), {})  # The upload arrives after the restore.
    cluster.start()
    main.start()
    main.sql("INSERT INTO t VALUES (5)")
    assert main.sql("SELECT n FROM t ORDER BY n") == [(0,), (1,), (5,)]


def test_the_other_members_make_no_request_for_wal_that_one_has_uploaded(make_s3_cluster, s3_server):
    cluster = make_s3_cluster(init_options=["--num-safekeepers", "3", "--wal-upload-interval", "86400"])
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t (n int)")
    for n in 1, 2, 3:  # Each member compares the timeline with the store once.
        cluster.safekeeper(n, "POST", cluster.timeline_path() + "/upload_wal")
    main.sql("INSERT INTO t VALUES (1)")
    last = main.lsn()
    wait_until(lambda: parse_lsn(cluster.safekeeper(1)["commit_lsn"]) >= parse_lsn(last), 60, "the commit")
    s3_server.take_usage()
    cluster.safekeeper(1, "POST", cluster.timeline_path() + "/upload_wal")
    wait_until(lambda: all(has_uploaded(cluster, n, last) for n in (2, 3)), 60, "the report to the other members")
    assert s3_server.take_usage().only("/wal/").kinds() == {"LIST tail": 1, "PUT tail": 1}


@pytest.mark.long
def test_a_lightly_written_branch_needs_few_requests_and_a_lost_store_gets_the_state_again(s3_server, make_cluster_of, temp_dir):
    options = [*s3_options(s3_server, temp_dir), "--num-safekeepers", "1", "--wal-upload-interval", "4"]
    cluster = make_cluster_of(ControlPlaneCluster, init_options=options)
    with cluster.api.project().connect() as connection:
        connection.execute("CREATE TABLE t (n int)")
        for chunks in 4, 16:
            s3_server.take_usage()
            wait_until(lambda: connection.execute("INSERT INTO t VALUES (1)") and s3_server.usage.kinds()["PUT tail"] >= chunks,
                       120, "the chunks", 0.3)
    kinds = s3_server.take_usage().kinds()
    assert 3 <= kinds["LIST tail"] <= 5 and kinds["PUT control"] <= 2, kinds

    with s3_server.lock:
        for key in s3_server.keys("cluster/control/") + s3_server.keys("cluster/markers/"):
            del s3_server.objects[key]
    wait_until(lambda: s3_server.keys("cluster/control/"), 60, "the upload of the state")
