"""Goal: a row's history has exactly the commits that changed the row. Method: compare it with the ids of the
transactions that the test itself ran.
"""

import json

import pytest

from test_diff_api import helium, now, send, wait_for


def commit(branch, statement):
    """Runs the statement in a transaction, and returns the transaction's id."""
    with branch.connect() as connection, connection.transaction():
        connection.execute(statement)
        return int(connection.execute("SELECT pg_current_xact_id()::text").fetchone()[0])


def history(branch, table, key, **options):
    started = send(branch.api, "POST", branch.project + "/row_histories", {"branch_id": branch.id, "table": table, "key": key} | options)
    return wait_for(branch.api, f"{branch.project}/row_histories/{started['row_history']['id']}", "row_history")


def versions(found):
    assert found["status"] == "finished", found
    return [(each["change"], each["xid"], each["values"]) for each in found["versions"]]


def test_a_history_follows_a_row_through_renames_rewrites_and_the_parent(main):
    parent = main.child()
    parent.sql("CREATE TABLE item (nr int PRIMARY KEY, cost int)")
    added = commit(parent, "INSERT INTO item VALUES (1, 10), (2, 20)")
    child = parent.child(name="child")
    commit(parent, "UPDATE item SET cost = 99")
    start = now()
    first = commit(child, "UPDATE item SET cost = 11 WHERE nr = 1")
    between = now()
    commit(child, "UPDATE item SET cost = 21 WHERE nr = 2")
    commit(child, "ALTER TABLE item RENAME TO product; ALTER TABLE product RENAME nr TO id; ALTER TABLE product ALTER cost TYPE bigint")
    child.sql("VACUUM (FULL, FREEZE) product")
    second = commit(child, "UPDATE product SET cost = NULL WHERE id = 1")

    found = history(child, "product", {"id": "1"})
    assert versions(found) == [("changed", second, {"id": "1", "cost": None}), ("changed", first, {"id": "1", "cost": "11"}),
                               ("added", added, {"id": "1", "cost": "10"})]
    assert found["end"] == "created" and found["versions"][1]["changed_columns"] == ["cost"]
    assert start[:23] <= found["versions"][1]["committed_at"][:23] <= between[:23]
    text = helium(main, "row-history", "item", "nr=1", "--branch", f"child@{between}").stdout.splitlines()
    assert f"transaction {first}" in text[0] and text[1::2] == ["~ cost: 10 -> 11", "+ nr=1, cost=10"]
    limited = json.loads(helium(main, "row-history", "public.product", "id=1", "--branch", "child", "--limit", "1", "--json").stdout)
    assert (versions(limited), limited["end"]) == (versions(found)[:1], "limit")


def test_a_deleted_row_is_found(main):
    branch = main.child()
    branch.sql("""CREATE TABLE "Order" (region text, id int, note text, PRIMARY KEY (region, id)) PARTITION BY LIST (region);
                  CREATE TABLE eu PARTITION OF "Order" DEFAULT""")
    added = commit(branch, """INSERT INTO "Order" VALUES ('e''u', 1, repeat('x', 20000)), ('e''u', 2, '')""")
    changed = commit(branch, """UPDATE "Order" SET note = note || 'y'""")
    removed = commit(branch, 'DELETE FROM "Order" WHERE id = 1')
    for _ in range(3):
        commit(branch, """UPDATE "Order" SET note = ''""")
    found = history(branch, '"Order"', {"region": "e'u", "id": "1"})
    assert [each[:2] for each in versions(found)] == [("removed", removed), ("changed", changed), ("added", added)]
    assert found["versions"][1]["truncated_columns"] == ["note"] and found["versions"][0]["committed_at"]
    send(main.api, "DELETE", found["path"])
    main.api.expect_error(404, "GET", found["path"])


@pytest.mark.long
def test_a_wrong_table_or_key_is_explained(main):
    branch = main.child()
    branch.sql("INSERT INTO t VALUES (1)")
    for table, key, message in (("none", {"x": "1"}, "table 'none' does not exist"), ("t", {"y": "1"}, "no column 'y'"),
                                ("t", {"x": "1"}, "more than one row"), ("t", {"x": "'; --"}, "invalid input syntax")):
        assert message in history(branch, table, key)["error"]["message"]
    assert "COLUMN=VALUE" in main.api.cluster.expect_error("row-history", "t", "1", "--project", main.project_id)


@pytest.mark.long
def test_a_history_ends_with_the_retained_history(api):
    main = api.project()
    main.sql("CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t VALUES (1, 1)")
    main.sql("UPDATE t SET x = 2")
    assert (versions(missing := history(main, "t", {"id": "2"})), missing["end"]) == ([], "created")
    other = api.project()
    other.sql("CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t VALUES (1, 1)")
    other.sql("UPDATE t SET x = 2")
    other.sql("CREATE TABLE later ()")
    api.cluster.helium("tenant", "config", "--pitr-interval", "0", "--tenant-id", other.project_id)
    api.cluster.helium("tenant", "gc", "--tenant-id", other.project_id)
    found = history(other, "t", {"id": "1"})
    assert [(each["change"], each["values"]) for each in found["versions"]] == [("unknown", {"id": "1", "x": "2"})]
    assert found["end"] == "retention"
