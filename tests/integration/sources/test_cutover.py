"""Goal: an interrupted cutover loses no commit, and a forced one opens all that Helium has received.
Method: end each process during a cutover, write to the source again if it is still followed, and compare the result with the source."""

import contextlib
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import failpoints
from harness.cluster import freeze, pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.sources import Followed
from logical_support import ACCOUNTS, IS_BALANCED, check_equal_dumps, follow, in_background, pay, service, version  # noqa: F401
from test_logical import owner_of

pytestmark = pytest.mark.long

STOP_WRITES = "ALTER DATABASE shop SET default_transaction_read_only = on"


def try_cutover(main):
    """Returns whether the branch no longer follows its source, or None if the control plane has died."""
    with contextlib.suppress(OSError):
        main.api.send("POST", main.project + "/source/cutover", {})
        return main.status()["state"] == "cut_over"


def finish_cutover(main):
    wait_until(lambda: try_cutover(main), 120, "the cutover", 0.5)
    main.api.finish(main.api("GET", main.project + "/operations"))


def query(main, text):
    return main.cluster.helium("psql", "--project", main.project_id, "main", "-qAtc", text).strip()


@pytest.mark.parametrize("victim", ["control", "follower", "target"])
def test_a_crash_while_the_last_changes_are_applied(service, follow, victim):
    service.sql(ACCOUNTS + "; CREATE MATERIALIZED VIEW slow AS SELECT pg_sleep(count(*) * 3)::text FROM account WHERE id = 99")
    copy = follow()
    main = copy.main
    service.sql("INSERT INTO account VALUES (99, 0);" + STOP_WRITES)
    with ThreadPoolExecutor() as pool:
        cutover = pool.submit(finish_cutover, main)
        wait_until(lambda: copy.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), 60)
        service.sql("SET TRANSACTION READ WRITE; UPDATE account SET id = 100 WHERE id = 99")
        os.kill(main.cluster.pid(victim) if victim == "control" else copy.pid(victim), signal.SIGKILL)
        cutover.result()
    check_equal_dumps(service, owner_of(main))


@pytest.mark.parametrize("step", ["before put_endpoint", "after put_endpoint", "after start"])
def test_a_crash_after_a_logical_cutover_is_stored(service, follow, step):
    service.sql(ACCOUNTS)
    with in_background(service, pay):
        main = follow().main
        main.cluster.helium("control", "stop")
        main.cluster.helium("control", "start", env=failpoints.env(control_dies_at=step))
    control = main.cluster.pid("control")
    service.sql(STOP_WRITES)
    wait_until(lambda: (try_cutover(main), not pid_alive(control))[1], 60, "the crash", 0.5)
    finish_cutover(main)
    check_equal_dumps(service, owner_of(main))


def test_a_crash_before_a_physical_cutover_is_stored(own_api, servers):
    cluster, source = own_api.cluster, servers.primary()
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main = Followed.add(own_api, source.url())
    source.stop()
    main.wait_for(lambda status: status["is_shut_down"], "the shutdown")
    follower, safekeepers = main.follower_pid(), [cluster.pid("sk1")]
    with ThreadPoolExecutor() as pool:
        for pid in safekeepers:  # The cutover then cannot fence the timeline.
            freeze(pid)
        pool.submit(try_cutover, main)
        wait_until(lambda: not pid_alive(follower), 60, "the follower to stop")
        cluster.kill("control")
        for pid in safekeepers:
            os.kill(pid, signal.SIGCONT)
    source.start().sql("INSERT INTO t VALUES (2)")
    source.stop("immediate")
    cluster.helium("control", "start")
    assert try_cutover(main) is False
    main.catch_up(source.start())
    source.stop()
    finish_cutover(main)
    assert query(main, "SELECT sum(n) FROM t") == "3"


def test_a_forced_physical_cutover_equals_crash_recovery(own_api, servers):
    source = servers.primary()
    source.sql("CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES")
    main = Followed.add(own_api, source.url())
    with source.connect() as unfinished:
        unfinished.execute("BEGIN; DELETE FROM t")
        source.sql("INSERT INTO t DEFAULT VALUES")
        main.catch_up(source)
        source.stop("immediate")
        unfinished.close()
    own_api("POST", main.project + "/source/cutover", {"force": True})
    assert query(main, "SELECT sum(id) FROM t") == str(source.start().value("SELECT sum(id) FROM t")) == "3"
    assert query(main, "INSERT INTO t DEFAULT VALUES RETURNING id > 2") == "t"


def test_a_forced_logical_cutover_has_whole_transactions_and_usable_sequences(service, follow):
    service.sql(ACCOUNTS)
    with in_background(service, pay):
        main = follow().main
        received = service.value("SELECT count(*) FROM payment")
        main.catch_up(service)
    service.server.stop("immediate")
    main.api("POST", main.project + "/source/cutover", {"force": True})
    new = owner_of(main)
    with new.connect() as connection:
        pay(connection)
    assert new.value(IS_BALANCED) and new.value("SELECT count(*) FROM payment") > received
