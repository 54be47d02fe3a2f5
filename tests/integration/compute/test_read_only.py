"""Static endpoints and hot standbys (docs/guides/read-replicas.md)."""

import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import signal
import threading
import time

import psycopg
import pytest

from harness import failpoints
from harness.cluster import frozen, parse_lsn, pid_alive, wait_until
from harness.stock_server import each_version_with_default
from test_cache import BUDGET, wide_table
from test_versions import INSTALLED, each_version, make_cluster_with  # noqa: F401

pytestmark = pytest.mark.cold


def standby_of(cluster, name="standby", branch="main", settings=None, options=(), **more):
    return cluster.endpoint(name, branch, settings, options=["--hot-standby", *options], **more)


def static_at(cluster, lsn, name="then", branch="main", settings=None, options=(), **more):
    return cluster.endpoint(name, branch, settings, options=["--lsn", lsn, *options], **more)


def catch_up(standby, primary):
    lsn = parse_lsn(primary.lsn())

    def is_there():
        status = standby.status()
        return status["status"] == "running" and parse_lsn(status["lsn"]) >= lsn
    wait_until(is_there, 120, f"the replay of {standby.name}")


def pause(standby):
    standby.sql("SELECT pg_wal_replay_pause()")
    wait_until(lambda: standby.value("SELECT pg_get_wal_replay_pause_state()") == "paused", what="the pause")


def listed(cluster):
    return {each["name"]: each for each in json.loads(cluster.helium("endpoint", "list", "--json"))}


def numbers(endpoint):
    return [n for n, in endpoint.sql("SELECT n FROM t ORDER BY n")]


def lose_lease(cluster, primary, name="standby"):
    """Moves a standby's lease to the end of the WAL. For the history before that, it is as if the lease had expired."""
    cluster.wait_for_ingest(lsn := primary.lsn())
    cluster.pageserver("POST", cluster.timeline_path() + "/lsn_lease", {"lsn": lsn, "standby": name})


def expire_history(cluster, primary):
    """Removes all history that nothing retains. Returns the start of the history window."""
    cluster.wait_for_ingest(primary.lsn())
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "compact", "--images")
    cluster.helium("tenant", "gc")
    return parse_lsn(cluster.pageserver("GET", cluster.timeline_path() + "/size")["oldest_lsn"])


def check_stays_read_only(endpoint):
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="--take-over"):
        endpoint.sql("SELECT pg_promote()")
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction, match="helium endpoint set"):
        endpoint.sql("ALTER SYSTEM SET work_mem = '5MB'")
    # Do what pg_ctl promote does, after removing the directory that blocks it.
    request = endpoint.dir / "pgdata" / "promote"
    with pytest.raises(IsADirectoryError):
        request.write_text("")
    request.rmdir()
    request.write_text("")
    os.kill(endpoint.status()["postgres_pid"], signal.SIGUSR1)
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        endpoint.sql("INSERT INTO t VALUES (0)")


@each_version_with_default(19)
def test_read_only_endpoints_start_during_open_transactions_and_are_never_promoted(make_cluster_with, version):
    cluster = make_cluster_with(version)
    main = cluster.endpoint(settings={"max_prepared_transactions": 3, "max_connections": 120})
    main.sql("CREATE TABLE t (n int PRIMARY KEY); CREATE TABLE locked (n int); CREATE TABLE gone (n int); INSERT INTO t VALUES (1);"
             "CREATE UNLOGGED TABLE u AS SELECT 1; CREATE TABLE short AS SELECT generate_series(1, 2000) AS n")
    main.sql("SELECT pg_create_physical_replication_slot('of_the_primary', true)")
    main.sql("BEGIN; INSERT INTO t VALUES (2); PREPARE TRANSACTION 'before'")
    with main.connect(autocommit=False) as early, main.connect(autocommit=False) as late:
        early.execute("INSERT INTO t VALUES (3); LOCK locked")
        main.sql("CHECKPOINT")
        # These changes are replayed over pages that are already newer.
        late.execute("INSERT INTO t VALUES (4)")
        main.sql("BEGIN; SAVEPOINT s; INSERT INTO t VALUES (5); PREPARE TRANSACTION 'after'")
        main.sql("INSERT INTO gone VALUES (1); DROP TABLE gone; TRUNCATE short; INSERT INTO short VALUES (7); INSERT INTO t VALUES (6)")
        standby, static = standby_of(cluster), static_at(cluster, main.lsn(), settings={"max_connections": 10})
        for endpoint in (standby, static):
            assert numbers(endpoint) == [1, 6] and endpoint.sql("TABLE short") == [(7,)]
            assert endpoint.sql("TABLE pg_replication_slots") == []
            assert not list((endpoint.dir / "cache" / "base" / "1").glob("*")), "recovery has listed every database"
            check_stays_read_only(endpoint)
        with pytest.raises(psycopg.errors.LockNotAvailable):
            standby.sql("SET lock_timeout = 10; TABLE locked")
    main.sql("COMMIT PREPARED 'before'")
    catch_up(standby, main)
    assert numbers(standby) == [1, 2, 3, 4, 6]

    lost = main.connect(autocommit=False)
    lost.execute("INSERT INTO t VALUES (7); LOCK locked")
    main.sql("INSERT INTO t VALUES (8); SELECT pg_switch_wal()")
    main.restart("immediate")
    lost.close()
    catch_up(standby, main)
    assert numbers(standby) == [1, 2, 3, 4, 6, 8]  # this sets hint bits
    main.sql("COMMIT PREPARED 'after'")
    main.sql("DROP TABLE u")
    main.sql("CHECKPOINT")  # otherwise the lost transaction's lock lasts until the background writer's next snapshot
    catch_up(standby, main)
    assert numbers(standby) == [1, 2, 3, 4, 5, 6, 8] and standby.sql("TABLE locked") == []
    assert numbers(static) == [1, 6]
    for endpoint in (standby, static):
        assert endpoint.value("SELECT pg_is_in_recovery()") and endpoint.status()["restarts"] == 0
        endpoint.stop()


def test_a_standby_follows_over_changes_of_primary_and_storage(cluster):
    standby = standby_of(cluster, settings={"hot_standby_feedback": "on"})  # before the branch has any WAL
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (n int); CREATE TABLE held AS SELECT generate_series(1, 500)")
    written = []

    def follows(primary):
        written.append(len(written))
        primary.sql("INSERT INTO t VALUES (%s)", written[-1])
        catch_up(standby, primary)
        assert numbers(standby) == written

    follows(main)
    with standby.connect() as reader:
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE held")
        other = cluster.endpoint("other", "main", take_over=True)
        wait_until(lambda: other.sql("SELECT 1 FROM pg_stat_replication WHERE application_name = 'standby' AND backend_xmin IS NOT NULL"),
                   what="feedback at the new primary")
        other.sql("DELETE FROM held")
        other.sql("VACUUM held")
        follows(other)

        os.kill(standby.value("SELECT pid FROM pg_stat_wal_receiver"), signal.SIGTERM)
        follows(other)
        with frozen(cluster.pid(f"sk{standby.status()['standby']['safekeeper']}")):
            follows(other)
        cluster.helium("safekeeper", "replace", str(wait_until(lambda: standby.status()["standby"]["safekeeper"])), "4")
        follows(other)
        assert reader.execute("SELECT count(*) FROM held").fetchone() == (500,)

    cluster.expect_log("the primary has raised max_connections to 150")
    cluster.helium("endpoint", "set", "other", "-c", "max_connections=150")
    other.restart()
    follows(other)
    assert standby.value("SHOW max_connections") == "150" and standby.status()["restarts"] == 1

    # The standby was never notified of the new safekeeper.
    other.stop()
    for number in (1, 2, 3):
        cluster.run("safekeeper", "stop", str(number), check=False)
    wait_until(lambda: standby.status()["standby"]["safekeeper"] == 4, what="the last safekeeper")


@pytest.mark.long
def test_leases_retain_history_and_lag_is_reported(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS n")
    first = main.lsn()
    static = cluster.endpoint("then", "main", options=["--at", main.value("SELECT clock_timestamp()::text")])
    main.sql("UPDATE t SET n = 2")
    unleased = main.lsn()
    main.sql("UPDATE t SET n = 3")
    main.sql("CHECKPOINT")
    standby = standby_of(cluster)
    main.sql("CREATE TABLE later ()")
    catch_up(standby, main)
    pause(standby)
    main.sql("UPDATE t SET n = 4")
    wait_until(lambda: standby.metric("standby_lag_bytes") > 0 and standby.metric("standby_lag_seconds") > 0, what="lag")
    assert "following safekeeper" in cluster.helium("endpoint", "status", "standby")
    assert f"reads at     {static.status()['lsn']}" in cluster.helium("endpoint", "status", "then")

    cluster.helium("pageserver", "add", "--port", str(cluster.first_port + 16), "--http-port", str(cluster.first_port + 17))
    cluster.helium("tenant", "migrate", "--to", "2")
    cluster.pageserver_http = cluster.first_port + 17
    for _ in range(2):  # the first renewal may already have been in flight
        until = standby.status()["lease_valid_until"]
        wait_until(lambda: standby.status()["lease_valid_until"] != until, what="a lease of the new pageserver")
    wait_until(lambda: expire_history(cluster, main) > parse_lsn(unleased) > parse_lsn(first), what="the GC cutoff to advance")
    assert "standby standby" in cluster.helium("timeline", "size")
    assert "older than the retained history" in cluster.expect_error("endpoint", "create", "late", "--lsn", unleased)
    static.restart()
    assert numbers(static) == [1] and numbers(standby) == [3]  # neither had read the table before

    standby.sql("SELECT pg_wal_replay_resume()")
    wait_until(lambda: standby.metric("standby_lag_bytes") == standby.metric("standby_lag_seconds") == 0, what="no lag")
    assert numbers(standby) == [4]

    # Simulate a stop that lasts longer than the lease.
    static.stop()
    static.edit_record(lsn=unleased)
    assert "only while it runs" in cluster.expect_error("endpoint", "start", "then")


@pytest.mark.long
def test_commands_distinguish_read_only_endpoints_from_primaries(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 1 AS n")
    first = main.lsn()
    main.sql("UPDATE t SET n = 2")
    static, standby = static_at(cluster, main.lsn(), start=False), standby_of(cluster, "a_standby", start=False)
    create = ("endpoint", "create", "x")
    assert "is after the end of branch" in cluster.expect_error(*create, "--lsn", "9/0")
    assert "excludes" in cluster.run(*create, "--lsn", first, "--hot-standby", check=False).stderr
    assert "promote_trigger_file" in cluster.expect_error(*create, "--hot-standby", "-c", "promote_trigger_file=/tmp/x")
    assert "does not apply to a read-only endpoint" in cluster.expect_error(*create, "--hot-standby", "--backpressure", "received=off")
    assert "cannot take over its branch" in cluster.expect_error("endpoint", "start", "a_standby", "--take-over")

    cluster.helium("endpoint", "start", "--all")
    cluster.stop()
    cluster.helium("start")
    assert {name: (each["mode"], each["status"]) for name, each in listed(cluster).items()} == {
        "main": ("primary", "running"), "a_standby": ("standby", "running"), "then": ("static", "running")}
    assert "is read-only" in cluster.run("verify", "a_standby").stderr

    main.stop()
    cluster.helium("control", "stop")
    # The command starts the control plane, which stops the standby, but not the static endpoint.
    assert "endpoint a_standby was stopped" in cluster.run("timeline", "restore", "main", "--lsn", first).stderr
    assert listed(cluster)["a_standby"]["status"] in ("stopped", "asleep")
    assert listed(cluster)["then"]["branch_name"] == "main_old_1"
    assert "'then' is running" in cluster.expect_error("timeline", "archive", "main_old_1")
    standby.start()
    assert numbers(standby) == [1]
    for number in "123":
        cluster.helium("safekeeper", "stop", number)
    static.restart()
    assert numbers(static) == [2]


@pytest.mark.long
@each_version
def test_files_are_created_and_dropped_before_and_after_a_standby_starts(make_cluster_with, version, temp_dir, monkeypatch):
    cluster = make_cluster_with(version)
    main = cluster.endpoint(settings={"track_commit_timestamp": "on"})
    failpoints.patch(monkeypatch, cache_stress=True)
    small = {"shared_buffers": "1MB", "track_commit_timestamp": "on"}
    early = standby_of(cluster, "early", settings=small)
    (temp_dir / "space").mkdir()
    steps = [f"CREATE TABLESPACE space LOCATION '{temp_dir}/space'",
             "CREATE TABLE t TABLESPACE space AS SELECT generate_series(1, 9000) AS n; CREATE INDEX ON t (n)",
             "DELETE FROM t WHERE n > 500", "VACUUM t", "INSERT INTO t SELECT generate_series(501, 700)",
             "BEGIN; SELECT FROM t FOR KEY SHARE; SAVEPOINT s; UPDATE t SET n = -n WHERE n % 3 = 0; COMMIT",
             "VACUUM FULL pg_class", "CREATE DATABASE d", "ALTER DATABASE d SET TABLESPACE space", "DROP DATABASE d",
             "ALTER TABLE t SET TABLESPACE pg_default", "DROP TABLESPACE space", "ALTER TABLE t SET UNLOGGED; ALTER TABLE t SET LOGGED",
             "CREATE DATABASE d" + " STRATEGY file_copy" * (version > 14)]
    late = standby_of(cluster, "late", settings=small)

    def content(endpoint):
        databases = endpoint.sql("SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1")
        rows = endpoint.value("SELECT to_regclass('t')") and endpoint.sql("SELECT n, pg_xact_commit_timestamp(xmin) FROM t ORDER BY n")
        return rows, [endpoint.value("SELECT count(*) FROM pg_attribute", database=name) for name, in databases]

    for step in steps:
        main.sql(step)
        for standby in (early, late):
            catch_up(standby, main)
            assert content(standby) == content(main) and standby.status()["restarts"] == 0, step
        late.restart("immediate")
        assert content(late) == content(main), step
    assert content(static_at(cluster, main.lsn(), settings=small)) == content(main)


@pytest.mark.long
def test_a_standby_starts_at_difficult_wal_positions(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 0 AS n")
    standby = standby_of(cluster, start=False)
    with main.connect(autocommit=False) as connection:
        for n in range(1, 71):
            connection.execute(f"SAVEPOINT s; INSERT INTO t VALUES ({n})")
        main.sql("CHECKPOINT")
        standby.start()
        assert numbers(standby) == [0]
        # A branch that begins inside a transaction.
        connection.execute("INSERT INTO t VALUES (71); SELECT pg_switch_wal()")
        _, branch_lsn = cluster.branch("inside")
    main.sql("CHECKPOINT")
    catch_up(standby, main)
    assert numbers(standby) == list(range(72))
    of_branch = standby_of(cluster, "of_branch", "inside")
    assert numbers(of_branch) == [0]
    inside = cluster.endpoint("inside")
    inside.sql("INSERT INTO t VALUES (1)")
    catch_up(of_branch, inside)
    assert numbers(of_branch) == [0, 1] and numbers(static_at(cluster, branch_lsn, branch="inside")) == [0]

    # The last checkpoint has left the history window, and no primary writes a new one.
    standby.stop()
    main.sql("DELETE FROM t WHERE n > 2")
    lose_lease(cluster, main)
    redo = parse_lsn(main.value("SELECT redo_lsn::text FROM pg_control_checkpoint()"))
    wait_until(lambda: expire_history(cluster, main) > redo, what="the GC cutoff to advance")
    main.stop("immediate")
    standby.start()
    assert numbers(standby) == [0, 1, 2]


@pytest.mark.long
def test_a_lagging_standby_buffers_little_wal_and_restarts_when_its_history_is_gone(cluster):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT 0 AS n")
    standby = standby_of(cluster)
    main.sql("SELECT pg_logical_emit_message(true, 'more than is sent ahead', repeat('x', 40 << 20))")
    catch_up(standby, main)
    pause(standby)
    for _ in range(6):
        main.sql("UPDATE t SET n = n + 1; SELECT pg_switch_wal()")
    wait_until(lambda: standby.status()["standby"]["lag_bytes"] > 80 << 20, what="lag")
    status = standby.status()
    assert parse_lsn(status["standby"]["received_lsn"]) - parse_lsn(status["lsn"]) < 50 << 20

    cluster.expect_log("the standby cannot continue replay")
    with frozen(standby.agent_pid):
        lose_lease(cluster, main)
        wait_until(lambda: expire_history(cluster, main) > parse_lsn(status["lsn"]), what="the GC cutoff to advance")
    catch_up(standby, main)
    assert numbers(standby) == [6] and standby.status()["restarts"] == 1


@pytest.mark.long
@each_version
def test_read_only_endpoints_read_and_replay_many_times_their_cache_size(make_cluster_with, version):
    cluster = make_cluster_with(version)
    cluster.expect_log("beyond its budget")
    main = cluster.endpoint(settings={"autovacuum": "off"})
    small = {"settings": {"shared_buffers": "1MB"}, "options": ["--cache-size", "4MB"]}
    following = standby_of(cluster, "following", **small)
    with main.connect() as session:
        wide_table(session, "t", 3000)
        session.execute("UPDATE t SET i = i + 1")
    lsn = main.lsn()
    catch_up(following, main)
    main.stop("immediate")  # no checkpoint: the next standby replays all of it
    cluster.branch("unused")
    others = [standby_of(cluster, **small), standby_of(cluster, "of_unused", "unused", **small), static_at(cluster, lsn, **small)]
    for endpoint in [following, *others]:
        for _ in range(2):  # the first pass writes hint bits
            assert endpoint.value("SELECT sum(i) FROM t") == sum(range(2, 30002))
        # Replay does not wait for eviction.
        wait_until(lambda: endpoint.metric("cache_size_bytes") <= BUDGET, 120, f"the budget of {endpoint.name}")
        assert endpoint.status()["restarts"] == 0


@pytest.mark.long
def test_a_query_that_blocks_replay_gets_cache_space(cluster):
    cluster.expect_log("beyond its budget")
    main = cluster.endpoint(settings={"autovacuum": "off"})
    with main.connect() as session:
        wide_table(session, "t", 1500)
    main.sql("CHECKPOINT")
    standby = standby_of(cluster, settings={"shared_buffers": "1MB", "max_standby_streaming_delay": -1}, options=["--cache-size", "4MB"])
    with standby.connect(autocommit=False) as reader:
        reader.execute("SET max_parallel_workers_per_gather = 0; LOCK t IN ACCESS SHARE MODE")
        main.sql("DROP TABLE t")
        wait_until(lambda: standby.sql("SELECT 1 FROM pg_locks WHERE NOT granted"), what="replay to wait")
        assert reader.execute("SELECT count(*) FROM t").fetchone() == (15000,)  # this writes hint bits
    catch_up(standby, main)


@pytest.mark.long
def test_replay_does_not_run_far_ahead_of_the_pageserver(cluster):
    main = cluster.endpoint(settings={"autovacuum": "off"})
    standby = standby_of(cluster, options=["--cache-size", "16MB"])
    segment = "SELECT pg_logical_emit_message(true, '', ''), pg_switch_wal()"
    with main.connect() as session:
        session.execute(segment)
        catch_up(standby, main)
        with frozen(cluster.pid("pageserver")):
            for _ in range(3):
                session.execute(segment)
            wait_until(lambda: "too far ahead" in standby.status()["waiting_for"], what="the log line about the wait")
            wait_until(lambda: standby.status()["standby"]["lag_bytes"] > 0, what="lag")
    catch_up(standby, main)


@pytest.mark.long
def test_replayed_pages_of_a_table_dropped_in_storage_stay_in_the_cache(cluster, monkeypatch):
    main = cluster.endpoint()
    with main.connect() as session:
        wide_table(session, "gone", 3000)
        session.execute("UPDATE gone SET i = 0; UPDATE gone SET i = 1; DROP TABLE gone; CREATE TABLE t AS SELECT 1 AS n")
    cluster.wait_for_ingest(main.lsn())
    main.stop("immediate")
    failpoints.patch(monkeypatch, cache_stress=True)
    assert numbers(standby_of(cluster, settings={"shared_buffers": "1MB"})) == [1]


@pytest.mark.parametrize("version", [each if each == 15 else pytest.param(each, marks=pytest.mark.long) for each in INSTALLED])
def test_a_page_of_a_half_replayed_record_stays_in_the_cache(make_cluster_with, version, monkeypatch):
    """An insert into a hash index changes and releases a bucket, then needs the metapage that a frozen session is
    reading."""
    cluster = make_cluster_with(version)
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE EXTENSION pg_prewarm; CREATE TABLE t (n int); CREATE INDEX hashed ON t USING hash (n)")
    main.sql("CHECKPOINT")
    failpoints.patch(monkeypatch, cache_stress=True)
    standby = standby_of(cluster, settings={"shared_buffers": "1MB", "enable_seqscan": "off"} | ({"io_method": "sync"} if version >= 18 else {}))
    startup = standby.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")
    with standby.connect() as blocker, standby.connect() as watcher, concurrent.futures.ThreadPoolExecutor() as pool:
        def wait_event(pid):
            return watcher.execute(f"SELECT wait_event FROM pg_stat_get_activity({pid})", prepare=False).fetchone()[0]

        def evict_all_evictable():
            watcher.execute("SELECT pg_prewarm(r) FROM generate_series(1, 4), unnest('{pg_proc,pg_attribute,pg_description}'::regclass[]) r")
            target_count = standby.metric("cache_samples_total") + 10
            wait_until(lambda: standby.metric("cache_samples_total") >= target_count, what="samples")

        # A standby that started at the previous checkpoint has replayed the metapage.
        catch_up(standby, main)
        evict_all_evictable()
        # Neither session may need to read a catalog while the pageserver is down.
        blocker.execute("SELECT pg_prewarm('hashed', 'buffer', 'main', 1, 1)")
        pid = blocker.info.backend_pid
        wait_event(pid)
        with contextlib.ExitStack() as later:
            with frozen(cluster.pid("pageserver")):
                pool.submit(blocker.execute, "SELECT pg_prewarm('hashed', 'buffer', 'main', 0, 0)")
                wait_until(lambda: wait_event(pid) == "DataFileRead", what="the read of the metapage")
                later.enter_context(frozen(pid))
            main.sql("INSERT INTO t VALUES (1)")
            wait_until(lambda: (wait_event(startup) or "").lower() in ("bufferio", "aioiocompletion"), what="replay to pause")
            cluster.wait_for_ingest(main.lsn())
            evict_all_evictable()
            watcher.execute("SELECT pg_prewarm('hashed', 'buffer', 'main', 1)")
        catch_up(standby, main)
        assert watcher.execute("SELECT n FROM t WHERE n = 1").fetchall() == [(1,)]
    assert standby.metric("cache_stress_compared_total") > 0


def test_a_standby_that_is_forced_out_of_recovery_never_commits(cluster, temp_dir):
    main = cluster.endpoint()
    extra_config = temp_dir / "trick.conf"
    extra_config.write_text("recovery_target_name = 'here'\nrecovery_target_action = promote\n")
    extra_config.chmod(0o644)
    standby = standby_of(cluster, settings={"include": extra_config})
    extra_config.write_text("")
    main.sql("SELECT pg_create_restore_point('here'); CREATE TABLE t ()")
    wait_until(lambda: standby.status()["restarts"] > 0, what="the end of the promoted server")
    assert "has left recovery" in (standby.dir / "postgres.log").read_text()


@pytest.mark.long
def test_three_static_endpoints_and_two_standbys_under_kills(cluster):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    rng = random.Random(seed)
    small, cache = {"shared_buffers": "1MB"}, ["--cache-size", "24MB"]
    cluster.expect_log("beyond its budget")
    main = cluster.endpoint(settings={"checkpoint_timeout": "30s"})
    rows = 300_000
    main.sql(f"CREATE TABLE accounts AS SELECT id, 0 AS balance, repeat('x', 80) FROM generate_series(1, {rows}) id;"
             "ALTER TABLE accounts ADD PRIMARY KEY (id); CREATE TABLE history (amount int); CREATE EXTENSION amcheck")
    done, errors, acknowledged, snapshots = threading.Event(), [], [0], {}

    def write():
        with main.connect() as connection:
            for _ in range(20):
                amount = random.randint(1, 99)
                connection.execute(f"UPDATE accounts SET balance = balance + {amount} WHERE id = {random.randint(1, rows)};"
                                   f"INSERT INTO history VALUES ({amount})")
                acknowledged[0] += 1

    def snapshot(endpoint):
        (count, balances, entries, amounts), = endpoint.sql(
            "SELECT * FROM (SELECT count(*), sum(balance) FROM accounts) a, (SELECT count(*), sum(amount) FROM history) h")
        assert (count, balances) == (rows, amounts), endpoint.name
        return entries

    def read(endpoint):
        entries, before = snapshot(endpoint), snapshots[endpoint][-1]
        assert entries >= before if endpoint in standbys else entries == before, endpoint.name
        snapshots[endpoint].append(entries)

    def repeat_until_done(interval, work, *arguments):
        while not done.wait(interval):
            try:
                work(*arguments)
            except psycopg.OperationalError as error:
                if error.sqlstate not in (None, "57P01", "57P02", "57P03", "40001"):  # killed, or a conflict with replay
                    errors.append(error)
            except Exception as error:
                errors.append(error)

    def kill_agent(endpoint):
        pids = [endpoint.agent_pid, *endpoint.postgres_pids()]
        os.kill(pids[0], signal.SIGKILL)
        wait_until(lambda: not any(map(pid_alive, pids)), what="the end of its processes")
        endpoint.start()

    def kill_postmaster(endpoint):
        before = endpoint.status()
        os.kill(before["postgres_pid"], signal.SIGKILL)
        wait_until(lambda: (now := endpoint.status())["restarts"] > before["restarts"] and now["status"] == "running", 120, "a restart")

    statics = []
    for number in range(3):
        write()
        statics.append(static_at(cluster, main.lsn(), f"then{number}", settings=small, options=cache))
        snapshots[statics[-1]] = [acknowledged[0]]
    standbys = [standby_of(cluster, f"feedback_{word}", settings=small | {"hot_standby_feedback": word}, options=cache)
                for word in ("on", "off")]
    snapshots |= {standby: [acknowledged[0]] for standby in standbys}
    threads = [threading.Thread(target=repeat_until_done, args=(0.05, write))]
    threads += [threading.Thread(target=repeat_until_done, args=(2, read, endpoint)) for endpoint in snapshots]
    kills = [lambda group=group: rng.choice([kill_agent, kill_postmaster])(rng.choice(group)) for group in ([main], standbys, statics)]
    kills += [lambda: cluster.restart("pageserver"), lambda: cluster.restart(f"sk{rng.randint(1, 3)}")]
    end = time.monotonic() + 600
    try:
        for thread in threads:
            thread.start()
        for rounds in itertools.count(1):
            for kill in rng.sample(kills, len(kills)):
                time.sleep(rng.uniform(0, 5))
                kill()
            if errors or time.monotonic() >= end:
                break
    finally:
        done.set()
        for thread in threads:
            thread.join()
    assert not errors
    lags = [standby.status()["standby"]["lag_seconds"] for standby in standbys]
    print(f"{rounds * len(kills)} kills, {acknowledged[0]} commits, {sum(map(len, snapshots.values()))} snapshots, lag {lags} s")
    for standby in standbys:
        catch_up(standby, main)
        assert snapshot(standby) == snapshot(main) >= acknowledged[0]
        wait_until(lambda: standby.status()["standby"]["lag_seconds"] == 0, what="no lag")
    for endpoint in snapshots:
        read(endpoint)
        endpoint.sql("SELECT bt_index_check('accounts_pkey', true)")


def test_initial_replay_handles_dropped_and_not_yet_created_objects(cluster, temp_dir):
    main = cluster.endpoint(settings={"max_prepared_transactions": 1})
    main.sql("CREATE TABLE t (n int)")
    (temp_dir / "space").mkdir()
    with main.connect() as early:
        early.execute("BEGIN; INSERT INTO t VALUES (1)")
        main.sql("CHECKPOINT")
        main.sql("BEGIN; INSERT INTO t VALUES (2); PREPARE TRANSACTION 'late'")
        main.sql("COMMIT PREPARED 'late'")
        early.execute("PREPARE TRANSACTION 'early'")
    main.sql(f"CREATE TABLESPACE s LOCATION '{temp_dir}/space'")
    (temp_dir / "space").rmdir()
    standby = standby_of(cluster)
    assert numbers(standby) == [2]
    main.sql("COMMIT PREPARED 'early'")
    catch_up(standby, main)
    assert numbers(standby) == [1, 2] and standby.status()["restarts"] == 0
