"""An agent survives the death of a backend inside the arena's lock, and an agent that hangs is replaced.

Method: ptrace holds a real backend at the instruction at which it has taken the lock. src/compute/vfs/killed_process_test.cc
kills a process at all other points inside the hooks.
"""

import contextlib
import ctypes
import json
import mmap
import os
import pathlib
import platform
import signal
import socket
import struct

import pytest

from harness.cluster import freeze, pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE

PTRACE_SINGLESTEP, PTRACE_SYSCALL, PTRACE_SEIZE, PTRACE_INTERRUPT = 9, 24, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # __WALL
LOCK_OFFSET = 3264  # docs/formats/compute_shared_memory.md
FUTEX_SYSCALL = {"x86_64": "202", "aarch64": "98"}.get(platform.machine())
OWNER_MASK = 0x3FFFFFFF
KILLED = "killing an agent that does not respond"

libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long] * 4


@pytest.fixture(autouse=True)
def default_timeout(monkeypatch):
    monkeypatch.delenv("HELIUM_HANG_TIMEOUT_SECONDS")


def arena_header(endpoint):
    for link in pathlib.Path(f"/proc/{endpoint.agent_pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if "memfd:helium-vfs" in os.readlink(link):
                with open(link, "rb") as arena:
                    return mmap.mmap(arena.fileno(), 4096, prot=mmap.PROT_READ)
    raise AssertionError("the agent has no arena")


def blocks_all_signals(pid):
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split("SigBlk:")[1].split()[0], 16) >> (signal.SIGHUP - 1) & 1


@contextlib.contextmanager
def backend_inside_the_lock(endpoint):
    """Holds a backend inside the arena's lock, for which the agent then waits. The backend is killed at the end."""
    holder, reader = endpoint.connect(), endpoint.connect()
    holder.execute("CREATE TABLE first ()")
    reader.execute("SELECT FROM big WHERE ctid = '(0,1)'")
    pid, header = holder.info.backend_pid, arena_header(endpoint)
    if libc.ptrace(PTRACE_SEIZE, pid, 0, 0) != 0:
        pytest.skip("ptrace is not permitted")

    def resume(request):
        assert libc.ptrace(request, pid, 0, 0) == 0
        assert os.WIFSTOPPED(os.waitpid(pid, WAIT_ALL)[1])

    try:
        resume(PTRACE_INTERRUPT)
        holder.pgconn.send_query(b"CREATE TABLE second ()")
        while struct.unpack_from("I", header, LOCK_OFFSET)[0] & OWNER_MASK != pid:
            # The lock is taken with signals blocked.
            resume(PTRACE_SINGLESTEP if blocks_all_signals(pid) else PTRACE_SYSCALL)
        doorbell = header[192:196]
        reader.pgconn.send_query(b"SELECT FROM big WHERE ctid = '(900,1)'")  # the agent must allocate a chunk for it
        wait_until(lambda: header[192:196] != doorbell and not any(header[448:960]), what="the start of the fetch")
        yield
    finally:
        os.kill(pid, signal.SIGKILL)
        while os.WIFSTOPPED(os.waitpid(pid, WAIT_ALL)[1]):
            pass
        holder.close()
        reader.close()


def with_cold_table(endpoint):
    endpoint.sql("CREATE TABLE big AS SELECT g, repeat('b', 500) FROM generate_series(1, 20000) g")
    endpoint.restart("immediate")
    return endpoint


@pytest.mark.skipif(FUTEX_SYSCALL is None, reason="the number of the futex system call is not known")
@pytest.mark.cold
def test_the_agent_recovers_when_a_backend_dies_inside_the_arenas_lock(cluster):
    endpoint = with_cold_table(cluster.endpoint(settings={"autovacuum": "off"}))
    agent, postmaster = endpoint.agent_pid, endpoint.status()["postgres_pid"]
    with backend_inside_the_lock(endpoint):
        # The main thread, which reaps processes, soon waits for the thread that waits for the lock.
        syscall = pathlib.Path(f"/proc/{agent}/syscall")
        wait_until(lambda: syscall.read_text().split()[0] == FUTEX_SYSCALL, what="the wait of the main thread")
        os.kill(postmaster, signal.SIGKILL)
        wait_until(lambda: not pid_alive(postmaster), what="the end of the postmaster")
    endpoint.wait_for_sql()
    assert endpoint.value("SELECT count(*) FROM big") == 20000
    assert endpoint.agent_pid == agent


@pytest.mark.cold
def test_hung_agents_are_replaced_unless_their_branch_was_taken_over(cluster, monkeypatch):
    cluster.expect_log(KILLED)
    for name in ("frozen", "replaced", "healthy"):
        cluster.branch(name)
    deadlocked = with_cold_table(cluster.endpoint(settings={"autovacuum": "off"}))
    frozen, replaced, healthy = (cluster.endpoint(name) for name in ("frozen", "replaced", "healthy"))
    frozen.sql("CREATE TABLE t AS SELECT 1")
    pids = {each: each.agent_pid for each in (deadlocked, frozen, replaced, healthy)}
    freeze(pids[replaced])
    successor = cluster.endpoint("successor", branch="replaced")
    postmaster = successor.status()["postgres_pid"]
    freeze(pids[frozen])
    with backend_inside_the_lock(deadlocked):
        with monkeypatch.context() as environment:
            environment.setenv("HELIUM_HANG_TIMEOUT_SECONDS", "8")
            cluster.helium("control", "start")
        for each in (deadlocked, frozen, replaced):
            wait_until(lambda: not pid_alive(pids[each]), 120, f"the end of the agent of {each.name}")
    for each, table, rows in ((deadlocked, "big", 20000), (frozen, "t", 1)):
        each.wait_for_sql()
        assert each.value(f"SELECT count(*) FROM {table}") == rows
    assert "is not running" in replaced.stop()
    assert successor.status()["postgres_pid"] == postmaster
    assert healthy.agent_pid == pids[healthy]


def test_crashed_daemons_come_back_without_a_service(cluster):
    endpoint = cluster.endpoint()
    cluster.helium("start")
    cluster.helium("safekeeper", "stop", "1")
    agent = endpoint.agent_pid
    (cluster.repo / "node_config.json").write_text("damaged")
    for daemon in ("control", "proxy", "storage_broker", "pageserver", "sk2"):
        cluster.crash(daemon)
    # A command would repair the file.
    wait_until(lambda: (cluster.repo / "node_config.json").read_text() != "damaged", 60, "a new control plane")

    def not_running():
        return [each["name"] for each in json.loads(cluster.helium("status", "--json"))["daemons"] if each["status"] != "running"]

    wait_until(lambda: not_running() == ["safekeeper 1"], 120, "the restarts")
    cluster.crash("node")
    endpoint.sql("CREATE TABLE t AS SELECT 1")
    cluster.crash("sk3")
    cluster.helium("control", "start")
    wait_until(lambda: not_running() == ["safekeeper 1"], 120, "the restart of the safekeeper that crashed without helium_node")
    cluster.helium("start")
    assert not not_running() and endpoint.agent_pid == agent
    freeze(node := cluster.pid("node"))
    cluster.helium("stop")
    assert not pid_alive(node) and not pid_alive(agent)


def test_commands_do_not_hang_on_a_hung_agent(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1")
    for command in (["restart", "main"], ["stop", "main", "-m", "immediate"]):
        freeze(agent := endpoint.agent_pid)
        assert "not answering" in cluster.helium("endpoint", "list")
        result = cluster.run("endpoint", *command, env={"HELIUM_HANG_TIMEOUT_SECONDS": "3"}, check=False)
        assert "does not respond and is killed" in result.stderr and not pid_alive(agent), result
        if command[0] == "restart":
            assert endpoint.value("TABLE t") == 1
    assert "stopped" in cluster.helium("endpoint", "list")


def test_killing_a_hung_agent_is_reported_as_an_unclean_stop(cluster):
    endpoint = cluster.endpoint()
    short_timeout = {"HELIUM_HANG_TIMEOUT_SECONDS": "3"}
    for command in (["endpoint", "restart", "main"], ["endpoint", "stop", "main"]):
        freeze(endpoint.agent_pid)
        result = cluster.run(*command, env=short_timeout, check=False)
        assert result.returncode == 1 and "did not stop cleanly (its agent did not respond" in result.stderr, result
    endpoint.start()
    endpoint.stop()  # a clean stop clears the report


def test_a_new_agent_is_not_judged_by_the_heartbeat_of_a_killed_one(cluster):
    """The agent fails before it has a heartbeat. If it were slow there instead, the old file would get it killed."""
    endpoint = cluster.endpoint()
    heartbeat = endpoint.dir / "heartbeat"
    wait_until(heartbeat.exists, what="the heartbeat")
    os.kill(agent := endpoint.agent_pid, signal.SIGKILL)
    wait_until(lambda: not pid_alive(agent), what="the agent to exit")
    log = endpoint.dir / "postgres.log"
    log.unlink()
    log.mkdir()
    assert cluster.run("endpoint", "start", "main", check=False).returncode != 0
    log.rmdir()
    assert not heartbeat.exists()


@pytest.mark.long
@pytest.mark.cold
def test_an_agent_that_waits_for_storage_is_not_hung(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = with_cold_table(cluster.endpoint(settings={"autovacuum": "off"}))
    cluster.helium("control", "start", env={"HELIUM_HANG_TIMEOUT_SECONDS": "8"})
    agent = endpoint.agent_pid
    with endpoint.connect() as session:
        session.execute("SELECT FROM big WHERE ctid = '(0,1)'")
        # helium_node would restart a frozen pageserver, so a socket that never responds takes its place.
        cluster.helium("pageserver", "stop")
        with socket.create_server(("127.0.0.1", cluster.pageserver_port)):
            session.pgconn.send_query(b"SELECT FROM big WHERE ctid = '(900,1)'")
            wait_until(lambda: any(wait["seconds"] > 20 for wait in endpoint.status()["waits"]), 120, "a long wait", 1)
        cluster.helium("pageserver", "start")
        assert [result.ntuples for result in iter(session.pgconn.get_result, None)] == [1]
    assert endpoint.agent_pid == agent
