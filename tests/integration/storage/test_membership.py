"""A safekeeper is replaced while commits continue. No acknowledged row is lost, whichever process dies at any point."""

import contextlib
import os
import shutil
import signal
import subprocess
import time
import urllib.error

import psycopg
import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import pid_alive, wait_until

pytestmark = pytest.mark.cold


def membership(cluster, number, timeline_id=None):
    return cluster.safekeeper(number, path=cluster.timeline_path(timeline_id) + "/membership")


def members_of(response):
    return sorted(member["id"] for member in response["membership"]["members"])


def check_members(cluster, wanted, timeline_id=None):
    """Checks that all members agree on the membership, that the change is complete, and that each member counts."""
    def agree():
        responses = [membership(cluster, number, timeline_id) for number in wanted]
        return all(members_of(a) == wanted and not a["membership"]["new_members"] and not a["filling"] for a in responses)
    wait_until(agree, 20, f"members {wanted}")


def lose(cluster, number):
    """Simulates the loss of a safekeeper's machine and disk."""
    cluster.kill(f"sk{number}")
    shutil.rmtree(cluster.repo / "safekeepers" / f"sk{number}")


class Writer:
    """Inserts numbers one by one and records each one that was acknowledged."""

    def __init__(self, endpoint):
        import threading
        self.endpoint = endpoint
        self.acknowledged = []
        self.longest_pause = 0.0
        self.stopping = threading.Event()
        self.error = None
        endpoint.sql("CREATE TABLE IF NOT EXISTS written (n int PRIMARY KEY)")
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        try:
            with self.endpoint.connect() as connection:
                n = 0
                last = time.monotonic()
                while not self.stopping.wait(0.01):
                    connection.execute("INSERT INTO written VALUES (%s)", (n,))
                    self.acknowledged.append(n)
                    n += 1
                    now = time.monotonic()
                    self.longest_pause = max(self.longest_pause, now - last)
                    last = now
        except psycopg.Error as error:
            self.error = error

    def finish(self):
        wait_until(lambda: len(self.acknowledged) > 10 or self.error, 60, "enough commits for check_rows()")
        self.stopping.set()
        self.thread.join()
        assert self.error is None, self.error
        return self.acknowledged


def check_rows(endpoint, acknowledged):
    rows = {n for (n,) in endpoint.sql("SELECT n FROM written")}
    assert rows >= set(acknowledged), f"lost: {sorted(set(acknowledged) - rows)[:10]}"
    assert len(acknowledged) > 10


@pytest.mark.long
def test_a_running_safekeeper_is_replaced_under_load(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.pgbench_init(2)
    load = endpoint.start_pgbench(15, 4)
    writer = Writer(endpoint)
    time.sleep(2)
    output = cluster.helium("safekeeper", "replace", "3", "4")
    assert "safekeeper 4 has replaced safekeeper 3" in output
    check_members(cluster, [1, 2, 4])
    before = len(writer.acknowledged)
    wait_until(lambda: len(writer.acknowledged) > before + 5, 20, "commits after the change")
    # Kill an old member, so that commits depend on the new one.
    cluster.kill("sk1")
    before = len(writer.acknowledged)
    wait_until(lambda: len(writer.acknowledged) > before + 5, 20, "commits by the new member and one other")
    cluster.start_daemon("sk1")
    transactions = load.finish()
    acknowledged = writer.finish()
    assert endpoint.check_pgbench_sums() == transactions
    check_rows(endpoint, acknowledged)
    # Restart the compute for the first time, without local files and without one of the old members.
    endpoint.stop("immediate")
    cluster.kill("sk2")
    endpoint.wipe()
    cluster.expect_error("safekeeper", "replace", "1", "3")  # a retired safekeeper cannot rejoin
    wait_until(lambda: cluster.run("endpoint", "start", "main", check=False).returncode == 0, 60, "a start")
    assert endpoint.check_pgbench_sums() == transactions
    check_rows(endpoint, acknowledged)


def test_a_lost_safekeeper_is_replaced_and_the_next_ones_too(cluster):
    """The three original safekeepers lose their disks and are replaced one after another, on idle branches too."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    branch_id, _ = cluster.branch("idle")
    idle = cluster.endpoint("idle")
    idle.sql("INSERT INTO t SELECT generate_series(1001, 2000)")
    idle.stop()
    writer = Writer(endpoint)
    members = [1, 2, 3]
    for old, new in ((3, 4), (1, 5), (2, 6)):
        lose(cluster, old)
        output = cluster.helium("safekeeper", "replace", str(old), str(new))
        assert "2 timelines changed" in output
        members = sorted(set(members) - {old} | {new})
        check_members(cluster, members)
        check_members(cluster, members, branch_id)
        before = len(writer.acknowledged)
        wait_until(lambda: len(writer.acknowledged) > before + 5, 20, "commits after the change")
    acknowledged = writer.finish()
    check_rows(endpoint, acknowledged)
    # The agent restarts PostgreSQL by itself, after all the safekeepers that it was started with are gone.
    postmaster = int((endpoint.dir / "pgdata" / "postmaster.pid").read_text().splitlines()[0])
    os.kill(postmaster, signal.SIGKILL)
    wait_until(lambda: postmaster not in endpoint.postgres_pids(), 10, "its end")
    endpoint.wait_for_sql()
    check_rows(endpoint, acknowledged)
    endpoint.stop("immediate")
    endpoint.start()
    check_rows(endpoint, acknowledged)
    idle.start()
    assert idle.value("SELECT count(*) FROM t") == 2000
    # A new timeline starts on the current safekeepers.
    cluster.helium("timeline", "create", "--branch-name", "fresh")
    fresh = cluster.endpoint("fresh")
    assert fresh.value("SELECT 1") == 1
    check_members(cluster, [4, 5, 6], fresh.timeline_id)


def test_the_command_may_die_at_any_message(cluster):
    """The command is killed with SIGKILL repeatedly. Each new command resumes the work, until one finishes."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    writer = Writer(endpoint)
    cluster.helium("safekeeper", "add")
    members, old, new = [1, 2, 3], 3, 4
    for _ in range(2):
        messages = 1
        while cluster.crashes_during("safekeeper", "replace", str(old), str(new), change_dies_after_messages=messages):
            messages += 3
            before = len(writer.acknowledged)
            wait_until(lambda: len(writer.acknowledged) > before, 20, "commits although a change is half done")
        assert messages > 5
        members = sorted(set(members) - {old} | {new})
        check_members(cluster, members)
        old, new = 1, 5
    acknowledged = writer.finish()
    check_rows(endpoint, acknowledged)
    endpoint.restart("immediate")
    check_rows(endpoint, acknowledged)


def test_two_commands_at_once_agree_on_one_outcome(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    writer = Writer(endpoint)
    for _ in range(2):
        cluster.helium("safekeeper", "add")

    def begin(*arguments):
        return subprocess.Popen([cluster.bin / "helium", "safekeeper", "replace", *arguments], cwd=cluster.dir,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    # Two identical requests both report success.
    runs = [begin("3", "4"), begin("3", "4")]
    for run in runs:
        _, stderr = run.communicate(timeout=120)
        assert run.returncode == 0, stderr
    check_members(cluster, [1, 2, 4])
    # Of two conflicting requests one succeeds, and the other reports why it failed.
    runs = [begin("1", "5"), begin("2", "5")]
    results = [run.communicate(timeout=120) + (run.returncode,) for run in runs]
    codes = sorted(code for _, _, code in results)
    assert codes == [0, 1], results
    outcome = members_of(membership(cluster, 4))
    assert outcome in ([2, 4, 5], [1, 4, 5]), outcome
    check_members(cluster, outcome)
    acknowledged = writer.finish()
    check_rows(endpoint, acknowledged)
    endpoint.restart("immediate")
    check_rows(endpoint, acknowledged)


def test_a_member_that_lost_its_state_never_votes(cluster):
    """A safekeeper restarts under its old id with an empty disk. It must not count in any election or commit."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 100) AS x")
    endpoint.stop()
    cluster.kill("sk2")
    lose(cluster, 3)
    cluster.start_daemon("sk3")
    with pytest.raises(Exception):
        membership(cluster, 3)
    start = subprocess.Popen([cluster.bin / "helium", "endpoint", "start", "main"], cwd=cluster.dir, stdin=subprocess.DEVNULL,
                             stderr=subprocess.PIPE, text=True)
    missed = next(line for line in start.stderr if "waits for a majority" in line)
    assert "safekeeper 2 at" in missed and "safekeeper 3 at" in missed and "safekeeper 1 at" not in missed, missed
    start.send_signal(signal.SIGINT)
    start.wait(10)
    with pytest.raises(Exception):
        membership(cluster, 3)  # the timeline was not created there again
    cluster.start_daemon("sk2")
    endpoint.stop("immediate")
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 100
    cluster.helium("safekeeper", "replace", "3", "4")
    check_members(cluster, [1, 2, 4])
    endpoint.sql("INSERT INTO t VALUES (101)")
    assert endpoint.value("SELECT count(*) FROM t") == 101


def test_a_killed_first_start_fixes_the_members_permanently(cluster):
    """All safekeepers agree on the members of generation 1, even if one is replaced before the start is repeated."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    for step in range(1, 10):
        timeline_id = cluster.branch(f"b{step}")[0]
        endpoint = cluster.endpoint(f"b{step}", start=False)
        # all are notified at once, and this one must miss it
        cluster.helium("safekeeper", "stop", "2", "-m", "immediate")
        cluster.crashes_during("endpoint", "start", endpoint.name, command_dies_at_step=step)
        with contextlib.suppress(urllib.error.HTTPError):
            membership(cluster, 1, timeline_id)
            break
    assert not (endpoint.dir / "compute_ctl.pid").exists()
    cluster.start_daemon("sk2")
    cluster.helium("safekeeper", "replace", "3", "4")
    endpoint.start()
    check_members(cluster, [1, 2, 4], timeline_id)


def test_an_unfinished_replacement_is_undone(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.helium("safekeeper", "add")
    assert cluster.crashes_during("safekeeper", "replace", "3", "4", change_dies_after_messages=14)
    lose(cluster, 4)
    cluster.helium("safekeeper", "replace", "3", "4", "--abort")
    check_members(cluster, [1, 2, 3])
    endpoint.sql("INSERT INTO t VALUES (2)")
    assert endpoint.value("SELECT count(*) FROM t") == 2
    cluster.helium("safekeeper", "replace", "3", "5")
    check_members(cluster, [1, 2, 5])
    assert endpoint.value("SELECT count(*) FROM t") == 2


@pytest.mark.long
def test_a_safekeeper_is_not_retired_while_a_command_may_be_starting_it(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.endpoint()
    members = [cluster.pid(name) for name in ("sk1", "sk2", "sk3")]
    for pid in members:
        os.kill(pid, signal.SIGSTOP)  # The command must not finish before this test has the lock.
    with subprocess.Popen([cluster.bin / "helium", "safekeeper", "replace", "3", "4"], cwd=cluster.dir,
                          stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
        wait_until(cluster.pid_file("sk4").exists, 60, "the start of the new safekeeper", interval=0.01)
        with cluster.hold_work_lock("the daemons"):
            for pid in members:
                os.kill(pid, signal.SIGCONT)
            assert any("other work on the daemons" in line for line in command.stderr)
            assert pid_alive(members[2])
        message = command.stderr.read()
    assert command.returncode == 0, message
    assert not pid_alive(members[2])


def test_invalid_replacement_requests_are_refused(cluster):
    assert "there is no safekeeper 9" in cluster.expect_error("safekeeper", "replace", "9", "4")
    assert "cannot be replaced by 3" in cluster.expect_error("safekeeper", "replace", "3", "3")
    endpoint = cluster.endpoint()
    assert "is already a member" in cluster.expect_error("safekeeper", "replace", "3", "2")
    assert endpoint.value("SELECT 1") == 1
