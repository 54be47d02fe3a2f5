"""What PostgreSQL loses at a restart must not harm endpoints that sleep (docs/concepts/scale-to-zero.md)."""

import os
import signal

import psycopg
import pytest

from harness.control_plane import ControlPlaneCluster
from harness.cluster import wait_until
from harness.stock_server import each_version_with_default
from test_read_only import catch_up, frozen, standby_of
from test_versions import make_cluster_with  # noqa: F401


def insert_in_subtransactions(connection, who, count):
    """Every tenth subtransaction is rolled back, and each has a nested one."""
    connection.execute(f"""DO $$ BEGIN FOR i IN 1..{count} LOOP BEGIN
                               BEGIN INSERT INTO t VALUES ('{who}'); EXCEPTION WHEN division_by_zero THEN END;
                               PERFORM 1 / (i % 10);
                           EXCEPTION WHEN division_by_zero THEN END; END LOOP; END $$""")


def counts(reader):
    query = "SELECT who, count(*) FROM t GROUP BY who"
    return dict(reader.sql(query) if hasattr(reader, "sql") else reader.execute(query).fetchall())


def check_locked(standby, table):
    with pytest.raises(psycopg.errors.LockNotAvailable):
        standby.sql(f"SET lock_timeout = 10; TABLE {table}")


@each_version_with_default(19)
def test_a_standby_starts_beside_many_subtransactions(make_cluster_with, version):
    cluster = make_cluster_with(version)
    main = cluster.endpoint(settings={"max_prepared_transactions": 3})
    main.sql("CREATE TABLE t (who text); CREATE TABLE locked (n int); CREATE TABLE prepared_lock (n int);"
             "CREATE TABLE dropped ();"
             "INSERT INTO t VALUES ('old')")
    big, small, aborted, prepared, late = (main.connect(autocommit=False) for _ in range(5))
    big.execute("SAVEPOINT s; LOCK locked; DELETE FROM t")
    insert_in_subtransactions(big, "big", 5000)  # more subtransactions than PostgreSQL's list of known ones holds
    insert_in_subtransactions(small, "small", 10)
    insert_in_subtransactions(aborted, "aborted", 100)
    insert_in_subtransactions(prepared, "prepared", 100)
    prepared.execute("CREATE TABLE created (); DROP TABLE dropped; LOCK prepared_lock; PREPARE TRANSACTION 'early'")
    insert_in_subtransactions(late, "late", 100)
    main.sql("CHECKPOINT")
    late.execute("PREPARE TRANSACTION 'late'")
    insert_in_subtransactions(big, "big", 100)
    main.sql("INSERT INTO t VALUES ('new')")

    standby = standby_of(cluster)
    expected = {"old": 1, "new": 1}
    assert counts(standby) == expected  # this sets hint bits
    check_locked(standby, "locked")
    check_locked(standby, "prepared_lock")
    with standby.connect() as earlier:
        earlier.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert counts(earlier) == expected
        aborted.rollback()
        small.commit()
        catch_up(standby, main)
        assert counts(standby) == expected | {"small": 9}
        main.sql("CHECKPOINT")
        insert_in_subtransactions(big, "big", 100)
        big.commit()
        catch_up(standby, main)
        assert counts(earlier) == expected
    expected = {"new": 1, "small": 9, "big": 4680}
    assert counts(standby) == expected and standby.sql("TABLE locked") == []
    assert standby.status()["restarts"] == 0

    # The primary dies in such a transaction, while prepared transactions exist that commit later.
    standby.stop()
    insert_in_subtransactions(big, "lost", 100)
    main.sql("CHECKPOINT")
    main.stop("immediate")
    standby.start()
    assert counts(standby) == expected
    check_locked(standby, "prepared_lock")
    main.start()
    main.sql("COMMIT PREPARED 'late'")
    catch_up(standby, main)
    expected["late"] = 90
    assert counts(standby) == expected and standby.status()["restarts"] == 0

    # Replay begins with a shutdown checkpoint, which does not repeat the locks of prepared transactions.
    main.restart()
    standby.restart()
    assert counts(standby) == expected
    check_locked(standby, "prepared_lock")
    check_locked(standby, "dropped")
    main.sql("COMMIT PREPARED 'early'")
    catch_up(standby, main)
    assert counts(standby) == counts(main) == expected | {"prepared": 90}
    assert standby.sql("TABLE prepared_lock") == [] and standby.status()["restarts"] == 0


def test_a_standby_that_could_not_query_the_primary_restarts_before_returning_wrong_results(cluster):
    cluster.expect_log("which was unknown when the standby started")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (who text)")
    with main.connect(autocommit=False) as big:
        insert_in_subtransactions(big, "big", 100)
        main.sql("CHECKPOINT")
        with frozen(main.status()["postgres_pid"]):
            standby = standby_of(cluster)
        assert counts(standby) == {}
    catch_up(standby, main)
    assert counts(standby) == {"big": 90} and standby.status()["restarts"] == 1


@each_version_with_default(14)
def test_a_primary_keeps_a_standbys_rows_from_its_start_on(make_cluster_with, version):
    """The standby's agent polls for the primary only five times a second, and VACUUM is the first statement."""
    cluster = make_cluster_with(version)
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 'row' AS who FROM generate_series(1, 3000)")
    standby = standby_of(cluster, settings={"hot_standby_feedback": "on", "max_standby_streaming_delay": 0})
    assert main.value("SELECT count(backend_xmin) FROM pg_stat_replication") == 1

    def crash():
        os.kill(main.status()["postgres_pid"], signal.SIGKILL)

    def vacuum():
        try:
            main.sql("VACUUM (TRUNCATE false) t")
            return True
        except psycopg.OperationalError:
            return False

    with standby.connect() as reader:
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        assert counts(reader) == {"row": 3000}
        main.sql("DELETE FROM t")
        for restart in (crash, main.restart, lambda: main.restart("immediate")):
            restart()
            wait_until(vacuum, 120, "the primary", interval=0.005)
            main.sql("CREATE TABLE flushed (); DROP TABLE flushed")
            catch_up(standby, main)
            assert counts(reader) == {"row": 3000}
    wait_until(lambda: main.sql("SELECT application_name FROM pg_stat_replication") == [("standby",)],
               what="the handover")

    def is_pruned():
        main.sql("VACUUM t")
        return main.value("SELECT pg_relation_size('t')") == 0
    wait_until(is_pruned, what="the rows to be pruned once the query has ended", interval=0.2)


@pytest.mark.cold
@each_version_with_default(14)
def test_a_logical_slot_keeps_its_confirmed_position_over_a_restart(make_cluster_with, version):
    main = make_cluster_with(version).endpoint(settings={"wal_level": "logical"})
    main.sql("CREATE TABLE t (n int)")
    main.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    for n in range(2):  # the first confirmation also moves restart_lsn, which makes PostgreSQL save the slot
        main.sql("INSERT INTO t VALUES (%s)", n)
        end = main.lsn()
        main.tool("pg_recvlogical", "-d", "postgres", "-S", "s", "--start", "--endpos", end, "-f", "-")
        wait_until(lambda: not main.value("SELECT active FROM pg_replication_slots"))
    confirmed = main.value("SELECT confirmed_flush_lsn::text FROM pg_replication_slots")
    main.restart()
    assert main.value("SELECT confirmed_flush_lsn::text FROM pg_replication_slots") == confirmed


def test_short_wakes_are_vacuumed_and_an_exported_snapshot_keeps_the_endpoint_awake(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    branch = cluster.api.project()
    cluster.helium("endpoint", "set", branch.endpoint_id, "-c", "wal_level=logical")
    cluster.api("PATCH", branch.endpoint, {"endpoint": {"suspend_timeout_seconds": 4}})
    cluster.helium("endpoint", "restart", branch.endpoint_id)
    assert branch.sql("SHOW autovacuum_naptime") == "2s"

    with branch.connect() as awake:
        awake.execute("SELECT pg_advisory_lock(1)")
        with branch.admin(replication="database") as exporter:
            exporter.execute("CREATE_REPLICATION_SLOT s TEMPORARY LOGICAL test_decoding EXPORT_SNAPSHOT")
            wait_until(lambda: "open transaction" in
                       cluster.api("GET", branch.endpoint)["endpoint"].get("keeps_awake", []))
        awake.execute("CREATE TABLE t AS SELECT generate_series(1, 2000)")
    wait_until(lambda: branch.sql("SELECT autoanalyze_count FROM pg_stat_user_tables WHERE relname = 't'"),
               interval=0.5)
