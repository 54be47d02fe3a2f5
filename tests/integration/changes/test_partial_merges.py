"""Goal: several merges of a branch stop where one merge of all its changes would stop, and do not stop for unrelated changes.
Method: the `helium` command, against one cluster. The cases that stop would give other rows than PostgreSQL gives for the statements.
"""

import pytest

from harness.cluster import wait_until
from request_support import merge, rows, run

pytestmark = pytest.mark.own_cluster

BASE = """
    CREATE TABLE product (id int PRIMARY KEY, price int); INSERT INTO product VALUES (1, 10), (2, 20);
    CREATE TABLE customer (id int PRIMARY KEY, city text); INSERT INTO customer VALUES (1, 'Oslo'), (2, 'Bern');
    CREATE TABLE orders (id int PRIMARY KEY, customer int, city text); INSERT INTO orders VALUES (1, 1);
    CREATE TABLE role (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), name text);
    CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF t FOR VALUES FROM (0) TO (10);
    CREATE TABLE p2 PARTITION OF t DEFAULT; INSERT INTO t VALUES (1, 10), (2, 20)"""
SEED = "CREATE TABLE flag (id int PRIMARY KEY); INSERT INTO role (name) VALUES ('auditor')"
COPY_CITY = "UPDATE orders o SET city = c.city FROM customer c WHERE c.id = o.customer; ALTER TABLE customer DROP city"
NEW_ORDER, NEW_PRODUCT = "INSERT INTO orders VALUES (2, 1)", "INSERT INTO product VALUES (3, 30)"
SCALE, CONVERT = "UPDATE product SET price = price * 100", "ALTER TABLE product ALTER price TYPE int USING price * 100"
NOT_NULL = "ALTER TABLE product ALTER price SET NOT NULL"
FILL = "UPDATE product SET gross = price * 2"
INDEX = "CREATE INDEX ON orders (customer)"
DELETE, DETACH, MOVE = "DELETE FROM t WHERE n = 10", "ALTER TABLE t DETACH PARTITION p1", "UPDATE t SET id = 15 WHERE n = 10"
SCHEMA, ALL = ["--schema-only"], []
# The statements of the target, the steps, and a part of the message of the last step. A step is either SQL for the source,
# or the options of a merge.
STOPS = {
    "both sides have inserted the rows of one migration": (SEED, [SEED, SCHEMA, ALL], "both sides created table public.flag"),
    "the table of a shared migration was merged alone": (SEED, [SEED, ["--table", "flag"], ALL], "both sides created table public.flag"),
    "a table was dropped before its copy is merged": (
        "DELETE FROM customer WHERE id = 2",
        ["CREATE TABLE account AS TABLE customer; DROP TABLE customer", ["--table", "customer"], ALL], "dropped table public.customer"),
    "a column was dropped before its copy is merged": (NEW_ORDER, [COPY_CITY, ["--table", "customer"], ALL], "dropped column"),
    "the copy of a dropped column is merged first": (NEW_ORDER, [COPY_CITY, ["--table", "orders"]], "dropped column"),
    "a migration would repeat merged updates": (None, [SCALE, ["--table", "product"], ["--migration", SCALE]], "changed twice"),
    "a migration would repeat a merged conversion": (None, [CONVERT, ["--table", "product"], ["--migration", CONVERT]], "changed twice"),
    "a detachment hides a moved row": (MOVE, [DELETE, DETACH, SCHEMA, ALL], "detached or dropped public.p1"),
    "a migration's detachment hides a moved row": (MOVE, [DELETE, DETACH, ["--migration", DETACH], ALL], "detached or dropped"),
    "another migration has not filled the column": (
        NEW_PRODUCT, ["ALTER TABLE product ADD gross int;" + FILL, SCHEMA, INDEX, ["--migration", INDEX], ALL], "filled column"),
    "a merge has altered a converted column": (CONVERT, [NOT_NULL, ALL, NEW_PRODUCT, ALL], "the target converted column"),
    "a merge of the schema has altered a converted column": (CONVERT, [NOT_NULL, NEW_PRODUCT, SCHEMA, ALL], "the target converted column"),
}


@pytest.fixture
def main(api):
    branch = api.project()
    branch.sql(BASE)
    yield branch
    wait_until(lambda: api.send("DELETE", branch.project)[0] != 423, 120, "the deletion of the project", 0.2)


def with_file(options, directory):
    """Replaces the SQL after --migration with the name of a file that has it."""
    if options[:1] != ["--migration"]:
        return options
    (file := directory / "migration.sql").write_text(options[1])
    return ["--migration", str(file)]


def take_steps(dev, main, steps, directory):
    for step in steps:
        if isinstance(step, str):
            dev.sql(step)
        else:
            merge(dev, main, *with_file(step, directory))


@pytest.mark.parametrize("name", [*list(STOPS)[:1], *(pytest.param(each, marks=pytest.mark.long) for each in list(STOPS)[1:])])
def test_a_merge_stops_if(main, tmp_path, name):
    target, steps, message = STOPS[name]
    dev = main.child()
    if target:
        main.sql(target)
    take_steps(dev, main, steps[:-1], tmp_path)
    last = with_file(steps[-1], tmp_path)
    stopped = run(main, "merge", dev.id, "--yes", *last, check=False)
    assert stopped.returncode == 1 and message in stopped.stderr, stopped
    merge(dev, main, *last, "--accept", "changed-key" if "detach" in name else "missed-rows")


@pytest.mark.long
def test_a_migration_completes_a_move_and_may_follow_a_merge_of_other_rows(main, tmp_path):
    dev = main.child()
    main.sql(NEW_PRODUCT)
    take_steps(dev, main, ["UPDATE customer SET city = 'Cork'", ["--table", "customer"],
                           "ALTER TABLE product ADD gross int;" + FILL, SCHEMA, ["--migration", FILL], NEW_ORDER, ALL], tmp_path)
    assert rows(main, "SELECT gross FROM product ORDER BY id") == [(20,), (40,), (60,)]
    assert main.sql("SELECT count(*) FROM orders JOIN customer c ON c.id = customer WHERE c.city = 'Cork'") == 2


@pytest.mark.long
def test_a_conversion_that_was_merged_does_not_stop_later_merges(main, tmp_path):
    dev = main.child()
    take_steps(dev, main, [CONVERT, ALL], tmp_path)
    main.sql("UPDATE product SET price = 1 WHERE id = 1")
    take_steps(dev, main, [NEW_PRODUCT, ALL], tmp_path)
    assert rows(main, "SELECT price FROM product ORDER BY id") == [(1,), (2000,), (30,)]
