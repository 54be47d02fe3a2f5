"""Goal: a branch of a followed source has what stock recovery gives at the same position, or the copy fails.
Method: a base backup and the source's WAL are recovered by PostgreSQL itself, and all tables are compared.

If HELIUM_PG_SOURCES names a directory with the source trees 14 to 19, PostgreSQL's regression suite runs on the source too."""

import concurrent.futures
import os
import pathlib
import random
import re
import subprocess
import sys
import threading
import time

import pytest

from harness.cluster import PG_DISTRIB_DIR, ROOT, format_lsn, parse_lsn, wait_until
from harness.sources import Followed, check_integrity, contents
from harness.stock_server import each_version_with_default, location

sys.path.append(str(ROOT / "tests" / "suites"))
import suites  # noqa: E402

pytestmark = pytest.mark.long


def change_files(source, stop):
    """Extends, truncates, rewrites and drops relations, and creates multixacts."""
    with source.connect() as one, source.connect() as other:
        one.execute("CREATE TABLE shrinks (n int PRIMARY KEY, x int) WITH (fillfactor = 10)")
        while not stop.wait(0.5):
            one.execute("INSERT INTO shrinks SELECT n, n FROM generate_series(1, 3000) n ON CONFLICT DO NOTHING")
            one.execute("DROP TABLE IF EXISTS dropped; CREATE TABLE dropped AS SELECT random() FROM shrinks")
            one.execute("BEGIN; SELECT FROM shrinks WHERE n < 50 FOR KEY SHARE")
            other.execute("UPDATE shrinks SET x = x + 1 WHERE n < 50")
            one.execute("COMMIT; DELETE FROM shrinks WHERE n > 100")
            one.execute(random.choice(["VACUUM shrinks", "VACUUM shrinks", "VACUUM FULL shrinks", "VACUUM pgbench_accounts", "CHECKPOINT"]))


def run_regression_suite(source, work):
    tree, home = pathlib.Path(os.environ["HELIUM_PG_SOURCES"]) / str(source.version), PG_DISTRIB_DIR / f"v{max(source.version, 15)}"
    drivers = next((home / "bin" / "postgres").resolve().parent.parent.glob("lib/**/pgxs/src/test"))
    server = suites.Server(suites.Installation(home / "bin", drivers), source.pg_port, "postgres")
    count, differing = suites.Suite("regression", tree / "src/test/regress", "parallel_schedule", options=["--max-connections=4"]).run(
        server, work, tree.glob("*.so"))
    print(f"PostgreSQL {source.version}: {count} regression tests ran, and {len(differing)} of them had other output")
    assert count > 200 and re.findall("Failed process was running.*", source.log.read_text(errors="replace")) == []


def recover(oracle, lsn):
    """Replays the records before `lsn`."""
    oracle.settings |= {"recovery_target_lsn": lsn, "recovery_target_inclusive": "off"}
    with oracle:
        wait_until(lambda: oracle.value("SELECT pg_get_wal_replay_pause_state()") == "paused", 300, "the recovery")
        oracle.stop()


@each_version_with_default(None)
def test_branches_at_random_positions_equal_stock_recovery(own_api, servers, temp_dir, version):
    # The versions take turns, so that each combination of checksums and a standby occurs.
    checksums = ["-k"] if version % 2 else ["--no-data-checksums"] * (version >= 18)
    source = servers.primary(version, checksums, wal_keep_size="4GB", allow_in_place_tablespaces="on", shared_buffers="4MB", max_worker_processes=0)
    source.pgbench_init()
    oracle = servers.standby(source)
    oracle.stop()
    followed = servers.standby(source) if version in (16, 17) else source
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load, changes = source.start_pgbench(3600, 2, "-R", "50"), pool.submit(change_files, source, stop)
        try:
            main = Followed.add(own_api, followed.url(), wait=False, copy_bytes_per_second=10 << 20)
            main.wait_for(lambda status: status["copied_bytes"] and parse_lsn(status["lsn"]), "the copy")
            source.sql("CREATE DATABASE copied TEMPLATE template0" + " STRATEGY file_copy" * (version >= 15))
            own_api.finish(main.added)
            [timeline] = own_api.cluster.pageserver("GET", f"/v1/tenant/{main.project_id}/timeline")
            run_regression_suite(source, temp_dir / "suite") if "HELIUM_PG_SOURCES" in os.environ else time.sleep(3)
        finally:
            stop.set()
            load.stop()
        changes.result()
    first, last = parse_lsn(timeline["oldest_lsn"]), parse_lsn(source.lsn())
    main.catch_up(source)
    for early in (timeline["initdb_lsn"], format_lsn(first - 8)):
        assert own_api.send("POST", main.project + "/branches", main.branch_request(parent_lsn=early))[0] in (400, 422)

    for position in (first, *sorted(random.randrange(first, last) for _ in range(2)), last):
        child = main.child(parent_lsn=format_lsn(position))
        recover(oracle, child.get()["parent_lsn"])
        promoted = servers.snapshot(oracle)  # A hot standby would wait for the locks of open transactions.
        promoted.settings["recovery_target_action"] = "promote"
        own_api("POST", child.endpoint + "/start")
        with promoted:
            wait_until(lambda: not promoted.value("SELECT pg_is_in_recovery()"), 120, "the promotion")
            expected = contents(promoted.connect)
        assert contents(child.admin) == expected and ("postgres", "public.pgbench_accounts") in expected, format_lsn(position)
        for database in {"postgres", "regression"} & {database for database, _ in expected}:
            with child.admin(database) as session:
                check_integrity(session)
        own_api("DELETE", child.path)


def test_torn_pages_are_replaced_and_damaged_ones_fail_the_copy(own_api, servers, temp_dir):
    source = servers.primary(bgwriter_lru_maxpages=0, autovacuum="off", shared_buffers="64MB")
    source.sql(f"CREATE TABLESPACE first LOCATION '{location(temp_dir / 'first')}'")  # A backup sends tablespaces first.
    source.sql("CREATE TABLE padding WITH (fillfactor = 10) TABLESPACE first AS SELECT generate_series(1, 100000); CREATE TABLE t AS SELECT 1 AS n")
    source.sql("CREATE DATABASE template")
    source.sql("CHECKPOINT")
    file = source.data / source.value("SELECT pg_relation_filepath('t')")

    def tear():
        subprocess.run(["dd", "if=/dev/urandom", f"of={file}", "bs=4096", "count=1", "conv=notrunc", "status=none"], check=True)

    def copy_during(action):
        main = Followed.add(own_api, source.url(), wait=False, copy_bytes_per_second=10 << 20)
        main.wait_for(lambda status: status["copied_bytes"], "the copy")
        action()
        return main

    def check_failure(main, text):
        own_api.finish(main.added, "failed")
        assert text in own_api.operation(main.added["operations"][0])["error"]

    check_failure(copy_during(tear), "is damaged or missing")
    main = copy_during(lambda: source.sql("INSERT INTO t VALUES (2)"))  # The page is still in the shared buffers.
    own_api.finish(main.added)
    assert main.value("SELECT sum(n) + (SELECT count(*) FROM padding) FROM t") == 100_003
    check_failure(copy_during(lambda: (source.sql("CREATE DATABASE copy TEMPLATE template STRATEGY file_copy"),
                                       source.sql("CREATE TABLE later ()", database="template"))), "used as a template and then changed")
