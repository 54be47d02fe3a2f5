"""Tokens and the Data API work with stock clients and row-level security. data_api_client.mjs has the requests."""

import json
import pathlib
import shutil
import subprocess
import urllib.parse

import psycopg
import pytest

from harness.cluster import ROOT

SCHEMA = """
CREATE TABLE tag (id int PRIMARY KEY, name text);
CREATE TABLE note (id serial PRIMARY KEY, owner text DEFAULT auth.user_id(), body text, data jsonb, tag_id int REFERENCES tag);
ALTER TABLE note ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON note USING (owner = (SELECT auth.user_id()));
CREATE FUNCTION add(a int, b int DEFAULT 1) RETURNS int LANGUAGE sql RETURN a + b;
CREATE FUNCTION notes_after(n int) RETURNS SETOF note LANGUAGE sql AS 'SELECT * FROM note WHERE id > n';
"""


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
        url = api("POST", path, request)["url"]
        main.sql(SCHEMA)
        api("POST", f"{main.project}/endpoints/{main.endpoint_id}/suspend")
        uri = f"postgresql://authenticated@{urllib.parse.urlsplit(main.uri).hostname}/neondb"
        client.communicate(json.dumps({"url": url, "uri": uri}) + "\n", timeout=300)
        assert client.returncode == 0
    finally:
        client.kill()
        api.cluster.configure(jwks_networks=[])

    password = api("GET", f"{main.project}/branches/{main.id}/roles/authenticated/reveal_password")["password"]
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        psycopg.connect(main.uri, user="authenticated", password=password)
    api("DELETE", path)
    api.expect_error(404, "GET", path)
