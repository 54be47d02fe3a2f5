"""Dropping an unlogged relation that was not used since a warm start gives no error, and frees its cache.

Method: the commit is held until the pageserver has dropped the relation, and only then removes the files.
"""

from harness.cluster import wait_until
from harness.held_commit import SETTINGS, held_commit

STATEMENTS = {
    "dropped": "DROP TABLE dropped",
    "index_dropped": "DROP INDEX index_dropped_k_idx",
    "truncated": "TRUNCATE truncated",
    "reindexed": "REINDEX TABLE reindexed",
    "logged": "ALTER TABLE logged SET LOGGED",
    "rewritten": "VACUUM FULL rewritten",
    "retyped": "ALTER TABLE retyped ALTER k TYPE varchar(200)",
}
MB = 1 << 20


def create(endpoint, table, rows, database="postgres"):
    endpoint.sql(f"CREATE UNLOGGED TABLE {table} AS SELECT md5(g::text) || repeat('x', 100) k "
                 f"FROM generate_series(1, {rows}) g; CREATE INDEX ON {table} (k)", database=database)


def restart_and_list(endpoint):
    """After a few relations of a database have been opened, the agent fetches and caches the list of all its
    relations."""
    endpoint.restart()
    assert endpoint.status()["start"]["warm"]
    endpoint.sql("SELECT count(*) FROM information_schema.columns")


def test_statements_that_remove_an_unused_unlogged_relation_give_no_warning(cluster):
    endpoint = cluster.endpoint(settings=SETTINGS)
    for table in STATEMENTS:
        create(endpoint, table, 200)
    restart_and_list(endpoint)
    for statement in STATEMENTS.values():
        with held_commit(endpoint, statement):
            pass
    for table in STATEMENTS.keys() - {"dropped"}:
        assert endpoint.value(f"SELECT count(*) FROM {table}") == (0 if table == "truncated" else 200), table
    assert "could not" not in (endpoint.dir / "postgres.log").read_text()


def test_the_cache_of_a_dropped_unlogged_table_is_freed(cluster):
    endpoint = cluster.endpoint(settings=SETTINGS)
    endpoint.sql("CREATE DATABASE gone")
    for database in ("postgres", "gone"):
        create(endpoint, "u", 30000, database)
    size = endpoint.value("SELECT pg_total_relation_size('u')")
    restart_and_list(endpoint)
    endpoint.sql("SELECT count(*) FROM information_schema.columns", database="gone")

    def present():
        return endpoint.status()["cache"]["present_bytes"]

    before = present()
    with held_commit(endpoint, "DROP TABLE u"):
        pass
    wait_until(lambda: present() < before - size + 2 * MB, what="the release of the table's blocks")
    before = present()
    endpoint.sql("DROP DATABASE gone")
    wait_until(lambda: present() < before - size + 2 * MB, what="the release of the database's blocks")
    before = present()
    endpoint.restart()
    assert endpoint.status()["start"]["adopted_bytes"] < before + 2 * MB
    assert "could not" not in (endpoint.dir / "postgres.log").read_text()
