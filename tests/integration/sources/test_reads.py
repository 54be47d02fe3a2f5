"""Goal: every way to read a branch works on one that follows a source, and leaves no hidden timeline behind.
Method: compare with what the test itself has committed on a stock server.
"""

from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest

from harness.cluster import wait_until
from harness.control_plane import Branch
from harness.expected_logs import DELETION_DURING_IMPORT
from harness.sandboxes import cluster_of_superusers, isolation_options
from harness.sources import Followed, own_api, servers  # noqa: F401
from test_adoption import FORCED_POLICY, assert_adopted, catch_up, production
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
    own_api.cluster.expect_log(*DELETION_DURING_IMPORT)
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
    hint = main.cluster.helium("timeline", "export", "--tenant-id", main.project_id, "--branch-name", "main", "--to", str(server.data))
    assert "cloud_admin" not in hint and "-U ROLE" in hint
    with server.trust():
        assert server.value("SELECT count(name) FROM item") == 2


@pytest.mark.long
def test_copies_have_no_superusers_where_owners_are_superusers(servers):
    isolation_options("")  # Skips the test if sandboxes cannot run here.
    server = production(servers)
    server.sql(FORCED_POLICY)
    with cluster_of_superusers(is_isolated=False) as cluster:
        main = Followed.add(cluster.api, server.url())
        assert_adopted(main.child())
        cluster.api("DELETE", main.project + "/source")  # A sandbox cannot reach a server on loopback.
        cluster.helium("cluster", "isolate", "--yes")
        assert_adopted(main.child())
        main.uri = helium(main, "branch", "connection-string").stdout.strip()
        assert_adopted(main)
        assert main.sql("SELECT count(*) FROM guarded") == 1


@pytest.mark.long
def test_a_restricted_key_cannot_read_the_followed_branch(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    state = {"branch_id": main.id, "lsn": catch_up(server)}
    own_api("PATCH", main.path, {"branch": {"protected": False}})
    agent = main.cluster.key("agent", "--project", main.project_id, "--branches-of", main.id)
    uri = f"{main.project}/connection_uri?role_name=postgres&database_name=postgres&lsn={state['lsn']}"
    for request in (("POST", main.project + "/diffs", {"from": state, "to": {"branch_id": main.id}}),
                    ("POST", main.project + "/diffs", {"undo": state}),
                    ("POST", main.project + "/row_histories", state | {"table": "item", "key": {"id": "1"}}),
                    ("POST", main.path + "/sql_tickets", {}), ("GET", main.path + "/schema?db_name=postgres"),
                    ("GET", main.path + "/roles/postgres/reveal_password"), ("GET", uri), ("GET", f"{uri}&branch_id={main.id}")):
        assert agent.send(*request)[0] in (403, 404), request
    with connect(own_api, agent.key) as tool:
        tool.error("run_sql", branch="main", sql="TABLE item")
    assert timeline_count(main) == 1


@pytest.mark.long
def test_concurrent_readers_start_a_limited_number_of_adoptions(own_api, servers):
    server = production(servers)
    main = Followed.add(own_api, server.url())
    uris = []
    for _ in range(11):
        server.sql("UPDATE item SET cost = cost + 1")
        uris.append(helium(main, "branch", "connection-string", "--lsn", catch_up(server)).stdout.strip())
    # The proxy itself starts at most 8 points at once, so most sessions are opened first.
    with ThreadPoolExecutor(7) as pool:
        attempts = [pool.submit(psycopg.connect, uri) for uri in uris[:7]]
        wait(attempts)
        attempts += [pool.submit(psycopg.connect, uri) for uri in uris[7:]]
    copies = timeline_count(main) - 1
    for attempt in attempts:
        if not attempt.exception():
            attempt.result().close()
    errors = [str(each.exception()) for each in attempts if each.exception()]
    assert copies <= 8 and sum("limit of 8" in each for each in errors) == 3, set(errors)
