"""Goal: the API serves its OpenAPI description, and that describes every field of every response.
Method: one request to each route. The harness's client checks types in all tests, and this test also rejects fields
that are not described.
"""

import datetime
import urllib.request

import jsonschema
import pytest
import yaml

from harness import openapi

# The routes under other tags concern users, their accounts and upgrades. The tests of those features send their
# requests, and check the responses in the same way.
TAGS = {"Projects", "Branches", "Endpoints", "Roles", "Databases", "Snapshots", "Operations", "Logs", "Usage", "API keys", "JWKS"}


def test_the_api_serves_its_description_without_a_key(api):
    with urllib.request.urlopen(f"http://127.0.0.1:{api.cluster.api_port}/api/v2/openapi.yaml") as response:
        served = yaml.load(response, yaml.CSafeLoader)
    assert served == yaml.load(openapi.FILE.read_text(), yaml.CSafeLoader) | {"servers": [{"url": "/api/v2"}]}


@pytest.mark.quick
def test_the_validation_rejects_what_is_not_described():
    openapi.validate("GET", "/projects/p/branches/count", 200, {"count": 1}, closed=True)
    for path, status, body in (("count", 200, {"count": "1"}), ("count", 200, {"count": 1, "other": 1}), ("count", 201, {}),
                               ("b/nothing", 200, {}), ("count", 404, {"message": 1})):
        with pytest.raises((AssertionError, jsonschema.ValidationError)):
            openapi.validate("GET", f"/projects/p/branches/{path}", status, body, closed=True)


def test_every_route_responds_as_described(api):
    requested, problems = set(), []

    def request(method, path, body=None):
        status, response = api.send(method, path, body)
        assert status < 300, (method, path, response)
        template = openapi.route_of(method, path)
        problems.extend(f"{method} {template}: {list(error.path)}: {error.message}"
                        for error in openapi.validator(method, template, status, True).iter_errors(response))
        requested.add((method, template))
        if method != "GET":
            api.finish(response)
        return response

    def in_hours(hours):
        return f"{datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=hours):%FT%TZ}"

    created = request("POST", "/projects", {"project": {"settings": {"quota": {"active_time_seconds": 10**6}}}})
    project, main_id = f"/projects/{created['project']['id']}", created["branch"]["id"]
    main, endpoint = f"{project}/branches/{main_id}", f"{project}/endpoints/{created['endpoints'][0]['id']}"
    request("PATCH", project, {"project": {"history_retention_seconds": 3600}})
    request("POST", f"{main}/roles", {"role": {"name": "r"}})
    request("POST", f"{main}/roles/r/reset_password")
    request("POST", f"{main}/databases", {"database": {"name": "d", "owner_name": "r"}})
    request("PATCH", f"{main}/databases/d", {"database": {"name": "e"}})
    request("PUT", f"{main}/backup_schedule", {"schedule": [{"frequency": "yearly", "retention_seconds": 3600}]})
    request("POST", f"{main}/logs/query", {})
    jwks = request("POST", f"{project}/jwks", {"jwks_url": "https://example.org/keys", "provider_name": "p"})["jwks"]["id"]
    for method in ("POST", "PATCH"):
        request(method, f"{main}/data-api/e", {"settings": {"db_max_rows": 10, "db_anon_role": "anonymous", "server_cors_allowed_origins": "*"}})
    snapshot = f"{project}/snapshots/{request('POST', f'{main}/snapshot')['snapshot']['id']}"
    request("PATCH", snapshot, {"snapshot": {"expires_at": in_hours(1)}})
    child_id = request("POST", f"{project}/branches", {"annotation_value": {"a": "b"}})["branch"]["id"]
    child = f"{project}/branches/{child_id}"
    request("POST", f"{child}/restore", {"source_branch_id": main_id})
    request("PATCH", child, {"branch": {"expires_at": in_hours(1)}})

    organization = api("GET", "/users/me/organizations")["organizations"][0]["id"]
    ids = {"project_id": created["project"]["id"], "branch_id": main_id, "endpoint_id": created["endpoints"][0]["id"],
           "operation_id": created["operations"][0]["id"], "org_id": organization, "role_name": "r", "database_name": "e",
           "field_name": "source", "db_name": "e", "from": in_hours(-1), "to": in_hours(1), "granularity": "hourly"}
    operations = [(method.upper(), template, operation) for template, methods in openapi.description()["paths"].items()
                  for method, operation in methods.items() if method != "parameters" and TAGS & set(operation["tags"])
                  and not template.endswith("/split")]  # shards/test_splits.py can keep a split running, and checks these.
    for method, template, operation in operations:
        if method == "GET":
            query = "&".join(f"{each['name']}={ids[each['name']]}" for each in operation.get("parameters", ()) if each.get("required"))
            request(method, f"{template.format(**ids)}?{query}")

    for keys in ("/api_keys", f"/organizations/{organization}/api_keys"):
        key = request("POST", keys, {"key_name": "k", "project_id": ids["project_id"], "expires_at": in_hours(1)})
        request("DELETE", f"{keys}/{key['id']}")
    for path in (f"{project}/jwks/{jwks}", f"{main}/data-api/e", f"{main}/databases/e", f"{main}/roles/r"):
        request("DELETE", path)
    request("PATCH", endpoint, {"endpoint": {"name": "n"}})
    for action in ("start", "restart", "suspend"):
        request("POST", f"{endpoint}/{action}")
    added = request("POST", f"{project}/endpoints", {"endpoint": {"branch_id": child_id, "type": "read_write"}})
    request("DELETE", f"{project}/endpoints/{added['endpoint']['id']}")
    request("DELETE", child)
    request("POST", f"{child}/recover")
    restored = request("POST", f"{snapshot}/restore", {"target_branch_id": child_id})["branch"]["id"]
    request("POST", f"{project}/branches/{restored}/finalize_restore")
    request("DELETE", snapshot)
    request("POST", f"{child}/set_as_default")
    request("DELETE", project)
    request("POST", f"{project}/recover")
    assert not problems, "\n".join(sorted(set(problems)))
    assert {(method, template) for method, template, _ in operations} - requested == set()
