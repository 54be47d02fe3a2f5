"""A merge must write values only to the table and the column that earlier merges have paired with the source's."""

import json

import psycopg
import pytest
from request_support import Request, merge, merge_all, open_merge, rows, run

LONG = pytest.mark.long


def conflict_kinds(source, target, **choices):
    return [each["kind"] for each in open_merge(source, target, **choices).expect("conflicts").conflicts()["conflicts"]]


@pytest.fixture
def main(api):
    branch = api.project()
    branch.sql("CREATE TABLE product (id int PRIMARY KEY); CREATE TABLE other (n int)")
    return branch


@LONG
def test_rows_of_a_table_that_a_third_branch_has_dropped_go_to_no_other_table(main):
    dev, staging, release = main.child(), main.child(), main.child()
    dev.sql("CREATE TABLE draft (n int)")
    merge_all(dev, staging)
    release.sql("CREATE TABLE payment (n int)")
    assert staging.sql("SELECT 'draft'::regclass::oid") == release.sql("SELECT 'payment'::regclass::oid")
    staging.sql("DROP TABLE draft")
    merge_all(staging, release)
    dev.sql("INSERT INTO draft VALUES (80)")
    assert conflict_kinds(dev, release) == ["table_dropped_in_target"]


@pytest.mark.parametrize("is_added_later", [pytest.param(False, marks=LONG), True])
def test_values_of_a_column_that_a_third_branch_has_dropped_go_to_no_other_column(main, is_added_later):
    dev, staging = main.child(), main.child()
    if not is_added_later:
        main.sql("ALTER TABLE product ADD stock int")
    dev.sql("ALTER TABLE product ADD gross int")
    merge_all(dev, staging)
    staging.sql("ALTER TABLE product DROP gross")
    merge_all(staging, main)
    main.sql("ALTER TABLE product ADD IF NOT EXISTS stock int")
    dev.sql("INSERT INTO product VALUES (1, 80)")
    assert conflict_kinds(dev, main) == ["column_dropped_in_target"]


@LONG
def test_a_column_that_a_third_branch_has_replaced_stays_another_column(main):
    dev, staging = main.child(), main.child()
    dev.sql("CREATE TABLE item (id int PRIMARY KEY, price int)")
    merge_all(dev, staging)
    staging.sql("ALTER TABLE item DROP price, ADD price int")
    dev.sql("INSERT INTO other VALUES (1)")
    merge_all(dev, staging)
    merge_all(staging, main)
    assert staging.sql("SELECT 'item'::regclass::oid") != main.sql("SELECT 'item'::regclass::oid")
    dev.sql("INSERT INTO item VALUES (1, 80)")
    assert conflict_kinds(dev, main) == ["column_dropped_in_target"]


@LONG
@pytest.mark.parametrize("is_replaced", [False, True], ids=["renamed", "replaced"])
def test_a_last_column_that_a_merge_has_altered_is_not_paired_by_name(main, is_replaced):
    main.sql("ALTER TABLE product ADD price int")
    dev = main.child()
    dev.sql("ALTER TABLE product ALTER price SET STATISTICS 200")
    merge_all(dev, main)
    main.sql(f"ALTER TABLE product {'DROP price' if is_replaced else 'RENAME price TO net'}; ALTER TABLE product ADD price int")
    dev.sql("INSERT INTO product VALUES (1, 80)")
    if is_replaced:
        assert conflict_kinds(dev, main) == ["column_dropped_in_target"]
    else:
        merge_all(dev, main)
        assert rows(main, "SELECT net, price FROM product") == [(80, None)]


@LONG
def test_a_merge_of_another_table_does_not_hide_that_the_source_has_replaced_a_column(main):
    dev = main.child()
    main.sql("ALTER TABLE product ADD price int")
    merge_all(main, dev)
    dev.sql("ALTER TABLE product DROP price, ADD price int; INSERT INTO other VALUES (1)")
    merge_all(dev, main, tables=["other"])
    main.sql("INSERT INTO product VALUES (1, 80)")
    assert conflict_kinds(dev, main, accept=["missed_rows"]) == ["column_dropped_in_source"]


@LONG
def test_a_drop_that_a_merge_of_another_table_has_left_out_comes_later(main):
    dev = main.child()
    main.sql("ALTER TABLE product ADD stock int")
    dev.sql("ALTER TABLE product ADD gross int")
    merge_all(dev, main)
    dev.sql("ALTER TABLE product DROP gross; INSERT INTO other VALUES (1)")
    merge_all(dev, main, tables=["other"])
    merge_all(dev, main)
    assert rows(main, "SELECT attname FROM pg_attribute WHERE attrelid = 'product'::regclass AND attnum > 1 AND NOT attisdropped") == [("stock",)]


@LONG
def test_the_new_column_of_a_migration_is_not_taken_for_one_of_a_third_branch(main):
    dev, staging = main.child(), main.child()
    main.sql("ALTER TABLE product ADD stock int")
    dev.sql("INSERT INTO other VALUES (1)")
    merge_all(dev, staging)
    staging.sql("ALTER TABLE product ADD weight int")
    merge_all(staging, main)
    migration = "ALTER TABLE product ADD gross int"
    dev.sql(f"{migration}; INSERT INTO product VALUES (1, 80)")
    merge_all(dev, main, migration=migration, with_rows=True)
    assert rows(main, "SELECT stock, weight, gross FROM product") == [(None, None, 80)]


@LONG
@pytest.mark.parametrize("is_merged_before", [False, True])
def test_values_of_a_table_that_a_third_branch_has_created_again_go_to_the_column_with_their_name(main, is_merged_before):
    dev, staging = main.child(), main.child()
    main.sql("ALTER TABLE product ADD stock int")
    dev.sql("ALTER TABLE product ADD gross int")
    merge_all(dev, staging)
    if is_merged_before:
        merge_all(staging, main)
    staging.sql("DROP TABLE product; CREATE TABLE product (id int PRIMARY KEY, gross int)")
    merge_all(staging, main)
    dev.sql("INSERT INTO product VALUES (1, 80)")
    merge_all(dev, main, accept=["missed_rows"])
    assert rows(main, "SELECT stock, gross FROM product") == [(None, 80)]


CREATE_ITEM = "CREATE TABLE item (id int PRIMARY KEY, price int)"
RENAME_PRICE = "ALTER TABLE item RENAME price TO net; ALTER TABLE item ADD price int"


def expect_stop_for_item(source, target, **choices):
    open_merge(source, target, **choices).expect("conflicts", "created table public.item again").post("close")


@LONG
@pytest.mark.parametrize("change", ["INSERT INTO item VALUES (1, 80)", "ALTER TABLE item RENAME price TO cost", "ALTER TABLE item DROP price",
                                    "CREATE VIEW prices AS SELECT price FROM item", "CREATE UNIQUE INDEX ON item (price)"],
                         ids=["rows", "rename", "drop", "view", "index"])
def test_a_change_of_a_table_that_a_third_branch_has_created_again_stops_the_merge(main, change):
    dev, staging = main.child(), main.child()
    dev.sql(CREATE_ITEM)
    merge_all(dev, staging)
    staging.sql(f"DROP TABLE item; {CREATE_ITEM}")
    merge_all(staging, main)
    main.sql(RENAME_PRICE)
    dev.sql(change)
    expect_stop_for_item(dev, main)


@LONG
def test_a_table_that_the_target_has_created_again_stops_merges_until_one_accepts_it(main):
    main.sql(CREATE_ITEM)
    dev = main.child()
    main.sql(f"DROP TABLE item; {CREATE_ITEM}")
    dev.sql("CREATE INDEX ON other (n)")
    merge_all(dev, main)
    dev.sql("INSERT INTO item VALUES (1, 80)")
    expect_stop_for_item(dev, main)
    merge_all(dev, main, accept=["missed_rows"])
    main.sql(RENAME_PRICE)
    dev.sql("INSERT INTO item VALUES (2, 90)")
    merge_all(dev, main)
    assert rows(main, "SELECT net, price FROM item ORDER BY id") == [(80, None), (90, None)]


@LONG
@pytest.mark.parametrize("part", [{"tables": ["other"]}, {"schema_only": True, "accept": ["missed_rows"]},
                                  {"migration": "INSERT INTO other VALUES (1)"}], ids=lambda part: [*part][0])
def test_a_partial_merge_does_not_hide_that_the_source_has_created_a_table_again(main, part):
    main.sql(f"{CREATE_ITEM}; INSERT INTO item VALUES (1, 8)")
    dev = main.child()
    dev.sql(f"ALTER TABLE item RENAME TO old; ALTER INDEX item_pkey RENAME TO old_pkey; {CREATE_ITEM}")
    dev.sql("INSERT INTO item SELECT id, price * 100 FROM old; DROP TABLE old; INSERT INTO other VALUES (1)")
    merge_all(dev, main, **part)
    main.sql("INSERT INTO item VALUES (2, 9)")
    expect_stop_for_item(dev, main)


@LONG
@pytest.mark.parametrize("choices", [{}, {"tables": ["product"]}], ids=["all", "partial"])
def test_accepting_the_risk_for_rows_of_another_table_does_not_pair_one_that_was_created_again(main, choices):
    main.sql(CREATE_ITEM)
    dev = main.child()
    main.sql(f"DROP TABLE item; {CREATE_ITEM}")
    dev.sql("INSERT INTO product VALUES (1)" + ("; INSERT INTO item VALUES (1, 80)" if choices else ""))
    merge_all(dev, main, accept=["missed_rows"], **choices)
    dev.sql("INSERT INTO item VALUES (2, 90)")
    expect_stop_for_item(dev, main)


@LONG
@pytest.mark.parametrize("database", ["neondb", "copy"])
def test_an_undo_is_refused_if_two_databases_have_exchanged_their_names(main, database):
    main.sql("INSERT INTO other VALUES (1)")
    main.sql("CREATE DATABASE copy TEMPLATE neondb")
    xid = main.sql("WITH deleted AS (DELETE FROM other) SELECT pg_current_xact_id()::text::bigint", dbname="neondb")
    exchange = "ALTER DATABASE neondb RENAME TO old; ALTER DATABASE copy RENAME TO neondb; ALTER DATABASE old RENAME TO copy"
    main.sql(exchange, dbname="postgres")
    request = Request(main.api, main.project, kind="revert_transaction", target_branch_id=main.id, xid=xid, database_name=database)
    assert "belonged to another database" in json.dumps(request.expect("conflicts")["result"]["problems"])


def choose_source(request):
    resolutions = [{"conflict_id": each["id"], "choice": "source"} for each in request.conflicts()["conflicts"]]
    return request.patch(resolutions=resolutions).expect("ready")


@LONG
@pytest.mark.parametrize("written", ["item", "kid"])
def test_a_choice_for_an_inherited_column_does_not_block_the_merge_in_the_other_direction(main, written):
    main.sql(f"{CREATE_ITEM}; CREATE TABLE kid (PRIMARY KEY (id)) INHERITS (item)")
    dev = main.child()
    main.sql("ALTER TABLE item DROP price; ALTER TABLE item ADD price int")
    dev.sql(f"INSERT INTO {written} VALUES (1, 80)")
    choose_source(open_merge(dev, main).expect("conflicts")).post("merge").expect("merged")
    merge_all(main, dev)
    assert rows(dev, "TABLE item") == rows(main, "TABLE item") == [(1, 80)]


@LONG
def test_values_go_to_the_new_column_of_an_undo_only_by_the_choice_for_that_conflict(main):
    dev = main.child()
    dev.sql("ALTER TABLE product ADD gross int")
    request = merge(dev, main)
    for _ in range(2):
        request = json.loads(run(main, "undo", "merge", request["id"], "--yes", "--json").stdout)
    dev.sql("INSERT INTO product VALUES (1, 80)")
    request = open_merge(dev, main, resolve_all="source").expect("conflicts")
    [conflict] = request.conflicts()["conflicts"]
    assert (conflict["kind"], conflict["choices"]) == ("column_dropped_in_target", ["source", "target"])
    choose_source(request).post("merge").expect("merged")
    dev.sql("INSERT INTO product VALUES (2, 90)")
    merge_all(dev, main)
    assert rows(main, "TABLE product ORDER BY id") == [(1, 80), (2, 90)]


@LONG
def test_a_table_that_a_migration_creates_again_is_not_the_one_that_the_target_has_renamed(main):
    dev = main.child()
    main.sql("ALTER TABLE product RENAME TO archive; ALTER INDEX product_pkey RENAME TO archive_pkey")
    migration = "DROP TABLE IF EXISTS product; CREATE TABLE product (id int PRIMARY KEY)"
    dev.sql(f"{migration}; INSERT INTO product VALUES (1)")
    merge_all(dev, main, migration=migration, with_rows=True)
    assert (rows(main, "TABLE product"), rows(main, "TABLE archive")) == ([(1,)], [])


def replace_database(branch, statement):
    with psycopg.connect(branch.uri, dbname="postgres", autocommit=True) as connection:
        connection.execute("DROP DATABASE neondb WITH (FORCE)")
        connection.execute(statement)


@LONG
def test_a_merge_pairs_the_columns_of_a_database_that_the_source_has_created_again(main):
    main.sql("ALTER TABLE product ADD price int")
    dev = main.child()
    replace_database(dev, "CREATE DATABASE neondb")
    dev.sql("CREATE TABLE product (id int PRIMARY KEY, price int); CREATE TABLE other AS SELECT 1 AS n")
    merge_all(dev, main)
    main.sql("ALTER TABLE product RENAME price TO net; ALTER TABLE product ADD price int")
    dev.sql("INSERT INTO product VALUES (1, 80)")
    merge_all(main, dev)
    assert rows(dev, "SELECT net, price FROM product") == [(80, None)]


@LONG
def test_a_merge_into_an_older_copy_of_the_database_is_refused(main):
    dev = main.child()
    main.sql("CREATE DATABASE older TEMPLATE neondb")
    main.sql("ALTER TABLE product ADD gross int")
    merge_all(main, dev, database_name="neondb")
    replace_database(main, "ALTER DATABASE older RENAME TO neondb")
    main.sql("ALTER TABLE product ADD stock int")
    dev.sql("INSERT INTO product VALUES (1, 80)")
    open_merge(dev, main, database_name="neondb").expect("conflicts", "replaced by a copy of a template")
