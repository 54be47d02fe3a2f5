"""Goal: a user gets from a production URL to branches and to a cutover, and production is never harmed.
Method: the commands of docs/guides/follow-production.md against stock servers."""

import concurrent.futures
import json
import os
import signal
import subprocess

import psycopg
import pytest

from harness import failpoints, openapi
from harness.cluster import freeze, pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import lose_machine, restore_command, wait_for_state_upload
from harness.sources import SOURCE_PASSWORD, Followed, contents
from harness.stock_standby import AS_USER


def test_a_source_is_checked_followed_branched_and_cut_over(own_api, servers):
    cluster, source = own_api.cluster, servers.primary()
    source.sql("ALTER ROLE follower NOREPLICATION; CREATE ROLE app LOGIN PASSWORD 'of production';"
               "CREATE TABLE t WITH (fillfactor = 10) AS SELECT n FROM generate_series(1, 20000) n; ALTER TABLE t OWNER TO app")
    source.configure(max_slot_wal_keep_size=-1)
    assert "verifies TLS by default" in cluster.expect_error("source", "check", source.url().partition("?")[0])
    assert "passfile" in cluster.expect_error("source", "check", source.url() + "&passfile=/etc/shadow")
    refused = cluster.run("source", "check", source.url(), "--mode", "physical", "--json", check=False)
    fixes = {each["id"]: each["fix"] for each in json.loads(refused.stdout)["problems"] if each["level"] != "note"}
    assert refused.returncode == 1 and set(fixes) == {"replication_right", "unlimited_slot"} and source.slots() == []
    for statement in "".join(fixes.values()).split(";")[:-1]:
        source.sql(statement)

    main = Followed(own_api, json.loads(cluster.helium("source", "add", source.url(), "--project", "shop", "--json")))
    assert "helium source status --project shop" in cluster.expect_error("source", "add", source.url(), "--project", "shop")
    assert main.get()["protected"] and own_api("GET", main.project + "/endpoints")["endpoints"] == []
    assert "read-only" in own_api.send("POST", main.project + "/endpoints", {"endpoint": {"branch_id": main.id, "type": "read_write"}})[1]["message"]
    source.sql("DELETE FROM t WHERE n > 10")
    before = source.value("SELECT now()").isoformat()
    os.kill(main.follower_pid(), signal.SIGKILL)
    source.sql("DELETE FROM t WHERE n > 5")
    main.catch_up(source)
    assert main.value("SELECT count(*) FROM t", parent_timestamp=before) == 10
    assert "following" in main.command("status") and main.findings() == set()
    openapi.validate("GET", main.project + "/source", 200, {"source": main.status()}, closed=True)

    assert "shut down cleanly" in own_api.send("POST", main.project + "/source/cutover", {})[1]["message"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        cutover = pool.submit(main.command, "cutover")
        source.sql("INSERT INTO t VALUES (100)")
        source.stop()
        assert "now accepts writes" in cutover.result()
    with connect_after_cutover(main, "app", "of production") as session:
        session.execute("INSERT INTO t VALUES (1000)")
        assert session.execute("SELECT sum(n) FROM t").fetchone() == (1115,)
    assert subprocess.run(["grep", "-rlD", "skip", SOURCE_PASSWORD, cluster.repo], capture_output=True).stdout == b""


def connect_after_cutover(main, user, password):
    [endpoint] = main.api("GET", main.path + "/endpoints")["endpoints"]
    host, port = endpoint["host"].split(":")
    return psycopg.connect(host=host, hostaddr="127.0.0.1", port=port, user=user, password=password, dbname="postgres",
                           sslmode="require", autocommit=True)


@pytest.mark.long
@pytest.mark.parametrize("step", ["before put_endpoint", "after put_endpoint", "after start"])
def test_a_cutover_survives_a_crash_and_reports_a_restarted_source(own_api, servers, step):
    cluster, source = own_api.cluster, servers.primary()
    source.sql("CREATE ROLE app LOGIN PASSWORD 'secret' IN ROLE pg_read_all_data; CREATE TABLE t (n int)")
    main = Followed.add(own_api, source.url())
    path = main.project + "/source/cutover"
    source.stop()
    main.wait_for(lambda status: status["is_shut_down"], "the shutdown")
    # The branch ends with a shutdown checkpoint, but the source has run again and crashed.
    main.command("pause")
    source.start().sql("INSERT INTO t VALUES (1)")
    source.stop("immediate")
    assert "shut down cleanly" in own_api.send("POST", path, {})[1]["message"]
    source.start()
    main.command("resume")
    main.catch_up(source)
    source.stop("immediate")
    main.wait_for(lambda status: "refused" in status["error"], "the loss of the source")
    assert "shut down cleanly" in own_api.send("POST", path, {})[1]["message"]
    assert "could not check the source again" in main.command("cutover", "--rehearse")

    source.start().sql("INSERT INTO t VALUES (2)")
    main.catch_up(source)
    source.stop()
    cluster.helium("control", "stop")
    cluster.helium("control", "start", env=failpoints.env(control_dies_at=step))
    cluster.hold_down("control")
    main.wait_for(lambda status: status["is_shut_down"], "the shutdown")
    control = cluster.pid("control")
    try:
        own_api("POST", path, {})
    except OSError:
        wait_until(lambda: not pid_alive(control))
    assert not pid_alive(control)
    cluster.helium("control", "start")
    own_api.finish(own_api("GET", main.project + "/operations"))
    with connect_after_cutover(main, "app", "secret") as session:
        assert session.execute("SELECT sum(n) FROM t").fetchone() == (3,)
    assert main.findings() == set()
    rules = source.data / "pg_hba.conf"
    original_rules = rules.read_text()
    rules.write_text("host all follower all reject\n" + original_rules)
    source.start()
    wait_until(lambda: main.findings() == {"source_notice"}, 60, "the finding about the refused login", 1)
    rules.write_text(original_rules)
    source.sql("SELECT pg_reload_conf()")
    wait_until(lambda: main.findings() == {"source_after_cutover"}, 60, "the finding", 1)
    assert source.slots() == [] and not list(cluster.repo.glob("endpoints/follower-*"))
    main.command("remove")
    assert main.findings() == set()


@pytest.mark.long
def test_no_failure_of_helium_blocks_the_commits_or_the_shutdown_of_the_source(own_api, servers):
    cluster, source = own_api.cluster, servers.primary(wal_sender_timeout=0)
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    source.sql("CREATE TABLE t (n int)")
    main = Followed.add(own_api, source.url())

    def write_and_restart(mode="fast"):
        source.sql("INSERT INTO t SELECT generate_series(1, 100000)")
        source.stop(mode)  # It fails if the server keeps waiting for the follower.
        source.start()

    write_and_restart("smart")
    for find_pids in (lambda: [cluster.pid("node"), main.follower_pid()], lambda: [cluster.pid(each) for each in ("node", "sk1")]):
        main.catch_up(source)
        pids = find_pids()
        for pid in pids:
            freeze(pid)
        write_and_restart()
        for pid in reversed(pids):
            os.kill(pid, signal.SIGCONT)
    main.catch_up(source)
    cluster.stop()
    assert source.sql("SELECT pid FROM pg_stat_replication") == []
    write_and_restart()
    cluster.start()
    main.catch_up(source)

    source.configure(synchronous_standby_names="*")
    main.wait_for(lambda status: "synchronous_standby_names" in status["error"], "the refusal to be a synchronous standby")
    wait_until(lambda: "source_stopped" in main.findings(), 60, "the finding", 2)
    main.command("resume", "--accept", "synchronous_standby")
    source.sql("INSERT INTO t VALUES (0)")
    source.stop("immediate")  # The commit has waited for Helium.
    assert main.value("SELECT count(*) FROM t") == 400_001


@pytest.mark.long
def test_a_lost_slot_is_created_again_or_leads_to_a_new_copy(own_api, servers):
    source = servers.primary()
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main = Followed.add(own_api, source.url())
    main.command("pause")
    assert main.findings() == {"source_notice"}
    wait_until(lambda: source.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active"))
    source.sql("INSERT INTO t VALUES (2)")
    main.command("resume")
    main.catch_up(source)
    assert list(main.branches()) == ["main"] and len(source.slots()) == 1
    child = main.child()

    def lose_wal(number):
        main.command("pause")
        source.sql(f"INSERT INTO t VALUES ({number})")
        time = source.value("SELECT now()").isoformat()
        source.sql("SELECT pg_sleep(1)")  # A checkpoint has only whole seconds.
        source.remove_wal()
        main.command("resume")
        return time

    in_gap = lose_wal(4)
    main.catch_up(source)
    wait_until(lambda: main.get().get("last_reset_at"), 60, "the swap")
    old = main.branches()["main_old_1"]
    assert main.value("SELECT sum(n) FROM t") == 7 and main.value("SELECT sum(n) FROM t", parent_id=old) == 3
    assert child.sql("SELECT sum(n) FROM t") == 3
    for parent in (main.id, old):
        assert own_api.send("POST", main.project + "/branches", main.branch_request(parent_id=parent, parent_timestamp=in_gap))[0] in (400, 422)

    lose_wal(8)
    main.wait_for(lambda status: status["state"] == "needs_copy", "the limit of one automatic copy a day")
    wait_until(lambda: "source_stopped" in main.findings(), 60, "the finding", 1)
    main.command("resume", "--copy", "--max-rate", "4MB")
    main.wait_for(lambda status: status["state"] == "copying" and status["copied_bytes"], "the copy")
    own_api("DELETE", child.path + "?hard_delete=true")
    assert main.status()["state"] == "copying"
    main.catch_up(source)
    assert main.value("SELECT sum(n) FROM t") == 15


@pytest.mark.long
def test_the_slot_is_dropped_after_a_removal_a_deletion_and_a_failed_copy(own_api, servers):
    source = servers.primary()
    main = Followed.add(own_api, source.url())
    assert "dropped its slot" in main.command("remove") and source.slots() == [] and main.value("SELECT 1") == 1

    main = Followed.add(own_api, source.url(), wait=False, copy_bytes_per_second=1 << 20)
    main.wait_for(lambda status: status["copied_bytes"], "the copy")
    assert own_api.send("POST", main.project + "/branches", main.branch_request())[0] == 423
    os.kill(main.follower_pid(), signal.SIGKILL)
    own_api.finish(main.added, "failed")
    assert "follower was restarted" in own_api.operation(main.added["operations"][0])["error"]
    wait_until(lambda: source.slots() == [], 60, "the slot to be dropped")

    main = Followed.add(own_api, source.url())
    source.stop()
    own_api("PATCH", main.path, {"branch": {"protected": False}})
    own_api("DELETE", main.project)
    wait_until(lambda: main.findings() == {"source_slot_left"}, 60, "the finding", 1)
    source.start()
    wait_until(lambda: source.slots() == [] and main.findings() == set(), 60, "the slot to be dropped", 1)


@pytest.mark.long
def test_a_drill_and_a_restored_cluster_leave_the_slot_alone(make_cluster_of, temp_dir, servers):
    store = ["--object-store", str(temp_dir / "store")]
    own_api = make_cluster_of(ControlPlaneCluster, init_options=store).api
    cluster, source = own_api.cluster, servers.primary()
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main = Followed.add(own_api, source.url())
    wait_for_state_upload(cluster)
    cluster.helium("cluster", "drill")
    assert "is active for PID" not in source.log.read_text()
    restore = restore_command(cluster, store)
    lose_machine(cluster)
    source.sql("INSERT INTO t VALUES (2)")
    cluster.helium(*restore, "--accept-loss")
    cluster.start()
    assert main.status()["state"] == "paused" and source.sql("SELECT pid FROM pg_stat_replication") == []
    main.command("resume")
    main.catch_up(source)
    with main.opened() as connect:
        assert contents(connect) == contents(source.connect)


@pytest.mark.long
def test_the_certificate_and_the_name_of_the_source_are_verified(own_api, servers):
    cluster, source = own_api.cluster, servers.primary()
    subprocess.run([*AS_USER, "openssl", "req", "-x509", "-nodes", "-subj", "/CN=localhost", "-keyout", "server.key", "-out", "server.crt"],
                   cwd=source.data, check=True, capture_output=True)
    source.configure(ssl="on")
    url, authority = source.url().partition("?")[0], ("--ca-file", str(source.data / "server.crt"))
    assert "certificate verify failed" in cluster.expect_error("source", "check", url.replace("127.0.0.1", "localhost"))
    assert "does not match" in cluster.expect_error("source", "check", url, *authority)
    cluster.helium("source", "add", url.replace("127.0.0.1", "localhost"), *authority, "--project", "shop")
    assert source.sql("SELECT ssl FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)") == [(True,)]
