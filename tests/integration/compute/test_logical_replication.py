"""A Helium endpoint as a logical replication subscriber applies each transaction exactly once, even if it is killed.

Goal: a subscriber's progress (replication origins) stays consistent with its data, so no row is lost or duplicated.

Method: the publisher runs on a branch that was created from the subscriber's empty timeline. The subscribed table has
no key, so a transaction that is applied twice is visible. The subscriber's compute is killed repeatedly and its
directory is deleted.
"""

import os
import signal
import threading

import psycopg
import pytest

from harness.cluster import parse_lsn, pid_alive, wait_until

PUBLISHER = {"wal_level": "logical", "max_prepared_transactions": "10"}
SUBSCRIBER = {"max_prepared_transactions": "10", "wal_retrieve_retry_interval": "100ms"}


def make_pair(cluster, *options):
    """Returns two endpoints. The second subscribes to table t of the first."""
    cluster.branch("publisher")
    publisher = cluster.endpoint("publisher", settings=PUBLISHER)
    subscriber = cluster.endpoint(settings=SUBSCRIBER)
    for endpoint in (publisher, subscriber):
        endpoint.sql("CREATE TABLE t (i int, writer int)")
    publisher.sql("CREATE PUBLICATION p FOR TABLE t")
    subscribe(publisher, subscriber, *options)
    return publisher, subscriber


def subscribe(publisher, subscriber, *options):
    with_options = ", ".join(("copy_data = false", *options))
    subscriber.sql(f"CREATE SUBSCRIPTION s CONNECTION '{publisher.dsn()}' PUBLICATION p WITH ({with_options})")
    wait_until(lambda: publisher.value("SELECT count(*) FROM pg_replication_slots WHERE active") == 1, what="the subscription")


def kill(endpoint):
    postgres = endpoint.postgres_pids()
    os.kill(endpoint.agent_pid, signal.SIGKILL)
    for pid in postgres:
        wait_until(lambda: not pid_alive(pid), 20, f"PostgreSQL process {pid} to exit")


def caught_up(publisher, subscriber):
    def has_all_rows():
        try:
            return subscriber.value("SELECT count(*) FROM t") >= publisher.value("SELECT count(*) FROM t")
        except psycopg.Error:
            return False
    wait_until(has_all_rows, 60, "the subscriber to catch up")


def check_rows(publisher, subscriber):
    caught_up(publisher, subscriber)
    query = "SELECT count(*), count(DISTINCT (writer, i)), coalesce(sum(i), 0) FROM t"
    rows, distinct, total = publisher.sql(query)[0]
    assert rows == distinct
    assert subscriber.sql(query) == [(rows, distinct, total)]


def progress(subscriber):
    """Returns the LSN up to which changes are durably applied. Flushes, because apply workers commit asynchronously."""
    return parse_lsn(subscriber.value("SELECT max(pg_replication_origin_progress(external_id, true))::text "
                                      "FROM pg_replication_origin_status"))


def test_a_killed_subscriber_applies_each_transaction_exactly_once(cluster, size):
    publisher, subscriber = make_pair(cluster)
    stop = threading.Event()

    def write(number):
        with publisher.connect() as connection:
            i = 0
            while not stop.wait(size(0.01, 0)):
                connection.execute("INSERT INTO t VALUES (%s, %s)", [i, number])
                i += 1

    writers = [threading.Thread(target=write, args=(number,)) for number in range(2)]
    for writer in writers:
        writer.start()
    try:
        for round_number in range(size(2, 4)):
            before = subscriber.value("SELECT count(*) FROM t")
            wait_until(lambda: subscriber.value("SELECT count(*) FROM t") > before + 50, 60, "applied rows")
            known = progress(subscriber)
            kill(subscriber)
            if round_number % 2:
                subscriber.wipe()
            subscriber.start()
            assert progress(subscriber) >= known, "the origin's progress went backwards after the restart"
    finally:
        stop.set()
        for writer in writers:
            writer.join(60)
    check_rows(publisher, subscriber)
    # Advancing, rewinding and dropping an origin with the SQL functions is also durable.
    subscriber.sql("SELECT pg_replication_origin_create('mine')")
    subscriber.sql("SELECT pg_replication_origin_advance('mine', '0/1234')")
    subscriber.sql("CREATE TABLE written ()")  # the advance has no transaction id, so its own commit flushes nothing
    subscriber.restart("immediate")
    assert subscriber.value("SELECT pg_replication_origin_progress('mine', false)::text") == "0/1234"
    subscriber.sql("SELECT pg_replication_origin_drop('mine')")
    subscriber.restart("immediate")
    assert subscriber.value("SELECT count(*) FROM pg_replication_origin_status WHERE external_id = 'mine'") == 0
    check_rows(publisher, subscriber)


@pytest.mark.long
def test_a_publisher_that_loses_its_disk_keeps_its_subscriber(cluster):
    publisher, subscriber = make_pair(cluster)
    for round_number in range(3):
        with publisher.connect() as connection:
            for i in range(100):
                connection.execute("INSERT INTO t VALUES (%s, %s)", [i, round_number])
        if round_number % 2:
            caught_up(publisher, subscriber)  # otherwise some changes were never sent
        kill(publisher)
        publisher.wipe()
        publisher.start()
        check_rows(publisher, subscriber)
    assert publisher.value("SELECT count(*) FROM pg_replication_slots WHERE active") == 1


@pytest.mark.long
def test_prepared_transactions_are_applied_once_across_kills(cluster, size):
    publisher, subscriber = make_pair(cluster, "two_phase = true")
    wait_until(lambda: subscriber.value("SELECT subtwophasestate = 'e' FROM pg_subscription"), 60, "two-phase mode")
    for i in range(size(2, 4)):
        with publisher.connect() as connection:
            connection.execute("BEGIN")
            connection.execute("INSERT INTO t VALUES (%s, 0)", [i])
            connection.execute(f"PREPARE TRANSACTION 'g{i}'")
        wait_until(lambda: subscriber.value("SELECT count(*) FROM pg_prepared_xacts") == 1, 60, "the prepared transaction")
        known = progress(subscriber)
        kill(subscriber)
        subscriber.start()
        assert progress(subscriber) >= known
        assert subscriber.value("SELECT count(*) FROM pg_prepared_xacts") == 1
        publisher.sql(f"{'COMMIT' if i % 2 else 'ROLLBACK'} PREPARED 'g{i}'")
        wait_until(lambda: subscriber.value("SELECT count(*) FROM pg_prepared_xacts") == 0, 60, "its end")
        known = progress(subscriber)
        kill(subscriber)
        subscriber.start()
        assert progress(subscriber) >= known
    check_rows(publisher, subscriber)
    assert subscriber.sql("SELECT i FROM t ORDER BY i") == size([(1,)], [(1,), (3,)])


def test_a_branch_of_a_subscriber_leaves_its_parents_slot_alone(cluster):
    publisher, subscriber = make_pair(cluster)
    publisher.sql("INSERT INTO t VALUES (1, 0)")
    caught_up(publisher, subscriber)
    assert progress(subscriber) > 0  # the row is durably committed, so the branch has it
    cluster.branch("copy")
    subscriber.stop()
    copy = cluster.endpoint("copy", settings=SUBSCRIBER)
    assert copy.sql("SELECT subenabled, subslotname FROM pg_subscription") == [(False, None)]
    assert copy.value("SELECT count(*) FROM pg_replication_origin_status") == 0
    assert "apply worker" not in (copy.dir / "postgres.log").read_text()
    publisher.sql("INSERT INTO t VALUES (2, 0)")
    copy.sql("DROP SUBSCRIPTION s")
    assert publisher.value("SELECT count(*) FROM pg_replication_slots") == 1
    # A subscription that was created on the branch stays unchanged, even before it has applied anything.
    copy.sql(f"CREATE SUBSCRIPTION own CONNECTION '{publisher.dsn()}' PUBLICATION p WITH (copy_data = false, enabled = false)")
    copy.restart("immediate")
    copy.sql("ALTER SUBSCRIPTION own ENABLE")
    publisher.sql("INSERT INTO t VALUES (3, 0)")
    subscriber.start()
    check_rows(publisher, subscriber)
    wait_until(lambda: copy.sql("SELECT i FROM t ORDER BY i") == [(1,), (3,)], 60, "the branch's own subscription")
