"""Tests index builds larger than the cache. PostgreSQL logs their pages only at the end, so evicted pages go to storage
as page messages.

Goal: the cache stays within its budget and storage gets the index that PostgreSQL built, even with aborts, truncations
and a stop.

Method: long keys make a large index from few rows. A compute without local files then looks up each key.
"""

import psycopg
import pytest

from harness.cluster import wait_until
from harness.stock_server import each_version_only_15_by_default
from test_cache import BUDGET, largest_size, make_small_cache_endpoint, verify_pages  # noqa: F401

KEY = "(lpad({0}::text, 6, '0') || repeat(md5({0}::text), 14)) COLLATE \"C\""
INDEXES = {"gin": (f"ARRAY[{KEY}]", "@>", 14000), "spgist": (KEY, "=", 24000)}


def fill(session, rows):
    session.execute(f"INSERT INTO t SELECT generate_series(1, {rows})")


def build(method):
    return f"CREATE INDEX big ON t USING {method} (({INDEXES[method][0].format('i')}))"


def index_lookup_results(endpoint, method, step):
    key, operator, rows = INDEXES[method]
    with endpoint.connect() as session:
        session.execute("SET enable_seqscan = off; SET jit = off")
        return session.execute(f"SELECT sum((SELECT count(*) FROM t WHERE {key.format('i')} {operator} {key.format('n')}))"
                               f"FROM generate_series(1, {rows}, {step}) n").fetchone()[0]


@each_version_only_15_by_default
@pytest.mark.parametrize("method", ["gin", pytest.param("spgist", marks=pytest.mark.long)])
@pytest.mark.long
def test_a_build_of_three_times_the_cache(make_small_cache_endpoint, version, method):
    endpoint = make_small_cache_endpoint(version, maintenance_work_mem="1MB")
    rows = INDEXES[method][2]
    with endpoint.connect() as session:
        session.execute("CREATE TABLE t (i int)")
        fill(session, rows)
        session.execute(build(method))
    assert endpoint.value("SELECT pg_relation_size('big')") >= 3 * BUDGET
    assert largest_size(endpoint) <= 1.5 * BUDGET
    verify_pages(endpoint)
    endpoint.restart("immediate")
    assert index_lookup_results(endpoint, method, 5) == rows / 5


def test_a_sorted_gist_build_is_evicted_from_the_cache(make_small_cache_endpoint):
    endpoint = make_small_cache_endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT point(i, i) p FROM generate_series(1, 45000) i")
    endpoint.sql("CREATE INDEX big ON t USING gist (p) INCLUDE (p, p, p, p, p, p, p, p, p, p, p, p, p, p, p, p)")
    assert endpoint.value("SELECT pg_relation_size('big')") >= 3 * BUDGET > 1.5 * largest_size(endpoint)
    assert endpoint.value("SELECT count(*) FROM t WHERE p <@ box '(101,101),(30100,30100)'") == 30000


@pytest.mark.cold
@pytest.mark.long
@pytest.mark.parametrize("version, method", [(14, "spgist"), (15, "gin"), (18, "gin"), (19, "gin")])
def test_builds_beside_an_abort_truncations_and_a_stop(make_small_cache_endpoint, version, method):
    endpoint = make_small_cache_endpoint(version, stress=True, maintenance_work_mem="1MB")
    with endpoint.connect() as session:
        session.execute("BEGIN; CREATE TABLE t (i int)")
        for _ in range(3):
            fill(session, 5000)
            session.execute("DROP INDEX IF EXISTS big")
            # truncates in place, because this transaction created the table
            session.execute(build(method) + "; TRUNCATE t")
        fill(session, 100)
        session.execute("COMMIT")
        verify_pages(endpoint)
        assert index_lookup_results(endpoint, method, 1) == 100

        session.execute("DROP INDEX big; TRUNCATE t")
        fill(session, 200000)
        with pytest.raises(psycopg.errors.DivisionByZero):
            session.execute(build(method) + " WHERE 1 / (i - 12000) < 2")
        verify_pages(endpoint)

        target_count = endpoint.metric("cache_blocks_carried_total") + 500
        session.pgconn.send_query(build(method).encode())
        wait_until(lambda: endpoint.metric("cache_blocks_carried_total") > target_count, 120, "page messages")
        endpoint.stop()
        session.close()
    log = (endpoint.dir / "postgres.log").read_text()
    assert "PANIC" not in log and "database system is shut down" in log
    endpoint.start()
    verify_pages(endpoint)
