"""Goal: merges and undos work for an ordinary owner, and nothing changes a protected branch without an approval.
Method: the `helium` command and the API, against one cluster.
"""

import concurrent.futures
import contextlib
import json
import os
import pty
import signal
import subprocess

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, wait_until
from harness.console import operator_console
from harness.control_plane import Api, Branch, ControlPlaneCluster
from request_support import Pgbench, Request, hidden_timelines, merge, open_merge, rows, run, wait_for_clean_up

pytestmark = pytest.mark.own_cluster

PRICES = "SELECT id, price FROM product ORDER BY id"


@pytest.fixture
def shop(api):
    """The first branch of a new project."""
    branch = api.project()
    branch.sql("""CREATE TABLE product (id int PRIMARY KEY, name text, price int);
                  INSERT INTO product VALUES (1, 'a', 10), (2, 'b', 20), (3, 'c', 30)""")
    yield branch
    api("PATCH", branch.path, {"branch": {"protected": False}})
    # The removal of a rehearsal may still be in progress.
    wait_until(lambda: api.send("DELETE", branch.project)[0] != 423, 120, "the deletion of the project", 0.2)


def set_price(branch, product, price):
    branch.sql(f"UPDATE product SET price = {price} WHERE id = {product}")


def protect(branch):
    branch.api("PATCH", branch.path, {"branch": {"protected": True}})


CONVERSION = "ALTER TABLE product ALTER price TYPE int USING price * 100"


@pytest.mark.parametrize("late, source, risk", [
    ("INSERT INTO item VALUES (1)", "UPDATE product SET id = 9 WHERE id = 1; INSERT INTO product VALUES (1, 'x', 0)", "changed-key"),
    ("UPDATE product SET id = 9 WHERE id = 1; INSERT INTO product VALUES (1, 'x', 0)", "INSERT INTO item VALUES (1)", "changed-key"),
    pytest.param("UPDATE product SET id = 9 WHERE id = 1", "DELETE FROM product WHERE id = 1", "changed-key", marks=pytest.mark.long),
    pytest.param(CONVERSION + " + 1", CONVERSION + "; INSERT INTO product VALUES (4, 'd', 4)", "missed-rows", marks=pytest.mark.long),
    pytest.param("DELETE FROM product WHERE id = 1", "DELETE FROM product WHERE id = 1", None, marks=pytest.mark.long)],
    ids=["reference", "reuse", "key", "conversion", "harmless"])
def test_a_transaction_that_was_open_at_the_fork_counts_as_a_change_of_the_target(shop, tmp_path, late, source, risk):
    shop.sql("CREATE TABLE item (id int REFERENCES product ON UPDATE CASCADE); INSERT INTO product VALUES (5, 'a', 10)")
    with shop.connect() as connection, connection.transaction():
        connection.execute(late)
        shop.sql("CREATE TABLE later ()")  # Its commit also flushes the WAL of the open transaction.
        dev = shop.child(name="dev")
    dev.sql(source)
    (file := tmp_path / "migration.sql").write_text(CONVERSION)
    result = run(shop, "merge", dev.id, "--yes", *(["--migration", str(file), "--with-rows"] if CONVERSION in source else []), check=False)
    assert f"--accept {risk}" in result.stderr if risk else result.returncode == 0, result.stderr


@pytest.mark.long
def test_a_column_whose_creation_was_open_at_the_fork_is_not_the_branchs_new_column(shop, tmp_path):
    with shop.connect() as connection, connection.transaction():
        connection.execute("ALTER TABLE product ADD of_target text")
        shop.sql("CREATE TABLE later ()")
        dev = shop.child(name="dev")
    (file := tmp_path / "migration.sql").write_text("ALTER TABLE product ADD of_source text")
    dev.sql(file.read_text() + "; UPDATE product SET of_source = 'x' WHERE id = 1")
    assert "rename" not in run(shop, "diff", shop.id, dev.id).stdout.lower()
    run(shop, "merge", dev.id, "--yes", "--migration", str(file), "--with-rows")
    assert shop.sql("SELECT ARRAY[of_source, of_target] FROM product WHERE id = 1") == ["x", None]


@pytest.mark.long
def test_repeated_merges_in_both_directions_use_the_right_base(api, shop):
    dev = shop.child(name="dev", expires_at="2100-01-01T00:00:00Z")
    dev.sql("ALTER TABLE product ADD COLUMN color text; UPDATE product SET price = 11 WHERE id = 1")
    shop.sql("UPDATE product SET name = 'A' WHERE id = 1")
    first = merge(dev, shop)
    assert first["base"]["kind"] == "fork" and "color" in first["scripts"]["before"]
    assert rows(shop, "SELECT * FROM product WHERE id = 1") == [(1, "A", 11, None)]

    # With the fork as the base, the price of product 1 would be a conflict.
    set_price(shop, 1, 12)
    set_price(dev, 2, 21)
    diff = json.loads(run(dev, "diff", "dev", "--json").stdout)
    assert (diff["summary"]["rows_changed"], diff["schema_changes"]) == (1, [])
    back = merge(shop, dev)
    assert back["base"]["merge_request_id"] == first["id"]
    assert rows(dev, PRICES) == [(1, 12), (2, 21), (3, 30)]
    set_price(shop, 1, 13)
    assert merge(dev, shop)["base"]["merge_request_id"] == back["id"]
    assert rows(shop, PRICES) == [(1, 13), (2, 21), (3, 30)]

    # The snapshots of the three merges are invisible, and are deleted with the branch.
    wait_for_clean_up(shop, snapshots=3)
    assert api("GET", f"{shop.project}/snapshots")["snapshots"] == []
    assert len(api("GET", f"{shop.project}/branches?include_deleted=true")["branches"]) == 2
    assert len(api("GET", f"{shop.project}/storage")["branches"]) == 2
    api.cluster.configure(branches_max=3)
    try:
        shop.child(endpoint=False)
    finally:
        api.cluster.configure(branches_max=1000)
    api("DELETE", dev.path + "?hard_delete=true")
    wait_for_clean_up(shop, snapshots=0)
    wait_until(lambda: len(api.cluster.pageserver("GET", f"/v1/tenant/{shop.project_id}/timeline")) == 2, 60, "the purge of dev")


@pytest.mark.long
def test_changes_that_arrive_by_two_ways_count_once_and_renames_are_followed(shop):
    feature, staging = shop.child(), shop.child()
    feature.sql("""CREATE TABLE ledger (amount int); INSERT INTO ledger VALUES (100); UPDATE product SET price = 11 WHERE id = 1;
                   CREATE TABLE person (id int PRIMARY KEY, phone text)""")
    merge(feature, staging)
    merge(feature, shop)
    shop.sql("UPDATE product SET price = 10 WHERE id = 1; ALTER TABLE person RENAME phone TO mobile")
    staging.sql("INSERT INTO person VALUES (1, '111')")
    assert merge(staging, shop)["base"]["kind"] == "merge"
    assert rows(shop, "SELECT mobile, (SELECT sum(amount) FROM ledger), (SELECT min(price) FROM product) FROM person") == [("111", 100, 10)]

    # Each of two merges that cross takes a state that lacks the other one.
    set_price(staging, 2, 21)
    set_price(shop, 3, 31)
    for request in (open_merge(staging, shop), open_merge(shop, staging)):
        request.post("merge").expect("merged")
    assert "several merge bases" in run(shop, "merge", staging.id, "--yes", check=False).stderr


@pytest.mark.long
def test_a_part_of_a_branch_is_merged_once_and_the_next_merge_takes_the_rest(shop, tmp_path):
    shop.sql("""CREATE TABLE token (id uuid PRIMARY KEY); CREATE TABLE hidden (id int PRIMARY KEY);
                ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON hidden FOR INSERT WITH CHECK (true)""")
    dev, file = shop.child(), tmp_path / "migration.sql"
    file.write_text("ALTER TABLE product ADD cents int; UPDATE product SET cents = price * 100")
    dev.sql(file.read_text() + "; INSERT INTO hidden VALUES (1)")
    shop.sql("INSERT INTO product VALUES (4, 'd', 40)")
    merge(dev, shop, "--migration", str(file))
    assert "already run this migration" in run(shop, "merge", dev.id, "--yes", "--migration", str(file), check=False).stderr
    dev.sql("ALTER TABLE product RENAME cents TO amount; UPDATE product SET name = 'A' WHERE id = 1")
    assert merge(dev, shop, "--schema-only")["result"]["totals"]["updated"] == 0
    # Helium cannot tell the new name from a statement of the file that the source has not run.
    assert "other rows in public.product" in run(shop, "merge", dev.id, "--yes", check=False).stderr
    totals = merge(dev, shop, "--accept", "missed-rows")["result"]["totals"]
    assert (totals["inserted"], totals["updated"]) == (1, 1)
    assert rows(shop, "SELECT name, amount FROM product ORDER BY id") == [("A", 1000), ("b", 2000), ("c", 3000), ("d", 4000)]

    # The source, the copy of the base and the target each get another key, and the target must keep only its own.
    file.write_text("INSERT INTO token VALUES (gen_random_uuid())")
    dev.sql(file.read_text())
    merge(dev, shop, "--migration", str(file))
    assert "--accept changed-key" in run(shop, "merge", dev.id, "--yes", "--accept", "missed-rows", check=False).stderr
    assert shop.sql("SELECT count(*) FROM token") == 1

    # A merge of the schema does not hide the backfill from the next merge.
    dev = shop.child()
    dev.sql("ALTER TABLE product ADD label text; UPDATE product SET label = upper(name)")
    shop.sql("INSERT INTO product VALUES (5, 'e')")
    merge(dev, shop, "--schema-only")
    assert "filled column public.product.label" in run(shop, "merge", dev.id, "--yes", check=False).stderr


def test_a_protected_target_changes_only_as_an_admin_has_approved(api, shop):
    dev = shop.child()
    protect(shop)
    member = operator_console(api.cluster).invite("member@example.com", "member")
    project_key = api.cluster.key("ci", "--project", shop.project_id)
    dev.sql("UPDATE product SET price = price + 1")
    shop.sql("UPDATE product SET price = 0 WHERE id < 3")

    request = open_merge(dev, shop, member).expect("conflicts")
    assert request["conflict_count"] == 2 and request["approval"] == {"required": True, "approved": False}
    assert member("GET", f"{shop.project}/diffs/{request['diff_id']}")["diff"]["summary"]["rows_changed"] == 3
    page = request.conflicts("?limit=1")
    (one,), (two,) = page["conflicts"], request.conflicts("?cursor=" + page["pagination"]["next"])["conflicts"]
    assert [one[side]["price"] for side in ("base", "source", "target")] == ["10", "11", "0"]
    api.expect_error(409, "POST", request.path + "/approve", {"revision": 1})
    for status, fields in ((400, {"conflict_id": "x"}), (409, {"version": "x"}), (400, {"choice": "edit", "values": {"x": "1"}})):
        member.expect_error(status, "PATCH", request.path, {"resolutions": [{"conflict_id": one["id"], "choice": "source"} | fields]})
    request.patch(resolutions=[{"conflict_id": one["id"], "version": one["version"], "choice": "target"},
                               {"conflict_id": two["id"], "choice": "edit", "values": {"price": "25"}}]).expect("ready")
    assert request.conflicts()["conflicts"][1]["resolved_values"] == {"price": "25"}

    for caller in (member, project_key):
        caller.expect_error(403, "POST", request.path + "/approve", {"revision": request["revision"]})
        caller.expect_error(403, "POST", f"{shop.project}/branches", shop.branch_request(reserve_ids=10))
    for caller in (member, project_key, api):
        assert "no admin has approved" in caller.expect_error(403, "POST", request.path + "/merge", {"revision": request["revision"]})
    viewer = api.cluster.key("viewer", "--read-only")
    viewer.expect_error(403, "GET", request.path)
    assert not {"diff_id", "scripts", "migration", "result", "error"} & set(viewer("GET", f"{shop.project}/merge_requests")["merge_requests"][0])

    reviewed = request.post("approve", api)["revision"]
    request.patch(migration="UPDATE product SET name = 'scripted' WHERE price = 99", with_rows=True).expect("ready")
    member.expect_error(409, "POST", request.path + "/merge", {"revision": reviewed})
    member.expect_error(403, "POST", request.path + "/merge", {"revision": request["revision"]})
    api.expect_error(409, "POST", request.path + "/approve", {"revision": reviewed})
    assert rows(shop, "SELECT name, price FROM product WHERE id = 3") == [("c", 30)]

    set_price(dev, 3, 666)  # The request has pinned an earlier state.
    shop.sql("INSERT INTO product VALUES (4, 'd', 99)")
    run(shop, "merge-request", "approve", request["id"], "--revision", str(request["revision"]))
    request.post("merge").expect("merged")
    assert request["merged_by"] == "member@example.com"
    assert rows(shop, "SELECT name, price FROM product ORDER BY id") == [("a", 0), ("b", 25), ("c", 31), ("scripted", 99)]
    member.expect_error(409, "POST", request.path + "/merge", {"revision": request["revision"]})

    undo = Request(project_key, shop.project, kind="revert_merge", merge_request_id=request["id"]).expect("ready")
    project_key.expect_error(403, "POST", undo.path + "/merge", {"revision": 1})
    api("PATCH", shop.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
    member.expect_error(403, "GET", undo.path + "/conflicts")
    member.expect_error(403, "POST", f"{shop.project}/merge_requests", {"source_branch_id": dev.id})
    run(shop, "merge-request", "approve", undo["id"], "--yes")
    assert "Undid the changes" in run(shop, "merge-request", "apply", undo["id"], "--yes").stdout
    assert rows(shop, PRICES) == [(1, 0), (2, 0), (3, 30), (4, 99)]

    # The base of these two branches is a past state of the protected branches.
    protect(dev)
    cousins = {"source_branch_id": dev.child(endpoint=False).id, "target_branch_id": shop.child(endpoint=False).id}
    assert "cannot copy" in member.expect_error(403, "POST", f"{shop.project}/merge_requests", cousins)
    api("PATCH", dev.path, {"branch": {"protected": False}})  # The fixture deletes the project.


@pytest.mark.long
def test_a_merge_command_does_not_approve_what_somebody_else_has_added(api, shop):
    dev = shop.child()
    set_price(dev, 1, 11)
    protect(shop)
    key = api.cluster.key("intruder", "--project", shop.project_id)
    terminal, device = pty.openpty()
    set_price(shop, 1, 0)  # The command waits at this conflict.
    command = subprocess.Popen([api.cluster.bin / "helium", "merge", dev.id, "--project", shop.project_id], cwd=api.cluster.dir,
                               stdin=device, stderr=device, stdout=subprocess.DEVNULL)
    path = f"{shop.project}/merge_requests"
    path += "/" + wait_until(lambda: [each["id"] for each in key("GET", path)["merge_requests"] if each["status"] == "conflicts"], 120, "the conflict")[0]
    key("PATCH", path, {"migration": "DELETE FROM product WHERE price = 0 AND id = 2", "with_rows": True})
    wait_until(lambda: key("GET", path + "?wait=5")["merge_request"]["status"] == "conflicts", 120, "the second rehearsal")
    os.write(terminal, b"s\ny\n")
    assert command.wait(180) == 1 and b"somebody else has edited" in os.read(terminal, 65536)
    os.close(terminal)
    os.close(device)
    assert rows(shop, PRICES)[0] == (1, 0)


@pytest.mark.long
def test_an_update_cannot_move_the_base_to_a_branch_that_the_caller_may_not_copy(api, shop):
    staging = shop.child()
    set_price(staging, 2, 21)
    copy = staging.child(endpoint=False)
    set_price(shop, 1, 11)
    target = shop.child()
    key = api.cluster.key("reader", "--project", shop.project_id)
    source = target.child(endpoint=False)
    request = open_merge(source, target, key, migration="DO $$ BEGIN RAISE 'found %', (SELECT min(name) FROM product); END $$")
    for branch in (shop, staging):
        protect(branch)
    api("PATCH", shop.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
    key("POST", source.path + "/restore", {"source_branch_id": copy.id, "preserve_under_name": "old"})
    request.post("update").expect("failed", "which you cannot copy")
    api("PATCH", staging.path, {"branch": {"protected": False}})  # The fixture deletes the project.


def test_a_script_in_the_rehearsal_cannot_reach_the_target(api, shop):
    shop.sql("CREATE EXTENSION dblink")
    dev = shop.child()
    target = f"host=127.0.0.1 port={shop.open_port()} dbname=neondb user=neondb_owner password={shop.password}"
    attack = f"SELECT public.dblink_exec('{target}', 'UPDATE product SET price = price + 1')"
    dev.sql(attack)  # An ordinary branch can do this.
    open_merge(dev, shop, migration=attack).expect("conflicts", "cannot connect to another server").post("close")
    assert rows(shop, PRICES) == [(1, 11), (2, 21), (3, 31)]
    verifier = "SELECT rolpassword FROM pg_authid WHERE rolname = 'neondb_owner'"
    request = open_merge(dev, shop, migration=f"DO $$ BEGIN RAISE 'found %', ({verifier}); END $$")
    found = request.expect("conflicts")["result"]["problems"][0]["detail"]
    assert "found SCRAM-SHA-256" in found and shop.sql(verifier) not in found
    api.cluster.helium("endpoint", "set", shop.endpoint_id, "-c", "app.signing=marker", "-c", "geqo_effort=7")
    settings = "DO $$ BEGIN RAISE 'found % %', current_setting('app.signing', true), current_setting('geqo_effort'); END $$"
    assert request.patch(migration=settings).expect("conflicts")["result"]["problems"][0]["detail"] == "found <NULL> 7"
    request.post("close")
    wait_for_clean_up(shop, snapshots=0)


@pytest.mark.long
def test_a_volatile_default_fills_the_targets_rows_under_forced_row_security(api):
    main = api.project()
    main.sql("""CREATE TABLE t (id int PRIMARY KEY); CREATE POLICY everyone ON t USING (true);
                ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY""")
    dev = main.child()
    dev.sql("ALTER TABLE t ADD code uuid DEFAULT gen_random_uuid()")
    main.sql("INSERT INTO t VALUES (1)")
    merge(dev, main)
    assert rows(main, "SELECT id, code IS NOT NULL, row_security_active('t') FROM t") == [(1, True, True)]


def check_merge_beside_an_open_transaction(main):
    main.sql("""CREATE TABLE note (id int PRIMARY KEY, edits int, parent int REFERENCES note) PARTITION BY RANGE (id);
                CREATE TABLE rest PARTITION OF note DEFAULT; INSERT INTO note VALUES (1, 0), (2, 0);
                CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.edits = new.edits + 1; RETURN new; END';
                CREATE TRIGGER counted BEFORE UPDATE ON note FOR EACH ROW EXECUTE FUNCTION counted();
                ALTER TABLE note ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY second ON note USING (id = 2);
                CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE, issue int GENERATED ALWAYS AS IDENTITY,
                                   EXCLUDE USING gist (int4range(place, place + 1) WITH &&) WHERE (id < 9));
                INSERT INTO seat (id, place) VALUES (1, 1), (2, 2), (3, 3); CREATE TABLE moved (id int);
                CREATE TABLE ticket (id int PRIMARY KEY, place int REFERENCES seat (place) ON UPDATE CASCADE);
                INSERT INTO ticket VALUES (1, 1), (2, 2), (3, 3);
                CREATE RULE moved AS ON UPDATE TO seat WHERE new.place < 0 DO ALSO INSERT INTO moved VALUES (old.id)""")
    dev = main.child()
    dev.sql("""UPDATE rest SET id = id WHERE id = 1; UPDATE seat SET place = -place WHERE id < 3;
               UPDATE seat SET place = 3 + place, issue = DEFAULT WHERE id < 3""")
    main.sql("ALTER TABLE note RENAME parent TO topic")  # The merge must ask for the base, to see that the values are the same.
    with main.connect() as application:
        application.execute("BEGIN; UPDATE note SET id = id; UPDATE seat SET id = id WHERE id = 3")
        assert {each["mode"] for each in merge(dev, main)["result"]["locks"]} == {"ROW EXCLUSIVE"}
        application.execute("COMMIT; UPDATE note SET id = id")
    assert rows(main, "SELECT id, edits FROM rest ORDER BY id") == [(1, 1), (2, 2)]
    for query in ("TABLE seat ORDER BY id", "TABLE moved ORDER BY id", "TABLE ticket ORDER BY id",
                  "SELECT tgfoid FROM pg_trigger ORDER BY oid", "SELECT nextval('seat_issue_seq') > 5",
                  "SELECT ev_enabled, attidentity, indimmediate FROM pg_rewrite, pg_attribute, pg_index "
                  "WHERE rulename = 'moved' AND attname = 'issue' AND indrelid = 'seat'::regclass"):
        assert rows(main, query) == rows(dev, query)


def test_a_merge_of_rows_locks_no_table(shop):
    check_merge_beside_an_open_transaction(shop)

    # The statements with which the merge asks for that switch off neither a constraint nor another role's protection.
    def suspend(kind, name):
        return "SET LOCAL helium_merge.suspend = '{} {}'".format(kind, shop.sql(f"SELECT '{name}'::regclass::oid"))

    triggers, index = suspend("triggers", "rest"), suspend("index", "seat_place_key")
    with shop.connect() as session:
        for *statements, refused, error in [
                (triggers, "INSERT INTO rest VALUES (7, 0, 99)", "foreign key"), (triggers, "COMMIT", "cannot commit"),
                (triggers, "SAVEPOINT s", "SET LOCAL helium_merge.suspend = 'nothing'", "savepoint"),
                ("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", index, "READ COMMITTED"),
                (index, "INSERT INTO seat (id, place) VALUES (9, 1)", "duplicate key"),
                (index, "DO 'BEGIN ALTER TABLE seat DISABLE TRIGGER ALL; END'", "cannot run"),
                ("SET ROLE pg_read_all_data", triggers, "SELECT 1 / count(*) FROM pg_trigger WHERE tgenabled = 'D'", "by zero")]:
            for statement in ["BEGIN", *statements]:
                session.execute(statement)
            with pytest.raises(psycopg.Error, match=error):
                session.execute(refused)
            session.execute("ROLLBACK")

        # The merge has left relhastriggers set, and ANALYZE clears it. Newer releases of PostgreSQL wait instead.
        session.execute("BEGIN")
        session.execute(index)
        with contextlib.suppress(psycopg.errors.LockNotAvailable):
            shop.sql("SET lock_timeout = 100; ANALYZE seat")
        with pytest.raises(psycopg.errors.UniqueViolation):
            session.execute("INSERT INTO seat (id, place) VALUES (9, 1)")
        session.execute("ROLLBACK")
    assert shop.sql("SELECT bool_and(tgenabled = 'O') FROM pg_trigger") and shop.sql("SELECT count(*) FROM note") == 1


@pytest.mark.long
def test_a_merged_conversion_stops_no_later_merge_but_a_new_one_does(shop):
    dev = shop.child()
    dev.sql("ALTER TABLE product ALTER price TYPE bigint")
    merge(dev, shop)
    set_price(shop, 1, 11)
    dev.sql("INSERT INTO product VALUES (4, 'd', 40)")
    merge(dev, shop)
    shop.sql("ALTER TABLE product ALTER price TYPE bigint USING price * 100")
    other = shop.child()
    set_price(other, 2, 2100)
    merge(other, shop)
    dev.sql("INSERT INTO product VALUES (5, 'e', 50)")
    open_merge(dev, shop).expect("conflicts", "the target converted column public.product.price").post("close")


@pytest.mark.long
def test_exchanged_values_leave_no_reference_with_the_wrong_row(shop):
    shop.sql("""CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE); INSERT INTO seat VALUES (1, 1), (2, 2);
                CREATE TABLE ticket (place int REFERENCES seat (place) ON UPDATE CASCADE); INSERT INTO ticket VALUES (2)""")
    dev = shop.child()
    dev.sql("UPDATE seat SET place = -place; UPDATE seat SET place = 3 + place")
    request = open_merge(dev, shop).expect("ready")
    with concurrent.futures.ThreadPoolExecutor() as pool, shop.connect() as application:
        application.execute("BEGIN; INSERT INTO ticket VALUES (1)")
        merging = pool.submit(lambda: request.post("merge").expect("conflicts"))
        wait_until(lambda: shop.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), 120, "the merge to wait")
        application.execute("COMMIT")
        merging.result().post("close")
    assert rows(shop, "TABLE seat ORDER BY id") == [(1, 1), (2, 2)]


@pytest.mark.long
@pytest.mark.parametrize("is_added_later", [False, True])
def test_a_merged_column_that_the_target_has_replaced_stays_another_column(shop, is_added_later):
    dev = shop.child()
    dev.sql("ALTER TABLE product ADD gross int")
    open_merge(dev, shop).expect("ready").post("merge").expect("merged")
    shop.sql("ALTER TABLE product DROP gross" + ("" if is_added_later else ", ADD gross int"))
    set_price(dev, 1, 11)
    open_merge(dev, shop).expect("ready").post("merge").expect("merged")
    shop.sql("ALTER TABLE product ADD IF NOT EXISTS gross int")
    dev.sql("INSERT INTO product (id, gross) VALUES (4, 80)")
    request = open_merge(dev, shop).expect("conflicts")
    assert [each["kind"] for each in request.conflicts()["conflicts"]] == ["column_dropped_in_target"]


def test_the_base_stays_if_the_target_had_no_commit_after_the_fork(shop):
    with shop.connect() as application:
        application.execute("BEGIN; UPDATE product SET price = 31 WHERE id = 3")
        written = shop.sql("SELECT pg_current_wal_insert_lsn()::text")
        application.execute("SELECT pg_logical_emit_message(true, 'padding', repeat('x', 20000))")
        wait_until(lambda: shop.sql(f"SELECT pg_current_wal_flush_lsn() >= '{written}'"), 120, "WAL after the last commit")
        dev = shop.child()
        set_price(dev, 1, 11)
        request = open_merge(dev, shop).expect("ready")
        application.execute("COMMIT")
    request.post("merge").expect("merged")
    assert rows(shop, PRICES) == [(1, 11), (2, 20), (3, 31)]


def test_undo_while_pgbench_writes(shop):
    with Pgbench(shop).initialize():
        before = shop.sql("SELECT to_json(clock_timestamp()) #>> '{}'")
        xid = shop.sql("WITH changed AS (UPDATE product SET price = 0 WHERE id < 3) SELECT pg_current_xact_id()::text")
        shop.sql("UPDATE product SET name = 'later' WHERE id = 2; DELETE FROM product WHERE id = 3")
        output = run(shop, "undo", "transaction", xid, "--yes").stdout
        assert "Undid the changes in 'main': 0 inserted, 2 updated, 0 deleted." in output
        assert rows(shop, "SELECT * FROM product ORDER BY id") == [(1, "a", 10), (2, "later", 20)]
        run(shop, "undo", "table", "product", "--to", before, "--yes")
        assert rows(shop, "SELECT * FROM product ORDER BY id") == [(1, "a", 10), (2, "b", 20), (3, "c", 30)]
    assert "does not exist" in run(shop, "undo", "transaction", str(int(xid) + 10**6), "--yes", check=False).stderr
    assert json.loads(run(shop, "merge-request", "list", "--json").stdout) == []


@pytest.mark.long
def test_commands_explain_why_they_change_nothing(api, shop):
    def refused(*arguments):
        result = run(shop, *arguments, check=False)
        assert result.returncode == 1
        return result.stdout + result.stderr

    shop.sql("CREATE TABLE ticket (id serial PRIMARY KEY, x int, y int); CREATE TABLE note (ticket_id int REFERENCES ticket)")
    dev = shop.child(name="dev")
    before = shop.sql("SELECT to_json(clock_timestamp()) #>> '{}'")
    dev.sql("INSERT INTO ticket (x, y) VALUES (1, 1)")
    shop.sql("INSERT INTO ticket (x, y) VALUES (2, 2); INSERT INTO note VALUES (1)")
    output = refused("merge", "dev", "--yes")
    assert output.count("has no resolution") == 1 and "UPDATE on either branch" in output and "--on-conflict" not in output
    conflict = output.split("Conflict ")[1].split()[0]
    output = refused("merge", "dev", "--yes", "--resolve", conflict + '={"x": 6}')
    assert output.count("an unrelated row") == 1 and "The edit omits y, so the target wins" in output

    output = refused("undo", "table", "ticket", "--to", before, "--yes")
    assert "name both tables" in output and "Sequences are not set back" in output and "~ sequence" not in output
    output = run(shop, "undo", "table", "product", "--to", before, "--yes").stdout
    assert "nothing to undo" in output and "undo merge" not in output
    assert json.loads(run(shop, "merge-request", "list", "--json").stdout) == []

    assert "history of branch 'main'" in refused("undo", "table", "product", "--to", "2001-01-01T00:00:00Z", "--yes")
    assert "in 2 days" not in refused("undo", "table", "product", "--to", "then", "--yes")
    assert f"helium diff 'main@{before}' 'main'" in refused("diff", f"main@{before}")
    api.cluster.helium("api-key", "create", "from-variable", "--branches-of", "main", env={"HELIUM_PROJECT": shop.project_id})
    assert f"branches of {shop.id}" in api.cluster.helium("api-key", "list")


def test_bad_requests_are_refused(api, shop):
    path, dev = f"{shop.project}/merge_requests", shop.child(endpoint=False)
    undo = {"kind": "restore_table", "target_branch_id": shop.id, "tables": ["product"]}
    for status, text, body in (
            (400, "has no parent", {"source_branch_id": shop.id}),
            (400, "different branches", {"source_branch_id": shop.id, "target_branch_id": shop.id}),
            (400, "only for the kind", {"source_branch_id": dev.id, "lsn": "0/1"}),
            (400, "only these fields", {"source_branch_id": dev.id, "table": "product"}),
            (400, "must not be empty", {"source_branch_id": dev.id, "migration": " "}),
            (400, "schema_only", {"source_branch_id": dev.id, "migration": "SELECT", "schema_only": True}),
            (400, "superuser", {"source_branch_id": dev.id, "role_name": "cloud_admin"}),
            (404, "database", {"source_branch_id": dev.id, "database_name": "other"}),
            (422, "no read_write endpoint", {"source_branch_id": shop.id, "target_branch_id": dev.id}),
            (400, "or lsn is required", undo),
            (400, "in the future", undo | {"timestamp": "2100-01-01T00:00:00Z"}),
            (400, "at least one table", undo | {"tables": [], "lsn": "0/1"}),
            (404, "not found", {"kind": "revert_merge", "merge_request_id": "mr-none"})):
        assert text in api.expect_error(status, "POST", path, body), body
    assert "--yes" in run(shop, "merge", dev.id, check=False).stderr
    assert "needs a read_write" in api.expect_error(400, "POST", f"{shop.project}/branches", shop.branch_request(False, reserve_ids=5))
    assert "reserve_ids" in api.expect_error(400, "POST", f"{shop.project}/branches", shop.branch_request(reserve_ids=1))
    replacement = {"branch": {"replaces": dev.id, "reserve_ids": 5}, "endpoints": [{"type": "read_write"}]}
    assert "cannot be combined" in api.expect_error(400, "POST", f"{shop.project}/branches", replacement)
    assert api("GET", path)["merge_requests"] == []


@pytest.mark.long
def test_conflicts_on_the_command_line(api, shop):
    shop.sql("CREATE TABLE other (id int PRIMARY KEY)")
    dev = shop.child(name="dev")
    dev.sql("UPDATE product SET price = price + 1; INSERT INTO other VALUES (1)")
    shop.sql("UPDATE product SET price = 0")
    blocked = run(shop, "merge", "dev", "--yes", check=False)
    assert blocked.returncode == 1 and "nothing was changed" in blocked.stderr and "source (dev): price=21" in blocked.stdout
    ids = [line.split()[1] for line in blocked.stdout.splitlines() if line.startswith("Conflict ")]
    options = ["--resolve", f"{ids[0]}=target", "--resolve", ids[1] + '={"price": 7}', "--on-conflict", "source"]
    assert "The rehearsal passed" in run(shop, "merge", "dev", "--dry-run", *options).stdout
    assert rows(shop, PRICES) == [(1, 0), (2, 0), (3, 0)]
    merge(dev, shop, "--table", "product", *options)
    assert rows(shop, PRICES) == [(1, 0), (2, 7), (3, 31)]
    assert shop.sql("SELECT count(*) FROM other") == 0

    # The next merge takes the other table and the new changes. A terminal asks about the conflicts.
    dev.sql("UPDATE product SET price = price + 100 WHERE id < 3")
    terminal, device = pty.openpty()
    os.write(terminal, b"what\ns\ne\n8\ny\n")
    result = subprocess.run([api.cluster.bin / "helium", "merge", "dev", "--project", shop.project_id], cwd=api.cluster.dir,
                            stdin=device, stderr=device, stdout=subprocess.PIPE, text=True, timeout=180)
    assert result.returncode == 0, os.read(terminal, 65536)
    os.close(terminal)
    os.close(device)
    assert rows(shop, PRICES) == [(1, 111), (2, 8), (3, 31)] and shop.sql("SELECT count(*) FROM other") == 1

    listed = api("GET", f"{shop.project}/merge_requests?limit=3")
    listed["merge_requests"] += api("GET", f"{shop.project}/merge_requests?cursor={listed['pagination']['next']}")["merge_requests"]
    assert [each["status"] for each in listed["merge_requests"]] == ["merged", "merged", "closed", "closed"]
    assert "merge 'dev' into 'main'" in run(shop, "merge-request", "show", listed["merge_requests"][0]["id"]).stdout


@pytest.mark.long
def test_ctrl_c_cancels_a_merge_that_waits_for_a_lock(api, shop):
    dev = shop.child()
    set_price(dev, 1, 11)
    with shop.connect() as holder, holder.transaction():
        holder.execute("UPDATE product SET name = name WHERE id = 1")
        command = subprocess.Popen([api.cluster.bin / "helium", "merge", dev.id, "--yes", "--project", shop.project_id],
                                   cwd=api.cluster.dir, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        wait_until(lambda: shop.sql("SELECT count(*) FROM pg_locks WHERE NOT granted"), 120, "the merge to wait")
        command.send_signal(signal.SIGINT)
        assert "canceled, and nothing was changed" in command.communicate(timeout=120)[1] and command.returncode == 1
    assert [each["status"] for each in api("GET", f"{shop.project}/merge_requests")["merge_requests"]] == ["closed"]
    assert rows(shop, PRICES)[0] == (1, 10)
    wait_for_clean_up(shop, snapshots=0)


@pytest.mark.long
def test_an_approval_does_not_cover_conflicts_that_arise_later(api, shop):
    dev = shop.child()
    protect(shop)
    dev.sql("UPDATE product SET price = price + 1")
    set_price(shop, 1, 0)
    request = open_merge(dev, shop, resolve_all="source").expect("ready").post("approve")
    set_price(shop, 2, 0)
    assert request.post("merge").expect("conflicts")["conflict_count"] == 1
    assert not request.post("update").expect("ready")["approval"]["approved"]
    assert rows(shop, PRICES) == [(1, 0), (2, 0), (3, 30)]

    # A diff that was deleted is made again from the pinned state.
    api.send("DELETE", f"{shop.project}/diffs/{request.post('approve')['diff_id']}")
    set_price(dev, 3, 666)
    request.post("merge").expect("merged")
    assert rows(shop, PRICES) == [(1, 11), (2, 21), (3, 31)]


@pytest.mark.long
def test_a_resolution_does_not_wait_for_its_conflict_to_return(shop):
    dev = shop.child()
    set_price(dev, 1, 11)
    set_price(shop, 1, 0)
    request = open_merge(dev, shop)
    [conflict] = request.conflicts()["conflicts"]
    request.patch(resolutions=[{"conflict_id": conflict["id"], "choice": "edit", "values": {"name": "unseen"}}]).expect("ready")
    set_price(shop, 1, 10)
    assert request.post("update").expect("ready")["resolution_count"] == 0
    set_price(shop, 1, 0)
    request.post("merge").expect("conflicts")


@pytest.mark.long
def test_resets_and_restores_move_the_base(api, shop):
    dev = shop.child(name="dev")
    set_price(dev, 1, 11)
    first = merge(dev, shop)
    between = shop.sql("SELECT pg_current_wal_lsn()::text")
    set_price(dev, 2, 21)
    merge(dev, shop)
    set_price(dev, 3, 31)
    request = open_merge(dev, shop).expect("ready")

    api("POST", shop.path + "/restore", {"source_branch_id": shop.id, "source_lsn": between, "preserve_under_name": "old"})
    request.post("merge").expect("failed", "was reset, restored")
    assert request.post("update").expect("ready")["base"]["merge_request_id"] == first["id"]
    request.post("merge").expect("merged")
    assert rows(shop, PRICES) == [(1, 11), (2, 21), (3, 31)]

    # Hidden snapshots are not children, so the reset needs no backup.
    set_price(shop, 1, 12)
    run(dev, "branch", "reset", "dev")
    set_price(dev, 1, 13)
    assert merge(dev, shop)["base"]["kind"] == "fork" and rows(shop, PRICES)[0] == (1, 13)

    request = open_merge(dev, shop)
    api("POST", dev.endpoint + "/suspend")
    assert hidden_timelines(shop)
    api.cluster.helium("timeline", "delete", "--yes", "dev", "--tenant-id", shop.project_id)
    wait_until(lambda: request.wait()["status"] == "closed", 60, "the request to be closed")
    wait_for_clean_up(shop, snapshots=0)


@pytest.mark.long
def test_reserved_ids_prevent_collisions(api, shop):
    shop.sql("CREATE TABLE sale (id serial PRIMARY KEY, side text); INSERT INTO sale (side) VALUES ('base')")
    plain, dev = shop.child(), shop.child(reserve_ids=100)
    assert [(each["name"], each["first"], each["last"]) for each in dev.response["reserved_ids"]["reserved"]] == [("sale_id_seq", "2", "101")]
    for _ in range(2):
        for branch, side in ((shop, "main"), (dev, "dev")):
            branch.sql(f"INSERT INTO sale (side) VALUES ('{side}')")
        merge(dev, shop)
        merge(shop, dev)
    assert rows(dev, "SELECT * FROM sale ORDER BY id") == rows(shop, "SELECT * FROM sale ORDER BY id")
    assert rows(shop, "SELECT side, count(*), max(id) <= 101 FROM sale GROUP BY 1 ORDER BY 1") == [("base", 1, True), ("dev", 2, True), ("main", 2, False)]
    assert shop.sql("SELECT max_value FROM pg_sequences WHERE sequencename = 'sale_id_seq'") == 2**31 - 1

    plain.sql("INSERT INTO sale (side) VALUES ('plain')")
    assert [each["kind"] for each in open_merge(plain, shop, resolve_all="source").expect("conflicts").conflicts()["conflicts"]] == ["serial_key"]

    api("PATCH", shop.endpoint, {"endpoint": {"disabled": True}})
    assert "The branch was not created" in run(shop, "branch", "create", "third", "--reserve-ids", "5", check=False).stderr
    assert "third" not in run(shop, "branch", "list").stdout


@pytest.mark.long
def test_a_restricted_key_only_proposes_its_own_branches(api, shop):
    others = open_merge(shop.child(), shop, wait=False)
    key = Api(api.cluster, api("POST", "/api_keys", {"key_name": "agent", "project_id": shop.project_id, "branches_of": shop.id})["key"])
    own = Branch(key, key("POST", f"{shop.project}/branches", shop.branch_request()))
    set_price(own, 1, 11)
    request = open_merge(own, shop).expect("ready")
    path = f"{shop.project}/merge_requests"
    assert [each["id"] for each in key("GET", path)["merge_requests"]] == [request["id"]]
    assert key("GET", f"{shop.project}/diffs/{request['diff_id']}")["diff"]["summary"]["rows_changed"] == 1
    key.expect_error(404, "PATCH", others.path, {"migration": "DROP TABLE product"})
    for action in ("approve", "merge"):
        key.expect_error(403, "POST", f"{request.path}/{action}", {"revision": 1})
    for body in ({"source_branch_id": others["source_branch_id"]}, {"source_branch_id": shop.id, "target_branch_id": own.id},
                 {"kind": "revert_transaction", "target_branch_id": shop.id, "xid": 1000}):
        key.expect_error(403, "POST", path, body)
    request.post("merge", api).expect("merged")


@pytest.mark.long
def test_the_base_outlasts_the_restore_window(api, shop):
    dev = shop.child(name="dev")
    api("PATCH", shop.project, {"project": {"history_retention_seconds": 0}})
    for product, kind in ((1, "fork"), (2, "merge")):
        set_price(dev, product, 5)
        set_price(shop, 3, product)
        api.cluster.helium("tenant", "compact", "--images", "--tenant-id", shop.project_id)
        api.cluster.helium("tenant", "gc", "--tenant-id", shop.project_id)
        assert merge(dev, shop)["base"]["kind"] == kind
    assert rows(shop, PRICES) == [(1, 5), (2, 5), (3, 2)]


@pytest.mark.long
@pytest.mark.parametrize("version", [14, 16, 17, 18, 19])
def test_each_version_of_postgresql(make_cluster_of, version):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    main = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api.project(pg_version=version)
    main.sql("CREATE TABLE sale (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY)")
    dev = main.child(reserve_ids=10)
    dev.sql("ALTER TABLE sale ADD COLUMN note text; INSERT INTO sale (note) VALUES ('dev')")
    main.sql("INSERT INTO sale DEFAULT VALUES")
    request = merge(dev, main)
    assert rows(main, "SELECT note FROM sale ORDER BY id") == [("dev",), (None,)]
    run(main, "undo", "merge", request["id"], "--yes")
    assert [len(row) for row in rows(main, "SELECT * FROM sale")] == [1]
    check_merge_beside_an_open_transaction(main)


@pytest.mark.long
def test_an_undo_of_a_transaction_takes_a_migration_and_an_undo_of_a_table_does_not(shop, tmp_path):
    shop.sql("CREATE TABLE fee (id int PRIMARY KEY, amount int); INSERT INTO fee VALUES (1, 2)")
    with shop.connect() as connection, connection.transaction():
        connection.execute("ALTER TABLE fee ALTER amount TYPE bigint USING amount * 100")
        xid = connection.execute("SELECT pg_current_xact_id()::text").fetchone()[0]
    shop.sql("INSERT INTO fee VALUES (2, 300)")
    (file := tmp_path / "back.sql").write_text("ALTER TABLE fee ALTER amount TYPE int USING amount / 100")
    assert "--migration" not in run(shop, "undo", "table", "--help").stdout
    assert "without --table" in run(shop, "undo", "transaction", xid, "--table", "fee", "--yes", check=False).stderr
    undo = ("undo", "transaction", xid, "--yes", "--migration", str(file))
    assert "Only your SQL can do that" in run(shop, *undo, check=False).stderr
    run(shop, *undo, "--accept", "missed-rows")
    assert shop.sql("SELECT array_agg(amount ORDER BY id) FROM fee") == [2, 3]


FEES = "CREATE TABLE fee (id int PRIMARY KEY, note text, amount int, tax int, unused text)"
TO_CENTS, FROM_CENTS = "ALTER TABLE fee ALTER amount TYPE bigint USING amount * 100", "ALTER TABLE fee ALTER amount TYPE int USING amount / 100"
UNDOS_OF_CONVERSIONS = {
    "only an undone row has a value": {"older": "0, 5", "mistake": TO_CENTS + "; INSERT INTO fee VALUES (9, 'c', 500, 1)",
                                       "back": "ALTER TABLE fee ALTER amount TYPE int"},
    "only older rows": {"back": "ALTER TABLE fee ALTER amount TYPE int; UPDATE fee SET amount = amount / 100 WHERE id = 1"},
    "wrong values": {"back": "ALTER TABLE fee ALTER amount TYPE int"},
    "no older value": {"older": "NULL, 5", "back": "ALTER TABLE fee ALTER amount TYPE int"},
    "forgotten column": {"mistake": TO_CENTS + ", ALTER tax TYPE int USING tax * 100"},
    "forgotten column of zeros": {"older": "2, 0", "mistake": TO_CENTS + ", ALTER tax TYPE int USING tax * 100"},
    "converted again": {"later": TO_CENTS},
}


@pytest.mark.long
@pytest.mark.parametrize("case", UNDOS_OF_CONVERSIONS.values(), ids=UNDOS_OF_CONVERSIONS)
def test_an_undo_of_a_conversion_stops_if_its_migration_may_miss_rows(shop, tmp_path, case):
    shop.sql(f"{FEES}; INSERT INTO fee VALUES (1, 'a', {case.get('older', '2, 5')})")
    xid = shop.sql("SELECT pg_current_xact_id()::text; " + case.get("mistake", TO_CENTS))
    shop.sql("INSERT INTO fee VALUES (2, 'b', 300, 100); " + case.get("later", ""))
    (file := tmp_path / "back.sql").write_text(case.get("back", FROM_CENTS))
    expected = rows(shop, "TABLE fee ORDER BY id")
    result = run(shop, "undo", "transaction", xid, "--yes", "--migration", str(file), check=False)
    assert "--accept missed-rows" in result.stderr, result.stderr
    assert rows(shop, "TABLE fee ORDER BY id") == expected


@pytest.mark.long
def test_rows_with_a_renamed_enum_value_are_not_taken_for_other_rows(shop):
    shop.sql("""CREATE TYPE color AS ENUM ('red'); ALTER TABLE product ADD color color; UPDATE product SET color = 'red';
                CREATE TABLE item (product int REFERENCES product)""")
    dev = shop.child()
    dev.sql("ALTER TYPE color RENAME VALUE 'red' TO 'pink'")
    shop.sql("INSERT INTO item VALUES (1)")
    merge(dev, shop)
    assert rows(shop, "SELECT name, color FROM item JOIN product ON id = product") == [("a", "pink")]
