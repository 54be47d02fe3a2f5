"""Goal: an anonymized branch gets new data under one name, and no generation of it ever has a masked column's value.
Method: real refreshes into another project, whose files are then searched for a planted value.
"""

import contextlib
import json
import sqlite3

import psycopg
import pytest

from harness import failpoints
from harness.cluster import pid_alive, wait_until
from harness.console import operator_console
from harness.control_plane import ControlPlaneCluster
from masking_support import Copy, find_markers, rule, store_rules
from request_support import open_merge, run

pytestmark = pytest.mark.own_cluster

SECRET, PLAIN = "QZJXSECRT", "WVKYPLAIN"
COUNT, EMAIL = "SELECT count(*) FROM users", "SELECT email FROM users WHERE id = 1"


def make_origin(api):
    origin = api.project()
    origin.sql(f"""CREATE TABLE users (id int, email text PRIMARY KEY, city text); CREATE TABLE orders (buyer text REFERENCES users);
                   INSERT INTO users VALUES (1, '{SECRET}', '{PLAIN}'); INSERT INTO orders VALUES ('{SECRET}')""")
    store_rules(origin, rule("users.email", "email"), rule("orders.*", "keep"))
    return origin


def add_user(origin):
    origin.sql(f"INSERT INTO users VALUES (2, '{SECRET}' || random())")


def generations(copy):
    return {each["number"]: sorted(each["branch_names"]) for each in copy.get()["refresh"]["generations"]}


def findings(branch):
    found = json.loads(branch.api.cluster.run("doctor", "--json", check=False).stdout)["findings"]
    return {each["id"]: each["message"] for each in found if each["branch_id"] == branch.id}


def assert_no_secret(masked):
    paths = [path for path in masked.api.cluster.repo.rglob("*") if masked.project_id in str(path) and path.is_file()]
    found = find_markers(paths, [SECRET, PLAIN])
    assert found[PLAIN] and not found[SECRET], found


def make_due(masked):
    with contextlib.closing(sqlite3.connect(masked.api.cluster.repo / "control.db", timeout=60)) as state, state:
        state.execute("UPDATE documents SET body = json_set(body, '$.schedule.served_at', 1) WHERE kind = 'branch_refresh' AND id = ?",
                      [masked.id])


def test_a_child_keeps_its_generation_until_it_is_reset(api):
    origin = make_origin(api)
    copy = Copy(origin, name="masked", refresh={})
    masked = copy.branch()
    child, email = masked.child(name="child"), masked.sql(EMAIL)
    add_user(origin)
    run(masked, "masking", "refresh", "masked")
    assert (masked.sql(COUNT), child.sql(COUNT)) == (2, 1) and masked.sql(EMAIL) != email
    assert generations(copy) == {1: ["child"], 2: ["masked"]}
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        masked.sql("DELETE FROM orders")

    child.sql("DELETE FROM orders")
    run(masked, "branch", "reset", "child")
    assert child.sql(COUNT) == 2 and generations(copy) == {1: [], 2: ["child", "masked"]}
    assert "shares no history" in api.expect_error(422, "POST", f"{child.path}/restore", {"source_branch_id": origin.id})
    run(masked, "branch", "delete", "child_old", "--permanent", "--yes")
    wait_until(lambda: list(generations(copy)) == [2], 60, "the purge of the generation", 0.3)
    assert len(masked.timelines()) == 3


@pytest.mark.long
def test_a_new_column_or_a_lost_mask_leaves_the_old_generation(api):
    origin = make_origin(api)
    copy = Copy(origin, api.project(), name="masked", refresh={"stable_pseudonyms": True})
    masked = copy.branch()
    email = masked.sql(EMAIL)
    hook = api("POST", f"{masked.project}/webhooks", {"webhook": {"url": "https://hooks.invalid/", "events": ["branch.refresh_failed"]}})
    add_user(origin)

    def refused(words):
        assert words in run(masked, "masking", "refresh", "masked", check=False).stderr and words in copy.error()
        assert masked.sql(COUNT) == 1

    origin.sql(f"ALTER TABLE users ADD phone text; UPDATE users SET phone = '{SECRET}'")
    refused("no masking rule: neondb.public.users.phone")
    assert list(findings(masked)) == ["refresh_failed"]
    assert len(api("GET", f"{masked.project}/webhooks/{hook['webhook']['id']}/deliveries")["deliveries"]) == 1
    run(masked, "masking", "set", "users.phone=null", "users.email=keep", "--branch", "masked")
    refused("neondb.public.users.email")
    run(masked, "masking", "set", "users.email=email", "--branch", "masked")
    origin.sql("ALTER TABLE orders DROP CONSTRAINT orders_buyer_fkey")
    refused("copied unchanged: neondb.public.orders.buyer")
    origin.sql("ALTER TABLE orders ADD FOREIGN KEY (buyer) REFERENCES users")
    run(masked, "masking", "refresh", "masked")
    assert (masked.sql(COUNT), masked.sql(EMAIL), findings(masked)) == (2, email, {})
    assert_no_secret(masked)

    # A user of the copy can neither read nor weaken its rules.
    outsider = api.cluster.key("outsider", "--project", masked.project_id)
    for method, route, body in (("GET", "masking_rules", None), ("GET", "masking_columns", None), ("POST", "refresh", {}),
                                ("PATCH", "masking_rules", {"masking_rules": []}),
                                ("PATCH", "refresh", {"schedule": [], "max_age_seconds": 77}),
                                ("PATCH", "refresh", {"schedule": [{"frequency": "hourly"}]})):
        outsider.expect_error(403, method, f"{masked.path}/{route}", body)
    outsider.expect_error(403, "POST", f"{masked.project}/branch_copies", {"kind": "anonymized", "source_branch_id": masked.id})
    outsider.expect_error(422, "POST", f"{masked.path}/anonymize")

    run(masked, "masking", "set", "users.phone=keep", "--branch", "masked")
    run(masked, "masking", "refresh", "masked", "--allow-unmasking")
    assert masked.sql("SELECT phone FROM users") == SECRET


@pytest.mark.long
def test_a_schedule_flags_and_expires_generations_and_ends_with_its_author(api):
    origin = make_origin(api)
    copy = Copy(origin, name="masked", refresh={})
    masked = copy.branch()
    child = masked.child(name="child")
    child.sql("DELETE FROM orders")
    child.child(endpoint=False, name="grandchild")
    masked.child(endpoint=False, name="precious", protected=True)
    api("PATCH", f"{masked.path}/refresh", {"schedule": [{"frequency": "weekly", "day": 5, "hour": 3}]})
    for arguments, hour, day in ((["weekly"], 3, 5), (["weekly", "--hour", "4"], 4, 5), (["monthly"], 4, 1), (["monthly", "--hour", "0"], 0, 1)):
        run(masked, "masking", "schedule", "masked", *arguments)
        schedule = api("GET", f"{masked.project}/branch_copies/{masked.id}")["copy"]["refresh"]["schedule"]
        assert schedule == [{"frequency": arguments[0], "hour": hour, "day": day}]
    author = api.cluster.key("author", "--project", masked.project_id)
    author("PATCH", f"{masked.path}/refresh", {"schedule": [{"frequency": "yearly"}]})
    run(masked, "masking", "set", "users.city", "null", "--branch", "masked")
    make_due(masked)
    wait_until(lambda: generations(copy).get(2) == ["masked"], 300, "the scheduled refresh", 0.5)
    assert masked.sql("SELECT city FROM users") is None
    assert json.loads(run(masked, "diff", "child", "--json").stdout)["summary"]["rows_removed"] == 1
    assert "current rules mask" in findings(masked)["generation_outdated"]

    api("PATCH", f"{masked.path}/refresh", {"max_age_seconds": 1})
    wait_until(lambda: generations(copy)[1] == ["precious"], 120, "the deletion of the old branches", 0.5)
    run(masked, "branch", "recover", "child")

    (key,) = [each for each in api("GET", "/api_keys") if each["name"] == "author"]
    api("DELETE", f"/api_keys/{key['id']}")
    make_due(masked)
    wait_until(lambda: copy.get()["status"] == "failed", 120, "the refusal", 0.5)
    assert "lost access" in copy.error() and "refresh_failed" in findings(masked)
    assert generations(copy) == {1: ["child", "precious"], 2: ["masked"]}


@pytest.mark.long
def test_the_branch_serves_during_a_refresh_and_after_a_crash(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    api, origin = cluster.api, make_origin(cluster.api)
    copy = Copy(origin, api.project(), name="masked", refresh={})
    masked = copy.branch()
    add_user(origin)

    run(masked, "masking", "set", "users.city", "expression", "city || pg_sleep(id * 600)", "--branch", "masked")
    api("POST", f"{masked.path}/refresh", wait=False)
    wait_until(lambda: "users" in copy.get().get("progress", {}).get("message", ""), 120, "the copy of the rows", 0.2)
    api("POST", f"{masked.endpoint}/suspend")
    assert masked.sql(COUNT) == masked.child().sql(COUNT) == 1
    api.expect_error(423, "POST", f"{masked.path}/refresh")
    api.expect_error(423, "POST", f"{masked.path}/roles/neondb_owner/reset_password")
    cluster.kill("control")
    cluster.start()
    assert "interrupted" in copy.error() and masked.sql(COUNT) == 1

    run(masked, "masking", "set", "users.city", "keep", "--branch", "masked")
    for moment, status, count in (("after copy", "failed", 1), ("before swap", "finished", 2)):
        cluster.kill("control")
        cluster.helium("start", env=failpoints.env(control_dies_at=moment))
        pid = cluster.pid("control")
        api("POST", f"{masked.path}/refresh", wait=False)
        wait_until(lambda: not pid_alive(pid), 120, "the crash")
        assert_no_secret(masked)
        cluster.start()
        copy.wait(status)
        assert masked.sql(COUNT) == count
    wait_until(lambda: len(generations(copy)) == 2, 60, "the purge of the discarded copy", 0.3)


@pytest.mark.long
def test_required_single_sign_on_ends_the_schedule_and_the_approval_of_a_password_account(api):
    origin, admin = make_origin(api), operator_console(api.cluster).invite("password@example.com", "admin")
    copy = Copy(origin, name="masked", refresh={})
    masked = copy.branch()
    admin("PATCH", f"{masked.path}/refresh", {"schedule": [{"frequency": "yearly"}]})
    dev = origin.child()
    dev.sql("CREATE TABLE added ()")
    api("PATCH", origin.path, {"branch": {"protected": True}})
    request = open_merge(dev, origin, admin).expect("ready").post("approve")
    assert request["approval"]["approved"]

    settings = json.dumps({"issuer": "https://provider.invalid"})  # Nobody signs in there.
    api.cluster.helium("sso", "disable")
    api.cluster.state_sql("UPDATE documents SET body = ? WHERE kind = 'sso'", settings)
    api.cluster.helium("sso", "require")
    try:
        assert not api("GET", request.path)["merge_request"]["approval"]["approved"]
        make_due(masked)
        wait_until(lambda: copy.get()["status"] == "failed", 120, "the refusal", 0.5)
        assert "lost access" in copy.error()
    finally:
        api.cluster.helium("sso", "disable")
