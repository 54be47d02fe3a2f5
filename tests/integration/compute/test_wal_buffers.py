"""Commits continue while PostgreSQL's WAL buffers are full and inserters wait for the lock of the process that
syncs."""

import concurrent.futures
import random
import time


def test_a_sync_does_not_wait_for_a_record_whose_inserter_waits_for_the_sync(cluster, size):
    endpoint = cluster.endpoint(settings={"wal_buffers": "32kB"})
    endpoint.sql("CREATE TABLE t (client int)")
    deadline = time.monotonic() + size(4, 60)

    def commit(client):
        commits = 0
        with endpoint.connect() as connection:
            while time.monotonic() < deadline:
                length = random.choice((10, 10, 10, 40000))
                connection.execute(f"INSERT INTO t SELECT {client} FROM pg_logical_emit_message(true, 'p', repeat('x', {length}))")
                commits += 1
        return client, commits

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        acknowledged = {client: commits for client, commits in pool.map(commit, range(12)) if commits}
    endpoint.restart("immediate")
    assert acknowledged and dict(endpoint.sql("SELECT client, count(*) FROM t GROUP BY 1")) == acknowledged


def test_a_record_beyond_the_proposers_buffer_is_committed(cluster):
    endpoint = cluster.endpoint()
    endpoint.tool("psql", "-Xc", "SELECT pg_logical_emit_message(true, 'large', repeat('x', 70 << 20)); CREATE TABLE t AS SELECT 1",
                  timeout=90)
    endpoint.replace_machine()
    assert endpoint.value("TABLE t") == 1
