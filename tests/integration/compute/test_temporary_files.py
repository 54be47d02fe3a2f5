"""Temporary files are limited for each endpoint, and disk space is kept for safekeepers and the control plane."""

import os
import shutil
import subprocess
import urllib.error

import psycopg
import pytest

from harness.control_plane import ControlPlaneCluster
from harness.cluster import wait_until

MEGABYTE = 1 << 20


def rows(megabytes):
    return f"SELECT repeat('x', 1000) || generate_series(1, {megabytes * 1000}) AS pad"


def hold(connection, name, megabytes):
    connection.execute("SET work_mem = '64kB'")
    connection.execute(f"DECLARE {name} CURSOR WITH HOLD FOR {rows(megabytes)}")


def test_the_limit_counts_all_sessions_and_all_kinds_of_files(cluster):
    endpoint = cluster.endpoint(options=["--temp-limit", "16MB"], settings={
        "wal_level": "logical", "logical_decoding_work_mem": "64kB", "work_mem": "64kB", "temp_buffers": "800kB"})
    endpoint.sql("CREATE TABLESPACE elsewhere LOCATION '/tmp'")
    endpoint.sql("SELECT pg_create_logical_replication_slot('slot', 'test_decoding')")
    endpoint.sql(f"CREATE TABLE t AS {rows(6)}")
    statements = ["SELECT count(*) FROM (SELECT * FROM t ORDER BY pad OFFSET 0) sorted",
                  "CREATE TEMPORARY TABLE copy AS TABLE t",
                  "CREATE TEMPORARY TABLE copy TABLESPACE elsewhere AS TABLE t",
                  f"SET temp_tablespaces = elsewhere; DECLARE c CURSOR WITH HOLD FOR {rows(6)}",
                  "SELECT count(*) FROM pg_logical_slot_peek_changes('slot', NULL, NULL)"]
    with endpoint.connect() as holder:
        hold(holder, "large", 12)
        assert holder.execute("FETCH 1 FROM large").fetchone()
        for statement in statements:
            with pytest.raises(psycopg.errors.DiskFull):
                endpoint.sql(statement)
                pytest.fail(f"no limit for {statement}")
        endpoint.sql("INSERT INTO t TABLE t LIMIT 1")
        holder.execute("CLOSE large")
    for statement in statements:
        with endpoint.connect() as connection:
            connection.execute(statement)
            connection.execute("DISCARD ALL")


def test_sql_cannot_fill_the_disk_through_the_log(cluster):
    endpoint = cluster.endpoint()
    log = cluster.repo / "endpoints" / "main" / "postgres.log"
    log.with_suffix(".log.new").mkdir()  # the rotation fails, as it does on a full disk
    with endpoint.connect() as connection:
        connection.execute(f"DO $$ BEGIN RAISE LOG '%', repeat('x', {8 * MEGABYTE}); END $$")
        assert log.stat().st_size < 2 * MEGABYTE and "the message is too long" in log.read_text()
        connection.execute("DO $$ BEGIN FOR n IN 1..600 LOOP RAISE LOG '%', repeat('x', 100000); END LOOP; END $$")
        assert log.stat().st_size < 31 * MEGABYTE and "messages are dropped" in log.read_text()
        log.with_suffix(".log.new").rmdir()
        wait_until(log.with_suffix(".log.1").exists, what="the rotation")
        connection.execute("DO $$ BEGIN RAISE LOG 'the log goes on'; END $$")
        assert "the log goes on" in log.read_text()


@pytest.fixture
def small_disk(temp_dir):
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=700m,mode=755", "tmpfs", temp_dir],
                      capture_output=True).returncode != 0:
        pytest.skip("cannot mount a small file system here")
    yield temp_dir
    subprocess.run(["umount", "-l", temp_dir], check=False)


def test_one_project_cannot_stop_the_commits_of_another(small_disk, make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.expect_log("the disk is full", "beyond its budget")
    greedy, other = cluster.api.project(), cluster.api.project()
    other.sql("CREATE TABLE t (pad text)")

    def other_goes_on():
        other.sql(f"INSERT INTO t {rows(2)}", connect_timeout=60)
        return other.child(False)

    with greedy.connect() as connection:
        with pytest.raises(psycopg.errors.DiskFull):
            for number in range(70):
                hold(connection, f"c{number}", 10)
        assert 2 <= number < 18, "the default limit is a quarter of what is available"
        other_goes_on()

        # Unlogged tables are not temporary files, so only the disk reserve limits them. It is a fifth of the disk.
        connection.execute("CREATE UNLOGGED TABLE u (pad text)")
        with pytest.raises(psycopg.errors.DiskFull):
            for _ in range(70):
                connection.execute(f"INSERT INTO u {rows(10)}")
        assert shutil.disk_usage(small_disk).free > 90 * MEGABYTE
        child = other_goes_on()
        cluster.api("POST", f"{other.project}/endpoints", {"endpoint": {"branch_id": child.id, "type": "read_write"}})
        query = f"branch_id={child.id}&role_name=neondb_owner&database_name=neondb"
        uri = cluster.api("GET", f"{other.project}/connection_uri?{query}")
        with psycopg.connect(uri["uri"]) as late:
            assert late.execute("SELECT count(*) FROM t").fetchone() == (4000,)


def test_the_pageserver_leaves_half_of_the_reserve(small_disk, make_cluster):
    cluster = make_cluster(init_options=["--disk-reserve", "200MB"])
    cluster.expect_log("the disk is full")
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT md5(i::text) FROM generate_series(1, 50000) i")
    cluster.wait_for_ingest(endpoint.lsn())
    with (small_disk / "ballast").open("wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(small_disk).free - 80 * MEGABYTE)
    assert "less than the disk reserve" in cluster.run("doctor", check=False).stdout
    with pytest.raises(urllib.error.HTTPError) as refused:
        cluster.checkpoint()
    assert "reserved for the safekeepers" in refused.value.read().decode()
    endpoint.sql("INSERT INTO t VALUES ('committed')")
    (small_disk / "ballast").unlink()
    cluster.checkpoint()
    assert endpoint.value("SELECT count(*) FROM t") == 50001
