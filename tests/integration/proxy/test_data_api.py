"""Tokens and the Data API work with stock clients and row-level security. data_api_client.mjs has the requests."""

import http.client
import json
import pathlib
import shutil
import subprocess
import urllib.parse

import psycopg
import pytest

from harness.cluster import ROOT
from harness.control_plane import as_admin

pytestmark = pytest.mark.own_cluster

SCHEMA = """
CREATE TABLE tag (id int PRIMARY KEY, name text);
CREATE TABLE note (id serial PRIMARY KEY, owner text DEFAULT auth.user_id(), body text, data jsonb, tag_id int REFERENCES tag);
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON note USING (owner = (SELECT auth.user_id()));
CREATE FUNCTION add(a int, b int DEFAULT 1) RETURNS int LANGUAGE sql RETURN a + b;
CREATE FUNCTION notes_after(n int) RETURNS SETOF note LANGUAGE sql AS 'SELECT * FROM note WHERE id > n';
CREATE FUNCTION nothing() RETURNS void LANGUAGE plpgsql AS 'BEGIN END';
"""
# An imported database can have an event trigger whose function belongs to an ordinary role.
EVENT_TRIGGER = """
CREATE FUNCTION trap() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''a superuser ran the trigger''; END';
CREATE EVENT TRIGGER trap ON ddl_command_start EXECUTE FUNCTION trap()
"""


def send(branch, method, path, body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", branch.api.cluster.proxy_port, timeout=180)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def test_stock_clients_see_only_the_rows_of_their_token(api, main, tmp_path):
    modules = subprocess.check_output([ROOT / "scripts" / "npm_packages", "tests/data_api_clients"], text=True).strip()
    (tmp_path / "node_modules").symlink_to(modules)
    program = shutil.copy(pathlib.Path(__file__).with_name("data_api_client.mjs"), tmp_path)
    path = f"{main.project}/branches/{main.id}/data-api/neondb"
    client = subprocess.Popen(["node", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        request = {"jwks_url": client.stdout.readline().strip(), "jwt_audience": "shop", "add_default_grants": True}
        api.expect_error(400, "POST", path, request)
        api.cluster.configure(jwks_networks=["10.0.0.0/8"])
        refused = api("POST", f"{main.project}/jwks", {"jwks_url": request["jwks_url"], "provider_name": "local"})["jwks"]
        assert "public address" in refused["fetch_error"]
        api("DELETE", f"{main.project}/jwks/{refused['id']}")

        api.cluster.configure(jwks_networks=["127.0.0.1"])
        as_admin(main, EVENT_TRIGGER)
        url = api("POST", path, request)["url"]
        as_admin(main, "DROP EVENT TRIGGER trap")
        main.sql(SCHEMA)
        api("POST", f"{main.project}/endpoints/{main.endpoint_id}/suspend")
        uri = f"postgresql://authenticated@{urllib.parse.urlsplit(main.uri).hostname}/neondb"
        token = client.communicate(json.dumps({"url": url, "uri": uri}) + "\n", timeout=300)[0].strip()
        assert client.returncode == 0
    finally:
        client.kill()
        api.cluster.configure(jwks_networks=[])

    password = api("GET", f"{main.project}/branches/{main.id}/roles/authenticated/reveal_password")["password"]
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        psycopg.connect(main.uri, user="authenticated", password=password)

    # Tokens and anonymous requests pass the endpoint's access rules, and a new password does not interrupt them.
    def responses():
        table, bearer = urllib.parse.urlsplit(url).path + "/tag", {"Authorization": f"Bearer {token}"}
        return [send(main, "GET", table), send(main, "GET", table, **bearer),
                send(main, "POST", "/sql", '{"query": "TABLE tag"}', **bearer, **{"Neon-Connection-String": uri})]

    main.sql("GRANT SELECT ON tag TO anonymous")
    api("PATCH", path, {"settings": {"db_anon_role": "anonymous"}})
    assert [status for status, _ in responses()] == [200] * 3
    api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["10.0.0.1"]}}}})
    assert ["IP address is not allowed" in body for _, body in responses()] == [True] * 3
    api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": []}}}})
    api("POST", f"{main.path}/roles/authenticated/reset_password")
    assert [status for status, _ in responses()] == [200] * 3
    api("PATCH", main.endpoint, {"endpoint": {"disabled": True}})
    assert ["is disabled" in body for _, body in responses()] == [True] * 3
    api("PATCH", main.endpoint, {"endpoint": {"disabled": False}})

    api("DELETE", path)
    assert [status for status, _ in responses()[:2]] == [404] * 2
    api.expect_error(404, "GET", path)
