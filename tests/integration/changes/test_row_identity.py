"""Goal: a merge tells an updated row from another row that has reused its key.
Method: each row gets a number that no update changes. The pageserver must agree with those numbers without seeing them.
"""

import random

import pytest

from diff_program import collect_garbage, lease
from request_support import merge, rows, run

TUPLES = """SELECT id, number, concat_ws(' ', 1663, (SELECT oid FROM pg_database WHERE datname = current_database()),
                                         pg_relation_filenode(tableoid), translate(ctid::text, '(,)', '   '), xmin) FROM t"""
STATEMENTS = ["UPDATE t SET n = n + 1 WHERE id % 7 = {a} % 7",
              "UPDATE t SET pad = repeat('x', {b}) WHERE id % 9 = {a} % 9",
              "DO $$ BEGIN FOR i IN 1..300 LOOP UPDATE t SET n = i WHERE id = {a}; END LOOP; END $$",
              "UPDATE t SET pad = NULL",
              "DELETE FROM t WHERE id = {a}; INSERT INTO t (id) VALUES ({a})",
              "UPDATE t SET id = 0 WHERE id = {a}; UPDATE t SET id = {a} WHERE id = {b}; UPDATE t SET id = {b} WHERE id = 0",
              "INSERT INTO t (id) VALUES ({a}) ON CONFLICT (id) DO UPDATE SET n = 0",
              "BEGIN; UPDATE t SET n = 1 WHERE id < {a}; DELETE FROM t WHERE id < {b}; ROLLBACK",
              "BEGIN; SELECT FROM t WHERE id < {a} FOR SHARE; SAVEPOINT s; UPDATE t SET n = 2 WHERE id = {b}; COMMIT",
              "VACUUM t", "VACUUM FREEZE t", "COPY"]


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_the_pageserver_follows_rows_through_pruning_page_images_and_expired_history(cluster, seed):
    rng, main = random.Random(seed), cluster.endpoint("main", settings={"full_page_writes": "on"} if seed % 3 == 2 else {})
    path = cluster.timeline_path(main.timeline_id)

    def change(count):
        for statement in rng.choices(STATEMENTS, k=count):
            a, b = rng.sample(range(1, 400), 2)
            if statement != "COPY":
                connection.execute(statement.format(a=a, b=b))
                continue
            connection.execute(f"DELETE FROM t WHERE id IN ({a}, {b})")
            connection.execute("VACUUM (INDEX_CLEANUP on) t")
            with connection.cursor().copy("COPY t (id) FROM STDIN") as copy:
                copy.write(f"{a}\n{b}\n")

    def state():
        return lease(main), rows(main, TUPLES + " ORDER BY id")

    def compare(a, b):
        """Returns the set of (is the same row, response)."""
        request = {name: {"timeline_id": main.timeline_id, "lsn": lsn, "merges": [], "tuples": "\n".join(row[2] for row in found)}
                   for name, (lsn, found) in {"a": a, "b": b}.items()}
        matches = cluster.pageserver("POST", f"/v1/tenant/{cluster.tenant_id}/same_rows", request)["matches"]
        return {(x[1] == y[1], match) for x, y, match in zip(a[1], b[1], matches, strict=True)}

    exact = {(True, "s"), (False, "d")}
    with main.connect() as connection:
        connection.execute("""CREATE TABLE t (id int PRIMARY KEY, number serial, n int DEFAULT 0, pad text) WITH (autovacuum_enabled = off);
                              INSERT INTO t SELECT generate_series(1, 400)""")
        with connection.transaction():
            connection.execute("UPDATE t SET n = 5 WHERE id < 50; DELETE FROM t WHERE id = 50; INSERT INTO t VALUES (50)")
            base = state()
        for option in ["upto_lsn", "images_upto_lsn", "upto_lsn"]:
            change(25)
            # The rows pass through blocks that are then truncated.
            for pad in ["repeat('y', 600)", "NULL", "repeat('z', 30)", "NULL"]:
                connection.execute(f"UPDATE t SET pad = {pad}")
                connection.execute("VACUUM t")
            now = state()
            assert compare(base, now) == exact
            lsn = cluster.checkpoint(main.timeline_id)["disk_consistent_lsn"]
            while not cluster.pageserver("PUT", f"{path}/compact?{option}={lsn}")["done"]:
                pass
            assert compare(now, base) == exact
        assert {match for _, match in compare(base, (base[0], now[1]))} == {"m"}

        # Only the rows that have changed in the expired part are no longer recognized.
        connection.execute("UPDATE t SET n = 6 WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (2)")
        collect_garbage(main)
        change(10)
        last = state()
        assert {match for _, match in compare(*((lsn, found[:2]) for lsn, found in (now, last)))} <= {"u", "d"}
        assert (True, "s") in compare(now, last) and not {(False, "s"), (True, "d")} & (compare(now, last) | compare(base, last))


@pytest.fixture
def people(api):
    branch = api.project()
    branch.sql("""CREATE TABLE person (id int PRIMARY KEY, name text, points int); INSERT INTO person VALUES (1, 'ann', 0), (2, 'bob', 0);
                  CREATE TABLE note (person int REFERENCES person ON UPDATE CASCADE ON DELETE CASCADE)""")
    return branch


def replace(key):
    return f"DELETE FROM person WHERE id = {key}; INSERT INTO person VALUES ({key}, 'eve', 0)"


def stop_of(branch, *arguments):
    result = run(branch, *arguments, "--yes", check=False)
    assert "--accept changed-key" in result.stderr, result.stderr
    return result.stdout + result.stderr


def test_each_side_may_have_reused_a_key_without_a_sign_in_the_values(people):
    dev = people.child()
    dev.sql("UPDATE person SET id = 7, points = 1 WHERE id = 1; INSERT INTO person VALUES (1, 'eve', 0); INSERT INTO note VALUES (2)")
    people.sql(replace(2) + "; UPDATE person SET points = 5 WHERE id = 1; INSERT INTO note VALUES (1)")
    error = stop_of(people, "merge", dev.id)
    assert "rows in public.note" in error and "change of that row" in error and "target may have given the key (2)" in error, error


@pytest.mark.long
def test_an_undo_does_not_write_into_the_row_that_has_reused_a_key(people):
    first, second = (people.sql(f"UPDATE person SET points = 100 WHERE id = {key} RETURNING xmin::text") for key in (1, 2))
    people.sql("DELETE FROM person WHERE id = 1; INSERT INTO person VALUES (1, 'eve', 100); UPDATE person SET name = 'rob' WHERE id = 2")
    stop_of(people, "undo", "transaction", first)
    run(people, "undo", "transaction", second, "--yes")
    assert rows(people, "TABLE person ORDER BY id") == [(1, "eve", 100), (2, "rob", 0)]


@pytest.mark.long
def test_merges_pass_on_which_rows_are_the_same(people):
    dev, other, third = people.child(), people.child(), people.child()
    dev.sql(replace(1) + "; INSERT INTO person VALUES (3, 'cy', 0); UPDATE person SET name = 'rob' WHERE id = 2")
    merge(dev, people)  # It writes the new row 1 as an update.
    third.sql("INSERT INTO note VALUES (2)")
    merge(third, people)
    other.sql("INSERT INTO note VALUES (1)")
    assert "target may have given the key (1)" in stop_of(people, "merge", other.id)
    assert "source may have given the key (1)" in stop_of(people, "merge", people.id, "--into", other.id)
    for source, target in [(dev, people), (people, dev), (dev, people)]:
        dev.sql("UPDATE person SET name = name || '!'")
        people.sql("SELECT FROM person FOR UPDATE; UPDATE person SET points = points + 1")
        merge(source, target)
    assert rows(people, "TABLE person ORDER BY id") == [(1, "eve!!!", 3), (2, "rob!!!", 3), (3, "cy!!!", 3)]
    people.sql(replace(3))
    dev.sql("INSERT INTO note VALUES (3)")
    assert "the key (3)" in stop_of(people, "merge", dev.id)


@pytest.mark.long
def test_a_row_is_followed_through_the_merges_own_migration(people, tmp_path):
    dev, file = people.child(), tmp_path / "migration.sql"
    file.write_text("ALTER TABLE person ADD loud text; UPDATE person SET loud = upper(name)")
    dev.sql(file.read_text() + "; INSERT INTO note VALUES (1)")
    people.sql("UPDATE person SET points = 5")
    merge(dev, people, "--migration", str(file), "--with-rows")
    assert rows(people, "SELECT loud, points FROM note JOIN person ON id = person") == [("ANN", 5)]


@pytest.mark.long
def test_a_resolution_that_overwrites_a_row_does_not_hide_that_from_other_branches(people):
    dev = people.child()
    people.sql("INSERT INTO person VALUES (3, 'cy', 0)")
    other = people.child()
    dev.sql("INSERT INTO person VALUES (3, 'eve', 0)")
    merge(dev, people, "--on-conflict", "source")
    other.sql("UPDATE person SET points = 5 WHERE id = 3")
    stop_of(people, "merge", other.id)


@pytest.mark.long
def test_merged_rows_are_recognized_by_their_stored_keys_even_without_an_index(people):
    dev = people.child()
    dev.sql("""CREATE TABLE t (a bool, b text, c int, d text, id bigint, code text, n int, PRIMARY KEY (code, id));
               INSERT INTO t (a, b, d, id, code) VALUES (true, 'x', 'y', 1, 'k'), (true, 'x', 'z', 2, 'k')""")
    merge(dev, people)
    people.sql("UPDATE t SET a = NULL, b = repeat('x', 201), c = 1")
    dev.sql("UPDATE t SET n = id")
    merge(dev, people)
    people.sql("ALTER TABLE t DROP CONSTRAINT t_pkey; UPDATE t SET id = 3 - id; ALTER TABLE t ADD PRIMARY KEY (code, id)")
    dev.sql("UPDATE t SET c = 7 WHERE id = 1")
    stop_of(people, "merge", dev.id, "--on-conflict", "source")


@pytest.mark.long
def test_a_request_that_is_too_large_ends_the_job(people):
    dev = people.child()
    dev.sql("UPDATE person SET points = 1")
    merge(dev, people)
    people.sql("UPDATE helium.merges SET source_timeline_id = repeat('a', 70000000)")
    other = people.child()
    other.sql("UPDATE person SET points = 2")
    assert "too large" in run(people, "merge", other.id, "--yes", check=False).stderr
