"""The effects of a record beyond its blocks are durable: two-phase files, commit timestamps, multixacts, relation maps.

Goal: this state is unchanged after a start without local files, and on a branch. docs/internals/ingest.md has the full list.

Method: SQL makes PostgreSQL write such records. The tests then check a compute whose directory was deleted, and a
compute on a branch.
"""

import contextlib

import psycopg
import pytest

pytestmark = pytest.mark.cold


def restart_without_local_files(endpoint):
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()


def test_prepared_transactions_on_a_branch(cluster):
    """Both branches have the prepared transactions, and each finishes them independently."""
    settings = {"max_prepared_transactions": "10"}
    endpoint = cluster.endpoint(settings=settings)
    endpoint.sql("CREATE TABLE t (x text)")
    endpoint.sql("CREATE TABLE doomed AS SELECT generate_series(1, 1000) i")
    with endpoint.connect() as connection:
        connection.execute("BEGIN")
        connection.execute("INSERT INTO t VALUES ('top')")
        connection.execute("SAVEPOINT s")
        connection.execute("INSERT INTO t VALUES ('sub')")
        connection.execute("DROP TABLE doomed")
        connection.execute("CREATE TABLE born AS SELECT generate_series(1, 500) i")
        connection.execute("PREPARE TRANSACTION 'two'")
    cluster.branch("other")
    restart_without_local_files(endpoint)
    other = cluster.endpoint("other")  # its own setting is too low and is raised
    for where in (endpoint, other):
        assert where.sql("SELECT gid FROM pg_prepared_xacts") == [("two",)]
        assert where.value("SELECT count(*) FROM t") == 0
        with where.connect() as connection, pytest.raises(psycopg.errors.LockNotAvailable):
            connection.execute("SET lock_timeout = '100ms'")
            connection.execute("SELECT count(*) FROM doomed")
    endpoint.sql("COMMIT PREPARED 'two'")
    other.sql("ROLLBACK PREPARED 'two'")
    restart_without_local_files(endpoint)
    restart_without_local_files(other)
    for where in (endpoint, other):
        assert where.value("SELECT count(*) FROM pg_prepared_xacts") == 0
    assert endpoint.sql("SELECT x FROM t ORDER BY x") == [("sub",), ("top",)]
    assert endpoint.value("SELECT count(*) FROM born") == 500
    assert endpoint.value("SELECT to_regclass('doomed') IS NULL")
    assert other.value("SELECT count(*) FROM t") == 0
    assert other.value("SELECT count(*) FROM doomed") == 1000
    assert other.value("SELECT to_regclass('born') IS NULL")
    endpoint.amcheck()
    other.amcheck()


@pytest.mark.parametrize("version", [15, 19])  # 19 has another format for multixacts.
@pytest.mark.long
def test_records_that_change_several_slru_pages_are_stored_completely(cluster_of_version):
    """The pageserver divides such records among their pages. PostgreSQL's own pages before the restart are the oracle."""
    endpoint = cluster_of_version.endpoint(settings={"track_commit_timestamp": "on", "max_prepared_transactions": "5", "autovacuum": "off"})
    endpoint.sql("CREATE TABLE t (i int); CREATE TABLE locked AS SELECT 1")
    first_xid = endpoint.value("SELECT txid_current()")
    for ending in (["COMMIT"], ["ROLLBACK"], ["PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'"]):
        with endpoint.connect() as connection:
            # A page of pg_xact has 32,768 transactions. Every seventh subtransaction is rolled back.
            connection.execute("""BEGIN; DO $$BEGIN FOR i IN 1..35000 LOOP
                                    BEGIN INSERT INTO t VALUES (i); PERFORM 1 / (i % 7); EXCEPTION WHEN division_by_zero THEN END;
                                  END LOOP; END$$""")
            for statement in ending:
                connection.execute(statement)
    last_xid = endpoint.value("SELECT txid_current()")
    with contextlib.ExitStack() as stack:  # Each lock creates a multixact with one more member.
        for i in range(64):
            stack.enter_context(endpoint.connect(autocommit=False)).execute(f"TABLE locked FOR {'KEY' if i % 3 else ''} SHARE")
        last_multixact = endpoint.value("SELECT xmax::text FROM locked")

    def read_slrus():
        return (endpoint.sql(f"""SELECT txid_status(x), pg_xact_commit_timestamp(x::text::xid), count(*), sum(x)
                                 FROM generate_series({first_xid + 1}, {last_xid - 1}) x GROUP BY 1, 2 ORDER BY 1, 2"""),
                endpoint.sql(f"SELECT * FROM generate_series(1, {last_multixact}) m, pg_get_multixact_members(m::text::xid)"))

    transactions, members = read_slrus()
    assert len(members) > 1636, "the members fill more than one page"
    restart_without_local_files(endpoint)
    assert read_slrus() == (transactions, members)
    assert endpoint.value("SELECT count(*) FROM t") == 60000


@pytest.mark.long
def test_commit_timestamps_are_switched_on_and_off(cluster):
    endpoint = cluster.endpoint(settings={"track_commit_timestamp": "on"})

    def write(name):
        """Runs a transaction with a subtransaction and returns their ids."""
        with endpoint.connect() as connection:
            connection.execute(f"CREATE TABLE {name} (i int)")
            connection.execute("BEGIN")
            connection.execute(f"INSERT INTO {name} VALUES (1)")
            connection.execute("SAVEPOINT s")
            connection.execute(f"INSERT INTO {name} VALUES (2)")
            connection.execute("COMMIT")
            return [row[0] for row in connection.execute(f"SELECT xmin::text FROM {name} ORDER BY i")]

    def times(where, xids):
        return [where.value(f"SELECT pg_xact_commit_timestamp('{xid}'::xid)") for xid in xids]

    first = write("a")
    known = times(endpoint, first)
    assert None not in known
    cluster.branch("other")
    restart_without_local_files(endpoint)
    assert times(endpoint, first) == known
    # Turning the setting off removes the timestamps, and turning it on again does not restore them.
    endpoint.stop()
    endpoint.settings = {"track_commit_timestamp": "off"}
    endpoint.wipe()
    endpoint.start()
    second = write("b")
    with pytest.raises(psycopg.Error, match="track_commit_timestamp"):
        times(endpoint, second)
    endpoint.stop("immediate")
    endpoint.settings = {"track_commit_timestamp": "on"}
    endpoint.wipe()
    endpoint.start()
    third = write("c")
    assert times(endpoint, first + second) == [None] * 4
    known_later = times(endpoint, third)
    assert None not in known_later
    restart_without_local_files(endpoint)
    assert times(endpoint, first + third) == [None, None, *known_later]
    # The branch was made before that.
    other = cluster.endpoint("other", settings={"track_commit_timestamp": "on"})
    assert times(other, first) == known


@pytest.mark.long
def test_relation_maps_of_a_database_and_the_shared_one(cluster):
    """VACUUM FULL and REINDEX of mapped catalogs record the new file only in a map file."""
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE DATABASE second")
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 100) i", database="second")
    cluster.branch("before")
    maps = ("SELECT array_agg(pg_relation_filenode(oid) ORDER BY oid) FROM pg_class "
            "WHERE oid < 16384 AND relfilenode = 0 AND relkind IN ('r', 'i', 't')")
    old = {database: endpoint.value(maps, database=database) for database in ("postgres", "second")}
    for _ in range(2):
        for database in ("postgres", "second"):
            for statement in ("VACUUM FULL pg_class", "VACUUM FULL pg_proc", "REINDEX INDEX pg_class_oid_index"):
                endpoint.sql(statement, database=database)
        for statement in ("VACUUM FULL pg_database", "VACUUM FULL pg_authid", "REINDEX TABLE pg_shdepend"):
            endpoint.sql(statement)
        new = {database: endpoint.value(maps, database=database) for database in ("postgres", "second")}
        restart_without_local_files(endpoint)
        assert {database: endpoint.value(maps, database=database) for database in ("postgres", "second")} == new
        assert new != old
    other = cluster.endpoint("before")
    assert {database: other.value(maps, database=database) for database in ("postgres", "second")} == old
    for where in (endpoint, other):
        assert where.value("SELECT sum(i) FROM t", database="second") == 5050
        where.amcheck()


@pytest.mark.long
def test_multixact_segments_are_truncated(cluster):
    """Creates more than two segments of multixacts. After freezing, the old segments are removed permanently."""
    endpoint = cluster.endpoint(settings={"synchronous_commit": "off", "autovacuum": "off", "vacuum_multixact_freeze_min_age": "0",
                                          "vacuum_multixact_freeze_table_age": "0"})
    endpoint.sql("CREATE TABLE t AS SELECT 1 i")
    endpoint.sql("""CREATE PROCEDURE lock_often(n int) LANGUAGE plpgsql AS $$
                    BEGIN FOR k IN 1..n LOOP PERFORM * FROM t FOR KEY SHARE; COMMIT; END LOOP; END $$""")
    segments = "SELECT array_agg(name ORDER BY name) FROM pg_ls_dir('pg_multixact/{}') name"
    with endpoint.connect(autocommit=False) as holder:
        holder.execute("SELECT * FROM t FOR KEY SHARE")
        endpoint.sql("CALL lock_often(70000)")
        endpoint.sql("CHECKPOINT")  # segments become files only when they are written
        members = {kind: endpoint.value(segments.format(kind)) for kind in ("offsets", "members")}
        assert "0000" in members["offsets"] and "0001" in members["offsets"]
        holder.rollback()
    cluster.branch("other")
    for database in ("template1", "postgres"):
        endpoint.sql("VACUUM (FREEZE)", database=database)
    endpoint.sql("ALTER DATABASE template0 ALLOW_CONNECTIONS true")
    endpoint.sql("VACUUM (FREEZE)", database="template0")
    endpoint.sql("CHECKPOINT")
    left = {kind: endpoint.value(segments.format(kind)) for kind in ("offsets", "members")}
    assert "0000" not in left["offsets"] and "0000" not in left["members"], left
    restart_without_local_files(endpoint)
    for kind in ("offsets", "members"):
        assert endpoint.value(segments.format(kind)) == left[kind]
    assert endpoint.value("SELECT count(*) FROM t") == 1
    endpoint.amcheck()
    other = cluster.endpoint("other")
    for kind in ("offsets", "members"):
        assert other.value(segments.format(kind)) == members[kind]
    assert other.value("SELECT count(*) FROM t") == 1
