"""Goal: two computes on one branch never both acknowledge commits, even while the first cannot know of the second.

Method: the computes take the branch over from each other in turn. The old primary is healthy, frozen, or cut off in one
of several ways. Clients of both record every response, and competing_primaries.py checks the rules. Then both computes are repeatedly
started at the same time.
"""

import os
import random

import pytest

from competing_primaries import ASYNC, COLD, HOT, SYNC, Event, Workload, create_tables, runs_in_logs, violations
from harness.cluster import wait_until
from network import SAFEKEEPERS
from system import PROGRESS_TIMEOUT_S, System, fault_seed, wait_for_progress

pytestmark = pytest.mark.cold


def to_safekeepers(name, mode):
    return [(name, safekeeper, mode) for safekeeper in SAFEKEEPERS]


# Faults that are applied to the current primary before the other endpoint takes over.
FAULTS = {
    "nothing": lambda system, name: None,
    "all of it is frozen": lambda system, name: system.freeze(name),
    "its agent is frozen, PostgreSQL runs on": lambda system, name: system.freeze_agent(name),
    "cut off from everybody": lambda system, name: system.network.set_rules([(name, "*", "cut")]),
    "silently cut off from everybody": lambda system, name: system.network.set_rules([(name, "*", "hole")]),
    "cut off from the safekeepers only": lambda system, name: system.network.set_rules(to_safekeepers(name, "cut")),
    "silently cut off from the safekeepers only": lambda system, name: system.network.set_rules(to_safekeepers(name, "hole")),
    "receives nothing from the safekeepers": lambda system, name: system.network.set_rules(to_safekeepers(name, "hole_in")),
    "reaches one safekeeper only": lambda system, name: system.network.set_rules(to_safekeepers(name, "hole")[:2]),
}


@pytest.fixture
def workload(make_cluster_of, temp_dir, size):
    system = System(make_cluster_of, settings={"shared_buffers": "16MB"})
    create_tables(system.endpoints[0])
    # The run that created the tables has all of them in its cache.
    system.endpoints[0].stop()
    system.endpoints[0].start()
    workload = Workload(system.endpoints, temp_dir, size(0.03, 0))
    workload.system = system
    workload.start()
    yield workload
    workload.stopping.set()
    system.thaw()
    system.network.heal()


def assert_rules_hold(workload, kinds):
    events = list(workload.events)
    terms, ends = runs_in_logs(workload.endpoints)
    found = violations(events, terms, ends)
    assert not found, "\n".join(found[:10])
    for kind in kinds:
        assert any(event.kind == kind for event in events), f"no {kind} at all"
    return terms, ends


@pytest.mark.long
def test_a_replaced_compute_acknowledges_nothing_more(workload):
    rng = random.Random(fault_seed())
    system, network = workload.system, workload.system.network
    primary, successor = system.endpoints
    wait_for_progress(lambda: workload.commits(primary.name), 20, "the first commits", workload.state)
    for fault in rng.sample(list(FAULTS), len(FAULTS)):
        agent, postgres = primary.agent_pid, primary.postgres_pids()
        # A read from storage would notify the old primary that it was replaced. That must not happen before the new
        # primary has committed.
        workload.cold_reads_paused = True
        FAULTS[fault](system, primary.name)
        system.begin_start(successor.name)
        wait_for_progress(lambda: workload.commits(successor.name), 20, f"{successor.name}'s commits, {primary.name}: {fault}", workload.state)
        workload.cold_reads_paused = False
        system.thaw()
        wait_for_progress(lambda: workload.commits(successor.name), 5, "commits after the old primary was resumed", workload.state)
        network.heal()
        assert system.finish_starts() == []
        # Now the old primary can learn that it was replaced, and all its processes must exit.
        for pid in [agent, *postgres]:
            wait_until(lambda pid=pid: not alive(pid), PROGRESS_TIMEOUT_S, f"the end of {primary.name}'s process {pid} ({fault})")
        wait_for_progress(lambda: workload.commits(successor.name), 5, "commits after the old primary has exited", workload.state)
        terms, ends = assert_rules_hold(workload, [SYNC, ASYNC, HOT, COLD])
        print(f"{fault}: term {max(terms.values())}, {len(workload.events)} responses, {workload.audit(successor)} rows", flush=True)
        primary, successor = successor, primary
    assert ends, "no compute was fenced"
    commits = [(terms[event.compute_run], event.completed) for event in workload.events if event.kind == SYNC]
    assert any(terms.get(compute_run, term) < term and at < when for compute_run, when in workload.attempts for term, at in commits), \
        "no replaced compute requested a page from storage"


@pytest.mark.long
def test_computes_that_start_at_the_same_time_never_both_acknowledge(workload):
    rng = random.Random(fault_seed())
    system = workload.system
    names = [endpoint.name for endpoint in system.endpoints]
    for round_number in range(6):
        for name in rng.sample(names, 2):
            if system.pid_of(name) is None:
                system.begin_start(name)
        system.finish_starts()  # one start may have failed because the other fenced it
        endpoint = system.writable_endpoint(rng)
        wait_for_progress(lambda: workload.commits(endpoint.name), 10, f"round {round_number}, {endpoint.name}'s commits", workload.state)
        if rng.random() < 0.5:
            endpoint.stop("immediate")  # both start without local state
    endpoint = system.writable_endpoint(rng)
    workload.stop()
    terms, _ = assert_rules_hold(workload, [SYNC, ASYNC, HOT, COLD])
    workload.audit(endpoint)
    print(f"{len(terms)} runs, {len(workload.events)} responses")


def alive(pid):
    try:
        return os.stat(f"/proc/{pid}") and open(f"/proc/{pid}/stat").read().rsplit(")", 1)[1].split()[0] not in "ZX"
    except OSError:
        return False


def test_the_rules_distinguish_wrong_responses_from_correct_ones():
    terms = {("a", 1): 1, ("b", 2): 2}
    ends = {("a", 1): 30.0}
    right = [Event(SYNC, ("a", 1), 1, 2), Event(SYNC, ("b", 2), 10, 11), Event(SYNC, ("a", 1), 10.5, 12),
             Event(ASYNC, ("a", 1), 20, 21), Event(HOT, ("a", 1), 20, 21, [("a", 1)]), Event(HOT, ("b", 2), 20, 21, [("a", 1), ("b", 2)])]
    assert violations(right, terms, ends) == []
    for wrong in [Event(SYNC, ("a", 1), 12, 13), Event(COLD, ("a", 1), 12, 13), Event(ASYNC, ("a", 1), 31, 32),
                  Event(HOT, ("a", 1), 31, 32, []), Event(HOT, ("a", 1), 12, 13, [("b", 2)]), Event(HOT, ("c", 3), 1, 2)]:
        assert len(violations([*right, wrong], terms, ends)) == 1, wrong
