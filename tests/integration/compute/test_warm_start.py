"""A clean stop keeps the cache, and the next start reuses it only if nothing was written in between. Prewarming reloads
the hot blocks."""

import os
import random
import shutil
import struct

import pytest

from harness.cluster import PG_BIN, PG_DISTRIB_DIR, wait_until
from test_cache import MEGABYTE, verify_pages, wide_table

PAGES = 800
SUM = sum(range(1, 10 * PAGES + 1))


def with_tables(cluster, **settings):
    endpoint = cluster.endpoint(settings={"autovacuum": "off"} | settings)
    with endpoint.connect() as session:
        session.execute("CREATE UNLOGGED TABLE u AS SELECT 1 i")
        wide_table(session, "t", PAGES)
    return endpoint


def cold_start_reason(endpoint):
    return endpoint.status()["start"]["why_cold"]


def reads_locally(endpoint):
    endpoint.sql("EXPLAIN SELECT sum(i) FROM t")
    before = endpoint.metric("cache_blocks_filled_total")
    assert endpoint.value("SELECT sum(i) FROM t") == SUM
    return endpoint.metric("cache_blocks_filled_total") - before < PAGES / 10


def prewarmed(endpoint):
    wait_until(lambda: endpoint.status()["prewarm"]["state"] != "running", what="the end of prewarm")
    return endpoint.status()["prewarm"]["state"]


def unlogged_lsn(endpoint):
    control = (endpoint.dir / "pgdata/global/pg_control").read_bytes()
    is_19_or_later = struct.unpack_from("<I", control, 8)[0] >= 1900
    return struct.unpack_from("<Q", control, 136 if is_19_or_later else 128)[0]


def fail_to_start_without(cluster, library):
    cluster.expect_log("PostgreSQL exited")
    os.rename(library, library + ".away")
    assert cluster.run("endpoint", "start", "main", check=False).returncode == 1
    os.rename(library + ".away", library)


def test_a_start_that_postgres_refuses_keeps_the_cache(cluster):
    library = shutil.copy(PG_BIN.parent / "lib/auto_explain.so", cluster.dir)
    endpoint = with_tables(cluster, shared_preload_libraries=library)
    endpoint.stop()
    fail_to_start_without(cluster, library)
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM u") == 1 and reads_locally(endpoint)


def test_a_start_that_postgres_refuses_leaves_no_gap_in_the_archive(cluster):
    """The agent's last attempt to start omits the ALTER SYSTEM settings."""
    library = shutil.copy(PG_BIN.parent / "lib/auto_explain.so", cluster.dir)
    endpoint = cluster.endpoint(settings={"shared_preload_libraries": library})
    endpoint.sql("ALTER SYSTEM SET archive_mode = on")
    endpoint.restart()
    endpoint.sql("CREATE TABLE t ()")
    first = endpoint.value("SELECT pg_walfile_name(pg_switch_wal())")
    endpoint.stop()
    fail_to_start_without(cluster, library)
    endpoint.start()
    assert (endpoint.dir / f"pgdata/pg_wal/archive_status/{first}.ready").exists()


@pytest.mark.parametrize("version", [18, *(pytest.param(version, marks=pytest.mark.long) for version in (14, 15, 16, 17, 19))])
def test_a_clean_restart_has_its_blocks_and_its_unlogged_tables(make_cluster, version):
    if not os.access(PG_DISTRIB_DIR / f"v{version}" / "bin" / "postgres", os.X_OK):
        pytest.skip(f"PostgreSQL {version} is not installed")
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant_options=["--pg-version", str(version)])
    endpoint = with_tables(cluster, allow_in_place_tablespaces="on")
    endpoint.sql("CREATE TABLESPACE space LOCATION ''")
    endpoint.sql("CREATE UNLOGGED TABLE g (i serial PRIMARY KEY, p point) TABLESPACE space; CREATE INDEX ON g USING gist (p)")
    more_points = "INSERT INTO g (p) SELECT point(i, i) FROM generate_series(1, 2000) i"
    endpoint.sql(more_points)
    endpoint.sql("CREATE SEQUENCE s; SELECT nextval('s')")
    endpoint.sql("VACUUM t, g")
    first_lsn = unlogged_lsn(endpoint)
    endpoint.restart()  # this run reads none of them
    present = endpoint.metric("cache_present_bytes")
    endpoint.stop()
    assert sum(path.stat().st_blocks * 512 for path in endpoint.dir.rglob("*")) < present + MEGABYTE
    endpoint.start()
    assert cold_start_reason(endpoint) == "" and prewarmed(endpoint) == "none" and reads_locally(endpoint)
    assert unlogged_lsn(endpoint) >= first_lsn + 2000
    endpoint.sql(more_points)
    with endpoint.connect() as session:
        session.execute("SET enable_seqscan = off")
        assert session.execute("SELECT count(*), max(i) FROM g WHERE p <@ box '0,0,3000,3000'").fetchone() == (4000, 4000)
    verify_pages(endpoint)

    # The sequence's old page claims that values are logged ahead, but the stop has undone that.
    assert endpoint.value("SELECT nextval('s')") == 2
    endpoint.sql("CREATE TABLE flushed ()")
    endpoint.restart("immediate")
    assert cold_start_reason(endpoint) == "no cache was saved"
    assert endpoint.value("SELECT nextval('s')") > 2
    assert endpoint.value("SELECT count(*) FROM g") == 0


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def test_a_cache_that_may_be_stale_is_not_adopted(make_cluster, temp_dir):
    cluster = make_cluster()
    cluster.branch("kid")
    endpoint = cluster.endpoint("kid", "kid")
    endpoint.sql("CREATE TABLE n AS SELECT 0 n")
    saved_cache, saved = endpoint.dir / "kept_cache", temp_dir / "saved"

    def starts_cold(reason, n):
        endpoint.start()
        assert reason in cold_start_reason(endpoint) and not saved_cache.exists()
        assert endpoint.value("UPDATE n SET n = n + 1 RETURNING n") == n
        endpoint.stop()

    def restore(manifest):
        (saved_cache / "blocks").write_bytes((saved / "blocks").read_bytes())
        (saved_cache / "manifest").write_bytes(manifest)

    endpoint.stop()
    shutil.copytree(saved_cache, saved)
    other = cluster.endpoint("other", "kid")
    other.sql("UPDATE n SET n = 1")
    other.stop("immediate")
    starts_cold("has changed since the stop", 2)

    # Simulate a different history that has reached exactly the same LSN.
    forged = bytearray((saved / "manifest").read_bytes())
    forged[32:40] = (saved_cache / "manifest").read_bytes()[32:40]
    forged[80:84] = struct.pack("<I", crc32c(forged[:80]))
    restore(forged)
    starts_cold("another history", 3)
    restore((saved / "manifest").read_bytes())  # like a machine that is restored from a snapshot
    starts_cold("has changed since the stop", 4)
    restore((saved_cache / "manifest").read_bytes()[:-1])
    starts_cold("damaged", 5)

    cluster.helium("timeline", "reset", "kid")
    endpoint.start()
    assert "another timeline" in cold_start_reason(endpoint)
    assert endpoint.value("SELECT to_regclass('n')") is None


@pytest.mark.long
def test_prewarm_restores_the_hot_blocks(make_cluster, monkeypatch):
    cluster = make_cluster()
    monkeypatch.setenv("HELIUM_STATE_SECONDS", "1")
    endpoint = with_tables(cluster)
    endpoint.sql("CHECKPOINT")

    def save_count():
        return (endpoint.dir / "compute.log").read_text().count("saved statistics and free space maps")
    target_count = save_count() + 3
    wait_until(lambda: save_count() >= target_count, what="the list of hot blocks")
    monkeypatch.delenv("HELIUM_STATE_SECONDS")
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    assert prewarmed(endpoint) == "done" and reads_locally(endpoint)
    assert "prewarm      done" in cluster.helium("endpoint", "status", "main")

    cluster.branch("kid")
    child = cluster.endpoint("kid", "kid")
    assert prewarmed(child) == "none"
    cluster.helium("endpoint", "restart", "kid", "-m", "immediate", "--prewarm")
    assert prewarmed(child) == "done" and reads_locally(child)
    cluster.helium("endpoint", "restart", "kid", "--cold")
    assert prewarmed(child) == "none" and not reads_locally(child)

    cluster.helium("endpoint", "create", "past", "--lsn", endpoint.lsn())
    cluster.helium("endpoint", "start", "past", "--prewarm")
    past = type(endpoint)(cluster, "past", "main", {})
    past.read_registration()
    assert prewarmed(past) == "done" and reads_locally(past)

    cluster.helium("endpoint", "set", "main", "--cache-size", "4MB")
    endpoint.restart()
    assert endpoint.status()["start"]["adopted_bytes"] == 4 * MEGABYTE
    assert endpoint.value("SELECT sum(i) FROM t") == SUM


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_many_random_restarts(make_cluster, seed):
    """A logged and an unlogged table get the same changes as a dictionary, in a database that is copied and moved."""
    rng = random.Random(seed)
    cluster = make_cluster()
    cluster.expect_log("beyond its budget")
    endpoint = cluster.endpoint(settings={"shared_buffers": "1MB", "allow_in_place_tablespaces": "on"})
    endpoint.sql("CREATE TABLESPACE space LOCATION ''")
    endpoint.sql("CREATE DATABASE d")
    for table in ("TABLE l", "UNLOGGED TABLE u"):
        endpoint.sql(f"CREATE {table} (k int PRIMARY KEY, v int) WITH (fillfactor = 10)", database="d")
    rows = {"l": {}, "u": {}}
    for run_number in range(20):
        for _ in range(rng.randrange(6)):
            name, low = rng.choice("lu"), rng.randrange(8000)
            if rng.random() < 0.7:
                endpoint.sql(f"INSERT INTO {name} SELECT generate_series({low}, {low + 2999}), {run_number} "
                             f"ON CONFLICT (k) DO UPDATE SET v = {run_number}", database="d")
                rows[name] |= dict.fromkeys(range(low, low + 3000), run_number)
            else:
                endpoint.sql(f"DELETE FROM {name} WHERE k >= {low}", database="d")
                endpoint.sql(f"VACUUM {rng.choice(['', '', 'FULL'])} {name}", database="d")
                rows[name] = {k: v for k, v in rows[name].items() if k < low}
        if rng.random() < 0.2:
            endpoint.sql(f"ALTER DATABASE d SET TABLESPACE {rng.choice(['space', 'pg_default'])}")
        if rng.random() < 0.15:
            endpoint.sql(f"CREATE DATABASE e TEMPLATE d STRATEGY {rng.choice(['file_copy', 'wal_log'])}")
            endpoint.sql("DROP DATABASE d")
            endpoint.sql("ALTER DATABASE e RENAME TO d")
        cluster.helium("endpoint", "set", "main", "--cache-size", rng.choice(["4MB", "12MB", "auto"]))
        is_clean = rng.random() < 0.85
        endpoint.restart("fast" if is_clean else "immediate")
        assert endpoint.status()["start"]["warm"] == is_clean
        if not is_clean:
            rows["u"] = {}
        for name in rng.sample("lu", rng.randrange(3)):
            assert dict(endpoint.sql(f"SELECT k, v FROM {name}", database="d")) == rows[name], f"run {run_number}"
        if run_number % 5 == 4:
            verify_pages(endpoint)
    endpoint.amcheck()
