"""Tests an encrypted object store on one machine (docs/operations/encryption.md)."""

import contextlib
import ctypes
import hmac
import itertools
import json
import re
import secrets
import shutil
import struct
import subprocess

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from harness import encryption
from harness.cluster import PG_DISTRIB_DIR, pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.machine_loss import lose_machine, outcomes, restore_command, wait_for_state_upload
from harness.s3_fixtures import s3_options
from harness.sources import Followed, servers  # noqa: F401
from s3_server import S3Server

ZSTD, LZ4 = ctypes.CDLL("libzstd.so.1"), ctypes.CDLL("liblz4.so.1")


def decompressed(data):
    """Yields the data itself, and every Zstandard frame and LZ4 block of a layer that begins anywhere in it."""
    yield data
    output = ctypes.create_string_buffer(17 << 20)
    start = ctypes.cast(data, ctypes.c_void_p).value
    for found in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), data):
        frame = ctypes.c_void_p(start + found.start())
        if (size := ZSTD.ZSTD_findFrameCompressedSize(frame, ctypes.c_size_t(len(data) - found.start()))) > 0:
            yield output[:max(0, ZSTD.ZSTD_decompress(output, ctypes.c_size_t(len(output)), frame, ctypes.c_size_t(size)))]
    for found in re.finditer(rb"(?<=.{7})\x00\x01\x00\x00\x00", data, re.S):
        block = data[found.start() + 9:][:struct.unpack_from("<H", data, found.start() - 7)[0]]
        yield output[:max(0, LZ4.LZ4_decompress_safe(block, output, len(block), len(output)))]


def kinds_with(value, objects):
    """Returns the top-level prefixes of the objects that contain the value. `objects` has pairs of name and content."""
    kinds = set()
    for name, data in objects:
        if (kind := name.split("/")[0]) not in kinds and (value in name or any(value.encode() in each for each in decompressed(data))):
            kinds.add(kind)
    return kinds


class EncryptedCluster(ControlPlaneCluster):
    """Its store is the directory `store`, and the branch `main` has 1000 rows."""

    def __init__(self, directory):
        self.store = directory / "store"
        super().__init__(directory, init_options=["--object-store", str(self.store), "--store-encryption", "on"])
        self.restore = restore_command(self, ["--object-store", str(self.store)])
        self.key_file = self.dir / "cluster.key"
        self.main = self.project("shop")

    def project(self, name):
        branch = self.api.project(name=name)
        branch.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
        self.api("POST", branch.endpoint + "/suspend")
        wait_until(lambda: self.objects(f"wal/{branch.project_id}"), 60, "the upload of the WAL")
        return branch

    def objects(self, prefix=""):
        found = {}
        for path in sorted(self.store.glob("[a-z]*/**/*")):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                if (name := str(path.relative_to(self.store))).startswith(prefix):
                    found[name] = path.read_bytes()
        return found

    def keys(self):
        return json.loads(self.helium("store", "keys", "--json"))

    def can_restore(self, key_file):
        return self.run(*self.restore[:-1], key_file, "--dry-run", check=False).returncode == 0

    def uploaded_states(self):
        """Returns the text of all objects of the state, by docs/formats/state_backup.md."""
        key = self.key_file.read_text()
        cipher = AESGCM(hmac.digest(encryption.cluster_secret(key), b"helium state backup 1", "sha256"))
        states = encryption.decrypt_store(self.objects(("keys/", "control/")), key)
        frames = [cipher.decrypt(data[36:48], data[48:-4], data[:48] + name.encode()) for name, data in states.items() if data]
        return b"".join(itertools.chain(*map(decompressed, frames))).decode(errors="replace")

    def lose_and_restore(self, *options):
        self.stop()
        lose_machine(self, keeps_marker=True)
        output = self.helium(*self.restore, "--accept-loss", *options)
        self.start()
        assert self.main.sql("SELECT count(*) FROM t") == 1000
        return output

    def age_newest_key(self, tenant):
        """Makes the key two hours older."""
        name, stored = max(self.objects(f"keys/{tenant}/0").items())
        wrapping = encryption.wrapping_key(self.key_file.read_text())
        secret, created_at = struct.unpack("<32sQ", encryption.decrypt(wrapping[1], name, stored))
        (self.store / name).write_bytes(encryption.encrypt(*wrapping, name, struct.pack("<32sQ", secret, created_at - 7200)))


@pytest.fixture
def encrypted(make_cluster_of):
    return make_cluster_of(EncryptedCluster)


def test_only_the_newest_cluster_key_restores_after_all_keys_were_rotated(encrypted):
    cluster, tenant = encrypted, encrypted.main.project_id
    cluster.helium("cluster", "rotate-key")
    new_key = cluster.helium("cluster", "key", "--new")
    wait_for_state_upload(cluster)
    states = cluster.uploaded_states()
    assert "shop" in states and new_key.strip() not in states and encryption.wrapping_key(new_key)[1].hex() not in states
    assert "does not have the new cluster key" in cluster.expect_error("cluster", "rotate-key", "--finish", "cluster.key")
    assert "rotate-key --finish" in cluster.run("doctor", check=False).stdout
    assert "is being rotated" in cluster.expect_error("store", "rotate-key")
    cluster.key_file.rename(cluster.dir / "old.key")
    cluster.key_file.write_text(new_key)
    cluster.helium("cluster", "rotate-key", "--finish", "cluster.key")
    assert "was replaced" in cluster.expect_error(*cluster.restore[:-1], "old.key", "--dry-run")
    assert {name[-16:] for name in cluster.objects("keys/")} == {f"{encryption.wrapping_key(new_key)[0]:016x}"}

    cluster.helium("store", "rotate-key", "--rewrite")
    assert cluster.keys()["projects"] == [{"tenant_id": tenant, "key_versions": [1, 2]}]
    cluster.age_newest_key(tenant)
    cluster.helium("store", "rewrite")
    assert cluster.keys()["projects"][0]["key_versions"] == [2]

    assert "helium store keys" in cluster.expect_error("store", "list", "keys/")
    name = cluster.helium("store", "list", f"tenants/{tenant}/layers/").split()[0]
    printed = subprocess.check_output([cluster.bin / "helium", "store", "get", name, *cluster.restore[2:]], cwd="/")
    assert printed == encryption.decrypt_store(cluster.objects(), new_key)[name]
    cluster.lose_and_restore()


@pytest.mark.long
def test_a_control_db_from_before_a_rotation_adopts_the_newest_key(encrypted):
    cluster, store_key = encrypted, encrypted.repo / "keys/cluster_store.key"
    cluster.helium("control", "backup", cluster.dir / "copy")
    cluster.helium("cluster", "rotate-key")
    cluster.key_file.rename(cluster.dir / "old.key")
    cluster.key_file.write_text(cluster.helium("cluster", "key", "--new"))
    cluster.helium("cluster", "rotate-key", "--finish", "cluster.key")
    cluster.stop()
    adopt, newest = ("cluster", "rotate-key", "--adopt"), store_key.read_text()
    assert "was replaced" in cluster.expect_error(*adopt, "old.key")

    for path in cluster.repo.glob("control.db*"):
        path.unlink()
    shutil.copy(cluster.dir / "copy", cluster.repo / "control.db")
    for command in (["start"], ["control", "start"], ["cluster", "key"]):
        assert "--adopt FILE" in cluster.run(*command, check=False).stderr
    (cluster.dir / "wrong.key").write_text(cluster.key_file.read_text().strip()[:-8] + "0" * 8)
    assert "does not decrypt" in cluster.run(*adopt, "wrong.key", check=False).stderr
    assert store_key.read_text() == newest

    cluster.helium(*adopt, "cluster.key")
    shutil.rmtree(cluster.repo / "pageserver_1/tenants")
    cluster.start()
    assert cluster.main.sql("SELECT count(*) FROM t") == 1000
    wait_for_state_upload(cluster)
    assert cluster.can_restore("cluster.key")


def rotate_cluster_key(cluster):
    cluster.helium("cluster", "rotate-key")
    cluster.key_file.write_text(cluster.helium("cluster", "key", "--new"))
    return cluster.helium("cluster", "rotate-key", "--finish", "cluster.key")


@pytest.mark.long
def test_a_rewrite_retires_all_old_keys_and_a_late_put_can_still_be_restored(encrypted):
    cluster, tenant = encrypted, encrypted.main.project_id

    def set_retention(seconds):
        cluster.api("PATCH", cluster.main.project, {"project": {"history_retention_seconds": seconds}})

    set_retention(5000)
    late = cluster.objects((f"tenants/{tenant}/layers/", f"tenants/{tenant}/config/"))
    set_retention(6000)
    assert "store rotate-key --rewrite" in rotate_cluster_key(cluster)
    cluster.helium("store", "rotate-key")
    cluster.stop()  # A daemon would need a minute to notice the cluster's new data key.
    for owner in tenant, "cluster":
        cluster.age_newest_key(owner)
    cluster.start()
    cluster.helium("store", "rewrite")
    assert {encryption.key_id_of(stored) >> 32 for name, stored in cluster.objects().items() if not name.startswith("keys/")} == {2}
    cluster.helium("cluster", "scrub")
    rotate_cluster_key(cluster)

    cluster.stop()
    for name, stored in late.items():
        (cluster.store / name).write_bytes(stored)
    assert not cluster.can_restore("cluster.key")
    for name, options in ((min(late), []), (max(late), cluster.restore[2:])):
        assert "was retired" in cluster.expect_error("store", "get", name)
        cluster.helium("store", "reinstate-key", name, *options)
    cluster.lose_and_restore()
    assert cluster.api("GET", cluster.main.project)["project"]["history_retention_seconds"] == 6000


class RecordingObjects(dict):
    """The objects of a bucket with versioning, which forgets nothing."""

    def __init__(self):
        self.versions = []

    def __setitem__(self, name, stored):
        self.versions.append((name.removeprefix("cluster/"), bytes(stored[0])))
        super().__setitem__(name, stored)


def tour_of_copies(cluster, production, value):
    """Passes the value through both kinds of source, masking and a major upgrade. Returns the ids of the projects."""
    production.sql(f"CREATE TABLE t (id int PRIMARY KEY, v text, secret text); INSERT INTO t VALUES (1, '{value}', '{value}')")
    physical = Followed.add(cluster.api, production.url())
    production.sql("ALTER DATABASE postgres OWNER TO follower; ALTER TABLE t OWNER TO follower")
    logical = Followed.add(cluster.api, production.url(), mode="logical", accepted_risks=["dropped_key"])
    production.sql(f"INSERT INTO t VALUES (2, '{value}', '{value}')")
    for source in physical, logical:
        wait_until(lambda: source.value(f"SELECT count(*) FROM t WHERE v = '{value}'") == 2, 120, "the source's new row", 2)
        source.command("pause")

    main = cluster.api.project()
    main.sql(f"CREATE TABLE t AS SELECT '{value}' AS v, '{value}' AS secret")
    for command in (["masking", "set", "t.v=keep", "t.secret=null"], ["branch", "create", "masked", "--anonymized"],
                    ["project", "upgrade", main.project_id, "--to", "18"]):
        cluster.helium(*command, env={"HELIUM_PROJECT": main.project_id}, timeout=600)
    assert main.sql("SELECT v FROM t WHERE version() LIKE 'PostgreSQL 18%'") == value
    return [each.project_id for each in (physical, logical, main)]


def tour(cluster, value):
    """Passes the value through each feature that writes to the object store."""
    main = cluster.api.project(name=value)

    def helium(*arguments):
        return cluster.helium(*arguments, env={"HELIUM_PROJECT": main.project_id}, timeout=600)

    main.sql(f"CREATE TABLE t AS SELECT g AS id, '{value}' AS v FROM generate_series(1, 150000) g; ALTER TABLE t ADD PRIMARY KEY (id)")
    helium("role", "create", value)
    helium("snapshot", "create", value)
    helium("api-key", "create", value)
    helium("webhook", "create", f"https://example.invalid/{value}", "--event", "merge_request.*")
    cluster.api("POST", main.project + "/saved_queries", {"saved_query": {"name": "query", "sql": f"SELECT '{value}'"}})
    child = main.child(name="child")
    child.sql(f"INSERT INTO t VALUES (0, '{value}')")
    helium("diff", "main", "child")
    helium("merge", "child", "--into", "main", "--yes")
    helium("branch", "create", "empty", "--schema-only")
    helium("tenant", "compact", "--images")
    helium("timeline", "export", "--branch-name", "main", "--to", "exported")
    helium("timeline", "import", "--branch-name", "imported", "--from", "exported")
    helium("timeline", "promote", "child")
    helium("project", "split", main.project_id, "--shards", "2")
    for name, branch in (("main", main), ("child", child)):
        cluster.api("POST", branch.endpoint + "/suspend")
        helium("timeline", "evict", name)
        assert branch.sql(f"SELECT count(*) FROM t WHERE v = '{value}'") == 150001
    assert "problems: 0" in helium("admin", "fsck")
    helium("cluster", "scrub")
    helium("cluster", "drill")
    wait_until(lambda: any(value in helium("store", "get", name) for name in helium("store", "list", "audit/").split()), 90, "the audit log", 2)
    cluster.stop()


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--store-encryption", "off"]], ids=["default", "plain"])
def test_a_planted_value_never_reaches_the_bucket(make_cluster_of, temp_dir, monkeypatch, servers, options):  # noqa: F811
    if not (PG_DISTRIB_DIR / "v18").exists():
        pytest.skip("no PostgreSQL 18: see scripts/pg_versions")
    monkeypatch.delenv("HELIUM_STORE_ENCRYPTION")
    value = "v" + secrets.token_hex(12)
    with S3Server() as bucket:
        bucket.objects = RecordingObjects()
        cluster = make_cluster_of(ControlPlaneCluster, init_options=[*s3_options(bucket, temp_dir), "--pg-distrib-dir", str(PG_DISTRIB_DIR), *options])
        projects = tour_of_copies(cluster, servers.primary(wal_level="logical"), value)
        tour(cluster, value)
    versions = [each for each in bucket.objects.versions if not each[0].startswith(".probe-")]
    if not options:
        assert kinds_with(value, versions) == set()
        versions = encryption.decrypt_store(dict(versions), cluster.helium("cluster", "key")).items()
    assert kinds_with(value, versions) == {"wal", "tenants", "audit"}
    for project in projects:
        assert kinds_with(value, [each for each in versions if project in each[0]])


@pytest.mark.long
def test_a_changed_cut_swapped_or_plain_object_is_detected_and_repaired(encrypted):
    cluster, other = encrypted, encrypted.project("other")
    cluster.stop()
    objects = cluster.objects()
    plain = encryption.decrypt_store(objects, cluster.key_file.read_text())
    for pattern in ("wal/{}/.*/tail/", "tenants/{}/layers/", "tenants/{}/index/", "claims/{}/", "control/", "markers/"):
        name = max(each for each in objects if re.match(pattern.format(cluster.main.project_id), each))
        similar = min(each for each in objects if re.match(pattern.format(other.project_id), each))
        stored = objects[name]
        cut = stored[:len(stored) // encryption.FRAME_BYTES * encryption.FRAME_BYTES]
        for forged in (stored[:50] + bytes([stored[50] ^ 1]) + stored[51:], stored[:-1], cut, objects[similar], plain[name]):
            (cluster.store / name).write_bytes(forged)
            assert not cluster.can_restore("cluster.key"), name
        (cluster.store / name).write_bytes(stored)
    assert cluster.can_restore("cluster.key")

    (cluster.store / name).unlink()  # This is how an operator repairs the marker.
    cluster.start()
    wait_until((cluster.store / name).exists, 60, "the upload of the marker")
    name = max(cluster.objects(f"tenants/{other.project_id}/layers/"))
    (cluster.store / name).write_bytes(objects[name][:-16] + bytes(16))
    assert f"repaired: {name}" in cluster.helium("cluster", "scrub")


@pytest.mark.long
def test_a_wrong_or_missing_key_removes_nothing(encrypted):
    cluster, other = encrypted, encrypted.project("other")
    cluster.stop()
    before = cluster.objects()
    (cluster.dir / "wrong.key").write_text(cluster.key_file.read_text().strip()[:-8] + "0" * 8)
    elsewhere = {"env": {"HELIUM_REPO_DIR": "elsewhere"}, "check": False}
    assert "the cluster key does not decrypt" in cluster.run(*cluster.restore[:-1], "wrong.key", **elsewhere).stderr
    assert "already has a cluster" in cluster.run("init", *cluster.restore[2:4], **elsewhere).stderr
    check = [cluster.bin / "pageserver", "--check-backup", other.project_id, *cluster.restore[2:4]]
    assert b"is encrypted" in subprocess.run(check, capture_output=True).stderr
    subprocess.run([*check, "--store-key-file", cluster.key_file], check=True)
    moved = (cluster.store / "keys").rename(cluster.dir / "moved")
    assert "is missing from" in cluster.run(*cluster.restore, **elsewhere).stderr
    moved.rename(cluster.store / "keys")
    assert cluster.objects() == before

    # The daemons wait for a project's key, and the start repairs their own key file.
    cluster.expect_log("encryption key")
    keys = cluster.store / "keys" / other.project_id
    keys.rename(moved)
    (cluster.repo / "keys/cluster_store.key").write_text("damaged")
    shutil.rmtree(cluster.repo / "pageserver_1/tenants")
    cluster.start()
    assert cluster.main.sql("SELECT count(*) FROM t") == 1000
    assert "is missing from" in cluster.run("cluster", "scrub", check=False).stdout
    assert "is missing from" in cluster.run("cluster", "rotate-key", check=False).stderr
    (cluster.dir / "new.key").write_text(cluster.helium("cluster", "key", "--new"))
    assert f"keys/{other.project_id}" in cluster.run("cluster", "rotate-key", "--finish", "new.key", check=False).stderr
    data = (f"wal/{other.project_id}", f"tenants/{other.project_id}")
    assert cluster.objects(data) == {name: stored for name, stored in before.items() if name.startswith(data)}
    moved.rename(keys)
    wait_until(lambda: cluster.run("tenant", "config", "--project", "other", check=False).returncode == 0, 90, "the attach", 1)
    assert other.sql("SELECT count(*) FROM t") == 1000

    cluster.stop()
    keys.rename(moved)
    before = cluster.objects(data)
    assert "its encryption key" in cluster.run(*cluster.restore, "--accept-loss", **elsewhere).stderr
    assert outcomes(cluster.lose_and_restore("--skip-damaged"))["main"][1].startswith("NOT RESTORED: its encryption key")
    assert cluster.objects(data) == before
    moved.rename(keys)
    cluster.lose_and_restore()
    assert other.sql("SELECT count(*) FROM t") == 1000


@pytest.mark.long
def test_rotations_survive_a_crash_at_each_step(encrypted):
    cluster, tenant = encrypted, encrypted.main.project_id
    cluster.main.sql("CREATE TABLE steps (step int)")
    for step in itertools.count(1):
        def crashes(*command, keys=("cluster.key",)):
            has_crashed = cluster.crashes_during(*command, command_dies_at_step=step)
            assert any(map(cluster.can_restore, keys)), (command, step)
            cluster.helium("control", "start")
            assert cluster.keys()["cluster_key_is_rotating"] or len({name[-16:] for name in cluster.objects("keys/") if "oldest" not in name}) == 1
            cluster.main.sql(f"INSERT INTO steps VALUES ({step})")
            cluster.helium("tenant", "compact", "--project", tenant)
            cluster.helium(*command)
            return has_crashed

        has_crashed = crashes("cluster", "rotate-key")
        cluster.key_file.rename(cluster.dir / "old.key")
        cluster.key_file.write_text(cluster.helium("cluster", "key", "--new"))
        has_crashed |= crashes("cluster", "rotate-key", "--finish", "cluster.key", keys=("old.key", "cluster.key"))
        assert not cluster.can_restore("old.key")
        has_crashed |= crashes("store", "rotate-key", "--rewrite")
        cluster.age_newest_key(tenant)
        assert "no older key is in use" in cluster.helium("store", "rewrite")
        if not has_crashed:
            break
    assert step > 8
    cluster.lose_and_restore()
    assert cluster.main.sql("SELECT count(*) FROM steps") == 3 * step


@pytest.mark.long
def test_a_purge_erases_the_key_and_the_uploaded_states(encrypted):
    cluster, purged, value = encrypted, encrypted.project("purged"), secrets.token_hex(12)
    cluster.api("POST", purged.project + "/saved_queries", {"saved_query": {"name": "query", "sql": f"SELECT '{value}'"}})
    wait_for_state_upload(cluster)
    assert value in cluster.uploaded_states()
    name, stored = max(cluster.objects(f"wal/{purged.project_id}").items())

    cluster.helium("control", "stop")
    cluster.start_control_to_crash(control_dies_at="after erase")
    control = cluster.pid("control")
    cluster.run("tenant", "delete", purged.project_id, "--yes", check=False)
    wait_until(lambda: not pid_alive(control), 60, "the crash")
    cluster.helium("control", "start")
    wait_until(lambda: cluster.keys()["pending_erasures"] == 0, 60, "the erasure", 0.5)
    assert {re.sub("[0-9a-f]{8,}", "", each) for each in cluster.objects() if purged.project_id in each} == {"claims//", "keys//erased-"}
    states = cluster.uploaded_states()
    assert value not in states and "shop" in states
    assert cluster.state_sql("SELECT 1 FROM documents WHERE kind = 'audit' AND body LIKE '%erase project keys%'")
    assert "destroy the old key" in cluster.helium("store", "keys")

    cluster.lose_and_restore()
    (cluster.store / name).parent.mkdir(parents=True)
    (cluster.store / name).write_bytes(stored)
    assert "was erased" in cluster.expect_error("store", "get", name)
