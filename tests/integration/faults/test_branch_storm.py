"""Goal: each branch of a changing tree has exactly the rows that were acknowledged on it, and no sequence returns a value
twice, whatever failed in between.

Method: branch_storm.py takes random steps, one at a time. After each step the test compares the branch with the model,
sometimes with a new compute that reads everything from storage. At the end it checks all branches, also with amcheck,
and `helium status` must find the cluster healthy. HELIUM_FAULT_SEED replays a run, and HELIUM_STORM_SECONDS sets its
length. A run goes on beyond that time until it has drawn every kind of step.
"""

import json
import os
import random
import time

import pytest

from branch_storm import Storm, StormCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import wait_until
from system import fault_seed

pytestmark = pytest.mark.cold


def run_storm(make_cluster_of, usual_seconds):
    seconds = int(os.environ.get("HELIUM_STORM_SECONDS", usual_seconds))
    cluster = make_cluster_of(StormCluster)
    cluster.expect_log(*STORAGE_UNAVAILABLE, "tenant no longer belongs to this pageserver, stopping")
    rng = random.Random(fault_seed())
    storm = Storm(cluster, rng)
    began = time.monotonic()
    done = 0
    while time.monotonic() - began < seconds or not storm.has_drawn_every_step():
        done += 1
        description, branch = storm.step()
        print(f"step {done}: {description}", flush=True)
        try:
            (storm.check_from_storage if rng.random() < 0.3 else storm.check)(branch)
        except AssertionError as error:
            raise AssertionError(f"step {done}, {description}: {error}") from error
    storm.check_all()
    wait_until(lambda: not any(each["project_id"] for each in json.loads(cluster.helium("status", "--json"))["findings"]), 120, "a healthy cluster")
    print(f"{done} steps, {len(storm.branches)} branches, {time.monotonic() - began:.0f} s: {dict(storm.drawn)}", flush=True)


@pytest.mark.long
def test_a_storm_of_branch_operations_loses_nothing(make_cluster_of):
    run_storm(make_cluster_of, 0)


@pytest.mark.long
def test_a_long_storm_of_branch_operations_loses_nothing(make_cluster_of):
    run_storm(make_cluster_of, 30 * 60)
