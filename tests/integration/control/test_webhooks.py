"""Goal: a webhook gets every event of its project at least once, signed, and nothing else.
Method: real receivers on loopback, which can fail or hang. The stock library of Standard Webhooks checks the signatures.
"""

import datetime
import http.server
import json
import threading

import pytest

from harness import openapi
from harness.agent_clients import verify_webhooks
from harness.cluster import wait_until
from harness.control_plane import as_admin

pytestmark = pytest.mark.own_cluster


class Receiver(http.server.ThreadingHTTPServer):
    """Records each request as (body, headers). It responds with `status` once `may_respond` is set."""

    def __init__(self):
        self.requests, self.status, self.may_respond = [], 204, threading.Event()
        self.may_respond.set()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(handler):
                body = handler.rfile.read(int(handler.headers["content-length"])).decode()
                self.requests.append((body, {name.lower(): value for name, value in handler.headers.items()} | {"path": handler.path}))
                self.may_respond.wait()
                handler.send_response(self.status)
                handler.send_header("Location", "/elsewhere")
                handler.end_headers()

            def log_message(*_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/hook?token=url-secret"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, *_):
        pass  # The sender may be killed during a request.

    def events(self, kind=None):
        return [event for event in (json.loads(body) for body, _ in self.requests) if kind in (None, event["type"])]

    def wait_for(self, kind, count=1):
        return wait_until(lambda: self.events(kind)[count - 1:], 90, f"event {kind}")[0]["data"]


@pytest.fixture
def receive(api):
    """Adds a webhook to a branch's project, and returns its receiver."""
    api.cluster.configure(webhook_networks=["127.0.0.1"])
    receivers = []

    def add(branch, **fields):
        receivers.append(receiver := Receiver())
        response = api("POST", branch.project + "/webhooks", {"webhook": {"url": receiver.url} | fields})
        receiver.secret, receiver.id = response["secret"], response["webhook"]["id"]
        receiver.path = f"{branch.project}/webhooks/{receiver.id}"
        return receiver

    yield add
    for receiver in receivers:
        api.send("DELETE", receiver.path)
        receiver.may_respond.set()
        receiver.shutdown()
        receiver.server_close()


def deliveries(api, receiver):
    response = api("GET", receiver.path + "/deliveries?limit=1000")
    openapi.validate("GET", receiver.path + "/deliveries", 200, response, closed=True)
    return response["deliveries"]


def newest_delivery(api, receiver, condition):
    return wait_until(lambda: [each for each in deliveries(api, receiver)[:1] if condition(each)], 90, "an attempt")[0]


def test_events_of_branches_are_signed_and_filtered(api, main, receive):
    everything, deletions, foreign = receive(main), receive(main, events=["branch.deleted"]), receive(api.project())
    disabled = receive(main, enabled=False)
    child = main.child(endpoint=False, name="child")
    api.expect_error(409, "POST", main.project + "/branches", main.branch_request(name="child"))
    assert everything.wait_for("branch.created") == {
        "project_id": main.project_id, "branch": {"id": child.id, "name": "child", "parent_id": main.id}}
    api("POST", main.path + "/snapshot")
    api("POST", child.path + "/restore", {"source_branch_id": main.id})
    api("DELETE", child.path)
    api.cluster.helium("timeline", "branch", "--tenant-id", main.project_id, "--branch-name", "typed")
    soon = f"{datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=3):%FT%TZ}"
    wait_until(lambda: api.send("POST", main.project + "/branches", main.branch_request(False, name="brief", expires_at=soon))[0] != 423)
    assert deletions.wait_for("branch.deleted", 2)["branch"]["expires_at"] == soon.replace("Z", ".000Z")
    everything.wait_for("branch.deleted", 2)
    assert [(each["type"], each["data"]["branch"]["name"]) for each in everything.events()] == [
        ("branch.created", "child"), ("branch.restored", "child"), ("branch.deleted", "child"),
        ("branch.created", "typed"), ("branch.created", "brief"), ("branch.deleted", "brief")]
    assert len(deletions.events()) == 2 and deliveries(api, foreign) == deliveries(api, disabled) == []

    body, headers = everything.requests[0]
    assert (headers["path"], headers["content-type"]) == ("/hook?token=url-secret", "application/json")
    rotated = api("POST", everything.path + "/rotate_secret")["secret"]
    api("POST", everything.path + "/test")
    everything.wait_for("webhook.test")
    last = api("POST", everything.path + "/rotate_secret", {"revoke_previous": True})["secret"]
    api("POST", everything.path + "/test")
    everything.wait_for("webhook.test", 2)
    during, after = everything.requests[-2:]
    valid = [(everything.secret, body, headers), (everything.secret, *during), (rotated, *during), (last, *after)]
    invalid = [(deletions.secret, body, headers), (everything.secret, body.replace("child", "other"), headers), (rotated, *after)]
    assert verify_webhooks(*valid, *invalid) == [True] * 4 + [False] * 3
    stored = b"".join(file.read_bytes() for file in api.cluster.repo.glob("control.*"))
    assert not [each for each in (everything.secret, rotated, last) if each.removeprefix("whsec_").encode() in stored]
    assert b"url-secret" not in (api.cluster.repo / "control.log").read_bytes()


@pytest.mark.long
def test_a_failed_operation_and_a_quota_are_announced(api, receive):
    branch = api.project()
    receiver = receive(branch, events=["operation.failed", "quota.*"])
    api("POST", branch.path + "/roles", {"role": {"name": "holder"}})
    as_admin(branch, "ALTER DATABASE neondb OWNER TO holder")
    api.expect_error(409, "DELETE", branch.path + "/roles/holder")
    operation = receiver.wait_for("operation.failed")["operation"]
    assert operation["branch_id"] == branch.id and "error" not in operation
    assert api("GET", f"{branch.project}/operations/{operation['id']}")["operation"]["status"] == "failed"
    api("PATCH", branch.project, {"project": {"settings": {"quota": {"active_time_seconds": 1}}}})
    exceeded = receiver.wait_for("quota.exceeded")
    assert exceeded["endpoint_id"] == branch.endpoint_id and "active_time_seconds" in exceeded["message"]


@pytest.mark.long
def test_a_merge_request_is_announced_without_its_rows(api, receive):
    target = api.project()
    target.sql("CREATE TABLE t (id int PRIMARY KEY, x text)")
    source = target.child()
    source.sql("INSERT INTO t VALUES (1, 'confidential')")
    receiver = receive(target)
    request = api("POST", target.project + "/merge_requests", {"source_branch_id": source.id, "title": "Add a row"})["merge_request"]
    revision = receiver.wait_for("merge_request.ready")["merge_request"]["revision"]
    for action in ("approve", "merge"):
        api("POST", f"{target.project}/merge_requests/{request['id']}/{action}", {"revision": revision})
    merged = receiver.wait_for("merge_request.merged")["merge_request"]
    assert (merged["id"], merged["title"], merged["target_branch_name"]) == (request["id"], "Add a row", "main")
    assert [each["type"] for each in receiver.events()] == [f"merge_request.{each}" for each in ("opened", "ready", "approved", "merged")]
    assert "confidential" not in str(receiver.requests)


def test_events_survive_failures_and_restarts_and_a_hung_receiver_delays_nobody(api, main, receive):
    cluster, hung, failing, healthy = api.cluster, receive(main), receive(main), receive(main)
    hung.may_respond.clear()
    failing.status = 307  # A redirect is not followed.
    main.child(endpoint=False, name="first")
    hung.wait_for("branch.created")
    api("POST", healthy.path + "/test")
    healthy.wait_for("webhook.test")
    assert deliveries(api, hung)[0]["attempts"] == 0
    attempt = newest_delivery(api, failing, lambda each: each["attempts"])
    assert (attempt["status"], attempt["response_status"]) == ("pending", 307) and attempt["next_attempt_at"] > attempt["last_attempt_at"]

    cluster.kill("control")
    cluster.helium("timeline", "branch", "--tenant-id", main.project_id, "--branch-name", "while-stopped")
    failing.status = 200
    hung.may_respond.set()
    cluster.start_daemon("control")
    for receiver in (hung, failing):
        wait_until(lambda: [each["status"] for each in deliveries(api, receiver)] == ["delivered"] * 2, 90, "both deliveries")
        assert {each["data"]["branch"]["name"] for each in receiver.events()} == {"first", "while-stopped"}
        assert len(receiver.requests) > 2 and {headers["path"] for _, headers in receiver.requests} == {"/hook?token=url-secret"}
        assert {headers["webhook-id"] for _, headers in receiver.requests} == {each["id"] for each in deliveries(api, receiver)}

    failing.status = 500
    api("POST", failing.path + "/test")
    newest_delivery(api, failing, lambda each: each["response_status"] == 500 if each["attempts"] else False)
    cluster.kill("control")
    cluster.state_sql("UPDATE documents SET body = json_set(body, '$.created_at', 1) WHERE kind = 'pending_delivery'")
    cluster.start_daemon("control")
    wait_until(lambda: deliveries(api, failing)[-1]["status"] == "failed", 90, "the delivery to be given up")
    api("DELETE", failing.path)
    assert cluster.state_sql("SELECT kind FROM documents WHERE body LIKE ? AND kind <> 'audit'", f"%{failing.id}%") == []


@pytest.mark.long
def test_the_queue_and_the_list_of_a_webhook_are_bounded(api, main, receive):
    receiver = receive(main)
    receiver.status = 503
    ids = [api("POST", receiver.path + "/test")["delivery"]["id"] for _ in range(1105)]
    stored = api.cluster.state_sql("SELECT kind, id, body ->> 'error' FROM documents WHERE labels LIKE ? ORDER BY number", f"%{receiver.id}%")
    assert [id for kind, id, _ in stored if kind == "pending_delivery"] == ids[105:]
    assert [(id, "full" in error) for kind, id, error in stored if kind == "finished_delivery"] == [(id, True) for id in ids[5:105]]


def test_only_admins_manage_webhooks_and_only_for_allowed_addresses(api, main, receive):
    receiver, webhooks = receive(main), main.project + "/webhooks"
    for key in (api.cluster.key("project", "--project", main.project_id), api.cluster.key("reader", "--read-only")):
        key.expect_error(403, "GET", webhooks)
    api.expect_error(404, "GET", receiver.path.replace(main.project_id, api.project().project_id))
    for fields in ({"events": ["branch.nothing"]}, {"events": ["*"]}, {"event": []}, {"url": "ftp://example.com"}, {"description": "\x1b"},
                   {"url": "https://user@example.com/"}, {"url": "https://example.com/a\r\nb"}, {"url": "https://example.com/" + "a" * 9000}):
        api.expect_error(400, "PATCH", receiver.path, {"webhook": fields})

    # The address is checked at each delivery, also if a name resolves to it.
    api("PATCH", receiver.path, {"webhook": {"url": receiver.url.replace("127.0.0.1", "localhost")}})
    api.cluster.configure(webhook_networks=[], jwks_networks=["127.0.0.1"])
    api("POST", receiver.path + "/test")
    assert "public address" in newest_delivery(api, receiver, lambda each: each["attempts"])["error"] and not receiver.requests
    for url in (receiver.url, "http://example.com/", "https://169.254.169.254/", "https://[::1]/", "https://a.localhost/"):
        api.expect_error(400, "POST", webhooks, {"webhook": {"url": url}})
    unused = {"webhook": {"url": "https://example.invalid", "enabled": False}}
    added = [api("POST", webhooks, unused)["webhook"]["id"] for _ in range(9)]
    assert "limit" in api.expect_error(422, "POST", webhooks, unused)
    openapi.validate("GET", webhooks, 200, api("GET", webhooks), closed=True)
    for id in added:
        api("DELETE", f"{webhooks}/{id}")


@pytest.mark.long
def test_the_commands(api, main, receive):
    def webhook(*arguments):
        return api.cluster.helium("webhook", *arguments, "--project", main.project_id)

    receiver = receive(main, enabled=False)
    created = json.loads(webhook("create", "--event", "branch.*", "--event", "quota.exceeded", receiver.url, "--json"))
    id = created["webhook"]["id"]
    assert "status 204" in webhook("test", id) and "branch.*,quota.exceeded" in webhook("list")
    assert verify_webhooks((webhook("rotate-secret", id).split()[-1], *receiver.requests[0]), (created["secret"], *receiver.requests[0])) == [False, True]
    receiver.status = 500
    assert "status 500" in api.cluster.expect_error("webhook", "test", id, "--project", main.project_id)
    assert [line.split()[3] for line in webhook("deliveries", id).splitlines()[1:]] == ["pending", "delivered"]
    changed = json.loads(webhook("set", id, "--all-events", "--disable", "--description", "chat", "--json"))
    assert (changed["events"], changed["enabled"], changed["description"], changed["url"]) == ([], False, "chat", receiver.url)
    webhook("delete", id)
    assert id not in webhook("list")
