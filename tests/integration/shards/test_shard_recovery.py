"""Restores, recoveries and backup checks of a project with several shards."""

import re
import shlex
import shutil
import subprocess
import urllib.error

import pytest

from harness.cluster import parse_lsn, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import cut_power, lose_machine, outcomes, restore_command, wait_for_state_upload

pytestmark = pytest.mark.long


class Project:
    """A project whose table `t` is on all shards. Each day's transaction changes every row."""

    def __init__(self, make_cluster_of, temp_dir, shards=4):
        self.store, self.saved = temp_dir / "store", temp_dir / "saved"
        store_option = ["--object-store", str(self.store)]
        self.cluster = make_cluster_of(ControlPlaneCluster, init_options=[
            *store_option, "--initial-shards", str(shards), "--stripe-blocks", "2", "--wal-upload-interval", "1", "--scrub-rate-mb", "500"])
        self.restore = restore_command(self.cluster, store_option)
        self.main = self.cluster.api.project()
        self.id = self.main.project_id
        self.timeline = self.call("GET", self.id, "timeline")[0]["timeline_id"]
        self.main.sql("CREATE TABLE t WITH (autovacuum_enabled = off) AS SELECT n, 1 AS day FROM generate_series(1, 5000) n; CREATE INDEX ON t (day)")
        self.wait_for_backup()

    def call(self, method, shard, path, body=None):
        return self.cluster.pageserver(method, f"/v1/tenant/{shard}/{path}", body)

    def status(self):
        return self.call("GET", self.id, "shards")

    def shards(self):
        return [each["id"] for each in self.status()["shards"]]

    def wait_for_backup(self):
        wait_until(lambda: self.cluster.status()["recovery_point"]["lag_seconds"] == 0, 60, "the upload of the WAL", 0.3)
        wait_for_state_upload(self.cluster)

    def upload_layers(self, shard, lsn):
        wait_until(lambda: parse_lsn(self.call("GET", shard, f"timeline/{self.timeline}")["last_record_lsn"]) >= parse_lsn(lsn))
        self.call("PUT", shard, "upload")

    def save(self, *directories):
        """Returns a function that puts the directories back to their present state."""
        self.saved.mkdir(exist_ok=True)
        copies = {each: self.saved / str(each).replace("/", "_") for each in directories}
        for each, copy in copies.items():  # The copy fails if a daemon removes a file meanwhile.
            wait_until(lambda: subprocess.run(["cp", "-aT", each, copy]).returncode == 0)

        def put_back():
            for each, copy in copies.items():
                shutil.rmtree(each, ignore_errors=True)
                subprocess.run(["cp", "-aT", copy, each], check=True)
        return put_back

    def restore_after_loss(self, *options):
        lose_machine(self.cluster, keeps_marker=True)
        output = self.cluster.helium(*self.restore, "--accept-loss", *options)
        self.cluster.start()
        return output

    def failure(self, *command):
        result = self.cluster.run(*command, check=False)
        assert result.returncode == 1, result
        return result.stdout + result.stderr


def assert_continues_from(branch, day):
    assert branch.sql("SELECT ARRAY[count(*), min(day), max(day)] FROM t") == [5000, day, day]
    branch.sql("UPDATE t SET day = day + 10")
    assert branch.sql(f"SELECT count(*) FROM t WHERE day = {day + 10}") == 5000


def stop_with_different_ends(project, slow_number):
    """The stored WAL ends after day 1, one shard's layers within day 3, and the others' after day 3. Returns a branch from
    after day 3."""
    shards = project.shards()
    put_wal_back = project.save(project.store / "wal" / project.id / project.timeline)
    project.main.sql("UPDATE t SET day = 2")
    with project.main.admin() as session:
        with project.main.connect() as writer, writer.transaction():
            writer.execute("UPDATE t SET day = 3")
            lsn = session.execute("SELECT pg_current_wal_insert_lsn() - 20000").fetchone()[0]
            project.upload_layers(shards[slow_number], lsn)
            put_shard_back = project.save(*[project.store / "tenants" / shards[slow_number] / kind / project.timeline for kind in ("index", "layers")])
        lsn = session.execute("SELECT pg_current_wal_flush_lsn()").fetchone()[0]
    late = project.main.child(name="late")
    late.sql("UPDATE t SET day = 4")
    for shard in shards:
        project.upload_layers(shard, lsn)
    project.wait_for_backup()
    cut_power(project.cluster)
    put_wal_back()
    put_shard_back()
    shutil.rmtree(project.cluster.repo / "pageserver_1" / "tenants")
    return late


@pytest.mark.parametrize("slow_number", [0, 2])
def test_a_restore_ends_where_the_slowest_shard_does(make_cluster_of, temp_dir, slow_number):
    project = Project(make_cluster_of, temp_dir)
    late = stop_with_different_ends(project, slow_number)
    assert "branch point is lost" in outcomes(project.cluster.helium(*project.restore, "--dry-run"))["late"][1]
    restored = outcomes(project.restore_after_loss())
    assert restored["main"][1] == "any later commits are lost" and "branch point is lost" in restored["late"][1]
    assert_continues_from(project.main, 2)
    assert_continues_from(late, 2)

    # The old timelines keep their different ends, which must hinder neither a split nor the next restore.
    project.cluster.helium("project", "split", project.id, "--shards", "8")
    project.wait_for_backup()
    wait_until(lambda: [(each["state"], each["lag_bytes"]) for each in project.cluster.status()["shards"]] == [("serving", 0)] * 8, interval=0.5)
    assert "damaged objects: 0" in project.cluster.helium("cluster", "scrub")
    project.restore_after_loss()
    assert_continues_from(project.main, 12)


@pytest.mark.parametrize(("command", "slow_number"), [("recover", 1), ("restore", 0), ("restore", 3)])
def test_a_branch_without_safekeepers_continues_from_its_slowest_shard(make_cluster_of, temp_dir, command, slow_number):
    project = Project(make_cluster_of, temp_dir)
    cluster, shards = project.cluster, project.shards()
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    stop_with_different_ends(project, slow_number)
    shutil.rmtree(cluster.repo / "safekeepers" / "sk1" / project.id)
    cluster.run("start", check=False)
    wait_until(lambda: [each["state"] for each in cluster.status()["shards"]] == ["serving"] * 4, 60, interval=0.5)
    if command == "recover":
        cluster.helium("timeline", "recover", "main", "--accept-loss")
    else:
        ends = [project.call("GET", shard, f"timeline/{project.timeline}")["last_record_lsn"] for shard in shards]
        advice = re.search(r"'helium (timeline restore main [^']*)'. That LOSES", project.failure("doctor"))[1]
        assert advice.endswith(ends[slow_number])
        project.failure("timeline", "restore", "main", "--lsn", ends[1])
        cluster.helium(*shlex.split(advice))
    assert_continues_from(project.main, 2)


@pytest.mark.parametrize(("steps", "count"), [((), 2), (("commit",), 4), (("commit", "finish"), 4)], ids=["copying", "switching", "finished"])
def test_a_restore_ends_a_split_that_the_state_does_not_know(make_cluster_of, temp_dir, steps, count):
    project = Project(make_cluster_of, temp_dir, shards=2)
    project.cluster.api("POST", project.main.endpoint + "/suspend")
    project.wait_for_backup()
    project.cluster.kill("control")
    project.call("POST", project.id, "split", {"epoch": project.status()["map"]["epoch"], "shards": 4})
    for shard in project.shards()[2:]:
        project.call("POST", shard, "attach")
    wait_until(lambda: project.status()["is_ready"], 90, "the new shards", 0.2)
    for step in steps:
        project.call("POST", project.id, f"split/{step}", {"epoch": project.status()["map"]["epoch"]})
    project.restore_after_loss()
    assert_continues_from(project.main, 1)
    assert project.status()["map"]["phase"] == "none" and len(project.cluster.status()["shards"]) == count
    assert {path.parts[-4] for path in project.store.glob("tenants/*/index/*/*")} == set(project.shards())


def test_a_project_that_the_state_does_not_know_is_adopted_with_its_shards(make_cluster_of, temp_dir):
    project = Project(make_cluster_of, temp_dir, shards=2)
    cluster = project.cluster
    put_state_back = project.save(project.store / "control")
    other = cluster.api.project()
    other.sql("CREATE TABLE u AS SELECT generate_series(1, 5000)")
    timeline = project.call("GET", other.project_id, "timeline")[0]["timeline_id"]
    project.wait_for_backup()
    cut_power(cluster)
    put_state_back()
    assert timeline in project.restore_after_loss()
    tenant = ["--tenant-id", other.project_id]
    cluster.helium("timeline", "adopt", timeline, "--branch-name", "main", *tenant)
    cluster.helium("endpoint", "create", "adopted", "--branch-name", "main", *tenant)
    cluster.helium("endpoint", "start", "adopted")
    assert "5000" in cluster.helium("psql", *tenant, "main", "-d", "neondb", "-c", "SELECT count(*) FROM u")


def test_a_lost_map_or_shard_is_found_and_repaired(make_cluster_of, temp_dir):
    project = Project(make_cluster_of, temp_dir)
    cluster, shards = project.cluster, project.shards()
    cluster.api("POST", project.main.endpoint + "/suspend")
    wait_until(lambda: not any(each["unfiltered_bytes"] for each in project.status()["shards"]), 60, "the filter jobs", 0.3)
    for shard in shards:
        project.call("PUT", shard, "upload")
    project.wait_for_backup()
    for lost in (f"shards/{project.id}", f"tenants/{shards[1]}/index", f"tenants/{shards[3]}/layers"):
        shutil.rmtree(project.store / lost)
        for command in ([*project.restore, "--dry-run"], ["cluster", "drill"], ["fsck"]):
            assert lost in project.failure(*command)
        assert re.search(r"repaired objects: [1-9]\d*, damaged objects: 0", cluster.helium("cluster", "scrub"))
    assert "database 'neondb': checked" in cluster.helium("cluster", "drill")
    assert "problems: 0" in cluster.helium("fsck")

    # A shard creates a branch without WAL again, but a restore must not discard shards because of an outdated map.
    cluster.api("POST", project.main.project + "/branches", {"branch": {"name": "unused"}})
    unused, = {each["timeline_id"] for each in project.call("GET", project.id, "timeline")} - {project.timeline}
    project.wait_for_backup()
    cut_power(cluster)
    shutil.rmtree(project.store / "tenants" / shards[2] / "index" / unused)
    assert outcomes(project.restore_after_loss())["unused"][1] == "is as it was when it was created or last restored"
    lose_machine(cluster, keeps_marker=True)
    shutil.rmtree(project.store / "shards")
    assert "shard map" in project.failure(*project.restore, "--accept-loss")
    cluster.expect_log("its shard map lists")
    assert "NOT RESTORED" in cluster.run(*project.restore, "--accept-loss", "--skip-damaged", check=False).stdout
    assert {path.parts[-4] for path in project.store.glob("tenants/*/index/*/*")} == set(shards)


def test_the_history_is_checked_before_an_election_while_a_shard_is_missing(make_cluster_of, temp_dir):
    project = Project(make_cluster_of, temp_dir, shards=2)
    cluster, other = project.cluster, project.shards()[1]
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.api("POST", project.main.endpoint + "/suspend")
    cluster.helium("safekeeper", "stop", "1")
    shutil.rmtree(cluster.repo / "safekeepers" / "sk1" / project.id)
    cluster.helium("safekeeper", "start", "1")
    project.call("POST", other, "detach")
    refusal = project.failure("endpoint", "start", project.main.endpoint_id)
    assert "were put back" in refusal and "--lsn" not in refusal


def test_a_split_neither_shortens_a_recovery_nor_is_undone_by_a_lost_map(make_cluster_of, temp_dir):
    project = Project(make_cluster_of, temp_dir, shards=1)
    cluster = project.cluster
    cluster.api("POST", project.main.endpoint + "/suspend")
    cluster.helium("control", "stop")
    project.call("POST", project.id, "split", {"epoch": 0, "shards": 2})
    project.call("POST", project.shards()[1], "attach")
    wait_until(lambda: project.status()["is_ready"], 90, "the new shard", 0.2)
    with pytest.raises(urllib.error.HTTPError, match="400"):
        project.call("POST", project.id, f"timeline/{project.timeline}/ingest_stored_wal")
    committed = project.call("POST", project.id, "split/commit", {"epoch": 1})["map"]
    cluster.kill("pageserver")
    stored = project.store / "shards" / project.id / "00000002"
    content = stored.read_bytes()
    stored.unlink()
    cluster.start_daemon("pageserver")
    wait_until(stored.exists, what="the upload of the map")
    assert committed["phase"] == "switching" and stored.read_bytes() == content
