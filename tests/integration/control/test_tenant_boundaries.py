"""Tests what a project's API key can read and do: error messages, protected branches, key expiry and audit lines."""

import concurrent.futures
import contextlib
import datetime
import fcntl
import json
import pathlib
import re
import shutil
import time

import psycopg
import pytest

from harness.control_plane import Api, Branch, as_admin
from harness.cluster import wait_until

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]


def project_key(api, branch):
    return api.cluster.key("project", "--project", branch.project_id)


def log_lines(api, **wanted):
    text = (api.cluster.repo / "control.log").read_text()
    lines = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
    return [line for line in lines if wanted.items() <= line.items()]


def in_seconds(seconds):
    return (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=seconds)).isoformat()


def has_open(descriptors, path):
    with contextlib.suppress(FileNotFoundError):  # a descriptor was closed in the meantime
        return any(each.readlink() == path.resolve() for each in descriptors.iterdir())


def assert_public(text):
    assert not re.search(r"\.helium|'helium |127\.0\.0\.1|postgres\.log|http://", text), text


@pytest.fixture(scope="module")
def production(api):
    """A protected default branch. `older` is a child from before the protection, and `key` is the project's key."""
    branch = api.project(name="production")
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    branch.key = project_key(api, branch)
    branch.older = branch.child()
    branch.snapshot = api("POST", f"{branch.path}/snapshot")["snapshot"]["id"]
    branch.replay = ("POST", f"{branch.path}/roles", {"role": {"name": "app"}}, {"Idempotency-Key": "once"})
    branch.key(*branch.replay)
    api("PATCH", branch.path, {"branch": {"protected": True}})
    return branch


def test_the_cause_of_a_failed_start_goes_to_the_log_only(api, main):
    api.cluster.expect_log("a request failed.*postgres.log")
    key, dev = project_key(api, main), main.child()
    dev.sql("SELECT 1")
    api("POST", f"{dev.endpoint}/suspend")
    (dev.dir / "postgres.log").chmod(0)  # the agent cannot open this log, and exits

    status, response = key.send("POST", f"{dev.path}/roles", {"role": {"name": "r"}})
    assert status == 500
    assert_public(response["message"])
    assert "postgres.log" in log_lines(api, request=response["request_id"])[0]["error"]

    key.send("POST", f"{dev.endpoint}/start")
    operations = f"{dev.project}/operations"
    operation = wait_until(lambda: (last := key("GET", operations)["operations"][0])["status"] == "failed" and last)
    assert_public(operation["error"])
    assert any("postgres.log" in line.get("error", "") for line in log_lines(api, operation=operation["id"]))

    api.cluster.helium("proxy", "restart", env={"HELIUM_PROXY_WAIT_SECONDS": "2"})
    with pytest.raises(psycopg.OperationalError, match="did not start") as refused:
        dev.connect()
    api.cluster.helium("proxy", "restart")
    assert_public(str(refused.value).split("FATAL")[1])
    assert "postgres.log" in api.cluster.expect_error("endpoint", "start", dev.endpoint_id)
    api("DELETE", dev.path)


def test_errors_of_storage_are_private_and_errors_of_input_are_not(api, main):
    key, branches = project_key(api, main), f"{main.project}/branches"
    assert "is after the end of branch" in key.expect_error(400, "POST", branches, main.branch_request(parent_lsn="FF/0"))
    for wrong in ({"parent_lsn": "0/10"}, {"parent_lsn": "x"}, {"parent_timestamp": "2001-01-01T00:00:00Z"},
                  {"parent_timestamp": "2101-01-01T00:00:00Z"}):
        message = key.expect_error(400, "POST", branches, main.branch_request(False, **wrong))
        assert re.search("retention period|retained history|is not an LSN|is in the future", message), message
        assert_public(message)
    assert "already exists" in key.expect_error(409, "POST", branches, main.branch_request(name="main"))
    for name, value in (("shared_buffers", "8TB"), ("max_connections", "2e8"),
                        ("max_locks_per_transaction", "0x7fffffff")):
        assert "shared memory" in key.expect_error(400, "PATCH", main.endpoint,
                                                   {"endpoint": {"settings": {"pg_settings": {name: value}}}})
    assert_public(key.expect_error(400, "PATCH", main.endpoint,
                                   {"endpoint": {"settings": {"pg_settings": {"archive_command": "x"}}}}))
    assert_public(Api(api.cluster, "wrong").expect_error(401, "GET", "/projects"))
    api.cluster.kill("pageserver")
    try:
        assert_public(key.expect_error(503, "POST", branches))
    finally:
        api.cluster.start_daemon("pageserver")
    wait_until(lambda: api.send("POST", branches)[0] == 201, 60, "the pageserver")


def test_no_response_names_an_endpoint_of_another_project(api, main, production):
    """An endpoint is removed while a request is about to wake it."""
    key, dev = project_key(api, main), main.child(False)
    assert key.expect_error(404, "GET", f"{main.project}/endpoints/{production.endpoint_id}") == \
           key.expect_error(404, "GET", f"{main.project}/endpoints/ep-none")
    made = key("POST", f"{dev.project}/endpoints",
               {"endpoint": {"branch_id": dev.id, "type": "read_write"}})["endpoint"]
    repo, descriptors = api.cluster.repo, pathlib.Path(f"/proc/{api.cluster.pid('control')}/fd")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with (repo / "lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            waking = pool.submit(key.send, "POST", f"{dev.path}/roles", {"role": {"name": "r"}})
            wait_until(lambda: has_open(descriptors, repo / "lock"), what="the wake's wait for the lock")
            api.cluster.state_sql("DELETE FROM documents WHERE kind = 'endpoint' AND id = ?", made["id"])
            shutil.rmtree(repo / "endpoints" / made["id"])
        status, response = waking.result()
    assert status >= 400 and production.endpoint_id not in response["message"]
    assert_public(response["message"])


def test_a_project_key_cannot_change_a_protected_branch_or_read_its_passwords(api, production):
    key, project, path, older = production.key, production.project, production.path, production.older
    role, snapshot = f"{path}/roles/neondb_owner", f"{project}/snapshots/{production.snapshot}"
    uri = f"{project}/connection_uri?role_name=neondb_owner&database_name=neondb"
    for request in (("PATCH", path, {"branch": {"protected": False}}), ("DELETE", path), production.replay,
                    ("GET", f"{role}/reveal_password"), ("GET", uri),
                    ("GET", f"{uri}&endpoint_id={production.endpoint_id}"),
                    ("POST", f"{role}/reset_password"), ("DELETE", f"{path}/roles/app"),
                    ("POST", f"{path}/roles", {"role": {"name": "mine"}}), ("GET", f"{path}/schema?db_name=neondb"),
                    ("DELETE", f"{path}/databases/neondb"),
                    ("PATCH", f"{path}/databases/neondb", {"database": {"name": "x"}}),
                    ("DELETE", production.endpoint), ("PATCH", production.endpoint, {"endpoint": {"disabled": True}}),
                    ("POST", f"{production.endpoint}/suspend"), ("POST", f"{production.endpoint}/restart"),
                    ("POST", f"{project}/endpoints", {"endpoint": {"branch_id": production.id, "type": "read_only"}}),
                    ("PUT", f"{path}/backup_schedule", {"schedule": []}), ("DELETE", snapshot),
                    ("PATCH", snapshot, {"snapshot": {"expires_at": in_seconds(60)}}),
                    ("POST", f"{older.path}/set_as_default"),
                    ("POST", f"{project}/jwks", {"jwks_url": "https://keys.invalid/", "provider_name": "mine"}),
                    ("GET", f"{older.path}/roles/neondb_owner/reveal_password"),
                    ("GET", f"{uri}&branch_id={older.id}")):
        assert "protected" in key.expect_error(403, *request)
    for request in (("GET", path), ("GET", f"{path}/roles"), ("GET", production.endpoint),
                    ("POST", f"{production.endpoint}/start")):
        key(*request)
    assert production.get()["protected"] and api("GET", f"{role}/reveal_password")["password"] == production.password

    # A branch from before the protection has the same password, until the key resets it there.
    assert production.password not in json.dumps(key("POST", f"{project}/branches", older.branch_request()))
    fresh = key("POST", f"{older.path}/roles/neondb_owner/reset_password")["role"]["password"]
    assert key("GET", f"{older.path}/roles/neondb_owner/reveal_password")["password"] == fresh


def protected_project(api):
    """Returns a protected default branch, its project key, and a child and a snapshot from before the protection."""
    main = api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    older = main.child()
    snapshot = f"{main.project}/snapshots/" + api("POST", f"{main.path}/snapshot")["snapshot"]["id"]
    api("PATCH", main.path, {"branch": {"protected": True}})
    return main, project_key(api, main), older, snapshot


def test_a_project_key_copies_a_protected_branch_unless_the_owner_forbids_it(api):
    main, key, older, snapshot = protected_project(api)
    branches, before = f"{main.project}/branches", main.sql("SELECT pg_current_wal_flush_lsn()::text")
    main.sql("UPDATE t SET x = 2")

    def check_copy(response, value):
        assert main.password not in json.dumps(response)
        copy = Branch(key, response)
        assert copy.sql("TABLE t") == value
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            main.connect(password=copy.password)
        key("POST", f"{copy.endpoint}/suspend")
        return copy

    preview = check_copy(key("POST", branches, main.branch_request()), 2)
    check_copy(key("POST", branches, main.branch_request(parent_lsn=before)), 1)
    check_copy(key("POST", f"{snapshot}/restore"), 1)
    later = key("POST", f"{main.path}/snapshot")["snapshot"]["id"]
    check_copy(key("POST", f"{main.project}/snapshots/{later}/restore"), 2)
    reset = ("POST", f"{older.path}/restore", {"source_branch_id": main.id})
    key(*reset)
    password = key("GET", f"{older.path}/roles/neondb_owner/reveal_password")["password"]
    assert password != main.password and older.sql("TABLE t", password=password) == 2

    forbid = ("PATCH", main.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
    key.expect_error(403, *forbid)
    api(*forbid)
    from_the_past = ("POST", branches, preview.branch_request(parent_lsn=before))  # this LSN belongs to its parent
    for request in (("POST", branches, main.branch_request()), ("POST", f"{main.path}/snapshot"), from_the_past, reset,
                    ("POST", f"{snapshot}/restore")):
        assert "project_keys_copy_protected_branches" in key.expect_error(403, *request)
    key("POST", branches, preview.branch_request(False))
    main.child(False)


def test_a_shared_password_stays_hidden_after_sql_has_set_it_again_or_renamed_its_role(api):
    main = api.project()
    api("POST", f"{main.path}/roles", {"role": {"name": "app"}})
    key, older = project_key(api, main), main.child(False)
    api("PATCH", main.path, {"branch": {"protected": True}})
    main.sql(f"ALTER ROLE neondb_owner PASSWORD '{main.password}'")
    as_admin(main, "ALTER ROLE app RENAME TO renamed")
    api("GET", f"{main.path}/roles")  # the control plane sees both changes
    for role in ("neondb_owner", "app"):
        assert "same password" in key.expect_error(403, "GET", f"{older.path}/roles/{role}/reveal_password")


def test_keys_expire(api):
    cluster = api.cluster
    lasting = cluster.key("lasting", "--expires-in", "1h")
    assert "expires_at" in lasting("POST", "/api_keys", {"key_name": "inherits"})
    lasting.expect_error(403, "POST", "/api_keys", {"key_name": "longer", "expires_at": in_seconds(7200)})
    api.expect_error(400, "POST", "/api_keys", {"key_name": "late", "expires_at": in_seconds(-1)})
    assert "passed" in cluster.expect_error("api-key", "create", "late", "--expires-at", "2020-01-01T00:00:00Z")
    made = wait_until(lambda: api.send("POST", "/api_keys",
                                       {"key_name": "brief", "expires_at": in_seconds(1)})[1].get("key"))
    wait_until(lambda: Api(cluster, made).send("GET", "/projects")[0] == 401, what="the expiry")
    assert "expired" in Api(cluster, made).expect_error(401, "GET", "/projects")
    keys = json.loads(cluster.helium("api-key", "list", "--json"))
    assert [key["name"] for key in keys if key["expired"]] == ["brief"]


def test_the_log_has_key_changes_refusals_and_reveals_but_no_secret(api, main):
    cluster, reveal = api.cluster, f"{main.path}/roles/neondb_owner/reveal_password"
    typed = cluster.key("typed", "--read-only")
    made = api("POST", "/api_keys", {"key_name": "posted"})
    (created,) = log_lines(api, msg="an API key was created", name="typed")
    assert log_lines(api, msg="an API key was created", key=made["id"])
    typed.expect_error(403, "GET", reveal)
    assert log_lines(api, msg="a request was refused", key=created["key"], status=403, project=main.project_id)
    Api(cluster, made["key"])("GET", reveal)
    assert log_lines(api, msg="a password was revealed", key=made["id"], branch=main.id, role="neondb_owner")
    cluster.helium("api-key", "revoke", str(created["key"]))
    api("DELETE", f"/api_keys/{made['id']}")
    assert [line["name"] for line in log_lines(api, msg="an API key was revoked")] == ["typed", "posted"]

    began = time.monotonic()
    for _ in range(300):
        typed.expect_error(401, "GET", "/projects")
    minutes = 2 + (time.monotonic() - began) // 60
    assert 0 < len(log_lines(api, msg="a request was refused", key=0)) <= 60 * minutes + 1
    text = (cluster.repo / "control.log").read_text()
    assert not any(secret in text for secret in (main.password, made["key"], typed.key, api.key))
