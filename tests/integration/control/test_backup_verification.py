"""`helium cluster restore --dry-run`, `scrub` and `drill`."""

import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import socket

import pytest

from harness.cluster import pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster, QuorumCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import processes_in, restore_command, wait_for_state_upload
from harness.s3_fixtures import s3_options
from harness.sandboxes import cluster_of_superusers
from harness.stored_segments import compress_segment, decompress_segment

TABLE = "CREATE TABLE t AS SELECT g AS n, md5(g::text) FROM generate_series(1, 2000) g; CREATE INDEX t_n ON t (n)"


def damage(path, offset=None):
    """Flips one bit. It replaces the file, because other names may be links to it."""
    content, status = bytearray(path.read_bytes()), path.stat()
    content[len(content) // 2 if offset is None else offset] ^= 1
    path.unlink()
    path.write_bytes(content)
    os.chown(path, status.st_uid, status.st_gid)


def largest_layer(store):
    return max(store.glob("tenants/*/layers/*/*"), key=lambda path: path.stat().st_size)


def failure(cluster, *command):
    result = cluster.run(*command, check=False)
    assert result.returncode == 1, result
    return result.stdout + result.stderr


def suspend_and_upload(cluster, *branches):
    """Takes all branches whose endpoints run, because the lag covers the whole cluster and even an idle endpoint writes WAL."""
    for branch in branches:
        cluster.api("POST", branch.endpoint + "/suspend")
    wait_until(lambda: cluster.status()["recovery_point"]["lag_seconds"] == 0, 60, "the upload of the WAL", 0.3)
    wait_for_state_upload(cluster)


def read_proc(pid, name):
    with contextlib.suppress(OSError), open(f"/proc/{pid}/{name}", "rb") as file:
        return file.read()
    return b""


def scratch_is_gone(cluster):
    return not (cluster.repo / "drill").exists() and not processes_in(cluster.repo / "drill")


def test_damage_is_found_and_repaired_and_then_a_drill_succeeds(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    store = cluster.repo / "object_store"
    dry_run = [*restore_command(cluster, ["--object-store", str(store)]), "--dry-run"]
    main = cluster.api.project()
    main.sql(TABLE)
    suspend_and_upload(cluster, main)
    layer = largest_layer(store)
    intact = layer.read_bytes()
    damage(layer)
    assert layer.name in failure(cluster, *dry_run)
    assert layer.name in failure(cluster, "cluster", "drill")
    assert layer.name in cluster.status()["drill"]["error"] and scratch_is_gone(cluster)

    wait_for_state_upload(cluster)
    for pattern in ("tenants/*/index/*/*", "wal/*/*/tail/*", "claims/*/*", "control/*/*.full"):
        damage(max(store.glob(pattern)))
    # The pageserver may upload a newer index by itself.
    assert re.search("repaired objects: [45], damaged objects: 0", cluster.helium("cluster", "scrub"))
    assert layer.read_bytes() == intact

    tables = dict(re.findall(r"database '(\w+)': checked (\d+) tables", cluster.helium("cluster", "drill")))
    assert int(tables["neondb"]) == int(tables["template1"]) + 2, "t and its TOAST table are only in the WAL"
    drill = cluster.status()["drill"]
    assert drill["succeeded_at"] and not drill["failed_at"] and scratch_is_gone(cluster)


@pytest.mark.long
def test_a_scrub_repairs_only_from_intact_copies_and_only_as_the_owner(make_cluster_of):
    cluster = make_cluster_of(QuorumCluster, init_options=["--scrub-rate-mb", "500"])
    store = cluster.repo / "object_store"
    main = cluster.api.project()
    main.sql(TABLE)
    with main.admin() as admin:
        admin.execute("SELECT pg_logical_emit_message(true, 'filler', repeat('x', 34000000))")
    child = main.child()
    child.sql("INSERT INTO t VALUES (0)")
    suspend_and_upload(cluster, child, main)
    cluster.helium("pageserver", "stop", "-m", "immediate")  # After its next upload, the safekeepers would delete their WAL.
    assert "repaired objects: 0, damaged objects: 0" in cluster.helium("cluster", "scrub")

    segment = min(store.glob("wal/*/*/00000001*"))
    intact = decompress_segment(segment.read_bytes())
    first_copy = next(cluster.repo.glob(f"safekeepers/sk1/*/{segment.parent.name}/{segment.name}"))
    damage(first_copy, -100)  # This record ends two segments later.
    segment.write_bytes(compress_segment(int(segment.name[16:], 16), first_copy.read_bytes()))  # Only the record's CRC is wrong.
    cluster.helium("cluster", "scrub")
    assert decompress_segment(segment.read_bytes()) == intact

    damage(first_copy, -100)  # The bit is right again.
    cluster.helium("pageserver", "start")
    layer = largest_layer(store)
    indexes = layer.parents[2] / "index" / layer.parent.name
    lost = [segment, layer, indexes, segment.parent / "tail"]
    for path in lost:
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    cluster.helium("config", "set", "scrub-interval", "1s")
    wait_until(lambda: all(path.exists() for path in lost), 60, "the scheduled scrub")
    cluster.helium("config", "set", "scrub-interval", "0")
    assert "damaged objects: 0" in cluster.helium("cluster", "scrub")

    local = next(cluster.repo.glob(f"pageserver_1/tenants/*/timelines/*/layers/{layer.name}"))
    damage(local, 5000)
    layer.unlink()
    assert layer.name in failure(cluster, "cluster", "scrub") and not layer.exists()
    damage(local, 5000)  # The bit is right again.
    claim = max(store.glob("claims/*/*"))
    os.link(claim, claim.with_name("000000ff"))
    cluster.expect_log("no longer belongs to this pageserver")
    assert "no longer belongs" in failure(cluster, "cluster", "scrub") and not layer.exists()


@pytest.mark.long
def test_a_safekeeper_without_the_branch_does_not_hide_that_the_others_are_silent(make_cluster_of):
    cluster = make_cluster_of(QuorumCluster)
    suspend_and_upload(cluster, cluster.api.project())
    for number in "123":
        cluster.helium("safekeeper", "stop", number)
    for timeline in cluster.repo.glob("safekeepers/sk3/" + "/".join(["[0-9a-f]" * 32] * 2)):
        shutil.rmtree(timeline)
    cluster.helium("safekeeper", "start", "3")
    assert "no safekeeper has confirmed its end" in failure(cluster, "cluster", "scrub")


@pytest.mark.long
def test_a_drill_has_no_side_effect_and_finds_a_wrong_index(s3_server, make_cluster_of, temp_dir):
    store = s3_options(s3_server, temp_dir)
    cluster = make_cluster_of(ControlPlaneCluster, init_options=store)
    dry_run = [*restore_command(cluster, store), "--dry-run"]
    main, other = cluster.api.project(), cluster.api.project()
    main.sql(TABLE)
    main.child(endpoint=False, name="unused")
    publisher = socket.socket()
    publisher.bind(("127.0.0.1", 0))
    with main.admin() as admin:
        admin.execute("""CREATE DATABASE "host=x 'y" ALLOW_CONNECTIONS false""")
        admin.execute(f"""
            CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 port={publisher.getsockname()[1]}' PUBLICATION p WITH (connect = off);
            ALTER SUBSCRIPTION s ENABLE;
            CREATE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
            CREATE INDEX ON t (f(n));
            CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE ''called''; END';
            CREATE FUNCTION e() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''fired''; END';
            CREATE EVENT TRIGGER e ON ddl_command_start EXECUTE FUNCTION e();
            ALTER EVENT TRIGGER e ENABLE ALWAYS""")
    cluster.stop()
    publisher.listen()
    publisher.setblocking(False)

    def writes():
        return [each for each in s3_server.requests if not each.startswith(("GET", "HEAD"))]

    s3_server.requests.clear()
    cluster.helium(*dry_run)
    assert not writes()
    output = cluster.helium("cluster", "drill")
    assert "checked 3 branches" in output and "host=x 'y" in output
    # The live control plane uploads its state, which has the result.
    assert not [each for each in writes() if not re.search(r"/control/|/markers/\w+/00000001-|/\.probe-|\?delete", each)]
    with publisher, pytest.raises(BlockingIOError):
        publisher.accept()

    cluster.start()
    wait_until(lambda: main.state() == "active", 60, "the start of the endpoint with the subscription")
    other.sql(TABLE)
    with other.admin() as admin:
        admin.execute("UPDATE pg_index SET indoption = '3' WHERE indexrelid = 't_n'::regclass")
    suspend_and_upload(cluster, main, other)
    assert 'invariant violated for index "t_n"' in failure(cluster, "cluster", "drill", "--only-project", other.project_id)
    assert re.search("drill +FAILED at .*; last succeeded at", cluster.helium("status"))
    other.sql("DROP INDEX t_n")
    with other.admin() as admin:
        admin.execute("UPDATE pg_class SET relfrozenxid = pg_current_xact_id()::xid WHERE relname = 't'")
    suspend_and_upload(cluster, other)
    assert "table public.t, block 0" in failure(cluster, "cluster", "drill", "--only-project", other.project_id)


@pytest.mark.long
def test_a_drill_cleans_up_after_a_crash_and_runs_on_a_schedule(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.api.project().sql(TABLE)

    def kill_worker():
        control = cluster.pid("control")
        for pid in processes_in(cluster.repo):
            if b"--drill" in read_proc(pid, "cmdline") and f"PPid:\t{control}\n".encode() in read_proc(pid, "status"):
                os.kill(pid, signal.SIGKILL)

    for crash in (kill_worker, lambda: cluster.kill("control")):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            drill = pool.submit(cluster.run, "cluster", "drill", check=False)
            wait_until(lambda: processes_in(cluster.repo / "drill/endpoints"), 60, "the drill's endpoint", 0.02)
            pids = processes_in(cluster.repo / "drill")
            crash()
            assert drill.result().returncode == 1
        wait_until(lambda: scratch_is_gone(cluster) and not any(map(pid_alive, pids)), 60, "the cleanup")
    cluster.start()
    cluster.helium("config", "set", "drill-interval", "3s")
    wait_until(lambda: cluster.status()["drill"]["succeeded_at"], 120, "the scheduled drill", 0.5)
    cluster.stop()
    wait_until(lambda: scratch_is_gone(cluster), 60, "the cleanup")


@pytest.mark.long
def test_a_drill_works_with_sandboxes():
    with cluster_of_superusers(is_isolated=True) as cluster:
        main = cluster.api.project()
        main.sql(TABLE)
        assert "The drill succeeded" in cluster.helium("cluster", "drill")
        assert scratch_is_gone(cluster) and f"{cluster.repo}/drill".encode() not in read_proc("self", "mounts")
        assert main.sql("SELECT count(*) FROM t") == 2000


@pytest.mark.long
def test_objects_that_are_replaced_meanwhile_are_no_damage(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--wal-upload-interval", "1"])
    main = cluster.api.project(history_retention_seconds=0)
    main.sql(TABLE)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        checks = pool.submit(lambda: [cluster.helium("cluster", each) for each in ("scrub", "drill", "scrub")])
        while not checks.done():
            main.sql("UPDATE t SET n = n + 1")
            for work in ("gc", "compact"):
                cluster.helium("tenant", work, "--tenant-id", main.project_id)
    assert "".join(checks.result()).count("repaired objects: 0, damaged objects: 0") == 2


@pytest.mark.long
def test_lost_wal_a_damaged_marker_and_missing_safekeepers_are_not_called_good(make_cluster_of):
    cluster = make_cluster_of(QuorumCluster)
    cluster.expect_log(*STORAGE_UNAVAILABLE, "the marker has a wrong checksum")
    store, main = cluster.repo / "object_store", cluster.api.project()
    cluster.api("PATCH", main.endpoint, {"endpoint": {"settings": {"pg_settings": {"max_prepared_transactions": "2"}}}})
    cluster.api("POST", main.endpoint + "/restart")
    main.sql("ALTER ROLE current_user SET work_mem = '5MB'")
    main.sql("BEGIN; ALTER ROLE current_user SET work_mem = '6MB'; PREPARE TRANSACTION 'must not block a drill'")
    suspend_and_upload(cluster, main)
    tail = next(store.glob("wal/*/*/tail"))
    for number in 1, 2, 3:  # A safekeeper that has not seen the upload would repeat it by itself.
        cluster.safekeeper(number, "POST", f"/v1/tenant/{main.project_id}/timeline/{tail.parent.name}/upload_wal")
    shutil.rmtree(tail)
    assert "has lost the newest WAL" in failure(cluster, "cluster", "drill")

    for number in "12":
        cluster.helium("safekeeper", "stop", number)
    assert cluster.status()["recovery_point"]["lag_seconds"] is None
    cluster.helium("safekeeper", "stop", "3")
    assert "no safekeeper has confirmed" in failure(cluster, "cluster", "scrub")
    cluster.start()
    cluster.helium("cluster", "scrub")
    cluster.helium("cluster", "drill")

    marker = max(store.glob("markers/*/*"))
    damage(marker)
    assert "marker" in failure(cluster, "cluster", "scrub") and "marker" in failure(cluster, "cluster", "drill")
    marker.write_bytes((cluster.repo / "marker" / marker.name).read_bytes())
    cluster.helium("cluster", "scrub")
