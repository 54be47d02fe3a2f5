"""Goal: edit files, parallel jobs and the compaction debt, which only large databases have, work in real processes.
Method: failpoints make layers, partitions and edit files 500 times smaller. pgbench's sums and amcheck are the oracles."""

import random
import time

import pytest

from harness import failpoints
from harness.cluster import wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import lose_machine, restore_command
from harness.pageservers import TwoPageservers

pytestmark = pytest.mark.long


@pytest.fixture
def two(make_cluster_of, monkeypatch, temp_dir):
    failpoints.patch(monkeypatch, layer_freeze_bytes=128 << 10, layer_partition_bytes=128 << 10)
    cluster = make_cluster_of(TwoPageservers, init_options=["--num-safekeepers", "1", "--object-store", str(temp_dir / "store")])
    cluster.store = temp_dir / "store"
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.endpoint(settings={"shared_buffers": "1MB"}).pgbench_init(1)
    wait_until(lambda: edit_files(cluster.store) and edit_files(cluster.repo / "pageserver_1"), 60, "edit files")
    return cluster


def edit_files(directory):
    return list(directory.glob("**/edits.*"))


def remove_edit_files(directory):
    assert edit_files(directory)
    for path in edit_files(directory):
        path.unlink(missing_ok=True)


def check(endpoint, transactions):
    """Reads all tables from the pageserver."""
    endpoint.replace_machine()
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.tool("pg_amcheck", "--install-missing", "--heapallindexed", "--table=pgbench*")


def warm_secondary(two, owner, secondary):
    tenant = f"/v1/tenant/{two.tenant_id}"
    for method in "PUT", "POST":
        two.request(owner, method, tenant + "/heat_map")
        two.request(secondary, method, tenant + "/secondary")

    def has_index():
        two.request(owner, "POST", tenant + "/heat_map")
        two.request(secondary, "POST", tenant + "/secondary")
        return edit_files(two.repo / f"pageserver_{secondary}/secondaries")
    wait_until(has_index, 60, "the secondary", 0.3)


def test_crashes_takeovers_a_promotion_and_a_restore_lose_nothing(two):
    main = two.endpoints["main"]
    two.helium("tenant", "config", "--pitr-interval", "0")
    pgbench = main.start_pgbench(30, 2, "--rate=500")
    for owner, other in [(1, 2), (2, 1)] * 2:
        for daemon in f"ps{owner}", "sk1", f"ps{owner}":
            time.sleep(random.uniform(0.3, 2))
            two.kill(daemon)
            two.start()
        two.wait_for_attach()
        two.request(owner, "PUT", two.timeline_path() + "/gc")
        warm_secondary(two, owner, other)
        if owner == 1:
            two.kill("ps1")
        two.migrate(other)
        two.start()
    transactions = pgbench.finish()
    check(main, transactions)

    two.branch("child")
    child = two.endpoint("child")
    child_transactions = transactions + child.pgbench(2, 2)
    child.stop()
    two.helium("timeline", "promote", "child")
    child.start()
    transactions += main.pgbench(2, 2)
    assert "problems: 0" in two.helium("fsck")
    two.helium("cluster", "drill")

    restore = restore_command(two, ["--object-store", str(two.store)])
    two.stop()
    lose_machine(two, keeps_marker=True)
    two.helium(*restore, "--accept-loss")
    two.helium("start")
    check(main, transactions)
    check(child, child_transactions)


def test_checks_of_the_store_find_no_damage_while_edit_files_are_replaced(two):
    pgbench = two.endpoints["main"].start_pgbench(600, 2, "--rate=500")
    for _ in range(3):
        assert "repaired objects: 0, damaged objects: 0" in two.helium("cluster", "scrub")
    pgbench.stop()


def test_a_lost_edit_file_is_replaced_from_the_other_copy(two):
    main = two.endpoints["main"]
    two.expect_log("is missing or damaged")
    transactions = main.pgbench(1, 2)
    two.kill("ps1")
    remove_edit_files(two.repo / "pageserver_1")
    two.start()
    check(main, transactions)

    main.stop()
    two.helium("tenant", "compact")
    remove_edit_files(two.store)
    assert two.run("fsck", check=False).returncode == 1
    assert "repaired objects: 1, damaged objects: 0" in two.helium("cluster", "scrub")
    assert "problems: 0" in two.helium("fsck")

    # The store's index is unreadable when another pageserver takes over, so the former owner has the last copy.
    two.kill("ps1")
    remove_edit_files(two.store)
    assert "edit file" in two.run("pageserver", "drain", "1", check=False).stderr
    two.helium("pageserver", "start", "1")
    two.migrate(2, check=False)
    assert edit_files(two.repo / "pageserver_1")
    two.migrate(1)
    wait_until(lambda: two.run("fsck", check=False).returncode == 0, 20, "a readable index", 0.5)
    two.migrate(2)
    main.start()
    check(main, transactions)


def test_a_compaction_debt_slows_the_writer_until_it_is_gone(two):
    main = two.endpoints["main"]

    def set_job_budget(value):
        two.helium("config", "set", "job-budget", value)
        two.helium("pageserver", "restart", "1")

    set_job_budget("10kB")
    transactions = main.pgbench(1, 2)
    main.sql("UPDATE pgbench_accounts SET filler = '' WHERE aid < 20000")
    wait_until(lambda: "compaction lags" in two.helium("endpoint", "status", "main"), 60, "the debt", 0.3)
    set_job_budget("0")
    wait_until(lambda: "not slowed" in two.helium("endpoint", "status", "main"), 60, "the end of the debt", 0.3)
    check(main, transactions)
