"""With a database larger than the cache, evicted blocks are fetched again correctly and the cache stays within its
budget.

Shared buffers are small, so pages are written and read again within one statement. In stress mode every evictable block
is evicted immediately. A block that differs from storage's version logs an error, which fails the test.
"""

import json
import os
import signal
import threading

import pytest

from harness import failpoints
from harness.cluster import PG_DISTRIB_DIR, freeze, wait_until
from harness.stock_server import each_version_with_default

MEGABYTE = 1 << 20
BUDGET = 4 * MEGABYTE


@pytest.fixture
def make_small_cache_endpoint(make_cluster, monkeypatch):
    failpoints.patch(monkeypatch, cache_waits_for_storage=True)

    def make(version=15, cache="4MB", stress=False, **settings):
        if not os.access(PG_DISTRIB_DIR / f"v{version}" / "bin" / "postgres", os.X_OK):
            pytest.skip(f"PostgreSQL {version} is not installed")
        cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant_options=["--pg-version", str(version)])
        cluster.expect_log("beyond its budget")
        endpoint = cluster.endpoint(settings={"shared_buffers": "1MB", "autovacuum": "off"} | settings, start=False)
        cluster.helium("endpoint", "set", "main", "--cache-size", cache)
        cluster.helium("endpoint", "start", "main", env=failpoints.env(cache_stress=True) if stress else None)
        return endpoint
    return make


def wide_table(session, name, pages, kind=""):
    """Creates a table with ten rows per page."""
    session.execute(f"CREATE {kind} TABLE {name} (i int, pad text) WITH (fillfactor = 10)")
    session.execute(f"INSERT INTO {name} SELECT i, repeat('x', 40) FROM generate_series(1, {10 * pages}) i")


def largest_size(endpoint):
    return (endpoint.dir / "cache" / "blocks").stat().st_size


def cycle_shared_buffers(endpoint):
    """Writes all shared buffers and replaces their contents. In stress mode the cache then evicts the blocks that it
    can."""
    endpoint.sql("CHECKPOINT")
    endpoint.sql("CREATE EXTENSION IF NOT EXISTS pg_prewarm")
    endpoint.sql("SELECT pg_prewarm(r) FROM generate_series(1, 4), unnest('{pg_proc,pg_attribute,pg_description}'::regclass[]) r")
    endpoint.cluster.wait_for_ingest(endpoint.lsn())
    target_count = endpoint.metric("cache_horizons_total") + 8
    wait_until(lambda: endpoint.metric("cache_horizons_total") >= target_count, 120, "horizons")


def verify_pages(endpoint):
    report = json.loads(endpoint.cluster.helium("verify", "main", "--pages", "--json", timeout=1800))
    assert report["differences"] == 0, report


@each_version_with_default(14)
def test_one_transaction_writes_three_times_the_cache_beside_a_long_and_a_prepared_one(make_small_cache_endpoint, version):
    endpoint = make_small_cache_endpoint(version, max_prepared_transactions=1)
    endpoint.sql("BEGIN; CREATE TABLE prepared AS SELECT 1 i; PREPARE TRANSACTION 'p'")
    with endpoint.connect(autocommit=False) as dump, endpoint.connect(autocommit=False) as session:
        dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class")
        wide_table(session, "t", 800)
        session.execute("DECLARE first CURSOR FOR SELECT count(*), sum(i) FROM t")
        session.execute("INSERT INTO t SELECT * FROM t")
        session.execute("DECLARE second CURSOR FOR SELECT count(*), sum(i) FROM t")
        assert session.execute("UPDATE t SET i = -i WHERE i % 2 = 0").rowcount == 8000
        assert session.execute("FETCH first").fetchall() == [(8000, 32_004_000)]
        assert session.execute("FETCH second").fetchall() == [(16000, 64_008_000)]
    assert endpoint.metric("cache_blocks_evicted_unsettled_total") > 1000
    assert largest_size(endpoint) < 2 * BUDGET
    endpoint.sql("COMMIT PREPARED 'p'")
    # On an idle server only hint bits are written.
    assert endpoint.sql("SELECT count(*), sum(t.i) FROM t, prepared") == [(16000, -8000)]
    assert largest_size(endpoint) < 2 * BUDGET
    verify_pages(endpoint)


@pytest.mark.long
@pytest.mark.parametrize("method, key, condition", [("gin", "ARRAY[lpad(i::text, 500, '0')]", "@> ARRAY[lpad('7', 500, '0')]"),
                                                    ("gist", "point(i, i)", "<@ box '(7,7),(7,7)'")], ids=["gin", "gist"])
def test_an_index_grows_to_three_times_the_cache_beside_a_long_dump(make_small_cache_endpoint, method, key, condition):
    endpoint = make_small_cache_endpoint()
    index_options = "WITH (fastupdate = off)" if method == "gin" else "INCLUDE (pad)"
    endpoint.sql(f"CREATE TABLE t (i int, pad text); CREATE INDEX big ON t USING {method} (({key})) {index_options}")
    with endpoint.connect(autocommit=False) as dump, endpoint.connect() as session:
        dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t")
        for first in range(0, 16000, 1000):
            session.execute(f"INSERT INTO t SELECT i, repeat('x', 450) FROM generate_series({first}, {first + 999}) i")
        assert dump.execute("SELECT count(*) FROM t").fetchone() == (0,)
        assert endpoint.value("SELECT pg_relation_size('big')") >= 3 * BUDGET
        assert largest_size(endpoint) < 2 * BUDGET
        session.execute("SET enable_seqscan = off")
        assert session.execute(f"SELECT i FROM t WHERE {key} {condition}").fetchall() == [(7,)]
    verify_pages(endpoint)


@pytest.mark.cold
@each_version_with_default(18)
@pytest.mark.long
def test_the_last_checkpoint_writes_three_times_the_cache(make_small_cache_endpoint, version):
    endpoint = make_small_cache_endpoint(version, shared_buffers="32MB", bgwriter_lru_maxpages=0)
    with endpoint.connect() as session, open(endpoint.dir / "cache" / "blocks", "rb") as blocks:
        wide_table(session, "t", 1600)
        endpoint.restart()
        assert os.fstat(blocks.fileno()).st_size < 2 * BUDGET
    assert "database system is shut down" in (endpoint.dir / "postgres.log").read_text()
    assert endpoint.value("SELECT count(*) FROM t") == 16000


def test_unevictable_blocks_grow_the_cache_and_log_a_warning(make_small_cache_endpoint):
    endpoint = make_small_cache_endpoint()
    assert "4MB or more" in endpoint.cluster.expect_error("endpoint", "set", "main", "--cache-size", "100")
    with endpoint.connect() as session:
        wide_table(session, "u", 1600, "UNLOGGED")
        wait_until(lambda: endpoint.metric("cache_staying_unlogged_bytes") >= 3 * BUDGET, what="the count")
        wait_until(lambda: "beyond its budget" in (endpoint.dir / "compute.log").read_text(), what="the warning")
        assert endpoint.value("SELECT count(*) FROM u") == 16000
        session.execute("DROP TABLE u")
        wait_until(lambda: endpoint.metric("cache_size_bytes") == BUDGET, what="the budget")

        # Without the WAL writer, the background writer takes the samples.
        wal_writer = endpoint.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")

        def stop_while_sleeping():
            os.kill(wal_writer, signal.SIGCONT)
            wait_until(lambda: "(sleeping)" in open(f"/proc/{wal_writer}/status").read())
            os.kill(wal_writer, signal.SIGSTOP)
            wait_until(lambda: "(stopped)" in open(f"/proc/{wal_writer}/status").read())
            return open(f"/proc/{wal_writer}/syscall").read().split()[0] in ("232", "22")  # epoll_wait; epoll_pwait on Arm

        try:
            wait_until(stop_while_sleeping)
            wide_table(session, "t", 1600)
            assert endpoint.metric("cache_size_bytes") < 2 * BUDGET
        finally:
            os.kill(wal_writer, signal.SIGCONT)


@pytest.mark.parametrize("version", [15] + [pytest.param(each, marks=pytest.mark.long) for each in (14, 16, 17, 18, 19)])
def test_builds_copies_and_unlogged_tables_while_every_block_is_evicted(make_small_cache_endpoint, version):
    endpoint = make_small_cache_endpoint(version, "auto", stress=True, track_commit_timestamp="on")
    with endpoint.connect(autocommit=False) as session:
        for name, kind in [("t", ""), ("u", "UNLOGGED")]:
            session.execute(f"CREATE {kind} TABLE {name} (id serial, a int[], p point)")
            session.execute(f"INSERT INTO {name} (a, p) SELECT array[i], point(i, i) FROM generate_series(1, 5000) i")
            for index in ["btree (id)", "hash (id)", "brin (id)", "gin (a)", "gist (p) WITH (buffering = on)", "spgist (p)"]:
                session.execute(f"CREATE INDEX ON {name} USING {index}")
        cycle_shared_buffers(endpoint)
    endpoint.sql("CREATE DATABASE copy" + (" STRATEGY file_copy" if version > 14 else ""))
    cycle_shared_buffers(endpoint)
    with endpoint.connect() as session:
        session.execute("SET enable_seqscan = off")
        for name in "tu":
            assert session.execute(f"INSERT INTO {name} (a, p) VALUES ('{{7}}', '(7,7)') RETURNING id").fetchone() == (5001,)
            for where in ["a @> '{7}'", "p <@ box '(7,7),(7,7)'", "id IN (7, 5001)"]:
                assert session.execute(f"SELECT count(pg_xact_commit_timestamp(xmin)) FROM {name} WHERE {where}").fetchone() == (2,)
    assert endpoint.value("SELECT count(*) FROM pg_proc", database="copy") > 3000
    assert endpoint.metric("cache_stress_compared_total") > 300
    verify_pages(endpoint)


def test_vacuum_finds_what_splits_have_moved_behind_it(make_small_cache_endpoint):
    """VACUUM waits at a pinned leaf while later leaves split into free pages that it has passed.

    It can detect these splits only by their cycle id.
    """
    endpoint = make_small_cache_endpoint(15, "auto", stress=True)
    with endpoint.connect() as session, endpoint.connect(autocommit=False) as pin:
        session.execute("CREATE TABLE t AS SELECT 10 * i AS i FROM generate_series(1, 20000) i; CREATE INDEX ON t (i)")
        session.execute("DELETE FROM t WHERE i <= 100000")
        for _ in range(3):  # deleted pages become free when later transactions have ended
            session.execute("VACUUM (INDEX_CLEANUP ON) t")
            session.execute("DELETE FROM t WHERE i = (SELECT max(i) FROM t)")
        session.execute("DELETE FROM t WHERE i > 150000 AND i % 20 = 0")
        pin.execute("SET enable_seqscan = off; SET enable_bitmapscan = off")
        pin.execute("DECLARE c CURSOR FOR SELECT i FROM t WHERE i > 120000 ORDER BY i; FETCH c")
        vacuum = threading.Thread(target=endpoint.sql, args=["VACUUM (INDEX_CLEANUP ON) t"])
        vacuum.start()
        [(pid,)] = wait_until(lambda: endpoint.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'BufferPin'"), what="VACUUM")
        session.execute("INSERT INTO t SELECT 10 * i + 1 FROM generate_series(15001, 19000) i")
        freeze(pid)
        try:
            pin.rollback()  # now only VACUUM keeps the leaves from being settled
            cycle_shared_buffers(endpoint)
        finally:
            os.kill(pid, signal.SIGCONT)
        vacuum.join()
        session.execute("CREATE EXTENSION pageinspect")
        # VACUUM skips a heap page that the background writer has pinned. Its dead rows and their index entries both stay,
        # so an entry dangles only if its line pointer is unused.
        used = ("SELECT format('(%s,%s)', h, lp)::tid FROM generate_series(0, pg_relation_size('t') / 8192 - 1) h, "
                "heap_page_items(get_raw_page('t', h)) WHERE lp_flags <> 0")
        dangling = session.execute("SELECT count(*) FROM generate_series(1, pg_relation_size('t_i_idx') / 8192 - 1) b, "
                                   "bt_page_stats('t_i_idx', b) s, bt_page_items('t_i_idx', b) e "
                                   f"WHERE s.type = 'l' AND e.dead IS NOT NULL AND e.htid NOT IN ({used})").fetchone()
        assert dangling == (0,)


@pytest.mark.long
@pytest.mark.cold
def test_pgbench_with_a_tenth_of_its_data_in_the_cache_over_two_restarts(make_small_cache_endpoint):
    budget = 150
    endpoint = make_small_cache_endpoint(cache=f"{budget}MB", shared_buffers="128MB", autovacuum="on")
    endpoint.tool("pgbench", "-i", "-q", "-s", "100", timeout=3600)
    transactions = 0
    for mode in ["immediate", "fast", None]:
        transactions += endpoint.pgbench(200, 4, "-b", "tpcb-like", "-b", "select-only")
        print(f"{transactions} transactions, the cache had at most {largest_size(endpoint) / MEGABYTE:.1f} MB")
        assert largest_size(endpoint) < 2 * budget * MEGABYTE
        if mode:
            endpoint.restart(mode)
    endpoint.check_pgbench_sums()
    endpoint.amcheck()
    verify_pages(endpoint)
