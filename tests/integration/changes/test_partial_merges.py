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
ADD, ACCOUNT = "ALTER TABLE product ADD gross int;", "CREATE TABLE account AS TABLE customer;"
LEAVE, SYSTEM = "DELETE FROM customer WHERE id = 2", "INSERT INTO account VALUES (0)"
RENAME_PART, RENAME_PRODUCT = "ALTER TABLE p1 RENAME TO archive", "ALTER TABLE product RENAME TO article"
RENAME_GROSS = "ALTER TABLE product RENAME gross TO total"
SCHEMA, ALL, BACK = ["--schema-only"], [], ["into dev"]


class InTarget(str):
    pass


# A step is SQL for the source, SQL for the target, or the options of a merge. The last step must stop with this text.
STOPS = {
    "both sides have inserted the rows of one migration": ([InTarget(SEED), SEED, SCHEMA, ALL], "both sides created table public.flag"),
    "the table of a shared migration was merged alone": ([InTarget(SEED), SEED, ["--table", "flag"], ALL], "both sides created"),
    "it would drop a changed table without its copy": ([InTarget(LEAVE), ACCOUNT, "DROP TABLE customer", ["--table", "customer"]],
                                                       "removed rows of table public.customer"),
    "a column was dropped before its copy is merged": ([InTarget(NEW_ORDER), COPY_CITY, ["--table", "customer"], ALL], "dropped column"),
    "the copy of a dropped column is merged first": ([InTarget(NEW_ORDER), COPY_CITY, ["--table", "orders"]], "dropped column"),
    "a migration would repeat merged updates": ([SCALE, ["--table", "product"], ["--migration", SCALE]], "changed twice"),
    "a migration would repeat a merged conversion": ([CONVERT, ["--table", "product"], ["--migration", CONVERT]], "changed twice"),
    "a migration would repeat updates after a merge into the branch": (
        [SCALE, ["--table", "product"], InTarget(NEW_ORDER), BACK, ["--migration", SCALE]], "changed twice"),
    "a detachment hides a moved row": ([InTarget(MOVE), DELETE, DETACH, SCHEMA, ALL], "detached or dropped public.p1"),
    "a migration's detachment hides a moved row": ([InTarget(MOVE), DELETE, DETACH, ["--migration", DETACH], ALL], "detached or dropped"),
    "a detached table was renamed": ([InTarget(MOVE), DELETE, DETACH, SCHEMA, RENAME_PART, SCHEMA, ALL], "detached or dropped"),
    "a migration has renamed a detached table": ([InTarget(MOVE), DELETE, DETACH, SCHEMA, RENAME_PART, ["--migration", RENAME_PART], ALL],
                                                 "detached or dropped"),
    "a table was renamed after a migration that only the target has run": (
        [INDEX, ["--migration", f"{SCALE}; {INDEX}"], RENAME_PRODUCT, SCHEMA, ALL], "other rows in public.article"),
    "a table was renamed after a migration has added a column": (
        [InTarget(NEW_PRODUCT), ADD + FILL, ["--migration", ADD], RENAME_PRODUCT, ["--migration", RENAME_PRODUCT], ALL], "filled column"),
    "a column was renamed after a migration has added it": (
        [InTarget(NEW_PRODUCT), ADD + FILL, ["--migration", ADD], RENAME_GROSS, ["--migration", RENAME_GROSS], ALL], "filled column"),
    "another migration has not filled the column": ([InTarget(NEW_PRODUCT), ADD + FILL, SCHEMA, INDEX, ["--migration", INDEX], ALL], "filled column"),
    "a migration has added a column without filling it": ([InTarget(NEW_PRODUCT), ADD + FILL, ["--migration", ADD], ALL], "filled column"),
    "a column was filled before a merge into the branch": ([ADD + FILL, SCHEMA, InTarget(INDEX), BACK, InTarget(NEW_PRODUCT), ALL], "filled column"),
    "a migration has written other rows to a copy": ([InTarget(LEAVE), ACCOUNT, SCHEMA, SYSTEM, ["--migration", SYSTEM], ALL], "filled table"),
    "it alters a converted column": ([InTarget(CONVERT), NOT_NULL, ALL], "the target converted column"),
    "its schema alters a converted column": ([InTarget(CONVERT), NOT_NULL, NEW_PRODUCT, SCHEMA], "the target converted column"),
    "its migration alters a converted column": ([InTarget(CONVERT), NOT_NULL, ["--migration", NOT_NULL]], "the target converted column"),
    "an altered column was converted since the last merge": ([NOT_NULL, ALL, InTarget(CONVERT), INDEX, ALL], "the target converted column"),
}
ROLE, OTHER_ROLE = "INSERT INTO role (name) VALUES ('clerk')", "INSERT INTO role VALUES ('00000000-0000-0000-0000-000000000001')"
PRICE, CITY = InTarget("UPDATE product SET price = 1 WHERE id = 1"), "UPDATE customer SET city = 'Cork'"
WIDEN = "ALTER TABLE product ALTER price TYPE bigint USING price * 100"
ACCEPT = ["--accept", "missed-rows"]
# The steps, none of which may stop, and the prices in the target afterwards.
HARMLESS = {
    "a migration has completed a move": ([InTarget(NEW_PRODUCT), CITY, ["--table", "customer"], ADD + FILL, SCHEMA, ["--migration", FILL],
                                          NEW_ORDER, ALL, InTarget("UPDATE product SET price = gross")], [20, 40, 60]),
    "a conversion was merged": ([CONVERT, ALL, PRICE, NEW_PRODUCT, ALL], [1, 2000, 30]),
    "migrations have converted and altered a column": ([CONVERT, ["--migration", CONVERT], PRICE, NOT_NULL, ["--migration", NOT_NULL],
                                                        INDEX, ["--migration", INDEX]], [1, 2000]),
    "the target has rewritten an altered table": ([PRICE, NOT_NULL, ALL, InTarget("VACUUM FULL product"), NEW_PRODUCT, ALL], [1, 20, 30]),
    "a partition of another table was dropped": (["DROP TABLE p1", ["--migration", "DROP TABLE p1"], SCALE, ["--table", "product"]], [1000, 2000]),
    "the rows of a new table were deleted again": ([ACCOUNT, SCHEMA, "DELETE FROM account", PRICE, NEW_PRODUCT, ALL], [1, 20, 30]),
    "a drop was accepted for its table": (["ALTER TABLE customer DROP city", ["--table", "customer"], PRICE, ROLE, ["--table", "role", *ACCEPT],
                                           NEW_PRODUCT, ["--table", "product", *ACCEPT], ROLE, ["--table", "role"]], [1, 20, 30]),
    "a migration was accepted after merged rows": ([ROLE, ["--table", "role"], OTHER_ROLE, ["--migration", OTHER_ROLE, *ACCEPT],
                                                    "DELETE FROM role", ["--migration", "DELETE FROM role"]], [10, 20]),
    "its migration converts an unlogged table": (["ALTER TABLE product SET UNLOGGED", ["--migration", "ALTER TABLE product SET UNLOGGED"],
                                                  WIDEN, ["--migration", WIDEN]], [1000, 2000]),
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
    return ["--migration", str(file), *options[2:]]


def take_steps(dev, main, steps, directory):
    for step in steps:
        if isinstance(step, str):
            (main if isinstance(step, InTarget) else dev).sql(str(step))
        elif step == BACK:
            merge(main, dev)
        else:
            merge(dev, main, *with_file(step, directory))


@pytest.mark.parametrize("name", [*list(STOPS)[:1], *(pytest.param(each, marks=pytest.mark.long) for each in list(STOPS)[1:])])
def test_a_merge_stops_if(main, tmp_path, name):
    steps, message = STOPS[name]
    dev = main.child()
    take_steps(dev, main, steps[:-1], tmp_path)
    last = with_file(steps[-1], tmp_path)
    stopped = run(main, "merge", dev.id, "--yes", *last, check=False)
    assert stopped.returncode == 1 and message in stopped.stderr, stopped
    merge(dev, main, *last, "--accept", "changed-key" if "detach" in name else "missed-rows")


@pytest.mark.long
@pytest.mark.parametrize("name", HARMLESS)
def test_no_merge_stops_if(main, tmp_path, name):
    steps, prices = HARMLESS[name]
    take_steps(main.child(), main, steps, tmp_path)
    assert [price for price, in rows(main, "SELECT price FROM product ORDER BY id")] == prices


@pytest.mark.long
def test_an_equal_transaction_id_does_not_hide_a_conversion(main, tmp_path):
    dev, next_id = main.child(), "SELECT pg_current_xact_id()::text::bigint"
    xmin = "SELECT xmin::text::bigint FROM pg_attribute WHERE attrelid = 'product'::regclass AND attname = 'price'"
    take_steps(dev, main, [*[next_id] * 30, NOT_NULL, ALL, NEW_PRODUCT], tmp_path)
    wanted = dev.sql(xmin)
    while main.sql(next_id) < wanted - 1:
        pass
    main.sql(CONVERT)
    assert main.sql(xmin) == wanted
    assert "the target converted column" in run(main, "merge", dev.id, "--yes", check=False).stderr


@pytest.mark.long
def test_a_risk_of_another_kind_does_not_hide_a_conversion(main, tmp_path):
    dev = main.child()
    take_steps(dev, main, [InTarget(CONVERT), NOT_NULL, "SELECT lo_from_bytea(0, 'photo')"], tmp_path)
    assert "--accept unmerged-changes" in run(main, "merge", dev.id, "--yes", check=False).stderr
    stopped = run(main, "merge", dev.id, "--yes", "--accept", "unmerged-changes", check=False)
    assert stopped.returncode == 1 and "the target converted column" in stopped.stderr, stopped


@pytest.mark.long
@pytest.mark.parametrize("way", ["child", "sibling", "staging", "a table of staging"])
def test_a_third_branch_does_not_hide_a_move(main, tmp_path, way):
    other, dev = main.child(), main.child()
    take_steps(dev, main, [ADD + FILL, SCHEMA, InTarget(INDEX)], tmp_path)
    if way == "child":
        source = dev.child()
        merge(main, source)
    elif way == "sibling":
        source = dev
        merge(main, other)
        merge(other, dev)
    else:
        source = main.child()
        merge(dev, source, *([] if way == "staging" else ["--table", "product"]))
    main.sql(NEW_PRODUCT)
    stopped = run(main, "merge", source.id, "--into", main.id, "--yes", check=False)
    assert stopped.returncode == 1 and "filled column" in stopped.stderr, stopped
