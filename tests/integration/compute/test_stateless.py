"""A compute can be lost with all its local files, and every commit that a client saw survives.

Goal: no acknowledged transaction is lost, and no unacknowledged transaction appears in part.

Method: clients record each transaction that they saw committed. The compute is stopped immediately or killed under
load, and its directory is deleted. The next compute must have all recorded transactions.
"""

import os
import pathlib
import re
import signal
import threading

import psycopg
import pytest

from harness.cluster import freeze, pid_alive, wait_until


class Writers:
    """Threads that insert numbered rows and remember which were acknowledged."""

    def __init__(self, endpoint, count=6):
        self.acknowledged = [[] for _ in range(count)]
        self.threads = [threading.Thread(target=self._write, args=(endpoint, i)) for i in range(count)]

    def _write(self, endpoint, number):
        try:
            with endpoint.connect() as connection:
                for i in range(1_000_000):
                    connection.execute("INSERT INTO log (writer, i) VALUES (%s, %s)", [number, i])
                    self.acknowledged[number].append(i)
        except psycopg.Error:
            pass

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        for thread in self.threads:
            thread.join(60)

    def total(self):
        return sum(len(each) for each in self.acknowledged)

    def check(self, endpoint):
        for number, acknowledged in enumerate(self.acknowledged):
            stored = [row[0] for row in endpoint.sql("SELECT i FROM log WHERE writer = %s ORDER BY i", number)]
            # There may be one more row, which was committed but never acknowledged.
            assert stored[:len(acknowledged)] == acknowledged, f"writer {number} lost a row"
            assert len(stored) <= len(acknowledged) + 1


def test_commits_survive_an_immediate_stop_under_pgbench_and_loss_of_local_files(cluster, size):
    endpoint = cluster.endpoint()
    endpoint.pgbench_init(size(1, 5))
    endpoint.sql("CREATE TABLE log (writer int, i int, PRIMARY KEY (writer, i))")
    for _ in range(size(1, 3)):
        endpoint.sql("TRUNCATE log")
        load = endpoint.start_pgbench(60, 4)
        with Writers(endpoint) as writers:
            wait_until(lambda: writers.total() > 500, 60, "some acknowledged rows")
            endpoint.stop("immediate")
        load.wait_after_server_loss()
        endpoint.wipe()
        endpoint.start()
        writers.check(endpoint)
        endpoint.check_pgbench_sums()
    endpoint.amcheck()


def test_the_agent_is_killed(cluster):
    """SIGKILL of compute_ctl also ends PostgreSQL. The next start has all data."""
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE log (writer int, i int, PRIMARY KEY (writer, i))")
    with Writers(endpoint) as writers:
        wait_until(lambda: writers.total() > 300, 60, "some acknowledged rows")
        postgres = endpoint.postgres_pids()
        os.kill(endpoint.agent_pid, signal.SIGKILL)
        for pid in postgres:
            wait_until(lambda: not pid_alive(pid), 10, f"PostgreSQL process {pid} to exit")
    assert "stopped" in cluster.helium("endpoint", "list")
    endpoint.start()
    writers.check(endpoint)


def system_v_segments():
    """Returns {id: pid of the creator} for the System V shared memory segments."""
    return {int(words[1]): int(words[4]) for words in map(str.split, pathlib.Path("/proc/sysvipc/shm").read_text().splitlines()[1:])}


def test_a_killed_compute_leaves_no_shared_memory(cluster):
    endpoint = cluster.endpoint()
    for kill_the_agent in (False, True):
        postmaster = endpoint.status()["postgres_pid"]
        files = set(re.findall(r"/dev/shm/\S+", pathlib.Path(f"/proc/{postmaster}/maps").read_text()))
        assert files and all(map(os.path.exists, files)) and postmaster in system_v_segments().values()
        if kill_the_agent:
            endpoint.replace_machine()
        else:
            os.kill(postmaster, signal.SIGKILL)
        wait_until(lambda: not any(map(os.path.exists, files)) and postmaster not in system_v_segments().values(), what="their removal")
        endpoint.wait_for_sql()
        wait_until(lambda: endpoint.status()["status"] == "running")

    before = system_v_segments().keys()
    cluster.helium("endpoint", "set", "main", "-c", "shared_memory_type=sysv", "-c", "shared_buffers=4321")
    sizes = [int(line.split()[3]) for line in pathlib.Path("/proc/sysvipc/shm").read_text().splitlines()[1:] if int(line.split()[1]) not in before]
    assert not [size for size in sizes if size > 4321 * 8192], "of the trial of these settings"
    endpoint.restart()
    assert endpoint.value("SHOW shared_memory_type") == "sysv"


@pytest.mark.cold
def test_postgres_loads_during_the_election_and_its_first_catalogs_are_prefetched(cluster):
    endpoint = cluster.endpoint()
    first = endpoint.status()["postgres_pid"]
    for daemon in ("sk1", "sk2"):
        freeze(cluster.pid(daemon))
    try:
        old = set(endpoint.postgres_pids())
        os.kill(first, signal.SIGKILL)
        (held,) = wait_until(lambda: (pids := endpoint.postgres_pids()) and not old & set(pids) and pids)
    finally:
        for daemon in ("sk1", "sk2"):
            os.kill(cluster.pid(daemon), signal.SIGCONT)
    wait_until(lambda: endpoint.status()["status"] == "running")
    assert endpoint.status()["postgres_pid"] == held
    wait_until(lambda: endpoint.metric("cache_present_bytes") > 200 * 8192, what="the prefetch of the catalogs")


@pytest.mark.long
@pytest.mark.cold
def test_a_fast_stop_loses_nothing_even_without_local_files(cluster):
    endpoint = cluster.endpoint()
    endpoint.pgbench_init(2)
    transactions = endpoint.pgbench(4, 4)
    for delete in (False, True, False):
        endpoint.stop()
        if delete:
            endpoint.wipe()
        endpoint.start()
        assert endpoint.check_pgbench_sums() == transactions


@pytest.mark.cold
@pytest.mark.long
def test_many_starts_in_a_row(cluster, size):
    """Each start writes a checkpoint after the last record, and the rows of every run survive."""
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE lives (n int)")
    for n in range(size(4, 12)):
        endpoint.sql("INSERT INTO lives VALUES (%s)", n)
        endpoint.restart("immediate" if n % 2 else "fast")
    assert endpoint.sql("SELECT n FROM lives ORDER BY n") == [(n,) for n in range(size(4, 12))]
