"""The control plane's copy of the roles never undoes a change made by SQL, and never restores a replaced password."""

import contextlib
import json
import sqlite3
import subprocess

import psycopg
import pytest

from harness.control_plane import Branch
from test_control_failures import interrupt

pytestmark = pytest.mark.own_cluster

OWNER = "neondb_owner"


def working(branch, *passwords, user=OWNER):
    """Returns the passwords with which the role can log in."""
    def works(password):
        try:
            return branch.sql("SELECT true", user=user, password=password)
        except psycopg.OperationalError as error:
            assert "password authentication failed" in str(error)
            return False
    return [each for each in passwords if works(each)]


def lsn_of(branch, **options):
    return branch.sql("SELECT pg_current_wal_flush_lsn()::text", **options)


def child_of(branch, **options):
    """Creates a child branch with a connection string, even if the response has none."""
    return with_uri(branch.child(**options), branch)


def with_uri(branch, like):
    branch.uri = like.uri.replace(like.endpoint_id, branch.endpoint_id)
    return branch


def test_a_password_set_by_sql_holds_on_branches_and_after_restores(api, main):
    dev = main.child()
    leaked = dev.password
    dev.sql("UPDATE t SET x = 2")
    before = lsn_of(dev)
    snapshot = api("POST", f"{dev.path}/snapshot")["snapshot"]["id"]
    dev.sql(f"ALTER ROLE {OWNER} PASSWORD 'fresh'")
    after = lsn_of(dev, password="fresh")
    for options in ({"parent_lsn": after}, {"parent_lsn": before}, {}):
        child = child_of(dev, **options)
        assert "connection_uris" not in child.response and working(child, leaked, "fresh") == ["fresh"], options
        api("DELETE", child.path)
    api.expect_error(412, "GET", f"{dev.path}/roles/{OWNER}/reveal_password")
    query = f"branch_id={dev.id}&role_name={OWNER}&database_name=neondb"
    assert leaked not in api("GET", f"{dev.project}/connection_uri?{query}")["uri"]

    preview = with_uri(Branch(api, api("POST", f"{dev.project}/snapshots/{snapshot}/restore", {})), dev)
    assert working(preview, leaked, "fresh") == ["fresh"]
    preview.sql(f"ALTER ROLE {OWNER} PASSWORD 'newest'", password="fresh")
    api("POST", f"{preview.path}/finalize_restore", {})
    assert working(dev, "fresh", "newest") == ["newest"]


def test_a_restore_keeps_a_change_that_the_api_has_not_seen(api, main):
    dev = main.child()
    role = api("POST", f"{dev.path}/roles", {"role": {"name": "app"}})["role"]["password"]
    before = lsn_of(dev)
    dev.sql("ALTER ROLE app PASSWORD NULL", user="app", password=role)
    dev.sql(f"ALTER ROLE {OWNER} PASSWORD 'fresh'")
    dev.wait_for_idle_suspend()
    api.expect_error(412, "GET", f"{dev.path}/roles/{OWNER}/reveal_password")
    api("POST", f"{dev.path}/restore", {"source_branch_id": dev.id, "source_lsn": before,
                                        "preserve_under_name": "broken"})
    assert working(dev, dev.password, "fresh") == ["fresh"] and working(dev, role, user="app") == []

    # Repeat this with the command line, after a stop.
    dev.sql(f"ALTER ROLE {OWNER} PASSWORD 'third'", password="fresh")
    api.cluster.helium("endpoint", "stop", dev.endpoint_id)
    api.cluster.helium("timeline", "restore", dev.id, "--tenant-id", dev.project_id, "--from", "main")
    assert working(dev, dev.password, "fresh", "third") == ["third"]


def test_a_reset_takes_the_password_that_sql_gave_the_parent_later(api, main):
    parent = main.child()
    child = parent.child()
    own = api("POST", f"{child.path}/roles/{OWNER}/reset_password")["role"]["password"]
    parent.sql(f"ALTER ROLE {OWNER} PASSWORD 'fresh'")
    api("POST", f"{child.path}/restore", {"source_branch_id": parent.id})
    assert working(child, parent.password, own, "fresh") == ["fresh"]


def test_a_retried_operation_does_not_undo_what_sql_did_in_between(api, main):
    dev = main.child()
    dev.sql("SELECT 1")

    def by_sql(statement):
        def run():  # `helium psql` would start the control plane.
            socket = next(dev.dir.glob("sock/.s.PGSQL.*[0-9]"))
            subprocess.run(["psql", "-h", "/proc/self/cwd", "-p", socket.suffix[1:], "-U", "cloud_admin", "-Xc", statement, "postgres"],
                           cwd=socket.parent, check=True)
        return run

    reset = ("POST", f"{dev.path}/roles/{OWNER}/reset_password")
    given = interrupt(api, "after change_catalog", *reset, meanwhile=by_sql(f"ALTER ROLE {OWNER} PASSWORD 'one'"))
    assert working(dev, given["role"]["password"], "one") == ["one"]
    api.expect_error(412, "GET", f"{dev.path}/roles/{OWNER}/reveal_password")
    with pytest.raises(AssertionError, match="in the meantime"):
        interrupt(api, "before change_catalog", *reset, meanwhile=by_sql(f"ALTER ROLE {OWNER} PASSWORD 'two'"))
    assert working(dev, "two") == ["two"]

    interrupt(api, "after change_catalog", "POST", f"{dev.path}/roles", {"role": {"name": "gone"}},
              meanwhile=by_sql("DROP ROLE gone"))
    interrupt(api, "after change_catalog", "POST", f"{dev.path}/databases",
              {"database": {"name": "a", "owner_name": OWNER}},
              meanwhile=by_sql("ALTER DATABASE a RENAME TO b"))
    assert [each["name"] for each in api("GET", f"{dev.path}/roles")["roles"]] == [OWNER]
    assert [each["name"] for each in api("GET", f"{dev.path}/databases")["databases"]] == ["b", "neondb"]


def test_a_reset_does_not_take_an_older_password_from_a_suspended_parent(api, main):
    parent = main.child()
    child = parent.child()
    parent.sql(f"ALTER ROLE {OWNER} PASSWORD 'older'")
    parent.wait_for_idle_suspend()
    child.sql(f"ALTER ROLE {OWNER} PASSWORD 'newer'")
    api("GET", f"{child.path}/roles")
    api("POST", f"{child.path}/restore", {"source_branch_id": parent.id})
    assert working(child, "older", "newer") == ["newer"]


@pytest.mark.parametrize("how", ["deleted", "reset", "stopped"])
def test_a_password_set_by_sql_is_known_after_the_endpoint_is_gone(api, main, how):
    dev = main.child()
    dev.sql("UPDATE t SET x = 2")
    before, source = lsn_of(dev), dev.id
    dev.sql(f"ALTER ROLE {OWNER} PASSWORD 'fresh'")
    if how == "deleted":
        api("DELETE", dev.endpoint)
    elif how == "reset":
        api("POST", f"{dev.path}/restore", {"source_branch_id": main.id, "preserve_under_name": "kept"})
        source = api("GET", f"{dev.project}/branches?search=kept")["branches"][0]["id"]
    else:
        api.cluster.helium("stop")
        api.cluster.helium("start")
        api.cluster.helium("endpoint", "stop", dev.endpoint_id, "-m", "immediate")
    assert working(child_of(dev, parent_id=source, parent_lsn=before), dev.password, "fresh") == ["fresh"]


def test_a_password_that_was_reset_at_an_unknown_lsn_does_not_come_back(api, main):
    dev = main.child()
    dev.sql("UPDATE t SET x = 2")
    before = lsn_of(dev)
    fresh = api("POST", f"{dev.path}/roles/{OWNER}/reset_password")["role"]["password"]
    api.cluster.helium("endpoint", "stop", dev.endpoint_id)
    timeline = json.loads((dev.dir / "endpoint.json").read_text())["timeline_id"]
    with contextlib.closing(sqlite3.connect(api.cluster.repo / "control.db", timeout=60)) as state, state:
        assert state.execute("UPDATE documents SET body = json_remove(body, '$.seen_lsn', ?) "
                             "WHERE kind = 'catalog' AND id = ?",
                             (f"$.roles.{OWNER}.verifier_lsn", timeline)).rowcount == 1
    assert working(dev.child(parent_lsn=before), dev.password, fresh) == [fresh]
