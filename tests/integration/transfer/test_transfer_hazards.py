"""Tests import and export under bad conditions: WAL that recovery would skip, other users, and a failing object
store."""

import os
import shutil
import subprocess

import pytest

from harness.cluster import wait_until
from harness.stock_server import StockServer, location
from test_export import export
from test_import import cluster, imported, new_source, refusal  # noqa: F401
from test_pageservers import two  # noqa: F401

as_root = pytest.mark.skipif(os.getuid() != 0, reason="is about root's rights")


@pytest.fixture
def secret(temp_dir):
    path = temp_dir / "secret"
    path.write_text("for root only")
    path.chmod(0o600)
    return path


def test_commits_after_a_hole_in_wal_are_not_dropped(cluster):
    with new_source(cluster) as source:
        source.sql("CREATE TABLE t (x int); SELECT pg_switch_wal()")
        source.sql("INSERT INTO t VALUES (1)")
        middle = source.data / "pg_wal" / source.value("SELECT pg_walfile_name(pg_switch_wal())")
        source.sql("INSERT INTO t VALUES (2)")
    wal = middle.read_bytes()
    middle.write_bytes(wal[:50] + b"damage" + wal[56:])
    assert "WAL has a gap" in refusal(cluster, source.data)
    aside = middle.rename(middle.with_suffix(".aside"))
    assert "WAL has a gap" in refusal(cluster, source.data)
    aside.rename(middle).write_bytes(wal)
    # like a recycled segment
    subprocess.run(["cp", "-a", middle, middle.with_name(middle.name[:-1] + "F")], check=True)
    assert imported(cluster, "whole", "--from", source.data).sql("TABLE t") == [(1,), (2,)]


@pytest.mark.long
def test_commits_after_a_failover_that_a_crashed_standby_followed_are_not_dropped(cluster, temp_dir):
    with new_source(cluster) as leader:
        leader.sql("CREATE TABLE t (x int)")
        leader.stop()
    (leader.data / "standby.signal").touch()
    follower = StockServer(temp_dir / "follower", leader.pg_port + 1, 15, "postgres")
    subprocess.run(["cp", "-a", leader.data, follower.data], check=True)
    (follower.data / "postgresql.auto.conf").write_text(f"primary_conninfo = '{leader.dsn()}'\n")
    with leader, follower:
        leader.sql("SELECT pg_promote()")
        leader.sql("INSERT INTO t VALUES (1)")
        wait_until(lambda: follower.sql("TABLE t"))
    assert "PostgreSQL timeline 2" in refusal(cluster, follower.data)
    with follower:
        wait_until(lambda: follower.sql("TABLE t"))
        follower.stop()
    assert imported(cluster, "stopped", "--from", follower.data).sql("TABLE t") == [(1,)]


@as_root
def test_root_copies_only_files_of_the_sources_owner(cluster, temp_dir, secret):
    source = export(cluster, "source").data
    (source / "pg_wal").rename(temp_dir / "wal")
    (source / "pg_wal").symlink_to(temp_dir / "wal")
    secret.rename(temp_dir / "wal" / "00000009.history")
    assert "has a different owner" in refusal(cluster, source)


@as_root
def test_code_in_a_sources_catalog_gets_no_root_privileges(cluster, temp_dir, secret):
    stolen = temp_dir / "stolen"
    program = (f"mkdir base/99; ln -s {secret} base/99/pg_filenode.map;"
               f'cat /proc/$(cut -d" " -f4 /proc/$PPID/stat)/environ > {stolen}; true')
    with export(cluster, "source").trust() as source:
        source.sql("ALTER DATABASE template0 ALLOW_CONNECTIONS true")
        source.sql("ALTER FUNCTION to_regrole RENAME TO honest; CREATE FUNCTION pg_catalog.to_regrole(text) RETURNS int LANGUAGE plpgsql "
                   f"AS $$ BEGIN COPY (SELECT WHERE false) TO PROGRAM '{program}'; RETURN 1; END $$", database="template0")
        source.stop()
    result = cluster.run("timeline", "import", "--from", str(source.data), check=False)
    assert (result.returncode, stolen.stat().st_size) == (1, 0)
    assert "not a regular file" in result.stderr


@as_root
def test_root_exports_with_the_privileges_of_the_directory_owner(cluster, temp_dir, secret):
    target = location(temp_dir / "out")
    process = subprocess.Popen([cluster.bin / "helium", "timeline", "export", "--to", target],
                               env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)})
    wait_until(lambda: any(target.iterdir()), 60, interval=0.001)
    planted = subprocess.run(["ln", "-s", secret, target / "postgresql.conf"]).returncode == 0
    status = process.wait(120)
    assert secret.read_text() == "for root only"
    assert status == (1 if planted else 0)

    (temp_dir / "roots").mkdir()
    (temp_dir / "link").symlink_to(temp_dir / "roots")
    for name in ("link", "link/", "link/."):
        assert "is a symbolic link" in cluster.expect_error("timeline", "export", "--to", f"{temp_dir}/{name}")
    assert (temp_dir / "roots").stat().st_uid == 0


def begin_stuck_import(cluster):
    """Starts an import that cannot upload. Returns the file that blocks the upload, and a function that gets the
    state."""
    cluster.expect_log("layer upload failed", "import could not upload")
    timeline = "ab" * 16
    path = cluster.timeline_path(timeline) + "/import"
    shutil.copytree(export(cluster, "source").data, cluster.repo / f"imports/{cluster.tenant_id}-{timeline}/pgdata")
    subprocess.run(["chmod", "-R", "a+rX", cluster.repo / "imports"], check=True)  # The pageserver may run as another user.
    obstacle = cluster.repo / f"object_store/tenants/{cluster.tenant_id}/layers/{timeline}"
    obstacle.touch()

    def state():
        return cluster.pageserver("GET", path)["state"]

    cluster.pageserver("POST", path)
    wait_until(lambda: state() != "running" or any("import could not upload" in log.read_text() for log in cluster.log_files()), 120)
    assert state() == "running"
    return obstacle, state


def test_an_import_survives_failed_uploads_and_blocks_nothing(cluster):
    obstacle, state = begin_stuck_import(cluster)
    cluster.branch("side")
    for command in (["timeline", "delete", "--yes", "side"], ["timeline", "promote", "side"], ["tenant", "config", "--pitr-interval", "0"]):
        assert "an import is running" in cluster.expect_error(*command)
    obstacle.unlink()
    wait_until(lambda: state() != "running", 120)
    assert state() == "done"
    cluster.helium("timeline", "delete", "--yes", "side")


@pytest.mark.long
def test_a_tenant_that_moves_ends_its_import(two):
    _, state = begin_stuck_import(two)
    two.migrate(2)
    two.check_only_at(2)
    wait_until(lambda: state() == "failed")
