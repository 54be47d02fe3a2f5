"""A model of branches, merges and undos that knows none of Helium's rules. A branch is a set of statements, and its right
contents are what PostgreSQL gives when it runs each of those statements once.

A write names its row by the column `tag`, which never changes, and reads no other row. So the order of two writes on
different branches matters only if they touch the same value. A migration reads all rows of its table, so it must run after
the writes that other branches made without knowing of it.
"""

import dataclasses
import graphlib
import itertools

TABLE = """CREATE TABLE {0} (id int PRIMARY KEY, tag text, stock int, balance int, price bigint, note text DEFAULT label());
           INSERT INTO {0} SELECT n, 'r' || n, 100, 100, n FROM generate_series(1, 12) AS n;"""
SCHEMA = f"""CREATE FUNCTION label() RETURNS text LANGUAGE sql AS $$SELECT 'first'$$;
             {TABLE.format("item")} {TABLE.format("offer")}
             CREATE TABLE ledger (amount int); INSERT INTO ledger VALUES (100)"""
RULES = [{"table": "*", "column": "balance", "rule": "sum"}]
WRITES = ["insert", "update", "delete", "decrement", "withdraw", "change_key", "book", "large_object"]
MIGRATIONS = ["add_column", "rename", "index", "replace_function", "backfill", "convert"]


@dataclasses.dataclass(eq=False)
class Statement:
    number: int
    kind: str
    table: str = None
    sql: str = ""          # `{name}` stands for the current name of a column.
    names: dict = dataclasses.field(default_factory=dict)  # the names that it gives to columns
    reverts: frozenset = frozenset()                       # for an undo
    after: set = dataclasses.field(default_factory=set)    # the statements that its branch had

    def __lt__(self, other):
        return self.number < other.number

    def __repr__(self):
        return f"{self.number} ({self.sql or sorted(each.number for each in self.reverts)})"

    @property
    def reads_all_rows(self):
        return self.kind in ("backfill", "convert")


def in_effect(statements):
    """Leaves out the undos, and the statements that they revert."""
    reverted = set()
    for each in sorted(statements, reverse=True):
        if each not in reverted:
            reverted |= each.reverts
    return {each for each in statements - reverted if each.kind != "undo"}


def in_order(statements):
    """Returns None if no order suits all statements, as when each side has migrated and then written."""
    def runs_before(one, other):
        return one in other.after or (other.reads_all_rows and one.kind in WRITES and other not in one.after)

    ordered = sorted(statements)
    try:
        return list(graphlib.TopologicalSorter({each: [one for one in ordered if runs_before(one, each)] for each in ordered}).static_order())
    except graphlib.CycleError:
        return None


def column_names(statements):
    names = {"item_note": "note", "offer_note": "note"}
    for each in sorted(in_effect(statements)):
        names |= each.names
    return names


def script(statements, names=None):
    """Returns the SQL of these statements. A write to a column whose creation was undone has no effect."""
    names, texts = dict(names or column_names(set())), []
    for each in in_order(in_effect(statements)):
        try:
            texts.append(each.sql.format(**names))
        except KeyError:
            continue
        names |= each.names
    return ";\n".join(texts)


class Author:
    """Invents statements."""

    def __init__(self, rng, tables):
        self.rng, self.tables, self.numbers, self.deleted = rng, tables, itertools.count(100), set()

    def undo(self, statements, reverted, table=None):
        return Statement(next(self.numbers), "undo", table, reverts=frozenset(reverted), after=set(statements))

    def invent(self, kind, statements, tags_of):
        """`statements` are those of the branch, and tags_of(table) returns the tags of its rows."""
        n, table = next(self.numbers), self.rng.choice(self.tables)
        tags = tags_of(table)
        tag = self.rng.choice(tags[:2] if kind in ("decrement", "withdraw", "change_key") else tags)
        column = self.rng.choice([name for name in column_names(statements) if name.startswith(table)])
        if kind == "delete" and (table, tag) in self.deleted:  # An undo of one of two deletes has no equal in SQL.
            kind = "insert"
        if kind == "delete":
            self.deleted.add((table, tag))
        row, new = f"WHERE tag = '{tag}'", {f"{table}_{n}": f"c{n}"}
        sql, names = {
            "insert": (f"INSERT INTO {table} (id, tag, stock, balance, price, {{{table}_note}}) VALUES ({n}, 't{n}', 100, 100, {n}, 'new')", {}),
            "update": (f"UPDATE {table} SET {{{column}}} = 'v{n}' {row}", {}),
            "delete": (f"DELETE FROM {table} {row}", {}),
            "decrement": (f"UPDATE {table} SET stock = stock - 1 {row}", {}),
            "withdraw": (f"UPDATE {table} SET balance = balance - 10 {row}", {}),
            "change_key": (f"UPDATE {table} SET id = {n} {row}", {}),
            "book": (f"INSERT INTO ledger VALUES ({n})", {}),
            "large_object": (f"SELECT lo_from_bytea({n}, 'x')", {}),
            "add_column": (f"ALTER TABLE {table} ADD c{n} text", new),
            "rename": (f"ALTER TABLE {table} RENAME {{{column}}} TO c{n}", {column: f"c{n}"}),
            "index": (f"CREATE INDEX i{n} ON {table} (price)", {}),
            "replace_function": (f"CREATE OR REPLACE FUNCTION label() RETURNS text LANGUAGE sql AS $$SELECT 'v{n}'$$", {}),
            "backfill": (f"ALTER TABLE {table} ADD c{n} text; UPDATE {table} SET c{n} = 'had ' || stock", new),
            "convert": (f"ALTER TABLE {table} ALTER price TYPE numeric({n}) USING price * 10", {})}[kind]
        table = {"book": "ledger", "large_object": None, "replace_function": None}.get(kind, table)
        return Statement(n, kind, table, sql, names, after=set(statements))
