"""Goal: the commands for projects work by name, on the server and from another machine, and settings can be changed.
Method: the "other machine" is an empty directory with a home directory of its own, which reaches the API over TLS.
"""

import http.client
import json
import os
import socket
import ssl
import subprocess

import psycopg
import pytest

from harness.cluster import BIN, wait_until
from harness.control_plane import ControlPlaneCluster

pytestmark = pytest.mark.own_cluster


class Workstation:
    """Runs helium without access to the cluster's directory."""

    def __init__(self, home):
        self.home = home

    def run(self, *arguments, stdin=""):
        return subprocess.run([BIN / "helium", *arguments], cwd=self.home, env={"HOME": self.home, "PATH": os.environ["PATH"]},
                              input=stdin, capture_output=True, text=True, timeout=180)

    def __call__(self, *arguments, stdin=""):
        result = self.run(*arguments, stdin=stdin)
        assert result.returncode == 0, (arguments, result.stderr)
        return result.stdout.strip()

    def json(self, *arguments):
        return json.loads(self(*arguments, "--json"))

    def error(self, *arguments, stdin=""):
        result = self.run(*arguments, stdin=stdin)
        assert result.returncode == 1 and "error: " in result.stderr, (arguments, result)
        return result.stderr

    def names(self, *arguments):
        return [each["name"] for each in self.json(*arguments)]


def ca_file(api):
    return str(api.cluster.repo / "proxy" / "ca.crt")


@pytest.fixture(scope="module")
def remote(api, tmp_path_factory):
    helium = Workstation(tmp_path_factory.mktemp("home"))
    helium("context", "add", "prod", f"https://api.helium.localhost:{api.cluster.api_port}", "--ca-file", ca_file(api), stdin=api.key)
    assert "project create" in helium.error("branch", "list")
    helium.uri = helium("project", "create", "shop")
    return helium


def sql(uri, query):
    with psycopg.connect(uri, autocommit=True) as connection:
        cursor = connection.execute(query)
        return cursor.fetchone()[0] if cursor.description else None


def test_a_context_is_verified_and_private(api, remote):
    url, file = f"https://127.0.0.1:{api.cluster.api_port}", remote.home / ".config" / "helium" / "contexts.json"
    assert file.stat().st_mode & 0o777 == 0o600
    assert "could not verify" in remote.error("context", "add", "x", url, stdin=api.key)
    assert "API key is unknown" in remote.error("context", "add", "x", url, "--ca-file", ca_file(api), stdin="wrong")
    assert "without encryption" in remote.error("context", "add", "x", "http://192.0.2.1", stdin=api.key)
    assert remote.names("context", "list") == ["local", "prod"] and api.key not in remote("context", "list", "--json")
    assert "local, prod" in remote.error("project", "list", "--context", "x")
    assert "works only on the server" in remote.error("stop")
    assert "no cluster" in remote.error("--context", "local", "project", "list")
    remote("context", "add", "x", url, "--ca-file", ca_file(api), stdin=api.cluster.key("reader", "--read-only").key)
    assert remote.names("project", "list") == ["shop"] and "read-only" in remote.error("project", "delete", "shop")
    remote("context", "remove", "x")
    assert "no cluster" in remote.error("project", "list")
    remote("context", "use", "prod")


def test_the_operators_commands_work_remotely_only_with_a_key_for_them(api, remote, tmp_path):
    assert "--server-commands" in remote.error("auth", "token")
    key, operator = api.cluster.key("operator", "--server-commands"), Workstation(tmp_path)

    def use(name, secret):
        operator("context", "add", name, f"https://127.0.0.1:{api.cluster.api_port}", "--ca-file", ca_file(api), "--project", "shop", stdin=secret)

    use("prod", key.key)
    other = operator("tenant", "create", "--set-default").split()[1]
    assert "Created timeline" in operator("timeline", "branch", "--branch-name", "trial")
    assert "trial" in remote.names("branch", "list", "--project", "shop")  # The context's project comes before the server's.
    assert "branch 'trial' of project 'shop'" in operator.error("timeline", "delete", "trial")
    operator("timeline", "delete", "trial", "--yes")
    operator("tenant", "delete", other, "--yes")
    assert "works only on the server" in operator.error("timeline", "export", "--to", "x")
    before = api.cluster.helium("config", "get", "endpoints-max").strip()
    assert "is '1999'" in operator("config", "set", "endpoints-max", "1999")
    assert operator.json("config", "get")["endpoints-max"] == api.cluster.helium("config", "get", "endpoints-max").strip() == "1999"
    operator("config", "set", "endpoints-max", before)
    assert "work_mme" in operator.error("config", "set", "postgres.work_mme", "1MB")
    assert "absolute path" in operator.error("config", "set", "pg-distrib-dir", "builds")
    assert "only on the server" in operator.error("config", "set", "domain", "example.org")
    assert "--server-commands" in remote.error("config", "get")
    assert "did you mean 'shop'" in operator.error("timeline", "list", "--project", "shpo")
    assert "there is no project 'nothing-like-it'" in operator.error("timeline", "list", "--project", "nothing-like-it")
    use("derived", key("POST", "/api_keys", {"key_name": "derived", "runs_server_commands": True})["key"])
    assert "--server-commands" in operator.error("tenant", "list")


@pytest.mark.long
def test_branches_are_managed_by_name(remote):
    sql(remote.uri, "CREATE TABLE t AS SELECT 1 n")
    before = sql(remote.uri, "SELECT now()::text")
    dev = remote("branch", "create", "dev")
    assert dev == remote("connection-string", "dev")
    sql(remote.uri, "UPDATE t SET n = 2")
    assert remote("psql", "dev", "-XAtc", "TABLE t") == "1"
    remote("branch", "reset", "dev")
    assert sql(dev, "TABLE t") == 2
    assert "main_old_" in remote("branch", "restore", "main", "--at", before)
    assert sql(remote.uri, "TABLE t") == 1
    remote("branch", "create", "past", "--at", "0 seconds ago", "--no-endpoint", "--expires", "in 2 days")
    assert "Expires" in remote("branch", "get", "past") and "add-endpoint past" in remote.error("branch", "psql", "past")
    assert remote.error("branch", "create", "early", "--at", "10 minutes ago")  # the project did not exist then
    assert "expires_at" not in remote.json("branch", "expire", "past", "never")
    remote("branch", "add-endpoint", "past")
    remote("branch", "rename", "past", "list")
    remote("branch", "protect", "list")
    assert "protected" in remote.error("branch", "delete", "list")
    remote("branch", "unprotect", "list")
    assert remote.json("branch", "set-default", "list")["default"]
    remote("branch", "set-default", "main")
    remote("branch", "delete", "list")
    assert "list" in remote.names("branch", "list", "--deleted") and "list" not in remote.names("branch", "list")
    remote("branch", "recover", "list")
    assert remote("branch", "psql", "list", "-d", "neondb", "--", "-XAtc", "TABLE t") == "1"
    remote("branch", "delete", "list", "--permanent", "--yes")
    assert "list" not in remote.names("branch", "list", "--deleted")
    error = remote.error("branch", "get", "mian")
    assert "did you mean 'main'" in error and "dev" in error
    assert "dev" in remote("completion", "bash", "--after", "helium branch delete").split()


@pytest.mark.long
def test_roles_and_databases_are_managed_by_name(remote):
    first = remote("role", "create", "the app")
    password = remote("role", "reset-password", "the app")
    assert first != password == remote("role", "password", "the app")
    remote("database", "create", "a/b")
    assert remote.json("database", "get", "a/b")["owner_name"] == "neondb_owner"
    remote("database", "rename", "a/b", "app")
    remote("database", "set-owner", "app", "the app")
    assert "app, neondb" in remote.error("branch", "connection-string")
    assert sql(remote("branch", "connection-string", "-d", "app"), "SELECT user") == "the app"
    assert remote.names("role", "list", "--branch", "main") == ["neondb_owner", "the app"]
    remote("database", "delete", "app")
    remote("role", "delete", "the app")
    assert "neondb_owner" in remote.error("role", "delete", "the app")


def test_the_commands_work_on_the_server_with_and_without_the_daemon(api, remote):
    cluster = api.cluster
    assert "main" in cluster.helium("timeline", "list")  # the only project is the default
    cluster.helium("project", "create", "second", "--database", "app", "--history-retention", "1d")
    assert "shop, second" in cluster.expect_error("branch", "list")
    assert "no default tenant" in cluster.expect_error("timeline", "list")
    assert "already exists" in cluster.expect_error("project", "rename", "second", "shop")
    cluster.helium("project", "set", "second", "--allowed-ips", "127.0.0.1, 10.0.0.0/8", "--branch-size-quota", "1GB")
    project = remote.json("project", "get", "second")
    assert (project["history_retention_seconds"], project["settings"]["quota"]) == (86400, {"logical_size_bytes": 1 << 30})
    assert "127.0.0.1, 10.0.0.0/8" in remote("project", "get", "second")
    cluster.helium("control", "stop")
    try:
        assert "server is running" in remote.error("project", "list")
        cluster.helium("branch", "create", "offline", "--project", "second", "--no-endpoint")
        cluster.helium("timeline", "branch", "--branch-name", "short", "--tenant-id", "second", "--at", "now")
    finally:
        cluster.helium("control", "start")
    remote("context", "use", "prod", "--project", "second")
    assert remote.names("branch", "list") == ["main", "offline", "short"]
    remote("project", "delete", "second")
    assert "--project" in remote.error("branch", "list")
    remote("project", "recover", "second")
    remote("context", "use", "prod", "--project", "shop")


def test_a_snapshot_is_taken_restored_and_deleted_by_name(remote):
    sql(remote.uri, "CREATE TABLE kept AS SELECT 1 n")
    assert remote.json("snapshot", "create", "a & b", "--expires", "in 2 days")["expires_at"]
    sql(remote.uri, "DROP TABLE kept")
    remote("snapshot", "rename", "a & b", "first")
    assert "does not expire" in remote("snapshot", "expire", "first", "never")
    restored = remote("snapshot", "restore", "first", "restored")
    assert "snapshot 'first' of project 'shop'" in remote.error("snapshot", "delete", "first")
    assert remote.names("snapshot", "list") == ["first"]
    remote("snapshot", "delete", "first", "--yes")
    assert remote.names("snapshot", "list") == [] and sql(restored, "TABLE kept") == 1


def test_a_wrong_setting_changes_nothing(api):
    cluster = api.cluster
    before = cluster.helium("config", "get", "--json")
    for words, message in ((["proxy-host", "192.0.2.1"], "not an address"), (["proxy-port", str(cluster.api_port)], "not available"),
                           (["branches-max=5", "domain=A B"], "invalid domain"), (["branches-max", "many"], "not a number"),
                           (["tls-cert", ca_file(api)], "belong together"), (["domian", "x"], "did you mean 'domain'"),
                           (["tls-cert", ca_file(api), "tls-key", ca_file(api)], "private key"), (["domain"], "needs a value"),
                           (["pg-distrib-dir", "/nonexistent"], "PostgreSQL"), (["auth", "off"], "cannot change"),
                           (["oidc-issuer", "x"], "helium sso set"), (["s3-region", "x"], "require --object-store")):
        assert message in cluster.expect_error("config", "set", *words)
    assert cluster.helium("config", "get", "--json") == before


def test_a_new_certificate_and_limit_apply_without_ending_sessions(api, remote, tmp_path):
    cluster, certificate, key = api.cluster, str(tmp_path / "cert.pem"), str(tmp_path / "key.pem")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=test",
                    "-addext", "subjectAltName=DNS:*.db.localhost", "-keyout", key, "-out", certificate], check=True, capture_output=True)
    with psycopg.connect(remote.uri) as session:
        cluster.helium("config", "set", "domain", "db.localhost", f"tls-cert={certificate}", f"tls-key={key}", "branches-max=1")
        wait_until(lambda: remote.run("project", "list").returncode != 0, what="the API's new certificate")
        remote("context", "add", "new", f"https://api.db.localhost:{cluster.api_port}", "--ca-file", certificate, "--project", "shop",
               stdin=api.key)
        assert sql(remote("connection-string") +
                   f"&host=any.db.localhost&hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={certificate}", "SELECT 1") == 1
        assert "limit of 1 branches" in remote.error("branch", "create", "more")
        cluster.helium("config", "unset", "domain", "tls-cert", "tls-key", "branches-max")
        session.execute("SELECT 1")
    remote("context", "use", "prod")
    wait_until(lambda: remote.run("project", "list").returncode == 0, what="the API's previous certificate")


def is_listening(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_a_new_address_applies_at_once_or_at_the_restart(api, remote):
    cluster = api.cluster
    assert "helium proxy restart" in cluster.helium("config", "set", "proxy-host", "127.0.0.2", "--no-restart")
    assert not is_listening("127.0.0.2", cluster.proxy_port)
    cluster.helium("proxy", "restart")
    assert is_listening("127.0.0.2", cluster.proxy_port) and not is_listening("127.0.0.1", cluster.proxy_port)
    cluster.helium("config", "set", "proxy-host", "127.0.0.1", "api-host", "127.0.0.2")
    assert is_listening("127.0.0.1", cluster.proxy_port) and is_listening("127.0.0.2", cluster.api_port)
    remote("context", "add", "moved", f"https://127.0.0.2:{cluster.api_port}", "--ca-file", ca_file(api), stdin=api.key)
    assert "helium restart" in cluster.helium("config", "set", "api-host", "127.0.0.1", "keep-wal-mb", "77")
    cluster.helium("restart")
    with open(f"/proc/{cluster.pid('sk1')}/cmdline") as arguments:
        assert "--keep-wal-mb\x0077\x00" in arguments.read()
    assert sql(remote.uri, "SELECT 1") == 1


def test_another_machine_needs_tls(api):
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        if probe.connect_ex(("192.0.2.1", 9)) != 0:  # nothing is sent
            pytest.skip("this machine has no address but its loopback")
        own = probe.getsockname()[0]

    def status(connection):
        connection.request("GET", "/api/v2/auth", headers={"Authorization": f"Bearer {api.key}"})
        with connection.getresponse() as response:
            return response.status

    address = {"host": "127.0.0.1", "port": api.cluster.api_port, "source_address": (own, 0)}
    assert status(http.client.HTTPConnection(**address)) == 403
    secure = http.client.HTTPSConnection(**address, context=ssl.create_default_context(cafile=ca_file(api)))
    assert [status(secure), status(secure)] == [200, 200]
    api.cluster.helium("config", "set", "api-allow-plain-http", "true")
    wait_until(lambda: status(http.client.HTTPConnection(**address)) == 200, what="the new setting")


def test_a_closed_pipe_aborts_nothing_and_a_full_disk_is_an_error(api):
    def status(output, *arguments):
        return subprocess.run([BIN / "helium", *arguments], stdout=output, stderr=output,
                              env=os.environ | {"HELIUM_REPO_DIR": api.cluster.repo}).returncode

    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w") as closed, open("/dev/full", "w") as full:
        assert [status(closed, "project", command, "piped") for command in ("create", "delete", "get", "mistyped")] == [0, 0, 1, 2]
        assert status(full, "project", "list") == 1


def test_every_command_uses_the_selected_project_and_a_permanent_deletion_asks(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster)
    live, toy = cluster.api.project(), cluster.api.project()
    for each in live, toy:
        cluster.helium("timeline", "branch", "--branch-name", "dev", "--project", each.project_id)
    cluster.helium("tenant", "set-default", live.project_id)

    def in_toy(*arguments):
        return cluster.run(*arguments, env={"HELIUM_PROJECT": toy.project_id}, check=False)

    in_toy("psql", "-d", "neondb", "-c", "CREATE TABLE mark ()")
    assert [each.sql("SELECT to_regclass('mark')::text") for each in (live, toy)] == [None, "mark"]
    assert "does not belong" in in_toy("endpoint", "stop", live.endpoint_id, "--destroy").stderr
    assert in_toy("endpoint", "stop", toy.endpoint_id).returncode == 0
    assert in_toy("psql", live.endpoint_id, "-c", "SELECT").returncode == 1

    for command in ("timeline", "delete", "dev"), ("branch", "delete", "dev", "--permanent"), ("tenant", "delete", toy.project_id):
        assert "would permanently delete" in in_toy(*command).stderr
    for answer, status in (b"\n", 1), (b"y\n", 0):
        keyboard, terminal = os.openpty()
        os.write(keyboard, answer)
        assert subprocess.run([BIN / "helium", "timeline", "delete", "dev"], stdin=terminal, stderr=terminal, timeout=180,
                              env=os.environ | {"HELIUM_REPO_DIR": cluster.repo, "HELIUM_PROJECT": toy.project_id}).returncode == status
        os.close(keyboard), os.close(terminal)
    assert ["dev" in in_toy("timeline", "list", "--project", each.project_id).stdout for each in (live, toy)] == [True, False]


def test_values_and_statuses_are_available_as_json(api):
    def result(*command):
        return json.loads(api.cluster.run(*command, "--json", check=False).stdout)

    for *command, key in (("ca", "certificate"), ("auth", "password", "password"), ("auth", "token", "token"), ("cluster", "key", "key")):
        assert result(*command) == {key: api.cluster.helium(*command).strip()}
    assert result("console")["url"].startswith("http") and result("sso", "show")["mappings"] == []
    assert [(each["name"], each["status"]) for each in result("proxy", "status")] == [("proxy", "running")]
    assert "authentication is on" in result("doctor")["passed"]


def test_the_operators_commands_follow_the_rules_of_the_api(api, remote):
    project = api.project().project_id

    def helium(*command):
        return api.cluster.helium(*command, "--project", project[:8])

    def refused(*command):
        return api.cluster.expect_error(*command, "--project", project)

    helium("branch", "rename", "main", "trunk")
    helium("branch", "create", "main", "--no-endpoint", "--expires", "in 1 day")
    helium("endpoint", "create", "live")
    assert {each["branch_name"] for each in json.loads(helium("endpoint", "list", "--json"))} == {"trunk"}
    assert "Ancestor timeline: 'trunk'" in helium("timeline", "branch", "--branch-name", "child")
    helium("branch", "rename", "main", "live")
    assert "both an expiring branch and an endpoint" in refused("connection-string", "live")
    snapshot = json.loads(helium("snapshot", "create", "before", "--json"))["id"]
    assert "cannot be replaced" in refused("timeline", "restore", snapshot, "--from", "child")
    api("DELETE", f"/projects/{project}")
    assert "project is deleted" in refused("timeline", "create", "--branch-name", "late")
