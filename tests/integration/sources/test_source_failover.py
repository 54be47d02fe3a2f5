"""Goal: a followed branch has one history of its source, without gaps or duplicates, whatever happens on either side.
Method: crashes, promotions and snapshots of stock servers, and a pair under Debian's Patroni."""

import json
import os
import random
import shutil
import signal
import subprocess
import time

import pytest

from harness.cluster import PG_BIN, freeze, pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.sources import SOURCE_PASSWORD, Followed, check_integrity, contents
from harness.stock_standby import AS_USER

pytestmark = pytest.mark.long


def check_equal(main, primary):
    main.catch_up(primary)
    with main.opened() as connect:
        assert contents(connect) == contents(primary.connect)
        with connect("postgres") as session:
            check_integrity(session)


def test_crashes_inside_records_leave_no_gap_and_no_duplicate(own_api, servers, temp_dir):
    cluster, source = own_api.cluster, servers.primary(wal_buffers="64kB")
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    source.pgbench_init()
    (temp_dir / "long.sql").write_text("SELECT pg_logical_emit_message(false, 'long', repeat('x', 700000));")
    main = Followed.add(own_api, source.url(), wait=False, copy_bytes_per_second=10 << 20)
    main.wait_for(lambda status: status["copied_bytes"], "the copy")
    cluster.restart("control")
    own_api.finish(main.added)
    for victim in random.sample(["follower", "sk1", "sk1", "pageserver", "control", "source"] * 2, 12):
        load = source.start_pgbench(600, 2, "-R", "60", "-b", "tpcb-like@5", "-f", temp_dir / "long.sql")
        main.catch_up(source)
        time.sleep(random.uniform(0, 0.5))
        if victim == "follower":
            os.kill(main.follower_pid(), signal.SIGKILL)
        elif victim == "source":
            source.stop("immediate")
            source.start()
        else:
            cluster.restart(victim)
        load.stop()

    # The source sends the first part of a record, and loses the rest.
    main.catch_up(source)
    freeze(source.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"))
    source.sql("SELECT pg_switch_wal(), pg_logical_emit_message(false, 'long', repeat('x', 17000000))")
    source.stop("immediate")
    source.start()
    check_equal(main, source)
    assert list(main.branches()) == ["main"]


def test_a_replaced_follower_cannot_write(own_api, servers):
    cluster, source = own_api.cluster, servers.primary()
    main = Followed.add(own_api, source.url())
    old = main.follower_pid()
    freeze(old)
    for name in ("compute_ctl.pid", "compute_ctl.lock", "sock/http.sock"):  # as if it ran on a machine that is cut off
        os.unlink(f"/proc/{old}/cwd/{name}")
    try:
        source.sql("CREATE TABLE t AS SELECT 1 AS n")
        main.catch_up(source)
    finally:
        os.kill(old, signal.SIGCONT)
    source.sql("INSERT INTO t VALUES (2)")
    wait_until(lambda: not pid_alive(old), 60, "the old follower to exit")
    check_equal(main, source)
    assert len(list(cluster.repo.glob("endpoints/follower-*"))) == 1


def test_the_promotion_of_a_lagging_standby_forks_the_branch(own_api, servers):
    first = servers.primary(wal_log_hints="on", wal_keep_size="256MB")
    first.sql("CREATE TABLE t AS SELECT 1 AS n")
    second = servers.standby(first)
    main = Followed.add(own_api, first.url(second))
    first.sql("INSERT INTO t VALUES (2)")
    second.wait_for_replay(first)
    second.stop()
    first.sql("INSERT INTO t VALUES (4)")
    main.catch_up(first)
    child = main.child()
    first.stop()
    second.start().sql("SELECT pg_promote()")
    second.sql("INSERT INTO t VALUES (8)")
    wait_until(lambda: main.get().get("last_reset_at"), 60, "the fork")
    check_equal(main, second)
    assert child.sql("SELECT sum(n) FROM t") == main.value("SELECT sum(n) FROM t", parent_id=main.branches()["main_old_1"]) == 7

    first.start()  # The former primary does not know that it was replaced.
    os.kill(main.follower_pid(), signal.SIGKILL)
    main.wait_for(lambda status: "missed a failover" in status["error"], "the refusal of the former primary")
    first.stop()
    second.sql("CHECKPOINT")
    first.run("pg_rewind", "-D", first.data, "--source-server", second.dsn(), "-R", "--no-sync")
    first.start().wait_for_replay(second)
    second.stop()
    first.sql("SELECT pg_promote()")
    first.sql("INSERT INTO t VALUES (16)")
    check_equal(main, first)
    assert "main_old_2" not in main.branches()


def test_a_restored_snapshot_or_another_server_stops_the_follower(own_api, servers):
    source = servers.primary(wal_keep_size="256MB")
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main = Followed.add(own_api, source.url())
    source.stop()
    restored = servers.snapshot(source)
    source.start().sql("INSERT INTO t VALUES (2)")
    main.catch_up(source)
    source.stop("immediate")
    restored.pg_port = source.pg_port
    restored.start()
    main.wait_for(lambda status: "already has it" in status["error"], "the wait for a server that is behind")
    restored.sql("INSERT INTO t VALUES (4)")  # Its records have the same positions as the lost ones.
    restored.sql("SELECT pg_logical_emit_message(true, 'test', '')")
    restored.sql("CREATE TABLE later AS SELECT generate_series(1, 5000)")
    main.wait_for(lambda status: "other WAL" in status["error"], "the detection of the other history")
    restored.stop()

    source.start().stop()
    source.run("pg_checksums", "-D", source.data, "--enable", "--no-sync")
    source.start()
    main.wait_for(lambda status: "data_checksums" in status["error"], "the detection of the checksums")
    source.stop()

    other = servers.primary(initdb=["-k"])
    other.sql("CREATE TABLE t AS SELECT 100 AS n")
    other.stop()
    other.pg_port = source.pg_port
    other.start()
    main.wait_for(lambda status: "another or an upgraded cluster" in status["error"], "the detection of the other cluster")
    assert main.value("SELECT sum(n) FROM t") == 3 and other.slots() == []
    main.command("resume", "--copy")
    check_equal(main, other)


@pytest.mark.skipif(not shutil.which("patroni"), reason="needs Patroni: run 'scripts/deps clients'")
def test_a_patroni_pair_is_followed_through_a_switchover_and_a_crash(own_api, servers, temp_dir):
    a, b = servers.unstarted(15), servers.unstarted(15)
    etcd, peer = (f"127.0.0.1:{a.pg_port + offset}" for offset in (20, 21))

    def start(name, *command):
        with open(temp_dir / f"{name}.out", "a") as log:
            process = subprocess.Popen([*AS_USER, *command], cwd=temp_dir, stdout=log, stderr=log, start_new_session=True, env={"PATH": os.environ["PATH"]})
        servers.stack.callback(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL))
        return process

    def start_patroni(server):
        sql, api = f"127.0.0.1:{server.pg_port}", f"127.0.0.1:{server.pg_port + 10}"
        (temp_dir / f"{server.name}.yml").write_text(json.dumps({
            "scope": "shop", "name": server.name, "restapi": {"listen": api, "connect_address": api}, "etcd3": {"host": etcd},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5, "postgresql": {"parameters": {"max_slot_wal_keep_size": "1GB"}}},
                          "pg_hba": ["host all,replication all all trust"]},
            "postgresql": {"listen": sql, "connect_address": sql, "bin_dir": str(PG_BIN), "data_dir": str(server.data), "pgpass": f"{server.data}.pass",
                           "basebackup": {"checkpoint": "fast"},
                           "parameters": {"unix_socket_directories": str(temp_dir)},
                           "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "follower", "password": SOURCE_PASSWORD}}}}))
        process = start(server.name, "patroni", f"{server.name}.yml")
        server.wait_for_sql(120)
        return process

    def check_primary(server):
        wait_until(lambda: not server.value("SELECT pg_is_in_recovery()"), 120, "the promotion")
        server.pgbench(1, 2, "-R", "100")
        check_equal(main, server)

    start("etcd", "etcd", "--listen-client-urls", f"http://{etcd}", "--advertise-client-urls", f"http://{etcd}", "--listen-peer-urls", f"http://{peer}")
    start_patroni(a)
    a.pgbench_init()
    second = start_patroni(b)
    main = Followed.add(own_api, a.url(b))
    load = a.start_pgbench(600, 2, "-R", "50")
    switchover = ["patronictl", "-c", temp_dir / f"{a.name}.yml", "switchover", "--candidate", b.name, "--force"]
    wait_until(lambda: b"Successfully" in subprocess.run(switchover, capture_output=True).stdout or not b.value("SELECT pg_is_in_recovery()"),
               120, "the switchover", 2)
    load.wait_after_server_loss()
    check_primary(b)
    a.wait_for_sql()
    load = b.start_pgbench(600, 2, "-R", "50")
    a.wait_for_replay(b)
    os.killpg(second.pid, signal.SIGKILL)
    b.stop("immediate")
    load.wait_after_server_loss()
    check_primary(a)
    assert [each["action"] for each in own_api("GET", main.project + "/operations")["operations"]].count("import_data") == 1


def test_a_cutover_needs_proof_that_no_host_is_a_primary(own_api, servers):
    first = servers.primary(wal_keep_size="256MB")
    second = servers.standby(first)
    main = Followed.add(own_api, second.url())
    assert "the source is a standby" in own_api.cluster.run("source", "cutover", "--project", main.project_id, check=False).stderr
    main.command("resume", "--url", first.url(second))
    wait_until(lambda: second.slots() == [] and first.slots() == [main.status()["slot"]], 60, "the slot to move")
    main.catch_up(first)
    first.stop()
    main.wait_for(lambda status: status["is_shut_down"], "the shutdown")
    (second.data / "pg_hba.conf").write_text("host all postgres all trust\n")
    second.sql("SELECT pg_reload_conf(), pg_promote()")
    main.wait_for(lambda status: not status["is_shut_down"], "the doubt about the second host")
    assert "shut down cleanly" in own_api.send("POST", main.project + "/source/cutover", {})[1]["message"]


def test_the_slot_on_a_standby_does_not_hold_old_wal(own_api, servers):
    first = servers.primary()
    second = servers.standby(first)
    main = Followed.add(own_api, first.url(second))
    second.sql(f"SELECT pg_create_physical_replication_slot('{main.status()['slot']}', true)")  # as on a former primary
    first.sql("CREATE TABLE t ()")
    end = first.lsn()
    main.catch_up(first)
    wait_until(lambda: second.value("SELECT restart_lsn >= %s FROM pg_replication_slots", end), 120, "the slot to advance", 1)
