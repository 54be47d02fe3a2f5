"""Goal: a cluster in three zones loses no acknowledged commit and keeps transactions isolated, whichever zone fails.

Method: the list-append and ledger workloads run through the proxies of all zones, while one zone after another gets one
or two of the faults in harness/zone_faults.py. All settings have their defaults, and no read may be stale.
Commits must continue during the faults, and no command helps the cluster. At the
end the cluster must have full redundancy again, and must stop moving data. Projects are split while the faults begin.

The soak test is the same run, in which no process may keep growing either (docs/internals/cluster-tests.md).
"""

import collections
import contextlib
import json
import os
import random
import re
import subprocess
import time

import pytest

import ledger
import list_append
from harness.cluster import PG_BIN, ROOT
from harness.outage_probe import OutageProbe
from harness.resource_growth import ResourceHistory, describe
from harness.zone_faults import FAULTS, FaultyZones, ZoneFaults, random_pair, repeating
from harness.zones import ViaProxy, three_zones
from split_workload import SplitWorkload
from system import fault_seed, wait_for_progress
from test_list_append import assert_clean

pytestmark = pytest.mark.cold

# The faults cause many warnings. These messages are never acceptable.
DAMAGE = re.compile(r"CHECK failed|check failed|PANIC|checksum mismatch|invalid page|terminated by signal (6|11)|terminate called")
DAEMONS = ["compute_ctl", "etcd", "helium_control", "helium_node", "helium_proxy", "pageserver", "postgres", "safekeeper", "storage_broker"]


class SoakZones(FaultyZones):
    """Its pageservers' caches are small, so they cannot grow much. A node that returns gets work at once, so the load stays even."""

    placement_options = ("--return-delay", "0s")

    def __init__(self, network, s3_server):
        super().__init__(network, s3_server, ["--pageserver-memory", "256MB", "--store-encryption", "on"])


@pytest.fixture
def cluster(network, request):
    with three_zones(network, getattr(request, "param", FaultyZones)) as result:
        yield result
    warnings = collections.Counter(json.loads(line.partition(": ")[2])["msg"] for line in result.unexpected_log_lines())
    print(*(f"{count} warnings: {message}" for message, count in warnings.most_common()), sep="\n")
    assert [f"{path}: {line}" for path in result.log_files() for line in path.read_text(errors="replace").splitlines() if DAMAGE.search(line)] == []


@contextlib.contextmanager
def running(*workloads):
    with contextlib.ExitStack() as stack:
        for workload in workloads:
            workload.start()
            stack.callback(workload.stop)
        yield


def locations(cluster, branches):
    """Waits for full redundancy. Returns what is where."""
    nodes = cluster.wait_until_redundant()["nodes"]
    return ([(each["name"], each["timelines"], each["tenants"], each["secondaries"]) for each in nodes], cluster.leader().name,
            [cluster.host_of_endpoint(each).name for each in branches])


def choose_victim(cluster, branch, rng, spared):
    """Prefers the host of the branch's endpoint. It would stay on a spared host after its first failover, so it is moved away."""
    hosts = [host for host in cluster.hosts.values() if host is not spared]
    if cluster.host_of_endpoint(branch) is spared:
        cluster.run("endpoint", "move", branch.endpoint_id, rng.choice(hosts).name, check=False)  # That node may still be down.
    return rng.choice([host for host in [cluster.host_of_endpoint(branch)] * 3 + [cluster.leader(), rng.choice(hosts)] if host in hosts])


def fill_wal_buffer(client, filled_starts):
    """Fills the 64 MB in which an agent keeps its newest WAL, once after each start. At the rate of the load, that would look like a leak."""
    if (started_at := client.sql("SELECT pg_postmaster_start_time()")) not in filled_starts:
        client.sql("SELECT count(pg_logical_emit_message(true, 'filler', repeat('x', 1 << 20))) FROM generate_series(1, 64)")
        filled_starts.add(started_at)


def run_chaos(cluster, temp_dir, seconds, spared=None, observe=lambda: None):
    """Injects faults for that long, except into the host `spared`, and checks all commits. A thread calls observe() every 2 s meanwhile."""
    seed = fault_seed()
    rng = random.Random(seed)
    branches = [cluster.api.project(), cluster.api.project()]
    rows, lists = ([ViaProxy(branch, host) for host in cluster.hosts.values()] for branch in branches)
    for each in rows[0], lists[0]:
        # A paused proxy keeps its connections open, so only this setting frees the row locks of its clients.
        each.sql("ALTER ROLE CURRENT_USER SET idle_in_transaction_session_timeout = '3s'")
    if spared and cluster.host_of_endpoint(branches[1]) is not spared:
        cluster.helium("endpoint", "move", branches[1].endpoint_id, spared.name)
    ledger.create_tables(rows[0])
    list_append.create_tables(lists[0])
    writers = ledger.Ledger(rows, temp_dir / "ledger", seed, writers=3)
    appenders = list_append.ListAppend(lists, "SERIALIZABLE", seed, clients=3)
    for client, proxy in zip(writers.writers + appenders.clients, rows + lists):
        client.endpoints = [proxy]  # Each zone has its own clients, which stay with it when it is cut off.
    for workload in writers, appenders:
        workload.control.delay_s = 0.02 * max(1, seconds / 1800)  # The checker has the whole history in memory.

    def wait_for_commits(when):
        begin = time.monotonic()
        for workload in writers, appenders:
            wait_for_progress(workload.acknowledged, 20, when, workload.state)
        print(f"{time.strftime('%T')}   commits {when} after {time.monotonic() - begin:.1f} s", flush=True)

    faults, splits, rounds = ZoneFaults(cluster, rng, spared), SplitWorkload(cluster, branches, rng), 0
    end = time.monotonic() + seconds
    cluster.wait_until_redundant()
    singles, filled_starts = rng.sample(FAULTS, len(FAULTS)), set()
    with running(writers, appenders), OutageProbe(cluster, branches[0]) as probe, repeating(observe, 2):
        wait_for_commits("before the faults")
        while (rounds := rounds + 1) and time.monotonic() < end:
            names = singles.pop() if singles and rounds % 4 else random_pair(rng)
            victim = choose_victim(cluster, branches[0], rng, spared)
            splits.begin()
            since = time.monotonic()
            with faults.inject(names, victim) as fault:
                print(f"{time.strftime('%T')} round {rounds}: {fault}", flush=True)
                if rng.random() < 0.15:  # The fault ends while Helium reacts to it.
                    time.sleep(rng.choice([0.5, 3, 5, 7]))
                else:
                    print(f"  longest outage {probe.hold(since, victim, rng.choice([20, 20, 40])):.1f} s", flush=True)
                    wait_for_commits("during the fault")
            wait_for_commits("after the fault")
            assert probe.stale_reads == []
            if rng.random() < 0.8:  # Otherwise the next fault interrupts the repair.
                cluster.wait_until_up()
                splits.finish()
                if spared:
                    fill_wal_buffer(ViaProxy(branches[1], spared), filled_starts)
        probe.audit()
        cluster.helium("cluster", "placement", "--return-delay", "0s")  # After so many failures, it would last for half an hour.
        cluster.wait_until_redundant()
        splits.finish()
        for client in writers.writers:
            wait_for_progress(lambda: client.acknowledged, 5, "commits through each proxy", writers.state)
        before = locations(cluster, branches)
        time.sleep(60)  # This is longer than the detection of a failure.
        assert cluster.placement()["moves"] == [] and locations(cluster, branches) == before
        writers.pause(120)

    for each in rows[0], lists[0]:  # The audit of a long run's rows pauses for longer than this timeout within its transaction.
        each.sql("ALTER ROLE CURRENT_USER RESET idle_in_transaction_session_timeout")
    for branch in branches:  # After a restart the rows can only come from storage.
        cluster.api("POST", branch.endpoint + "/restart")
    acknowledged, unknown = writers.audit(rows[0])
    appenders.read_everything(lists[0])
    assert_clean(appenders.history(), "strict serializable")
    print(f"{rounds - 1} faults, {splits.finished} splits, {acknowledged} acknowledged rows, {unknown} with unknown outcome, "
          f"{appenders.acknowledged()} list transactions")


@pytest.mark.long
def test_no_commit_is_lost_while_zones_fail(cluster, temp_dir):
    run_chaos(cluster, temp_dir, int(os.environ.get("HELIUM_FAULT_SECONDS", 1800)))


@pytest.mark.long
@pytest.mark.parametrize("cluster", [SoakZones], indirect=True)
def test_no_process_grows_during_a_soak(cluster, temp_dir):
    """A process that is killed loses what it has leaked, so the first leader's host gets no faults. It has to handle those of the others."""
    history = ResourceHistory()
    try:
        run_chaos(cluster, temp_dir, int(os.environ.get("HELIUM_FAULT_SECONDS", 1800)), cluster.leader(),
                  lambda: history.sample(cluster.hosts.values()))
    finally:
        (ROOT / "build/soak_resources.txt").write_text("".join(sorted(describe(each) + "\n" for each in history.trends())))
    assert history.problems(DAEMONS) == []


@pytest.mark.long
def test_overload_long_queries_and_lock_waits_move_nothing(cluster):
    branch = cluster.api.project()
    client, seconds = ViaProxy(branch, cluster.hosts["b"]), int(os.environ.get("HELIUM_FAULT_SECONDS", 1800))
    subprocess.run([PG_BIN / "pgbench", "-iqs5", client.dsn()], check=True)
    before = locations(cluster, [branch]), client.sql("SELECT pg_postmaster_start_time()")
    with client.connect() as holder, client.connect() as waiter, client.connect() as busy:
        holder.execute("SELECT pg_advisory_lock(1)")
        waiter.pgconn.send_query(b"SELECT pg_advisory_lock(1)")
        busy.pgconn.send_query(b"DO 'BEGIN LOOP PERFORM md5(g::text) FROM generate_series(1, 10000) g; COMMIT; END LOOP; END'")
        loads = [subprocess.Popen([PG_BIN / "pgbench", "-n", f"-T{seconds}", *options, client.dsn()]) for options in (["-c60"], ["-c10", "-SC"])]
        assert [each.wait() for each in loads] == [0, 0]
        for session in waiter, busy:
            session.cancel()
            session.close()
    assert (locations(cluster, [branch]), client.sql("SELECT pg_postmaster_start_time()")) == before
    logs = "".join((host.disk / ".helium" / name).read_text() for host in cluster.hosts.values() for name in ("control.log", "node.log"))
    assert re.findall(".*(?:failing over|excluded a node|killing a).*", logs) == []
