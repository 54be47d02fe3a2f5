"""A merge must write values only to the table and the column that earlier merges have paired with the source's."""

import pytest
from request_support import merge_all, open_merge, rows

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
