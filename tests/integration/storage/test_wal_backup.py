"""Committed WAL reaches the object store, the pageserver recovers from the store alone, and copies of a cluster cannot
write there (docs/internals/wal-backup.md)."""

import datetime
import json
import shutil
import subprocess
import urllib.error

import pytest

from harness.cluster import parse_lsn, wait_until

pytestmark = pytest.mark.cold

NEVER = ["--wal-upload-interval", "86400"]


def recovery_point(cluster):
    return json.loads(cluster.helium("status", "--json"))["recovery_point"]


def chunks(store, cluster, timeline_id=None):
    return sorted((store / "wal" / cluster.tenant_id / (timeline_id or cluster.main_id) / "tail").glob("*"))


def stored_lsn(store, cluster, timeline_id=None):
    return max((int(path.name[17:], 16) for path in chunks(store, cluster, timeline_id)), default=0)


def wait_for_upload(store, cluster, lsn, timeline_id=None):
    wait_until(lambda: stored_lsn(store, cluster, timeline_id) >= parse_lsn(lsn), 60, f"the upload of WAL up to {lsn}")


def check_backup(store, cluster):
    """Returns {timeline id: result} from `pageserver --check-backup`."""
    result = subprocess.run([cluster.bin / "pageserver", "--check-backup", cluster.tenant_id, "--object-store", store],
                            capture_output=True, text=True, timeout=120)
    timelines = {each["timeline_id"]: each for each in json.loads(result.stdout)["timelines"]}
    assert result.returncode == any(each["problems"] for each in timelines.values()), result.stderr
    return timelines


def ingest_stored_wal(cluster, timeline_id=None, **body):
    while not (result := cluster.pageserver("POST", cluster.timeline_path(timeline_id) + "/ingest_stored_wal", body))["done"]:
        pass
    return result


def objects(store):
    return {path: path.read_bytes() for directory in ("wal", "markers") for path in (store / directory).rglob("*") if path.is_file()}


def test_the_pageserver_recovers_from_the_store_alone_and_reports_missing_objects(make_cluster):
    cluster = make_cluster(init_options=["--wal-upload-interval", "1"])
    store = cluster.repo / "object_store"
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t AS SELECT 0 AS x")
    main.sql("SELECT pg_switch_wal()")
    cluster.kill("sk2")
    for x in 1, 2:
        main.sql("INSERT INTO t VALUES (%s)", x)
        wait_for_upload(store, cluster, main.lsn())
    child_id, _ = cluster.branch("child")
    child = cluster.endpoint("child")
    before = child.value("SELECT now()")
    child.sql("INSERT INTO t VALUES (3)")
    last = child.lsn()
    wait_for_upload(store, cluster, last, child_id)
    wait_until(lambda: recovery_point(cluster)["lag_seconds"] == 0, 60, "a current recovery point")

    # Only the store survives. No safekeeper runs from here on.
    cluster.stop("immediate")
    shutil.rmtree(cluster.repo / "pageserver_1" / "tenants")
    predicted = check_backup(store, cluster)
    assert not any(each["problems"] for each in predicted.values())
    cluster.start_daemon("pageserver")
    cluster.wait_for_attach()

    def expect_error(text):
        assert text in " ".join(check_backup(store, cluster)[cluster.main_id]["problems"])
        with pytest.raises(urllib.error.HTTPError) as error:
            ingest_stored_wal(cluster, child_id)
        assert text in error.value.read().decode()

    excluded = ingest_stored_wal(cluster, child_id, exclude=[{"timeline_id": cluster.main_id}])
    assert (excluded["end_timeline_id"], excluded["end_lsn"]) == (cluster.main_id, cluster.initdb_lsn)

    (segment,) = (store / "wal" / cluster.tenant_id / cluster.main_id).glob("00000001*")
    away = segment.rename(cluster.dir / "away")
    expect_error(f"{segment.name}' does not exist")
    short = ingest_stored_wal(cluster, child_id, stop_at_gap=True)
    assert (short["has_branch_point"], short["end_timeline_id"], short["end_lsn"]) == (False, cluster.main_id, cluster.initdb_lsn)
    assert not check_backup(store, cluster)[child_id]["has_branch_point"]
    away.rename(segment)
    chunk = chunks(store, cluster)[-1]
    content = chunk.read_bytes()
    chunk.write_bytes(content[:-1])
    expect_error(chunk.name)
    chunk.write_bytes(content)

    result = ingest_stored_wal(cluster, child_id)
    assert result["has_branch_point"] and parse_lsn(result["end_lsn"]) >= parse_lsn(last)
    assert datetime.datetime.fromisoformat(result["last_commit_time"]) >= before
    assert all(result[field] == predicted[child_id][field] for field in ("end_lsn", "last_commit_time"))
    shutil.rmtree(store / "wal")  # the layers now have everything
    cluster.lose_pageserver_disk()
    view = cluster.endpoint("view", "child", options=["--lsn", result["end_lsn"]])
    assert view.sql("SELECT x FROM t ORDER BY x") == [(0,), (1,), (2,), (3,)]

    layer = next((store / "tenants" / cluster.tenant_id / "layers" / child_id).iterdir())
    layer.unlink()
    assert layer.name in " ".join(check_backup(store, cluster)[child_id]["problems"])


def test_stops_upload_everything_and_neither_a_copy_nor_a_lost_store_does_harm(make_cluster, temp_dir):
    store = temp_dir / "store"
    cluster = make_cluster(init_options=["--object-store", str(store), "--evict-idle-after", "1", *NEVER])
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t (x int)")

    def has_compared(safekeeper):
        return any(each["is_known"] for each in cluster.safekeeper(safekeeper, path="/v1/recovery_point")["timelines"])

    # Each safekeeper uploads once without waiting for the interval, when it first compares the timeline with the store.
    wait_until(lambda: all(map(has_compared, (1, 2, 3))), 60, "the first uploads")
    main.sql("INSERT INTO t VALUES (1)")
    last = main.lsn()
    assert recovery_point(cluster)["lag_seconds"] > 0 and stored_lsn(store, cluster) < parse_lsn(last)
    cluster.helium("proxy", "start")  # Without it, doctor reports a problem.
    assert "on the same disk as the cluster" in cluster.helium("doctor")
    main.stop()
    wait_for_upload(store, cluster, last)
    main.start()
    main.sql("INSERT INTO t VALUES (2)")
    last = main.lsn()
    cluster.kill("sk1")
    cluster.stop()
    assert stored_lsn(store, cluster) >= parse_lsn(last), "a clean stop must upload everything"

    # A copy runs from another directory.
    subprocess.run(["cp", "-a", "--sparse=always", cluster.repo, cluster.dir / "copy"], check=True)
    original, before = cluster.repo, objects(store)
    copy = {"HELIUM_REPO_DIR": str(cluster.dir / "copy")}
    try:
        for n in "123":
            cluster.helium("safekeeper", "start", n, env=copy)
        wait_until(lambda: "LATE" in cluster.helium("status", env=copy), 60, "the copy to notice")
        assert f"the cluster in '{original}' owns it" in cluster.run("doctor", env=copy, check=False).stdout
        refused = cluster.run("tenant", "migrate", cluster.tenant_id, "--to", "1", env=copy, check=False)
        assert "may not write to object store" in refused.stderr
    finally:
        cluster.helium("stop", env=copy)
    assert objects(store) == before

    # The store is lost while the timeline is evicted.
    cluster.start()
    wait_until(lambda: all(cluster.safekeeper(n)["residency"] == "evicted" for n in (1, 2, 3)), 60, "the eviction")
    cluster.stop()
    shutil.rmtree(store)
    store.mkdir()
    cluster.expect_log("does not have the tenant's latest ownership claim")
    cluster.start()
    cluster.helium("tenant", "attach")
    wait_for_upload(store, cluster, last)
    assert list((store / "markers").glob("*/*"))
    main.start()
    assert main.value("SELECT sum(x) FROM t") == 3

    # The safekeepers also notice a loss while they run.
    main.stop()
    wait_until(lambda: recovery_point(cluster)["lag_seconds"] == 0, 60, "a current recovery point")
    for directory in "wal", "markers":
        (store / directory).rename(temp_dir / directory)
    cluster.helium("tenant", "attach")  # renews the marker at once
    wait_for_upload(store, cluster, last)
    (result,) = check_backup(store, cluster).values()
    assert not result["problems"] and parse_lsn(result["end_lsn"]) >= parse_lsn(last)


def test_an_old_image_uploads_nothing_until_it_takes_the_store_over(make_cluster, temp_dir):
    store = temp_dir / "store"
    cluster = make_cluster(init_options=["--object-store", str(store), "--num-safekeepers", "1", *NEVER])
    cluster.expect_log("may not write to object store")
    shutil.copytree(cluster.repo / "marker", cluster.dir / "old", ignore=shutil.ignore_patterns("*.*"))
    cluster.helium("safekeeper", "stop", "1")
    shutil.rmtree(cluster.repo / "marker")
    (cluster.dir / "old").rename(cluster.repo / "marker")
    before = objects(store)
    cluster.start_daemon("sk1")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    last = main.lsn()
    main.stop()
    with pytest.raises(urllib.error.HTTPError):
        cluster.safekeeper(1, "POST", cluster.timeline_path() + "/upload_wal")
    wait_until(lambda: "a newer copy of this cluster" in recovery_point(cluster)["problem"], 60, "the report")
    assert recovery_point(cluster)["is_late"] and objects(store) == before
    assert "could not upload all of its WAL" in cluster.run("stop").stderr
    cluster.start()
    assert "took the object store over" in cluster.helium("tenant", "attach")
    wait_for_upload(store, cluster, last)
    wait_until(lambda: recovery_point(cluster)["lag_seconds"] == 0, 60, "a current recovery point")
