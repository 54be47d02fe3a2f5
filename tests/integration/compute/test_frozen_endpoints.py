"""With compute limits, an idle primary is frozen instead of stopped (docs/protocols/freezing.md)."""

import concurrent.futures
import contextlib
import os
import signal
import subprocess
import time

import psycopg
import pytest

from harness import cgroups, failpoints
from harness.cluster import PG_BIN, PG_DISTRIB_DIR, pid_alive, wait_until
from harness.control_plane import QuorumCluster, as_admin
from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.sandboxes import isolation_options

STORAGE = ["sk1", "sk2", "sk3", "pageserver"]
also_in_a_sandbox = pytest.mark.parametrize("api", ["none", pytest.param("tenants", marks=pytest.mark.long)], indirect=True,
                                            scope="function")


@pytest.fixture
def api(cgroup, make_cluster_of, request):
    """The API of a cluster that has the memory for two running endpoints and some frozen ones."""
    is_isolated = getattr(request, "param", "none") == "tenants"
    options = [*isolation_options(cgroup), "--pg-distrib-dir", str(PG_DISTRIB_DIR)] if is_isolated else []
    cluster = make_cluster_of(QuorumCluster, init_options=options)
    cluster.is_isolated = is_isolated
    cluster.helium("config", "set", "compute-limits=true", f"compute-cgroup={cgroup}", "compute-memory=2500MB")
    return cluster.api


@pytest.fixture
def main(api):
    branch = api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x; CREATE UNLOGGED TABLE unlogged AS SELECT 1")
    return branch


@pytest.fixture
def neighbour(api):
    """Runs pgbench in another project during the test. pgbench exits at its first error."""
    api.cluster.helium("config", "set", "compute-memory=3500MB")
    branch = api.project()
    branch.sql("CREATE TABLE t (x int)")
    (script := api.cluster.dir / "neighbour.sql").write_text("INSERT INTO t VALUES (1)")
    with subprocess.Popen([PG_BIN / "pgbench", "-n", "-R", "10", "-T", "900", "-f", script, branch.uri]) as pgbench:
        wait_until(lambda: branch.sql("SELECT count(*) FROM t") > 0)
        yield
        status = pgbench.poll()
        pgbench.kill()
    assert status is None


def set_timeout(branch, seconds):
    branch.api("PATCH", branch.endpoint, {"endpoint": {"suspend_timeout_seconds": seconds}})


def set_timeout_while_running(branch, seconds):
    with branch.connect() as session, session.transaction():
        set_timeout(branch, seconds)


def freeze(branch):
    """Lets the endpoint freeze once, and returns its agent's pid."""
    set_timeout(branch, 1)
    wait_until(lambda: (branch.dir / "sock/agent.paused").exists(), 60, "the pause")
    if not branch.api.cluster.is_isolated:  # A change would stop a sandbox, so that keeps its short timeout.
        set_timeout(branch, 0)
    wait_until(lambda: cgroups.is_frozen(branch.dir), 60, "the freeze")
    return branch.agent_pid()


def set_freezer(file, is_frozen):
    file.write_text((("THAWED", "FROZEN") if file.name == "freezer.state" else "01")[is_frozen])


def freezer_of(branch):
    return (branch.api.cluster.repo / "frozen" / branch.endpoint_id).readlink()


def test_a_frozen_endpoint_looks_suspended_and_wakes_with_the_same_processes(api, main):
    with main.connect() as idle, psycopg.connect(main.pooled_uri(), autocommit=True) as pooled:
        pooled.execute("SELECT 1")
        pid = freeze(main)
        with pytest.raises(psycopg.OperationalError, match="administrator command"):
            idle.execute("SELECT 1")
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            main.connect(password="wrong")
        assert main.state() == "idle" and "frozen" in api.cluster.helium("endpoint", "list")
        assert "without limits" not in api.cluster.run("doctor", check=False).stdout
        assert api("GET", main.path + "/roles")["roles"] and cgroups.is_frozen(main.dir)
        set_timeout(main, 600)
        assert main.state() == "idle"
        pooled.execute("UPDATE t SET x = 2")
    assert (main.sql("TABLE t"), main.agent_pid(), main.state()) == (2, pid, "active")
    wait_until(lambda: not (main.dir / "roles").exists())

    freeze(main)
    api.cluster.helium("config", "set", "postgres.work_mem", "7MB")
    assert (main.sql("SHOW work_mem"), main.sql("TABLE unlogged")) == ("7MB", 1) and main.agent_pid() != pid


@pytest.mark.long
def test_the_cache_budget_stops_the_oldest_frozen_endpoint(api):
    older, newer = api.project(), api.project()
    for branch in older, newer:
        branch.sql("CREATE TABLE t WITH (fillfactor = 10) AS SELECT repeat('x', 500) FROM generate_series(1, 4000)")
        as_admin(branch, "CHECKPOINT")
    old_pid, new_pid = freeze(older), freeze(newer)

    def cache_megabytes():
        return sum(path.stat().st_blocks for path in api.cluster.repo.glob("endpoints/*/*cache/blocks")) >> 11

    budget = cache_megabytes() * 3 // 4
    api.cluster.helium("config", "set", "cache-budget", f"{budget}MB")
    wait_until(lambda: not pid_alive(old_pid) and not (older.dir / "kept_cache/blocks").exists(), 60, "the removal of a cache")
    assert cache_megabytes() <= budget
    assert (newer.sql("SELECT count(*) FROM t"), newer.agent_pid()) == (4000, new_pid)
    assert older.sql("SELECT count(*) FROM t") == 4000


@pytest.mark.long
def test_a_start_stops_the_oldest_frozen_endpoint_and_a_thaw_needs_capacity(api, main, cgroup):
    newer = api.project()
    newer.sql("SELECT 1")
    old_pid, new_pid = freeze(main), freeze(newer)
    first = api.project()
    first.sql("SELECT 1")
    assert cgroups.is_frozen(main.dir) and cgroups.is_frozen(newer.dir)

    # Beside two guarantees, the memory is enough for one and a half frozen endpoints.
    lines = next(path for each in cgroups.directories(cgroup) for path in each.glob(f"*/{newer.endpoint_id}@*/memory.stat"))
    used = sum(int(line.split()[1]) for line in lines.read_text().splitlines() if line.split()[0] in ("rss", "anon", "shmem"))
    api.cluster.helium("config", "set", f"compute-memory={2048 + (used * 3 // 2 >> 20)}MB")
    api.project().sql("SELECT 1")
    wait_until(lambda: not pid_alive(old_pid), 60, "the stop of the oldest")
    assert cgroups.is_frozen(newer.dir) and pid_alive(new_pid)
    assert "too little free memory" in api.cluster.expect_error("endpoint", "start", newer.endpoint_id)
    api("POST", first.endpoint + "/suspend")
    assert main.sql("TABLE unlogged") == 1


@pytest.mark.long
def test_every_stop_of_a_frozen_endpoint_is_clean(api, main):
    cluster = api.cluster
    for stop in (lambda: api("POST", main.endpoint + "/suspend"),
                 lambda: (cluster.stop(), cluster.start()),
                 lambda: cluster.helium("safekeeper", "replace", "3", "4"),
                 lambda: cluster.helium("config", "set", "compute-frozen-seconds", "1")):
        pid = freeze(main)
        stop()
        wait_until(lambda: not pid_alive(pid), 60, "the stop")
        assert main.sql("TABLE unlogged") == 1


@pytest.mark.long
def test_a_primary_with_a_standby_or_new_system_settings_stops_instead(api, main):
    def expect_stop():
        pid = main.agent_pid()
        set_timeout(main, 1)
        wait_until(lambda: not pid_alive(pid), 60, "the stop")
        set_timeout(main, 0)

    api.cluster.helium("psql", main.endpoint_id, "-Xc", "ALTER SYSTEM SET max_connections = 77")
    expect_stop()
    assert main.sql("SHOW max_connections") == "77"
    pid = freeze(main)
    standby = api("POST", main.project + "/endpoints", {"endpoint": {"branch_id": main.id, "type": "read_only"}})["endpoint"]
    assert main.sql("TABLE t", host=standby["id"] + ".helium.localhost") == 1 and not pid_alive(pid)
    assert main.sql("TABLE unlogged") == 1
    expect_stop()


@pytest.mark.long
def test_frozen_time_is_not_charged_and_a_killed_frozen_endpoint_starts_again(api, main):
    def active_seconds():
        return api("GET", main.project)["project"]["active_time_seconds"]

    def is_constant():
        before = active_seconds()
        time.sleep(11)  # Usage is stored every five seconds.
        return active_seconds() == before

    pid = freeze(main)
    wait_until(is_constant, 60, "constant usage")
    charged = active_seconds()
    assert (main.sql("TABLE t"), main.agent_pid()) == (1, pid)
    wait_until(lambda: active_seconds() > charged, 30, "more usage")
    os.kill(freeze(main), signal.SIGKILL)
    assert main.sql("TABLE t") == 1


@pytest.mark.long
@also_in_a_sandbox
def test_a_new_branch_has_the_asynchronous_commits_of_a_frozen_endpoint(api, main, neighbour):
    api.cluster.helium("config", "set", "postgres.wal_writer_delay", "10s")
    api("POST", main.endpoint + "/restart")
    with main.connect(options="-c synchronous_commit=off") as session:
        for value in (2, 3, 4):  # The first commits may wake the WAL writer.
            session.execute("UPDATE t SET x = %s FROM pg_sleep(0.3)", [value])
    freeze(main)
    assert main.child().sql("TABLE t") == 4


@pytest.mark.long
@also_in_a_sandbox
def test_no_commit_is_lost_by_a_freeze(api, main, neighbour):
    pid, freezer = freeze(main), freezer_of(main)
    # Commits arrive during each step of a suspension. Then the kernel freezes the endpoint in the middle of commits.
    set_timeout_while_running(main, 1)
    with psycopg.connect(main.pooled_uri(), autocommit=True) as pooled, concurrent.futures.ThreadPoolExecutor() as pool:
        for step in range(12):
            pooled.execute("UPDATE t SET x = x + 1")
            time.sleep(1 + 0.02 * step**2)
        set_timeout_while_running(main, 0)
        commits = pool.submit(lambda: [pooled.execute("UPDATE t SET x = x + 1") for _ in range(500)])
        while not commits.done():
            for is_frozen in (True, False):
                set_freezer(freezer, is_frozen)
                time.sleep(0.02)
        commits.result()
    assert main.agent_pid() == pid
    api.cluster.helium("endpoint", "stop", main.endpoint_id, "-m", "immediate")
    assert main.sql("TABLE t") == 513


@pytest.mark.long
@also_in_a_sandbox
def test_a_half_frozen_endpoint_acknowledges_no_commit(api, main, neighbour):
    """The kernel freezes one process after the other. Here the agent is first, and the endpoint is killed before its thaw."""
    freeze(main)
    freezer = freezer_of(main)
    with main.connect() as session, concurrent.futures.ThreadPoolExecutor() as pool:
        session.execute("UPDATE t SET x = 2")  # The next commit then reads no page.
        session.execute("BEGIN; UPDATE t SET x = 3")
        agents = [int(pid) for pid in subprocess.check_output(["pgrep", "-x", "compute_ctl"], text=True).split()
                  if pid in freezer.with_name("cgroup.procs").read_text().split()]
        for pid in agents:
            os.kill(pid, signal.SIGSTOP)
        commit = pool.submit(session.execute, "COMMIT")
        concurrent.futures.wait([commit], timeout=3)
        set_freezer(freezer, True)
        for pid in agents:
            os.kill(pid, signal.SIGKILL)
        set_freezer(freezer, False)
        acknowledged = 2 if commit.exception() else 3
    assert agents and main.sql("TABLE t") >= acknowledged


@pytest.mark.long
@also_in_a_sandbox
def test_a_frozen_endpoint_survives_restarts_of_all_daemons_but_not_a_reset(api, main, neighbour):
    api.cluster.expect_log(*STORAGE_UNAVAILABLE)
    child = main.child()
    child.sql("UPDATE t SET x = 2")
    pid = freeze(child)
    for daemon in (*STORAGE, "control"):
        api.cluster.restart(daemon)
    assert (child.sql("UPDATE t SET x = x + 1 RETURNING x"), child.agent_pid()) == (3, pid)
    freeze(child)
    api("POST", child.path + "/restore", {"source_branch_id": main.id})
    has_stopped = not pid_alive(pid)
    assert child.sql("TABLE t") == 1 and has_stopped


def write_through_another_primary(branch, **environment):
    cluster = branch.api.cluster
    cluster.helium("endpoint", "create", "other", "--tenant-id", branch.project_id, "--branch-name", branch.get()["name"])
    cluster.helium("control", "stop")
    cluster.helium("control", "start", env=environment)
    cluster.helium("endpoint", "start", "other")
    cluster.helium("control", "stop")
    cluster.helium("control", "start")
    cluster.helium("psql", "other", "-Xd", "neondb", "-c", "UPDATE t SET x = 2")
    cluster.helium("endpoint", "stop", "other", "--destroy")


@pytest.mark.long
@also_in_a_sandbox
def test_the_start_of_another_primary_stops_a_frozen_one(main, neighbour):
    pid = freeze(main)
    write_through_another_primary(main)
    assert not pid_alive(pid) and main.sql("TABLE t") == 2


@also_in_a_sandbox
def test_a_replaced_primary_serves_no_old_row_after_its_thaw(api, main, neighbour):
    """The primary is not stopped, as if its node were cut off, and no message tells it that it has been replaced."""
    cluster = api.cluster
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER, "cannot reach its safekeepers")
    assert main.sql("TABLE t") == 1
    pid = freeze(main)
    for daemon in STORAGE:
        cluster.restart(daemon)
    write_through_another_primary(main, **failpoints.env(separate_machines=True))
    for daemon in STORAGE:
        cluster.kill(daemon)

    start, row = cluster.run("endpoint", "start", main.endpoint_id, check=False), None
    with contextlib.suppress(psycopg.OperationalError):
        row = main.sql("TABLE t", connect_timeout=2 if start.returncode else 60)
    assert row is None
    assert start.returncode == 1 and "cannot reach its safekeepers" in start.stderr

    # The attack succeeds for a client that bypasses the check of the term.
    cluster.kill("control")
    with contextlib.suppress(FileNotFoundError):
        set_freezer(freezer_of(main), False)
    (cluster.dir / ".s.PGSQL.1").symlink_to(main.dir / "sock/postgres.paused")
    with psycopg.connect(host=str(cluster.dir), port=1, user="cloud_admin", dbname="neondb") as bypass:
        assert bypass.execute("TABLE t").fetchone() == (1,)

    cluster.start()
    assert main.sql("TABLE t") == 2 and not pid_alive(pid)


@pytest.mark.long
def test_a_rebuild_stops_a_frozen_primary_and_a_probe_skips_it(api, main):
    dev = main.child(name="dev")
    dev.sql("UPDATE t SET x = 2")
    agent = freeze(dev)
    assert "not answering" not in api.cluster.helium("auth", "status")
    api.cluster.run("timeline", "rebuild", "dev", "--tenant-id", main.project_id)
    assert not pid_alive(agent) and dev.sql("TABLE t") == 2


@pytest.mark.long
def test_a_copy_that_has_just_lost_its_secrets_thaws(api, main):
    api("PATCH", main.path, {"branch": {"protected": True}})
    copy = main.child()
    copy.sql("UPDATE t SET x = 2")
    pid = freeze(copy)
    assert (copy.sql("TABLE t"), copy.agent_pid()) == (2, pid)
