"""Goal: each branch of a growing tree has exactly the rows that were acknowledged on it, whatever died in between.

Method: a storm (branch_storm.py) of random steps, one at a time: writes, DDL, vacuum, single timelines brought to the
pageserver's disk, branches now and at remembered positions, jobs and cutoffs, deaths of every daemon, computes and the
pageserver's disk lost. After each step the
branch concerned is compared, now and then with a compute that begins from storage; at the end all of them, with amcheck.
HELIUM_FAULT_SEED replays it, HELIUM_STORM_SECONDS says after how many it begins no more steps.
"""

import os
import random
import time

import pytest

from branch_storm import Storm
from system import fault_seed


def storm_over(cluster, usual_seconds):
    seconds = int(os.environ.get("HELIUM_STORM_SECONDS", usual_seconds))
    cluster.expect_log(".")  # whoever loses somebody says so
    rng = random.Random(fault_seed())
    storm = Storm(cluster, rng)
    began = time.monotonic()
    done = 0
    while time.monotonic() - began < seconds:
        done += 1
        told, branch = storm.step()
        print(f"step {done}: {told}", flush=True)
        try:
            (storm.check_from_storage if rng.random() < 0.3 else storm.check)(branch)
        except AssertionError as error:
            raise AssertionError(f"step {done}, {told}: {error}") from error
    storm.check_all()
    print(f"{done} steps, {len(storm.branches)} branches, {time.monotonic() - began:.0f} s", flush=True)


def test_a_storm_over_a_tree_of_branches_loses_nothing(cluster):
    storm_over(cluster, 100)


@pytest.mark.long
def test_a_long_storm_over_a_tree_of_branches_loses_nothing(cluster):
    storm_over(cluster, 2 * 3600)
