"""Goal: each rule of docs/internals/diff.md gives the right rows, and a test notices if the rule is omitted.

Method: two sibling branches and their parent make one change for each rule, each in a table of its own. The tests check
the exact rows, and then plant one bug at a time in the pageserver or in helium_diff.
"""

import contextlib
import datetime
import json
import signal
import subprocess
import types
import urllib.error

import pytest

import diff_program
from diff_program import ROLE, SETTINGS, JobError, State, changed_blocks, connect, diff, lease, static_state
from harness import failpoints
from harness.cluster import BIN, Cluster, parse_lsn, wait_until
from harness.directories import cluster_directory

PLANTED = failpoints.env(planted_bugs=True)

PLAIN_TABLES = ["opened", "prepared", "nested", "twins", "left_only", "rewritten", "rewritten_twice", "touched", "filled",
                "filled_twice", "dropped_left", "dropped_right", "renamed", "rekeyed", "secret", "guarded", "gone"]

SETUP = "".join(f"CREATE TABLE {name} (id int PRIMARY KEY, n int) WITH (fillfactor = 10); "
                f"INSERT INTO {name} SELECT i, 0 FROM generate_series(1, 50) i;" for name in PLAIN_TABLES) + """
    CREATE TABLE large AS SELECT i AS id, md5(i::text) AS note FROM generate_series(1, 30000) i;
    CREATE UNIQUE INDEX ON large (id);
    ALTER TABLE large ALTER id SET NOT NULL;
    CREATE TABLE keyless AS SELECT 1 AS x FROM generate_series(1, 5);
    CREATE TABLE toasted (id serial PRIMARY KEY, n int, body text);
    ALTER TABLE toasted ALTER body SET STORAGE EXTERNAL;
    INSERT INTO toasted (n, body) VALUES (0, repeat('a', 9000)), (0, repeat('b', 9000));
    CREATE TABLE retyped AS SELECT '2026-01-01'::timestamp AS seen;
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE DOMAIN moods AS mood[];
    CREATE TABLE relabeled AS SELECT '{sad}'::moods AS moods;
    CREATE TABLE pointer AS SELECT 'renamed'::regclass AS target;
    CREATE TABLE parted (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
    CREATE TABLE high PARTITION OF parted FOR VALUES FROM (10) TO (20);
    CREATE TABLE spare (n int, id int PRIMARY KEY);
    INSERT INTO parted VALUES (1, 0), (2, 0);
    INSERT INTO spare VALUES (7, 25);
    CREATE UNLOGGED TABLE cache AS SELECT 1 AS x;
    CREATE MATERIALIZED VIEW totals AS SELECT 1 AS x;
    SELECT lo_create(0);
    ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    CREATE POLICY low_ids ON guarded USING (id < 10);
"""

# The first statements of both branches get the same xids, OIDs and file numbers.
LEFT = ["CREATE TABLE made_left AS SELECT 1 AS x; INSERT INTO twins VALUES (51, 1); DELETE FROM rewritten_twice WHERE id = 1",
        "COMMIT PREPARED 'late'", "VACUUM FULL rewritten_twice",
        "UPDATE left_only SET n = 1 WHERE id = 1",
        "ALTER TABLE filled_twice ADD c int DEFAULT 1",
        "ALTER TABLE dropped_left DROP n"]
RIGHT = ["CREATE TABLE made_right AS SELECT 1 AS x; INSERT INTO twins VALUES (51, 2); DELETE FROM rewritten_twice WHERE id = 2",
         "ROLLBACK PREPARED 'late'", "VACUUM FULL rewritten_twice",
         "UPDATE rewritten SET n = 1 WHERE id = 50", "VACUUM FULL rewritten",
         "UPDATE touched SET n = n WHERE id < 5; SELECT FROM touched FOR UPDATE", "VACUUM FREEZE touched",
         "ALTER TABLE filled ADD c text DEFAULT 'old'; ALTER TABLE filled ALTER c SET DEFAULT 'new'; "
         "UPDATE filled SET c = NULL WHERE id = 50; ALTER TABLE filled_twice ADD c int DEFAULT 2",
         "ALTER TABLE dropped_right DROP n; DROP TABLE gone",
         "ALTER TABLE renamed RENAME TO new_name; ALTER TABLE new_name RENAME n TO m; UPDATE new_name SET m = 1 WHERE id = 3",
         "ALTER TABLE rekeyed DROP CONSTRAINT rekeyed_pkey; UPDATE rekeyed SET n = 1 WHERE id = 1",
         "UPDATE large SET note = 'changed' WHERE id IN (9, 10, 20000); DELETE FROM large WHERE id = 15000",
         "DELETE FROM keyless WHERE ctid < '(0,3)'; INSERT INTO keyless VALUES (2), (2), (2), (NULL)",
         "UPDATE toasted SET n = 1 WHERE id = 1; INSERT INTO toasted (n) SELECT 9 FROM generate_series(1, 40); "
         "DELETE FROM toasted WHERE n = 9",
         "ALTER TABLE retyped ALTER seen TYPE timestamptz; ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
         "UPDATE parted SET id = 11 WHERE id = 1; ALTER TABLE parted ATTACH PARTITION spare FOR VALUES FROM (20) TO (30)",
         "UPDATE guarded SET n = 1 WHERE id = 1; UPDATE secret SET n = 1 WHERE id = 1; REVOKE ALL ON secret FROM CURRENT_USER"]


def run(endpoint, *statements):
    with connect(endpoint) as connection:
        for statement in statements:
            connection.execute(statement)


def final_state(endpoint):
    return State(endpoint, lease(endpoint), is_static=False)


def update(old, new):
    return ("update", 1, tuple(old), tuple(new))


@contextlib.contextmanager
def cluster_with_planted_bugs():
    with cluster_directory() as path, pytest.MonkeyPatch.context() as patch:
        failpoints.patch(patch, planted_bugs=True)
        cluster = Cluster.__new__(Cluster)
        try:
            cluster.__init__(path)
            patch.undo()
            yield cluster
            cluster.check_logs()
        finally:
            if hasattr(cluster, "repo"):
                cluster.destroy()


@pytest.fixture(scope="module")
def shared_cluster():
    with cluster_with_planted_bugs() as cluster:
        yield cluster


@pytest.fixture(scope="module")
def states(shared_cluster):
    cluster, main = shared_cluster, shared_cluster.endpoint(settings=SETTINGS)
    diff_program.create_owner(main)
    run(main, SETUP, "BEGIN; UPDATE prepared SET n = 1 WHERE id = 1; PREPARE TRANSACTION 'late'")
    with connect(main) as open_session:
        open_session.execute("BEGIN; UPDATE opened SET n = 1 WHERE id = 1; SAVEPOINT kept; DELETE FROM nested WHERE id = 1; "
                             "SAVEPOINT undone; DELETE FROM nested WHERE id = 50; ROLLBACK TO undone")
        fork = static_state(main, "fork")
        open_session.execute("COMMIT")
    branches = {}
    for name, statements in (("left", LEFT), ("right", RIGHT)):
        cluster.branch(name, lsn=fork.lsn)
        run(endpoint := cluster.endpoint(name, settings=SETTINGS), *statements)
        branches[name] = final_state(endpoint)
    return types.SimpleNamespace(fork=fork, main=final_state(main), **branches)


@pytest.fixture(scope="module")
def siblings(states):
    return diff(states.left, states.right)


def test_the_diff_equals_the_full_comparison(states, siblings):
    assert not siblings.summary["is_full"]
    for a, b in ((states.left, states.right), (states.right, states.left), (states.main, states.right)):
        full = diff(a, b, full=True)
        assert full.summary["is_full"] and full.summary["statistics"]["blocks_read"] == 0
        assert diff(a, b).rows == full.rows


def test_transactions_that_were_open_at_the_fork_count(states, siblings):
    assert siblings.of("prepared") == [update("11", "10")]
    for earlier in (states.fork, states.right):
        later = diff(earlier, states.main, tables=["opened", "nested"])
        assert (later.of("opened"), later.of("nested")) == ([update("10", "11")], [("delete", 1, ("1", "0"), None)])
    blocks = changed_blocks(states.fork, states.main)
    assert blocks["late_transactions"] == 2 and parse_lsn(blocks["floor_lsn"]) < parse_lsn(states.fork.lsn)
    assert blocks["fork"]["is_linear"] and not changed_blocks(states.main, states.right)["fork"]["is_linear"]


def test_equal_numbers_on_both_branches_do_not_mean_equal_rows(states, siblings):
    numbers = "SELECT ctid::text, xmin::text, pg_relation_filenode('rewritten_twice'), to_regclass(%s)::oid FROM twins WHERE id = 51"
    assert states.left.endpoint.sql(numbers, "made_left") == states.right.endpoint.sql(numbers, "made_right")
    assert siblings.of("twins") == [update(("51", "1"), ("51", "2"))]
    assert siblings.of("rewritten_twice") == [("insert", 1, None, ("1", "0")), ("delete", 1, ("2", "0"), None)]
    assert {("public.made_left", None), (None, "public.made_right")} <= siblings.rows.keys()


def test_rows_are_paired_by_key_or_counted(siblings):
    assert siblings.of("left_only") == [update("11", "10")]
    assert [(change, (new or old)[0]) for change, _, old, new in siblings.of("large")] == [
        ("update", "9"), ("update", "10"), ("delete", "15000"), ("update", "20000")]
    assert (siblings.table("large")["key"], siblings.table("large")["is_key_primary"]) == ([0], False)
    assert siblings.of("keyless") == [("delete", 2, ("1",), None), ("insert", 3, None, ("2",)), ("insert", 1, None, (None,))]
    assert siblings.of("rekeyed") == [("delete", 1, ("1", "0"), None), ("insert", 1, None, ("1", "1"))]
    assert siblings.table("rekeyed")["has_changed_key"] and not siblings.table("keyless")["has_changed_key"]
    assert siblings.table("gone")["deleted"] == 50


def test_locks_vacuum_toast_and_rewrites_show_only_changed_values(siblings):
    assert siblings.of("touched") == []
    assert siblings.of("toasted") == [update(("1", "0", "a" * 9000), ("1", "1", "a" * 9000))]
    assert siblings.of("rewritten") == [update(("50", "0"), ("50", "1"))]
    assert [each["b"]["name"] for each in siblings.summary["sequences"]] == ["toasted_id_seq"]
    assert [column["has_sequence"] for column in siblings.table("toasted")["columns"]] == [True, False, False]


def test_schema_changes_that_alter_rows_without_writing_them(siblings):
    assert siblings.of("filled") == [update(("50", "0", "old"), ("50", "0", None))]
    assert siblings.of("filled_twice") == [update((str(i), "0", "1"), (str(i), "0", "2")) for i in range(1, 51)]
    assert siblings.of("dropped_left") == [update((str(i), None), (str(i), "0")) for i in range(1, 51)]
    assert siblings.of("dropped_right") == []
    assert siblings.rows["public.renamed", "public.new_name"] == [("update", 1, "3\t0", "3\t1")]
    for table, old, new in (("retyped", "2026-01-01 00:00:00", "2026-01-01 00:00:00+00"), ("relabeled", "{sad}", "{blue}"),
                            ("pointer", "public.renamed", "public.new_name")):
        assert set(siblings.of(table)) == {("delete", 1, (old,), None), ("insert", 1, None, (new,))}


def test_partitions_are_compared_under_their_root(siblings):
    assert siblings.of("parted") == [("delete", 1, ("1", "0"), None), ("insert", 1, None, ("11", "0")), ("insert", 1, None, ("25", "7"))]
    assert siblings.table("parted")["has_changed_partitions"]
    assert siblings.rows["public.spare", None] == [("delete", 1, "7\t25", "")]


def test_what_is_not_compared_is_listed(siblings):
    listed = {(each["kind"], each["name"]): each["reason"] for each in siblings.summary["not_compared"]}
    assert {("unlogged_table", "public.cache"), ("materialized_view", "public.totals"), ("large_objects", ""), ("roles", "")} <= listed.keys()
    assert "permission denied" in listed["table", "public.secret"]
    assert "row-level security" in listed["table", "public.guarded"]
    assert siblings.of("guarded") == siblings.of("secret") == []


def test_only_the_changed_blocks_are_read(states):
    cluster = states.main.endpoint.cluster
    cluster.branch("unread", lsn=states.fork.lsn)
    unread = cluster.endpoint("unread", settings=SETTINGS)
    unread.sql("SELECT pg_stat_reset()")
    result = diff(final_state(unread), states.right, tables=["large"])
    assert result.summary["statistics"] == {"tables": 1, "whole_tables": 0, "blocks_read": 4, "rows_read": 7}
    fetched = wait_until(lambda: unread.value("SELECT pg_stat_get_blocks_fetched('large'::regclass)"), what="the diff's statistics")
    assert fetched < 20 and unread.value("SELECT pg_relation_size('large') / 8192") > 200
    unread.stop("immediate", destroy=True)


@pytest.mark.long
def test_filters_select_tables_by_either_name(states):
    def names(*tables):
        return set(diff(states.left, states.right, tables=tables).rows)
    assert names("renamed") == names("PUBLIC.New_Name") == {("public.renamed", "public.new_name")}
    assert names("low", '"twins"') == {("public.parted",) * 2, ("public.spare", None), ("public.twins",) * 2}
    assert diff(states.left, states.right, tables=["twins"]).summary["sequences"] == []
    assert len(diff(states.left, states.right, tables=["toasted"]).summary["sequences"]) == 1
    with pytest.raises(JobError, match="neither state has a table 'other.twins'"):
        names("twins", "other.twins")
    schema_only = diff(states.left, states.right, schema_only=True)
    assert schema_only.rows == {} and schema_only.summary["schema_change_count"] > 0


@pytest.mark.parametrize("bug, table", [("ignores_xmin", "twins")] + [pytest.param(*each, marks=pytest.mark.long) for each in (
    ("trusts_new_xids", "twins"), ("ignores_rewrites", "rewritten"), ("ignores_column_types", "retyped"),
    ("ignores_enum_labels", "relabeled"), ("ignores_missing_values", "filled_twice"), ("ignores_dropped_columns", "dropped_left"),
    ("fills_with_null", "filled"), ("ignores_moved_partitions", "parted"), ("reports_equal_rows", "touched"),
    ("hides_unlogged_tables", "cache"))])
def test_a_bug_that_is_planted_in_the_program_is_found(states, bug, table):
    correct = diff(states.left, states.right, tables=[table])
    assert diff(states.left, states.right, env=PLANTED, tables=[table], planted_bug=bug).content() != correct.content()


@pytest.mark.parametrize("bug, table", [("ignores_late_transactions", "prepared"), ("scans_only_b", "left_only"),
                                        ("trusts_file_numbers", "rewritten_twice")])
def test_a_bug_that_is_planted_in_the_pageserver_is_found(states, siblings, bug, table):
    blocks = changed_blocks(states.left, states.right, planted_bug=bug)
    assert diff(states.left, states.right, blocks, tables=[table]).of(table) != siblings.of(table)


def test_a_wrong_rule_for_matching_tables_is_found(states):
    blocks = changed_blocks(states.left, states.right)
    by_oid = blocks | {"fork": blocks["fork"] | {"next_oid": blocks["fork"]["next_oid"] + 100_000}}
    assert ("public.made_left", None) not in diff(states.left, states.right, by_oid).rows
    assert ("public.renamed", None) in diff(states.left, states.right, blocks | {"fork": None}).rows


def test_bugs_cannot_be_planted_without_the_environment_variable(states):
    with pytest.raises(JobError, match="only for tests"):
        diff(states.left, states.right, planted_bug="ignores_xmin")


def test_the_job_refuses_a_superuser_and_leaves_no_file_after_an_error(states):
    job = diff_program.diff_job(states.left, states.right)
    job["output"] += ".failed"
    with pytest.raises(JobError, match="superuser"):
        diff_program.run_job(job | {"b": diff_program.connection_of(states.right.endpoint, "cloud_admin")})
    with pytest.raises(JobError) as full:
        diff_program.run_job(job | {"max_file_bytes": 100_000})
    assert full.value.code == "no space"
    assert list(states.left.endpoint.cluster.dir.glob("*.failed*")) == []


def test_sigterm_cancels_a_job_that_waits_for_the_server(states):
    right = states.right.endpoint
    waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted"
    with connect(right) as blocker:
        blocker.execute("BEGIN; LOCK twins")
        job = diff_program.diff_job(states.left, states.right, tables=["twins"])
        with subprocess.Popen([BIN / "helium_diff"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            process.stdin.write(json.dumps(job))
            process.stdin.close()
            wait_until(lambda: right.value(waiting), what="the job to wait for the lock")
            process.send_signal(signal.SIGTERM)
            lines = [json.loads(line) for line in process.stdout]
        assert "progress" in lines[0] and lines[-1]["error"]["code"] == "canceled"
        wait_until(lambda: not right.value(waiting), what="the server to cancel the statement")
        blocker.execute("ROLLBACK")


def test_the_settings_and_operators_of_a_tenant_do_not_affect_the_diff(states):
    cluster = states.main.endpoint.cluster
    cluster.branch("hostile", "right")
    hostile = cluster.endpoint("hostile", settings=SETTINGS)
    traps = "".join(f"CREATE FUNCTION trap({left}, {right}) RETURNS bool LANGUAGE sql AS 'SELECT 1 / 0 = 1'; "
                    f"CREATE OPERATOR {operator} (LEFTARG = {left}, RIGHTARG = {right}, FUNCTION = trap);"
                    for operator, left, right in ((">=", "tid", "tid"), ("=", "oid", "oid"), (">=", "oid", "int")))
    settings = {"search_path": "public, pg_catalog", "DateStyle": "German", "TimeZone": "'Asia/Tokyo'", "enable_tidscan": "off",
                "client_encoding": "LATIN1", "default_transaction_isolation": "serializable"}
    run(hostile, traps, 'CREATE TABLE "Odd.""Name" (lo int PRIMARY KEY, "t\tx" text, r float8); '
                        """INSERT INTO "Odd.""Name" VALUES (1, 'é☃', 0.1::float8 + 0.2)""",
        "INSERT INTO retyped VALUES ('2026-02-03 04:05+00')", *(f"ALTER ROLE {ROLE} SET {name} = {value}" for name, value in settings.items()))
    result = diff(states.right, final_state(hostile), tables=['"Odd.""Name"', "retyped"])
    assert result.of('Odd."Name') == [("insert", 1, None, ("1", "é☃", "0.30000000000000004"))]
    assert result.of("retyped") == [("insert", 1, None, ("2026-02-03 04:05:00+00",))]
    hostile.stop("immediate", destroy=True)


def test_a_transaction_id_gives_its_commit(states):
    cluster = states.main.endpoint.cluster

    def find(xid, state, query=""):
        return cluster.pageserver("GET", cluster.timeline_path(state.endpoint.timeline_id) + f"/transaction/{xid}{query}")
    nested = states.fork.endpoint.value("SELECT xmax::text::int FROM nested WHERE id = 1")
    undone = states.fork.endpoint.value("SELECT xmax::text::int FROM nested WHERE id = 50")
    top = states.main.endpoint.value("SELECT xmin::text::int FROM opened WHERE id = 1")
    commit = find(top, states.main)
    assert find(nested, states.main) == commit | {"xid": nested} and nested != top
    assert abs(datetime.datetime.fromisoformat(commit["commit_time"]).timestamp() - datetime.datetime.now().timestamp()) < 3600
    assert find(undone, states.main)["status"] == "aborted"
    assert find(top, states.main, f"?lsn={commit['before_lsn']}")["status"] == find(top, states.right)["status"] == "in_progress"
    assert find(top + 10_000, states.main)["status"] == "unknown" and find(2, states.main)["status"] == "too_old"
    before, after = (static_state(states.main.endpoint, name, commit[f"{name}_lsn"]) for name in ("before", "commit"))
    assert set(diff(before, after).rows) == {("public.opened",) * 2, ("public.nested",) * 2}
    for state in (before, after):
        state.endpoint.stop("immediate", destroy=True)

    inherited = states.right.endpoint.value("SELECT xmin::text::int FROM opened WHERE id = 1")
    assert find(inherited, states.right)["timeline_id"] == cluster.main_id
    for path, status in ((f"/transaction/{top}?lsn=9/0", 406), ("/transaction/-1", 400)):
        with pytest.raises(urllib.error.HTTPError) as refused:
            cluster.pageserver("GET", cluster.timeline_path() + path)
        assert refused.value.code == status


@pytest.mark.long
def test_garbage_collection_and_promotion_never_hide_a_change():
    with cluster_with_planted_bugs() as cluster:
        main = cluster.endpoint(settings=SETTINGS)
        diff_program.create_owner(main)
        run(main, "CREATE TABLE shrunk AS SELECT i FROM generate_series(1, 2000) i; CREATE TABLE opened AS SELECT 0 AS n")
        cluster.branch("early", lsn=lease(main))
        early = final_state(cluster.endpoint("early", settings=SETTINGS))
        run(main, "DELETE FROM shrunk WHERE i > 100", "VACUUM shrunk")
        with connect(main) as session:
            session.execute("BEGIN; UPDATE opened SET n = 1; CREATE TABLE locked (); LOCK shrunk")
            during = static_state(main, "during")
            session.execute("COMMIT")
        xid = main.value("SELECT xmin::text FROM opened")
        lease(main)
        diff_program.collect_garbage(main)
        now = final_state(main)

        # The image layers no longer have the truncated blocks.
        result = diff(early, now)
        assert not result.summary["is_full"] and result.table("shrunk")["deleted"] == 1900
        assert diff(early, now, changed_blocks(early, now, planted_bug="ignores_sizes")).table("shrunk")["deleted"] < 1900

        # The position before the open transaction has expired.
        blocks = changed_blocks(during, now)
        assert blocks["all_blocks"] and "retained history" in blocks["reason"]
        assert len(diff(during, now, blocks).of("opened")) == 2
        assert diff(during, now, changed_blocks(during, now, planted_bug="ignores_expired_floor")).of("opened") == []
        assert cluster.pageserver("GET", cluster.timeline_path() + f"/transaction/{xid}")["status"] == "too_old"

        early.endpoint.stop()
        cluster.helium("timeline", "promote", "early")
        early.endpoint.start()
        promoted = diff(final_state(early.endpoint), now)
        assert promoted.summary["is_full"] and promoted.rows == result.rows


@pytest.mark.long
def test_a_million_changed_rows_need_bounded_memory(cluster):
    main = cluster.endpoint(settings=SETTINGS)
    diff_program.create_owner(main)
    run(main, "CREATE TABLE t AS SELECT i AS id, repeat(md5(i::text), 3) AS note, 0 AS n FROM generate_series(1, 1000000) i; "
              "ALTER TABLE t ADD PRIMARY KEY (id)")
    before = static_state(main, "before")
    run(main, "UPDATE t SET n = 1")
    after = final_state(main)
    for is_full in (False, True):
        job = json.dumps(diff_program.diff_job(before, after, full=is_full))
        # The rows have 200 MB together. A process that needs more than 150 MB of memory fails.
        done = subprocess.run(["prlimit", f"--data={150 << 20}", BIN / "helium_diff"], input=job, capture_output=True, text=True)
        assert json.loads(done.stdout.splitlines()[-1])["result"]["tables"][0]["updated"] == 1_000_000


def test_a_prepared_schema_change_is_not_part_of_a_state(states):
    cluster = states.main.endpoint.cluster
    cluster.branch("pending", lsn=states.fork.lsn)
    pending = cluster.endpoint("pending", settings=SETTINGS)
    run(pending, "UPDATE twins SET n = 1 WHERE id = 1", "BEGIN; ALTER TABLE twins ADD c int DEFAULT 1; PREPARE TRANSACTION 'ddl'")
    state = static_state(pending, "prepared_ddl")
    assert diff(states.fork, state).rows == {("public.twins",) * 2: [("update", 1, "1\t0", "1\t1")]}
    for endpoint in (pending, state.endpoint):
        endpoint.stop("immediate", destroy=True)
