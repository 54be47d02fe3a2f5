"""Directed cases for each step of the merge job (docs/internals/merge.md), on stock PostgreSQL as an ordinary role."""

import psycopg
import pytest

from merge_support import Database, finish_job, fork, merge_server, resolve, rules, run_job, start_job, totals  # noqa: F401

PRODUCTS = """CREATE TABLE product (id int PRIMARY KEY, name text, price numeric, stock int);
              INSERT INTO product SELECT i, 'p' || i, i, 10 FROM generate_series(1, 6) i;"""
ORDERS = """CREATE TABLE customer (id int PRIMARY KEY, email text UNIQUE);
            CREATE TABLE orders (id int PRIMARY KEY, customer int REFERENCES customer {});
            INSERT INTO customer VALUES (1, 'a'), (2, 'b'); INSERT INTO orders VALUES (1, 1);"""
NEW_DATA = {"accept": ["missed_rows"]}  # for a merge that fills a table or a column while the other side writes
REWRITTEN = {"accept": ["missed_rows", "changed_key"]}  # The WAL cannot follow a row through a rewrite of its table.


def rows(database, table):
    return database.sql(f"SELECT * FROM {table} ORDER BY 1")


def test_columns_are_combined_and_a_request_is_applied_once(fork):
    f = fork(PRODUCTS).change(
        """UPDATE product SET price = 9 WHERE id = 1; UPDATE product SET stock = 11, name = NULL WHERE id = 2;
           DELETE FROM product WHERE id IN (3, 4); INSERT INTO product VALUES (7, 'x', 1, 1), (8, E'\\t\\\\N\\n', 1, 1)""",
        """UPDATE product SET name = 'one' WHERE id = 1; UPDATE product SET stock = 11 WHERE id = 2;
           DELETE FROM product WHERE id IN (4, 5); INSERT INTO product VALUES (7, 'x', 1, 1)""")
    before = f.target.dump()
    options = {"rules": rules(name="once", price="once", stock="once"), "accept": ["changed_key"]}
    rehearsal = f.merge(mode="rehearse", **options)
    assert f.target.dump() == before and not f.is_committed()

    result = f.merge(expected_previous=None, **options)
    assert totals(result) == totals(rehearsal) == {"inserted": 1, "updated": 2, "deleted": 1, "equal": 3}
    assert rows(f.target, "product") == [(1, "one", 9, 10), (2, None, 2, 11), (6, "p6", 6, 10), (7, "x", 1, 1), (8, "\t\\N\n", 1, 1)]
    assert [(each["key"]["id"], each["kind"]) for each in f.report("equal_changes")] == [
        ("2", "both_updated"), ("4", "both_deleted"), ("7", "both_inserted")]

    assert run_job(f.job())["outcome"] == "already_merged" and f.is_committed()
    [listed] = run_job({"job": "merges", "target": f.target.dsn})["merges"]
    assert (listed["request_id"], listed["xid"], listed["kind"]) == ("mr-1", result["xid"], "merge")
    assert f.target.sql("SELECT xmin::text::bigint, source_lsn FROM helium.merges") == [(result["xid"], "0/10001000")]
    f.blocked("base_changed", request_id="mr-2", expected_previous=None)
    f.merge(request_id="mr-2", expected_previous="mr-1", **options)

    awaited = {"job": "merges", "target": f.target.dsn, "wait_for": "mr-1"}
    assert run_job(awaited)["identities"] == result["identities"]
    f.target.sql("UPDATE helium.merges SET identities = identities || repeat(' ', 9000000)")
    assert "the row of mr-1 in helium.merges was changed" in str(finish_job(start_job(awaited)))


def test_each_kind_of_conflict_blocks_until_it_has_a_current_resolution(fork):
    f = fork(PRODUCTS).change(
        """UPDATE product SET price = 20, stock = 0 WHERE id IN (1, 2, 3); DELETE FROM product WHERE id = 4;
           INSERT INTO product VALUES (7, 'source', 1, 1)""",
        """UPDATE product SET price = 30, name = 'new' WHERE id IN (1, 2, 4); DELETE FROM product WHERE id = 3;
           INSERT INTO product VALUES (7, 'target', 1, 1)""")
    assert f.blocked("conflicts")["message"] == "5 conflicts have no resolution"
    one, two, three, four, seven = conflicts = f.report()
    assert [each["kind"] for each in conflicts] == [
        "both_updated", "both_updated", "deleted_in_target", "deleted_in_source", "both_inserted"]
    assert one["conflicting_columns"] == ["price"] and three["target"] is None
    assert [one[side]["price"] for side in ("base", "source", "target")] == ["1", "20", "30"]

    others = [resolve(three, "source"), resolve(four, "target"), resolve(seven, "source"), resolve(one, "target")]
    assert "cheap" in f.blocked("invalid_value", resolutions=others + [resolve(two, "edit", price="cheap")])["detail"]
    f.blocked("invalid_value", resolutions=others + [resolve(two, "edit", id="9")])
    f.target.sql("UPDATE product SET name = 'newer' WHERE id = 2")
    f.blocked("conflicts", resolutions=others + [resolve(two, "edit", price="25")], default_choice="source")
    [stale] = [each for each in f.report() if each["resolution"] is None]
    assert stale["stale"] and stale["id"] == two["id"]

    f.merge(resolutions=others + [resolve(stale, "edit", price="25")])
    assert rows(f.target, "product") == [(1, "new", 30, 0), (2, "newer", 25, 0), (3, "p3", 20, 0), (4, "new", 30, 10),
                                         (5, "p5", 5, 10), (6, "p6", 6, 10), (7, "source", 1, 1)]


def test_a_default_choice_can_be_limited_to_the_reviewed_conflicts(fork, tmp_path):
    f = fork(PRODUCTS).change("UPDATE product SET price = 20", "UPDATE product SET price = 30 WHERE id = 1")
    f.blocked("conflicts", report_file=str(tmp_path / "reviewed"))
    options = {"default_choice": "source", "reviewed_report_file": str(tmp_path / "reviewed")}
    f.merge(mode="rehearse", **options)
    f.target.sql("UPDATE product SET price = 30 WHERE id = 2")
    f.blocked("conflicts", **options)
    assert [each["resolution"] for each in f.report()] == ["source", None]


@pytest.mark.long
def test_conflicts_in_several_batches_are_all_resolved(fork):
    f = fork("CREATE TABLE t (id int PRIMARY KEY, x int, y int); INSERT INTO t SELECT generate_series(1, 10000), 0, 0")
    f.change("UPDATE t SET x = 1, y = 1", "UPDATE t SET x = 2")
    assert totals(f.merge(default_choice="target")) == {"updated": 10000, "conflicts": 10000}
    assert f.target.sql("SELECT x, y, count(*) FROM t GROUP BY 1, 2") == [(2, 1, 10000)]


def test_foreign_keys_need_no_order_and_a_deleted_unique_value_can_be_used_again(fork):
    f = fork(ORDERS.format("ON DELETE CASCADE") + "ALTER TABLE customer ADD last_order int REFERENCES orders").change(
        """DELETE FROM customer WHERE id = 1; INSERT INTO customer VALUES (3, 'c'); INSERT INTO orders VALUES (2, 3);
           UPDATE customer SET email = 'a', last_order = 2 WHERE id = 2; UPDATE customer SET email = 'b', last_order = 2 WHERE id = 3""")
    f.merge()
    assert rows(f.target, "customer") == [(2, "a", 2), (3, "b", 2)] and rows(f.target, "orders") == [(2, 3)]


@pytest.mark.parametrize("action, kind", [
    ("", "constraint"), ("DEFERRABLE INITIALLY DEFERRED", "constraint"), ("ON DELETE CASCADE", "cascade"),
    pytest.param("ON DELETE SET NULL", "cascade", marks=pytest.mark.long)])
def test_deleting_a_row_that_only_the_target_refers_to_is_blocked(fork, action, kind):
    f = fork(ORDERS.format(action)).change("DELETE FROM customer WHERE id = 2", "INSERT INTO orders VALUES (2, 2)")
    problem = f.blocked(kind, mode="rehearse")
    assert (problem["object"], problem["constraint"]) == ("public.orders", "orders_customer_fkey")


def test_triggers_rules_and_policies_have_no_effect_and_are_restored(fork):
    f = fork("""CREATE TABLE t (id int PRIMARY KEY, x int) PARTITION BY RANGE (id); CREATE TABLE audit (id int);
                CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10); CREATE TABLE t2 PARTITION OF t DEFAULT;
                CREATE TABLE r (id int PRIMARY KEY); INSERT INTO r VALUES (1); INSERT INTO t VALUES (1, 1), (2, 2);
                CREATE RULE audit AS ON DELETE TO r DO ALSO INSERT INTO audit VALUES (-old.id);
                CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
                  'BEGIN INSERT INTO audit VALUES (new.id); RETURN new; END';
                CREATE TRIGGER a AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION audit();
                CREATE TRIGGER b BEFORE UPDATE ON t1 FOR EACH ROW EXECUTE FUNCTION audit();
                CREATE TRIGGER c BEFORE UPDATE ON t1 FOR EACH ROW EXECUTE FUNCTION audit();
                ALTER TABLE t1 ENABLE ALWAYS TRIGGER b, DISABLE TRIGGER c""")
    f.change("UPDATE t SET x = 0 WHERE id = 1; UPDATE t SET id = 20 WHERE id = 2; DELETE FROM r",
             "ALTER TABLE r ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    states = """SELECT tgrelid::regclass::text, tgname, tgenabled FROM pg_trigger UNION ALL
                SELECT 'r', rulename, ev_enabled FROM pg_rewrite WHERE rulename = 'audit' UNION ALL
                SELECT 'r', 'forced', 'O' FROM pg_class WHERE relforcerowsecurity ORDER BY 1, 2"""
    before = f.target.sql(states)
    f.merge()
    assert f.target.sql(states) == before
    assert rows(f.target, "audit") == rows(f.source, "audit") != []
    assert rows(f.target, "t1") == [(1, 0)] and rows(f.target, "t2") == [(20, 2)]
    f.target.sql("ALTER TABLE r DISABLE ROW LEVEL SECURITY")
    assert rows(f.target, "r") == []


def test_a_constraint_trigger_still_runs_and_finds_the_applications_tables(fork):
    f = fork("""CREATE TABLE entry (id int PRIMARY KEY, amount int); INSERT INTO entry VALUES (1, 10);
                CREATE FUNCTION balance() RETURNS trigger LANGUAGE plpgsql AS
                  $$BEGIN IF sum(amount) < 0 FROM entry THEN RAISE 'overdrawn'; END IF; RETURN NULL; END$$;
                CREATE CONSTRAINT TRIGGER balance AFTER INSERT ON entry INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION balance()""")
    f.change("INSERT INTO entry VALUES (2, -7)", "INSERT INTO entry VALUES (3, -7)")
    assert f.blocked("constraint")["detail"] == "overdrawn"


def test_unusual_types_keys_and_columns(fork):
    f = fork("""CREATE EXTENSION citext; CREATE TYPE pair AS (a int, b int); CREATE TYPE mood AS ENUM ('sad', 'fine');
                CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0); CREATE DOMAIN feeling AS mood;
                CREATE TABLE "odd ""t" (k citext, m feeling, j json, p point, c pair, d positive, "f l" float8, n numeric,
                  b bool, i inet, s char(3), a int[], number int GENERATED ALWAYS AS IDENTITY,
                  twice int GENERATED ALWAYS AS (d * 2) STORED, PRIMARY KEY (k, m));
                INSERT INTO "odd ""t" SELECT k, 'sad', '{ }', '(1,2)', NULL, 1, 0, 1.0, true, '10.0.0.1', 'x', '[2:3]={1,NULL}'
                FROM unnest('{A, B, C, D}'::text[]) k;
                CREATE TABLE parent (id int PRIMARY KEY, x int); CREATE TABLE child () INHERITS (parent);
                INSERT INTO parent VALUES (1, 1); INSERT INTO child VALUES (1, 1); CREATE TABLE empty ()""")
    changes = """UPDATE "odd ""t" SET k = 'a' WHERE k = 'A'; DELETE FROM "odd ""t" WHERE k = 'C';
                 UPDATE "odd ""t" SET j = '{}', p = '(2,1)', c = (NULL, NULL), "f l" = '-0', n = 1.00, b = false, s = 'y', a = '{1,NULL}'
                 WHERE k = 'B'; UPDATE "odd ""t" SET d = 5, number = DEFAULT WHERE k = 'D';
                 UPDATE ONLY parent SET x = 2; INSERT INTO empty SELECT FROM generate_series(1, 2)"""
    assert totals(f.change(changes).merge()) == {"inserted": 3, "updated": 3, "deleted": 2}
    for table in ('"odd ""t"', "ONLY parent", "child", "empty"):
        query = f"SELECT t::text FROM {table} t ORDER BY 1"
        assert f.target.sql(query) == f.source.sql(query)
    assert f.target.value("SELECT count(*) FROM pg_attribute WHERE attidentity = 'a'") == 1


def test_functions_and_operators_of_the_database_cannot_change_the_decision(fork):
    f = fork(PRODUCTS + """CREATE FUNCTION concat(numeric) RETURNS text RETURN '1';
                           CREATE FUNCTION never(text, text) RETURNS bool RETURN false;
                           CREATE OPERATOR = (FUNCTION = never, LEFTARG = text, RIGHTARG = text)""")
    f.change("UPDATE product SET price = 5 WHERE id <= 2", "UPDATE product SET price = 7 WHERE id = 1")
    f.target.sql(f"ALTER DATABASE {f.target.name} SET search_path = public, pg_catalog")
    assert totals(f.merge(default_choice="target")) == {"updated": 1, "conflicts": 1}


def test_a_table_without_a_key_is_merged_by_counts(fork):
    f = fork("CREATE TABLE log (x int, j json); INSERT INTO log SELECT x, '1' FROM unnest('{1, 1, 1, 2, NULL}'::int[]) x").change(
        """DELETE FROM log WHERE ctid IN ('(0,1)', '(0,2)') OR x = 2 OR x IS NULL; INSERT INTO log VALUES (3, '1'), (3, '1')""",
        "INSERT INTO log VALUES (3, '1'); DELETE FROM log WHERE x = 2")
    f.blocked("conflicts")
    [conflict] = f.report()
    assert (conflict["kind"], conflict["count"], conflict["base"]["x"]) == ("missing_rows", 1, "2")
    assert totals(f.merge(mode="rehearse", default_choice="target")) == {"conflicts": 1}
    f.merge(resolutions=[resolve(conflict, "source")])
    assert f.target.value("SELECT array_agg(x ORDER BY x) FROM log") == [1, 3, 3, 3]


def test_cached_sequences_advance_with_the_transaction_and_never_move_back(fork):
    f = fork("""CREATE TABLE t (id serial PRIMARY KEY); ALTER SEQUENCE t_id_seq CACHE 5;
                CREATE SEQUENCE down INCREMENT -1 CACHE 5; CREATE SEQUENCE ahead""").change(
        "INSERT INTO t SELECT FROM generate_series(1, 5); SELECT setval('down', -7), setval('ahead', 3)", "SELECT setval('ahead', 50)")
    f.blocked("script", scripts={"after": "SELECT 1 / 0"})
    assert {each["name"]: each["to"] for each in f.merge()["sequences"]} == {"down": "-7", "t_id_seq": "5"}
    assert f.target.sql("SELECT nextval('t_id_seq'), nextval('down'), nextval('ahead')") == [(6, -8, 51)]


def test_an_ordinary_sequence_advances_beside_a_transaction_that_uses_it(fork):
    f = fork("CREATE SEQUENCE up; CREATE SEQUENCE down INCREMENT -2; CREATE SEQUENCE ahead")
    take = "SELECT nextval('up'), nextval('down'), nextval('ahead')"
    f.change(take + " FROM generate_series(1, 5)", "SELECT setval('ahead', 50)")
    with f.target.connect() as application:
        application.execute("BEGIN;" + take)
        assert f.merge(lock_timeout_ms=100)["locks"] == []
        assert application.execute(take).fetchall() == [(6, -11, 52)]


def test_equal_rows_with_a_generated_key_collide(fork):
    f = fork("""CREATE TABLE t (id serial PRIMARY KEY, x int); CREATE SEQUENCE numbers;
                CREATE FUNCTION next_code() RETURNS text LANGUAGE sql AS $$ SELECT 'c' || nextval('numbers') $$;
                CREATE TABLE u (code text PRIMARY KEY DEFAULT next_code())""")
    inserts = "INSERT INTO t (x) VALUES (1); INSERT INTO u DEFAULT VALUES"
    assert "--reserve-ids" in f.change(inserts, inserts).blocked("conflicts", default_choice="target", rules=rules(x="once"))["hint"]
    assert [each["kind"] for each in f.report()] == ["serial_key"] * 2
    f.merge(resolutions=[resolve(each, "target") for each in f.report()])


def test_a_resolution_cannot_attach_rows_to_an_unrelated_row_with_the_same_serial_key(fork):
    tickets = "CREATE TABLE ticket (id serial PRIMARY KEY, title text, parent int REFERENCES ticket);"
    notes = "CREATE TABLE note (id int PRIMARY KEY, ticket_id int REFERENCES ticket);"
    ours, theirs = (f"INSERT INTO ticket (title) VALUES ('{side}');" for side in ("source", "target"))
    note = "INSERT INTO note VALUES (5, 1)"
    for base, source, target, refused, allowed in (
            (notes, note, "", "target", "source"), (notes, "", note, "source", "target"), ("", notes + note, "", "target", "source"),
            ("INSERT INTO ticket VALUES (9)", "UPDATE ticket SET parent = 1 WHERE id = 9", "", "target", "source")):
        f = fork(tickets + base).change(ours + source, theirs + target)
        f.blocked("conflicts", **NEW_DATA)
        [conflict] = f.report()
        assert "UPDATE" in f.blocked("serial_key", resolutions=[resolve(conflict, refused)], **NEW_DATA)["hint"]
        f.blocked("serial_key", resolutions=[resolve(conflict, "edit", title="both")], **NEW_DATA)
        f.merge(resolutions=[resolve(conflict, allowed)], **NEW_DATA)
        assert f.target.value("SELECT title FROM ticket WHERE id = 1") == allowed


def test_the_default_choice_decides_the_columns_that_an_edit_omits(fork):
    for options, expected in (({}, 2), ({"default_choice": "source"}, 1)):
        f = fork("CREATE TABLE t (id int PRIMARY KEY, x int, y int); INSERT INTO t VALUES (1, 0, 0)")
        f.change("UPDATE t SET x = 1, y = 1", "UPDATE t SET x = 2, y = 2").blocked("conflicts")
        f.merge(resolutions=[resolve(f.report()[0], "edit", x="6")], **options)
        assert rows(f.target, "t") == [(1, 6, expected)]


def test_reserved_ids_do_not_collide_and_a_merge_in_either_direction_keeps_the_ranges(fork):
    f = fork("""CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY); INSERT INTO t DEFAULT VALUES;
                CREATE SEQUENCE down INCREMENT -2; CREATE SEQUENCE small MAXVALUE 2""")
    base = Database(f.target.server, f.target)
    result = run_job({"job": "reserve_ids", "parent": f.target.dsn, "branch": f.source.dsn, "count": 3})
    assert [(each["name"], each["first"], each["last"]) for each in result["reserved"]] == [("down", "-1", "-5"), ("t_id_seq", "2", "4")]
    assert [each["name"] for each in result["skipped"]] == ["small"]
    f.source.sql("INSERT INTO t DEFAULT VALUES")
    f.target.sql("INSERT INTO t DEFAULT VALUES")
    f.diff(base, f.source)
    assert f.merge(mode="rehearse")["scripts"] == {"before": "", "after": ""}
    f.diff(base, f.target)
    f.merge(target=f.source.dsn)
    f.source.sql("INSERT INTO t SELECT FROM generate_series(1, 2)")
    assert rows(f.source, "t") == [(1,), (2,), (3,), (4,), (5,)]
    with pytest.raises(psycopg.errors.SequenceGeneratorLimitExceeded):
        f.source.sql("INSERT INTO t DEFAULT VALUES")


def test_schema_changes_and_rows_of_both_sides_are_merged(fork):
    f = fork(PRODUCTS + "CREATE TYPE mood AS ENUM ('sad'); ALTER TABLE product ADD mood mood").change(
        ["ALTER TYPE mood ADD VALUE 'fine'",
         """ALTER TABLE product RENAME TO item; ALTER TABLE item ALTER stock TYPE numeric(6, 1), ADD code uuid DEFAULT gen_random_uuid();
            UPDATE item SET mood = 'fine', stock = 1.5 WHERE id = 1; DELETE FROM item WHERE id = 6;
            CREATE TABLE review (id serial PRIMARY KEY, item int REFERENCES item); INSERT INTO review (item) VALUES (1)"""],
        "ALTER TABLE product RENAME name TO title; ALTER TABLE product ADD own int DEFAULT 4; UPDATE product SET stock = 3 WHERE id = 2")
    rehearsal = f.merge(mode="rehearse", **REWRITTEN)
    assert len(rehearsal["enum_values"]) == 1
    f.merge(scripts=rehearsal["scripts"], locks=rehearsal["locks"], **REWRITTEN)
    assert f.target.sql("SELECT title, stock::text, mood::text, own FROM item WHERE id IN (1, 2, 3, 6) ORDER BY id") == [
        ("p1", "1.5", "fine", 4), ("p2", "3.0", None, 4), ("p3", "10.0", None, 4)]
    assert f.target.sql("SELECT code FROM item ORDER BY id") == f.source.sql("SELECT code FROM item ORDER BY id")
    assert f.target.value("INSERT INTO review (item) VALUES (2) RETURNING id") == 2


def test_a_migration_that_ran_on_both_sides_needs_no_script(fork):
    migration = "ALTER TABLE product ALTER name TYPE int USING substr(name, 2)::int; ALTER TABLE product ADD note text DEFAULT 'none';"
    f = fork(PRODUCTS).change(migration + "UPDATE product SET note = 'new' WHERE id = 1", migration + "UPDATE product SET stock = 0")
    f.blocked("changed_key", rules=rules(name="once"), **NEW_DATA)
    result = f.merge(rules=rules(name="once"), **REWRITTEN)
    assert result["scripts"]["before"] == result["scripts"]["after"] == "" and totals(result) == {"updated": 1, "equal": 6}
    assert rows(f.target, "product")[:2] == [(1, 1, 1, 0, "new"), (2, 2, 2, 0, "none")]


def test_a_function_cannot_switch_off_the_foreign_keys(fork):
    f = fork("CREATE TABLE t (id int PRIMARY KEY)").change("INSERT INTO t VALUES (1)")
    with f.target.server.connect(f.target.name) as admin:
        admin.execute("CREATE FUNCTION switch_off() RETURNS text SECURITY DEFINER LANGUAGE sql AS "
                      "$$ SELECT set_config('session_replication_role', 'replica', true) $$")
    f.target.sql("ALTER TABLE t ADD CHECK (switch_off() <> '')")
    assert "session_replication_role" in f.blocked("script")["message"]


def test_scripts_are_checked_and_cannot_commit(fork):
    f = fork(PRODUCTS).change("ALTER TABLE product ADD note text; UPDATE product SET note = 'x' WHERE id = 1; CREATE INDEX i ON product (note)")
    before = "ALTER TABLE product ADD note text;"
    f.blocked("script", scripts={"before": before + "COMMIT; SELECT 1 / 0"})
    f.blocked("schema_mismatch", scripts={"after": before + "CREATE INDEX i ON product (note)"})
    f.blocked("schema_mismatch", scripts={"before": before})
    f.merge(scripts={"before": before + "SET search_path = ''; SET extra_float_digits = -3", "after": "CREATE INDEX i ON product (note)"})
    assert f.target.value("SELECT note FROM product WHERE id = 1") == "x"


@pytest.mark.parametrize("source, target, kind", [
    ("ALTER TABLE product ALTER stock SET DEFAULT 1", "ALTER TABLE product ALTER stock SET DEFAULT 2", "schema_conflict"),
    ("ALTER TABLE product ADD CHECK (stock > 0)", "UPDATE product SET stock = 0", "constraint"),
    ("DELETE FROM product WHERE id = 1", "ALTER TABLE product DROP CONSTRAINT product_pkey", "other_key")])
def test_incompatible_schemas_are_blocked(fork, source, target, kind):
    fork(PRODUCTS).change(source, target).blocked(kind)


def test_dropping_a_table_that_the_other_side_wrote_to_is_a_conflict(fork):
    f = fork(PRODUCTS + """CREATE TABLE unchanged AS TABLE product; CREATE TABLE was_empty (x int); CREATE TABLE gone (x int);
                           CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id);
                           CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (10); INSERT INTO p VALUES (1)""")
    f.change("DROP TABLE product, unchanged, was_empty, p1; INSERT INTO gone VALUES (1)",
             "UPDATE product SET stock = 0 WHERE id < 3; INSERT INTO was_empty VALUES (1); INSERT INTO p VALUES (2); DROP TABLE gone")
    f.blocked("conflicts", default_choice="target", **NEW_DATA)
    conflicts = {each["table"]: each for each in f.report()}
    assert {name: (each["count"], each["resolution"]) for name, each in conflicts.items()} == {
        "product": (2, None), "was_empty": (1, None), "p1": (1, None), "gone": (1, "target")}
    f.merge(resolutions=[resolve(each, each["choices"][0]) for each in conflicts.values()], **NEW_DATA)
    assert f.target.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == [("p",)]


def test_undo_brings_back_dropped_and_truncated_tables_without_moving_sequences_back(fork):
    f = fork("""CREATE TABLE dropped (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, x int UNIQUE); CREATE TABLE other (x int);
                CREATE TABLE truncated (id serial PRIMARY KEY, x int); INSERT INTO dropped (x) VALUES (5), (6);
                INSERT INTO truncated (x) VALUES (7), (8)""")
    f.target.sql("DROP TABLE dropped; TRUNCATE truncated; INSERT INTO truncated (x) VALUES (9); INSERT INTO other VALUES (1)")
    f.diff(tables=["dropped", "truncated"])  # The source is the earlier state.
    f.target.sql("INSERT INTO truncated (x) VALUES (10)")
    f.merge(undo=True)
    assert rows(f.target, "dropped") == [(1, 5), (2, 6)] and rows(f.target, "other") == [(1,)]
    assert rows(f.target, "truncated") == [(1, 7), (2, 8), (4, 10)]
    assert f.target.sql("SELECT nextval('dropped_id_seq'), nextval('truncated_id_seq')") == [(3, 5)]
    assert f.target.sql("SELECT request_id, kind FROM helium.merges") == [("mr-1", "partial_undo")]


def test_a_role_without_privileges_is_told_so(fork):
    f = fork(PRODUCTS).change("DELETE FROM product")
    f.target.server.sql("DROP ROLE IF EXISTS reader; CREATE ROLE reader LOGIN IN ROLE pg_read_all_data")
    f.blocked("permission", target=f.target.dsn + " user=reader")


@pytest.mark.parametrize("columns", ["x int, at timestamp", "at timestamp, x int"])
def test_rows_are_kept_when_a_new_type_changes_the_text_of_their_key(fork, columns):
    base = f"""CREATE TABLE t ({columns}, PRIMARY KEY (at));
              INSERT INTO t (at, x) VALUES ('2020-01-01', 1), ('2020-01-02', 2), ('2020-01-03', 3)"""
    retype = "ALTER TABLE t ALTER at TYPE timestamptz USING at AT TIME ZONE 'UTC';"
    changes = "DELETE FROM t WHERE x = 3; INSERT INTO t (at, x) VALUES ('2020-02-01', 4); UPDATE t SET x = 5 WHERE x = 2"
    f = fork(base).change(retype + changes, "UPDATE t SET x = 0 WHERE x = 1")
    f.blocked("conflicts", **NEW_DATA)
    options = f.migration(retype, with_rows=True)
    # A server with the column option pg_attver also writes the catalog rows of later columns, so x may have been converted.
    if columns.endswith("x int") and f.source.value("SELECT bool_or(attoptions::text ~ 'pg_attver') FROM pg_attribute"):
        assert "later column" in str(f.blocked("missed_rows", **options))
        options["accept"] = ["missed_rows"]
    f.merge(**options)
    assert f.target.sql("SELECT x FROM t ORDER BY at") == [(0,), (5,), (4,)]


def test_a_shorter_type_does_not_cut_the_values_of_the_target(fork):
    f = fork(PRODUCTS + "CREATE DOMAIN code AS varchar(3); ALTER TABLE product ADD tags text[], ADD code text").change(
        "ALTER TABLE product ALTER name TYPE varchar(3), ALTER tags TYPE varchar(3)[], ALTER code TYPE code")
    for values in ["'long', NULL, NULL", "NULL, '{long}', NULL", "NULL, NULL, 'long'"]:
        f.target.sql(f"UPDATE product SET (name, tags, code) = ({values}) WHERE id = 1")
        assert "too long" in str(f.blocked("script", **NEW_DATA))
    f.target.sql("UPDATE product SET code = 'ok' WHERE id = 1")
    f.merge(**NEW_DATA)


def test_a_dropped_table_is_checked_under_its_name_in_the_target(fork):
    f = fork("CREATE SCHEMA s; CREATE TABLE s.t (x int); INSERT INTO s.t VALUES (1)")
    f.change("DROP TABLE s.t", "ALTER SCHEMA s RENAME TO renamed; INSERT INTO renamed.t VALUES (2)").blocked("conflicts")
    assert [(each["schema"], each["kind"], each["count"]) for each in f.report()] == [("renamed", "table_dropped_in_source", 1)]


def test_dropping_a_column_whose_values_the_target_changed_is_a_conflict(fork):
    f = fork(PRODUCTS + """CREATE TABLE p (id int, x int) PARTITION BY RANGE (id); CREATE TABLE p1 PARTITION OF p DEFAULT""")
    f.change("ALTER TABLE product DROP name, DROP price, DROP stock; ALTER TABLE p DROP x",
             "ALTER TABLE product RENAME id TO number; INSERT INTO product VALUES (7); INSERT INTO p VALUES (1)")
    f.merge(mode="rehearse")
    f.target.sql("UPDATE product SET price = 3 - price WHERE number < 3; INSERT INTO p VALUES (2, 2)")
    f.blocked("conflicts", default_choice="target")
    conflicts = f.report()
    assert sorted((each["kind"], each["table"], each["conflicting_columns"], each["count"]) for each in conflicts) == [
        ("column_dropped_in_source", "p", ["x"], 1), ("column_dropped_in_source", "product", ["price"], 6)]
    f.target.sql("INSERT INTO p VALUES (3, 3)")  # A resolution stays valid on a busy target.
    f.merge(resolutions=[resolve(each, "source") for each in conflicts])
    assert rows(f.target, "p") == [(1,), (2,), (3,)]
