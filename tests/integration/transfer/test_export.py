"""Stock PostgreSQL starts on the output of `helium timeline export`, and never on a partial export."""

import os
import random
import re
import shutil
import signal
import subprocess

import psycopg
import pytest

from harness.cluster import PG_BIN, PG_DISTRIB_DIR, format_lsn, parse_lsn, wait_until
from harness.stock_server import StockServer, amcheck, check_filled, each_version_only_15_by_default, fill, location
from harness.stock_standby import AS_USER


def export(cluster, name, *options, version=15):
    """Exports a branch and returns a stock server for the result. Its `lsn` is the LSN that the command printed."""
    server = StockServer(cluster.dir.parent / name, cluster.first_port + 38, version)
    output = cluster.helium("timeline", "export", "--to", str(server.data), *options, timeout=900)
    server.lsn = parse_lsn(re.search(r"at Lsn (\S+)", output).group(1))
    return server


def cluster_of(make_cluster, version):
    return make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)],
                        tenant_options=["--pg-version", str(version), "--data-checksums"])


@each_version_only_15_by_default
def test_an_export_at_any_lsn_of_any_branch_starts_without_helium(make_cluster, temp_dir, version):
    cluster = cluster_of(make_cluster, version)
    main = cluster.endpoint(settings={"max_prepared_transactions": 2, "track_commit_timestamp": "on"})
    fill(main, location(temp_dir / "far"))
    main.sql("CREATE TABLE bulk (id int PRIMARY KEY)")
    time, begin = main.value("SELECT now()::text"), parse_lsn(main.lsn())
    with main.connect(autocommit=False) as writer:
        writer.execute("INSERT INTO bulk SELECT generate_series(1, 10000)")
        writer.execute("SELECT pg_create_restore_point('a')")
        inside = writer.execute("SELECT pg_create_restore_point('b')::text").fetchone()[0]
    _, point = cluster.branch("side", lsn=inside)
    unwritten = export(cluster, "unwritten", "--branch", "side", version=version)
    cluster.endpoint("side", settings=main.settings).sql("INSERT INTO bulk VALUES (7)")
    at_its_start = export(cluster, "start", "--branch", "side", "--lsn", point, version=version)
    side = export(cluster, "side", "--branch", "side", version=version)
    earlier = export(cluster, "earlier", "--at", time, version=version)
    now = export(cluster, "now", version=version)
    assert begin < at_its_start.lsn <= unwritten.lsn == parse_lsn(point)
    identifier = int(cluster.timeline()["system_identifier"])
    cluster.stop("immediate")

    with now:
        with pytest.raises(psycopg.OperationalError, match="password"):
            psycopg.connect(now.dsn(), password="wrong")
        query = f"SELECT current_setting('full_page_writes'), system_identifier = {identifier} FROM pg_control_system()"
        assert subprocess.check_output([*AS_USER, PG_BIN / "psql", "-h", temp_dir, "-p", str(now.pg_port), "-U", "cloud_admin",
                                        "-XAtc", query, "postgres"], cwd="/") == b"on|f\n"
    if version == 15:
        side.run("pg_checksums", side.data)
    for server, rows in ((unwritten, 0), (at_its_start, 0), (side, 1), (earlier, 0), (now, 10000)):  # `now` after a crash
        with server.trust():
            assert server.value("SELECT count(*) FROM bulk") == rows
            check_filled(server, is_branch=server not in (earlier, now))
            if server in (at_its_start, side):
                amcheck(server)
        assert not re.search("WARNING|ERROR|PANIC", server.log.read_text())
    assert not list((temp_dir / "far").iterdir())


@pytest.mark.long
@each_version_only_15_by_default
def test_exports_at_random_lsns_under_load(make_cluster, version):
    cluster = cluster_of(make_cluster, version)
    main = cluster.endpoint()
    begin = parse_lsn(main.lsn())
    main.sql("CREATE DATABASE other")
    main.sql("VACUUM FULL pg_class")
    main.pgbench_init(1)
    loaded = parse_lsn(main.lsn())
    main.pgbench(3)
    end = parse_lsn(main.lsn())
    main.sql("SELECT pg_switch_wal()")
    next_segment = parse_lsn(main.lsn()) >> 24 << 24
    load = main.start_pgbench(600, 2, "-R", "20")
    for lsn in [random.randrange(*between) for between in [(begin, loaded), (loaded, end)] * 2] + [next_segment]:
        print("at", format_lsn(lsn))
        with export(cluster, "out", "--lsn", format_lsn(lsn), version=version).trust() as server:
            assert lsn - 2**20 < server.lsn <= lsn
            server.amcheck()
            if lsn >= loaded:
                server.pgbench(1)
                server.check_pgbench_sums()
        shutil.rmtree(server.data)
    load.stop()


def begin_export(cluster, target, *options):
    """Starts an export that takes its lease and then blocks, because it is given a wrong page service address."""
    config = cluster.repo / "config.json"
    text = config.read_text()
    config.write_text(text.replace(f'"port": {cluster.pageserver_port}', f'"port": {cluster.first_port + 39}'))
    process = subprocess.Popen([cluster.bin / "helium", "timeline", "export", "--to", target, *options],
                               env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)})
    wait_until((target / "PG_VERSION.unfinished").exists, 60)
    config.write_text(text)
    return process


def test_an_export_leases_its_lsn_and_a_partial_export_does_not_start(cluster, temp_dir):
    main = cluster.endpoint()
    lsns = []
    for table in "abc":
        main.sql(f"CREATE TABLE {table} AS SELECT 1")
        lsns.append(main.lsn())
    main.stop()
    target = temp_dir / "out"
    process = begin_export(cluster, target, "--lsn", lsns[1])
    process.send_signal(signal.SIGINT)
    assert process.wait(60) == 1 and not target.exists()

    process = begin_export(cluster, target, "--lsn", lsns[1])
    lsns[1] = open(f"/proc/{process.pid}/cmdline").read().split("\0")[-3]  # the LSN after rounding
    process.kill()
    process.wait()
    assert not (target / "PG_VERSION").exists()
    assert "unfinished export" in cluster.expect_error("timeline", "export", "--to", str(target))
    assert "not an empty directory" in cluster.expect_error("timeline", "export", "--to", str(temp_dir))
    assert "is after the end of branch" in cluster.expect_error("timeline", "export", "--to", "x", "--lsn", "FF/0")

    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "compact", "--images")
    cluster.helium("tenant", "gc")
    assert cluster.timeline()["oldest_lsn"] in cluster.expect_error("timeline", "export", "--to", "x", "--lsn", lsns[0])
    with export(cluster, "held", "--lsn", lsns[1]).trust() as server:
        assert server.sql("SELECT *, to_regclass('c') FROM b") == [(1, None)]


@pytest.mark.long
def test_an_export_that_gets_no_response_renews_its_lease_and_times_out(cluster, temp_dir):
    process = begin_export(cluster, temp_dir / "out")
    index = next(cluster.repo.glob("pageserver_1/tenants/*/timelines/*/index"))
    leased = index.read_bytes()
    assert process.wait(600) == 1 and not (temp_dir / "out").exists()
    assert index.read_bytes() != leased


@pytest.mark.long
def test_an_export_follows_a_split(cluster, temp_dir):
    cluster.helium("start")
    cluster.endpoint().sql("CREATE TABLE t WITH (fillfactor = 10) AS SELECT n, repeat('x', 500) FROM generate_series(1, 2000) n")
    server = StockServer(temp_dir / "out", cluster.first_port + 38, 15)
    process = begin_export(cluster, server.data)
    process.send_signal(signal.SIGSTOP)
    try:
        cluster.helium("project", "split", cluster.tenant_id, "--shards", "8")
    finally:
        process.send_signal(signal.SIGCONT)
    assert process.wait(180) == 0
    with server:
        assert server.sql("SELECT count(DISTINCT n) FROM t") == [(2000,)]
