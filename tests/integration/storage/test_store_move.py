"""`helium store move` on one machine."""

import json
import re
import shutil
import signal
import subprocess
import time

import pytest

from harness import failpoints
from harness.cluster import pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import cut_power, lose_machine, restore_command
from harness.s3_fixtures import s3_options, write_keys
from s3_server import S3Server

DAEMONS = "pageserver", "sk1"


def config(cluster):
    return json.loads((cluster.repo / "node_config.json").read_text())


def crash_at(cluster, step, *target):
    """Continues the move, or begins one, until the control plane dies at this step."""
    cluster.run("control", "stop", check=False)
    cluster.run("control", "start", env=failpoints.env(control_dies_at=step), check=False)
    cluster.hold_down("control")
    pid = cluster.pid("control")
    if target:
        cluster.run("store", "move", *target, "--no-wait", check=False)
    wait_until(lambda: not pid_alive(pid), 120, f"the crash {step}")


def test_a_directory_moves_to_an_encrypted_bucket_and_bad_targets_change_nothing(s3_server, make_cluster, temp_dir):
    cluster = make_cluster()
    url, *access = s3_options(s3_server, temp_dir)[1:]
    before, pids = config(cluster), list(map(cluster.pid, DAEMONS))
    (temp_dir / "used").mkdir()
    (temp_dir / "used" / "notes").touch()
    for target, message in (
            (["s3://other", *access], "bucket 'other' does not exist"), ([url], "requires --s3-endpoint"), (["gs://helium"], "s3://"),
            ([url, *access[:3], write_keys(temp_dir / "wrong", s3_server.key_id, "x")], "secret key does not match"),
            ([url, *access[:3], "/missing"], "could not read the S3 keys file"), (["none"], "absolute path"),
            ([f"{cluster.repo}/object_store/wal"], "overlaps"), ([f"{temp_dir}/used"], "not empty"), (["--cancel"], "not moving")):
        assert message in cluster.expect_error("store", "move", *target)
    assert config(cluster) == before and not s3_server.keys()

    (cluster.repo / "config.json").write_text(json.dumps(before | {"object_store": str(temp_dir / "new")}))
    assert "helium store move" in cluster.expect_error("config", "get")
    (cluster.repo / "config.json").unlink()

    assert re.search("and it is encrypted.*The backup is complete", cluster.helium("store", "move", url, *access), re.S)
    assert pids == list(map(cluster.pid, DAEMONS))
    assert {each.name for each in cluster.repo.glob("object_store/[a-z]*")} <= {key.split("/")[1] for key in s3_server.keys()}
    assert not any(b"helium claim" in each.content for each in list(s3_server.objects.values()))
    shutil.rmtree(cluster.repo / "object_store")
    cluster.branch("later")
    cluster.lose_pageserver_disk()
    cluster.helium("fsck")
    assert not (cluster.repo / "object_store").exists()

    assert "plain" in cluster.expect_error("store", "move", str(temp_dir / "new"), "--store-encryption", "off")
    alias = [each.replace("127.0.0.1", "localhost") for each in access]
    assert "not empty" in cluster.expect_error("store", "move", url, *alias)
    with S3Server() as empty:
        assert "helium store move" in cluster.expect_error("config", "set", "s3-endpoint", empty.endpoint)
    cluster.helium("config", "set", "s3-endpoint", alias[1])


@pytest.mark.long
def test_a_move_under_pgbench_that_is_killed_at_each_step_loses_nothing(s3_server, make_cluster, temp_dir):
    source, target = ["--object-store", str(temp_dir / "store")], s3_options(s3_server, temp_dir)
    cluster = make_cluster(init_options=[*source, "--wal-upload-interval", "1", "--initial-shards", "2", "--stripe-blocks", "8"])
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    restore_source, restore_target = restore_command(cluster, source), restore_command(cluster, target)
    main = cluster.endpoint(settings={"shared_buffers": "1MB"})
    main.pgbench_init()
    load = main.start_pgbench(3600, 2, "--rate", "40")

    crash_at(cluster, "during store copy", *target[1:])
    for step in ("before store paused", "after store paused", "before store copying", "after store copying", "before store finishing",
                 "after store finishing", "before store moved", "after store moved"):
        main.sql("SELECT pg_switch_wal()")
        if config(cluster)["store_move"]["phase"] == "copying":
            cluster.checkpoint()
            assert "has not finished" in cluster.expect_error(*restore_target, "--dry-run")
        crash_at(cluster, step)
        if step == "after store finishing":
            cluster.crash("sk1")
            cluster.crash("pageserver")
    cluster.helium("start")
    assert "has moved" in cluster.expect_error(*restore_source, "--dry-run")
    shutil.rmtree(temp_dir / "store")
    cluster.branch("later")
    load.process.send_signal(signal.SIGALRM)  # This ends pgbench as if its time were over.
    committed = load.finish()
    assert main.check_pgbench_sums() == committed > 0
    assert "damaged objects: 0" in cluster.helium("cluster", "scrub")

    cluster.stop()
    lose_machine(cluster)
    assert re.search(r"\blater\b", cluster.helium(*restore_target, "--accept-loss"))
    cluster.start()
    cluster.run("endpoint", "start", "main", check=False)
    assert main.check_pgbench_sums() == committed
    main.amcheck()


@pytest.mark.long
def test_a_move_survives_a_cancellation_a_failing_target_and_a_power_cut(make_s3_cluster, s3_server, temp_dir):
    cluster = make_s3_cluster()
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    tls = temp_dir / "s3.crt", temp_dir / "s3.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=s3", "-addext", "subjectAltName=IP:127.0.0.1",
                    "-out", tls[0], "-keyout", tls[1]], check=True, capture_output=True)
    tls[0].chmod(0o600)
    with S3Server(tls) as other:
        other.set(key_id="OTHER", secret="another-secret")
        target = [*s3_options(other, temp_dir, "new")[1:], "--s3-ca-file", str(tls[0])]
        cluster.kill("sk1")
        assert "safekeeper 1 does not respond" in cluster.expect_error("store", "move", *target)
        cluster.start_daemon("sk1")

        other.inject("403", "PUT .*/layers/", times=None)
        cluster.helium("store", "move", *target, "--no-wait")
        wait_until(lambda: "will be retried" in cluster.helium("store", "move", "--no-wait"), 60, "the error", 0.3)
        assert "already moving" in cluster.expect_error("store", "move", str(temp_dir / "third"))
        assert "moving" in cluster.expect_error("store", "rotate-key")
        cluster.helium("store", "move", "--cancel")
        cluster.branch("between")
        other.heal()

        s3_server.inject("403", "PUT .*/moved", times=None)
        cluster.helium("store", "move", *target, "--no-wait")
        wait_until(lambda: "paused: it will be retried" in cluster.helium("store", "move", "--no-wait"), 60, "the error", 0.3)
        cluster.helium("store", "move", "--cancel")
        assert not any(key.endswith("/complete") for key in other.keys())
        s3_server.heal()

        crash_at(cluster, "before store finishing", *target)
        main.sql("INSERT INTO t VALUES (2)")
        cut_power(cluster)
        cluster.start()
        assert "s3://helium/new," in cluster.helium("store", "move")
        s3_server.objects.clear()
        cluster.branch("after")
        cluster.helium("store", "move", str(temp_dir / "third"))
    cluster.branch("last")
    cluster.lose_pageserver_disk()
    assert cluster.endpoint("last", "last").value("SELECT sum(x) FROM t") == 3
    cluster.helium("cluster", "drill")


@pytest.mark.long
def test_a_lost_bucket_is_replaced_and_filled_from_the_disks(make_s3_cluster, s3_server, temp_dir):
    cluster = make_s3_cluster(init_options=["--store-encryption", "on"])
    cluster.expect_log(*STORAGE_UNAVAILABLE, "does not exist", "ownership claim")
    cluster.endpoint().sql("CREATE TABLE t AS SELECT 1 AS x")
    replace = "store", "move", str(temp_dir / "new"), "--old-store-is-lost"
    assert "still responds" in cluster.expect_error(*replace)
    s3_server.set(bucket="another")
    cluster.helium(*replace)
    cluster.helium("restart")
    cluster.helium("tenant", "attach")
    wait_until(lambda: cluster.run("cluster", "scrub", check=False).returncode == 0, 60, "a complete store", 2)


@pytest.mark.long
def test_a_restore_refuses_the_plain_store_from_before_a_conversion(make_cluster, temp_dir, monkeypatch):
    monkeypatch.delenv("HELIUM_STORE_ENCRYPTION")
    cluster = make_cluster(init_options=["--object-store", str(temp_dir / "plain"), "--store-encryption", "off"])
    plain, new = (restore_command(cluster, ["--object-store", str(temp_dir / name)]) for name in ("plain", "new"))
    cluster.helium("store", "move", str(temp_dir / "new"), "--store-encryption", "on")
    cluster.stop()
    shutil.rmtree(temp_dir / "plain/moves")
    for command in ([*plain, "--dry-run"], [*plain, "--accept-loss"], ["store", "list", *plain[2:]]):
        assert "is not encrypted" in cluster.expect_error(*command)
    assert "store is not encrypted" in cluster.helium(*plain, "--dry-run", "--store-encryption", "off")
    assert "store is encrypted" in cluster.helium(*new, "--dry-run")

    # A state from after the conversion is refused in a plain store, whatever the option is.
    for name in cluster.helium("store", "list", "control/").split():
        (temp_dir / "plain" / name).write_bytes(subprocess.check_output([cluster.bin / "helium", "store", "get", name, *new[2:]], cwd="/"))
    assert "was encrypted, but" in cluster.run(*plain, "--dry-run", "--store-encryption", "off", check=False).stderr


@pytest.mark.long
def test_the_status_shows_a_move_that_is_stuck(make_cluster, temp_dir):
    cluster, target = make_cluster(), str(temp_dir / "new")
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    crash_at(cluster, "before store paused", target)
    assert f"store    moving to {target}" in cluster.helium("status")
    crash_at(cluster, "after store paused")
    assert "UPLOADS ARE PAUSED" in cluster.helium("status")
    cluster.helium("start")
    cluster.helium("store", "move")
    assert json.loads(cluster.helium("status", "--json"))["store_move"] is None


@pytest.mark.long
def test_a_move_reports_a_backup_that_cannot_be_restored(make_cluster, temp_dir):
    cluster = make_cluster()
    cluster.helium("tenant", "detach")  # No disk can repair the store now.
    next(each for each in cluster.repo.glob("object_store/tenants/**/layers/**/*") if each.is_file()).unlink()
    moved = cluster.run("store", "move", str(temp_dir / "new"), check=False)
    assert moved.returncode == 1 and "damaged: tenants/" in moved.stdout and "Do not delete" in moved.stderr
    cluster.destroy()


@pytest.mark.long
def test_a_move_does_not_switch_to_a_store_that_has_lost_a_key(make_cluster, temp_dir):
    cluster, target = make_cluster(), temp_dir / "new"
    crash_at(cluster, "before store paused", str(target), "--store-encryption", "on")
    [tenant] = (target / "tenants").iterdir()
    shutil.rmtree(target / "keys" / tenant.name)
    cluster.helium("start")
    wait_until(lambda: "cannot be read" in cluster.helium("store", "move", "--no-wait"), 60, "the error", 0.3)
    cluster.helium("store", "move", "--cancel")
    shutil.rmtree(target)
    assert "The backup is complete" in cluster.helium("store", "move", str(target), "--store-encryption", "on")


@pytest.mark.long
def test_a_crash_during_the_pause_needs_no_operator(make_cluster, temp_dir):
    cluster = make_cluster()
    cluster.helium("start")  # Unlike the fixture, this starts helium_node.
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    with S3Server() as target:
        target.inject("stall", "PUT .*/complete", times=None)
        cluster.helium("store", "move", *s3_options(target, temp_dir)[1:], "--no-wait")
        wait_until(lambda: target.injected, 120, "the last phase of the move")
        cluster.crash("control")
        target.heal()
        wait_until(lambda: "store_move" not in config(cluster), 120, "the end of the move")
        cluster.branch("later")
        cluster.destroy()


@pytest.mark.long
def test_a_slow_target_ends_the_pause_and_a_rotated_key_refuses_the_partial_copy(s3_server, make_cluster, temp_dir, monkeypatch):
    cluster, target = make_cluster(), s3_options(s3_server, temp_dir)[1:]
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    serve = s3_server.RequestHandlerClass.handle_s3_request

    def serve_slowly_in_pause(*arguments):
        if config(cluster).get("store_move", {}).get("phase") == "paused":
            time.sleep(8)  # No single request times out.
        return serve(*arguments)

    monkeypatch.setattr(s3_server.RequestHandlerClass, "handle_s3_request", serve_slowly_in_pause)
    cluster.helium("store", "move", *target, "--no-wait")
    wait_until(lambda: "took too long" in cluster.helium("store", "move", "--no-wait"), 120, "the timeout", 2)
    wait_until(lambda: config(cluster)["store_move"]["phase"] == "copying", 20, "the end of the pause")
    cluster.helium("store", "move", "--cancel")

    cluster.helium("cluster", "rotate-key")
    (temp_dir / "new.key").write_text(cluster.helium("cluster", "key", "--new"))
    cluster.helium("cluster", "rotate-key", "--finish", str(temp_dir / "new.key"))
    assert "decrypt" in cluster.expect_error("store", "move", *target) and "store_move" not in config(cluster)
