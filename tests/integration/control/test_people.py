"""Tests users, roles, personal keys, single sign-on and the audit log, through the console's address."""

import http.client
import http.cookies
import json
import os
import re
import socket
import subprocess
import urllib.parse

import pytest

from harness import openapi
from harness.cluster import BIN, ROOT, wait_until
from harness.console import PASSWORD, Console, link_secret, operator_console
from harness.control_plane import Api
from harness.proxy_support import Refused

pytestmark = pytest.mark.own_cluster

ORG_ID = "org-helium-local-00000000"
ORG = f"/organizations/{ORG_ID}"
ROLES = ["viewer", "member", "admin", "operator"]

# The routes whose lowest role is not the usual one, which is viewer for GET and member for all other methods.
LOWEST_ROLE = {
    "viewer": r"(POST|DELETE) /api_keys.*|POST /console/sign_out|(PATCH|POST) /users/me.*",
    "member": r"GET .*/(reveal_password|connection_uri|schema|masking_rules|masking_columns|sessions|slow_queries|saved_queries.*)"
              r"|GET .*/(compare_schema|diffs/.*|row_histories/.*|merge_requests/.*|merge_rules)",
    "admin": r".*/webhooks.*|.*/approve|PUT .*/merge_rules|(PATCH|DELETE) .*/source|.*/source/cutover"
             r"|(PATCH|DELETE) /projects/{project_id}|POST /projects/{project_id}/recover|.*/logs/(query|.*/values)|.*/enable"
             r"|.* /projects/{project_id}/(members.*|audit_log)"
             r"|PATCH /organizations/{org_id}|.* /organizations/{org_id}/(members/.*|invitations.*|audit_log|api_keys.*)",
    "operator": r".* /(cluster|sso|audit_log|organizations|users|users/{user_id})|DELETE /organizations/{org_id}|.*/editor_role|DELETE /sources/.*"
                r"|.*/split",
}


@pytest.fixture(scope="module")
def team(api):
    """The consoles of one user for each role."""
    operator = operator_console(api.cluster)
    return {role: operator.invite(f"{role}@example.com", role) for role in ROLES[:3]} | {"operator": operator}


def audit_log(console, path="/audit_log", **query):
    entries, cursor = [], ""
    while cursor is not None:
        page = console("GET", f"{path}?" + urllib.parse.urlencode(query | {"limit": 40, "cursor": cursor}))
        entries, cursor = entries + page["entries"], page["pagination"].get("cursor")
    assert [each["id"] for each in entries] == sorted({each["id"] for each in entries}, reverse=True)
    return entries


def test_a_link_signs_in_once_and_a_session_needs_both_its_secrets(api):
    secret = link_secret(api.cluster)
    console = Console(api.cluster).sign_in(link=secret)
    assert console.user["is_operator"] and console("GET", "/projects")
    assert "already used" in Console(api.cluster).expect_error(401, "POST", "/console/sign_in", {"link": secret})
    (cookie,) = console.cookies.values()
    assert cookie["httponly"] and cookie["samesite"] == "Strict"
    console.expect_error(401, "GET", "/projects", headers={"X-Helium-Token": ""})
    console.expect_error(401, "GET", "/projects", headers={"Cookie": ""})
    session = {"X-Helium-Token": console.token, "Cookie": f"{cookie.key}={cookie.value}"}
    Api(api.cluster, "").expect_error(401, "GET", "/projects", headers=session)  # the API's own port takes only keys
    assert console.fetch("GET", "/api/v2/projects", headers={"Origin": "http://localhost:1"})[0].status == 403
    stored = b"".join(file.read_bytes() for file in api.cluster.repo.glob("control.*"))
    assert not [each for each in (secret, console.token, cookie.value) if each.encode() in stored]
    assert console.send("POST", "/console/sign_out")[0] == 204
    console.expect_error(401, "GET", "/projects", headers=session)


def test_the_admin_socket_is_private_and_responds_as_recorded(api):
    run = os.open(api.cluster.repo / "run", os.O_PATH)  # the full path may be too long for a socket address
    try:
        assert os.stat("admin.sock", dir_fd=run).st_mode & 0o777 == 0o600
        for exchange in json.loads((ROOT / "tests/compat/admin_socket_v1.json").read_text()):
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(f"/proc/self/fd/{run}/admin.sock")
                connection.sendall(exchange["request"].encode())
                response = http.client.HTTPResponse(connection)
                response.begin()
                body = json.loads(response.read())
            body.pop("request_id", None)
            assert (response.status, body) == (exchange["status"], exchange["response"])
    finally:
        os.close(run)


def all_requests(main, deleted):
    """Yields each route that needs a user, a request for it, and its lowest role. Objects that a request could change do not
    exist, or are deleted already."""
    for template, methods in openapi.description()["paths"].items():
        for method in (each.upper() for each in methods if each != "parameters"):
            route = f"{method} {template}"
            if methods[method.lower()].get("security") == [] or route == "POST /console/sign_out":
                continue
            project = deleted if route == "DELETE /projects/{project_id}" else main
            path = re.sub("{.*?}", "missing", template.replace("{project_id}", project.project_id).replace("{org_id}", ORG_ID))
            body = {"POST /projects": {"project": {"pg_version": 1}},
                    "POST /projects/{project_id}/branch_anonymized": {"masking_rules": 1}}.get(route)
            lowest = next((role for role, routes in LOWEST_ROLE.items() if re.fullmatch(routes, route)),
                          "viewer" if method == "GET" else "member")
            yield route, (method, path, body), lowest


def test_every_route_needs_its_role(api, main, team):
    """Sends each route as each role."""
    deleted = api.project()
    api("DELETE", deleted.project)
    other = team["operator"]("POST", "/organizations", {"name": "Other"})["id"]
    outsider = team["operator"].invite("outsider@example.com", "admin", other)
    for route, request, lowest in all_requests(main, deleted):
        refused = [role for role in ROLES if team[role].send(*request)[0] in (401, 403)]
        assert refused == ROLES[:ROLES.index(lowest)], route
        assert Console(api.cluster).send(*request)[0] == 401, route
        if "{project_id}" in route or "{org_id}" in route:
            assert outsider.send(*request)[0] == (403 if lowest == "operator" else 404), route
    assert outsider("GET", "/projects")["projects"] == []
    theirs = outsider.project()
    assert theirs.response["project"]["org_id"] == other
    team["admin"].expect_error(404, "GET", theirs.project)
    team["admin"].expect_error(404, "POST", "/projects", {"project": {"org_id": other}})
    assert theirs.project_id not in json.dumps(audit_log(team["admin"], ORG + "/audit_log"))
    assert "still has projects" in team["operator"].expect_error(422, "DELETE", f"/organizations/{other}")
    key = Api(api.cluster, outsider("POST", f"/organizations/{other}/api_keys", {"key_name": "theirs"})["key"])
    assert [each["id"] for each in key("GET", "/projects")["projects"]] == [theirs.project_id]
    assert [each["name"] for each in key("GET", "/api_keys")] == ["theirs"]
    key.expect_error(403, "GET", "/cluster")
    api.cluster.helium("org", "move-project", theirs.project_id, "Helium")
    assert team["admin"]("GET", theirs.project)
    key.expect_error(404, "GET", theirs.project)


def test_every_route_follows_the_role_in_the_project(api, team):
    """Sends each route as a guest with each project role, and as a member from whom the project is hidden."""
    hidden, deleted = (api.project(name="hidden-name", settings={"max_inherited_role": "none"}) for _ in range(2))
    api("DELETE", deleted.project)
    guest, member = team["admin"].invite("contractor@example.com", "guest"), team["member"]
    requests = list(all_requests(hidden, deleted))
    open_to_guests = r".* /(api_keys|users/me|consumption_history).*|GET /(auth|regions|console/me|projects(/shared)?|organizations/{org_id}(/usage)?)"
    api("PATCH", f"{hidden.project}/members/{team['viewer'].user['id']}", {"project_role": "viewer"})
    for role in (*ROLES[:3], "none"):
        for project in (hidden, deleted):
            api("PATCH", f"{project.project}/members/{guest.user['id']}", {"project_role": role})
        for route, request, lowest in requests:
            status = guest.send(*request)[0]
            if "{project_id}" not in route:
                assert (status == 403) != bool(re.fullmatch(open_to_guests, route)), (role, route)
            elif role == "none":
                assert status == (403 if lowest == "operator" else 404), route
            else:
                assert (status == 403) == (ROLES.index(role) < ROLES.index(lowest)), (role, route)
        assert guest.send("GET", hidden.project)[0] == (404 if role == "none" else 200)

    def names_project(console, method, path, body):
        texts = [json.dumps(console.send(method, f"{path}?limit=100&recoverable={each}", body)) for each in ("true", "false")]
        return bool(re.search(f"hidden-name|{hidden.project_id}|{deleted.project_id}|{hidden.id}", "".join(texts)))

    assert names_project(team["admin"], "GET", ORG + "/usage", None)
    for route, (method, path, body), lowest in requests:
        if "{project_id}" in route:  # The response is that for a project that does not exist.
            status, unknown = 403 if lowest == "operator" else 404, re.sub("[0-9a-f]{32}", "1" * 32, path)
            real = path.replace("branches/missing", "branches/" + hidden.id).replace("endpoints/missing", "endpoints/" + hidden.endpoint_id)
            assert member.expect_error(status, method, real, body) == member.expect_error(status, method, unknown, body), route
        else:
            assert not any(names_project(each, method, path, body) for each in (member, guest)), route


def test_a_member_only_reads_a_protected_branch(api, team):
    member, admin = team["member"], team["admin"]
    branch = member.project()
    assert "password" not in json.dumps(branch.response["roles"]).replace('"password"}', "").replace('"password",', "")
    assert not branch.response["connection_uris"]
    assert member.sql(branch.path, "CREATE TABLE t AS SELECT 7 AS x; SELECT x FROM t") == "7"
    sessions = [each.open_sql(each.ticket(branch.path)) for each in (member, admin)]
    admin("PATCH", branch.path, {"branch": {"protected": True}})
    assert [each("GET", branch.path + "/sql_access")["access"] for each in (team["viewer"], member, admin)] == [
        "none", "read_only", "read_write"]
    assert member.sql(branch.path, "SELECT x FROM t", endpoint_id=branch.endpoint_id) == "7"
    with pytest.raises(Refused, match="recovery"):
        member.sql(branch.path, "SET transaction_read_only = off; DELETE FROM t RETURNING x")
    # If the client names an endpoint, the proxy takes the ticket for an ordinary password.
    for options in (f"endpoint={branch.endpoint_id}", f"project={branch.endpoint_id} \\"):
        with pytest.raises(Refused, match="password authentication failed"):
            member.open_sql(member.ticket(branch.path), options=options)
    with pytest.raises(Refused, match="28000.* is protected"):
        sessions[0].value()
    assert sessions[1].query("SELECT x FROM t").value() == "7"
    for request in (("GET", branch.path + "/roles/neondb_owner/reveal_password"), ("GET", branch.endpoint + "/sessions"),
                    ("GET", branch.endpoint + "/slow_queries"), ("PATCH", branch.path, {"branch": {"protected": False}}),
                    ("POST", branch.path + "/roles/neondb_owner/reset_password?show_password=true")):
        assert "a member cannot" in member.expect_error(403, *request)
    assert admin.sql(branch.path, "UPDATE t SET x = 8 RETURNING x") == "8"
    admin("PATCH", branch.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
    member.expect_error(403, "POST", branch.path + "/sql_tickets", {"role_name": "neondb_owner", "database_name": "neondb"})


def test_an_empty_id_in_the_path_skips_no_check(api, team):
    key = team["admin"]("POST", ORG + "/api_keys", {"key_name": "of the organization"})["key"]
    for method, path in [("GET", "api_keys"), ("DELETE", "api_keys/1"), ("POST", "api_keys"), ("PATCH", ""), ("GET", "audit_log")]:
        connection = http.client.HTTPConnection("127.0.0.1", api.cluster.api_port, timeout=60)
        connection.request(method, "/api/v2/organizations//" + path, json.dumps({"key_name": "x", "name": "x"}),
                           {"Authorization": "Bearer " + key, "Content-Type": "application/json"})
        assert connection.getresponse().status == 404, (method, path)
        connection.close()


def test_a_personal_key_follows_its_user(api, main, team):
    admin = team["admin"]
    user = admin.invite("keys@example.com", "member")
    made = user("POST", "/api_keys", {"key_name": "laptop"})
    key, reveal = Api(api.cluster, made["key"]), main.path + "/roles/neondb_owner/reveal_password"
    assert key("GET", reveal)["password"] == main.password
    derived = Api(api.cluster, key("POST", "/api_keys", {"key_name": "derived"})["key"])
    assert {each["name"] for each in user("GET", "/api_keys")} == {"laptop", "derived"}
    team["viewer"].expect_error(404, "DELETE", f"/api_keys/{made['id']}")
    member = f"{ORG}/members/{user.user['id']}"
    creation = ("POST", "/projects", {"project": {}}, {"Idempotency-Key": "once"})
    assert key(*creation)["connection_uris"]
    # A ticket cannot open a pooled session, which the proxy would not end.
    with pytest.raises(Refused, match="password authentication failed"):
        user.open_sql(user.ticket(main.path), options=f"endpoint={main.endpoint_id}-pooler")
    # The first session is idle, and the second one uses the key and is running a statement.
    login = {"role_name": "neondb_owner", "database_name": "neondb"}
    idle = user.open_sql(user.ticket(main.path))
    busy = user.open_sql(key("POST", main.path + "/sql_tickets", login), application_name="busy").query("SELECT pg_sleep(3600)")
    unused = user.ticket(main.path)
    admin("PATCH", member, {"role": "viewer"})
    with pytest.raises(Refused, match="could not redeem"):
        user.open_sql(unused)
    for each in (user, key, derived):
        each.expect_error(403, "GET", reveal)
    key.expect_error(403, *creation)  # the repeated response would contain the current password
    with pytest.raises(Refused, match="28000.* you have the role viewer"):
        idle.value()
    with pytest.raises(Refused):
        busy.value()
    wait_until(lambda: main.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'busy'") == 0, 180)
    admin("DELETE", member)
    key.expect_error(404, "GET", main.project)
    api.cluster.helium("user", "set-role", "keys@example.com", "admin")
    session = user.open_sql(user.ticket(main.path))
    api.cluster.helium("user", "remove", "keys@example.com")
    with pytest.raises(Refused, match="28000.* has ended"):
        session.value()
    for each in (user, key, derived):
        each.expect_error(401, "GET", "/projects")
    assert "last admin" in admin.expect_error(422, "DELETE", f"{ORG}/members/{admin.user['id']}")
    expiring = api.cluster.key("expiring", "--expires-in", "1h")
    expiring.expect_error(403, "POST", ORG + "/invitations", {"invitations": [{"email": "a@example.com", "role": "admin"}]})


def test_invitations_passwords_and_the_recovery_of_an_account(api, team):
    cluster, email = api.cluster, "lost@example.com"
    token = cluster.helium("user", "invite", "Lost@Example.com", "--role", "admin").split("#token=")[1].strip()
    Console(cluster).expect_error(400, "POST", "/console/invitation/accept", {"token": token, "password": "short"})
    first = Console(cluster).sign_in("/console/invitation/accept", token=token, password=PASSWORD)
    Console(cluster).expect_error(401, "POST", "/console/invitation", {"token": token})

    def invite(address):
        response = first("POST", ORG + "/invitations", {"invitations": [{"email": address, "role": "admin"}]})
        return response["invitations"][0]["link"].split("#token=")[1]

    # An invitation does not open an existing account, and ends with the rights of its sender.
    Console(cluster).expect_error(401, "POST", "/console/invitation/accept", {"token": invite("viewer@example.com"), "password": "x" * 12})
    pending = invite("friend@example.com")
    cluster.helium("user", "set-role", email, "member")
    Console(cluster).expect_error(401, "POST", "/console/invitation", {"token": pending})

    first.expect_error(403, "PATCH", "/users/me", {"password": "another password", "current_password": "wrong"})
    recovered = Console(cluster).sign_in(link=link_secret(cluster, "--user", email))
    recovered("PATCH", "/users/me", {"password": "another password"})
    first.expect_error(401, "GET", "/console/me")
    assert Console(cluster).sign_in(email=email, password="another password").user["organizations"][0]["role"] == "member"
    guess = {"email": email, "password": PASSWORD}
    assert [Console(cluster, f"127.0.0.{2 + i}").send("POST", "/console/sign_in", guess)[0] for i in range(10)] == [401] * 10
    assert Console(cluster).sign_in(email=email, password="another password")  # Wrong passwords lock nobody out.


def test_the_audit_log_has_every_kind_of_event_and_reaches_the_object_store(api, main, team):
    member = team["admin"].invite("audited@example.com", "member")  # Other tests use up the refusals that are recorded for their member.
    child = member("POST", main.project + "/branches", main.branch_request(False, name="audited"))["branch"]["id"]
    member("GET", main.path + "/roles/neondb_owner/reveal_password")
    ticket = member.ticket(main.path)["ticket"]
    member.expect_error(403, "DELETE", main.project)
    entries = audit_log(team["admin"], ORG + "/audit_log", project_id=main.project_id)[:4]
    assert [(each["kind"], each["actor"]["name"], each["address"]) for each in entries] == [
        (kind, "audited@example.com", "127.0.0.1") for kind in ("refusal", "sql_ticket", "password_reveal", "change")]
    assert (entries[3]["action"], entries[3]["details"]["branch"]) == ("POST projects/:project/branches", child)
    assert "viewer@example.com" in [each["actor"]["name"] for each in audit_log(team["admin"], ORG + "/audit_log", kind="sign_in")]

    def unknown_refusals():
        return [each for each in audit_log(team["operator"], kind="refusal") if not each["actor"]["name"]]

    before = len(unknown_refusals())
    for path in [f"/{each}/chosen-text" for each in ("api_keys", "users", "organizations")] * 15:
        Console(api.cluster).expect_error(401, "DELETE", path)
    assert len(unknown_refusals()) - before < 45  # at most 10 in each minute that the loop touches
    key = api.cluster.key("reader", "--read-only")
    key.expect_error(403, "DELETE", f"/api_keys/{key.key}")

    everything = audit_log(team["operator"])
    api.cluster.helium("control", "stop")
    api.cluster.helium("control", "start")  # it uploads at its start, and then every minute

    def uploaded():
        return "".join(file.read_text() for file in (api.cluster.repo / "object_store" / "audit").glob("*/[0-9]*.jsonl"))

    wait_until(lambda: {each["id"] for each in everything} <= {json.loads(line)["id"] for line in uploaded().splitlines()}, 180)
    assert not [secret for secret in (main.password, PASSWORD, ticket, member.token, key.key, "chosen-text") if secret in uploaded()]


def visit_provider(url, subject):
    """Follows the provider's redirects as a browser does. Returns the parameters with which it returns to the console."""
    cookies = http.cookies.SimpleCookie(f"subject={subject}")
    while "/sign-in/sso?" not in url:
        parts = urllib.parse.urlsplit(url)
        connection = http.client.HTTPConnection(parts.netloc, timeout=180)
        header = "; ".join(f"{name}={each.value}" for name, each in cookies.items())
        connection.request("GET", f"{parts.path}?{parts.query}", headers={"Cookie": header})
        response = connection.getresponse()
        assert response.status == 303, response.read()
        for header in response.headers.get_all("Set-Cookie", []):
            cookies.load(header.split(";")[0])
        url = urllib.parse.urljoin(url, response.getheader("Location"))
        connection.close()
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


@pytest.fixture
def provider(api, tmp_path):
    """Runs oidc-provider. Yields its issuer, and the file with its accounts."""
    modules = subprocess.check_output([ROOT / "scripts" / "npm_packages", "tests/identity_provider"], text=True).strip()
    redirect_uri = re.search(r"Redirect URI: (\S+)", api.cluster.helium("sso", "show"))[1]
    with subprocess.Popen(["node", ROOT / "tests/identity_provider/provider.mjs", modules, redirect_uri, tmp_path / "accounts"],
                          stdout=subprocess.PIPE, text=True) as process:
        try:
            yield next(line for line in process.stdout if line.startswith("issuer ")).split()[1], tmp_path / "accounts"
        finally:
            process.kill()


def check_keys_need_a_recent_sign_in(cluster, sign_in):
    admin = sign_in()
    cluster.helium("user", "set-role", admin.user["id"], "admin")
    keys = [Api(cluster, admin("POST", scope + "/api_keys", {"key_name": "of an absent admin"})["key"]) for scope in ("", ORG)]
    keys.append(Api(cluster, keys[1]("POST", ORG + "/api_keys", {"key_name": "derived"})["key"]))
    for further_days, status, has_finding in (22, 200, False), (7, 200, True), (2, 401, True):
        cluster.state_sql("UPDATE documents SET body = json_set(body, '$.signed_in_at', (body ->> 'signed_in_at') - ?) "
                          "WHERE kind = 'user' AND id = ?", further_days * 86400_000, admin.user["id"])
        assert [each.send("GET", "/projects")[0] for each in keys] == 3 * [status]
        assert ("key_creator_inactive" in cluster.run("doctor", "--json", check=False).stdout) == has_finding
    sign_in()
    assert [each.send("GET", "/projects")[0] for each in keys] == 3 * [200]
    cluster.helium("user", "set-role", admin.user["id"], "viewer")


def check_required_single_sign_on(api, main, team, sso_user, sso_key):
    """Leaves single sign-on required, and an open invitation for late@example.com."""
    cluster, operator, admin = api.cluster, team["operator"], team["operator"].invite("local@example.com", "admin")
    personal, shared = (Api(cluster, admin("POST", path, {"key_name": "deploy"})["key"]) for path in ("/api_keys", ORG + "/api_keys"))
    token = cluster.helium("user", "invite", "late@example.com", "--role", "guest").split("#token=")[1].strip()
    link = link_secret(cluster, "--user", "local@example.com")
    without_provider = Console(cluster).sign_in(link=link_secret(cluster, "--user", sso_user.user["id"]))
    login = {"role_name": "neondb_owner", "database_name": "neondb"}
    sessions = [admin.open_sql(each("POST", main.path + "/sql_tickets", login)) for each in (admin, personal)]
    for number, sender in enumerate((admin, shared)):
        invitation = ("POST", ORG + "/invitations", {"invitations": [{"email": f"accomplice{number}@example.com", "role": "admin"}]})
        sender(*invitation)
    cluster.helium("user", "set-operator", "local@example.com")
    assert "lock your own account out" in admin.expect_error(422, "PATCH", "/sso", {"required": True})

    assert re.search(r"local@example.com.*no longer work.\n.*'deploy'", cluster.helium("sso", "require"))
    for each in (admin, personal, without_provider):
        each.expect_error(401, "GET", "/projects")
    for each in (sso_user, sso_key, shared, api, operator, operator_console(cluster)):
        each("GET", main.project)
    assert "cannot manage people" in shared.expect_error(403, *invitation)
    assert "accomplice" not in json.dumps(operator("GET", ORG + "/invitations"))
    for session in sessions:
        with pytest.raises(Refused, match="28000.* has ended"):
            session.value()
    for path, body in (("sign_in", {"email": "local@example.com", "password": PASSWORD}), ("sign_in", {"email": "a@b", "password": "x"}),
                       ("invitation/accept", {"token": token, "password": PASSWORD})):
        assert "requires single sign-on" in Console(cluster).expect_error(401, "POST", "/console/" + path, body)
    Console(cluster).expect_error(401, "POST", "/console/sign_in", {"link": link})
    for user in (admin, sso_user):
        assert "requires single sign-on" in cluster.expect_error("console", "--user", user.user["id"])

    cluster.helium("sso", "require", "--off")
    personal("GET", main.project)
    admin.expect_error(401, "GET", "/projects")
    settings = operator("PATCH", "/sso", {"required": True})
    assert [each["details"]["required"] for each in operator("GET", "/audit_log?kind=change&limit=2")["entries"]] == ["true", "false"]
    operator.expect_error(400, "PUT", "/sso", settings | {"required": False})
    assert settings.pop("required") and operator("PUT", "/sso", settings)["required"]


def test_single_sign_on(api, main, team, provider):
    cluster, (issuer, accounts_file) = api.cluster, provider
    accounts = {"one": {"email": "admin@example.com", "email_verified": True, "name": "One", "groups": ["staff", "developers"]},
                "two": {"email": "guest@example.com", "email_verified": False, "groups": ["sales"]}}

    def begin(subject):
        accounts_file.write_text(json.dumps(accounts))
        console = Console(cluster)
        return console, visit_provider(console("POST", "/console/sso/start")["url"], subject)

    def sign_in(subject):
        console, callback = begin(subject)
        return console.sign_in("/console/sso/finish", **callback)

    def expect_refusal(status, subject):
        console, callback = begin(subject)
        console.expect_error(status, "POST", "/console/sso/finish", callback)

    assert "issuer is" in cluster.expect_error("sso", "set", "--issuer", issuer + "/", "--client-id", "helium")
    subprocess.run([BIN / "helium", "sso", "set", "--issuer", issuer, "--client-id", "helium", "--client-secret-stdin", "--map",
                    "developers=member", "--map", "staff=viewer@Helium"], input=b"client secret\n", cwd=cluster.dir,
                   env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)}, check=True)
    settings = team["operator"]("GET", "/sso")
    assert "client secret" not in json.dumps(settings) and team["operator"]("PUT", "/sso", settings) == settings

    one = sign_in("one")  # has the address of a user with a password, but is another user
    assert one.user["id"] != team["admin"].user["id"] and one.user["organizations"][0]["role"] == "member"
    key = Api(cluster, one("POST", "/api_keys", {"key_name": "sso"})["key"])
    team["admin"].expect_error(422, "DELETE", f"{ORG}/members/{one.user['id']}")
    accounts["one"] |= {"email": "unverified@example.com", "email_verified": False, "groups": ["staff"]}
    assert {"id": one.user["id"], "email": ""}.items() <= sign_in("one").user.items()
    key.expect_error(403, "GET", main.path + "/roles/neondb_owner/reveal_password")

    # A code works only in the browser that started the sign-in, even with that browser's own state.
    (victim, own), (_, foreign) = begin("one"), begin("one")
    for callback in (foreign, foreign | {"state": own["state"]}):
        victim.expect_error(401, "POST", "/console/sso/finish", callback)

    expect_refusal(403, "two")
    team["admin"]("POST", ORG + "/invitations", {"invitations": [{"email": "guest@example.com", "role": "viewer"}]})
    expect_refusal(403, "two")
    accounts["two"]["email_verified"] = True
    assert sign_in("two").user["organizations"][0]["role"] == "viewer"
    del accounts["two"]["email_verified"]
    unverified = sign_in("two").user["id"]
    for command in (("user", "set-role"), ("project", "set-role", "--project", main.project_id)):
        assert "has not verified" in cluster.expect_error(*command, "guest@example.com", "viewer")
        cluster.helium(*command, unverified, "viewer")

    check_keys_need_a_recent_sign_in(cluster, lambda: sign_in("two"))
    check_required_single_sign_on(api, main, team, sign_in("one"), key)
    accounts["three"] = {"email": "late@example.com", "email_verified": True}
    assert sign_in("three").user["organizations"][0]["role"] == "guest"
    cluster.helium("sso", "disable")
    assert Console(cluster).sign_in(email="admin@example.com", password=PASSWORD)
    assert "not set up" in cluster.expect_error("sso", "require")
    one.expect_error(401, "GET", "/console/me")
    key.expect_error(404, "GET", main.project)
