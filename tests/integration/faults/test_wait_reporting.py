"""While storage is unavailable, the agent's log and `helium endpoint start` report what they wait for and from
where."""

import contextlib
import json
import os
import signal
import stat
import subprocess
import threading

import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.cluster import pid_alive, wait_until
from network import ProxiedCluster

pytestmark = pytest.mark.cold

NO_QUORUM_RULES = [("a", "sk1", "cut"), ("a", "sk2", "cut")]


def wait_log_records(endpoint, message, what):
    """Returns the records in the agent's log that have this message and concern this wait."""
    lines = (endpoint.dir / "compute.log").read_text().splitlines()
    records = [json.loads(line) for line in lines if line.startswith("{")]
    return [record for record in records if record["msg"] == message and record["for"] == what]


def start_until(cluster, wait, *arguments):
    """Runs `helium endpoint start` and returns the process once it has reported this wait."""
    start = subprocess.Popen([cluster.bin / "helium", "endpoint", "start", *arguments], cwd=cluster.dir,
                             stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    wait_line = next(line for line in start.stderr if "waits for" in line)
    assert wait in wait_line, wait_line
    return start


def agent_is_running(endpoint):
    pid_file = endpoint.dir / "compute_ctl.pid"
    return pid_file.exists() and pid_alive(int(pid_file.read_text()))


def permissions_below(directory):
    """Returns the mode of each file and directory. It leaves out links, and what the running daemons delete meanwhile."""
    modes = {}
    for parent, directories, files in os.walk(directory):
        directories[:] = [name for name in directories if name != "trash"]
        for path in (os.path.join(parent, name) for name in directories + files):
            with contextlib.suppress(FileNotFoundError):
                if not stat.S_ISLNK(mode := os.lstat(path).st_mode):
                    modes[path] = mode
    return modes


def test_a_compute_logs_the_start_and_end_of_each_wait(make_cluster_of):
    cluster = make_cluster_of(ProxiedCluster, endpoints=("a",))
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
    endpoint = cluster.proxied_endpoint("a", start=True)
    connection = endpoint.connect()
    connection.execute("CREATE TABLE before AS SELECT 1 AS x")  # afterwards only the commit has to wait
    cluster.network.set_rules(NO_QUORUM_RULES)
    session = threading.Thread(target=connection.execute, args=("CREATE TABLE t AS SELECT 1 AS x",))
    session.start()
    (line,) = wait_until(lambda: wait_log_records(endpoint, "waiting for storage", "a commit"), 60, "the log line about the wait for a commit")
    assert "safekeeper 1 at" in line["whom"] and "safekeeper 2 at" in line["whom"] and "safekeeper 3" not in line["whom"], line
    assert "a commit (safekeeper 1 at" in endpoint.status()["waiting_for"]
    cluster.network.heal()
    session.join(60)
    connection.close()
    wait_until(lambda: wait_log_records(endpoint, "storage is available again", "a commit"), 30, "the log line about the end of the wait")

    cluster.network.set_rules([("a", "pageserver", "cut")])
    session = threading.Thread(target=endpoint.sql, args=("CREATE DATABASE d STRATEGY file_copy",))
    session.start()
    (line,) = wait_until(lambda: wait_log_records(endpoint, "waiting for storage", "a page"), 60, "the log line about the wait for a page")
    assert "the pageserver at" in line["whom"], line
    cluster.network.heal()
    session.join(60)
    wait_until(lambda: wait_log_records(endpoint, "storage is available again", "a page"), 30, "the log line about the end of the wait")

    endpoint.stop("immediate")
    cluster.network.set_rules(NO_QUORUM_RULES)
    start = start_until(cluster, "a majority of the safekeepers (safekeeper 1 at", "a")
    cluster.network.heal()
    assert start.wait(120) == 0
    assert endpoint.value("SELECT x FROM t") == 1

    # The files that the daemons wrote must not be readable by other users.
    assert cluster.repo.stat().st_mode & 0o777 == 0o700
    endpoint.stop("immediate")
    for part in ("safekeepers", "pageserver_1", "object_store", "endpoints"):
        modes = permissions_below(cluster.repo / part)
        assert modes and not [path for path, mode in modes.items() if mode & 0o077], modes


def test_a_take_over_that_is_interrupted_does_not_happen_later(make_cluster_of):
    cluster = make_cluster_of(ProxiedCluster, endpoints=("a", "b", "c"))
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
    serving = cluster.proxied_endpoint("a", start=True)
    other = cluster.proxied_endpoint("b")
    postgres = serving.status()["postgres_pid"]
    cluster.network.set_rules([("b", "sk1", "cut"), ("b", "sk2", "cut")])
    start = start_until(cluster, "waits for a majority", "b", "--take-over")
    agent = other.agent_pid
    start.send_signal(signal.SIGINT)
    start.wait(60)
    wait_until(lambda: not pid_alive(agent), 60, "the interrupted endpoint to exit")
    cluster.network.heal()
    serving.sql("CREATE TABLE t AS SELECT 1 AS x")
    assert serving.status()["postgres_pid"] == postgres
    assert [json.loads((each.dir / "endpoint.json").read_text())["wanted"] for each in (serving, other)] == ["running", "stopped"]

    # A new primary that dies after its election has already fenced the old one, so the old one is restarted.
    cluster.network.set_rules([("b", "pageserver", "cut")])
    start = start_until(cluster, "waits for the timeline's initial state", "b", "--take-over")
    os.kill(other.agent_pid, signal.SIGKILL)
    assert start.wait(60) == 1
    serving.wait_for_sql()
    assert serving.value("SELECT x FROM t") == 1

    # The old primary is not restarted if a third endpoint has taken the branch in the meantime.
    third = cluster.proxied_endpoint("c")
    start = start_until(cluster, "waits for the timeline's initial state", "b", "--take-over")
    third.start(take_over=True)
    assert start.wait(60) == 1
    assert not agent_is_running(serving)
    assert third.value("SELECT x FROM t") == 1

    # A setting that is changed during a start is preserved.
    start = start_until(cluster, "waits for the timeline's initial state", "b", "--take-over")
    cluster.helium("endpoint", "set", "b", "-c", "work_mem=5MB")
    cluster.network.heal()
    assert start.wait(60) == 0
    registration = json.loads((other.dir / "endpoint.json").read_text())
    assert registration["settings"] == {"work_mem": "5MB"} and registration["wanted"] == "running", registration

    # No endpoint is restarted after the whole cluster was stopped.
    cluster.network.set_rules([("c", "pageserver", "cut")])
    start = start_until(cluster, "waits for the timeline's initial state", "c", "--take-over")
    cluster.stop()
    assert start.wait(60) == 1
    assert not agent_is_running(other)
