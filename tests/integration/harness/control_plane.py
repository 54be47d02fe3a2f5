"""A cluster with helium_control, and a client that validates each API response against Neon's OpenAPI description
and our own (openapi.py)."""

import contextlib
import functools
import json
import pathlib
import re
import subprocess
import urllib.parse
from http.client import HTTPException

import psycopg
import pytest
import yaml

from harness import openapi
from harness.cluster import BIN, ROOT, Cluster, agent_http, cache_initdb_images, link_cached_initdb_images, pid_alive, wait_until


@functools.cache
def node_modules():
    """Returns the directory that contains Neon's own clients, and installs them if necessary."""
    command = [ROOT / "scripts" / "npm_packages", "tests/neon_clients"]
    return pathlib.Path(subprocess.check_output(command, text=True).strip())


@functools.cache
def openapi_spec():
    spec = yaml.load((node_modules() / "@neondatabase/api-client/public-v2-for-users.gen.yaml").read_text(), yaml.CSafeLoader)
    spec["components"]["schemas"]["PgVersion"]["maximum"] = 19  # the description is older than that version
    return spec


@functools.cache
def validator(method, template, status):
    responses = {str(code): each for code, each in openapi_spec()["paths"][template][method.lower()]["responses"].items()}
    response = responses["default" if status >= 400 else str(status)]
    if "$ref" in response:
        response = openapi_spec()["components"]["responses"][response["$ref"].split("/")[-1]]
    return openapi.make_validator(response["content"]["application/json"]["schema"], openapi_spec())


def validate_response(method, path, status, body):
    template = openapi.route_of(method, path, openapi_spec)
    is_newer_than_spec = "/logs/" in path  # newer than the description; Neon's CLI validates these responses itself
    is_own_route = path.endswith("/upgrade") or "/merge_" in path or re.match("/projects/[^/]+/(diffs|row_histories)", path)
    is_own_route = is_own_route or "/branch_copies" in path or path.endswith(("/masking_columns", "/refresh", "/split"))
    assert template or status >= 400 or is_newer_than_spec or is_own_route or openapi.is_for_console(method, path), \
        f"{method} {path} is not in the OpenAPI description"
    if template and status != 204:
        validator(method, template, status).validate(body)


def connect_when_ready(uri, **options):
    """The proxy of a node refuses connections until the node is back in its cluster. Any other error is raised at once."""
    def connect():
        try:
            return psycopg.connect(uri, **options)
        except psycopg.OperationalError as error:
            if "Connection refused" not in str(error):
                raise

    return wait_until(connect, 60, "a proxy that accepts connections")


class Api:
    def __init__(self, cluster, key):
        self.cluster, self.key = cluster, key

    def send(self, method, path, body=None, headers=None):
        """Sends a request. Returns the HTTP status and the JSON body."""
        connection = self.cluster.connect_to_api()
        try:
            connection.request(method, "/api/v2" + path, json.dumps(body) if isinstance(body, dict) else body,
                               {"Authorization": f"Bearer {self.key}"} | (headers or {}))
            response = connection.getresponse()
            status, content = response.status, json.loads(response.read() or "null")
        finally:
            connection.close()
        validate_response(method, path, status, content)
        openapi.validate(method, path, status, content)
        return status, content

    def __call__(self, method, path, body=None, headers=None, wait=True):
        """Sends a request that must succeed. With `wait`, returns after its operations have finished."""
        status, content = self.send(method, path, body, headers)
        assert status in (200, 201, 202) or (status == 204 and "hard_delete" in path), (method, path, status, content)
        if wait and content and method != "GET":
            self.finish(content)
        return content

    def expect_error(self, status, method, path, body=None, headers=None):
        response = self.send(method, path, body, headers)
        assert response[0] == status, (method, path, body, response)
        return response[1] and response[1]["message"]

    def operation(self, known):
        return self("GET", f"/projects/{known['project_id']}/operations/{known['id']}")["operation"]

    def finish(self, response, status="finished"):
        for each in response.get("operations", []):
            if each["status"] != status:
                wait_until(lambda: self.operation(each)["status"] != "running", 180, f"the end of {each}")
                assert self.operation(each)["status"] == status, self.operation(each)

    def project(self, **options):
        """Creates a project and returns its first branch."""
        if version := self.cluster.version_for_tests():
            options.setdefault("pg_version", version)
        return Branch(self, self("POST", "/projects", {"project": options}))


class Branch:
    """A branch as described by the response to its creation. `project`, `path` and `endpoint` are API paths."""

    def __init__(self, api, response):
        self.api, self.response = api, response
        self.id, self.project_id = response["branch"]["id"], response["branch"]["project_id"]
        self.project = f"/projects/{self.project_id}"
        self.path = f"{self.project}/branches/{self.id}"
        if response["endpoints"]:
            self.endpoint_id = response["endpoints"][0]["id"]
            self.endpoint = f"{self.project}/endpoints/{self.endpoint_id}"
            self.dir = api.cluster.repo / "endpoints" / self.endpoint_id
        if response.get("connection_uris"):
            # Tests use the form that a cluster with a domain prints, which selects the endpoint by TLS and its host name.
            # test_connection_strings.py tests the printed strings.
            login = response["connection_uris"][0]["connection_parameters"]
            role, database = (urllib.parse.quote(login[name], safe="") for name in ("role", "database"))
            self.password = login["password"]
            self.uri = (f"postgresql://{role}:{self.password}@{login['host']}:{login['port']}/{database}"
                        f"?sslmode=require&hostaddr={api.cluster.proxy_address}")

    def branch_request(self, endpoint=True, **options):
        return {"branch": {"parent_id": self.id} | options, "endpoints": [{"type": "read_write"}] * endpoint}

    def child(self, endpoint=True, **options):
        return Branch(self.api, self.api("POST", f"{self.project}/branches", self.branch_request(endpoint, **options)))

    def get(self):
        return self.api("GET", self.path)["branch"]

    def state(self):
        return self.api("GET", self.endpoint)["endpoint"]["current_state"]

    def agent_pid(self):
        return int((self.dir / "compute_ctl.pid").read_text())

    def pooled_uri(self):
        return self.uri.replace(self.endpoint_id, self.endpoint_id + "-pooler")

    def agent(self, method, path, body=None):
        """Sends a request to the endpoint's agent."""
        return agent_http(method, self.dir, path, body)

    def send_suspend_timeout(self, seconds):
        """Gives the running agent a timeout that may be shorter than the API allows. Repeat the call while you wait for its
        effect, because the controller sends the stored timeout again some time after each change of the project."""
        with contextlib.suppress(OSError, HTTPException):  # The agent may exit before it responds.
            self.agent("PUT", "/v1/suspend_timeout", {"seconds": seconds})

    def wait_for_idle_suspend(self, what="sleep"):
        """Suspends the running endpoint by the agent's own timeout, so that the control plane takes no part."""
        agent = self.agent_pid()
        wait_until(lambda: not pid_alive(agent) or self.send_suspend_timeout(0.04), 120, what, interval=0.05)

    def admin(self, dbname="neondb", **options):
        """Connects to the running endpoint as the administrator, through its Unix socket."""
        return psycopg.connect(host=f"/proc/{self.agent_pid()}/cwd/sock", port=self.agent("GET", "/v1/status")["pg_port"],
                               user="cloud_admin", dbname=dbname, autocommit=True, **options)

    def open_port(self):
        """Starts the endpoint and returns PostgreSQL's TCP port. If it has none, assigns one and restarts it."""
        cluster = self.api.cluster
        if not (port := json.loads((self.dir / "endpoint.json").read_text())["pg_port"]):
            used = {json.loads(path.read_text())[key] for path in cluster.repo.glob("endpoints/*/endpoint.json")
                    for key in ("pg_port", "http_port")}
            port = next(each for each in range(cluster.endpoint_port, 65536) if each not in used)
            cluster.helium("endpoint", "set", self.endpoint_id, "--pg-port", str(port))
            self.api("POST", self.endpoint + "/restart")
        self.api("POST", self.endpoint + "/start")
        return port

    def connect(self, **options):
        """Connects through the proxy, which wakes the endpoint."""
        connect = connect_when_ready if hasattr(self.api.cluster, "hosts") else psycopg.connect
        return connect(self.uri, autocommit=True, **options)

    def sql(self, query, **options):
        """Runs a query. Returns the first value of the result, if there is one."""
        with self.connect(**options) as connection:
            cursor = connection.execute(query)
            return cursor.fetchone()[0] if cursor.description else None

    def timelines(self):
        """Returns the project's timeline ids as the command line lists them. Asserts that the pageserver has the
        same."""
        cluster = self.api.cluster
        known = {each["timeline_id"] for each in json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", self.project_id))}
        assert known == {each["timeline_id"] for each in cluster.pageserver("GET", f"/v1/tenant/{self.project_id}/timeline")}
        return known


def as_admin(branch, query):
    """Wakes the endpoint and runs a query as the administrator, without the proxy."""
    branch.api("POST", branch.endpoint + "/start")
    with branch.admin() as admin:
        admin.execute(query)


class ControlPlaneCluster(Cluster):
    has_quorum = False

    def __init__(self, directory, **options):
        if not (BIN / "helium_proxy").exists():
            pytest.skip("helium_proxy is not built")
        super().__init__(directory, tenant=False, **options)
        link_cached_initdb_images(self.repo / "pageserver_1" / "initdb_cache")
        self.api = self.key("tests")

    def start(self):
        return self.helium("start")

    def key(self, *arguments):
        return Api(self, self.helium("api-key", "create", *arguments).splitlines()[-1])

    def configure(self, **settings):
        """Changes the control plane's settings. They take effect with the next request."""
        config = json.loads((self.repo / "config.json").read_text())
        config["control"] |= settings
        (self.repo / "new.json").write_text(json.dumps(config))
        (self.repo / "new.json").rename(self.repo / "config.json")

    def status(self):
        return json.loads(self.helium("status", "--json"))

    def destroy(self):
        cache_initdb_images(self.repo / "pageserver_1" / "initdb_cache")
        super().destroy()


class QuorumCluster(ControlPlaneCluster):
    has_quorum = True
