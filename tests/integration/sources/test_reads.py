"""Goal: every way to read a branch works on one that follows a source, and leaves no hidden timeline behind.
Method: compare with what the test itself has committed on a stock server.
"""

import psycopg
import pytest

from harness.cluster import wait_until
from harness.control_plane import Branch
from harness.sandboxes import cluster_of_superusers, isolation_options
from harness.sources import Followed, own_api, servers  # noqa: F401
from test_adoption import assert_adopted, catch_up, production
from test_diff_api import counts, helium, now, run_diff
from test_mcp import connect, rows
from test_row_history import history, versions


def timeline_count(branch):
    return len(branch.api.cluster.pageserver("GET", f"/v1/tenant/{branch.project_id}/timeline"))


def change(server, statement):
    """Returns the id of the transaction."""
    return int(server.value(f"{statement} RETURNING pg_current_xact_id()::text"))


def test_sessions_and_diffs_share_a_copy_of_each_state(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    change(server, "UPDATE item SET cost = 10 WHERE id = 1")
    before = catch_up(server)
    server.sql("UPDATE item SET cost = 20 WHERE id = 1; INSERT INTO item (cost) VALUES (3)")
    after = catch_up(server)
    main.uri = helium(main, "branch", "connection-string", "--lsn", before).stdout.strip()
    for role in ("postgres", "app"):
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            main.connect(user=role, password="production")
    assert timeline_count(main) == 1
    with main.connect() as past:
        assert past.execute("SELECT sum(cost) FROM item").fetchone() == (12,)
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            past.execute("DELETE FROM item")
        diff = run_diff(main, to={"branch_id": main.id, "lsn": after}, **{"from": {"branch_id": main.id, "lsn": before}})
        assert (counts(diff), diff["schema_changes"]) == ({"public.item": (1, 1, 0)}, [])
        assert timeline_count(main) <= 3
    assert [each["id"] for each in own_api("GET", main.project + "/branches")["branches"]] == [main.id]


@pytest.mark.long
def test_history_tools_and_children(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    added = change(server, "INSERT INTO item VALUES (7, 'drum', 70)")
    between = now()
    changed = change(server, "UPDATE item SET cost = 71 WHERE id = 7")
    catch_up(server)
    assert [each[:2] for each in versions(history(main, "item", {"id": "7"}))] == [("changed", changed), ("added", added)]
    query = "SELECT cost FROM item WHERE id = 7"
    for options, expected in (([], "71"), (["--at", between], "70")):
        assert main.cluster.helium("branch", "psql", "--project", main.project_id, *options, "-Atc", query).strip() == expected
    with connect(own_api, own_api.key) as tool:
        assert rows(tool("run_sql", branch="main", sql=query)) == [["71"]]
    assert "CREATE TABLE public.item" in own_api("GET", main.path + "/schema?db_name=postgres")["sql"]

    # What the adoption has changed on a child is in no diff and no merge.
    child, sibling = main.child(name="child"), main.child(name="sibling")
    child.sql("DELETE FROM item WHERE id = 7")
    diff = run_diff(child)
    assert (counts(diff), diff["schema_changes"]) == ({"public.item": (0, 0, 1)}, [])
    assert "follows a source" in own_api.expect_error(422, "POST", main.project + "/merge_requests", {"source_branch_id": child.id})
    helium(main, "merge", "child", "--into", "sibling", "--yes")
    assert sibling.sql("SELECT count(*) FROM item") == 2
    # The three branches and the snapshot of the merge remain.
    wait_until(lambda: timeline_count(main) <= 4, 240, "the removal of the copies", interval=1)


@pytest.mark.long
def test_masks_drills_and_exports(own_api, servers):
    server = production(servers)
    server.sql("GRANT ALL ON sales.part TO postgres")
    main = Followed.add(own_api, server.url())
    catch_up(server)
    helium(main, "masking", "set", "item.name", "null")
    helium(main, "masking", "keep-remaining")
    masked = Branch(own_api, own_api("POST", main.project + "/branch_copies", {"kind": "anonymized", "endpoints": [{"type": "read_write"}]}))
    assert masked.sql("SELECT ARRAY[count(name), sum(cost)] FROM item") == [0, 3]
    assert_adopted(masked)
    assert "The drill succeeded" in main.cluster.helium("cluster", "drill")
    server.stop()
    server.data = server.data.with_name("exported")
    main.cluster.helium("timeline", "export", "--tenant-id", main.project_id, "--branch-name", "main", "--to", str(server.data))
    with server.trust():
        assert server.value("SELECT count(name) FROM item") == 2


@pytest.mark.long
def test_copies_have_no_superusers_where_owners_are_superusers(servers):
    isolation_options("")  # Skips the test if sandboxes cannot run here.
    server = production(servers)
    with cluster_of_superusers(is_isolated=False) as cluster:
        main = Followed.add(cluster.api, server.url())
        assert_adopted(main.child())
        cluster.api("DELETE", main.project + "/source")  # A sandbox cannot reach a server on loopback.
        cluster.helium("cluster", "isolate", "--yes")
        assert_adopted(main.child())
        main.uri = helium(main, "branch", "connection-string").stdout.strip()
        assert_adopted(main)
