"""Goal: a project can neither avoid a limit or a quota, nor occupy the threads that other projects need.
Method: a project's key takes every route to more objects, and blocks its own requests with locks in PostgreSQL.
"""

import concurrent.futures
import http.client
import json
import os
import signal
import socket

import psycopg
import pytest

from harness.cluster import freeze, wait_until

pytestmark = pytest.mark.own_cluster

REQUESTS_PER_PROJECT = 32


@pytest.fixture(scope="module")
def main(api):
    return api.project(name="a")


def test_every_route_to_more_objects_checks_the_limits(api, main):
    other, child = api.project(), main.child()
    snapshot = api("POST", f"{main.path}/snapshot")["snapshot"]["id"]
    api("DELETE", other.project)
    api("DELETE", child.path)
    restore = {"source_branch_id": main.id, "source_lsn": main.sql("SELECT pg_current_wal_flush_lsn()::text"),
               "preserve_under_name": "backup"}
    more_endpoints = [(f"{main.project}/endpoints", {"endpoint": {"branch_id": main.id, "type": "read_only"}}),
                      (f"{main.project}/branches", main.branch_request()), (f"{child.path}/recover", None),
                      (f"{main.project}/snapshots/{snapshot}/restore", None)]
    more_branches = [*more_endpoints[1:], (f"{main.path}/snapshot", None), (f"{main.path}/restore", restore),
                     (f"{main.project}/snapshots/{snapshot}/restore", {"finalize_restore": True})]
    more_projects = [("/projects", {"project": {}}), (f"{other.project}/recover", None)]
    commands = {"endpoints": ["endpoint", "create", "more", "--hot-standby", "--tenant-id", main.project_id],
                "branches": ["timeline", "branch", "--branch-name", "more", "--tenant-id", main.project_id], "projects": ["tenant", "create"]}
    for kind, limit, requests in (("endpoints", 1, more_endpoints), ("branches", 2, more_branches), ("projects", 1, more_projects)):
        api.cluster.configure(**{f"{kind}_max": limit})
        for path, body in requests:
            assert f"limit of {limit} {kind}" in api.expect_error(422, "POST", path, body), path
        assert f"limit of {limit} {kind}" in api.cluster.expect_error(*commands[kind])
        # A change that adds nothing works even above the limit.
        api.cluster.configure(**{f"{kind}_max": 0})
        api("PATCH", main.endpoint, {"endpoint": {"name": kind}})
        api.cluster.configure(**{f"{kind}_max": 100})
    assert api("GET", f"{main.project}/branches/count") == {"count": 1}
    api("POST", f"{other.project}/recover")


def send_with_headers(key, path):
    connection = http.client.HTTPConnection("127.0.0.1", key.cluster.api_port, timeout=180)
    connection.request("GET", "/api/v2" + path, headers={"Authorization": f"Bearer {key.key}"})
    with connection.getresponse() as response:
        return response.status, response.headers["Retry-After"]


def test_a_project_gets_only_its_share_of_request_threads(api, main):
    key = api.cluster.key("a", "--project", main.project_id)
    main.sql("CREATE TABLE locked ()")
    with concurrent.futures.ThreadPoolExecutor(70) as pool, main.connect() as session:
        session.execute("BEGIN; LOCK TABLE locked")
        # The first request waits for the lock, and the others wait for the first. They then fail without much work.
        pool.submit(send_with_headers, key, f"{main.path}/schema?db_name=neondb")
        wait_until(lambda: main.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), what="pg_dump's wait for the lock")
        requests = [pool.submit(send_with_headers, key, f"{main.path}/schema?db_name=none") for _ in range(69)]
        finished = concurrent.futures.as_completed(requests)
        assert {next(finished).result() for _ in range(70 - REQUESTS_PER_PROJECT)} == {(429, "1")}
        assert "Try again" in key.expect_error(429, "GET", main.project)
        assert api("GET", main.project) and api("GET", "/api_keys")
    assert key("GET", main.project)


def test_a_project_gets_only_its_share_of_wakes(api, main, monkeypatch):
    def wake(endpoint_id):
        body = json.dumps({"id": endpoint_id})
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect("wake.sock")
            connection.sendall(f"POST /wake HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            return int(connection.recv(4096).split()[1])

    other = api.project()
    assert other.sql("SELECT 1") == 1
    api("POST", f"{main.endpoint}/suspend")
    monkeypatch.chdir(api.cluster.repo / "run" / "routes")
    with concurrent.futures.ThreadPoolExecutor(70) as pool:
        # No endpoint can start while the pageserver is frozen, but one that runs needs no storage to be woken.
        freeze(api.cluster.pid("pageserver"))
        try:
            requests = [pool.submit(wake, main.endpoint_id) for _ in range(70)]
            assert next(concurrent.futures.as_completed(requests)).result() == 429
            assert wake(other.endpoint_id) == 200
        finally:
            os.kill(api.cluster.pid("pageserver"), signal.SIGCONT)
    assert main.sql("SELECT 1") == 1


def test_a_quota_is_enforced_although_the_project_keeps_an_operation_open(api, main):
    api.cluster.expect_log("operation will be retried")
    with concurrent.futures.ThreadPoolExecutor() as pool, main.connect() as session:
        session.execute("BEGIN; ALTER ROLE neondb_owner PASSWORD 'holds a row lock'")
        pool.submit(api.send, "POST", f"{main.path}/roles/neondb_owner/reset_password")
        wait_until(lambda: api.cluster.status()["operations"], what="the password reset")
        api("PATCH", main.project, {"project": {"settings": {"quota": {"active_time_seconds": 1}}}})
        with pytest.raises(psycopg.OperationalError):
            session.execute("SELECT pg_sleep(120)")
    wait_until(lambda: not api.cluster.status()["operations"], 90, "the end of the operations")
    # The reset failed because of the quota, so it was still open when the endpoint was suspended.
    suspension, _, reset = api("GET", f"{main.project}/operations?limit=3")["operations"]
    assert (suspension["action"], suspension["status"], main.state()) == ("suspend_compute", "finished", "idle")
    assert reset["status"] == "failed" and "quota" in reset["error"], reset
    assert "active_time_seconds quota" in api.cluster.expect_error("endpoint", "start", main.endpoint_id)
