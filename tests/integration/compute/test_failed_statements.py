"""Storage removes what PostgreSQL removes from its disk after a statement has failed or was canceled.

Method: a statement is canceled at a known step, where it waits for a row lock or for a stopped pageserver. A branch
that is created right afterwards shows what storage has. The WAL writer is slow, so it flushes nothing by chance.
"""

import concurrent.futures
import contextlib

import psycopg
import pytest

from harness.cluster import wait_until
from harness.stock_server import each_version_with_default
from test_read_only import catch_up, frozen, standby_of

pytestmark = pytest.mark.cold

SETTINGS = {"wal_writer_delay": "10s", "wal_writer_flush_after": "1GB", "bgwriter_delay": "10s", "autovacuum": "off",
            "allow_in_place_tablespaces": "on"}


def cancel_when(connection, statement, condition, while_waiting=contextlib.nullcontext()):
    with concurrent.futures.ThreadPoolExecutor(1) as pool, while_waiting:
        running = pool.submit(connection.execute, statement)
        try:
            wait_until(lambda: running.done() or condition(), 60, f"the step of '{statement}'")
        finally:
            connection.cancel()
        with pytest.raises(psycopg.Error, match="cancel"):
            running.result(60)


def logical_size(cluster, timeline_id):
    return cluster.pageserver("GET", cluster.timeline_path(timeline_id) + "/size")["logical_bytes"]


def branch_now(cluster, name):
    """Returns the endpoint and the logical size of a new branch."""
    timeline_id, _ = cluster.branch(name)
    return cluster.endpoint(name, settings=SETTINGS), logical_size(cluster, timeline_id)


def assert_same_size(size, before):
    assert abs(size - before) < 1_000_000  # catalogs grow a little; a database has 7 MB


def directories_in_tablespaces(endpoint):
    return list((endpoint.dir / "pgdata" / "pg_tblspc").glob("*/PG_*/*"))


@each_version_with_default(14)
def test_a_canceled_move_of_a_database_leaves_no_copy(cluster_of_version, version):
    cluster = cluster_of_version
    main = cluster.endpoint(settings=SETTINGS)
    main.sql("CREATE TABLESPACE other LOCATION ''")
    main.sql("CREATE DATABASE app")
    replica = standby_of(cluster, settings=SETTINGS)
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS n", database="app")
    cluster.wait_for_ingest(main.lsn())
    before = logical_size(cluster, cluster.main_id)

    def copy_is_in_storage():
        waits = main.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'transactionid'")
        if waits:
            main.sql("CREATE TABLE flushes_the_copy ()")
        return waits

    # The move waits for this row after it has copied the files and logged the copy.
    with main.connect(autocommit=False) as holder, main.connect() as mover:
        holder.execute("UPDATE pg_database SET datconnlimit = -1 WHERE datname = 'app'")
        cancel_when(mover, "ALTER DATABASE app SET TABLESPACE other", copy_is_in_storage)
        child, size = branch_now(cluster, "canceled")
    assert_same_size(size, before)
    child.sql("DROP TABLESPACE other")
    assert child.value("SELECT count(*) FROM t", database="app") == 1000
    catch_up(replica, main)
    assert replica.value("SELECT count(*) FROM t", database="app") == 1000
    assert directories_in_tablespaces(replica) == []
    replica.stop()

    # A move that succeeds logs the removal of its source after its commit, and PostgreSQL does not flush that record.
    main.restart()
    main.sql("ALTER DATABASE app SET TABLESPACE other")
    after_the_move = main.value("SELECT clock_timestamp()::text")
    main.restart("immediate")
    cluster.helium("timeline", "branch", "--branch-name", "then", "--at", after_the_move)
    main.sql("ALTER DATABASE app SET TABLESPACE pg_default")
    assert main.value("SELECT count(*) FROM t", database="app") == 1000
    cluster.endpoint("then").sql("ALTER DATABASE app SET TABLESPACE pg_default")


def test_a_move_that_is_canceled_while_it_copies_does_not_disturb_a_replica(cluster):
    main = cluster.endpoint(settings=SETTINGS)
    main.sql("CREATE TABLESPACE other LOCATION ''")
    main.sql("CREATE DATABASE app")
    main.restart()
    replica = standby_of(cluster, settings=SETTINGS)
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS n", database="app")
    catch_up(replica, main)
    with main.connect() as mover, replica.connect("app") as reader:
        for tablespace in ("other", "pg_default"):  # caches the catalogs that a move reads
            mover.execute(f"ALTER DATABASE template1 SET TABLESPACE {tablespace}")
        cancel_when(mover, "ALTER DATABASE app SET TABLESPACE other", lambda: directories_in_tablespaces(main),
                    frozen(cluster.pid("pageserver")))
        mover.execute("DROP TABLESPACE other")
        catch_up(replica, main)
        assert reader.execute("SELECT count(*) FROM t").fetchone() == (1000,)


@pytest.mark.parametrize("strategy", ["wal_log", "file_copy"])
def test_a_canceled_create_database_leaves_nothing(cluster, strategy):
    main = cluster.endpoint(settings=SETTINGS)
    with main.connect() as creator:
        creator.execute(f"CREATE DATABASE caches_the_catalogs TEMPLATE template1 STRATEGY {strategy}")
        creator.execute("SELECT pg_database_size('template0')")  # caches the list of its files, but no page
        cluster.wait_for_ingest(main.lsn())
        before = logical_size(cluster, cluster.main_id)
        create = f"CREATE DATABASE app TEMPLATE template0 STRATEGY {strategy} OID 90000"
        cancel_when(creator, create, (main.dir / "pgdata" / "base" / "90000").exists,
                    frozen(cluster.pid("pageserver")))
    child, size = branch_now(cluster, "kid")
    assert_same_size(size, before)
    child.sql(create)


def test_a_rollback_removes_its_files_from_storage(cluster):
    main = cluster.endpoint(settings=SETTINGS)
    main.sql("CREATE TABLESPACE other LOCATION ''")
    for table in ("cached", "cold"):
        main.sql(f"CREATE TABLE {table} AS SELECT generate_series(1, 1000) AS n")
    main.restart()

    # The transaction holds the table's lock already, so nothing gives the subtransaction an id before it fails.
    with main.connect() as connection:
        for statement in ("ALTER TABLE cached SET TABLESPACE other", "ALTER TABLE cached SET TABLESPACE pg_default",
                          "CHECKPOINT", "SELECT pg_relation_size('cold'), pg_relation_size('cached')", "BEGIN",
                          "ALTER TABLE cold SET (fillfactor = 100)", "LOCK cold", "SAVEPOINT a"):
            connection.execute(statement)
        cancel_when(connection, "ALTER TABLE cold SET TABLESPACE other",
                    lambda: list((main.dir / "cache" / "pg_tblspc").glob("*/PG_*/*/*")),
                    frozen(cluster.pid("pageserver")))
        connection.execute("ROLLBACK TO a")
        connection.execute("COMMIT")
    branch_now(cluster, "savepoint")[0].sql("DROP TABLESPACE other")

    with main.connect(autocommit=False) as connection:
        connection.execute("CREATE TABLE loaded TABLESPACE other AS SELECT generate_series(1, 1000) AS n")
        main.sql("CREATE TABLE flushes_the_load ()")
        connection.rollback()
        main.restart("immediate")
    main.sql("DROP TABLESPACE other")


def test_a_rollback_returns_and_releases_its_locks_without_a_quorum(cluster):
    main = cluster.endpoint(settings=SETTINGS)
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 10) AS n")
    with main.connect(autocommit=False) as writer, main.connect() as reader:
        count = "SELECT count(*) FROM t"
        reader.execute(count)
        writer.execute("TRUNCATE t")
        with concurrent.futures.ThreadPoolExecutor(1) as pool, frozen(cluster.pid("sk1")), frozen(cluster.pid("sk2")):
            pool.submit(writer.rollback).result(30)
            assert pool.submit(reader.execute, count).result(30).fetchone() == (10,)


@pytest.mark.long
def test_orphans_of_an_open_transaction_do_not_disturb_a_branch(cluster):
    main = cluster.endpoint(settings=SETTINGS)
    with main.connect(autocommit=False) as loader, main.connect() as creator:
        loader.execute("CREATE TABLE loaded AS SELECT generate_series(1, 1000) AS n")

        def flush():
            loader.execute("SELECT pg_switch_wal()")
            return loader.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()[0]

        flush()  # caches the catalogs that it reads
        creator.execute("CREATE DATABASE caches_the_catalogs")
        creator.execute("SELECT pg_database_size('template0')")  # caches the list of its files, but no page
        with concurrent.futures.ThreadPoolExecutor(2) as pool, frozen(cluster.pid("pageserver")):
            pool.submit(creator.execute, "CREATE DATABASE app TEMPLATE template0")
            directories = main.dir / "pgdata" / "base"
            wait_until(lambda: len(list(directories.glob("*/PG_VERSION"))) == 5, 60, "the directory of the database")
            branch_point = pool.submit(flush).result(30)
            creator.cancel()
    cluster.branch("kid", lsn=branch_point)
    child = cluster.endpoint("kid", settings=SETTINGS)
    child.sql("CREATE TABLE loaded AS SELECT generate_series(1, 10) AS n")
    child.sql("CREATE DATABASE app TEMPLATE template0")
    child.restart("immediate")
    assert child.value("SELECT count(*) FROM loaded") == 10
    assert child.value("SELECT current_database()", database="app") == "app"
