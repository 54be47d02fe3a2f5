"""The script of `diff --sql` turns one database into the other, as pg_dump sees them."""

import contextlib
import json
import os
import sqlite3

import pytest

from schema_cases import CASES
from schema_history import FORK, run_history
from schema_support import ScriptError, schema_server, states  # noqa: F401 (fixtures)


@pytest.mark.parametrize("name", CASES)
def test_the_script_gives_the_other_state_when(states, name):
    fork, changes = CASES[name]
    both = states(fork)
    both.b.run(changes)
    both.check_scripts()


def test_without_a_fork_the_script_matches_objects_by_name(states):
    fork, changes = CASES["objects are renamed, moved and swapped"]
    both = states(fork)
    both.b.run(changes)
    both.fork = None
    assert "RENAME COLUMN" not in both.check_scripts()


def stored(diff_file, name):
    with contextlib.closing(sqlite3.connect(diff_file)) as database:
        return json.loads(database.execute("SELECT json FROM documents WHERE name = ?", [name]).fetchone()[0])


def test_the_list_of_changes_has_what_changed_and_not_what_refers_to_it(states):
    both = states("""CREATE TABLE t (id int PRIMARY KEY, a int CHECK (a > 0), gone int UNIQUE); CREATE VIEW v AS SELECT a FROM t;
                     CREATE SEQUENCE reserved""")
    both.b.run("""ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME a TO b; ALTER TABLE u ADD c int DEFAULT 1, DROP gone, ALTER id TYPE bigint;
                  GRANT SELECT ON v TO reader; CREATE SCHEMA helium; ALTER SEQUENCE reserved MAXVALUE 50;
                  CREATE TABLE helium.reserved_ids (sequence regclass PRIMARY KEY, reserved_limit bigint, original_limit bigint);
                  INSERT INTO helium.reserved_ids VALUES ('reserved', 50, 9223372036854775807)""")
    assert stored(both.diff(both.a, both.b), "schema_changes") == [
        {"change": "changed", "kind": "table", "name": "public.u", "old_name": "public.t"},
        {"change": "removed", "kind": "column", "name": "public.t.gone", "old_definition": "ALTER TABLE public.t ADD COLUMN gone integer"},
        {"change": "changed", "kind": "column", "name": "public.u.b", "old_name": "public.t.a"},
        {"change": "added", "kind": "column", "name": "public.u.c", "new_definition": "ALTER TABLE public.u ADD COLUMN c integer"},
        {"change": "added", "kind": "default", "name": "public.u.c", "new_definition": "ALTER TABLE ONLY public.u ALTER COLUMN c SET DEFAULT 1"},
        {"change": "changed", "kind": "column", "name": "public.u.id", "old_definition": "type: integer", "new_definition": "type: bigint"},
        {"change": "removed", "kind": "constraint", "name": "t_gone_key on public.t",
         "old_definition": "ALTER TABLE public.t ADD CONSTRAINT t_gone_key UNIQUE (gone)"},
        {"change": "changed", "kind": "view", "name": "public.v", "new_definition": "privileges of reader: SELECT"}]


def test_other_kinds_of_objects_are_detected_and_stop_the_script(states):
    both = states("CREATE TEXT SEARCH CONFIGURATION words (COPY = english)")
    both.b.run("""ALTER TEXT SEARCH CONFIGURATION words DROP MAPPING FOR email; CREATE COLLATION bytes FROM "C";
                  CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int); CREATE TYPE span AS RANGE (subtype = float8);
                  CREATE OPERATOR === (leftarg = int, rightarg = int, function = int4eq); CREATE TYPE e AS ENUM ();
                  CREATE CAST (e AS int) WITH INOUT""")
    both.b.run("""CREATE FOREIGN DATA WRAPPER w; CREATE SERVER s FOREIGN DATA WRAPPER w; CREATE FOREIGN TABLE f (a int) SERVER s;
                  CREATE USER MAPPING FOR app SERVER s OPTIONS (password 'secret')""", user=both.a.server.user)
    script, unsupported = both.script(both.a, both.b)
    assert sorted(unsupported) == ["foreign table public.f", "foreign-data wrapper w", "server s"]
    for statement in ("CREATE AGGREGATE public.total", "CREATE CAST (public.e", "CREATE COLLATION public.bytes", "CREATE OPERATOR public.===",
                      "CREATE TEXT SEARCH CONFIGURATION public.words", "CREATE TYPE public.span"):
        assert statement in script
    assert "Not compared: user_mappings" in script and "secret" not in script
    with pytest.raises(ScriptError, match="This script is incomplete"):
        both.a.run(script)


def test_changes_outside_the_compared_objects_are_listed_only_if_there_are_any(states):
    both = states("CREATE EXTENSION citext")

    def not_compared():
        return {entry["kind"] for entry in stored(both.diff(both.a, both.b), "summary")["not_compared"]}

    before = not_compared()
    both.b.run(f"ALTER DATABASE {both.b.name} SET work_mem = 64; REVOKE ALL ON FUNCTION citext_eq FROM PUBLIC", user=both.b.server.user)
    assert not_compared() - before == {"database_settings", "extension_members"}


def test_a_script_for_one_table_has_the_types_that_it_needs_and_leaves_the_rest(states):
    both = states("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE other (id int)")
    wanted = "CREATE TYPE e AS ENUM ('a'); ALTER TABLE t ADD v e, ADD n serial; INSERT INTO t VALUES (1, 'a'); CREATE INDEX ON t (v);"
    both.b.run(wanted)
    expected = both.b.contents()
    both.b.run("ALTER TABLE other ADD x int; INSERT INTO other VALUES (1); CREATE VIEW v AS SELECT 1 AS one")
    script, _ = both.script(both.a, both.b, tables=["t"])
    both.a.run(script)
    assert both.a.contents() == expected


def test_simple_row_changes_leave_foreign_keys_alone(states):
    both = states("""CREATE TABLE z (id int PRIMARY KEY, v text); CREATE TABLE a (id int PRIMARY KEY, z int REFERENCES z);
                     INSERT INTO z VALUES (1), (2); INSERT INTO a VALUES (1, 1)""")
    both.b.run("DELETE FROM a; DELETE FROM z WHERE id = 1; INSERT INTO z VALUES (3); INSERT INTO a VALUES (3, 3); UPDATE z SET v = 'x'")
    script = both.check_scripts()
    assert "UPDATE ONLY public.z SET v = 'x' WHERE id = 2;" in script and "ALTER TABLE" not in script


def check_random_history(states, seed):
    """With an odd seed, both sides change."""
    both = states(FORK)
    history = f"Seed {seed}. B:\n" + run_history(both.b, seed, 40)
    if seed % 2:
        history += "A:\n" + run_history(both.a, -seed - 0.5, 25)
    both.check_scripts(history, is_linear=seed % 2 == 0)


@pytest.mark.parametrize("seed", range(2))
def test_the_script_gives_the_other_state_after_random_changes(states, seed):
    check_random_history(states, seed)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(*map(int, os.environ.get("HELIUM_SCHEMA_SEEDS", "2,8").split(","))))
def test_the_script_gives_the_other_state_after_more_random_changes(states, seed):
    check_random_history(states, seed)
