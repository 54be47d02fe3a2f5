"""Tests what is new in PostgreSQL 19 and affects storage. test_versions.py has the tests that all versions share."""

import pytest

from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.stock_server import StockServer
from test_versions import make_cluster_with, oracle, verify_pages  # noqa: F401

pytestmark = pytest.mark.skipif(not (PG_DISTRIB_DIR / "v19").exists(), reason="no PostgreSQL 19: see scripts/pg_versions")
MEMBERS_PER_SEGMENT = 1636 * 32


def restart_with_an_empty_disk(endpoint):
    endpoint.sql("SELECT pg_current_xact_id()")  # this commit makes all earlier WAL durable
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()


@pytest.mark.long
@pytest.mark.skipif(not (PG_DISTRIB_DIR / "v19/bin/pg_resetwal").exists(), reason="no client programs of PostgreSQL 19")
def test_multixact_offsets_pass_32_bits(make_cluster):
    """Imports a cluster whose next offset is shortly before 2^32, passes it, removes a segment and exports the result."""
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    segment = 2**32 // MEMBERS_PER_SEGMENT
    names = [f"{segment - 1:015X}", f"{segment:015X}"]
    source = StockServer(cluster.dir.parent / "source", cluster.first_port + 36, 19, "postgres").initdb()
    source.run("pg_resetwal", "--multixact-offset", str(segment * MEMBERS_PER_SEGMENT - 100), source.data)
    first = (source.data / "pg_multixact/members" / f"{0:015X}").rename(source.data / "pg_multixact/members" / names[0])
    first.write_bytes(bytes(32 * 8192))
    cluster.helium("timeline", "import", "--branch-name", "wide", "--from", str(source.data), timeout=900)
    endpoint = cluster.endpoint("wide", settings={"autovacuum": "off"})

    def update_a_locked_row(server, times):
        """Each update creates a multixact, which is the only place that has the id of the updating transaction."""
        with server.connect(autocommit=False) as locker, server.connect() as writer:
            locker.execute("SELECT FROM t FOR KEY SHARE")
            writer.execute(f"DO $$ BEGIN SET synchronous_commit = off; FOR i IN 1..{times} LOOP"
                           " UPDATE t SET x = x + 1 WHERE id = i; COMMIT; END LOOP; END $$")

    def segments(server):
        return [name for name, in server.sql("SELECT pg_ls_dir('pg_multixact/members') ORDER BY 1")]

    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t SELECT generate_series(1, 5000), 0")
    update_a_locked_row(endpoint, 5000)
    endpoint.sql("CHECKPOINT")
    verify_pages(endpoint, at_least=500)
    next_offset = endpoint.value("SELECT next_multi_offset::text::bigint FROM pg_control_checkpoint()")
    assert next_offset > 2**32
    restart_with_an_empty_disk(endpoint)
    assert endpoint.value("SELECT next_multi_offset::text::bigint FROM pg_control_checkpoint()") == next_offset
    assert endpoint.sql("SELECT count(*), sum(x) FROM t") == [(5000, 5000)]
    assert segments(endpoint) == names

    endpoint.sql("ALTER DATABASE template0 ALLOW_CONNECTIONS true")
    endpoint.tool("vacuumdb", "--all", "--freeze")
    assert segments(endpoint) == names[1:]
    update_a_locked_row(endpoint, 10)
    restart_with_an_empty_disk(endpoint)
    assert segments(endpoint) == names[1:]

    exported = StockServer(cluster.dir.parent / "exported", cluster.first_port + 38, 19)
    cluster.helium("timeline", "export", "--branch", "wide", "--to", str(exported.data), timeout=900)
    with exported.trust():
        assert segments(exported) == names[1:]
        assert exported.sql("SELECT count(*), sum(x) FROM t") == [(5000, 5010)]


@pytest.mark.parametrize("checksums", ["--no-data-checksums", pytest.param("--data-checksums", marks=pytest.mark.long)])
@pytest.mark.long
def test_scans_set_the_visibility_map_and_slots_need_no_wal_level(make_cluster_with, checksums):  # noqa: F811
    cluster = make_cluster_with(19, checksums, init_options=["--check-redo"])
    endpoint = cluster.endpoint(settings={"wal_consistency_checking": "heap,heap2", "autovacuum": "off"})
    endpoint.sql("CREATE EXTENSION pg_visibility")
    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY, s text); INSERT INTO t SELECT generate_series(1, 500), repeat('s', 200)")

    # REPACK CONCURRENTLY decodes WAL through a temporary slot, so it turns logical decoding on and then off again.
    endpoint.sql("REPACK (CONCURRENTLY) t")
    wait_until(lambda: endpoint.value("SHOW effective_wal_level") == "replica", 60, "logical decoding to end")

    endpoint.sql("CREATE TABLE scanned AS TABLE t")
    visible = "SELECT count(*) FILTER (WHERE all_visible), count(*) FILTER (WHERE pd_all_visible) FROM pg_visibility('scanned')"
    wait_until(lambda: endpoint.sql("SELECT count(s) FROM scanned") and endpoint.sql(visible)[0][0] > 0, 60, "a scan to mark pages")
    marked = endpoint.sql(visible)
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    assert endpoint.sql("SELECT current_setting('wal_level'), current_setting('effective_wal_level')") == [("replica", "logical")]
    endpoint.sql("INSERT INTO t VALUES (0, 'decoded')")
    endpoint.sql("CHECKPOINT")
    verify_pages(endpoint, at_least=500)

    restart_with_an_empty_disk(endpoint)
    assert endpoint.sql(visible) == marked
    assert endpoint.value("SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL) WHERE data ~ 'decoded'") == 1
    assert endpoint.value("SELECT count(*) FROM t") == 501
    assert oracle(cluster)["records"]["HEAP2/PRUNE_ON_ACCESS"]["compared"] > 0
