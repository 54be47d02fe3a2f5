"""Goal: every feature works on a schema of the size that business applications have.
Method: one project with 1,000 generated tables and default settings. Each test uses a feature once, on all tables.
"""

import http.client
import json
import types
import urllib.parse

import psycopg
import pytest

from harness.agent_clients import mcp_client
from request_support import open_merge, rows

pytestmark = [pytest.mark.long, pytest.mark.own_cluster]

TABLES, COLUMNS = 1000, 20
LAST = f"table_{TABLES}"


def run(branch, *arguments):
    """Runs a `helium` command in the branch's project. One that merges all tables takes minutes on a busy machine."""
    return branch.api.cluster.run(*arguments, "--project", branch.project_id, timeout=900)


def create_table(number):
    """Each table has a sequence, two indexes, a TOAST table, two rows, and a foreign key to an earlier table."""
    others = ", ".join(f"column_{each} {('int', 'text', 'numeric', 'timestamptz')[each % 4]}" for each in range(5, COLUMNS + 1))
    return f"""CREATE TABLE table_{number} (id serial PRIMARY KEY, parent int REFERENCES table_{max(number // 2, 1)},
                                            email text UNIQUE, amount int NOT NULL CHECK (amount >= 0), {others});
               INSERT INTO table_{number} (parent, email, amount) VALUES (1, 'ann@corp.test', 1), (2, 'bob@corp.test', 1)"""


def for_each_table(branch, statement):
    """Runs the statement for all tables in one transaction, and returns the transaction's id."""
    with branch.connect() as connection, connection.transaction():
        connection.execute("; ".join(statement.format(f"table_{number}") for number in range(1, TABLES + 1)))
        return connection.execute("SELECT pg_current_xact_id()::text").fetchone()[0]


def total(branch, value="amount"):
    with branch.connect() as connection:
        return sum(connection.execute(f"SELECT coalesce(sum({value}), 0) FROM table_{number}").fetchone()[0] for number in range(1, TABLES + 1))


def copy_of(branch, name, kind):
    uri = run(branch, "branch", "create", name, kind).stdout.strip()
    return types.SimpleNamespace(connect=lambda: psycopg.connect(uri, autocommit=True))


@pytest.fixture(scope="module")
def large(api):
    """Tests must not change this branch."""
    branch = api.project()
    with branch.connect() as connection:
        for first in range(1, TABLES + 1, 100):
            connection.execute("; ".join(map(create_table, range(first, min(first + 100, TABLES + 1)))))
    return branch


@pytest.fixture(scope="module")
def changed(large):
    """The branch `source` has changed a row and the schema of every table of its parent `target`."""
    target = large.child(name="target")
    source = target.child(name="source")
    for_each_table(source, "ALTER TABLE {0} ADD COLUMN a_column_of_the_next_release text; UPDATE {0} SET amount = 2 WHERE id = 1")
    return source, target


def test_a_schema_is_dumped_and_compared(api, changed):
    source, _ = changed
    assert api("GET", f"{source.path}/schema?db_name=neondb")["sql"].count("CREATE TABLE") == TABLES
    assert api("GET", f"{source.path}/compare_schema?db_name=neondb")["diff"].count("+    a_column_of") == TABLES


def test_a_diff_and_the_tools_of_agents_list_all_tables(api, changed):
    source, _ = changed
    source.sql("CREATE VIEW the_last_relation AS SELECT 1")
    diff = json.loads(run(source, "diff", "source", "--json").stdout)
    assert len(diff["tables"]) == diff["summary"]["rows_changed"] == TABLES and len(diff["schema_changes"]) == TABLES + 1
    with mcp_client(f"http://127.0.0.1:{api.cluster.api_port}/mcp", api.key) as tool:
        assert len(tool("get_diff", project=source.project_id, diff_id=diff["id"])["tables"]) == TABLES
        pages = [tool("describe_schema", project=source.project_id, branch="source")]
        while "note" in pages[-1]:
            offset = int(pages[-1]["note"].split()[-1].rstrip("."))
            pages.append(tool("describe_schema", project=source.project_id, branch="source", offset=offset))
    names = [table["name"] for page in pages for table in page["tables"]]
    assert len(names) == len(set(names)) == TABLES + 1


def test_a_merge_with_a_migration(changed):
    source, target = changed
    request = open_merge(source, target).expect("ready")
    migration = request["scripts"]["before"] + request["scripts"]["after"] + "\n-- Reviewed."
    assert len(migration) > 64 << 10
    request.patch(migration=migration, with_rows=True).expect("ready").post("merge").expect("merged")
    assert total(target, "amount + length(coalesce(a_column_of_the_next_release, ''))") == 3 * TABLES


def test_a_branch_with_reserved_ids_is_merged(large):
    target = large.child()
    source = target.child(reserve_ids=1000)
    for branch in (source, target):
        for_each_table(branch, "INSERT INTO {} (amount) VALUES (1)")
    run(source, "merge", source.id, "--into", target.id, "--yes")
    assert total(target) == 4 * TABLES


def test_an_undo_and_the_history_of_a_row(large):
    branch = large.child(name="mistake")
    xid = for_each_table(branch, "UPDATE {} SET amount = 0")
    assert f"{2 * TABLES} updated" in run(branch, "undo", "transaction", xid, "--branch", "mistake", "--yes").stdout
    assert total(branch) == 2 * TABLES
    history = json.loads(run(branch, "row-history", LAST, "id=1", "--branch", "mistake", "--json").stdout)
    assert [each["values"]["amount"] for each in history["versions"]] == ["1", "0", "1"]


def test_an_anonymized_copy(api, large):
    names = {"database_name": "neondb", "schema_name": "public"}
    rules = [names | {"table_name": f"table_{number}", "column_name": column, "kind": kind}
             for number in range(1, TABLES + 1) for column, kind in (("id", "number"), ("email", "email"))]
    api("PATCH", f"{large.path}/masking_rules", {"masking_rules": rules})
    run(large, "masking", "set", LAST + ".*", "empty")
    assert run(large, "masking", "keep-remaining").stdout.count("neondb.public.") == (TABLES - 1) * (COLUMNS - 3)
    masked = copy_of(large, "masked", "--anonymized")
    assert total(masked, "(email ~ '@example.com$')::int") == 2 * (TABLES - 1)


def test_a_schema_only_copy(large):
    assert total(copy_of(large, "empty", "--schema-only")) == 0


def test_the_data_api(api, large):
    branch = large.child()
    body = {"add_default_grants": True, "settings": {"db_anon_role": "anonymous"}}
    path = urllib.parse.urlsplit(api("POST", f"{branch.path}/data-api/neondb", body)["url"]).path
    branch.sql("GRANT SELECT ON ALL TABLES IN SCHEMA public TO anonymous")
    connection = http.client.HTTPConnection("127.0.0.1", api.cluster.proxy_port, timeout=180)
    connection.request("GET", f"{path}/{LAST}?id=eq.2&select=id,table_{TABLES // 2}(email)")
    assert json.load(connection.getresponse()) == [{"id": 2, f"table_{TABLES // 2}": {"email": "bob@corp.test"}}]
    connection.close()


def test_an_export_is_imported(api, large, temp_dir):
    tenant = ["--tenant-id", large.project_id]
    api.cluster.helium("timeline", "export", "--branch-name", "main", "--to", temp_dir / "exported", *tenant, timeout=900)
    api.cluster.helium("timeline", "import", "--branch-name", "imported", "--from", temp_dir / "exported", *tenant, timeout=900)
    (imported,) = [each for each in api("GET", f"{large.project}/branches")["branches"] if each["name"] == "imported"]
    created = api("POST", f"{large.project}/endpoints", {"endpoint": {"branch_id": imported["id"], "type": "read_write"}})
    with psycopg.connect(large.uri.replace(large.endpoint_id, created["endpoint"]["id"])) as connection:
        assert connection.execute(f"SELECT email FROM {LAST} ORDER BY id").fetchall() == rows(large, f"SELECT email FROM {LAST} ORDER BY id")
