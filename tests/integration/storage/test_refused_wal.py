"""Goal: WAL that the pageserver refuses stops only its own branch, and the operator has a way out, also in a restore.
Method: a superuser forges records between two commits (harness/neighbours.py)."""

import re
import shutil
import subprocess

import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import lose_machine, restore_command
from harness.neighbours import Project, record
from harness.pageservers import TwoPageservers

pytestmark = pytest.mark.long

ONE_SAFEKEEPER = ["--num-safekeepers", "1", "--memory-budget", "1GB"]
MALFORMED = [record(2, 0x10, [1])]  # XLOG_SMGR_CREATE needs four words.


def too_long():
    return [record(0, 0x20, [], padding=100 << 20)]  # XLOG_NOOP


def project_with(cluster, records):
    """Returns a project that has committed the row 1, the records, and the row 2. Its endpoint is stopped."""
    project = Project(cluster)
    with project.endpoint.connect() as session:
        session.execute("CREATE TABLE t (n int); INSERT INTO t VALUES (1)")
        assert not project.wait_for_ingest()
        cluster.checkpoint()
        cluster.pageserver("PUT", f"/v1/tenant/{project.tenant_id}/upload")
        if records:
            cluster.expected_log.append(project.main_id)
            project.write_forged(records)
        session.execute("INSERT INTO t VALUES (2)")
    project.endpoint.stop()
    return project


def rows(project):
    project.endpoint.start()
    found = project.endpoint.value("SELECT array_agg(n ORDER BY n) FROM t")
    project.endpoint.stop()
    return found


def failure(cluster, *arguments):
    result = cluster.run(*arguments, check=False)
    print(result.stdout, result.stderr)
    assert result.returncode == 1
    return result.stdout + result.stderr


def follow_hint(cluster, text):
    cluster.helium(*re.search(r"'helium (config set memory-budget \w+)'", text)[1].split())


def test_a_higher_budget_continues_the_branch_and_applies_to_drills(make_cluster):
    cluster = make_cluster(tenant=False, init_options=ONE_SAFEKEEPER)
    project = project_with(cluster, too_long())
    doctor = failure(cluster, "doctor")
    assert "ingest is stalled" in doctor
    assert "memory-budget" in failure(cluster, "cluster", "drill")
    # The check reads the record with less memory than the record has.
    checked = subprocess.check_output(["prlimit", f"--data={100 << 20}", cluster.bin / "pageserver", "--check-backup", project.tenant_id,
                                       "--object-store", cluster.repo / "object_store"], text=True)
    assert '"needed_memory_budget": "2GB"' in checked
    follow_hint(cluster, doctor)
    cluster.helium("cluster", "drill")
    cluster.helium("admin", "pageserver", "restart")
    assert rows(project) == [1, 2]


def test_a_stopped_branch_can_be_moved_restored_and_deleted(make_cluster_of):
    cluster = make_cluster_of(TwoPageservers, tenant=False, init_options=ONE_SAFEKEEPER)
    project = project_with(cluster, MALFORMED)
    cluster.helium("pageserver", "drain", "1")
    lsn = re.search(r"remains at (\S+)", failure(cluster, "doctor"))[1]
    cluster.helium("timeline", "restore", "main", "--lsn", lsn)
    assert rows(project) == [1]
    cluster.helium("timeline", "promote", "main")
    cluster.helium("timeline", "delete", "--yes", "main_old_1")
    assert "is stalled" not in cluster.run("doctor", check=False).stdout
    assert rows(project) == [1]


def test_a_stopped_branch_can_be_recovered_without_its_safekeeper(make_cluster):
    cluster = make_cluster(tenant=False, init_options=ONE_SAFEKEEPER)
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    project = project_with(cluster, MALFORMED)
    cluster.stop()
    shutil.rmtree(cluster.repo / "safekeepers/sk1")
    cluster.run("start", "--no-endpoints", check=False)
    recover = "timeline", "recover", "main", "--accept-loss"
    assert "--skip-damaged" in failure(cluster, *recover)
    cluster.helium(*recover, "--skip-damaged")
    assert rows(project) == [1]


def test_no_project_can_block_the_restore_of_the_others(make_cluster, temp_dir):
    store = ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster(tenant=False, init_options=[*store, *ONE_SAFEKEEPER])
    restore = [*restore_command(cluster, store), "--accept-loss"]
    slow_records = [record(10, 0, [0], block=1000 * i) for i in range(1, 100_000)]  # Their ingest takes 1,000 s.
    projects = [project_with(cluster, records) for records in ([], too_long(), MALFORMED, slow_records)]
    slow = projects[-1].tenant_id
    cluster.stop()
    lose_machine(cluster, keeps_marker=True)
    assert "needs a memory-budget of 2GB" in cluster.helium(*restore, "--dry-run")

    # The operator sees which project is slow, and interrupts the command.
    with subprocess.Popen(["env", f"HELIUM_REPO_DIR={cluster.repo}", "timeout", "90", cluster.bin / "helium", *restore],
                          stderr=subprocess.PIPE, text=True) as first:
        assert any(f"({slow}): WAL up to" in line for line in first.stderr)
        first.terminate()
    restore += ["--skip-wal-of", slow]
    assert "--skip-damaged" in failure(cluster, *restore)
    cluster.helium("config", "set", "memory-budget", "2GB")
    cluster.helium("admin", "pageserver", "restart")
    output = cluster.helium(*restore, "--skip-damaged")
    print(output)
    assert output.count("could not ingest") == output.count("its WAL was skipped") == 1
    cluster.start()
    assert [rows(each) for each in projects] == [[1, 2], [1, 2], [1], [1]]
    assert "is stalled" not in cluster.run("doctor", check=False).stdout
    cluster.stop()
    assert "excludes" in cluster.run(*restore, "--dry-run", check=False).stderr, "a preview would promise the commits that are skipped"
    assert "The backup is complete" in cluster.helium(*restore[:-2], "--dry-run")


def test_a_branch_point_after_the_record_cannot_block_a_restore_with_the_safekeeper(make_cluster, temp_dir):
    store = ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster(tenant=False, init_options=[*store, *ONE_SAFEKEEPER])
    restore = restore_command(cluster, store)
    other, project = project_with(cluster, []), project_with(cluster, MALFORMED)
    cluster.branch("child")
    cluster.stop()
    lose_machine(cluster, ["sk1"], keeps_marker=True)
    assert f"--skip-wal-of {project.tenant_id}" in failure(cluster, *restore)
    cluster.helium(*restore, "--skip-wal-of", project.tenant_id, "--accept-loss")
    cluster.start()
    assert rows(other) == [1, 2] and cluster.endpoint("child").sql("TABLE t") == [(1,)]
