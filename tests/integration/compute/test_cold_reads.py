"""Blocks that the compute lacks are read ahead, and `endpoint status` reports statistics on these reads."""

import concurrent.futures
import time

import psycopg
import pytest

from harness.cluster import wait_until
from test_cache import make_small_cache_endpoint, wide_table  # noqa: F401

pytestmark = [pytest.mark.cold, pytest.mark.on_disk]

PAGES = 600
SUM = sum(range(10 * PAGES + 1))
BY_INDEX = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off"
WAYS = {
    "sequential": "SELECT sum(i) FROM sequential",
    "parallel": "SET parallel_setup_cost = 0; SET min_parallel_table_scan_size = 0; SELECT sum(i) FROM parallel",
    "bitmap": "SET enable_seqscan = off; SET enable_indexscan = off; SELECT sum(i) FROM bitmap WHERE (i - 1) / 10 % 3 = 0",
    "vacuumed": "VACUUM vacuumed",
    "indexed": "CREATE INDEX ON indexed (i)",
    "backward": f"{BY_INDEX}; SELECT sum(length(pad)) FROM (SELECT pad FROM backward ORDER BY i DESC) s",
    "scattered": f"{BY_INDEX}; SELECT sum(i) FROM (SELECT i FROM scattered ORDER BY hashint4(i)) s",
    "duplicates": f"{BY_INDEX}; SELECT sum(i) FROM duplicates WHERE (i - 1) / 10 % 2 = 0",
}


@pytest.mark.parametrize("version", [15, *(pytest.param(each, marks=pytest.mark.long) for each in (17, 18, 19))])
def test_scans_fetch_blocks_in_batches(make_small_cache_endpoint, version):
    endpoint = make_small_cache_endpoint(version, cache="64MB", shared_buffers="32MB", max_connections=10, jit="off")
    with endpoint.connect() as session:
        for table in WAYS:
            wide_table(session, table, PAGES)
        session.execute("CREATE INDEX ON bitmap (((i - 1) / 10 % 3))")
        session.execute("CREATE INDEX ON backward (i); CREATE INDEX ON scattered (hashint4(i)); CREATE INDEX ON duplicates (((i - 1) / 10 % 2))")
    endpoint.restart("immediate")
    for table, query in WAYS.items():
        before = endpoint.metric("cache_blocks_readahead_total")
        endpoint.sql(query)
        ahead = endpoint.metric("cache_blocks_readahead_total") - before
        print(table, ahead)
        if table != "bitmap" or version < 18:  # since 18, I/O workers read concurrently and give no prefetch advice
            assert ahead > (PAGES / 6 if table == "bitmap" else PAGES / 3), table
        assert endpoint.value(f"SELECT sum(i) FROM {table}") == SUM


@pytest.mark.long
def test_one_scan_copies_no_large_table_and_endpoints_share_a_budget(make_small_cache_endpoint):
    main = make_small_cache_endpoint(cache="2GB")
    cluster, pages = main.cluster, 50_000
    with main.connect() as session:
        wide_table(session, "t", pages)
        session.execute("CREATE INDEX ON t (i)")
        session.execute("VACUUM ANALYZE t")  # VACUUM alone does not flush its WAL, so the branch could miss its end.
    cluster.branch("child")
    child = cluster.endpoint("child", "child", settings={"autovacuum": "off", "shared_buffers": "8MB"})

    def scan():
        assert child.value("SELECT sum(i) FROM t WHERE pad <> ''") == sum(range(10 * pages + 1))
        return child.metric("cache_present_bytes") / 8192 / pages

    child.sql("SELECT count((SELECT i FROM t WHERE i = abs(hashint4(g)) % 500000)) FROM generate_series(1, 2000) g")
    assert child.metric("cache_blocks_wanted_total") < 600, "the 1,370 leaves of the index must come in batches"
    assert scan() < 0.25
    assert scan() > 0.9
    cluster.helium("start")  # The budget needs helium_node.
    cluster.helium("config", "set", "cache-budget", "600MB")
    wait_until(lambda: sum(each.metric("cache_size_bytes") for each in (main, child)) <= 600 << 20, 120, "the budget")
    assert 0.5 < scan() < 0.85


@pytest.mark.long
def test_status_lists_waiting_backends_while_the_pageserver_is_down(make_small_cache_endpoint, size):
    endpoint = make_small_cache_endpoint()
    cluster = endpoint.cluster
    with endpoint.connect() as session:
        for table in ("t", "u"):
            wide_table(session, table, PAGES)
    path = endpoint.value("SELECT pg_relation_filepath('t')")
    endpoint.restart("immediate")

    def waiting(table):
        """Starts a scan and returns when it is blocked."""
        query = f"SELECT sum(i) FROM (SELECT i FROM {table} LIMIT %s) s"
        session.execute(query, [1])
        cluster.kill("pageserver")
        scan = pool.submit(session.execute, query, [10 * PAGES])
        wait_until(lambda: any(wait["pid"] == pid and wait["seconds"] > 0.5 for wait in endpoint.status()["waits"]))
        return scan

    session, pool = endpoint.connect(), concurrent.futures.ThreadPoolExecutor()
    pid = session.info.backend_pid
    scan = waiting("t")
    wait_until(lambda: f"process {pid} needs block" in (endpoint.dir / "compute.log").read_text())
    assert endpoint.metric("page_waiters") >= 1 and endpoint.metric("page_longest_wait_seconds") > 0
    status = cluster.helium("endpoint", "status", "main")
    print(status)
    for words in (f"{pid} has waited", f"of {path}", "no connection", "within its budget of 4", "hit ratio", "half within"):
        assert words in status
    time.sleep(size(0, 60))
    cluster.start_daemon("pageserver")
    assert scan.result(60).fetchone() == (SUM,)
    assert endpoint.metric("cache_fetch_seconds_sum") > 0.5 and endpoint.metric("cache_misses_total") >= PAGES / 2

    scan = waiting("u")
    session.cancel()
    assert isinstance(scan.exception(60), psycopg.errors.QueryCanceled)
    assert pid not in [wait["pid"] for wait in endpoint.status()["waits"]]
    scan = pool.submit(session.execute, "SELECT sum(i) FROM u")
    wait_until(lambda: endpoint.status()["waits"])
    endpoint.stop()
    assert isinstance(scan.exception(60), psycopg.Error)
    cluster.start_daemon("pageserver")
