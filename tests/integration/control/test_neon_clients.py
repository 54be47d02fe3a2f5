"""Runs Neon's command-line clients and SDK from npm against the API, changing only the base URL."""

import json
import os
import subprocess

import psycopg
import pytest

from harness.control_plane import Branch, node_modules


@pytest.fixture
def node(api, temp_dir):
    # Resolve *.localhost to 127.0.0.1, as systemd-resolved and macOS do. glibc alone does not.
    (temp_dir / "resolver.js").write_text("""for (const dns of [require("dns"), require("dns/promises")]) {
        const lookup = dns.lookup;
        dns.lookup = (host, ...rest) => lookup(host.endsWith(".localhost") ? "127.0.0.1" : host, ...rest); }
        require("module").syncBuiltinESMExports();""")

    def run(*arguments, cwd=temp_dir):
        env = {"NODE_OPTIONS": f"--require {temp_dir}/resolver.js",
               "PATH": os.environ["PATH"], "HOME": str(temp_dir), "CI": "true", "NEON_API_KEY": api.key,
               "NEON_API_HOST": f"http://127.0.0.1:{api.cluster.api_port}/api/v2"}
        result = subprocess.run(["node", *arguments], cwd=cwd, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180)
        assert result.returncode == 0, (arguments, result.stdout, result.stderr)
        return json.loads(result.stdout) if result.stdout.startswith(("{", "[")) else result.stdout.strip()
    return run


def client(node, name):
    program = node_modules() / {"neon": "neon/dist/cli.js", "neonctl": "neonctl/bin/cli.js"}[name]
    return lambda words: node(program, *words.split(), "--no-analytics", "--output", "json")


def value(uri, query):
    with psycopg.connect(uri, hostaddr="127.0.0.1", autocommit=True) as connection:
        cursor = connection.execute(query)
        return cursor.description and cursor.fetchone()[0]


def names(listed):
    return sorted(each["name"] for each in listed)


def test_the_sdk_makes_a_branch_and_the_command_line_wakes_it(node, main):
    seen = node("--input-type=module", "-e", """
        import { createNeonClient } from "@neon/sdk";
        const neon = createNeonClient({ apiKey: process.env.NEON_API_KEY, baseUrl: process.env.NEON_API_HOST, throwOnError: true,
                                        waitForReadiness: true });
        const projectId = process.argv[1];
        const { branch, endpoint, connectionString } = await neon.branches.createAndConnect({ projectId, name: "sdk" });
        await neon.postgres.endpoints.suspend({ projectId, endpointId: endpoint.id });
        const reset = await neon.branches.resetFromParent({ projectId, branchId: branch.id });
        console.log(JSON.stringify({ connectionString, reset, parent: await neon.branches.getDefault({ projectId }) }));
        """, main.project_id, cwd=node_modules().parent)
    assert seen["reset"]["parent_id"] == seen["parent"]["id"] == main.id
    uri = client(node, "neon")(f"connection-string sdk --project-id {main.project_id}")
    assert "channel_binding=require" in uri and value(uri, "TABLE t") == value(seen["connectionString"], "TABLE t") == 1


def test_the_calls_of_the_create_branch_action(node, main):
    """Uses the same library as the action, which builds its connection strings from the endpoint's host."""
    seen = node("-e", """(async projectId => {
        const api = require("@neondatabase/api-client").createApiClient({ apiKey: process.env.NEON_API_KEY, baseURL: process.env.NEON_API_HOST });
        const named = async search => (await api.listProjectBranches({ projectId, search, limit: 10000 })).data.branches;
        const [parent] = await named("main");
        await api.createProjectBranch(projectId, { branch: { name: "preview/pr-7", parent_id: parent.id }, annotation_value: { "github-pr-number": "7" },
                                                   endpoints: [{ type: "read_write", suspend_timeout_seconds: 0 }] });
        const [{ id }] = await named("preview/pr-7");
        await api.getProjectBranchDatabase(projectId, id, "neondb");
        await api.getProjectBranchRole(projectId, id, "neondb_owner");
        console.log(JSON.stringify({ ...(await api.listProjectBranchEndpoints(projectId, id)).data.endpoints[0],
                                     ...(await api.getProjectBranchRolePassword(projectId, id, "neondb_owner")).data }));
        })(process.argv[1])""", main.project_id, cwd=node_modules().parent)
    for host in (seen["host"], seen["host"].replace(seen["id"], seen["id"] + "-pooler")):
        assert value(f"postgresql://neondb_owner:{seen['password']}@{host}/neondb?sslmode=require", "TABLE t") == 1


def test_a_schema_only_branch(node, main):
    created = client(node, "neon")(f"branches create --name empty --schema-only --project-id {main.project_id}")
    assert created["branch"]["init_source"] == "schema-only" and "parent_id" not in created["branch"]
    assert value(created["connection_uris"][0]["connection_uri"], "SELECT count(*) FROM t") == 0


@pytest.mark.long
def test_the_library_anonymizes_a_branch(node, main):
    seen = node("-e", """(async projectId => {
        const api = require("@neondatabase/api-client").createApiClient({ apiKey: process.env.NEON_API_KEY, baseURL: process.env.NEON_API_HOST });
        const { branch, connection_uris } = (await api.createProjectBranchAnonymized(projectId, {
            branch_create: { branch: { name: "masked" }, endpoints: [{ type: "read_write" }] } })).data;
        const waitWhile = async state => {
            for (;; await new Promise(resolve => setTimeout(resolve, 100))) {
                const status = (await api.getAnonymizedBranchStatus(projectId, branch.id)).data;
                if (status.state !== state) return status;
            }
        };
        await waitWhile("created");
        await api.updateMaskingRules(projectId, branch.id, { masking_rules: [
            { database_name: "neondb", schema_name: "public", table_name: "t", column_name: "x", masking_function: "anon.random_int_between(5, 9)" }] });
        await api.startAnonymization(projectId, branch.id);
        console.log(JSON.stringify({ ...await waitWhile("anonymizing"), ...connection_uris[0], ...(await api.getMaskingRules(projectId, branch.id)).data }));
        })(process.argv[1])""", main.project_id, cwd=node_modules().parent)
    assert seen["state"] == "anonymized" and len(seen["masking_rules"]) == 1
    assert 5 <= value(seen["connection_uri"], "TABLE t") <= 9


@pytest.mark.long
def test_the_calls_of_branchbench(api):
    """In BranchBench a commit is an LSN, from which it branches and to which it resets."""
    size = {"autoscaling_limit_min_cu": 2.0, "autoscaling_limit_max_cu": 2.0, "suspend_timeout_seconds": -1}
    root = api.project(name="project_macro_1", region_id="aws-us-east-1", history_retention_seconds=172800, default_endpoint_settings=size)
    root.sql("CREATE TABLE t AS SELECT 1 AS x")
    commit = root.sql("SELECT pg_current_wal_flush_lsn()::text")
    root.sql("UPDATE t SET x = 2")
    child = Branch(api, api("POST", f"{root.project}/branches", root.branch_request(parent_lsn=commit) | {"endpoints": [size | {"type": "read_write"}]}))
    child.uri = api("GET", f"{root.project}/connection_uri?branch_id={child.id}&database_name=neondb&role_name=neondb_owner&pooled=false")["uri"]
    assert child.sql("TABLE t") == 1
    api("POST", f"{child.endpoint}/suspend")
    api("DELETE", child.path)
    api("POST", f"{root.path}/restore", {"source_branch_id": root.id, "source_lsn": commit, "preserve_under_name": "backup"})
    assert root.sql("TABLE t") == 1 and root.get()["logical_size"] > 0
    window = "from=2020-01-01T00:00:00Z&to=2020-01-02T00:00:00Z&granularity=hourly&metrics=root_branch_bytes_month"
    assert api("GET", f"/consumption_history/v2/projects?project_ids={root.project_id}&{window}")["projects"]
    assert root.project_id in [each["id"] for each in api("GET", "/projects?limit=100")["projects"]]
    api("DELETE", root.project)


@pytest.mark.long
@pytest.mark.parametrize("name", ["neon", "neonctl"])
def test_each_command_of_both_clients(node, name):
    neon = client(node, name)
    assert neon("me")["login"] == "tests"
    (organization,) = neon("orgs list")
    project = neon(f"projects create --name {name} --database shop --role clerk --cu 0.5-2")["project"]["id"]
    assert project in json.dumps(neon("projects list"))
    neon(f"projects update {project} --name renamed")
    assert neon(f"projects get {project}")["name"] == "renamed"
    neon(f"set-context --project-id {project} --org-id {organization['id']}")
    main = neon("connection-string --pooled")
    value(main, "CREATE TABLE t AS SELECT 1 AS x")
    lsn = value(main, "SELECT pg_current_wal_flush_lsn()::text")
    dev = neon("branches create --name new --suspend-timeout 60")["connection_uris"][0]["connection_uri"]
    neon("branches rename new dev")
    value(main, "UPDATE t SET x = 2; CREATE TABLE later ()")
    neon(f"branches create --name then --parent {lsn} --no-compute")
    assert "CREATE TABLE public.later" in str(neon("branches schema-diff dev main"))
    assert "CREATE TABLE public.later" in str(neon(f"branches schema-diff main ^self@{lsn}"))
    assert neon("branches reset dev --parent")["last_reset_at"] and value(dev, "TABLE t") == 2
    neon(f"branches restore dev main@{lsn} --preserve-under-name kept")
    assert value(dev, "TABLE t") == 1
    neon("branches set-expiration then --expires-at 2099-01-01T00:00:00Z")
    assert neon("branches get then")["expires_at"].startswith("2099")
    assert neon("branches add-compute main --type read_only")["type"] == "read_only"
    assert neon("branches set-default dev")["default"]
    neon("branches delete then")
    assert names(neon("branches list")) == ["dev", "kept", "main"]
    for kind, first in (("roles", "clerk"), ("databases", "shop")):
        neon(f"{kind} create --name added")
        assert names(neon(f"{kind} list")) == ["added", first]
        neon(f"{kind} delete added")
    assert {each["status"] for each in neon("operations list")} == {"finished"}
    neon("ip-allow add 10.0.0.0/8")
    with pytest.raises(psycopg.OperationalError):
        value(dev, "TABLE t")
    neon("ip-allow reset")
    neon(f"projects delete {project}")
    neon(f"projects recover {project}")
    assert value(dev, "TABLE t") == 1
    neon(f"projects delete {project}")


@pytest.mark.long
@pytest.mark.own_cluster
def test_the_commands_for_linking_snapshots_and_logs(node, main, temp_dir):
    neon, dev = client(node, "neon"), main.child(name="six")
    neon(f"link --project-id {main.project_id} --branch main")
    neon("checkout six")
    neon("env pull")
    assert dev.endpoint_id + "-pooler" in "".join(path.read_text() for path in temp_dir.glob(".env*"))
    assert "six" in str(neon("status"))
    neon("snapshots create --name good")
    dev.sql("UPDATE t SET x = 2; CREATE TABLE later ()")
    assert "later" in str(neon("diff main"))
    neon("snapshots update good --name better")
    assert names(neon("snapshots list")) == ["better"]
    neon("snapshots restore better --name look --target-branch six")
    neon("snapshots finalize look")
    assert dev.sql("TABLE t") == 1
    neon("snapshots delete better")
    neon("snapshots schedule set --branch main --frequency weekly --day 3 --hour 4")
    assert "weekly" in str(neon("snapshots schedule get --branch main"))
    assert "ready to accept" in str(neon("logs query --branch main --since 30m --source pg_endpoint --limit 1000"))
    assert "LOG" in neon(f"logs field-values {neon('logs fields')['fields'][2]}")["values"]
    assert "public" in str(neon("inspect db table-sizes --branch main"))
    neon(f"api-keys revoke {neon('api-keys create --name brief')['id']}")
    assert names(neon("api-keys list")) == ["tests"]
    assert neon("api /regions")["regions"]


@pytest.mark.long
def test_the_data_api_commands(node, api):
    branch = api.project()

    def data_api(words):
        return client(node, "neon")(f"data-api {words} --project-id {branch.project_id}")

    url = data_api("create --auth-provider external --jwks-url https://keys.invalid/jwks --provider-name shop --add-default-grants")["url"]
    branch.sql("CREATE TABLE item AS SELECT generate_series(1, 3) AS id; GRANT SELECT ON item TO anonymous")
    data_api("update --db-anon-role anonymous")
    data_api("update --db-max-rows 2")
    data_api("refresh-schema")
    assert data_api("get")["settings"].items() >= {"db_anon_role": "anonymous", "db_max_rows": 2, "db_schemas": ["public"]}.items()
    assert node("-e", "fetch(process.argv[1]).then(r => r.text()).then(console.log)", url + "/item?order=id") == [{"id": 1}, {"id": 2}]
    data_api("delete")
    api.expect_error(404, "GET", branch.path + "/data-api/neondb")
