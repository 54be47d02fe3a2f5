"""Tests the API by its effects on PostgreSQL. control_plane.py validates every response against the OpenAPI
description."""

import concurrent.futures
import contextlib
import datetime
import json
import os
import re
import socket
import sqlite3
import urllib.parse

import psycopg

import pytest

from harness.control_plane import Api, Branch, ControlPlaneCluster, as_admin
from harness.cluster import wait_until

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]


def in_seconds(seconds):
    return (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def is_refused(branch, **options):
    try:
        return not branch.sql("SELECT 1", **options)
    except psycopg.OperationalError as error:
        return str(error)


@pytest.mark.sanitized
def test_branches_are_created_reset_restored_deleted_and_recovered(api, main):
    dev = main.child(name="preview/dev")
    assert dev.password == main.password and dev.get()["parent_id"] == main.id
    dev.sql("UPDATE t SET x = 2")
    lsn = dev.sql("SELECT pg_current_wal_flush_lsn()::text")
    dev.sql("UPDATE t SET x = 3")
    password = api("POST", f"{dev.path}/roles/neondb_owner/reset_password")["role"]["password"]
    assert (main.sql("TABLE t"), dev.sql("TABLE t", password=password)) == (1, 3) and is_refused(dev)

    # A restore keeps the branch's id, its endpoint and its current password.
    back = {"source_branch_id": dev.id, "source_lsn": lsn}
    assert "preserve_under_name" in api.expect_error(422, "POST", f"{dev.path}/restore", back)
    api("POST", f"{dev.path}/restore", back | {"preserve_under_name": "before"})
    assert dev.sql("TABLE t", password=password) == 2 and is_refused(dev)
    backup, = api("GET", f"{dev.project}/branches?search=before")["branches"]
    assert dev.get()["parent_id"] == backup["parent_id"] == main.id
    api("PATCH", dev.path, {"branch": {"name": "renamed"}})
    api("POST", f"{dev.path}/restore", {"source_branch_id": main.id})
    assert dev.sql("UPDATE t SET x = x + 10 RETURNING x", password=password) == 11 and "last_reset_at" in dev.get()

    api("DELETE", dev.path)
    assert not dev.dir.exists() and is_refused(dev, password=password)
    api.expect_error(404, "GET", dev.path)
    api.expect_error(204, "DELETE", dev.path)
    listed = api("GET", f"{dev.project}/branches?include_deleted=true&search=renamed")["branches"]
    assert sorted(each["name"] for each in listed if "recovery" in each) == ["renamed", "renamed_old"]
    assert api("POST", f"{dev.path}/recover")["branch"]["name"] == "renamed"
    assert dev.sql("TABLE t", password=password) == 11
    api("DELETE", dev.path)


def test_the_rules_of_defaults_children_expiry_and_protection(api, main):
    parent = main.child(False, name="parent")
    child = parent.child(False, expires_at=in_seconds(3600))
    expiry, branches = {"branch": {"expires_at": in_seconds(3600)}}, f"{main.project}/branches"
    for word, *request in (("default", "DELETE", main.path), ("default", "PATCH", main.path, expiry),
                           ("child branches", "DELETE", parent.path),
                           ("has an expiry time", "POST", f"{child.path}/snapshot"),
                           ("has an expiry time", "POST", f"{child.path}/set_as_default"),
                           ("have an expiry time", "PATCH", child.path, {"branch": {"protected": True}})):
        assert word in api.expect_error(422, *request)
    api.expect_error(409, "POST", branches, main.branch_request(name="parent"))
    api.expect_error(400, "POST", branches, main.branch_request(parent_lsn="FF/0"))
    api("PATCH", child.path, {"branch": {"expires_at": None, "protected": True}})
    for request in (("DELETE", child.path), ("DELETE", main.project), ("POST", f"{child.path}/restore", {"source_branch_id": main.id})):
        assert "protected" in api.expect_error(422, *request)
    for command in ("delete", "reset"):
        assert "protected" in api.cluster.expect_error("timeline", command, child.id, "--tenant-id", main.project_id)
    copy = child.child()
    assert is_refused(copy, password=main.password) and copy.sql("TABLE t") == 1
    api("DELETE", copy.path)
    api("POST", f"{main.child(False, name='leaf').path}/set_as_default")
    assert "default" in api.cluster.expect_error("timeline", "delete", "--yes", "leaf", "--tenant-id", main.project_id)
    api("POST", f"{parent.path}/set_as_default")
    assert api("POST", branches)["branch"]["parent_id"] == parent.id and not main.get()["default"]
    api("POST", f"{main.path}/set_as_default")


def test_no_password_of_a_protected_branch_gives_access_to_its_childs_history(api, main):
    production = main.child()
    as_admin(production, "CREATE USER app PASSWORD 'production'")
    api("PATCH", production.path, {"branch": {"protected": True}})
    child = production.child()
    assert child.sql("TABLE t") == 1 and is_refused(child, user="app", password="production")
    as_admin(child, "ALTER USER app PASSWORD 'own'")
    early, late = (child.child(parent_lsn=lsn) for lsn in (child.get()["parent_lsn"], child.sql("SELECT pg_current_wal_flush_lsn()::text")))
    assert early.sql("TABLE t") == 1 and is_refused(early, user="app", password="production")
    assert late.sql("SELECT 1", user="app", password="own") == 1
    api("PATCH", production.path, {"branch": {"protected": False}})
    for each in (early, late, child, production):
        api("DELETE", each.path)


def test_commands_and_the_api_see_one_state(api, main):
    cluster, tenant = api.cluster, ("--tenant-id", main.project_id)
    cluster.helium("timeline", "branch", "--branch-name", "typed", *tenant)
    cluster.helium("endpoint", "create", "typed", "--branch-name", "typed", *tenant)
    assert "Starting postgres at" in cluster.helium("endpoint", "start", "typed")
    (branch,) = api("GET", f"{main.project}/branches?search=typed")["branches"]
    typed = Branch(api, {"branch": branch} | api("GET", f"{main.project}/branches/{branch['id']}/endpoints"))
    typed.uri = api("GET", f"{main.project}/connection_uri?branch_id={typed.id}&role_name=neondb_owner&database_name=neondb")["uri"]
    assert typed.state() == "active" and typed.sql("UPDATE t SET x = 2 RETURNING x") == 2
    api("PATCH", typed.path, {"branch": {"name": "retyped"}})
    api("POST", f"{typed.endpoint}/suspend")
    status = cluster.status()
    assert status["api"] == f"http://127.0.0.1:{cluster.api_port}/api/v2" and {each["status"] for each in status["daemons"]} == {"running"}
    assert [each["branch_name"] for each in status["endpoints"] if each["name"] == "typed"] == ["retyped"]
    assert "retyped" in cluster.helium("status")
    for search_term in ("shared", main.project_id[:8]):
        assert "retyped" in cluster.helium("timeline", "list", "--tenant-id", search_term)
    cluster.helium("timeline", "reset", "retyped", *tenant)
    assert typed.sql("TABLE t") == 1 and typed.get()["name"] == "retyped"
    cluster.helium("endpoint", "stop", "typed")
    cluster.helium("timeline", "delete", "--yes", "retyped", *tenant)
    api.expect_error(404, "GET", typed.endpoint)
    api("PATCH", main.project, {"project": {"history_retention_seconds": 7200}})
    assert json.loads(cluster.helium("tenant", "config", "--json", *tenant))["pitr_interval_seconds"] == 7200


def test_a_suspended_endpoint_keeps_its_saved_roles_only_while_they_are_current(api, main):
    cluster, dev = api.cluster, main.child()

    def state():
        return next(each["status"] for each in cluster.status()["endpoints"] if each["id"] == dev.endpoint_id)

    def is_suspended_asleep():  # an endpoint still busy with its last client is stopped instead, so retry
        api("POST", f"{dev.endpoint}/start")
        api("POST", f"{dev.endpoint}/suspend")
        return state() == "asleep"

    wait_until(is_suspended_asleep, 90, "the suspension")
    assert is_refused(dev, password="wrong") and state() == "asleep"
    cluster.helium("endpoint", "create", "conflicting", "--branch-name", dev.id, "--tenant-id", dev.project_id)
    cluster.helium("endpoint", "start", "conflicting")
    cluster.helium("psql", dev.id, "--tenant-id", dev.project_id, "-Xc", "ALTER ROLE neondb_owner PASSWORD 'new'")
    cluster.helium("endpoint", "stop", "conflicting", "--destroy")
    assert state() == "stopped" and dev.sql("TABLE t", password="new") == 1
    wait_until(is_suspended_asleep, 90, "the suspension")
    api("POST", f"{dev.path}/restore", {"source_branch_id": main.id})
    assert state() == "stopped"
    (dev.dir / "roles").unlink(missing_ok=True)
    os.mkfifo(dev.dir / "roles")  # the endpoint's superuser could do this
    assert state() == "stopped"
    api("DELETE", dev.path)


def test_endpoints(api, main):
    dev = main.child()
    api.expect_error(409, "POST", f"{dev.project}/endpoints", {"endpoint": {"branch_id": dev.id, "type": "read_write"}})
    for settings in ({"archive_command": "id"}, {"shared_preload_libraries": "x"}, {"work_mem": "1MB'\nfsync='off"}, {"work_mem": "lots"}):
        api.expect_error(400, "PATCH", dev.endpoint, {"endpoint": {"settings": {"pg_settings": settings}}})
    defaults = {"project": {"default_endpoint_settings": {"pg_settings": {"work_mem": "lots"}}}}
    assert "work_mem" in api.expect_error(400, "PATCH", dev.project, defaults) and "work_mem" in api.expect_error(400, "POST", "/projects", defaults)
    dev.sql("UPDATE t SET x = 5")
    api("PATCH", dev.endpoint, {"endpoint": {"settings": {"pg_settings": {"work_mem": "7MB"}}}})
    api("POST", f"{dev.endpoint}/restart")
    assert dev.state() == "active" and dev.sql("SHOW work_mem") == "7MB"
    reader = api("POST", f"{dev.project}/endpoints", {"endpoint": {"branch_id": dev.id, "type": "read_only"}})["endpoint"]
    assert dev.sql("SELECT pg_is_in_recovery()", host=reader["host"].split(":")[0])
    api("PATCH", dev.endpoint, {"endpoint": {"disabled": True}})
    assert dev.state() == "idle" and is_refused(dev) and "disabled" in api.expect_error(422, "POST", f"{dev.endpoint}/start")
    api("DELETE", dev.endpoint)
    api.expect_error(204, "DELETE", dev.endpoint)
    assert [each["id"] for each in api("GET", f"{dev.path}/endpoints")["endpoints"]] == [reader["id"]]
    api("DELETE", dev.path)


def test_roles_and_databases_of_any_name_and_no_password_in_any_file(api, main):
    dev = main.child(name="../../{}%s\"'")
    name = "\";'%I\\ ../{0}%n ü"
    role, database = (f"{dev.path}/{kind}/{urllib.parse.quote(name, safe='')}" for kind in ("roles", "databases"))
    password = api("POST", f"{dev.path}/roles", {"role": {"name": name}})["role"]["password"]
    api.expect_error(409, "POST", f"{dev.path}/roles", {"role": {"name": name}})
    api("PATCH", f"{dev.path}/databases/neondb", {"database": {"name": name, "owner_name": name}})
    query = urllib.parse.urlencode({"branch_id": dev.id, "role_name": name, "database_name": name})
    dev.uri = api("GET", f"{dev.project}/connection_uri?{query}")["uri"]
    assert dev.sql("SELECT user || current_database() || current_setting('is_superuser')") == 2 * name + "off"
    assert "CREATE TABLE public.t" in api("GET", f"{dev.path}/schema?db_name={urllib.parse.quote(name)}")["sql"]
    api.expect_error(404, "GET", f"{dev.path}/schema?db_name=dbname%3Dpostgres")
    for bad in ("cloud_admin", "pg_x", "a\0b", "", "x" * 64, 5):
        api.expect_error(400, "POST", f"{dev.path}/roles", {"role": {"name": bad}})
    api.expect_error(404, "POST", f"{dev.path}/roles/cloud_admin/reset_password")
    api("POST", f"{dev.endpoint}/suspend")
    assert api("GET", f"{role}/reveal_password") == {"password": password} and api("GET", database)["database"]["owner_name"] == name
    assert dev.state() == "idle"
    repo = api.cluster.repo
    for path in [*api.cluster.log_files(), *repo.glob("control.db*"), *repo.glob("run/routes/*.json"), *repo.glob("endpoints/*/*.json")]:
        with contextlib.suppress(FileNotFoundError):
            assert not any(secret.encode() in path.read_bytes() for secret in (password, main.password, api.key)), path
    assert "depend" in api.expect_error(409, "DELETE", role)
    api("DELETE", database)
    api("DELETE", role)
    api.expect_error(204, "DELETE", role)
    api("DELETE", dev.path)


def test_the_schema_of_an_earlier_moment(api, main):
    dev = main.child()
    dev.sql("CREATE TABLE early ()")
    moments = [f"lsn={dev.sql('SELECT pg_current_wal_flush_lsn()::text')}", f"timestamp={in_seconds(0.001)}"]
    dev.sql("SELECT pg_sleep(0.01)")
    dev.sql("CREATE TABLE late ()")
    for moment in moments:
        dump = api("GET", f"{dev.path}/schema?db_name=neondb&{moment}")["sql"]
        assert "public.early" in dump and "public.late" not in dump
    api.expect_error(400, "GET", f"{dev.path}/schema?db_name=neondb&{'&'.join(moments)}")
    api("DELETE", dev.path)


def test_a_name_with_invalid_utf8_breaks_no_request(api, main):
    dev = main.child()
    dev.sql("CREATE DATABASE latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
    dev.sql('CREATE DATABASE "café"', dbname="latin")
    assert dev.sql("TABLE t", password=api("POST", f"{dev.path}/roles/neondb_owner/reset_password")["role"]["password"]) == 1
    assert "SQL" in api.expect_error(409, "DELETE", f"{dev.path}/databases/" + urllib.parse.quote("caf\ufffd"))
    api("DELETE", dev.path)


def test_a_snapshot_is_previewed_and_then_replaces_the_branch(api, main):
    dev = main.child()
    snapshot = api("POST", f"{dev.path}/snapshot?name=good")["snapshot"]
    path = f"{dev.project}/snapshots/{snapshot['id']}"
    dev.sql("UPDATE t SET x = 2")
    api("PATCH", path, {"snapshot": {"name": "better"}})
    assert [each["name"] for each in api("GET", f"{dev.project}/snapshots")["snapshots"]] == ["better"]
    restored = Branch(api, api("POST", f"{path}/restore", {"name": "look"}))
    assert (restored.sql("TABLE t"), dev.sql("TABLE t")) == (1, 2)
    api("POST", f"{restored.path}/finalize_restore", {"name": "bad"})
    api("DELETE", path)
    assert (restored.sql("TABLE t"), dev.sql("TABLE t"), restored.get()["name"]) == (2, 1, "bad")
    for each in (dev, restored):
        api("DELETE", each.path)


def test_a_schedule_takes_one_snapshot_for_all_missed_runs(api, main):
    dev = main.child()
    path = f"{dev.path}/backup_schedule"
    dev.sql("UPDATE t SET x = 2")
    assert api("GET", path) == {"schedule": []}
    for item in ({}, {"frequency": "often"}, {"frequency": "weekly", "day": 8}, {"frequency": "daily", "retention_seconds": 1},
                 {"frequency": "daily", "retention": 3600}):
        api.expect_error(400, "PUT", path, {"schedule": [item]})
    hour = (datetime.datetime.now(datetime.timezone.utc).hour + 12) % 24
    schedule = {"schedule": [{"frequency": "daily", "hour": hour, "retention_seconds": 3600},
                             {"frequency": "weekly", "hour": hour, "day": 7, "retention_seconds": 86400}]}
    api("PUT", path, schedule | {"previous": []})
    api.expect_error(409, "PUT", path, {"schedule": [{"frequency": "hourly"}], "previous": []})
    api("PUT", path, schedule | {"previous": schedule["schedule"]})
    assert api("GET", path) == schedule

    def snapshots():
        return [each for each in api("GET", f"{dev.project}/snapshots")["snapshots"] if each["source_branch_id"] == dev.id]

    def served_at(change=None):
        with contextlib.closing(sqlite3.connect(api.cluster.repo / "control.db", 60, isolation_level=None)) as state:
            if change is not None:
                state.execute("UPDATE documents SET body = json_set(body, '$.served_at', ?) WHERE kind = 'schedule'", [change])
            return state.execute("SELECT json_extract(body, '$.served_at') FROM documents WHERE kind = 'schedule'").fetchone()

    (began,) = served_at()
    served_at(began - 30 * 86400_000)
    (snapshot,) = wait_until(snapshots, 60, "the snapshot", 0.2)
    assert not snapshot["manual"] and snapshot["name"].startswith("weekly ") and served_at()[0] > began
    assert in_seconds(86400 - 600) < snapshot["expires_at"] < in_seconds(86400 + 1)
    wait_until(lambda: not api.cluster.status()["operations"])
    restored = Branch(api, api("POST", f"{dev.project}/snapshots/{snapshot['id']}/restore"))
    assert restored.sql("TABLE t") == 2
    api("PUT", path, {"schedule": []})
    assert served_at() is None
    for each in (restored.path, f"{dev.project}/snapshots/{snapshot['id']}", dev.path):
        api("DELETE", each)


def test_jwks_are_stored_and_ip_addresses_are_refused(api, main):
    path, request_body = f"{main.project}/jwks", {"jwks_url": "https://auth.example.invalid:8443/keys?v=1", "provider_name": "ours"}
    for url in ("http://auth.example.com/", "https://169.254.169.254/", "https://[fe80::1]/", "https://2852039166/", "https://0xa9.0xfe/",
                "https://localhost/", "https://a.localhost/", "https://a.com@10.0.0.1/", "https://a.com/\r\nHost: b", "https://a.com/" + "x" * 2000):
        api.expect_error(400, "POST", path, request_body | {"jwks_url": url})
    api.expect_error(404, "POST", path, request_body | {"branch_id": "br-no-such-one"})
    made = api("POST", path, request_body | {"branch_id": main.id, "jwt_audience": "app"})["jwks"]
    assert made["jwks_url"] == request_body["jwks_url"] and api("GET", path)["jwks"] == [made]
    assert api("DELETE", f"{path}/{made['id']}") == made and api("GET", path)["jwks"] == []


def test_the_logs_of_a_branch_are_searched_and_paged(api, main):
    dev = main.child()
    path = f"{dev.path}/logs/query"
    dev.sql("DO $$ BEGIN FOR n IN 1..5 LOOP RAISE WARNING 'mark %', n; END LOOP; END $$")
    with contextlib.suppress(psycopg.Error):
        dev.sql("SELECT mark\nFROM t")
    dev.sql("DO $$ BEGIN FOR n IN 1..40 LOOP RAISE WARNING '%', repeat('big', 9000); END LOOP; END $$")
    api("POST", f"{dev.endpoint}/suspend")
    page = api("POST", path, {"body_contains": "bigbig", "limit": 1000})
    assert page["is_truncated"] and {len(each["message"]) for each in page["logs"]} == {16384} and len(page["logs"]) == 16

    def messages(**filters):
        page = api("POST", path, {"body_contains": "mark", "limit": 2} | filters)
        later = messages(**filters | {"cursor": page["next_cursor"]}) if page["is_truncated"] else []
        return [each["message"] for each in page["logs"]] + later

    marks = [f"mark {n}" for n in range(1, 6)]
    assert [each.split("\n")[0] for each in messages(severity_text="WARNING", sort_order="asc")] == marks
    assert [each.split("\n")[0] for each in messages(since="30m")[1:]] == marks[::-1]
    (error,) = messages(minimum_severity="error")
    assert error.endswith("STATEMENT:  SELECT mark\nFROM t")
    assert not messages(end_time=in_seconds(-3600)) and not messages(source="function")
    assert not api("POST", f"{main.path}/logs/query", {"body_contains": "mark"})["logs"]
    assert {"ERROR", "LOG", "WARNING"} <= set(api("GET", f"{dev.path}/logs/fields/severity_text/values")["values"])
    for wrong in ({"since": "8d"}, {"since": "1h", "start_time": in_seconds(-1)}, {"logql": "{a=1}"}, {"limit": 0}):
        api.expect_error(400, "POST", path, wrong)
    api.expect_error(400, "GET", f"{dev.path}/logs/fields/message/values")
    api.cluster.key("logs", "--read-only").expect_error(403, "POST", path, {})
    api("DELETE", f"/api_keys/{next(key['id'] for key in api('GET', '/api_keys') if key['name'] == 'logs')}")
    api("DELETE", dev.path)


@pytest.mark.sanitized
def test_concurrent_requests_pagination_and_idempotency_keys(api, main):
    branches = f"{main.project}/branches"

    def create(number):
        return api("POST", branches, main.branch_request(False, name=f"page{number % 7}"), {"Idempotency-Key": str(number % 7)})["branch"]["id"]
    with concurrent.futures.ThreadPoolExecutor(14) as pool:
        assert len(set(pool.map(create, range(21)))) == 7
    assert "another request" in api.expect_error(422, "POST", branches, main.branch_request(False), {"Idempotency-Key": "0"})
    assert api("GET", f"{branches}/count?search=page") == {"count": 7}
    names, cursor = [], ""
    while cursor is not None:
        page = api("GET", f"{branches}?search=page&sort_by=name&sort_order=asc&limit=3&cursor={cursor}")
        names += [each["name"] for each in page["branches"]]
        api("DELETE", f"{branches}/{page['branches'][-1]['id']}")
        cursor = page["pagination"].get("next")
    assert names == [f"page{number}" for number in range(7)]
    first = api("GET", f"{main.project}/operations?limit=3")
    second = api("GET", f"{main.project}/operations?limit=3&cursor={first['pagination']['cursor']}")
    assert [each["action"] for each in first["operations"] + second["operations"]] == 3 * ["delete_timeline"] + 3 * ["create_branch"]


def test_a_key_grants_access_only_to_its_scope(api, main):
    cluster = api.cluster
    for path in ("/auth", "/users/me", "/users/me/organizations", "/regions", "/api_keys", "/projects/shared", main.project):
        api("GET", path)
        for key in ("", "helium_", api.key[:-1], api.key + "0"):
            Api(cluster, key).expect_error(401, "GET", path, headers={"Cookie": f"key={api.key}", "Origin": "http://evil.example"})
    reader = cluster.key("reader", "--read-only")
    assert main.password not in json.dumps([reader("GET", f"{main.path}/{part}") for part in ("roles", "roles/neondb_owner", "endpoints")])
    for request in (("GET", f"{main.path}/roles/neondb_owner/reveal_password"), ("GET", f"{main.project}/connection_uri"),
                    ("POST", f"{main.project}/branches"), ("POST", "/api_keys", {"key_name": "x"}), ("DELETE", main.endpoint)):
        reader.expect_error(403, *request)

    cluster.create_tenant()
    elsewhere = main.child(False, name="elsewhere")
    assert f"--tenant-id {main.project_id}" in cluster.expect_error("psql", "elsewhere")
    api("DELETE", elsewhere.path)
    made = api("POST", "/api_keys", {"key_name": "other", "project_id": cluster.tenant_id})
    other, own = Api(cluster, made["key"]), f"/projects/{cluster.tenant_id}"
    assert [each["id"] for each in other("GET", "/projects")["projects"]] == [cluster.tenant_id]
    jwks = api("POST", f"{main.project}/jwks", {"jwks_url": "https://keys.invalid/", "provider_name": "ours"})["jwks"]["id"]
    for request in (("GET", main.project), ("DELETE", main.path), ("GET", f"{own}/branches/{main.id}/roles"),
                    ("DELETE", f"{own}/jwks/{jwks}"), ("PUT", f"{own}/branches/{main.id}/backup_schedule", {"schedule": []}),
                    ("POST", f"{own}/branches", main.branch_request()), ("POST", f"{own}/endpoints/{main.endpoint_id}/suspend"),
                    ("GET", f"{own}/connection_uri?endpoint_id={main.endpoint_id}&role_name=neondb_owner&database_name=neondb"),
                    ("GET", f"{own}/operations/{main.response['operations'][0]['id']}"), ("GET", f"{own}/endpoints/..%2F..%2Fkeys")):
        other.expect_error(404, *request)
    for request in (("POST", "/api_keys", {"key_name": "x"}), ("POST", "/projects", {"project": {}}), ("PATCH", own, {"project": {}}),
                    ("POST", f"{own}/branches/any/logs/query", {})):
        other.expect_error(403, *request)
    api("DELETE", f"{main.project}/jwks/{jwks}")
    api("DELETE", f"/api_keys/{made['id']}")
    cluster.helium("api-key", "revoke", *(str(key["id"]) for key in json.loads(cluster.helium("api-key", "list", "--json")) if key["read_only"]))
    for revoked in (other, reader):
        revoked.expect_error(401, "GET", "/projects")


@pytest.mark.sanitized
def test_hostile_requests_are_refused_and_slow_ones_delay_nobody(api, main):
    def connect(text):
        connection = socket.create_connection(("127.0.0.1", api.cluster.api_port), timeout=60)
        connection.sendall(text.encode())
        return connection

    head = f"POST /api/v2{main.project}/branches HTTP/1.1\r\nAuthorization: Bearer {api.key}\r\n"
    count = api("GET", f"{main.project}/branches/count")
    with contextlib.ExitStack() as stack:
        # There are more slow connections than the server has workers.
        slow = [stack.enter_context(connect(head + rest)) for rest in 150 * ["X: ", "Content-Length: 2\r\n\r\n{"]]
        for status, text in ((400, head + "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"),
                             (400, head + "Transfer-Encoding: xchunked\r\n\r\n"), (400, head + "Authorization: x\r\n\r\n"),
                             (400, head + "Content-Length: 0\r\nContent-Length: 2\r\n\r\n{}"), (400, "\0\1\2\r\n\r\n"),
                             (400, "GET /api/v2/../x HTTP/1.1\r\n\r\n"), (400, "GET /%00 HTTP/1.1\r\n\r\n"), (400, "GET /% HTTP/1.1\r\n\r\n"),
                             (413, head + "Content-Length: 1000000000\r\n\r\n{"), (431, head + "X: " + "x" * 30000),
                             (413, head + "Transfer-Encoding: chunked\r\n\r\nfffffff\r\n"),
                             (413, head + "Transfer-Encoding: chunked\r\n\r\n1;" + "x" * 200000)):
            with connect(text) as connection:
                # read to the end: the remaining bytes must not count as a request
                response = connection.makefile("rb").read()
            assert response.startswith(b"HTTP/1.1 %d " % status) and response.count(b"HTTP/1.1") == 1, (text[:300], response)
        slow[-1].sendall(b"x")
        assert slow[-1].recv(12) == b"HTTP/1.1 400"
    for body in ("[]", "{", '{"a":' * 9000 + "1" + "}" * 9000, b'{"branch": {"name": "\xff"}}', {"branch": []}, {"endpoints": 1},
                 {"branch": {"name": "a\nb"}}, {"branch": {"expires_at": "soon"}}, {"branch": {"parent_lsn": ""}},
                 {"endpoints": [{"suspend_timeout_seconds": 1e30}]}, {"branch": {"init_source": "import"}}):
        api.expect_error(400, "POST", f"{main.project}/branches", body)
    for settings in ({"allowed_ips": {"ips": ["10.0.0.0/"]}}, {"block_public_connections": True}):
        api.expect_error(400, "PATCH", main.project, {"project": {"settings": settings}})
    assert "does not exist" in api.expect_error(404, "GET", f"{main.path}/buckets")
    assert api("GET", f"{main.project}/branches/count") == count


def test_an_organization_cannot_take_all_projects(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.configure(projects_max=2)
    first, second = (re.search(r"with id (\S+)", cluster.helium("org", "create", name))[1] for name in ("first", "second"))
    deleted = cluster.api.project(org_id=first)
    assert "its share" in cluster.api.expect_error(422, "POST", "/projects", {"project": {"org_id": first}})
    cluster.api("DELETE", deleted.project)
    cluster.api.project(org_id=first)
    assert "its share" in cluster.api.expect_error(422, "POST", deleted.project + "/recover")
    cluster.api.project(org_id=second)


def test_quotas_expiry_and_purges(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    api = cluster.api
    cluster.configure(projects_max=1, branches_max=2, endpoints_max=1)
    main = api.project(store_passwords=False, branch={"database_name": "shop"},
                       default_endpoint_settings={"autoscaling_limit_min_cu": 2, "autoscaling_limit_max_cu": 2})
    assert main.sql("SELECT user") == "shop_owner"
    api.expect_error(412, "GET", f"{main.path}/roles/shop_owner/reveal_password")
    assert "1 projects" in api.expect_error(422, "POST", "/projects", {"project": {}})
    assert "1 endpoints" in api.expect_error(422, "POST", f"{main.project}/branches", main.branch_request())
    expiring = main.child(False)
    assert "2 branches" in api.expect_error(422, "POST", f"{main.project}/branches")
    wait_until(lambda: api.send("PATCH", expiring.path, {"branch": {"expires_at": in_seconds(1)}})[0] == 200)
    wait_until(lambda: api.send("GET", expiring.path)[0] == 404, 60, "the expiry")
    assert len(main.timelines()) == 2
    jwks = []
    for _ in range(2):
        deleted = main.child(False)
        provider = {"jwks_url": "https://keys.invalid/", "provider_name": "ours", "branch_id": deleted.id}
        jwks.append(api("POST", f"{main.project}/jwks", provider)["jwks"]["id"])
        api("DELETE", deleted.path)
    assert "4 branches, including deleted" in api.expect_error(422, "POST", f"{main.project}/branches")
    api("DELETE", deleted.path + "?hard_delete=true")
    wait_until(lambda: api.send("POST", f"{main.project}/branches")[0] == 201, 60, "the purge", 0.3)
    assert [each["id"] for each in api("GET", f"{main.project}/jwks")["jwks"]] == jwks[:1]  # Its branch is recoverable.
    (added,) = (each["id"] for each in api("GET", f"{main.project}/branches")["branches"] if each["id"] != main.id)
    wait_until(lambda: api.send("DELETE", f"{main.project}/branches/{added}")[0] == 200)

    for quota in ("active_time_seconds", "compute_time_seconds", "logical_size_bytes"):
        api("PATCH", main.project, {"project": {"settings": {"quota": {quota: 1}}}})
        wait_until(lambda: main.state() == "idle" and not cluster.status()["operations"], 90, "the suspension", 0.3)
        assert quota in is_refused(main)
        api("PATCH", main.project, {"project": {"settings": {"quota": {quota: 0}}}})
    for kind in ("projects", "branches"):
        (used,) = api("GET", f"/consumption_history/v2/{kind}?from={in_seconds(-3600)}&to={in_seconds(1)}&granularity=daily")[kind]
        assert sum(each["metrics"][0]["value"] for each in used["periods"][0]["consumption"]) >= 1

    api("POST", f"{main.project}/saved_queries", {"saved_query": {"name": "one", "sql": "SELECT 1"}})
    api("DELETE", main.project)
    assert is_refused(main) and not api("GET", "/projects")["projects"] and api("GET", "/projects?recoverable=true")["projects"]
    api("POST", f"{main.project}/recover")
    assert main.sql("SELECT 1") == 1
    assert api("GET", f"{main.project}/saved_queries")["saved_queries"]
    cluster.configure(recovery_seconds=0)
    wait_until(lambda: api.send("GET", f"{main.project}/branches/count?include_deleted=true")[1] == {"count": 1}
               and not cluster.status()["operations"], 60, "the purge", 0.3)
    assert len(main.timelines()) == 1
    api.send("DELETE", main.project)
    wait_until(lambda: not list(cluster.repo.glob(f"safekeepers/*/{main.project_id}/*/0*")), 90, "the end of its WAL")
    assert not cluster.pageserver("GET", "/v1/tenant") and not cluster.status()["projects"]
    with contextlib.closing(sqlite3.connect(cluster.repo / "control.db", timeout=60)) as state:
        wait_until(lambda: not state.execute("SELECT id FROM documents WHERE kind = 'saved_query'").fetchall())
