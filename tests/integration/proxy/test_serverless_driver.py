"""Runs Neon's serverless driver, the ORMs on top of it, and Neon's MCP server, all unpatched and with their default URLs."""

import json
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness import client_machine
from harness.cluster import ROOT
from harness.control_plane import as_admin
from test_proxy import OWNER, ca, starts, wait_for_idle_suspend

pytestmark = [pytest.mark.own_cluster, pytest.mark.long]

# Only Prisma 7 has an adapter for the driver. Node.js runs its generated TypeScript if the imports name the files in full.
PRISMA_SCHEMA = """
generator client {
  provider               = "prisma-client"
  output                 = "generated"
  moduleFormat           = "esm"
  generatedFileExtension = "mts"
  importFileExtension    = "mts"
}
datasource db {
  provider = "postgresql"
}
model product {
  id   Int    @id @default(autoincrement())
  name String
}
"""


@pytest.fixture(scope="module")
def application(tmp_path_factory):
    """A directory with the clients' packages and programs."""
    if not client_machine.is_supported():
        pytest.skip("this user cannot create namespaces")
    directory = tmp_path_factory.mktemp("application")
    modules = subprocess.check_output([ROOT / "scripts" / "npm_packages", "tests/guide_clients"], text=True).strip()
    (directory / "node_modules").symlink_to(modules)
    shutil.copy(pathlib.Path(__file__).with_name("serverless_clients.mts"), directory)
    (directory / "schema.prisma").write_text(PRISMA_SCHEMA)
    subprocess.run(["node_modules/.bin/prisma7", "generate"], cwd=directory, check=True,  # without downloading an engine
                   env=os.environ | {"PRISMA_SCHEMA_ENGINE_BINARY": "/bin/false", "CHECKPOINT_DISABLE": "1"})
    return directory


def start(branch, application, *command, **variables):
    cluster = branch.api.cluster
    names = [f"{label}.helium.localhost" for label in ["api", branch.endpoint_id, branch.endpoint_id + "-pooler"]]
    environment = {"PATH": os.environ["PATH"], "HOME": str(application), "NODE_EXTRA_CA_CERTS": str(ca(branch))} | variables
    return client_machine.on_client_machine(command, application, names, {443: cluster.proxy_port, 7480: cluster.api_port},
                                            cwd=application, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


@pytest.mark.parametrize("transport", ["http", "websocket"])
@pytest.mark.parametrize("client, host", [("driver", "endpoint"), ("driver", "pooler"), ("driver", "localhost"),
                                          ("drizzle", "pooler"), ("kysely", "endpoint"), ("prisma", "pooler")])
def test_a_client_wakes_a_suspended_endpoint(api, main, application, client, host, transport):
    main.sql("DROP TABLE IF EXISTS product; CREATE TABLE product (id serial PRIMARY KEY, name text NOT NULL)")
    uri = {"endpoint": main.uri, "pooler": main.pooled_uri(),
           "localhost": f"postgresql://{OWNER}:{main.password}@localhost/neondb?options=endpoint%3D{main.endpoint_id}"}[host]
    wait_for_idle_suspend(main)
    before, name = starts(main), f"{client}_{transport}"
    with start(main, application, "node", "serverless_clients.mts", name, DATABASE_URL=uri) as process:
        assert json.loads(process.communicate(timeout=300)[0]) == [name]
    assert starts(main) == before + 1


def test_all_sql_tools_of_the_mcp_server(api, application):
    api.cluster.helium("config", "set", "https-port", str(api.cluster.first_port + 19))  # as the guide requires
    branch = api.project()
    api.cluster.helium("endpoint", "set", branch.endpoint_id, "-c", "shared_preload_libraries=pg_stat_statements")
    api("POST", branch.endpoint + "/restart")
    as_admin(branch, "CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
    wait_for_idle_suspend(branch)
    with start(branch, application, "node_modules/.bin/mcp-server-neon", "start", api.key, "--no-analytics",
               NEON_API_HOST="http://127.0.0.1:7480/api/v2") as server:
        def call(tool, **arguments):
            request = {"name": tool, "arguments": {"params": {"projectId": branch.project_id} | arguments}}
            print(json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": request}), file=server.stdin, flush=True)
            while not (line := server.stdout.readline()).startswith("{"):
                assert line, "the server has exited"
            response = json.loads(line)
            assert "result" in response and not response["result"].get("isError"), response
            return "".join(part["text"] for part in response["result"]["content"])

        call("run_sql_transaction", sqlStatements=["CREATE TABLE item (id int PRIMARY KEY)", "INSERT INTO item VALUES (7)"])
        assert json.loads(call("run_sql", sql="TABLE item")) == [{"id": 7}]
        assert "item" in call("get_database_tables") and "item" in call("describe_branch", branchId=branch.id)
        assert "item_pkey" in call("describe_table_schema", tableName="item")
        assert "Actual Rows" in call("explain_sql_statement", sql="SELECT * FROM item", analyze=True)
        assert "INSERT INTO item" in call("list_slow_queries", limit=100)

        prepared = call("prepare_database_migration", migrationSql="ALTER TABLE item ADD price int DEFAULT 3")
        call("complete_database_migration", migrationId=re.search("<migration_id>(.*)<", prepared)[1])
        assert branch.sql("SELECT price FROM item") == 3

        tuning = json.loads(call("prepare_query_tuning", sql="SELECT * FROM item WHERE price = 3", databaseName="neondb"))
        call("complete_query_tuning", tuningId=tuning["tuningId"], temporaryBranchId=tuning["temporaryBranch"]["id"], databaseName="neondb",
             applyChanges=True, suggestedSqlStatements=["CREATE INDEX by_price ON item (price)"])
        assert branch.sql("SELECT to_regclass('by_price') IS NOT NULL")
    assert len(api("GET", branch.project + "/branches")["branches"]) == 1
