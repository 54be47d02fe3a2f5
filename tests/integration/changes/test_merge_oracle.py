"""Compares the merge job on random changes with an independent three-way merge of the full contents of all tables."""

import collections
import os
import random

import pytest

from merge_support import fork, merge_server, resolve, run_job  # noqa: F401

SCHEMA = """
    CREATE TABLE plain (id int PRIMARY KEY, a int, b text, c json);
    CREATE TABLE composite (id int, part text DEFAULT 'x', a int, b text, c json, PRIMARY KEY (part, id));
    CREATE TABLE unique_key (id numeric NOT NULL UNIQUE, a int, b text, c json);
    CREATE TABLE partitioned (id int PRIMARY KEY, a int, b text, c json) PARTITION BY HASH (id);
    CREATE TABLE partition_0 PARTITION OF partitioned FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE partition_1 (c json, b text, a int, id int NOT NULL);
    ALTER TABLE partitioned ATTACH PARTITION partition_1 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
    CREATE TABLE no_key (id int, a int, b text, c json);"""
TABLES = ["plain", "composite", "unique_key", "partitioned", "no_key"]
COLUMNS = ["a", "b", "c"]
# There are few keys and values, so that both sides often change the same row, and sometimes in the same way.
KEYS = 14
VALUES = {"a": ["NULL", "0", "1"], "b": ["NULL", "''", r"E'\\N\t\n'", "repeat(md5('é'), 3000)"], "c": ["NULL", "'{}'", "'{ }'"]}


def random_changes(rng, count):
    statements = []
    for _ in range(count):
        table, key, column = rng.choice(TABLES), rng.randrange(KEYS), rng.choice(COLUMNS)
        row = ", ".join(rng.choice(VALUES[name]) for name in COLUMNS)
        other = rng.randrange(KEYS)
        statements.append(rng.choices([
            f"INSERT INTO {table} (id, a, b, c) VALUES ({key}, {row}) ON CONFLICT DO NOTHING",
            f"UPDATE {table} SET {column} = {rng.choice(VALUES[column])} WHERE id BETWEEN {key} AND {key + 2}",
            f"DELETE FROM {table} WHERE id = {key}",
            f"UPDATE {table} SET id = {other} WHERE id = {key} AND NOT EXISTS (SELECT FROM {table} WHERE id = {other})",
        ], weights=[5, 5, 1, 1])[0])
    return ";".join(statements)


def contents(database):
    """Returns the rows of each table as a Counter of tuples of text."""
    with database.connect() as connection:
        return {table: collections.Counter(connection.execute(f"SELECT id::text, a::text, b, c::text FROM {table}"))
                for table in TABLES}


def merge_row(base, source, target, choice):
    """Returns the merged row or None, and whether it is a conflict. `choice` decides a conflict."""
    if source == base or source == target:
        return target, False
    if target == base:
        return source, False
    chosen = source if choice == "source" else target
    if None in (base, source, target):
        return chosen, True
    clashes = [len({b, s, t}) == 3 for b, s, t in zip(base, source, target)]
    return tuple(c if clash else t if s == b else s
                 for b, s, t, c, clash in zip(base, source, target, chosen, clashes)), any(clashes)


def merge_table(table, base, source, target, choose):
    """Returns the merged rows, and the set of keys with a conflict."""
    if table == "no_key":
        removed, added = base - source, source - base
        is_conflict = bool(removed - target)
        is_skipped = is_conflict and choose(table, None) == "target"
        return target if is_skipped else target - removed + added, {None} if is_conflict else set()
    sides = [{row[0]: row for row in side} for side in (base, source, target)]
    merged = {key: merge_row(*(side.get(key) for side in sides), choose(table, key)) for key in set().union(*sides)}
    return (collections.Counter(row for row, _ in merged.values() if row),
            {key for key, (_, is_conflict) in merged.items() if is_conflict})


@pytest.mark.long
def test_random_merges_equal_a_merge_of_full_contents(fork, size):
    first_seed = int(os.environ.get("HELIUM_TEST_SEED", 0))
    f = fork(SCHEMA)
    kinds = set()
    for seed in range(first_seed, first_seed + size(8, 60)):
        rng = random.Random(seed)
        start = f"TRUNCATE {', '.join(TABLES)}; {random_changes(rng, 120)}"
        f.target.sql(start)
        f.source.sql(start)
        base = contents(f.target)
        f.change(random_changes(rng, rng.choice([5, 60])), random_changes(rng, rng.choice([5, 60])))
        source, target = contents(f.source), contents(f.target)

        def choose(table, key):
            return random.Random(f"{seed} {table} {key}").choice(["source", "target"])

        expected = {table: merge_table(table, base[table], source[table], target[table], choose) for table in TABLES}
        expected_conflicts = {(table, key) for table, (_, keys) in expected.items() for key in keys}
        result = run_job(f.job(request_id=f"mr-{seed}"))
        conflicts = {(each["table"], each["key"].get("id")): each for each in f.report()}
        assert set(conflicts) == expected_conflicts, f"seed {seed}"
        assert result["outcome"] == ("blocked" if conflicts else "merged"), f"seed {seed}: {result}"
        if conflicts:
            assert contents(f.target) == target, f"seed {seed}"
            f.merge(request_id=f"mr-{seed}", resolutions=[resolve(each, choose(*key)) for key, each in conflicts.items()])
        assert contents(f.target) == {table: rows for table, (rows, _) in expected.items()}, f"seed {seed}"
        kinds |= {each["kind"] for each in conflicts.values()}
    assert kinds == {"both_updated", "both_inserted", "deleted_in_source", "deleted_in_target", "missing_rows"}
