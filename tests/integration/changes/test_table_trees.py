"""Goal: merges and scripts are right, or stop, when tables join or leave a partitioned table or an inheritance tree.
Method: each such change is combined with each change of columns or rows, on stock PostgreSQL. The oracle is PostgreSQL
running the statements of both sides, in either order. The long tests take a sample. HELIUM_TREE_CASES=1000 runs all cases.
"""

import contextlib
import itertools
import os
import random
import subprocess

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR
from merge_support import ROLE, finish_job, fork, merge_server, run_job, start_job  # noqa: F401 (fixtures)
from schema_support import ScriptError, schema_server, states  # noqa: F401 (fixtures)

# The decisions do not depend on the version of PostgreSQL.
one_version = pytest.mark.parametrize("merge_server", [17], indirect=True)
one_script_version = pytest.mark.parametrize("schema_server", [18], indirect=True)

# The table t has the children p1 and p2, and s can join it. The triggers show whether Helium fires them.
COLUMNS = "id int PRIMARY KEY, c int DEFAULT 1, n int, a inet, r int NOT NULL DEFAULT 0"
OTHERS = f"""
    CREATE TABLE s ({COLUMNS}); INSERT INTO s VALUES (21, 3, 30, '10.0.0.3'); CREATE TABLE empty ({COLUMNS});
    INSERT INTO p1 VALUES (1, 1, 10, '10.0.0.1'), (2, 2, 20, NULL); INSERT INTO p2 VALUES (11, 4, 40, NULL), (35, 5, 50, NULL);
    CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN
        IF current_setting(''search_path'') LIKE ''pg_catalog%'' THEN RAISE ''a trigger has fired''; END IF; RETURN NEW; END';
    CREATE TRIGGER mark BEFORE INSERT ON empty FOR EACH ROW EXECUTE FUNCTION mark();"""
PARTITIONS = f"""
    CREATE TABLE t ({COLUMNS}) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF t FOR VALUES FROM (0) TO (10);
    CREATE TABLE p2 PARTITION OF t DEFAULT; {OTHERS}"""
INHERITANCE = f"""
    CREATE TABLE t ({COLUMNS}); CREATE TABLE p1 (PRIMARY KEY (id)) INHERITS (t); CREATE TABLE p2 (PRIMARY KEY (id)) INHERITS (t);
    INSERT INTO t VALUES (41, 6, 60, NULL); {OTHERS}"""
CHECKED = "ALTER TABLE t ADD CONSTRAINT old CHECK (n > 0); CREATE TABLE kind AS SELECT generate_series(0, 9) id;" \
          "ALTER TABLE kind ADD PRIMARY KEY (id); ALTER TABLE s ADD CONSTRAINT old CHECK (n > 0); ALTER TABLE empty ADD CONSTRAINT old CHECK (n > 0);"

CREATE = "CREATE TABLE p3 PARTITION OF t FOR VALUES FROM (20) TO (30);"
ATTACH = "ALTER TABLE t ATTACH PARTITION s FOR VALUES FROM (20) TO (30);"
DETACH = "ALTER TABLE t DETACH PARTITION p1;"
REATTACH = "ALTER TABLE t ATTACH PARTITION p1 FOR VALUES FROM (0) TO (10);"
SPLIT = """WITH moved AS (DELETE FROM p2 WHERE id = 35 RETURNING *) INSERT INTO {0} SELECT * FROM moved;
           ALTER TABLE t ATTACH PARTITION {0} FOR VALUES FROM (30) TO (40);"""
COPY = "CREATE TABLE q (LIKE t INCLUDING ALL); INSERT INTO q SELECT * FROM p1; DROP TABLE p1;"
RELOAD = DETACH + "CREATE TABLE q PARTITION OF t FOR VALUES FROM (0) TO (10); INSERT INTO t SELECT * FROM p1;"
INHERIT = "CREATE TABLE p3 (PRIMARY KEY (id)) INHERITS (t);"
NEW_ROW = "INSERT INTO p3 VALUES (22, 7, 70);"
RELEASE = "ALTER TABLE p1 NO INHERIT t;"
MOVE = "WITH moved AS (DELETE FROM p1 WHERE n = 10 RETURNING *) INSERT INTO {0} SELECT * FROM moved;"
NEW_ROOT = "CREATE TABLE top (LIKE t) PARTITION BY RANGE (id); ALTER TABLE top ATTACH PARTITION t DEFAULT;"
# The base, and the statements.
TREE_CHANGES = {
    "a new partition": (PARTITIONS, CREATE),
    "a new partition with a row": (PARTITIONS, CREATE + NEW_ROW),
    "a new subtree": (PARTITIONS, """CREATE TABLE m PARTITION OF t FOR VALUES FROM (20) TO (30) PARTITION BY RANGE (id);
                                     CREATE TABLE p3 PARTITION OF m DEFAULT;""" + NEW_ROW),
    "a new root": (PARTITIONS, "CREATE TABLE r (LIKE s) PARTITION BY RANGE (id); ALTER TABLE r ATTACH PARTITION s DEFAULT;"),
    "an attached table": (PARTITIONS, ATTACH),
    "a detached partition": (PARTITIONS, DETACH),
    "other bounds": (PARTITIONS, DETACH + REATTACH.replace("(10)", "(5)")),
    "a dropped partition": (PARTITIONS, "DROP TABLE p1;"),
    "a split into a new table": (PARTITIONS, "CREATE TABLE q (LIKE t INCLUDING ALL);" + SPLIT.format("q")),
    "a split into an old table": (PARTITIONS, SPLIT.format("empty")),
    "a replaced partition": (PARTITIONS, COPY + REATTACH.replace("p1", "q")),
    "a partition that is copied to the default": (PARTITIONS, COPY + "INSERT INTO t SELECT * FROM q; DROP TABLE q;"),
    "a detached partition that is emptied": (PARTITIONS, DETACH + "INSERT INTO t SELECT * FROM p1; DELETE FROM p1;"),
    "a reloaded partition": (PARTITIONS, RELOAD),
    "a detached partition that is copied": (PARTITIONS, DETACH + "INSERT INTO t SELECT * FROM p1;"),
    "a new root above the partitioned table": (PARTITIONS, NEW_ROOT),
    "a new child": (INHERITANCE, INHERIT),
    "a new child with a row": (INHERITANCE, INHERIT + NEW_ROW),
    "an adopted child": (INHERITANCE, "ALTER TABLE s INHERIT t;"),
    "a released child": (INHERITANCE, RELEASE),
    "a released child that is copied": (INHERITANCE, RELEASE + "INSERT INTO p2 SELECT * FROM p1;"),
    "a replaced child": (INHERITANCE, RELEASE + "INSERT INTO empty SELECT * FROM p1; ALTER TABLE empty INHERIT t;"),
    "a row that moves to an adopted child": (INHERITANCE, "ALTER TABLE empty INHERIT t;" + MOVE.format("empty")),
    "a dropped child": (INHERITANCE, "DROP TABLE p1;"),
}
# {0} is a table.
COLUMN_CHANGES = {
    "an empty column": "ALTER TABLE {0} ADD d int;",
    "a column with a default": "ALTER TABLE {0} ADD d int DEFAULT 5;",
    "a column with the default of each table": "ALTER TABLE {0} ADD d text DEFAULT '{0}';",
    "a filled column": "ALTER TABLE {0} ADD d int; UPDATE {0} SET d = c;",
    "another default": "ALTER TABLE {0} ALTER c SET DEFAULT 2;",
    "no default": "ALTER TABLE {0} ALTER c DROP DEFAULT;",
    "not null": "ALTER TABLE {0} ALTER c SET NOT NULL;",
    "no not null": "ALTER TABLE {0} ALTER r DROP NOT NULL;",
    "a wider type": "ALTER TABLE {0} ALTER c TYPE bigint;",
    "converted values": "ALTER TABLE {0} ALTER n TYPE int USING n * 100;",
    "a conversion that keeps the text": "ALTER TABLE {0} ALTER a TYPE text USING host(a);",
    "a renamed column": "ALTER TABLE {0} RENAME n TO z;",
    "swapped names": "ALTER TABLE {0} RENAME c TO z; ALTER TABLE {0} RENAME n TO c; ALTER TABLE {0} RENAME z TO n;",
    "a dropped column": "ALTER TABLE {0} DROP a;",
    "a column that is dropped only there": "ALTER TABLE ONLY {0} DROP a;",
    "a replaced column": "ALTER TABLE {0} DROP a; ALTER TABLE {0} ADD a inet;",
}
# These need CHECKED. Each also changes an index, which shows in which order the statements of the two sides seem to have run.
CONSTRAINT_CHANGES = {
    "a new check": "ALTER TABLE t ADD CHECK (c > 0); CREATE INDEX ON t (c);",
    "a new foreign key": "ALTER TABLE t ADD FOREIGN KEY (c) REFERENCES kind; CREATE INDEX ON t (c);",
    "a dropped check": "ALTER TABLE t DROP CONSTRAINT old; CREATE INDEX ON t (c);",
    "a replaced check": "ALTER TABLE t DROP CONSTRAINT old, ADD CONSTRAINT old CHECK (n > 1); CREATE INDEX ON t (c);",
    "a column with a check": "ALTER TABLE t ADD d int CHECK (d > 0); CREATE INDEX ON t (d);",
    "only an index": "CREATE INDEX ON t (c);",
}
ROW_CHANGES = ["INSERT INTO t VALUES (3, 8, 80);", "INSERT INTO s VALUES (23, 8, 80);", "UPDATE t SET c = 9 WHERE id = 1;",
               "UPDATE t SET c = 9 WHERE id = 35;", "DELETE FROM t WHERE id = 1;", "DELETE FROM t WHERE id = 35;"]
# These find their row in any table of the tree, also if it has another key.
DELETE, UPDATE, NEW_KEY = "DELETE FROM t WHERE n = 10;", "UPDATE t SET c = 9 WHERE n = 10;", "UPDATE t SET id = 50 WHERE n = 10;"

TABLES = """
    SELECT oid::regclass::text, pg_get_expr(relpartbound, oid), ARRAY(SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = c.oid),
           ARRAY(SELECT concat_ws(' ', attname, atttypid::regtype, attnotnull, attislocal, pg_get_expr(adbin, adrelid))
                 FROM pg_attribute LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
                 WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attname),
           ARRAY(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = c.oid AND contype <> 'n' ORDER BY 1),
           ARRAY(SELECT split_part(pg_get_indexdef(indexrelid), ' USING ', 2) FROM pg_index WHERE indrelid = c.oid ORDER BY 1)
    FROM pg_class c WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p')"""


def without_keys(sql):
    return sql.replace("(PRIMARY KEY (id))", "()").replace("PRIMARY KEY", "NOT NULL")


def contents(database, *statements):
    """Returns the tables and rows that the database would have after the statements, or None if one of them fails."""
    with contextlib.suppress(psycopg.ProgrammingError, psycopg.IntegrityError, psycopg.OperationalError, psycopg.InternalError), \
            database.connect() as connection, connection.transaction(force_rollback=True):
        for statement in statements:
            connection.execute(statement)
        return {(table, str(each)) for table, *facts in connection.execute(TABLES).fetchall()
                for each in [facts, *connection.execute(f"SELECT to_jsonb(x)::text, count(*) FROM ONLY {table} x GROUP BY 1")]}
    return None


def try_merge(f, source, target):
    """Returns "stopped", "right", or how the result differs from that of the statements."""
    expected = [each for order in ((source, target), (target, source)) if (each := contents(f.target, *filter(None, order)))]
    if run_job(f.change(source, target).job())["outcome"] != "merged":
        return "stopped"
    actual = contents(f.target)
    return "right" if actual in expected else f"{source} WITH {target} differs in {[sorted(actual ^ each) for each in expected]}"


def try_script(both, statements, **options):
    """Returns the same for the script of `diff --sql`."""
    both.b.run(statements)
    script, unsupported = both.script(both.a, both.b, **options)
    try:
        both.a.run(script)
    except ScriptError as error:
        return f"{statements} fires a trigger" if "a trigger has fired" in str(error) else "stopped"
    assert unsupported == []
    difference = contents(both.a) ^ contents(both.b)
    return f"{statements} differs in {sorted(difference)}" if difference else "right"


def sequences(database, tree_change):
    """Returns the valid ways to combine a change of the tree with a change of columns in one branch."""
    orders = ["{t} {tree}", "{tree} {t}", "{s} {t} {tree}", "{s} {tree}", "{tree} {p1}"]
    combined = (order.format(tree=tree_change, **{table: change.format(table) for table in ("t", "s", "p1")})
                for change, order in itertools.product(COLUMN_CHANGES.values(), orders) if "{s}" not in order or " s " in tree_change)
    return [tree_change, *(each for each in combined if contents(database, each))]


def other_tree_changes(name):
    """Omits those that share a statement with `name`. That is merged once, so there is no order in which PostgreSQL could run both."""
    base, tree_change = TREE_CHANGES[name]
    return [other for other_base, other in TREE_CHANGES.values() if other_base == base and other != tree_change and
            not any(each in other and each in tree_change for each in (CREATE, DETACH, INHERIT, RELEASE, "empty INHERIT", "DROP TABLE p1"))]


def long_case(*values):
    return pytest.param(*values, marks=pytest.mark.long)


def sample(name, cases):
    return random.Random(name).sample(cases, min(len(cases), int(os.environ.get("HELIUM_TREE_CASES", 12))))


def assert_none_is_wrong(outcomes):
    print(f"{outcomes.count('right')} right, {outcomes.count('stopped')} stopped")
    if wrong := [each for each in outcomes if each not in ("right", "stopped")]:
        pytest.fail("\n".join(" ".join(each.split()) for each in wrong), pytrace=False)


SPLIT_NEW, REPLACE = TREE_CHANGES["a split into a new table"][1], TREE_CHANGES["a replaced partition"][1]
CONVERT, ADD = COLUMN_CHANGES["converted values"], COLUMN_CHANGES["a column with a default"]
# The base, the statements of the source and of the target, and the problem that stops the merge.
MERGES = {
    "a column reaches a later partition": (PARTITIONS, "ALTER TABLE t ADD d int, DROP a; ALTER TABLE t RENAME n TO z", CREATE + NEW_ROW, None),
    "both sides create partitions": (PARTITIONS, CREATE + NEW_ROW, CREATE.replace("p3", "p4").replace("20", "50").replace("30", "60"), None),
    "an attached table has its own value": (PARTITIONS, ADD.format("s") + "ALTER TABLE t ADD d int;" + ATTACH, None, None),
    "an attached table is converted": (PARTITIONS.replace("a inet", "a text", 1),
                                       COLUMN_CHANGES["a conversion that keeps the text"].format("s") + ATTACH, None, None),
    "a column reaches a partition of the source": (PARTITIONS, CREATE + NEW_ROW, "ALTER TABLE t ADD d int", None),
    "a row is inserted while a partition is detached": (PARTITIONS, "INSERT INTO t VALUES (50)", DETACH, None),
    "a table gets a column and a new root": (PARTITIONS, ADD.format("t") + NEW_ROOT, None, None),
    "a constraint misses a new root": (PARTITIONS, "ALTER TABLE t ADD CHECK (c > 0)", NEW_ROOT, "missed_rows"),
    "a partition of the target stays not null": (PARTITIONS, COLUMN_CHANGES["no not null"].format("t"), CREATE, "missed_rows"),
    "an insert misses a reloaded partition": (PARTITIONS, RELOAD, ROW_CHANGES[0], "missed_rows"),
    "a delete below a new root misses a split": (PARTITIONS, ROW_CHANGES[5] + NEW_ROOT, SPLIT_NEW, "changed_key"),
    "an update misses a reloaded partition": (PARTITIONS, ROW_CHANGES[2] + DETACH, RELOAD, "missed_rows"),
    "a default misses a partition of the target": (PARTITIONS, ADD.format("t"), CREATE, "missed_rows"),
    "a default misses a partition of the source": (PARTITIONS, CREATE + NEW_ROW, ADD.format("t"), "missed_rows"),
    "a conversion misses a new partition": (PARTITIONS, CREATE + NEW_ROW, CONVERT.format("t"), "missed_rows"),
    "a conversion misses a new child": (INHERITANCE, CONVERT.format("t"), INHERIT + NEW_ROW, "missed_rows"),
    "a conversion before an attachment misses a row": (PARTITIONS, CONVERT.format("s") + ATTACH, ROW_CHANGES[1], "missed_rows"),
    "a filled column misses an adopted child": (INHERITANCE, COLUMN_CHANGES["a filled column"].format("t"), "ALTER TABLE s INHERIT t",
                                                "missed_rows"),
    "a replaced column misses a reloaded partition": (PARTITIONS, RELOAD, COLUMN_CHANGES["a replaced column"].format("t"), "missed_rows"),
    "a delete misses a detached partition": (PARTITIONS, "DELETE FROM t WHERE id = 1", DETACH, "missed_rows"),
    "a deleted row is in a split partition": (PARTITIONS, SPLIT_NEW, "DELETE FROM t WHERE id = 35", "changed_key"),
    "a deleted row is in a replaced partition": (PARTITIONS, REPLACE, "DELETE FROM t WHERE id = 1", "missed_rows"),
    "a deleted row has left a detached partition": (PARTITIONS, DELETE + DETACH, NEW_KEY, "changed_key"),
    "a deleted row has moved below a new root": (PARTITIONS, DELETE + NEW_ROOT, NEW_KEY, "changed_key"),
    "a deleted row has entered a detached partition": (PARTITIONS, "DELETE FROM t WHERE n = 40;" + DETACH, "UPDATE t SET id = 5 WHERE n = 40",
                                                       "changed_key"),
    "a deleted row has left a dropped partition": (PARTITIONS, DELETE + "DROP TABLE p1", NEW_KEY, "changed_key"),
    "a deleted row has left a dropped child": (INHERITANCE, DELETE + "DROP TABLE p1", MOVE.format("p2"), "changed_key"),
    "a deleted row has left a partition that both drop": (PARTITIONS, DELETE + "DROP TABLE p1", NEW_KEY + "DROP TABLE p1", "missed_rows"),
    "a deleted row has left an attached table": (PARTITIONS, "DELETE FROM s", ATTACH + "UPDATE t SET id = 5 WHERE n = 30", "changed_key"),
    "a deleted row has moved to another child": (INHERITANCE, DELETE, MOVE.format("p2"), "changed_key"),
    "a row that moves to another child is deleted": (INHERITANCE, MOVE.format("p2"), DELETE, "changed_key"),
    "both sides delete a row while a partition is dropped": (PARTITIONS, DELETE + "DROP TABLE p2", DELETE + CREATE, None),
    "a delete misses the copy of a released child": (INHERITANCE, DELETE, TREE_CHANGES["a released child that is copied"][1], "missed_rows"),
    "a row changes while another child is released": (INHERITANCE, ROW_CHANGES[3], RELEASE, None),
    "an update below a new root misses a copy": (PARTITIONS, UPDATE + NEW_ROOT, TREE_CHANGES["a detached partition that is copied"][1],
                                                 "missed_rows"),
    "an insert misses a detached partition": (PARTITIONS, "INSERT INTO p1 VALUES (3)", DETACH, "missed_rows"),
    "a row is inserted while another partition is dropped": (without_keys(PARTITIONS), "INSERT INTO t VALUES (50)", "DROP TABLE p1", None),
    "a check misses a detached partition": (PARTITIONS, DETACH, CONSTRAINT_CHANGES["a new check"], "missed_rows"),
    "an index reaches a detached partition": (PARTITIONS, DETACH, CONSTRAINT_CHANGES["only an index"], None),
    "a deleted row has taken the key of another one": (PARTITIONS, "DELETE FROM t WHERE id = 2; UPDATE t SET id = 2 WHERE id = 1", DELETE,
                                                       "changed_key"),
    "a partition swaps names by itself": (PARTITIONS, DETACH + COLUMN_CHANGES["swapped names"].format("p1") + REATTACH, None, "unsupported"),
}
# Like MERGES, for the long tests.
MORE_MERGES = {
    "both sides only delete a row without a key": (without_keys(PARTITIONS), DELETE, DELETE, "conflicts"),
    "a row without a key moves while another one is inserted": (without_keys(INHERITANCE), MOVE.format("p2"), ROW_CHANGES[0], None),
    "an insert without a key misses a detached partition": (without_keys(PARTITIONS), "INSERT INTO p1 TABLE p1", DETACH, "missed_rows"),
    "an insert misses a dropped partition": (PARTITIONS, "INSERT INTO p1 VALUES (3)", "DROP TABLE p1", "missed_rows"),
    "a deleted row has left a child that the target drops": (INHERITANCE, MOVE.format("p2"), DELETE + "DROP TABLE p1", "missed_rows"),
    "an insert misses a detached subtree": (PARTITIONS + TREE_CHANGES["a new subtree"][1], "INSERT INTO p3 VALUES (23)",
                                            "ALTER TABLE t DETACH PARTITION m", "missed_rows"),
    "an update reaches only the copy of a partition": (PARTITIONS, "UPDATE p1 SET c = 9", RELOAD, "missed_rows"),
    "an insert reaches a new partition": (PARTITIONS, "INSERT INTO t VALUES (23)", CREATE, None),
    "a dropped check stays in a detached partition": (PARTITIONS + CHECKED, DETACH, CONSTRAINT_CHANGES["a dropped check"], "missed_rows"),
    "a foreign key misses a detached partition": (PARTITIONS + CHECKED, DETACH, CONSTRAINT_CHANGES["a new foreign key"], "missed_rows"),
    "a check reaches a new partition": (PARTITIONS, CREATE + NEW_ROW, CONSTRAINT_CHANGES["a new check"], None),
}
# The base, the statements of the source, and a table whose changes are only a half of a move.
HALVES = {
    "the old partition": (PARTITIONS, NEW_KEY, "p1"),
    "the new partition": (PARTITIONS, NEW_KEY, "p2"),
    "the parent": (INHERITANCE, MOVE.format("t"), "t"),
    "a child without a key": (without_keys(INHERITANCE), MOVE.format("p2"), "p1"),
    "a partition that is split off": (PARTITIONS, SPLIT_NEW, "p2"),
    "a dropped partition": (PARTITIONS, REPLACE, "p1"),
    "a detached partition": (PARTITIONS, RELOAD, "p1"),
    "the copy of a released child": (INHERITANCE, TREE_CHANGES["a released child that is copied"][1], "p2"),
    "a partition that reuses the key": (PARTITIONS, NEW_KEY + "INSERT INTO t VALUES (1)", "p1"),
    "a row whose old key is reused": (PARTITIONS, NEW_KEY + "INSERT INTO t VALUES (1)", "p2"),
    "a row that enters an unlogged partition": (PARTITIONS + "ALTER TABLE p2 SET UNLOGGED", NEW_KEY, "p1"),
}
UNLOGGED = "ALTER TABLE p2 SET UNLOGGED;"
FOREIGN = "CREATE FOREIGN TABLE far {} SERVER elsewhere;"
FOREIGN_PARTITION = without_keys(PARTITIONS) + FOREIGN.format("PARTITION OF t FOR VALUES FROM (50) TO (60)")
# The base, the statements, the table whose rows are not compared, and whether a merge stops too. An undo always stops.
UNREAD = {
    "a row enters an unlogged partition": (PARTITIONS + UNLOGGED, NEW_KEY, "p2", True),
    "a row enters an unlogged partition and its key is reused": (PARTITIONS + UNLOGGED, NEW_KEY + "INSERT INTO t VALUES (1)", "p2", True),
    "a row enters an unlogged child": (INHERITANCE + UNLOGGED, MOVE.format("p2"), "p2", True),
    "a row enters an unlogged parent": (INHERITANCE + "ALTER TABLE t SET UNLOGGED", MOVE.format("t"), "t", True),
    "a row leaves an unlogged partition": (PARTITIONS + UNLOGGED, "UPDATE t SET id = 5 WHERE id = 35", "p2", False),
    "a row leaves a partition that becomes unlogged": (PARTITIONS, "UPDATE t SET id = 5 WHERE id = 35;" + UNLOGGED, "p2", True),
    "a row enters a foreign partition": (FOREIGN_PARTITION, "UPDATE t SET id = 55 WHERE id = 1", "far", True),
    "a row enters a foreign child": (INHERITANCE + FOREIGN.format("() INHERITS (t)"), MOVE.format("far"), "far", True),
    "a row leaves a foreign partition": (FOREIGN_PARTITION, "DELETE FROM far; INSERT INTO p1 VALUES (5)", "far", False),
}
NEW_UNLOGGED = CREATE.replace("TABLE", "UNLOGGED TABLE")
# The base, the statements of the source, and the problem that stops the merge.
UNSEEN_ROWS = {
    "an unlogged partition is replaced": (PARTITIONS + "ALTER TABLE p1 SET UNLOGGED", REPLACE, "missed_rows"),
    "an unlogged table is converted": (PARTITIONS + "ALTER TABLE s SET UNLOGGED", "ALTER TABLE s ALTER n TYPE bigint USING n * 100", "missed_rows"),
    "a table is replaced by an unlogged one": (PARTITIONS, "CREATE UNLOGGED TABLE u AS TABLE s; DROP TABLE s", "missed_rows"),
    "a partition is updated and becomes unlogged": (PARTITIONS, "UPDATE t SET c = 9;" + UNLOGGED, "unmerged_changes"),
}
RENAME = "ALTER TABLE t RENAME TO u;"
# The base, the statements of the source, and a name that no state gives to an ancestor of one of the changed partitions.
UNNAMED_PARTITIONS = {
    "a partition that is split off before a rename": (PARTITIONS, SPLIT_NEW + RENAME, "t"),
    "a partition that is replaced before a rename": (PARTITIONS, REPLACE + RENAME, "u"),
    "a new partition of a table that changes its schema": (PARTITIONS + "CREATE SCHEMA other",
                                                           CREATE + NEW_ROW + "ALTER TABLE t SET SCHEMA other", "public.t"),
    "a new partition of a detached subtree": (PARTITIONS + TREE_CHANGES["a new subtree"][1], """ALTER TABLE t DETACH PARTITION m;
        CREATE TABLE p4 PARTITION OF m FOR VALUES FROM (25) TO (26); UPDATE m SET id = 25""", "t"),
    "a partition that is detached below a new root": (PARTITIONS, NEW_ROOT + DETACH + "UPDATE p1 SET c = 7", "top"),
}
# The base, the statements, and the outcome.
SCRIPTS = {
    "rows move to a table with a trigger": (PARTITIONS, SPLIT.format("empty"), "right"),
    "a child with a trigger gets its own value": (
        INHERITANCE + "CREATE TRIGGER mark BEFORE UPDATE ON p1 FOR EACH ROW EXECUTE FUNCTION mark();",
        ADD.format("t") + "VACUUM FULL t", "right"),
    "a child has the new column already": (INHERITANCE + "ALTER TABLE p1 ADD d int DEFAULT 9", ADD.format("t"), "right"),
    "a child gets the new column first": (INHERITANCE, "ALTER TABLE p1 ADD d int DEFAULT 9;" + ADD.format("t"), "stopped"),
    "only the parent drops a column": (INHERITANCE, "ALTER TABLE ONLY t DROP a", "stopped"),
}


@one_version
@pytest.mark.parametrize("name", [*MERGES, *map(long_case, MORE_MERGES)])
def test_a_merge_in_which(fork, name):
    base, source, target, problem = (MERGES | MORE_MERGES)[name]
    if problem:
        fork(base).change(source, target).blocked(problem)
    else:
        assert try_merge(fork(base), source, target) == "right"


@one_version
@pytest.mark.parametrize("source, target, choice", [(UPDATE, MOVE.format("p2"), "source"), (MOVE.format("p2"), UPDATE, "target")],
                         ids=["in the target", "in the source"])
def test_a_resolution_does_not_duplicate_a_row_that_has_moved_to_another_child(fork, source, target, choice):
    fork(INHERITANCE).change(source, target).blocked("changed_key", default_choice=choice)


@one_version
@pytest.mark.parametrize("base, source, target", [
    (INHERITANCE, MOVE.format("p2"), DELETE), long_case(INHERITANCE, DELETE, MOVE.format("p2")), long_case(INHERITANCE, MOVE.format("p2"), UPDATE),
    long_case(PARTITIONS, NEW_KEY, UPDATE), long_case(PARTITIONS, DELETE, NEW_KEY), long_case(PARTITIONS, SPLIT_NEW, ROW_CHANGES[5])],
    ids=["child, deleted in the target", "child, deleted in the source", "child, updated", "partition, updated", "partition, deleted", "split"])
def test_a_resolution_neither_duplicates_nor_restores_a_row_without_a_key_that_has_moved(fork, base, source, target):
    fork(without_keys(base)).change(source, target).blocked("changed_key", default_choice="source")


@one_version
def test_the_children_of_a_member_of_an_extension_are_related(fork):
    f = fork(INHERITANCE)
    for database in (f.target, f.source):
        with psycopg.connect(f"{database.dsn} user={database.server.user}", autocommit=True) as superuser:
            superuser.execute("ALTER EXTENSION plpgsql ADD TABLE t")
    f.change(DELETE, MOVE.format("p2")).blocked("changed_key")


@one_version
def test_a_merge_of_one_partition_does_not_miss_its_copy(fork):
    fork(PARTITIONS).change(UPDATE, RELOAD, tables=["p1"]).blocked("missed_rows")


@one_version
@pytest.mark.parametrize("name", [*list(HALVES)[:1], *map(long_case, list(HALVES)[1:])])
def test_a_merge_of_some_tables_stops_before_a_half_of_a_move_if_it_takes(fork, name):
    base, source, table = HALVES[name]
    f = fork(base).change(source, tables=[table])
    assert f"public.{table}" in f.blocked("changed_key")["message"]


@one_version
@pytest.mark.parametrize("base, source, tables, rest", [
    (PARTITIONS, ROW_CHANGES[0], ["p1"], "INSERT INTO t VALUES (50); UPDATE p2 SET c = 0; DELETE FROM s"),
    long_case(PARTITIONS, NEW_KEY, ["t"], "DELETE FROM s"), long_case(PARTITIONS, NEW_KEY, ["p1", "p2"], "DELETE FROM s"),
    long_case(PARTITIONS, UPDATE, ["p1"], "UPDATE t SET id = 50 WHERE id = 35"),
    long_case(PARTITIONS, CREATE + NEW_ROW, ["p3"], ROW_CHANGES[0])], ids=["inserts", "root", "both halves", "update", "new partition"])
def test_a_merge_of_some_tables_goes_on_if_no_row_has_moved_to_or_from_the_others(fork, base, source, tables, rest):
    f = fork(base).change(source + rest, tables=tables)
    expected = contents(f.target, source)
    f.merge()
    assert contents(f.target) == expected


def fork_with_foreign_server(fork, base):
    remote = fork(f"CREATE TABLE far ({COLUMNS}); INSERT INTO far VALUES (51)").target
    return fork(base, as_superuser=f"""CREATE EXTENSION postgres_fdw;
        CREATE SERVER elsewhere FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{remote.server.pg_port}', dbname '{remote.name}');
        CREATE USER MAPPING FOR PUBLIC SERVER elsewhere OPTIONS (user '{ROLE}', password_required 'false');
        GRANT USAGE ON FOREIGN SERVER elsewhere TO PUBLIC""")


@one_version
@pytest.mark.parametrize("name", [*list(UNREAD)[:1], *map(long_case, list(UNREAD)[1:])])
def test_a_merge_takes_no_half_of_a_move_if(fork, name):
    base, statements, unread, stops = UNREAD[name]
    f = fork_with_foreign_server(fork, base).change(statements)
    if stops:
        assert f"public.{unread}" in f.blocked("changed_key", accept=["unmerged_changes"])["message"]
    f.merge(accept=["unmerged_changes", "changed_key"] if stops else [])
    assert f.target.sql("TABLE p1 ORDER BY id") == f.source.sql("TABLE p1 ORDER BY id")


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", UNREAD)
def test_an_undo_and_a_repair_script_take_no_half_of_a_move_if(fork, name):
    base, statements, unread, _ = UNREAD[name]
    f = fork_with_foreign_server(fork, base)
    f.target.sql(statements)
    f.diff(for_undo=True)
    assert f"public.{unread}" in f.blocked("changed_key", undo=True, accept=["unmerged_changes"])["message"]
    f.diff(for_undo=True, for_merge=False)
    job = {"job": "sql", "diff_file": str(f.diff_file), "output": str(f.directory / "repair.sql")}
    assert f"public.{unread}" in finish_job(start_job(job))["error"]["message"]


@pytest.mark.long
@one_version
def test_a_merge_does_not_lose_a_row_that_enters_a_new_unlogged_partition(fork):
    f = fork(PARTITIONS).change(NEW_UNLOGGED + "UPDATE t SET id = 25 WHERE id = 1")
    assert "public.p3" in f.blocked("changed_key")["message"]


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", UNSEEN_ROWS)
def test_a_merge_does_not_lose_unlogged_rows_if(fork, name):
    base, statements, problem = UNSEEN_ROWS[name]
    assert "unlogged" in fork(base).change(statements).blocked(problem)["message"]


@pytest.mark.long
@one_version
def test_a_merge_drops_an_unlogged_table_whose_rows_the_source_has_discarded(fork):
    fork(PARTITIONS + "ALTER TABLE s SET UNLOGGED").change("DROP TABLE s").merge()


@pytest.mark.long
@one_version
@pytest.mark.parametrize("source, choice", [("DELETE FROM s", None), ("UPDATE s SET c = 9", "source")], ids=["delete", "update"])
def test_a_merge_does_not_miss_a_row_that_the_target_has_moved_to_a_foreign_child(fork, source, choice):
    archive = FOREIGN.format("() INHERITS (s)") + "WITH moved AS (DELETE FROM ONLY s RETURNING *) INSERT INTO far TABLE moved"
    fork_with_foreign_server(fork, PARTITIONS).change(source, archive).blocked("changed_key", default_choice=choice)


@pytest.mark.long
@one_version
def test_an_undo_does_not_drop_an_unlogged_partition_with_its_later_rows(fork):
    f = fork(PARTITIONS)
    f.target.sql(NEW_UNLOGGED + "UPDATE t SET id = 25 WHERE id = 1")
    f.diff(for_undo=True)
    assert "drops table public.p3" in f.blocked("missed_rows", undo=True)["message"]
    f.diff(for_undo=True, for_merge=False)
    job = {"job": "sql", "diff_file": str(f.diff_file), "output": str(f.directory / "repair.sql")}
    assert "public.p3" in finish_job(start_job(job))["error"]["message"]


@pytest.mark.long
@one_version
def test_a_repair_script_reports_that_it_lacks_the_rows_of_a_table_that_has_become_unlogged(fork):
    f = fork(PARTITIONS)
    f.target.sql("DELETE FROM s; ALTER TABLE s SET UNLOGGED")
    f.diff(for_undo=True, for_merge=False)
    assert "public.s is unlogged" in str(run_job({"job": "sql", "diff_file": str(f.diff_file), "output": str(f.directory / "repair.sql")}))


@pytest.mark.long
@one_version
def test_an_unlogged_partition_stops_no_merge_of_updates_or_of_other_tables(fork):
    statements = "UPDATE p1 SET c = 7; DELETE FROM s"
    f = fork(PARTITIONS + UNLOGGED).change(statements)
    expected = contents(f.target, statements)
    f.merge()
    assert contents(f.target) == expected


@pytest.mark.long
@one_version
def test_an_undo_of_one_partition_does_not_duplicate_a_row_that_has_left_it(fork):
    f = fork(PARTITIONS)
    f.target.sql(NEW_KEY)
    f.diff(tables=["p1"], for_undo=True)  # The source is the earlier state.
    assert "public.p2" in f.blocked("changed_key", undo=True)["message"]
    f.merge(undo=True, accept=["changed_key"])
    assert f.target.sql("SELECT id FROM t WHERE n = 10 ORDER BY 1") == [(1,), (50,)]


@one_version
@pytest.mark.parametrize("name", [*list(UNNAMED_PARTITIONS)[:1], *map(long_case, list(UNNAMED_PARTITIONS)[1:])])
def test_a_merge_of_a_partitioned_table_has_the_rows_of(fork, name):
    base, source, table = UNNAMED_PARTITIONS[name]
    f = fork(base)
    expected = contents(f.target, source)
    f.change(source, tables=[table]).merge()
    assert contents(f.target) == expected


@pytest.mark.long
@one_version
def test_an_undo_of_a_renamed_table_restores_the_rows_of_a_dropped_partition(fork):
    f = fork(PARTITIONS)
    f.target.sql("DROP TABLE p1;" + RENAME)
    f.diff(tables=["u"], for_undo=True)
    f.merge(undo=True)
    assert contents(f.target) == contents(f.source)


@one_version
@pytest.mark.parametrize("base, mistake", [(without_keys(PARTITIONS), DETACH), long_case(PARTITIONS, DETACH), long_case(PARTITIONS, ATTACH),
                                           long_case(without_keys(PARTITIONS), RELOAD)], ids=["detach", "detach with a key", "attach", "reload"])
def test_a_repair_script_of_a_partitioned_table_has_the_rows_of_a_table_that_has_joined_or_left_it(fork, base, mistake):
    f = fork(base)
    f.target.sql(mistake)
    f.diff(tables=["t"], for_undo=True, for_merge=False)
    script = f.directory / "repair.sql"
    run_job({"job": "sql", "diff_file": str(f.diff_file), "output": str(script)})
    subprocess.run([PG_DISTRIB_DIR / "v17" / "bin" / "psql", "-qX", "-v", "ON_ERROR_STOP=1", "-f", script, f.target.dsn], check=True)
    assert contents(f.target) == contents(f.source)


@pytest.mark.long
@one_version
def test_a_repair_script_of_one_child_reverts_an_update_while_another_child_has_gained_rows(fork):
    f = fork(INHERITANCE)
    f.target.sql(UPDATE + "INSERT INTO p2 VALUES (50)")
    assert [table["updated"] for table in f.diff(tables=["p1"], for_undo=True, for_merge=False)["tables"]] == [1]
    run_job({"job": "sql", "diff_file": str(f.diff_file), "output": str(f.directory / "repair.sql")})


@one_version
def test_the_members_of_an_extension_are_not_related_without_a_tree(fork):
    f = fork(PARTITIONS)
    for database in (f.target, f.source):
        with psycopg.connect(f"{database.dsn} user={database.server.user}", autocommit=True) as superuser:
            superuser.execute("ALTER EXTENSION plpgsql ADD TABLE s; ALTER EXTENSION plpgsql ADD TABLE empty")
    f.change("DELETE FROM s; INSERT INTO empty VALUES (1)", tables=["s"]).merge()
    assert f.target.sql("TABLE s UNION ALL TABLE empty") == []


@one_version
@pytest.mark.parametrize("later", ["INSERT INTO p1 VALUES (1)", long_case("")], ids=["its key is reused", "its key is free"])
def test_a_repair_script_of_one_child_does_not_duplicate_a_row_that_has_left_it(fork, later):
    f = fork(INHERITANCE)
    f.target.sql(MOVE.format("p2") + later)
    job = {"job": "sql", "diff_file": str(f.diff_file), "output": str(f.directory / "repair.sql")}
    f.diff(tables=["p1"], for_undo=True, for_merge=False)
    assert "public.p2" in finish_job(start_job(job))["error"]["message"]
    f.diff(tables=["p1", "p2"], for_undo=True, for_merge=False)
    run_job(job)


@pytest.mark.long
@one_version
def test_a_merge_of_the_schema_of_one_partition_does_not_drop_the_only_copy_of_its_rows(fork):
    fork(PARTITIONS).change(REPLACE, tables=["p1"]).blocked("changed_key", rows=False)


@one_version
@pytest.mark.parametrize("base, migration, target", [(PARTITIONS, DETACH, NEW_KEY), (PARTITIONS, "DROP TABLE p1", NEW_KEY),
                                                     (INHERITANCE, RELEASE, MOVE.format("p2"))], ids=["detach", "drop", "release"])
def test_a_migration_with_rows_does_not_hide_that_a_deleted_row_has_moved(fork, base, migration, target):
    f = fork(base).change(DELETE + migration, target)
    f.blocked("changed_key", **f.migration(migration, with_rows=True))
    f.merge(**f.migration(migration))


@one_version
def test_a_migration_gives_a_default_to_a_partition_of_the_target(fork):
    f = fork(PARTITIONS).change(ADD.format("t"), CREATE + NEW_ROW)
    expected = contents(f.target, ADD.format("t"))
    assert "--migration" in f.blocked("missed_rows")["hint"]
    f.merge(**f.migration(ADD.format("t")))
    assert contents(f.target) == expected


@one_version
@pytest.mark.parametrize("statements", [REPLACE, RELOAD], ids=["replaced", "reloaded"])
def test_a_merge_of_the_schema_keeps_the_rows_of_a_partition_that_is(fork, statements):
    fork(PARTITIONS).change(statements).blocked("missed_rows", rows=False)


@one_version
def test_an_undo_of_a_split_does_not_restore_a_row_that_was_deleted_later(fork):
    inverse = "ALTER TABLE t DETACH PARTITION q; INSERT INTO t SELECT * FROM q; DROP TABLE q"
    fork(PARTITIONS + SPLIT_NEW).change(inverse, "DELETE FROM t WHERE id = 35").blocked("missed_rows", undo=True)


@one_version
def test_an_undo_of_a_new_partition_does_not_miss_rows_that_were_copied_later(fork):
    copy = "ALTER TABLE t DETACH PARTITION p3; INSERT INTO t SELECT * FROM p3; DROP TABLE p3"
    fork(PARTITIONS + CREATE + NEW_ROW).change("DROP TABLE p3", copy).blocked("missed_rows", undo=True)


@one_script_version
@pytest.mark.parametrize("statements, outcome", [(DETACH, "right"), ("DROP TABLE p1", "right"), (SPLIT_NEW, "right"), (RELOAD, "stopped"),
                                                 (ADD.format("t") + NEW_ROOT, "right")], ids=["detach", "drop", "split", "reload", "new root"])
def test_a_script_of_the_schema_leaves_each_row_in_its_table(states, statements, outcome):
    assert try_script(states(PARTITIONS), statements, schema_only=True) == outcome


@one_script_version
@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_in_which(states, name):
    base, statements, outcome = SCRIPTS[name]
    assert try_script(states(base), statements) == outcome


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", TREE_CHANGES)
def test_a_merge_is_right_or_stops_if_the_other_side_has(fork, name):
    base, tree_change = TREE_CHANGES[name]
    others = [change.format(table) for change in COLUMN_CHANGES.values() for table in ["t", "s"][:1 + (" s " in tree_change)]]
    others += ROW_CHANGES + [other for other in other_tree_changes(name) if other > tree_change]
    valid = fork(base).target
    cases = [sides for other in others if contents(valid, other) for sides in ((tree_change, other), (other, tree_change))]
    assert_none_is_wrong([try_merge(fork(base), *sides) for sides in sample(name, cases)])


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", TREE_CHANGES)
def test_a_merge_is_right_or_stops_if_one_side_has_changed_a_row_and_has(fork, name):
    base, tree_change = TREE_CHANGES[name]
    changes = [row_change + tree_change for row_change in (DELETE, UPDATE, NEW_KEY, ROW_CHANGES[0])]
    others = [DELETE, NEW_KEY, *([MOVE.format("p2")] if base == INHERITANCE else []), *other_tree_changes(name)]
    valid = fork(base).target
    pairs = list(itertools.product([each for each in changes if contents(valid, each)], others))
    assert_none_is_wrong([try_merge(fork(base), *sides) for sides in sample(name, pairs + [pair[::-1] for pair in pairs])
                          if contents(valid, *sides) or contents(valid, *sides[::-1])])


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", TREE_CHANGES)
def test_a_merge_is_right_or_stops_if_one_side_has_changed_constraints_and_the_other_has(fork, name):
    base, tree_change = TREE_CHANGES[name]
    cases = [sides for other in CONSTRAINT_CHANGES.values() for sides in ((tree_change, other), (other, tree_change))]
    valid = fork(base + CHECKED).target
    assert_none_is_wrong([try_merge(fork(base + CHECKED), *sides) for sides in sample(name, cases) if contents(valid, tree_change)])


@pytest.mark.long
@one_version
@pytest.mark.parametrize("name", TREE_CHANGES)
def test_a_merge_is_right_or_stops_if_the_source_also_has(fork, name):
    base, tree_change = TREE_CHANGES[name]
    assert_none_is_wrong([try_merge(fork(base), statements, None) for statements in sample(name, sequences(fork(base).target, tree_change))])


@pytest.mark.long
@one_script_version
@pytest.mark.parametrize("name", TREE_CHANGES)
def test_a_script_is_right_or_fails_with(states, name):
    base, tree_change = TREE_CHANGES[name]
    assert_none_is_wrong([try_script(states(base), statements) for statements in sample(name, sequences(states(base).a, tree_change))])
