"""Goal: allowed_ips covers the routes that return rows, and whatever came from a key or a role ends with it.
Method: the API and the console, on one project with a protected branch.
"""

import psycopg
import pytest

from harness.cluster import wait_until
from harness.console import Console, operator_console
from harness.control_plane import Api, Branch

pytestmark = pytest.mark.own_cluster

ORG = "/organizations/org-helium-local-00000000"


@pytest.fixture(scope="module")
def review(api, main):
    """A branch, and the path of its merge request into the protected branch `main`. The request is ready."""
    dev = main.child()
    dev.sql("INSERT INTO t VALUES (2)")
    api("PATCH", main.path, {"branch": {"protected": True}})
    path = f"{main.project}/merge_requests/" + api("POST", main.project + "/merge_requests", {"source_branch_id": dev.id})["merge_request"]["id"]
    wait_until(lambda: api("GET", path + "?wait=5")["merge_request"]["status"] == "ready", 240, "the rehearsal")
    return dev, path


def create_key(creator, path="/api_keys", **options):
    created = creator("POST", path, {"key_name": "derived"} | options)
    key = Api(creator.cluster, created["key"])
    key.id = created["id"]
    return key


def test_other_addresses_get_no_rows(api, main, review):
    (dev, request), other = review, api.project()
    diff = f"{main.project}/diffs/" + api("GET", request)["merge_request"]["diff_id"]
    expression = {"database_name": "neondb", "schema_name": "public", "table_name": "t", "column_name": "x", "kind": "expression",
                  "masking_function": "1 / x"}
    requests = [("GET", request, None), ("GET", request + "/conflicts", None), ("POST", request + "/update", {}),
                ("POST", main.project + "/merge_requests", {"source_branch_id": dev.id}),
                ("POST", main.project + "/diffs", {"from": {"branch_id": main.id}, "to": {"branch_id": dev.id}}),
                ("POST", main.project + "/row_histories", {"branch_id": main.id, "table": "t", "key": {"x": "1"}}),
                ("GET", main.endpoint + "/sessions", None), ("GET", main.endpoint + "/slow_queries", None),
                ("POST", main.path + "/logs/query", {}),
                ("POST", main.project + "/branch_anonymized", {"masking_rules": [expression]}),
                ("POST", other.project + "/branch_copies", {"source_project_id": main.project_id, "kind": "anonymized"})]

    def allow(addresses, only_protected=False):
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": addresses, "protected_branches_only": only_protected}}}})

    for only_protected in (True, False):
        allow(["10.0.0.0/8"], only_protected)
        for each in requests:
            assert "allowed addresses" in api.expect_error(403, *each)
        assert api.send("GET", diff)[0] == api.send("GET", dev.endpoint + "/sessions")[0] == (200 if only_protected else 403)
    api.cluster.helium("merge-request", "show", request.rpartition("/")[2], "--project", main.project_id)
    allow(["127.0.0.1"])
    api("GET", request)
    api("GET", diff)


def test_what_came_from_a_key_or_a_role_ends_with_it(api, main, review):
    request, operator = review[1], operator_console(api.cluster)

    def grant_with(source):
        """Returns a function that tells which of the grants still hold."""
        child = create_key(source, ORG + "/api_keys")
        grandchild = create_key(child)
        link = grandchild("POST", ORG + "/invitations", {"invitations": [{"email": "x@example.com", "role": "admin"}]})["invitations"][0]["link"]
        source("POST", request + "/approve", {"revision": 1})
        return lambda: [child.send("GET", "/projects")[0] == 200, grandchild.send("GET", "/projects")[0] == 200,
                        Console(api.cluster).send("POST", "/console/invitation", {"token": link.split("#token=")[1]})[0] == 200,
                        api("GET", request)["merge_request"]["approval"]["approved"]]

    key, admin = create_key(api), operator.invite("admin@example.com", "admin")
    for source, take_away in ((key, lambda: api("DELETE", f"/api_keys/{key.id}")),
                              (admin, lambda: operator("PATCH", f"{ORG}/members/{admin.user['id']}", {"role": "member"}))):
        holding = grant_with(source)
        assert holding() == [True] * 4
        take_away()
        assert holding() == [False] * 4
        assert "no admin has approved" in api.expect_error(403, "POST", request + "/merge", {"revision": 1})
    assert [each["name"] for each in api("GET", "/api_keys")] == ["tests"]

    agent = create_key(api, project_id=main.project_id, branches_of=main.id)
    work, kept = (Branch(api, agent("POST", main.project + "/branches", main.branch_request(endpoint))) for endpoint in (True, False))
    api("PATCH", kept.path, {"branch": {"expires_at": None}})
    with work.connect() as session:
        api.cluster.helium("api-key", "revoke", str(agent.id))
        wait_until(lambda: api.send("GET", work.path)[0] == 404, 120, "the expiry of the key's branch")
        with pytest.raises(psycopg.OperationalError):
            session.execute("SELECT pg_sleep(120)")
    kept.get()


def test_webhooks_and_jwks_end_with_the_access_of_their_creator(api):
    project, operator = api.project(), operator_console(api.cluster)
    api.cluster.configure(jwks_networks=["127.0.0.1"], webhook_networks=["127.0.0.1"])
    url = "http://127.0.0.1:1/"

    def add_with(source):
        hook = project.project + "/webhooks/" + source("POST", project.project + "/webhooks", {"webhook": {"url": url}})["webhook"]["id"]
        return hook, source("POST", project.project + "/jwks", {"jwks_url": url, "provider_name": "x"})["jwks"]["id"]

    def holding(hook, jwks):
        entry = next(each for each in api("GET", project.project + "/jwks")["jwks"] if each["id"] == jwks)
        return [api("GET", hook)["webhook"]["enabled"], "role_names" in entry]

    def issuers():
        return (api.cluster.repo / f"run/routes/{project.endpoint_id}.json").read_text().count('"anonymous"]')

    key, admin = create_key(api), operator.invite("leaver@example.com", "admin")
    kept, of_key, of_admin = add_with(api), add_with(key), add_with(admin)
    assert issuers() == 3
    api("DELETE", f"/api_keys/{key.id}")
    operator("PATCH", f"{ORG}/members/{admin.user['id']}", {"role": "member"})  # A member may still add this JWKS.
    wait_until(lambda: holding(*of_key) == [False, False] and holding(*of_admin) == [False, True], what="the end of the grants")
    api("PATCH", of_key[0], {"webhook": {"enabled": True}})
    operator("PATCH", f"{ORG}/members/{admin.user['id']}", {"role": "viewer"})
    wait_until(lambda: issuers() == 1, what="the route without the two JWKS")
    assert (holding(*kept), holding(*of_key), holding(*of_admin)) == ([True, True], [True, False], [False, False])
    assert "disable jwks" in str(api("GET", f"/audit_log?project_id={project.project_id}"))
