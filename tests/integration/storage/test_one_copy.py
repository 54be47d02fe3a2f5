"""Goal: one disk has one copy of the WAL and of each layer, and a cluster with one safekeeper survives what it can.
Method: clusters with default settings, the inodes of their files, and faults of the only safekeeper."""

import os
import pathlib
import shutil
import signal
import tempfile

import psycopg
import pytest

from harness.cluster import wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE


def test_a_layer_has_one_inode_also_after_the_pageserver_has_lost_its_name(cluster):
    def shared():
        stored = {path.stat().st_ino for path in cluster.repo.glob("object_store/tenants/*/layers/*/*")}
        return [path for path in cluster.repo.glob("pageserver_1/**/layers/*") if path.stat().st_ino in stored and path.name not in initial]

    initial = {path.name for path in cluster.repo.glob("pageserver_1/**/layers/*")}
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 20000) AS n")
    cluster.wait_for_ingest(endpoint.lsn())
    cluster.checkpoint()
    wait_until(shared)
    endpoint.stop()
    cluster.helium("pageserver", "stop")
    for path in shared():
        path.unlink()
    cluster.start_daemon("pageserver")
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 20000
    assert shared()


def test_the_only_safekeeper_delays_commits_when_it_restarts_and_can_be_recovered(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    [directory] = (cluster.repo / "safekeepers").iterdir()
    main = cluster.api.project()
    main.sql("CREATE TABLE t (n int)")
    with psycopg.connect(main.uri, autocommit=True) as session:
        os.kill(int((directory / "safekeeper.pid").read_text()), signal.SIGKILL)
        session.execute("INSERT INTO t VALUES (1)")
        cluster.helium("safekeeper", "stop", "1")
        session.pgconn.send_query(b"INSERT INTO t VALUES (2)")
        cluster.helium("safekeeper", "start", "1")
        assert session.pgconn.get_result().command_status == b"INSERT 0 1" and session.pgconn.get_result() is None
    assert "few_wal_copies" not in cluster.helium("doctor", "--json")

    cluster.helium("stop")
    shutil.rmtree(directory)
    cluster.run("start", "--no-endpoints", check=False)
    assert "timeline recover" in cluster.run("doctor", check=False).stdout
    cluster.helium("timeline", "recover", "main", "--accept-loss")
    cluster.helium("start")
    assert main.sql("SELECT sum(n) FROM t") == 3


@pytest.mark.long
def test_each_given_disk_gets_a_safekeeper_and_its_replacement(make_cluster, make_cluster_of):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as first, tempfile.TemporaryDirectory(dir="/var/tmp") as second:
        refused = make_cluster("refused", start=False)
        assert "same file system" in refused.expect_error("init", "--safekeeper-disk", first, "--safekeeper-disk", "/dev/shm")
        assert "not a directory" in refused.expect_error("init", "--safekeeper-disk", first + "/missing")
        cluster = make_cluster_of(ControlPlaneCluster, init_options=["--safekeeper-disk", first, "--safekeeper-disk", second])
        cluster.expect_log(*STORAGE_UNAVAILABLE)
        main = cluster.api.project()
        main.sql("CREATE TABLE t ()")
        cluster.helium("safekeeper", "replace", "1", "3")
        main.sql("INSERT INTO t DEFAULT VALUES")
        assert [sorted(path.parent.name for path in pathlib.Path(disk).glob("*/*/" + main.project_id))[-1] for disk in (first, second)] == ["sk3", "sk2"]
        assert "copies_share_disk" not in cluster.helium("doctor", "--json")
        cluster.helium("stop")
    assert "Mount its disk" in cluster.run("start", check=False).stderr
