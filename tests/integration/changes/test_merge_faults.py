"""A merge happens exactly once or not at all, if it is killed and while other sessions write to the target."""

import concurrent.futures
import itertools
import re
import signal
import subprocess

import pytest

from harness import failpoints
from harness.cluster import PG_DISTRIB_DIR, wait_until
from merge_support import finish_job, fork, merge_server, run_job, start_job, totals, wait_for_waiter  # noqa: F401

TWO_TABLES = """CREATE TABLE a (id int PRIMARY KEY, x int); CREATE TABLE b (id int PRIMARY KEY, x int);
                INSERT INTO a VALUES (1, 0), (2, 0); INSERT INTO b VALUES (1, 0), (2, 0)"""
CHANGE_BOTH = "UPDATE a SET x = 1 WHERE id = 1; UPDATE b SET x = 1 WHERE id = 1"


def pgbench(database, *options):
    return [PG_DISTRIB_DIR / f"v{database.server.version}" / "bin" / "pgbench", *options, database.dsn]


@pytest.mark.long
def test_a_merge_that_is_killed_at_any_step_under_load_happens_once_or_not_at_all(fork):
    assert any(kill_merges_until_one_commits(fork) for _ in range(30))


def kill_merges_until_one_commits(fork):
    """Returns whether the last merge was killed too. One that need not retry for its locks has fewer steps, and can end first."""
    # A sequence with a cache is rolled back. One without advances with nextval, so a killed merge may leave a gap in it.
    f = fork("""CREATE TABLE audit (id serial PRIMARY KEY, n serial); ALTER SEQUENCE audit_id_seq CACHE 2;
                CREATE TABLE pgbench_branches (bid int PRIMARY KEY, bbalance int DEFAULT 0, filler char(84));
                CREATE TABLE pgbench_tellers (tid int PRIMARY KEY, tbalance int DEFAULT 0, filler char(84));
                CREATE TABLE pgbench_accounts (aid int PRIMARY KEY, abalance int DEFAULT 0, filler char(84));
                CREATE TABLE pgbench_history (tid int, delta int);
                INSERT INTO pgbench_branches VALUES (1); INSERT INTO pgbench_tellers SELECT generate_series(1, 10);
                INSERT INTO pgbench_accounts SELECT generate_series(1, 1000)""")
    # The source changes the same rows as pgbench, but other columns. A second merge would duplicate the history row.
    f.change("""UPDATE pgbench_accounts SET filler = 'merged'; UPDATE pgbench_tellers SET filler = 'merged';
                UPDATE pgbench_branches SET filler = 'merged'; INSERT INTO pgbench_history (tid, delta) VALUES (-1, 0);
                ALTER TABLE audit ADD note text; INSERT INTO audit (note) VALUES ('merged'); CREATE INDEX merged ON audit (note)""")
    state = """SELECT (SELECT count(*) FROM pgbench_accounts WHERE filler = 'merged'),
                      (SELECT count(*) FROM pgbench_tellers WHERE filler = 'merged'),
                      (SELECT count(*) FROM pgbench_history WHERE tid = -1), (SELECT count(*) FROM audit),
                      (SELECT is_called FROM audit_id_seq), to_regclass('merged') IS NOT NULL"""
    unmerged, merged = [(0, 0, 0, 0, False, False)], [(1000, 10, 1, 1, True, True)]

    # This is TPC-B for 1000 accounts. It writes the tables in another order than the one in which the merge locks them.
    script = f.directory / "tpcb.sql"
    script.write_text("""\\set aid random(1, 1000)\n\\set tid random(1, 10)\n\\set delta random(-5000, 5000)\nBEGIN;
        UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
        UPDATE pgbench_branches SET bbalance = bbalance + :delta;
        UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;
        INSERT INTO pgbench_history (tid, delta) VALUES (:tid, :delta);\nEND;\n""")
    with subprocess.Popen(pgbench(f.target, "-n", "-c", "4", "-R", "400", "-T", "600", "-f", script), text=True,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            wait_until(lambda: f.target.value("SELECT count(*) FROM pgbench_history"), what="pgbench to start")
            for step in itertools.count(1):
                ending = finish_job(start_job(f.job(), failpoints.env(merge_dies_at_step=step)))
                assert ending is None or ending["result"]["outcome"] == "merged" and f.is_committed(), f"step {step}: {ending}"
                is_committed = f.is_committed()
                assert f.target.sql(state) == (merged if is_committed else unmerged), step
                if is_committed:
                    break
            assert step > 10
            assert f.target.value("SELECT nextval('audit_n_seq') > max(n) FROM audit")
            assert run_job(f.job())["outcome"] == "already_merged" and f.target.sql(state) == merged
            assert load.poll() is None
        finally:
            load.kill()
    sums = f.target.sql("""SELECT (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
                                  (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)""")
    assert len(set(sums[0])) == 1
    assert not re.search("deadlock detected", f.target.server.log.read_text())
    return ending is None


def test_the_outcome_is_not_decided_while_the_backend_of_a_killed_job_can_still_commit(fork):
    f = fork(TWO_TABLES).change(CHANGE_BOTH)
    # The first script arranges that COMMIT waits for a lock of this test.
    hold = """CREATE TEMP TABLE queue (); CREATE FUNCTION pg_temp.wait() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF current_query() = 'COMMIT' THEN PERFORM pg_advisory_xact_lock(1);
                ELSE SET CONSTRAINTS ALL DEFERRED; INSERT INTO pg_temp.queue DEFAULT VALUES;
                END IF;
                RETURN NULL;
              END $$;
              CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON queue INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pg_temp.wait();
              INSERT INTO queue DEFAULT VALUES"""
    with f.target.connect() as blocker:
        blocker.execute("SELECT pg_advisory_lock(1)")
        job = start_job(f.job(scripts={"before": hold}))
        wait_for_waiter(f.target, "wait_event = 'advisory' AND query = 'COMMIT'")
        line = finish_job(start_job({"job": "merges", "target": f.target.dsn, "wait_for": "mr-1", "lock_timeout_ms": 1}))
        assert line["error"]["code"] == "timeout"
        job.kill()
        finish_job(job)
    assert f.is_committed() == (f.target.value("SELECT x FROM a WHERE id = 1") == 1)


def test_the_merge_gives_way_to_a_transaction_that_locks_in_another_order_and_sees_its_rows(fork):
    f = fork(TWO_TABLES).change(CHANGE_BOTH)
    with f.target.connect(autocommit=False) as application:
        application.execute("UPDATE b SET x = 5 WHERE id = 1")
        job = start_job(f.job(default_choice="target"))
        wait_for_waiter(f.target)
        application.execute("UPDATE a SET x = 5 WHERE id = 2")
    assert totals(finish_job(job)["result"]) == {"updated": 1, "conflicts": 1}
    assert f.target.sql("SELECT a.x, b.x FROM a JOIN b USING (id) ORDER BY id") == [(1, 5), (5, 0)]


def test_a_busy_row_does_not_make_a_merge_with_a_script_lock_its_table(fork):
    f = fork(TWO_TABLES).change("ALTER TABLE a RENAME id TO key; UPDATE a SET x = 1; UPDATE b SET x = 1 WHERE id = 1")
    locks = f.merge(mode="rehearse")["locks"]
    with f.target.connect(autocommit=False) as application:
        application.execute("SELECT FROM b WHERE id = 1 FOR UPDATE")
        job = start_job(f.job(locks=locks))
        assert any("waiting for transactions" in line for line in job.stdout)
        application.execute("SELECT FROM a")
    assert finish_job(job)["result"]["locks"] == locks
    assert f.target.sql("SELECT x FROM b ORDER BY id") == [(1,), (0,)]


def test_an_update_that_waits_for_a_merge_of_exchanged_unique_values_is_not_lost(fork):
    f = fork("CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE, sold int); INSERT INTO seat VALUES (1, 1, 0), (2, 2, 0)")
    f.change("UPDATE seat SET place = -place; UPDATE seat SET place = 3 + place")
    with concurrent.futures.ThreadPoolExecutor() as pool, f.target.connect() as blocker:
        blocker.execute("SELECT pg_advisory_lock(1)")
        job = start_job(f.job(scripts={"after": "SELECT pg_advisory_xact_lock(1)"}))
        wait_for_waiter(f.target, "wait_event = 'advisory'")
        pool.submit(f.target.sql, "UPDATE seat SET sold = 1")
        wait_for_waiter(f.target, "wait_event_type = 'Lock' AND query LIKE 'UPDATE seat%'")
    assert finish_job(job)["result"]["outcome"] == "merged"
    assert f.target.sql("TABLE seat ORDER BY id") == [(1, 2, 1), (2, 1, 1)]


def test_a_lock_timeout_and_a_cancel_change_nothing(fork):
    f = fork(TWO_TABLES).change(CHANGE_BOTH)
    with f.target.connect(autocommit=False) as application:
        application.execute("SELECT FROM b WHERE id = 1 FOR SHARE")
        error = finish_job(start_job(f.job(lock_timeout_ms=1)))["error"]
        assert error["code"] == "timeout" and "public.b" in error["message"]
        job = start_job(f.job())
        wait_for_waiter(f.target)
        job.send_signal(signal.SIGTERM)
        assert finish_job(job)["error"]["code"] == "canceled"
    assert not f.is_committed() and f.target.value("SELECT sum(x) FROM a") == 0


@pytest.mark.long
def test_the_merge_starts_again_after_a_deadlock_in_a_foreign_key_check(fork):
    f = fork(TWO_TABLES + "; ALTER TABLE b ADD parent int REFERENCES a").change("UPDATE b SET parent = 1")
    f.target.server.sql(f"ALTER DATABASE {f.target.name} SET deadlock_timeout = '1min'")
    with f.target.connect(autocommit=False) as application:
        f.target.server.sql(f"ALTER DATABASE {f.target.name} SET deadlock_timeout = '2s'")  # The merge notices it first.
        application.execute("SELECT FROM a FOR UPDATE")
        job = start_job(f.job())
        wait_for_waiter(f.target)
        application.execute("UPDATE b SET x = 7")
    assert finish_job(job)["result"]["outcome"] == "merged"
    assert f.target.sql("SELECT DISTINCT x, parent FROM b") == [(7, 1)]
