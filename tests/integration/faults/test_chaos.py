"""Goal: no acknowledged row is lost and no row is duplicated, whatever fails.

Method: writers record their outcomes outside the system (ledger.py). Each round applies random kills, freezes and
network faults (nemesis.py) to all daemons and both computes. When the faults have ended, writes must resume. The
writers then pause, and the database must match their records. HELIUM_FAULT_SEED replays a run.
"""

import os
import random
import time

import pytest

from harness.cluster import wait_until
from ledger import Ledger, create_tables
from nemesis import Nemesis
from system import PROGRESS_TIMEOUT_S, System, fault_seed, wait_for_progress

pytestmark = [pytest.mark.cold, pytest.mark.on_disk]

ROWS_BEFORE, ROWS_AFTER = 30, 30


def test_rounds_of_faults_lose_and_duplicate_no_rows(make_cluster_of, temp_dir, size):
    rounds = int(os.environ.get("HELIUM_FAULT_ROUNDS", size(5, 20)))
    seed = fault_seed()
    rng = random.Random(seed)
    system = System(make_cluster_of)
    create_tables(system.endpoints[0])
    ledger = Ledger(system.endpoints, temp_dir / "books", seed)
    ledger.control.delay_s = size(0.03, 0)
    nemesis = Nemesis(system, rng)
    ledger.start()
    try:
        for round_number in range(1, rounds + 1):
            began = time.monotonic()
            wait_for_progress(ledger.acknowledged, ROWS_BEFORE, f"round {round_number}, before the faults", ledger.state)
            faults = nemesis.begin()
            print(f"round {round_number}: {', '.join(faults)}", flush=True)
            time.sleep(nemesis.duration_s())
            for name, message in nemesis.end():
                print(f"    endpoint {name} did not start: {message.splitlines()[0] if message else ''}")
            endpoint = system.writable_endpoint(rng)
            wait_for_progress(ledger.acknowledged, ROWS_AFTER, f"round {round_number}, after {faults}", ledger.state)
            ledger.pause(PROGRESS_TIMEOUT_S)
            endpoint = system.writable_endpoint(rng)
            try:
                acknowledged, unknown = ledger.audit(endpoint)
            except AssertionError as error:
                raise AssertionError(f"round {round_number}, after {faults}: {error}") from error
            print(f"    on {endpoint.name}: {acknowledged} acknowledged, {unknown} unknown, {time.monotonic() - began:.1f} s", flush=True)
            ledger.resume()
        ledger.pause(PROGRESS_TIMEOUT_S)
    finally:
        ledger.stop()
    finish(system, ledger, rng)


def finish(system, ledger, rng):
    """Repeats the audit on a compute without local files, runs amcheck, and checks that all safekeepers agree."""
    system.writable_endpoint(rng).stop("immediate")
    for endpoint in system.endpoints:
        if system.pid_of(endpoint.name):
            endpoint.stop("immediate")
    fresh = rng.choice(system.endpoints)
    fresh.wipe()
    fresh.start()
    ledger.audit(fresh)
    fresh.amcheck()

    def positions():
        return {system.cluster.safekeeper(int(name.removeprefix("sk")))["flush_lsn"] for name in system.safekeepers()}
    wait_until(lambda: len(positions()) == 1, PROGRESS_TIMEOUT_S, "all safekeepers to have the same WAL")


def test_the_audit_detects_lost_duplicate_unexpected_and_partial_writes(cluster, temp_dir):
    endpoint = cluster.endpoint()
    create_tables(endpoint)
    ledger = Ledger([endpoint], temp_dir / "books", 1, writers=2)
    ledger.start()
    wait_for_progress(ledger.acknowledged, 20, "some rows", ledger.state)
    ledger.pause(PROGRESS_TIMEOUT_S)
    ledger.stop()
    assert ledger.audit(endpoint)[1] == 0
    endpoint.sql("CREATE TABLE was AS SELECT * FROM ledger")
    for damage, expected_error in [
        ("DELETE FROM ledger WHERE (writer, n) = (1, 2)", r"acknowledged rows are missing: \[\(1, 2\)\]"),
        ("INSERT INTO ledger SELECT * FROM ledger WHERE (writer, n) = (2, 1)", r"twice: \[\(2, 1\)\]"),
        ("INSERT INTO ledger VALUES (1, 100000)", "rows exist that were never written"),
        ("UPDATE accounts SET balance = balance + 1 WHERE id = 3", "balances"),
    ]:
        endpoint.sql(damage)
        with pytest.raises(AssertionError, match=expected_error):
            ledger.audit(endpoint)
        endpoint.sql("TRUNCATE ledger; INSERT INTO ledger SELECT * FROM was")
