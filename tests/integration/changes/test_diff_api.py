"""Goal: diffs work through the API and `helium diff`, with an ordinary role's rights, and leave nothing behind.
Method: real branches. The comparison itself is tested with random histories elsewhere.
"""

import datetime
import json
import os
import pathlib
import signal
import subprocess

import pytest

from harness import openapi
from harness.cluster import BIN, PG_BIN, wait_until
from harness.console import operator_console
from harness.control_plane import as_admin
from test_project_commands import Workstation, ca_file

pytestmark = pytest.mark.own_cluster

HOSTILE = "\x1b[2J\x07\u009b31m\u202e```"
# The planner evaluates the index's predicate, so a query on the table waits, but only on a read-only compute.
SLOW_TABLE = """
    CREATE FUNCTION slow() RETURNS int IMMUTABLE LANGUAGE plpgsql AS
      $$BEGIN PERFORM pg_sleep(600) WHERE current_setting('transaction_read_only') = 'on'; RETURN 0; END$$;
    CREATE TABLE slow (id int PRIMARY KEY);
    CREATE INDEX ON slow (id) WHERE id > slow()"""


def now():
    return f"{datetime.datetime.now(datetime.UTC):%FT%T.%fZ}"


def send(api, method, path, body=None):
    """Sends a request that must succeed. The response may have only fields that the OpenAPI file describes."""
    status, response = api.send(method, path, body)
    assert status < 300, response
    openapi.validate(method, path, status, response, closed=True)
    return response


def wait_for(api, path, field):
    while (job := send(api, "GET", path + "?wait=10")[field])["status"] == "running":
        pass
    return job | {"path": path}


def run_diff(branch, api=None, status="finished", **body):
    api = api or branch.api
    started = send(api, "POST", branch.project + "/diffs", {"to": {"branch_id": branch.id}} | body)["diff"]
    diff = wait_for(api, f"{branch.project}/diffs/{started['id']}", "diff")
    assert diff["status"] == status, diff
    return diff


def counts(diff):
    return {each["name"]: (each["rows_added"], each["rows_changed"], each["rows_removed"]) for each in diff["tables"]}


def helium(branch, *arguments, **options):
    return branch.api.cluster.run(*arguments, "--project", branch.project_id, **options)


def job_computes(cluster):
    return list(cluster.repo.glob("endpoints/job-*"))


def diff_programs(cluster):
    """Returns the /proc directories of the cluster's helium_diff processes."""
    def is_ours(process):
        try:
            return (process / "cwd").readlink().is_relative_to(cluster.repo / "jobs")
        except OSError:
            return False
    return [each for each in pathlib.Path("/proc").glob("[0-9]*") if is_ours(each)]


@pytest.fixture(scope="module")
def shop(api):
    """The branch main, with a child `dev` that has changes. Tests must not change either."""
    main = api.project(name="shop")
    main.sql("""CREATE TABLE product (id int PRIMARY KEY, name text, price numeric);
                INSERT INTO product SELECT i, 'p' || i, 9.90 FROM generate_series(1, 20000) i;
                CREATE TABLE log (line text); CREATE UNLOGGED TABLE scratch (x int)""")
    main.dev = main.child(name="dev")
    main.dev.sql(f"""UPDATE product SET price = 10.89 WHERE id = 12; DELETE FROM product WHERE id = 13;
                     INSERT INTO product VALUES (0, '{HOSTILE}', NULL); INSERT INTO log VALUES ('a'), ('a');
                     CREATE TABLE "Big{HOSTILE}" AS SELECT i, repeat('ä', 6000) AS body FROM generate_series(1, 150) i""")
    main.sql("UPDATE product SET name = 'only in main' WHERE id = 20000")
    return main


@pytest.fixture(scope="module")
def slow(api):
    """A branch whose diff and row history never end."""
    main = api.project()
    main.sql(SLOW_TABLE)
    child = main.child(name="slow")
    child.sql("INSERT INTO slow VALUES (1)")
    return child


BIG = f'public."Big{HOSTILE}"'


def test_a_diff_lists_the_changes_in_pages(api, shop):
    diff = run_diff(shop.dev)
    assert counts(diff) == {"public.product": (1, 1, 1), "public.log": (2, 0, 0), BIG: (150, 0, 0)}
    assert (diff["database_name"], diff["role_name"], diff["from"]["is_merge_base"]) == ("neondb", "neondb_owner", True)
    assert [each["change"] for each in diff["schema_changes"] if each["kind"] == "table"] == ["added"]
    assert "public.scratch" in [each["name"] for each in diff["not_compared"]]
    assert diff["statistics"]["rows_read"] < 2000
    ids = {each["name"]: each["id"] for each in diff["tables"]}

    def pages(table, query):
        found, cursor = [], ""
        while cursor is not None:
            page = send(api, "GET", f"{diff['path']}/rows?table={ids[table]}&cursor={cursor}&{query}")
            found.append(page["rows"])
            cursor = page["pagination"].get("next")
        return found

    rows = {row["change"]: row for row, in pages("public.product", "limit=1")}
    assert rows["changed"] == {"change": "changed", "changed_columns": ["price"], "count": 1,
                               "old": {"id": "12", "name": "p12", "price": "9.90"}, "new": {"id": "12", "name": "p12", "price": "10.89"}}
    assert (rows["added"]["new"], rows["removed"]["new"]) == ({"id": "0", "name": HOSTILE, "price": None}, None)
    assert pages("public.log", "")[0][0]["count"] == 2
    whole = pages(BIG, "limit=1000&value_bytes=0")
    assert len(whole) == 2 and sorted(int(row["new"]["i"]) for page in whole for row in page) == list(range(1, 151))
    cut = pages(BIG, "limit=1000&value_bytes=5")[0][0]
    assert (cut["new"]["body"], cut["truncated_columns"]) == ("ää", ["body"])
    api.expect_error(404, "GET", f"{diff['path']}/rows?table=99")
    api.expect_error(404, "GET", f"{shop.project}/row_histories/{diff['id']}")

    wait_until(lambda: not job_computes(api.cluster), what="the removal of the computes")
    send(api, "DELETE", diff["path"])
    api.expect_error(404, "GET", diff["path"])
    assert not list(api.cluster.repo.glob(f"jobs/*/{diff['id']}*"))


@pytest.mark.long
def test_the_command_prints_each_form_from_another_machine(api, shop, tmp_path):
    remote = Workstation(tmp_path)
    remote("context", "add", "prod", f"https://api.helium.localhost:{api.cluster.api_port}", "--ca-file", ca_file(api), stdin=api.key)

    def diff(*arguments):
        return remote("diff", *arguments, "--project", "shop")

    text = diff("main", "dev", "--limit", "5")
    for line in ("~ id=12  price: 9.90 -> 10.89", "- id=13, name='p13', price=9.90", "+ line='a' (2 times)",
                 "~ id=20000  name: 'only in main' -> 'p20000'", r"+ id=0, name='\x1b[2J\x07\u009b31m\u202e```', price=NULL"):
        assert line in text.splitlines(), text
    assert "More rows differ" in text and "Not compared: public.scratch" in text
    as_json, comment = diff("dev", "--json"), diff("dev", "--schema-only", "--markdown")
    assert not set(HOSTILE.rstrip("`")) - set("[2J31m") & set(text + as_json + comment)
    assert {each["name"]: len(each["rows"]) for each in json.loads(as_json)["tables"]} == {"public.product": 3, "public.log": 1, BIG: 150}
    assert "+ table " in comment and "p12" not in comment
    assert [line for line in comment.splitlines() if line.startswith("```")] == ["```diff", "```"]
    assert "public.product  1 added, 1 changed, 1 removed" in diff("dev", "--summary", "--table", "product", "--full")
    assert remote.run("diff", "dev", "--exit-code", "--table", "log", "--project", "shop").returncode == 3
    assert diff("dev", "dev", "--exit-code").endswith("No differences.")


@pytest.mark.long
def test_the_sql_turns_the_first_state_into_the_second(api, shop):
    copy = shop.child(name="copy")
    script = helium(shop, "diff", "main", "dev", "--sql").stdout
    assert len(script.encode()) > 1 << 20  # several pages
    subprocess.run([PG_BIN / "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", copy.uri], input=script, text=True, check=True,
                   stdout=subprocess.DEVNULL)
    after = run_diff(shop.dev, **{"from": {"branch_id": copy.id}})
    assert (after["tables"], after["schema_changes"]) == ([], [])


@pytest.mark.long
def test_states_can_be_times_lsns_and_snapshots(api):
    main = api.project(store_passwords=False)
    main.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
    time, lsn = now(), main.sql("SELECT pg_current_wal_flush_lsn()::text")
    api("POST", main.path + "/snapshot?name=before")
    child = main.child(name="a@b")
    child.uri = main.uri.replace(main.endpoint_id, child.endpoint_id)
    child.sql("INSERT INTO t VALUES (7)")
    main.sql("INSERT INTO t VALUES (2); ALTER ROLE neondb_owner PASSWORD 'another long password'")
    for first in (f"main@{time}", f"@{lsn}", "before"):
        assert "+ id=2" in helium(main, "diff", first, "main@now").stdout
    assert counts(json.loads(helium(main, "diff", "main", "--base-with", "a@b", "--json").stdout)) == {"public.t": (1, 0, 0)}

    # The fork stays readable after its history has expired.
    api.cluster.helium("tenant", "config", "--pitr-interval", "0", "--tenant-id", main.project_id)
    api.cluster.helium("tenant", "gc", "--tenant-id", main.project_id)
    assert "+ id=7" in helium(main, "diff", "a@b").stdout

    for arguments, message in ((["main"], "has no parent"), (["mian"], "did you mean"), (["main@then", "main"], "then"),
                               (["main@in 1 hour", "main"], "future"), (["a@b@0/100", "main"], "before the start"),
                               (["a@b", "--database", "none"], "database 'none' does not exist"),
                               (["a@b", "--table", "none"], "none"), (["a@b", "--role", "cloud_admin"], "superuser")):
        assert message in api.cluster.expect_error("diff", *arguments, "--project", main.project_id)

    assert list(api.cluster.repo.glob(f"jobs/{main.project_id}/*"))
    api("DELETE", main.project)
    wait_until(lambda: not (api.cluster.repo / "jobs" / main.project_id).exists(), what="the deletion of the results")


def test_a_diff_has_only_the_rights_of_its_role(api):
    main = api.project()
    api("POST", main.path + "/roles", {"role": {"name": "chief"}})
    as_admin(main, "GRANT cloud_admin TO chief; CREATE ROLE clerk LOGIN; CREATE TABLE secret (x text)")
    child = main.child()
    as_admin(child, "INSERT INTO secret VALUES ('hidden')")
    diff = run_diff(child, role_name="clerk")
    assert diff["tables"] == [] and "public.secret" in [each["name"] for each in diff["not_compared"]]
    assert "superuser" in run_diff(child, role_name="chief", status="failed")["error"]["message"]


def test_who_may_read_a_diff(api, shop):
    operator = operator_console(api.cluster)
    viewer, member = (operator.invite(f"{role}@example.com", role) for role in ("viewer", "member"))
    diff = run_diff(shop.dev, member, tables=["log"], **{"from": {"branch_id": shop.id}})
    reads = [diff["path"], diff["path"] + "/rows?table=1", diff["path"] + "/sql"]
    request = {"from": {"branch_id": shop.id}, "to": {"branch_id": shop.dev.id}}
    for caller in (viewer, api.cluster.key("reader", "--read-only")):
        caller.expect_error(403, "POST", shop.project + "/diffs", request)
        for path in reads:
            caller.expect_error(403, "GET", path)
    other = api.project()
    api.expect_error(404, "GET", f"{other.project}/diffs/{diff['id']}")
    api.expect_error(404, "POST", other.project + "/diffs", request)
    entry, = [each for each in operator("GET", "/audit_log?limit=100")["entries"] if diff["id"] in json.dumps(each) and "to_lsn" in json.dumps(each)]
    assert "member@example.com" in json.dumps(entry)

    api("PATCH", shop.path, {"branch": {"protected": True}})
    try:
        assert member("GET", reads[1])["rows"]
        api("PATCH", shop.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
        for caller in (member, api.cluster.key("ci", "--project", shop.project_id)):
            caller.expect_error(403, "POST", shop.project + "/diffs", request)
            caller.expect_error(403, "POST", shop.project + "/row_histories", {"branch_id": shop.id, "table": "product", "key": {"id": "1"}})
            caller.expect_error(403, "GET", shop.dev.path + "/compare_schema?db_name=neondb")
            for path in reads:
                caller.expect_error(403, "GET", path)
        # The member's own branch stays readable, but not the part of its history that belongs to the protected one.
        started = member("POST", shop.project + "/row_histories", {"branch_id": shop.dev.id, "table": "product", "key": {"id": "12"}})
        history = wait_for(member, f"{shop.project}/row_histories/{started['row_history']['id']}", "row_history")
        assert [(each["change"], each["committed_at"] is None) for each in history["versions"]] == [("changed", False), ("unknown", True)]
    finally:
        api("PATCH", shop.path, {"branch": {"protected": False}})


def test_compare_schema_gives_a_unified_diff(api, shop):
    def compare(branch, query=""):
        return send(api, "GET", f"{branch.path}/compare_schema?db_name=neondb{query}")["diff"]

    assert compare(shop.dev).startswith("--- a/neondb\n+++ b/neondb\n@@ ") and '\n+CREATE TABLE public."Big' in compare(shop.dev)
    assert '\n-CREATE TABLE public."Big' in compare(shop, f"&base_branch_id={shop.dev.id}")
    assert compare(shop.dev, f"&lsn={shop.dev.get()['parent_lsn']}") == ""
    assert compare(shop, f"&base_branch_id={shop.dev.id}&base_lsn={shop.dev.get()['parent_lsn']}") == ""
    assert "base_branch_id" in api.expect_error(400, "GET", shop.path + "/compare_schema?db_name=neondb")


def test_ctrl_c_cancels_a_diff_whose_program_has_no_privileges(api, slow):
    cluster = api.cluster
    with subprocess.Popen([BIN / "helium", "diff", "slow", "--project", slow.project_id], env=os.environ | {"HELIUM_REPO_DIR": cluster.repo},
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as command:
        try:
            assert command.stderr.readline().endswith(" ...\n")
            wait_until(lambda: any("helium_diff" in str((each / "exe").readlink()) for each in diff_programs(cluster)), what="helium_diff")
            program, = diff_programs(cluster)
            assert "Uid:\t0\t" not in (program / "status").read_text()
            assert "unlimited" not in next(line for line in (program / "limits").read_text().splitlines() if "file size" in line)
            assert b"HOME=" not in (program / "environ").read_bytes()
            api("PATCH", slow.path, {"branch": {"name": "slow"}})  # the diff locks nothing
            assert len(api("GET", slow.project + "/endpoints")["endpoints"]) == 2
            command.send_signal(signal.SIGINT)
            output, errors = command.communicate(timeout=60)
        finally:
            command.kill()
    assert (command.returncode, output) == (1, "") and "canceled" in errors
    wait_until(lambda: not job_computes(cluster) and not diff_programs(cluster), what="the end of the job")


def test_a_job_says_that_an_operation_has_stopped_its_compute(api, slow):
    branch = slow.child()
    request = {"from": {"branch_id": slow.get()["parent_id"]}, "to": {"branch_id": branch.id}}
    path = f"{slow.project}/diffs/" + api("POST", slow.project + "/diffs", request)["diff"]["id"]
    wait_until(lambda: diff_programs(api.cluster), 60, "the program")
    api.finish(api("DELETE", branch.path))
    assert "while the job read it" in wait_until(lambda: api("GET", path)["diff"].get("error"), 60, "the job's error")["message"]
    wait_until(lambda: not job_computes(api.cluster), what="the end of the job")


@pytest.mark.long
def test_a_crash_of_the_control_plane_fails_running_jobs_and_keeps_results(api, shop, slow):
    cluster, finished = api.cluster, run_diff(shop.dev, tables=["log"])
    request = {"branch_id": slow.id, "table": "slow", "key": {"id": "1"}}
    running = [api("POST", slow.project + "/row_histories", request)["row_history"]["id"] for _ in range(4)]
    api.expect_error(429, "POST", slow.project + "/diffs", {"to": {"branch_id": slow.id}})
    wait_until(lambda: len(diff_programs(cluster)) == 4, 60, "the programs")
    cluster.kill("control")
    wait_until(lambda: not diff_programs(cluster), what="the end of the programs")
    assert job_computes(cluster)
    cluster.start()
    for each in running:
        assert "restart" in api("GET", f"{slow.project}/row_histories/{each}")["row_history"]["error"]["message"]
    assert api("GET", finished["path"] + "/rows?table=1")["rows"]
    wait_until(lambda: not job_computes(cluster), what="the removal of the computes")
