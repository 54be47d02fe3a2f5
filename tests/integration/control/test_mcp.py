"""Goal: the stock MCP client can use every tool, with exactly the rights of its API key."""

import json

import psycopg
import pytest

from harness.agent_clients import mcp_client
from harness.cluster import PG_DISTRIB_DIR, ROOT, wait_until
from harness.console import Console, operator_console
from harness.control_plane import Api, ControlPlaneCluster, as_admin

pytestmark = pytest.mark.own_cluster


def connect(api, key, mode="auto", through_proxy=False):
    return mcp_client(f"http://127.0.0.1:{api.cluster.proxy_port if through_proxy else api.cluster.api_port}/mcp", key, mode)


@pytest.fixture(scope="module")
def shop(api):
    branch = api.project(name="shop")
    branch.sql("CREATE TABLE product (id serial PRIMARY KEY, name text NOT NULL UNIQUE, price int DEFAULT 1);"
               "CREATE INDEX ON product (price); CREATE VIEW cheap AS SELECT name FROM product WHERE price < 5;"
               "INSERT INTO product (name, price) VALUES ('pen', 2), ('ink', 9)")
    api("PATCH", branch.path, {"branch": {"protected": True}})
    return branch


@pytest.fixture(scope="module")
def agent_key(api, shop):
    return api.cluster.key("agent", "--project", "shop", "--branches-of", "main").key


@pytest.fixture(scope="module")
def agent(api, agent_key):
    with connect(api, agent_key, through_proxy=True) as client:
        yield client


def rows(output):
    return output["results"][-1]["rows"]


@pytest.mark.long
def test_an_agent_changes_a_copy_and_a_person_merges_it(api, shop, agent_key):
    with connect(api, agent_key) as tool:
        assert (tool.connection["version"], tool.connection["server"]["name"]) == ("2026-07-28", "helium")
        assert [each["name"] for each in tool("list_projects")["projects"]] == ["shop"]
        created = tool("create_branch", name="prices", expires_in_hours=2)
        assert (created["status"], created["branch"]["parent_id"]) == ("finished", shop.id)
        assert {"main", "prices"} <= {each["name"] for each in tool("list_branches", project="shop")["branches"]}
        view, table = tool("describe_schema", branch="prices")["tables"]
        assert (view["name"], view["kind"], table["name"]) == ("public.cheap", "view", "public.product")
        assert table["columns"][1:] == ["name text NOT NULL", "price integer DEFAULT 1"]
        assert table["constraints"] == ["product_name_key UNIQUE (name)", "product_pkey PRIMARY KEY (id)"] and len(table["indexes"]) == 1
        assert "price < 5" in tool("describe_schema", branch="prices", table="cheap")["tables"][0]["definition"]

        output = tool("run_sql", branch="prices", sql="UPDATE product SET price = $1 WHERE name = $2 RETURNING price, $3::text", parameters=[3, "pen", None])
        assert output["results"] == [{"command": "UPDATE 1", "columns": ["price", "text"], "rows": [["3", None]], "row_count": 1}]
        assert "actual" in tool("explain_sql", branch="prices", sql="DELETE FROM product", analyze=True)["plan"]
        assert "multiple commands" in tool.error("explain_sql", branch="prices", sql="SELECT 1; DELETE FROM product; COMMIT")
        with psycopg.connect(tool("get_connection_string", branch="prices")["uri"], autocommit=True) as session:
            session.execute("ALTER TABLE product ADD COLUMN note text")
            session.execute("SELECT pg_sleep(0.05)")
        slow = tool("list_slow_queries", branch="prices", limit=100)["queries"]
        assert [each["calls"] for each in slow if each["query"] == "SELECT pg_sleep($1)"] == [1]
        assert rows(tool("run_sql", branch="prices", sql="SELECT extname FROM pg_extension")) == [["plpgsql"]]

        diff = tool("diff_branch", branch="prices")
        (changed,) = diff["tables"][0]["rows"]
        assert (changed["old"]["price"], changed["new"]["price"], diff["summary"]["schema_changes"]) == ("2", "3", 1)
        assert tool("get_diff", diff_id=diff["id"]).items() <= diff.items()
        shop.sql("UPDATE product SET price = 4 WHERE name = 'pen'")
        opened = tool("open_merge_request", branch="prices", title="Raise a price")
        id = opened["merge_request"]["id"]
        assert opened["merge_request"]["status"] == "conflicts" and len(opened["conflicts"]) == 1
        assert opened["statements"] == diff["statements"] and len(diff["statements"]) == 1
        tool("run_sql", branch="prices", sql="UPDATE product SET price = price + 1")
        api("PUT", f"{shop.project}/merge_rules", {"merge_rules": [{"table": "product", "column": "price", "rule": "once"}]})
        request = tool("update_merge_request", merge_request_id=id, description="Both prices")["merge_request"]
        assert (request["status"], request["description"], request["approval"]) == ("ready", "Both prices", {"required": True, "approved": False})
        assert tool("get_diff", diff_id=request["diff_id"], rows_per_table=1)["tables"][0]["rows_truncated"]
        assert shop.sql("SELECT sum(price) FROM product") == 13

        path, revision = f"{shop.project}/merge_requests/{id}", {"revision": request["revision"]}
        for action in ("approve", "merge"):
            Api(api.cluster, agent_key).expect_error(403, "POST", f"{path}/{action}", revision)
            api("POST", f"{path}/{action}", revision)
        wait_until(lambda: tool("get_merge_request", merge_request_id=id)["merge_request"]["status"] == "merged", 120, "the merge")
        assert shop.sql("SELECT sum(price) + count(note) FROM product") == 14

        backfill = "ALTER TABLE product ADD cents int; UPDATE product SET cents = 100 * price;"
        tool("run_sql", branch="prices", sql=backfill)
        shop.sql("INSERT INTO product (name) VALUES ('cap')")
        opened = tool("open_merge_request", branch="prices", title="Add cents")
        assert opened["statements"] == [backfill] and "statements_incomplete" not in opened
        assert [each["kind"] for each in opened["merge_request"]["result"]["problems"]] == ["missed_rows"]
        for arguments, updated in ({"accept": ["missed_rows"]}, 2), ({"migration": backfill, "accept": []}, 3), ({"schema_only": True}, 0):
            request = tool("update_merge_request", merge_request_id=opened["merge_request"]["id"], **arguments)["merge_request"]
            assert (request["status"], request["result"]["totals"]["updated"]) == ("ready", updated), arguments
        shop.sql("DELETE FROM product WHERE name = 'cap'")
        api("POST", f"{shop.project}/merge_requests/{request['id']}/close")
        api("POST", f"{shop.project}/branches/{created['branch']['id']}/restore", {"source_branch_id": shop.id})
        assert "statements" not in tool("diff_branch", branch="prices")
        assert tool("delete_branch", branch="prices")["status"] == "finished"
        assert "not found" in tool.error("run_sql", branch="prices", sql="SELECT 1")
        assert tool.called == {each["name"] for each in tool.connection["tools"]}


def test_the_statements_that_were_committed_are_offered_as_a_migration(agent):
    branch = agent("create_branch")["branch"]["id"]
    agent("run_sql", branch=branch, sql="ALTER TABLE product ADD label text")
    agent("run_sql", branch=branch, sql="BEGIN; DELETE FROM product; ROLLBACK")
    agent.error("run_sql", branch=branch, sql="DELETE FROM product; SELECT 1 / 0")
    agent("run_sql", branch=branch, sql="UPDATE product SET label = name || $1 WHERE price > $2 -- all", parameters=["'s \\", 5])
    agent("run_sql", branch=branch, sql="SELECT 1 AS one INTO other")
    for _ in range(3):
        agent("run_sql", branch=branch, sql="TABLE product")
    diff = agent("diff_branch", branch=branch)
    # A query is listed if another session, such as autovacuum, has committed meanwhile.
    statements = [each for each in diff["statements"] if each != "TABLE product;"]
    assert len(statements) == 3 and len(diff["statements"]) < 6 and "statements_incomplete" not in diff

    opened = agent("open_merge_request", branch=branch, title="Labels", migration="\n".join(statements), with_rows=True)
    request = opened["merge_request"]
    assert (request["status"], "statements" in opened) == ("ready", False), request
    assert agent("get_diff", diff_id=request["diff_id"])["tables"] == []


def test_the_earlier_protocol_and_the_reference_page(api, agent, agent_key):
    with connect(api, agent_key, "legacy") as tool:
        assert tool.connection["version"] == "2025-11-25" and tool.connection["tools"] == agent.connection["tools"]
        assert tool("list_projects") == agent("list_projects")
        assert tool.send("merge")["code"] == agent.send("merge")["code"] == -32602
        assert 'unknown tool "merge". The tools are: ' in agent.send("merge")["message"]
    lines = (ROOT / "docs/reference/mcp.md").read_text().splitlines()
    for each in agent.connection["tools"]:
        (line,) = [line for line in lines if line.startswith(f"| `{each['name']}` |")]
        assert [name for name in each["inputSchema"]["properties"] if f"`{name}`" not in line] in ([], ["project"]), line


def test_no_tool_reaches_the_parent(shop, agent):
    samples = {"sql": "DELETE FROM product", "title": "t"}
    for each in agent.connection["tools"]:
        if "branch" in each["inputSchema"]["required"]:
            for name in ("main", shop.id):
                arguments = {field: samples.get(field, name) for field in each["inputSchema"]["required"]}
                assert "only the expiring branches" in agent.error(each["name"], **arguments), each["name"]


def test_sql_is_bounded_and_its_errors_are_explained(agent):
    branch = agent("create_branch")["branch"]["id"]

    def run(sql, **options):
        return agent("run_sql", branch=branch, sql=sql, **options)

    def fail(sql, **options):
        return agent.error("run_sql", branch=branch, sql=sql, **options)

    created, inserted, last = run("CREATE TABLE n (x int); INSERT INTO n SELECT generate_series(1, 1500) RETURNING x; SELECT 1")["results"]
    assert (len(inserted["rows"]), inserted["row_count"], inserted["rows_truncated"], last["rows_truncated"]) == (1000, 1500, True, True)
    (wide,) = run("SELECT repeat('€', 20000) FROM n LIMIT 300")["results"]
    assert wide["values_truncated"] and wide["rows_truncated"] and 50 < len(wide["rows"]) < 110 and wide["rows"][0][0].startswith("€" * 3333)
    assert "larger than 16 MB" in fail("SELECT repeat('x', 17000000)")
    assert "canceled after its timeout" in fail("SET statement_timeout = 0; DELETE FROM n; SELECT pg_sleep(600)", timeout_seconds=1)
    assert "division by zero" in fail("DELETE FROM n; SELECT 1 / 0")
    assert "rolled back" in fail("BEGIN; DELETE FROM n")
    assert "INSERT" in fail("COPY n FROM STDIN")
    assert "terminating" in fail("SELECT pg_terminate_backend(pg_backend_pid())")
    assert "during recovery" in fail("BEGIN READ WRITE; DELETE FROM n; COMMIT", read_only=True)
    assert rows(run("SELECT count(*), pg_is_in_recovery() FROM n", read_only=True)) == [["1500", "t"]]
    assert rows(run("COPY (SELECT 1, 2) TO STDOUT")) == [["1\t2\n"]] and run("")["results"] == []
    assert run("DO $$BEGIN RAISE NOTICE 'hello'; END$$")["notices"] == ["hello"]
    run(f"CREATE TABLE wide ({', '.join(f'column_with_a_long_name_{i} int' for i in range(600))})")
    assert len(agent("describe_schema", branch=branch, table="public.wide")["tables"][0]["columns"]) == 600

    assert "does not exist" in fail("SELECT 1", database="nothing") and "reserved" in fail("SELECT 1", role="cloud_admin")
    assert "must match" in fail("SELECT 1\0") and "must match" in fail("SELECT 1", timeout_seconds=101)
    assert "no argument 'readonly'" in fail("SELECT 1", readonly=True) and "required" in agent.error("run_sql", branch=branch)


def test_tools_have_the_rights_of_the_key(api, shop, main):
    on_main = {"project": "shop", "branch": "main"}
    with connect(api, api.cluster.key("reader", "--read-only").key) as reader:
        assert "2 projects" in reader.error("list_branches") and reader("list_branches", project="shop")
        assert "read-only" in reader.error("run_sql", sql="SELECT 1", **on_main)
    with connect(api, api.cluster.key("ci", "--project", "shop").key) as member:
        output = member("run_sql", sql="SELECT pg_is_in_recovery(), count(*) FROM product", **on_main)
        assert output["read_only"] and rows(output) == [["t", "2"]]
        assert "read-only" in member.error("run_sql", sql="DELETE FROM product", **on_main)
        assert "protected" in member.error("get_connection_string", **on_main) and member("describe_schema", **on_main)["tables"]
    with connect(api, api.key) as owner:
        child = main.child()
        on_child = {"project": main.project_id, "branch": child.id, "sql": "SELECT current_user"}
        assert rows(owner("run_sql", **on_child)) == [["neondb_owner"]]
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["192.0.2.1"]}}}})
        assert "allowed addresses" in owner.error("run_sql", **on_child)
        api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": ["127.0.0.1"]}}}})
        assert owner("run_sql", **on_child)
        as_admin(child, "CREATE ROLE boss SUPERUSER; GRANT boss TO neondb_owner")
        assert owner.error("run_sql", role="neondb_owner", **on_child)
    tickets = api("GET", "/audit_log?limit=100")["entries"]
    assert {"ci", "tests"} <= {each["actor"]["name"] for each in tickets if each["kind"] == "sql_ticket"}


def test_the_endpoint_needs_a_key_and_refuses_web_pages(api, agent_key):
    ping, key = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "ping"}), {"Authorization": f"Bearer {agent_key}"}
    anonymous = Console(api.cluster)
    assert anonymous.fetch("POST", "/mcp", ping, key)[0].status == 200
    response, _ = operator_console(api.cluster).fetch("POST", "/mcp", ping)
    assert (response.status, response.getheader("WWW-Authenticate")) == (401, "Bearer")
    assert anonymous.fetch("POST", "/mcp", ping, key | {"Origin": f"http://localhost:{api.cluster.proxy_port}"})[0].status == 403
    assert anonymous.fetch("GET", "/mcp", None, key)[0].status == 405


@pytest.mark.long
def test_the_sql_of_the_tools_and_of_new_passwords_works_in_every_version(make_cluster_of):
    versions = sorted(int(each.name[1:]) for each in PG_DISTRIB_DIR.glob("v[0-9][0-9]"))
    if not versions:
        pytest.skip("no PostgreSQL versions: see scripts/pg_versions")
    api = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api
    for version in versions:
        parent = api.project(pg_version=version)
        parent.sql("CREATE TABLE inherited (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY)")
        api("POST", parent.endpoint + "/suspend")  # saves the statistics, which a child inherits
        with connect(api, api.cluster.key("agent", "--project", parent.project_id, "--branches-of", "main").key) as tool:
            tool("create_branch", name="work")
            (table,) = tool("describe_schema", branch="work")["tables"]
            assert table["constraints"] == ["inherited_pkey PRIMARY KEY (id)"], version
            queries = " ".join(each["query"] for each in tool("list_slow_queries", branch="work", limit=100)["queries"])
            assert "pg_get_partkeydef" in queries and "CREATE TABLE inherited" not in queries, version
            assert "canceled" in tool.error("run_sql", branch="work", sql="SELECT pg_sleep(600)", timeout_seconds=1), version
        api("DELETE", parent.project)
