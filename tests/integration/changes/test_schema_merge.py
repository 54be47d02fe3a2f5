"""The merge job migrates the target with the scripts that it generates, or names a conflict. B is the source, and A the target."""

import json
import os

import pytest

from schema_cases import CASES
from schema_history import EMPTY_FORK, run_history
from schema_support import Database, assert_same_contents, schema_server, states  # noqa: F401 (fixtures)

SHOP = """
CREATE TYPE size AS ENUM ('m'); CREATE TABLE t (id int PRIMARY KEY, price int, s size); INSERT INTO t VALUES (1, 10);
CREATE TABLE p (id int PRIMARY KEY, a int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
"""


def merge_changes(states, fork, source, target, **options):
    both = states(fork)
    both.b.run(source)
    diff_file = both.diff(both.a, both.b)
    base = Database(both.a.server, both.a)
    both.a.run(target)
    try:
        return both, both.merge(diff_file, base=base, **options)
    finally:
        base.drop()


def assert_merged(result):
    assert result["outcome"] == "merged", json.dumps(result["problems"], indent=1) + "\n".join(map(str, result["scripts"].values()))


@pytest.mark.long
@pytest.mark.parametrize("name", ["every kind of object is created", "objects are renamed, moved and swapped",
                                  "definitions and properties change"])
def test_an_unchanged_target_becomes_the_source_when(states, name):
    both, result = merge_changes(states, *CASES[name], "")
    assert_merged(result)
    assert both.a.contents()[0] == both.b.contents()[0]


@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_a_migration_that_ran_on_both_sides_needs_no_script_when(states, name):
    fork, changes = CASES[name]
    _, result = merge_changes(states, fork, changes, changes, mode="rehearse", accept=["missed_rows"])
    assert [problem for problem in result["problems"] if problem["kind"].startswith("s")] == []
    assert (result["scripts"]["before"], result["scripts"]["after"], result["enum_values"]) == ("", "", [])


@pytest.mark.long
def test_a_partition_is_dropped_together_with_a_foreign_key_to_its_parent(states):
    both, result = merge_changes(states, SHOP + "ALTER TABLE t ADD p int REFERENCES p", "DROP TABLE p1 CASCADE", "")
    assert_merged(result)
    assert both.a.contents() == both.b.contents()


def test_changes_of_both_sides_are_combined(states):
    source = """
        ALTER TYPE size ADD VALUE 's' BEFORE 'm'; ALTER TABLE t ADD stock int DEFAULT 5, ADD code uuid NOT NULL DEFAULT gen_random_uuid();
        ALTER TABLE t ALTER price TYPE bigint; ALTER TABLE t ADD state varchar(9) CHECK (state IN ('a', 'b') AND id BETWEEN 0 AND 9);
        CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2); ALTER TABLE p DROP a; GRANT SELECT ON t TO reader;"""
    target = """
        ALTER TYPE size ADD VALUE 'l'; INSERT INTO t VALUES (2, 20); CREATE VIEW v AS SELECT price FROM t; COMMENT ON VIEW v IS 'own';
        ALTER TABLE t ADD note text; CREATE TABLE p3 PARTITION OF p FOR VALUES IN (3); ALTER TABLE p ADD b int; GRANT INSERT ON t TO team;"""
    both, result = merge_changes(states, SHOP, source, target, accept=["missed_rows"])
    assert_merged(result)
    with both.a.connect() as connection:
        assert connection.execute("SELECT id, stock, code IS NOT NULL FROM t ORDER BY id").fetchall() == [(1, 5, True), (2, 5, True)]
        assert connection.execute("""
            SELECT enum_range(NULL::size)::text, (SELECT pg_typeof(price)::text FROM v LIMIT 1), obj_description('v'::regclass),
                   (SELECT count(*) FROM pg_partition_tree('p')), has_table_privilege('reader', 't', 'SELECT'),
                   has_table_privilege('team', 't', 'INSERT')""").fetchall() == [("{s,m,l}", "bigint", "own", 4, True, True)]


@pytest.mark.parametrize("source, target, message", [
    ("ALTER TABLE t DROP price", "CREATE VIEW v AS SELECT price FROM t",
     "The source dropped column public.t.price, which view public.v needs in the target."),
    pytest.param("ALTER TABLE t ADD x int", "ALTER TABLE t ADD x text",
                 'Both sides created column public.t.x, and its property "type" differs.', marks=pytest.mark.long),
    pytest.param("CREATE INDEX i ON t (price)", "ALTER TABLE t RENAME price TO cost",
                 "The source's index public.i refers to column public.t.price, which has another name in the target.", marks=pytest.mark.long),
    pytest.param("ALTER TABLE t ADD x int", "DROP TABLE t",
                 "The source's column public.t.x needs table public.t, which the target dropped.", marks=pytest.mark.long),
    pytest.param("CREATE VIEW x AS SELECT 1 AS a", "CREATE TABLE x ()",
                 "The name of view public.x belongs to another object on the other side.", marks=pytest.mark.long),
    pytest.param("ALTER TABLE t ADD x int DEFAULT 1; ALTER TABLE t ALTER x SET DEFAULT 2", "ALTER TABLE t ADD x int DEFAULT 2",
                 "The existing rows got the value '1' for column public.t.x in the source, but they get '2' in the target.",
                 marks=pytest.mark.long)])
def test_incompatible_changes_block_the_merge(states, source, target, message):
    _, result = merge_changes(states, SHOP, source, target)
    assert (result["outcome"], [problem["message"] for problem in result["problems"]]) == ("blocked", [message])


def check_repeated_merges(states, seed):
    """After the first merge, the new objects have different OIDs on the two sides."""
    both = states(EMPTY_FORK)
    history = run_history(both.b, seed, 30, 0)
    result = both.merge(both.diff(both.a, both.b))
    if any("a value that was renamed" in problem["message"] for problem in result["problems"]):
        return
    assert_merged(result)
    base = Database(both.a.server, both.b)
    try:
        history += "-- The first merge was here.\n" + run_history(both.b, seed + 0.5, 20, 0)
        result = both.merge(both.diff(base, both.b), base=base, base_is_ancestor=False, fork=both.fork,
                            identities=result["identities"]["source_to_target"])
    finally:
        base.drop()
    if not any("a value that was renamed" in problem["message"] for problem in result["problems"]):
        assert_merged(result)
        assert_same_contents(both.a.contents(), both.b.contents(), history, any_column_order=True)


def check_changes_on_both_sides(states, seed):
    """Without conflicts, the scripts run, and the migrated schema passes the check."""
    both = states(EMPTY_FORK)
    history = run_history(both.b, seed, 8, 0)
    diff_file = both.diff(both.a, both.b)
    history += "-- The target:\n" + run_history(both.a, -seed, 8, 0)
    result = both.merge(diff_file, accept=["missed_rows"])
    assert {problem["kind"] for problem in result["problems"]} <= {"schema_conflict", "unsupported"}, (result["problems"], history)


def test_repeated_merges_of_random_changes_give_the_schema_of_the_source(states):
    check_repeated_merges(states, 0)


@pytest.mark.long
@pytest.mark.parametrize("check", [check_repeated_merges, check_changes_on_both_sides])
@pytest.mark.parametrize("seed", range(*map(int, os.environ.get("HELIUM_SCHEMA_SEEDS", "1,5").split(","))))
def test_more_random_merges(states, check, seed):
    check(states, seed)
