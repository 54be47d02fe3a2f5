"""Goal: a merge and the script of `diff --sql` give the source's values or stop, although they compare values as text.
Method: schema changes that alter the text of values or its meaning, on stock PostgreSQL. The source is the oracle.
"""

import pytest

from merge_support import fork, merge_server  # noqa: F401 (fixtures)
from schema_support import Database, schema_server, states  # noqa: F401 (fixtures)

pytestmark = pytest.mark.long
# The decisions do not depend on the version of PostgreSQL.
one_version = pytest.mark.parametrize("merge_server", [18], indirect=True)

TYPES = "CREATE TYPE e AS ENUM ('a', 'b'); CREATE TYPE k AS (p int, s int); CREATE TABLE x (p int, s int);"
SWAP = "ALTER TYPE e RENAME VALUE 'a' TO 'z'; ALTER TYPE e RENAME VALUE 'b' TO 'a'; ALTER TYPE e RENAME VALUE 'z' TO 'b';"
CHAIN = "ALTER TYPE e RENAME VALUE 'a' TO 'z'; ALTER TYPE e RENAME VALUE 'b' TO 'a';"
NEW_ATTRIBUTE = "ALTER TYPE k ADD ATTRIBUTE wide bigint; UPDATE t SET c.wide = (c).s; ALTER TYPE k DROP ATTRIBUTE s;"
NEW_X = "ALTER TABLE x RENAME TO old_x; CREATE TABLE x ();"
TO_TEXT = "ALTER TABLE t ALTER c TYPE text;"
VIEW = "CREATE VIEW v AS SELECT 'a'::e AS s;"
LENGTH = "ALTER TABLE t ADD g int GENERATED ALWAYS AS (length(c::text)) STORED;"


def table(column_type, *values, before="", key="PRIMARY KEY"):
    rows = ", ".join(f"({number}, '{value}')" for number, value in enumerate(values, 1))
    return f"{TYPES} {before} CREATE TABLE t (id int {key}, c {column_type}); INSERT INTO t VALUES {rows};"


def rows(database):
    return database.sql("SELECT t::text FROM t ORDER BY 1")


# The base, the source's statements, the problem that stops a merge, and whether a script is complete.
CASES = {
    "a label passes to another value": (f"{TYPES} CREATE TABLE t (c e); INSERT INTO t VALUES ('a'), ('b');", CHAIN, "unmerged_changes", True),
    "a row keeps its label but not its value": (table("e[]", "{a}"), CHAIN + "UPDATE t SET c = '{a}'", "unmerged_changes", True),
    "a default keeps its label": (table("e DEFAULT 'a'", "a", key=""), SWAP + "ALTER TABLE t ALTER c SET DEFAULT 'a'", "unmerged_changes", True),
    "an attribute is replaced": (table("k", "(1,2)"), NEW_ATTRIBUTE, "unmerged_changes", True),
    "a column of a row type is replaced": (table("x", "(1,2)"), "ALTER TABLE x DROP s, ADD s int; UPDATE t SET c.s = 2", "unmerged_changes", False),
    "a name passes to another table": (table("regclass", "x"), NEW_X + "UPDATE t SET c = 'x'", "unmerged_changes", False),
    "a range has such a name": (table("r", "[x,x]", before="CREATE TYPE r AS RANGE (subtype = regclass);"),
                                NEW_X + "UPDATE t SET c = '[x,x]'", "unmerged_changes", False),
    "a name passes to another key": (table("regclass", "i", before="ALTER TABLE x ADD CONSTRAINT i UNIQUE (p);"),
                                     "ALTER INDEX i RENAME TO j; ALTER TABLE x ADD CONSTRAINT i UNIQUE (s); UPDATE t SET c = 'i'",
                                     "unmerged_changes", False),
    "a name passes to another function": (table("regproc", "f", before="CREATE FUNCTION f() RETURNS int RETURN 1;"),
                                          "ALTER FUNCTION f RENAME TO g; CREATE FUNCTION f(int) RETURNS int RETURN 1; UPDATE t SET c = 'f'",
                                          "unmerged_changes", False),
    "a named index is rebuilt": (table("regclass", "i", before="CREATE INDEX i ON x (p);"),
                                 "ALTER TABLE x ALTER p TYPE bigint; UPDATE t SET c = 'i'", "unmerged_changes", False),
    "a named view is replaced": (table("regclass", "v", before=VIEW), "CREATE OR REPLACE VIEW v AS SELECT 'b'::e AS s", "unsupported", False),
    "a named configuration is altered": (table("regconfig", "n", before="CREATE TEXT SEARCH CONFIGURATION n (COPY = english);"),
                                         "ALTER TEXT SEARCH CONFIGURATION n ALTER MAPPING FOR word WITH simple", "unsupported", False),
    "a name becomes text": (table("regclass", "x", key=""), TO_TEXT + "ALTER TABLE x RENAME TO y", "unsupported", False),
    "a label of a view's row changes after a conversion": (table("v", "(a)", before=VIEW), TO_TEXT + "ALTER TYPE e RENAME VALUE 'a' TO 'z'",
                                                           "unsupported", True),
    "an attribute is dropped after a conversion": (table("k", "(1,2)"), TO_TEXT + "ALTER TYPE k DROP ATTRIBUTE s", "unsupported", True),
    "an attribute is added after a conversion": (table("k", "(1,2)"), TO_TEXT + "ALTER TYPE k ADD ATTRIBUTE q int", "unsupported", True),
    "a row type loses a column after a conversion": (table("x", "(1,2)"), TO_TEXT + "ALTER TABLE x DROP s", "unsupported", False),
    "an address keeps its text": (table("d", "10.0.0.1", "10.0.0.0/8", before="CREATE DOMAIN d AS inet;"),
                                  "ALTER TABLE t ALTER c TYPE text USING host(c)", None, True),
    "a boolean keeps its text": (table("bool", "t", "f"), "ALTER TABLE t ALTER c TYPE varchar USING CASE WHEN c THEN 't' ELSE 'f' END", None, True),
    "a string keeps its padding": (table("char(3)", "a", key=""), "ALTER TABLE t ALTER c TYPE text USING concat(c)", None, True),
    "a boolean is cast": (table("bool", "t", "f"), TO_TEXT, None, True),
    "a generated column uses a boolean that was cast": (table("bool", "t"), TO_TEXT + LENGTH, "unsupported", True),
    "a generated column uses a number that was cast": (table("real", "0.1"), "ALTER TABLE t ALTER c TYPE float8;" + LENGTH, "unsupported", True),
    "a generated column is computed with a new type": (table("int", 1) + "ALTER TABLE t ADD g int GENERATED ALWAYS AS (c / 3.0) STORED",
                                                       "ALTER TABLE t ALTER g TYPE numeric(9, 2); UPDATE t SET c = c", "unmerged_changes", True),
}


@one_version
@pytest.mark.parametrize("name", CASES)
def test_a_merge_is_exact_or_stops_when(fork, name):
    base, statements, problem, _ = CASES[name]
    f = fork(base).change(statements)
    if problem:
        f.blocked(problem)
        f.merge(**f.migration(statements))
    else:
        f.merge()
    assert rows(f.target) == rows(f.source)


@pytest.mark.parametrize("schema_server", [18], indirect=True)
@pytest.mark.parametrize("name", CASES)
def test_a_script_is_exact_or_incomplete_when(states, name):
    base, statements, _, is_complete = CASES[name]
    both = states(base)
    both.b.run(statements)
    script, unsupported = both.script(both.a, both.b)
    assert unsupported == ([] if is_complete else ["column public.t.c"])
    if is_complete:
        both.a.run(script)
        assert both.a.contents() == both.b.contents()


@one_version
@pytest.mark.parametrize("base, source, target", [
    (table("e", "a"), "ALTER TABLE t ADD d e DEFAULT 'a'", "ALTER TYPE e RENAME VALUE 'a' TO 'z'; ALTER TYPE e ADD VALUE 'a'"),
    (table("e", "a"), "ALTER TABLE t ADD CHECK (c <> 'b' OR id = 1)", SWAP),
    (table("text", "a"), "ALTER TABLE t ALTER c TYPE e USING c::e", SWAP),
    (f"{TYPES} CREATE TABLE t (c e) PARTITION BY LIST (c)", "CREATE TABLE part PARTITION OF t FOR VALUES IN ('a')", SWAP),
    (table("k", "(1,2)"), "INSERT INTO t VALUES (2, '(3,4)')", "ALTER TYPE k DROP ATTRIBUTE p, ADD ATTRIBUTE q int"),
    (table("regclass", "x"), "INSERT INTO t VALUES (2, 'x')", NEW_X),
], ids=["default", "check", "conversion", "partition", "attribute", "name"])
def test_a_merge_stops_if_the_target_has_given_the_text_of_a_change_another_meaning(fork, base, source, target):
    assert "may mean something else in the target" in fork(base).change(source, target).blocked("unmerged_changes")["message"]


@one_version
def test_labels_that_the_target_has_swapped_do_not_stop_other_changes(fork):
    f = fork(table("e", "a")).change("INSERT INTO t VALUES (2, 'a'); CREATE INDEX ON x (p)", SWAP)
    f.merge()
    assert rows(f.target) == [("(1,b)",), ("(2,b)",)]


@one_version
def test_a_merge_does_not_replace_labels_inside_the_row_of_a_view(fork):
    f = fork(table("v", "(a)", before=VIEW)).change("INSERT INTO t VALUES (2, '(a)')", SWAP)
    assert "inside another type" in f.blocked("unsupported")["message"]


@one_version
@pytest.mark.parametrize("change", ["ALTER TABLE t ALTER c TYPE e USING c::e", "ALTER TABLE t ADD d e"])
def test_the_same_change_on_both_sides_conflicts_if_it_names_different_types(fork, change):
    f = fork(table("text", "a")).change(f"ALTER TYPE e RENAME TO old_e; CREATE TYPE e AS ENUM ('a'); {change}", change)
    assert "means different objects" in f.blocked("schema_conflict")["message"]


@one_version
def test_a_time_keeps_its_text_in_a_database_with_another_zone(fork):
    f = fork(table("timestamptz", "2026-01-01 12:00Z"))
    for database in f.source, f.target:
        database.sql(f"ALTER DATABASE {database.name} SET TimeZone = 'America/New_York'")
    f.change("SET TimeZone = 'UTC';" + TO_TEXT).merge()
    assert rows(f.target) == rows(f.source)


# PostgreSQL does not compute a stored column again after these changes, and no statement can write its former value.
THIRD = "CREATE OR REPLACE FUNCTION third(int) RETURNS numeric IMMUTABLE RETURN $1 / {};"
OUTDATED = {
    "type": (table("int", 3) + "ALTER TABLE t ADD g int GENERATED ALWAYS AS (c / 3.0) STORED",
             "INSERT INTO t VALUES (2, 4); ALTER TABLE t ALTER g TYPE numeric(9, 2)"),
    "function": (table("int", 3, before=THIRD.format("3")) + "ALTER TABLE t ADD g numeric(9, 2) GENERATED ALWAYS AS (third(c)) STORED",
                 "INSERT INTO t VALUES (2, 4);" + THIRD.format("3.0")),
}


@pytest.mark.parametrize("schema_server", [18], indirect=True)
@pytest.mark.parametrize("change, way", [("type", "script"), ("function", "script"), ("function", "merge")])  # A new type stops a merge.
def test_an_outdated_generated_value_is_computed_again_as_in_a_restored_dump(schema_server, states, change, way):
    def stored_rows(database):
        with database.connect() as connection:
            return connection.execute("SELECT t::text FROM t ORDER BY 1").fetchall()

    base, statements = OUTDATED[change]
    both, restored = states(base), Database(schema_server)
    both.b.run(statements)
    restored.run(both.b.tool("pg_dump", "--no-owner", "--no-acl", check=True).stdout)
    if way == "merge":
        assert both.merge(both.diff(both.a, both.b))["outcome"] == "merged"
    else:
        both.a.run(both.script(both.a, both.b)[0])
    assert stored_rows(both.a) == stored_rows(restored) != stored_rows(both.b)
    restored.drop()
