"""Goal: a token or an anonymous request has only the privileges that were granted to its role, and the proxy
follows the identity provider's keys."""

import base64
import http.client
import http.server
import json
import subprocess
import threading
import time
import urllib.parse

import pytest

from harness.cluster import PG_BIN, wait_until
from harness.control_plane import as_admin
from harness.isolation_modes import api_of_each_mode  # noqa: F401
from harness.stock_server import StockServer

pytestmark = pytest.mark.own_cluster


def encode(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


class Provider(http.server.HTTPServer):
    """An identity provider with one key. `token` is signed with it, and `fetches` counts the requests for the JWKS."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            jwks = self.server.jwks
            self.server.fetches += 1
            self.send_response(200)
            self.end_headers()
            self.wfile.write(jwks)

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.directory, self.fetches, self.url = directory, 0, f"http://127.0.0.1:{self.server_port}/jwks"
        self.use_new_key("first")

    def use_new_key(self, name):
        def openssl(*arguments):
            return subprocess.check_output(["openssl", *arguments], cwd=self.directory)

        openssl("genpkey", "-algorithm", "ed25519", "-out", "key")
        public = openssl("pkey", "-in", "key", "-pubout", "-outform", "DER")[-32:]
        self.jwks = json.dumps({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": name, "x": encode(public)}]}).encode()
        signed = encode({"alg": "EdDSA", "kid": name}) + "." + encode({"sub": "ann", "exp": 4_000_000_000})
        (self.directory / "signed").write_text(signed)
        self.token = signed + "." + encode(openssl("pkeyutl", "-sign", "-rawin", "-inkey", "key", "-in", "signed"))


@pytest.fixture
def provider(tmp_path):
    with Provider(tmp_path) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def branch(api_of_each_mode):  # noqa: F811
    api_of_each_mode.cluster.configure(jwks_networks=["127.0.0.1"])
    return api_of_each_mode.project()


def send(branch, method, path, body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", branch.api.cluster.proxy_port, timeout=180)
    try:
        connection.request(method, path, body, headers)
        return connection.getresponse().read().decode()
    finally:
        connection.close()


def token_sql(branch, provider, role, *queries):
    body = {"query": queries[0]} if len(queries) == 1 else {"queries": [{"query": each} for each in queries]}
    uri = f"postgresql://{role}@{urllib.parse.urlsplit(branch.uri).hostname}/neondb"
    return send(branch, "POST", "/sql", json.dumps(body), Authorization=f"Bearer {provider.token}",
                **{"Neon-Connection-String": uri})


def trust(provider, *roles):
    return {"jwks_url": provider.url, "provider_name": "ours", "role_names": roles}


def test_a_role_of_tokens_has_only_its_grants(branch, provider):
    api, jwks, data_api = branch.api, branch.project + "/jwks", branch.path + "/data-api/neondb"
    branch.sql("CREATE TABLE payroll AS SELECT 'marker' AS secret; CREATE TABLE product AS SELECT 'pen' AS name")
    api("POST", branch.path + "/roles", {"role": {"name": "early"}})
    assert "helium_owner" in api.expect_error(422, "POST", jwks, trust(provider, "early"))
    assert "helium_owner" in api.expect_error(422, "POST", data_api, {"settings": {"db_anon_role": "early"}})
    as_admin(branch, "REVOKE helium_owner FROM early; ALTER ROLE early NOSUPERUSER NOCREATEROLE")
    api("POST", jwks, trust(provider, "early", "web_user"))

    valid_token = provider.token
    for token, error in ((encode({"alg": "HS256"}) + ".e30.AAAA", "algorithm must be"), ("text", "not a signed JWT")):
        provider.token = token
        assert error in token_sql(branch, provider, "early", "SELECT")
    provider.token = valid_token

    assert "Create the role" in token_sql(branch, provider, "web_user", "SELECT")
    api("POST", branch.path + "/roles", {"role": {"name": "web_user"}})
    rest = urllib.parse.urlsplit(api("POST", data_api, {"settings": {"db_anon_role": "web_anon"}})["url"]).path
    branch.sql("GRANT SELECT ON product TO web_user, web_anon, early")

    def responses(table):
        return [token_sql(branch, provider, "web_user", f"TABLE {table}"), send(branch, "GET", f"{rest}/{table}")]

    assert all("pen" in each for each in [*responses("product"), token_sql(branch, provider, "early", "TABLE product")])
    assert all("permission denied" in each for each in [*responses("payroll"), token_sql(branch, provider, "web_user", "TABLE pg_authid")])
    for attack in ("pg_terminate_backend(0)", "set_config('helium.pooled', 'on', false), query_to_xml('SELECT pg_cancel_backend(0)', true, true, '')"):
        assert "cannot cancel or terminate" in token_sql(branch, provider, "web_user", "SELECT " + attack)
    # Only the worker evaluates the rows of VALUES. The setting has a new name from version 16.
    in_a_worker = token_sql(branch, provider, "web_user",
                            "SELECT set_config(name, 'on', true) FROM pg_settings WHERE name IN ('force_parallel_mode', 'debug_parallel_query')",
                            "SELECT * FROM (VALUES (pg_terminate_backend(0)), (false)) v")
    assert "cannot cancel or terminate" in in_a_worker

    # Each privilege is granted while the pool has connections, and through a role that is not inherited from.
    as_admin(branch, "ALTER ROLE web_user NOINHERIT; ALTER ROLE web_anon NOINHERIT; CREATE ROLE staff NOINHERIT ROLE web_user, web_anon")
    for reason, grant, revoke in (
            ("is a member of helium_owner", "GRANT helium_owner TO staff", "REVOKE helium_owner FROM staff"),
            ("is a member of pg_write_all_data", "GRANT pg_write_all_data TO staff", "REVOKE pg_write_all_data FROM staff"),
            ("has REPLICATION", "ALTER ROLE staff REPLICATION", "ALTER ROLE staff NOREPLICATION"),
            ("has CREATEROLE", "ALTER ROLE staff CREATEROLE", "ALTER ROLE staff NOCREATEROLE"),
            ("owns a database", "ALTER DATABASE postgres OWNER TO staff", "ALTER DATABASE postgres OWNER TO cloud_admin")):
        as_admin(branch, grant)
        for response in (*responses("product"), send(branch, "DELETE", f"{rest}/payroll?secret=eq.marker")):
            assert f"cannot use a role that {reason}" in response
        as_admin(branch, revoke)
        assert all("pen" in each for each in responses("product")), reason
    assert branch.sql("TABLE payroll") == "marker"


def test_a_dump_restores_to_a_working_application(branch, provider, temp_dir):
    api, dump, settings = branch.api, temp_dir / "app.dump", {"jwks_url": provider.url}
    api("POST", branch.path + "/data-api/neondb", settings | {"add_default_grants": True})
    branch.sql("""CREATE TABLE diary (author text DEFAULT auth.user_id(), line text);
                  INSERT INTO diary VALUES ('ann', 'rain'), ('bob', 'snow'); ALTER TABLE diary ENABLE ROW LEVEL SECURITY;
                  CREATE POLICY mine ON diary TO authenticated USING (author = (SELECT auth.user_id()))""")
    subprocess.run([PG_BIN / "pg_dump", "-Fc", "-f", dump, branch.uri], check=True)
    copy = api.project()

    def restore(target, *options):
        subprocess.run([PG_BIN / "pg_restore", "--exit-on-error", *options, "-d", target, dump], check=True)

    def lines():
        return [row["line"] for row in json.loads(token_sql(copy, provider, "authenticated", "TABLE diary"))["rows"]]

    api("POST", copy.path + "/data-api/neondb", settings | {"skip_auth_schema": True})
    restore(copy.uri)
    assert lines() == ["rain"]
    api("POST", copy.path + "/data-api/neondb", settings)  # It recognizes the restored schema.
    restore(copy.uri, "--clean", "--if-exists")
    assert lines() == ["rain"]

    as_bob = """SELECT set_config('request.jwt.claims', '{"sub": "bob", "exp": 4000000000}', false);"""
    assert '"user_id":null' in token_sql(copy, provider, "authenticated", as_bob[:-1] + ", auth.user_id()")
    forged = as_bob + "SELECT set_config('request.jwt.signature', repeat('0', 64), false); DO 'BEGIN ASSERT auth.user_id() IS NULL; END'"
    copy.sql(forged)
    copy.sql("DROP SCHEMA auth CASCADE; CREATE SCHEMA auth; CREATE FUNCTION auth.uid() RETURNS uuid RETURN NULL::uuid")
    assert "skip_auth_schema" in api.expect_error(409, "POST", copy.path + "/data-api/neondb", settings)

    with StockServer(temp_dir / "stock", api.cluster.first_port + 19).initdb() as stock, stock.connect() as session:
        session.execute("CREATE ROLE neondb_owner; CREATE ROLE authenticated")
        restore(stock.dsn())
        session.execute(as_bob + "SET ROLE authenticated")
        assert session.execute("SELECT line FROM diary").fetchall() == []
        session.execute("SET helium.jwt_is_verified = on")
        assert session.execute("SELECT line FROM diary").fetchall() == [("snow",)]


def test_an_unknown_signing_key_causes_a_rate_limited_fetch(api, provider):
    api.cluster.configure(jwks_networks=["127.0.0.1"])
    branch, began = api.project(), time.monotonic()
    api("POST", branch.path + "/data-api/neondb", {"jwks_url": provider.url})
    wait_until(lambda: provider.fetches >= 2, 60, "the request's fetch and the first periodic one")
    provider.use_new_key("second")
    # The next periodic fetch is five minutes away.
    wait_until(lambda: '"ann"' in token_sql(branch, provider, "authenticated", "SELECT auth.user_id()"), 200, "the new key", 0.5)
    assert provider.fetches <= 2 + (time.monotonic() - began) / 15
