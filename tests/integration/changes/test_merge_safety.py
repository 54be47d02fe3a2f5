"""Goal: a merge gives what the branch's statements would give on the target, or it stops and says why.
Method: the merge job on stock PostgreSQL, with that server running the same statements as the oracle.
"""

import itertools
import re

import pytest

from merge_support import Database, finish_job, fork, merge_server, resolve, rules, start_job, totals, wait_for_waiter  # noqa: F401

ACCOUNTS = "CREATE TABLE account (id int PRIMARY KEY, role text); INSERT INTO account VALUES (1, 'staff'), (2, 'guest');"
TOKENS = "CREATE TABLE token (name text PRIMARY KEY); INSERT INTO token VALUES ('good'), ('revoked');"
VISITS = "CREATE TABLE visit (id int PRIMARY KEY, at timestamp); INSERT INTO visit VALUES (1, '2026-01-01 12:00');"
BACKFILL = "ALTER TABLE account ADD is_admin bool NOT NULL DEFAULT false; UPDATE account SET is_admin = true WHERE role = 'staff';"
COPY = "CREATE TABLE api_token (name text PRIMARY KEY); INSERT INTO api_token TABLE token; DROP TABLE token;"
RETYPE = "ALTER TABLE visit ALTER at TYPE timestamptz;"
SAME_TYPE = "ALTER TABLE account ALTER role TYPE text USING upper(role);"
WRITES = """UPDATE account SET role = 'guest' WHERE id = 1; INSERT INTO account VALUES (3, 'staff');
            DELETE FROM token WHERE name = 'revoked'; INSERT INTO visit VALUES (2, '2026-01-01 12:00');"""


def contents(database):
    # The value of pg_attver is the LSN at which PostgreSQL changed the column.
    return sorted(re.sub(r"(?<=pg_attver=)\d+", "", line.rstrip(","))
                  for line in database.dump("--exclude-schema=helium") if line and not line.startswith("--"))


def in_new_york(database):
    database.sql(f"ALTER DATABASE {database.name} SET TimeZone = 'America/New_York'")
    return database


def test_a_migration_runs_on_the_rows_of_the_target_and_a_merge_of_its_rows_stops(fork):
    migration = f"BEGIN;\n{BACKFILL}{COPY}{RETYPE} SELECT ';COMMIT;' AS text INTO note; -- the end\nCOMMIT;"
    f = fork(ACCOUNTS + TOKENS + VISITS)
    in_new_york(f.source), in_new_york(f.target)
    in_new_york(f.change([migration, "INSERT INTO account VALUES (9, 'test')"], WRITES).base)
    problem = f.blocked("missed_rows")
    for name in ("column public.account.is_admin", "table public.api_token", "column public.visit.at", "public.token"):
        assert name in problem["message"]
    assert problem["acceptable"] and "--migration" in problem["hint"] and "--accept missed-rows" in problem["hint"]
    assert "before it drops" in f.blocked("missed_rows", rows=False)["message"]

    assert "is_admin is missing" in f.blocked("migration_mismatch", **f.migration(COPY))["message"]
    oracle = Database(f.target.server, f.target)
    in_new_york(oracle).sql(migration)
    result = f.merge(mode="rehearse", **f.migration(migration))
    assert {each["name"]: (each["mode"], each["rewritten"]) for each in result["locks"]} == {
        "account": ("ACCESS EXCLUSIVE", False), "token": ("ACCESS EXCLUSIVE", False), "visit": ("ACCESS EXCLUSIVE", True)}
    assert totals(result) == {"inserted": 2, "updated": 1}
    options = f.migration(migration, with_rows=True)
    f.merge(locks=result["locks"], **options)
    oracle.sql("INSERT INTO account VALUES (9, 'test')")
    assert contents(f.target) == contents(oracle)
    f.blocked("already_migrated", request_id="mr-2", **options)
    oracle.drop()


@pytest.mark.parametrize("source, target, names", [
    # The target's migration has missed the source's rows.
    (WRITES, BACKFILL + RETYPE, ["the target filled column public.account.is_admin and converted column public.visit.at"]),
    # The statement has read another table than the one that it filled.
    ("ALTER TABLE account ADD tokens int; UPDATE account SET tokens = (SELECT count(*) FROM token)", "DELETE FROM token",
     ["column public.account.tokens", "wrote to public.token"]),
    # A rename has given the column another meaning.
    ("ALTER TABLE account RENAME role TO code; UPDATE account SET code = upper(code)", "DELETE FROM token", ["renamed and rewrote column"]),
    ("INSERT INTO account VALUES (3, 'staff'); INSERT INTO visit VALUES (2, '2026-01-01 12:00')",
     """ALTER TABLE account RENAME role TO code; UPDATE account SET code = upper(code);
        ALTER TABLE visit ALTER at SET DEFAULT now(); UPDATE visit SET at = at + '5 hours'""",
     ["renamed and rewrote column public.account.code", "and rows of table public.visit"]),
    # The target has computed an old column from the table that the source wrote.
    ("DELETE FROM token", "UPDATE account SET role = (SELECT count(*) FROM token); ALTER TABLE account ALTER role SET NOT NULL",
     ["and rows of table public.account", "wrote to public.token"]),
    # The target has moved values into an old column.
    ("INSERT INTO account VALUES (3, 'staff')", "UPDATE account SET role = role || at FROM visit; DROP TABLE visit",
     ["the target dropped table public.visit and rows of table public.account"]),
    # A conversion has kept the type.
    (SAME_TYPE, "INSERT INTO account VALUES (3, 'staff')", ["the source converted column public.account.role"]),
    ("INSERT INTO account VALUES (3, 'staff')", SAME_TYPE, ["the target converted column public.account.role"]),
    # The sequence would repeat the target's new keys.
    ("ALTER TABLE account ALTER id ADD GENERATED BY DEFAULT AS IDENTITY (START 3)", WRITES, ["gave a new sequence to column"]),
    # The source's rows have not fired the trigger.
    (WRITES, "CREATE TRIGGER new BEFORE UPDATE ON account FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()",
     ["created or changed trigger"]),
    # Each side has its own copy of the migration's rows.
    (*["CREATE INDEX i ON account (role); INSERT INTO token VALUES (gen_random_uuid())"] * 2, ["the same migration"])])
def test_rows_that_a_migration_may_have_missed_stop_the_merge(fork, source, target, names):
    f = fork(ACCOUNTS + TOKENS + VISITS).change(source, target)
    message = f.blocked("missed_rows")["message"]
    assert all(name in message for name in names), message
    assert f.merge(accept=["missed_rows"])["accepted"][0]["message"] == message


@pytest.mark.parametrize("side", ["source", "target"])
def test_a_migration_does_not_hide_another_conversion_of_its_column(fork, side):
    other, insert = "ALTER TABLE account ALTER role TYPE text USING reverse(role)", "INSERT INTO account VALUES (3, 'staff')"
    f = fork(ACCOUNTS).change(*(([SAME_TYPE, other], insert) if side == "source" else ([SAME_TYPE, insert], other)))
    message = f.blocked("missed_rows", **f.migration(SAME_TYPE, with_rows=True))["message"]
    assert f"the {side} converted column public.account.role" in message


def test_a_default_or_overlapping_keys_do_not_hide_a_conversion(fork):
    base, insert = "CREATE TABLE t (id serial PRIMARY KEY, x int, price int DEFAULT 0); INSERT INTO t (x) VALUES (1), (2)", "INSERT INTO t VALUES (9)"
    fork(base).change("ALTER TABLE t ALTER price TYPE int USING price * 100", insert).blocked("missed_rows")
    widen = "ALTER TABLE t ALTER id TYPE bigint"
    f = fork(base).change([widen, widen + " USING 3 - id"], insert)
    f.blocked("missed_rows", **f.migration(widen, with_rows=True))


def test_a_new_column_an_index_and_renames_do_not_stop_a_merge_and_the_schema_can_be_merged_alone(fork):
    f = fork(ACCOUNTS + """CREATE TYPE state AS ENUM ('new', 'paid'); CREATE TABLE invoice (id int PRIMARY KEY, state state, past state[]);
                           INSERT INTO invoice VALUES (1, 'new', '{new}'), (2, 'new', '{new, NULL}'), (3, 'new', NULL)""")
    f.change("""ALTER TABLE account ADD note text; CREATE INDEX ON account (id, note); ALTER TABLE account RENAME role TO kind;
                UPDATE account SET kind = 'owner' WHERE id = 2; INSERT INTO account VALUES (4, 'test', 'x');
                ALTER TYPE state RENAME VALUE 'new' TO 'still open'; UPDATE invoice SET past = '{paid}' WHERE id = 3""",
             """INSERT INTO account VALUES (3, 'staff'); ALTER TABLE account ADD own int DEFAULT 1;
                UPDATE invoice SET state = 'paid' WHERE id = 1; ALTER TYPE state RENAME VALUE 'paid' TO 'settled'""")
    assert totals(f.merge(mode="rehearse", rows=False)) == {}
    result = f.merge()
    assert totals(result) == {"inserted": 1, "updated": 2}
    assert "changed public.account and public.invoice" in {each["object"]: each["reason"] for each in result["not_merged"]}["statements"]
    assert f.target.sql("SELECT kind FROM account ORDER BY id") == [("staff",), ("owner",), ("staff",), ("test",)]
    assert f.target.sql("SELECT state::text, past::text FROM invoice ORDER BY id") == [
        ("settled", '{"still open"}'), ("still open", '{"still open",NULL}'), ("still open", "{settled}")]


def test_a_renamed_label_stops_a_merge_that_converts_a_column_of_its_type(fork):
    migration = "ALTER TABLE invoice ALTER state TYPE text; ALTER TYPE state RENAME VALUE 'new' TO 'open';"
    f = fork("CREATE TYPE state AS ENUM ('new'); CREATE TABLE invoice (id int PRIMARY KEY, state state); INSERT INTO invoice VALUES (1, 'new')")
    f.change(migration, "SELECT")
    assert "converted before or after" in f.blocked("unsupported")["message"]
    f.merge(**f.migration(migration))
    assert f.target.sql("TABLE invoice") == [(1, "new")]


def test_equal_changes_conflict_unless_a_rule_decides(fork):
    f = fork("""CREATE TABLE stock (id int PRIMARY KEY, pieces int, seen date, state text, a int, b int);
                INSERT INTO stock VALUES (1, 5, '2026-01-01', 'new', 0, 0)""")
    sale = "UPDATE stock SET pieces = pieces - 1, state = 'sold', seen = seen + {0}, a = {0}, b = {0}; INSERT INTO stock VALUES (2, 1)"
    f.change(sale.format(1), sale.format(2)).blocked("conflicts")
    assert [each["conflicting_columns"] for each in f.report()] == [["pieces", "seen", "state", "a", "b"], ["pieces"]]
    decided = rules(pieces="sum", seen="greatest", state="once", a="target", b="target")
    decided.append({"table": "public.stock", "column": "a", "rule": "source"})
    f.blocked("conflicts", rules=decided)
    [inserted] = f.report()
    f.merge(rules=decided, resolutions=[resolve(inserted, "edit", pieces="2")])
    assert f.target.sql("SELECT pieces, seen::text, state, a, b FROM stock ORDER BY id") == [
        (3, "2026-01-03", "sold", 1, 2), (2, None, None, None, None)]


@pytest.mark.parametrize("source, target", [
    ("UPDATE invoice SET state = 'paid' WHERE id = 1", "UPDATE invoice SET state = 'void' WHERE id = 1"),
    ("DELETE FROM invoice WHERE id = 1", "UPDATE invoice SET state = 'void' WHERE id = 1"),
    ("UPDATE invoice SET id = 9 WHERE id = 1", "UPDATE invoice SET amount = 0 WHERE id = 1"),
    ("UPDATE invoice SET amount = 0 WHERE id = 1", "UPDATE invoice SET id = 9 WHERE id = 1"),
    ("UPDATE invoice SET id = id + 10; UPDATE invoice SET id = 13 - id", "UPDATE invoice SET note = 'of the first' WHERE id = 1")])
def test_a_changed_key_neither_duplicates_a_row_nor_joins_two(fork, source, target):
    f = fork("""CREATE TABLE invoice (id int, state text, amount int, note text, PRIMARY KEY (id, state)) PARTITION BY LIST (state);
                CREATE TABLE rest PARTITION OF invoice DEFAULT; INSERT INTO invoice VALUES (1, 'open', 10), (2, 'open', 20)""")
    assert f.change(source, target).blocked("changed_key", default_choice="source")["object"] == "public.invoice"


@pytest.mark.parametrize("partitions, reference", [
    ("", "kind ON UPDATE CASCADE"), ("", "kind"), ("PARTITION BY LIST (code); CREATE TABLE part PARTITION OF kind DEFAULT", "part ON UPDATE CASCADE")],
    ids=["cascade", "no-action", "partition"])
def test_a_row_of_the_target_does_not_come_to_refer_to_the_row_that_has_reused_a_key(fork, partitions, reference):
    f = fork(f"""CREATE TABLE kind (code text PRIMARY KEY, name text) {partitions}; INSERT INTO kind VALUES ('a', 'apples');
                 CREATE TABLE item (code text REFERENCES {reference})""")
    f.change("UPDATE kind SET code = 'b'; INSERT INTO kind VALUES ('a', 'axes')")
    f.merge(mode="rehearse")
    f.target.sql("INSERT INTO item VALUES ('a')")
    assert "rows in public.item" in f.blocked("changed_key")["message"]


@pytest.mark.parametrize("source", ["UPDATE seat SET place = -place; UPDATE seat SET place = 3 + place",
                                    "DELETE FROM seat WHERE id = 1; INSERT INTO seat VALUES (3, 1)"])
def test_a_reference_to_another_unique_column_does_not_move_to_another_row(fork, source):
    f = fork("""CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE); INSERT INTO seat VALUES (1, 1), (2, 2);
                CREATE TABLE ticket (place int REFERENCES seat (place))""")
    assert "rows in public.ticket" in f.change(source, "INSERT INTO ticket VALUES (1)").blocked("changed_key")["message"]


def test_a_change_of_the_source_is_not_joined_with_the_row_to_which_the_target_has_given_a_key(fork):
    f = fork("""CREATE TABLE kind (code text PRIMARY KEY, name text, note text); INSERT INTO kind VALUES ('a', 'apples'), ('c', 'apples');
                CREATE TABLE seat (id int PRIMARY KEY, hall int, place int, price int, UNIQUE (hall, place));
                INSERT INTO seat VALUES (1, 7, 1), (2, 7, 2), (3, 7, 3);
                CREATE TABLE ticket (id int PRIMARY KEY, p int, h int, FOREIGN KEY (h, p) REFERENCES seat (hall, place));
                INSERT INTO ticket VALUES (1, 3, 7)""")
    f.change("""ALTER TABLE kind RENAME code TO letter; CREATE TABLE item (code text REFERENCES kind); INSERT INTO item VALUES ('a');
                UPDATE kind SET note = 'red' WHERE letter = 'a'; UPDATE ticket SET p = 1""",
             "UPDATE kind SET name = 'axes' WHERE code = 'a'; INSERT INTO kind VALUES ('d', 'apples');"
             "UPDATE seat SET price = 5; UPDATE seat SET id = 4 WHERE id = 2")
    f.merge(mode="rehearse", accept=["missed_rows"])
    f.target.sql("UPDATE kind SET code = 'b' WHERE code = 'a'; INSERT INTO kind VALUES ('a', 'axes');"
                 "UPDATE seat SET place = 9 WHERE id = 1; INSERT INTO seat VALUES (5, 7, 1)")
    problems = f.problems("changed_key", accept=["missed_rows"])
    assert [(each["kind"], *re.findall(r"public\.(\w+)", each["message"])) for each in problems] == [
        ("changed_key", "kind", "item"), ("changed_key", "kind", "kind"), ("changed_key", "seat", "ticket")]
    assert "the key (7, 1) of" in problems[2]["message"]


@pytest.mark.parametrize("side", ["source", "target"])
def test_a_reused_key_is_found_although_its_references_have_another_text_or_type(fork, side):
    f = fork("""CREATE EXTENSION citext;
                CREATE TABLE a (id citext PRIMARY KEY, name text UNIQUE, n int); INSERT INTO a VALUES ('x', 'ann');
                CREATE TABLE b (id numeric PRIMARY KEY, name text, "updatedAt" timestamptz); INSERT INTO b VALUES (1, 'ann');
                CREATE TABLE child (a citext REFERENCES a, b int)""")
    reuse = """UPDATE a SET id = 'y', n = 5; INSERT INTO a VALUES ('x', 'eve');
               UPDATE b SET id = 7, "updatedAt" = now(); INSERT INTO b VALUES (1, 'eve');"""
    source, target = (reuse, "INSERT INTO child VALUES ('X', 1);")[::1 if side == "source" else -1]
    f.change(source, target + "ALTER TABLE child ADD FOREIGN KEY (b) REFERENCES b")
    assert [each["object"] for each in f.problems("changed_key", accept=["missed_rows"])] == ["public.a", "public.b"]


def test_a_reference_with_several_columns_is_compared_as_a_whole(fork):
    f = fork("""CREATE TABLE seat (id int PRIMARY KEY, hall int, place int, UNIQUE (hall, place), UNIQUE (hall, id));
                CREATE TABLE ticket (hall int, place int, seat int, FOREIGN KEY (hall, place) REFERENCES seat (hall, place),
                                     FOREIGN KEY (hall, seat) REFERENCES seat (hall, id));
                INSERT INTO seat VALUES (1, 1, 1), (2, 1, 2)""")
    f.change("DELETE FROM seat WHERE id = 2; INSERT INTO seat VALUES (3, 1, 3)", "INSERT INTO ticket VALUES (1, 1, 1)").merge()


def test_a_discarded_change_is_not_written_when_its_conflict_ends(fork, tmp_path):
    f = fork(ACCOUNTS).change("INSERT INTO account VALUES (3, 'admin')", "INSERT INTO account VALUES (3, 'guest')")
    f.merge(mode="rehearse", default_choice="target")
    [conflict] = f.report()
    reviewed = str(f.report_file.rename(tmp_path / "reviewed"))
    f.target.sql("DELETE FROM account WHERE id = 3")
    f.blocked("conflict_ended", resolutions=[resolve(conflict, "target")])
    f.blocked("conflict_ended", default_choice="target", reviewed_report_file=reviewed)
    f.merge(resolutions=[resolve(conflict, "source")])


@pytest.mark.parametrize("migration", [BACKFILL, "LOCK account IN SHARE MODE; CREATE TABLE person AS TABLE account",
                                       "LOCK account IN SHARE MODE; UPDATE account SET role = name FROM token; DROP TABLE token"])
def test_a_migration_that_commits_while_the_merge_waits_is_noticed(fork, migration):
    f = fork(ACCOUNTS + TOKENS).change("INSERT INTO account VALUES (3, 'staff')")
    f.base = Database(f.target.server, f.target)
    with f.target.connect(autocommit=False) as application:
        application.execute(migration)
        job = start_job(f.job())
        wait_for_waiter(f.target)
    assert [each["kind"] for each in finish_job(job)["result"]["problems"]] == ["missed_rows"]


def test_an_accepted_kind_of_risk_covers_only_what_the_rehearsal_has_found(fork):
    f = fork(ACCOUNTS + TOKENS + VISITS).change(WRITES, BACKFILL)
    reviewed = {"accept": ["missed_rows"], "expected_effects_digest": f.merge(mode="rehearse", accept=["missed_rows"])["effects_digest"]}
    f.target.sql("INSERT INTO account VALUES (7, 'guest')")
    f.merge(mode="rehearse", **reviewed)
    f.target.sql(RETYPE)
    f.blocked("effects_changed", **reviewed)

    f = fork(ACCOUNTS + TOKENS).change(BACKFILL, "DELETE FROM token")
    reviewed["expected_effects_digest"] = f.merge(mode="rehearse", accept=["missed_rows"])["effects_digest"]
    f.target.sql("INSERT INTO account VALUES (7, 'staff')")
    f.blocked("effects_changed", **reviewed)


def test_the_review_names_the_tables_whose_rows_a_policy_hides_from_a_migration(fork):
    f = fork(ACCOUNTS + "ALTER TABLE account ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY").change(BACKFILL)
    assert "hidden rows of public.account" in [each["object"] for each in f.merge(**f.migration(BACKFILL))["not_merged"]]


def test_a_rewrite_in_the_target_is_found_in_late_rows_and_without_a_key(fork):
    f = fork("""CREATE TABLE big (id int PRIMARY KEY, price int); INSERT INTO big SELECT generate_series(1, 60000), 1;
                CREATE TABLE loose (net int, gross int, kept int); CREATE TABLE heir () INHERITS (loose); INSERT INTO heir VALUES (1, 2, 3)""")
    f.change("INSERT INTO big VALUES (0, 1); INSERT INTO heir VALUES (1, 2)",
             """ALTER TABLE big ALTER price SET DEFAULT 100; UPDATE big SET price = 100 WHERE id = 60000;
                ALTER TABLE loose RENAME net TO cents; ALTER TABLE loose RENAME kept TO same; UPDATE loose SET cents = 100, gross = 200""")
    message = f.blocked("missed_rows")["message"]
    assert "big.price" in message and "heir.cents" in message and "same" not in message


def test_a_conversion_to_the_same_type_is_told_from_vacuum_full(fork):
    f = fork(ACCOUNTS + "ALTER TABLE account ADD cents int DEFAULT 5")
    f.change(["VACUUM FULL account", "UPDATE account SET role = 'owner'"], "INSERT INTO account VALUES (3, 'staff'); CREATE SCHEMA s")
    f.merge(mode="rehearse")
    f.source.sql("ALTER TABLE account ALTER cents TYPE int USING cents * 100, ALTER id TYPE int USING least(id, 2)")
    f.diff(f.base)
    for merges_rows in True, False:  # The second conversion has changed no row of the source.
        message = f.blocked("missed_rows", rows=merges_rows)["message"]
        assert "account.cents" in message and "account.id" in message


def test_a_conversion_of_a_column_that_is_younger_than_the_fork_is_found(fork):
    f = fork(ACCOUNTS)
    for each in f.source, f.target:
        each.sql("ALTER TABLE account ADD cents int; UPDATE account SET cents = 1")
    f.change("ALTER TABLE account ALTER cents TYPE int USING cents * 100", "INSERT INTO account VALUES (3, 'staff', 1)")
    assert "converted column public.account.cents" in f.blocked("missed_rows")["message"]


def test_a_migration_does_not_hide_a_conversion_in_the_target(fork):
    migration = "ALTER TABLE account ALTER role SET NOT NULL"
    f = fork(ACCOUNTS).change([migration, "INSERT INTO account VALUES (3, 'staff')"], SAME_TYPE)
    assert "the target converted" in f.blocked("missed_rows", **f.migration(migration, with_rows=True))["message"]


def test_a_new_default_and_a_new_file_are_no_conversion(fork):
    fork(ACCOUNTS).change(["ALTER TABLE account ALTER role SET DEFAULT 'guest'", "VACUUM FULL account"]).merge(rows=False)


def test_a_name_that_fits_two_tables_is_refused(fork):
    f = fork(ACCOUNTS + "CREATE SCHEMA other; CREATE TABLE other.account ()")
    with pytest.raises(AssertionError, match="fits both"):
        f.diff(tables=["account"])


def test_values_that_cannot_be_written_block_the_merge(fork):
    f = fork(ACCOUNTS + """CREATE TABLE hidden (id int PRIMARY KEY); CREATE POLICY everyone ON hidden USING (true);
                           ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY""")
    f.change("INSERT INTO hidden VALUES (1); SELECT lo_from_bytea(0, 'x'); INSERT INTO account VALUES (3, 'staff')",
             "ALTER TABLE account DROP role")
    # Without the list of changed blocks, a table that cannot be read would count as written by the target.
    f.blocks_file.write_text(f.blocks_file.read_text().replace('"all_blocks": true', '"all_blocks": false'))
    blocks = {"changed_blocks": str(f.blocks_file)}
    assert [each["object"] for each in f.problems("unmerged_changes", **blocks)] == ["public.hidden", "large objects"]
    f.blocked("conflicts", accept=["unmerged_changes"], default_choice="source", **blocks)
    [conflict] = f.report()
    assert (conflict["kind"], conflict["conflicting_columns"]) == ("column_dropped_in_target", ["role"])
    f.merge(accept=["unmerged_changes"], resolutions=[resolve(conflict, "target")], **blocks)


def test_values_of_a_dropped_column_are_not_written_to_a_new_one_with_its_name(fork):
    f = fork("CREATE TABLE product (id int PRIMARY KEY, price int, code int GENERATED ALWAYS AS (id * 2) STORED)")
    f.change("INSERT INTO product VALUES (1, 80)",
             "ALTER TABLE product DROP price, ADD price int, DROP code, ADD code int GENERATED ALWAYS AS (id * 3) STORED")
    f.blocked("conflicts")
    [conflict] = f.report()
    assert (conflict["kind"], conflict["conflicting_columns"]) == ("column_dropped_in_target", ["price"])
    f.merge(resolutions=[resolve(conflict, "target")])
    assert f.target.sql("TABLE product") == [(1, None, 3)]


def test_a_resolution_can_write_the_values_of_a_dropped_column_to_the_new_one_with_its_name(fork):
    f = fork("CREATE TABLE product (id int PRIMARY KEY, price int); INSERT INTO product VALUES (1, NULL), (2, 20)")
    f.change("UPDATE product SET price = id * 11; INSERT INTO product VALUES (3, 33)", "ALTER TABLE product DROP price, ADD price int")
    f.blocked("conflicts", default_choice="source")
    [conflict] = f.report()
    resolutions = [resolve(conflict, "source")]
    f.blocked("conflicts", resolutions=resolutions)
    assert [each["kind"] for each in f.report()] == ["column_dropped_in_target", "both_updated"]
    f.merge(resolutions=resolutions, default_choice="target")
    assert f.target.sql("TABLE product ORDER BY id") == [(1, 11), (2, None), (3, 33)]


@pytest.mark.long
@pytest.mark.parametrize("change, choices", [("RENAME price TO net; ALTER TABLE product ADD price int", ["source", "target"]),
                                             ("ALTER price TYPE smallint", ["target"])], ids=["other column", "other type"])
def test_the_choice_of_a_new_column_ends_if_the_target_changes_that_column(fork, change, choices):
    f = fork("CREATE TABLE product (id int PRIMARY KEY, price int)")
    f.change("INSERT INTO product VALUES (1, 80)", "ALTER TABLE product DROP price, ADD price int").blocked("conflicts")
    resolutions = [resolve(each, "source") for each in f.report()]
    f.target.sql(f"ALTER TABLE product {change}")
    f.blocked("conflicts", resolutions=resolutions, accept=["missed_rows"])
    assert [(each["stale"], each["choices"]) for each in f.report()] == [(True, choices)]


@pytest.mark.parametrize("is_in_source", [False, True], ids=["target", "source"])
def test_a_table_that_one_side_has_created_again_stops_the_rows_of_the_other(fork, is_in_source):
    table = "CREATE TABLE item (id int PRIMARY KEY, price int);"
    changes = ["INSERT INTO item VALUES (1, 80)", f"DROP TABLE item; {table} ALTER TABLE item RENAME price TO net; ALTER TABLE item ADD price int"]
    f = fork(table).change(*(changes[::-1] if is_in_source else changes))
    assert "created table public.item again" in f.blocked("missed_rows")["message"]


@pytest.mark.parametrize("statements", ["ALTER TABLE account ADD title text; UPDATE account SET title = role; ALTER TABLE account DROP role",
                                        "ALTER TABLE account ALTER role TYPE varchar USING upper(role)"], ids=["moved", "converted"])
def test_a_table_that_cannot_be_read_does_not_hide_moved_data_from_a_merge_of_the_schema(fork, statements):
    f = fork(ACCOUNTS + "CREATE POLICY everyone ON account USING (true); ALTER TABLE account ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
    assert "public.account, which could not be compared" in f.change(statements).blocked("missed_rows", rows=False)["message"]


def test_a_new_table_of_an_extension_that_cannot_be_read_stops_the_merge_unless_it_is_empty(fork):
    f = fork("CREATE EXTENSION citext").change([*(f"CREATE TABLE {name} (n int); ALTER EXTENSION citext ADD TABLE {name}" for name in ("job", "empty")),
                                                "INSERT INTO job VALUES (1); REVOKE SELECT ON job, empty FROM CURRENT_USER"])
    assert [each["object"] for each in f.problems("unmerged_changes") if "new extension" in each["message"]] == ["public.job"]


def test_filling_a_column_keeps_the_targets_choice_of_forced_row_security(fork):
    f = fork("CREATE TABLE freed (); CREATE TABLE forced (); ALTER TABLE freed FORCE ROW LEVEL SECURITY")
    f.change([f"ALTER TABLE {name} ADD code uuid DEFAULT gen_random_uuid()" for name in ("freed", "forced")],
             "ALTER TABLE freed NO FORCE ROW LEVEL SECURITY; ALTER TABLE forced FORCE ROW LEVEL SECURITY")
    assert "forced NO FORCE" in f.merge()["scripts"]["after"]
    assert f.target.sql("SELECT relname FROM pg_class WHERE relforcerowsecurity") == [("forced",)]


@pytest.mark.long
def test_rows_that_the_pageserver_never_decides_count_as_a_reuse_although_their_values_are_equal(fork):
    f = fork(ACCOUNTS)
    f.wal.pairs_decided = itertools.repeat(0)
    f.change("UPDATE account SET role = role WHERE id = 1", "DELETE FROM account WHERE id = 1")
    f.wal.pairs_decided = itertools.repeat(None)
    f.blocked("changed_key")


def test_a_property_that_the_generator_does_not_know_stops_the_merge(fork):
    f = fork("""CREATE EXTENSION citext; CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
                CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
                CREATE TRIGGER keep BEFORE INSERT ON p FOR EACH ROW EXECUTE FUNCTION keep()""")
    changes = "ALTER TABLE p1 DISABLE TRIGGER keep; ALTER FUNCTION keep DEPENDS ON EXTENSION citext"
    message = f.change(changes).blocked("unmerged_changes")["message"]
    assert 'trigger keep on public.p1 differs in "tgenabled"' in message and "function public.keep()" in message
    f.merge(**f.migration(changes))


def test_the_key_of_a_partitioned_table_does_not_stay_invalid(fork):
    f = fork("""CREATE TABLE p (id int NOT NULL) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p DEFAULT;
                ALTER TABLE ONLY p ADD CONSTRAINT whole UNIQUE (id); CREATE UNIQUE INDEX part ON p1 (id)""")
    f.change("ALTER TABLE p1 ADD UNIQUE USING INDEX part; ALTER INDEX whole ATTACH PARTITION part")
    f.merge()
    assert f.target.value("SELECT bool_and(indisvalid) FROM pg_index") and contents(f.target) == contents(f.source)


def test_the_indexes_of_a_partition_belong_to_the_same_parents_as_in_the_source(fork):
    f = fork("""CREATE TABLE p (id int NOT NULL) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p (PRIMARY KEY (id)) DEFAULT;
                CREATE UNIQUE INDEX whole ON p (id)""")
    f.change("""DROP INDEX whole CASCADE; ALTER TABLE p ADD CONSTRAINT whole PRIMARY KEY (id);
                CREATE TABLE q (id int UNIQUE) PARTITION BY LIST (id); CREATE TABLE a PARTITION OF q (PRIMARY KEY (id)) DEFAULT;
                INSERT INTO q VALUES (1)""").merge()
    assert contents(f.target) == contents(f.source)


def test_an_unchanged_target_accepts_what_its_branch_did(fork):
    f = fork("""
        CREATE TABLE list (id int PRIMARY KEY, place int UNIQUE); INSERT INTO list VALUES (1, 1), (2, 2);
        CREATE TABLE item (list int REFERENCES list); INSERT INTO item VALUES (1);
        CREATE TABLE seat (id int PRIMARY KEY, place int UNIQUE); INSERT INTO seat VALUES (1, 1), (2, 2);
        CREATE TABLE ticket (seat int REFERENCES seat ON DELETE CASCADE); INSERT INTO ticket VALUES (1);
        CREATE TABLE log (line text); INSERT INTO log VALUES ('x'), ('x');
        CREATE TABLE event (id int PRIMARY KEY, at bigint DEFAULT 0, code text); INSERT INTO event VALUES (1, 1700000000, '1'), (2, 0, 'n/a');
        CREATE TYPE size AS ENUM ('s', 'm'); CREATE TABLE shirt (size size); INSERT INTO shirt VALUES ('s'), ('m');
        CREATE TABLE part (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE rest PARTITION OF part DEFAULT;
        CREATE TABLE old PARTITION OF part FOR VALUES FROM (0) TO (10); CREATE TABLE gone PARTITION OF part FOR VALUES FROM (10) TO (20);
        CREATE TABLE loose (id int PRIMARY KEY); INSERT INTO part VALUES (1), (11), (31); INSERT INTO loose VALUES (21), (99)""")
    f.change("""
        UPDATE list SET place = -place; UPDATE list SET place = 3 + place; UPDATE seat SET place = -place; UPDATE seat SET place = 3 + place;
        ALTER TABLE log ADD id serial PRIMARY KEY;
        ALTER TABLE event ALTER at DROP DEFAULT, ALTER at TYPE timestamptz USING to_timestamp(at), ALTER at SET DEFAULT now(),
                          ALTER code TYPE int USING nullif(code, 'n/a')::int;
        ALTER TYPE size RENAME TO old_size; CREATE TYPE size AS ENUM ('m', 'l');
        ALTER TABLE shirt ALTER size TYPE size USING replace(size::text, 's', 'l')::size; DROP TYPE old_size;
        ALTER TABLE part DETACH PARTITION old; INSERT INTO old VALUES (2); DROP TABLE gone; INSERT INTO part VALUES (11);
        DELETE FROM loose WHERE id = 99; ALTER TABLE part ATTACH PARTITION loose FOR VALUES FROM (20) TO (30);
        DELETE FROM part WHERE id = 31; CREATE TABLE new PARTITION OF part FOR VALUES FROM (30) TO (40); INSERT INTO part VALUES (31);
        CREATE AGGREGATE product(int) (sfunc = int4mul, stype = int, initcond = 1); CREATE AGGREGATE tally(*) (sfunc = int8inc, stype = int8, initcond = 0);
        CREATE OPERATOR === (function = int4eq, leftarg = int, rightarg = int, commutator = ===);
        CREATE COLLATION plain (locale = 'C'); CREATE TYPE span AS RANGE (subtype = text, collation = plain);
        CREATE CAST (size AS text) WITH INOUT AS ASSIGNMENT; CREATE TEXT SEARCH DICTIONARY words (template = simple, accept = false);
        CREATE TEXT SEARCH CONFIGURATION search (copy = simple); ALTER TEXT SEARCH CONFIGURATION search ALTER MAPPING FOR word WITH words, simple;
        COMMENT ON AGGREGATE product(int) IS 'of all'""")
    f.merge()
    assert contents(f.target) == contents(f.source)


def test_an_undo_of_a_table_changes_nothing_else_and_names_what_depended_on_it(fork):
    tax = "CREATE OR REPLACE FUNCTION tax() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.tax = {}; RETURN new; END';"
    f = fork(f"""CREATE SCHEMA shop; GRANT USAGE ON SCHEMA shop TO PUBLIC; {tax.format(19)} CREATE TYPE mood AS ENUM ('fine');
                 CREATE TABLE shop.offer (id int PRIMARY KEY, tax int, mood mood); INSERT INTO shop.offer VALUES (1, 19);
                 CREATE TRIGGER tax BEFORE INSERT ON shop.offer FOR EACH ROW EXECUTE FUNCTION tax();
                 CREATE TABLE sale (offer int CONSTRAINT sold REFERENCES shop.offer); CREATE VIEW offers AS TABLE shop.offer;
                 CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1);
                 CREATE TABLE p2 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1), (2)""")
    f.target.sql(f"""DROP TABLE shop.offer CASCADE; DROP TYPE mood; REVOKE USAGE ON SCHEMA shop FROM PUBLIC; {tax.format(21)}
                     DELETE FROM p; ALTER TABLE p ADD later int""")
    f.diff(tables=["shop.offer", "p1"], for_undo=True)  # The source is the earlier state.
    undo = {"undo": True, "base_lsn": "0/20000000"}
    named = {each["object"]: each["reason"] for each in f.merge(**undo)["not_merged"]}
    assert "CREATE VIEW public.offers" in named["view public.offers"] and "constraint sold on public.sale" in named
    assert f.target.sql("INSERT INTO shop.offer VALUES (2) RETURNING tax, has_schema_privilege('public', 'shop', 'usage')") == [(21, False)]
    assert f.target.sql("SELECT (SELECT array_agg(id) FROM p), count(*) FROM shop.offer") == [([1], 2)]
    assert "mr-1 has already undone" in f.blocked("already_undone", request_id="mr-2", **undo)["message"]


def test_an_undo_of_a_table_changes_no_child_that_was_not_named_and_names_the_users_of_its_sequence(fork):
    f = fork(ACCOUNTS + """CREATE TABLE child () INHERITS (account); INSERT INTO child VALUES (5, 'kid');
                           CREATE TABLE sale (id serial); CREATE TABLE refund (id int DEFAULT nextval('sale_id_seq'))""")
    f.target.sql("ALTER TABLE account DROP role; DROP TABLE sale CASCADE")
    f.base = Database(f.target.server, f.target)
    undo = {"undo": True, "base_lsn": "0/20000000"}
    f.diff(tables=["account"], for_undo=True)
    problem = f.blocked("unsupported", **undo)
    assert (problem["object"], problem["hint"]) == ("public.child", "Name that table too.")
    f.diff(tables=["account", "child", "sale"], for_undo=True)
    assert "SET DEFAULT nextval" in str(f.merge(**undo)["not_merged"])
    assert f.target.sql("TABLE child") == [(5, "kid")]


def test_a_merge_blocks_neither_the_readers_of_an_indexed_table_nor_the_writers_of_other_rows(fork):
    f = fork(ACCOUNTS + TOKENS + """CREATE FUNCTION waiting(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS
                                      'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN $1; END'""")
    f.change("CREATE INDEX ON token (waiting(name)); UPDATE account SET role = 'owner' WHERE id = 1")
    locks = f.merge(mode="rehearse")["locks"]
    assert [(each["name"], each["blocks"]) for each in locks] == [("token", "writes"), ("account", "writes of the changed rows")]
    with f.target.connect() as application:
        application.execute("SELECT pg_advisory_lock(1); SET lock_timeout = 1")
        job = start_job(f.job(locks=locks))
        wait_for_waiter(f.target, "wait_event = 'advisory'")
        application.execute("TABLE token; UPDATE account SET role = 'staff' WHERE id = 2")
    assert finish_job(job)["result"]["outcome"] == "merged"


@pytest.mark.parametrize("side", ["source", "target"])
def test_neither_equal_values_nor_a_rule_nor_a_resolution_hides_a_reused_key(fork, side):
    reuse = "UPDATE {0} SET id = 7 WHERE id = 1; INSERT INTO {0} VALUES (1, 5)"
    shift = "UPDATE {0} SET id = 3 WHERE id = 2; UPDATE {0} SET id = 2 WHERE id = 1"
    cases = {"equal": (shift, "UPDATE {0} SET n = 5 WHERE id = 2"),
             "referenced": (shift, "INSERT INTO child (plain) VALUES (2)"),
             "computed": (reuse, "INSERT INTO child (input) VALUES (1)"),
             "deleted": (reuse, "DELETE FROM {0} WHERE id = 1"),
             "ruled": (reuse, "UPDATE {0} SET n = 5 WHERE id = 1"),
             "late": (reuse + "; ALTER TABLE child ADD FOREIGN KEY (late) REFERENCES {0}", "INSERT INTO child (late) VALUES (1)"),
             "unused": (shift, "INSERT INTO {0} VALUES (9, 9)")}
    f = fork("".join(f"CREATE TABLE {name} (id int PRIMARY KEY, n int); INSERT INTO {name} VALUES (1, 0), (2, 0);" for name in cases) +
             """CREATE TABLE child (plain int REFERENCES referenced, late int, input int,
                                    output int GENERATED ALWAYS AS (input) STORED REFERENCES computed)""")
    f.wal.pairs_decided = itertools.cycle([0, 1, None])  # A busy pageserver must not hide one either.
    f.change(*(";".join(each[i].format(name) for name, each in cases.items()) for i in ((0, 1) if side == "source" else (1, 0))))
    options = {"default_choice": "source", "rules": rules(n="once")}
    problems = f.problems("changed_key", accept=["missed_rows"], **options)
    assert {each["object"].removeprefix("public.") for each in problems if "to another row" in each["message"]} == set(cases) - {"unused"}
    f.merge(accept=["missed_rows", "changed_key"], **options)
    assert f.target.sql("TABLE unused ORDER BY id") == [(2, 0), (3, 0), (9, 9)]


@pytest.mark.parametrize("undo", [False, True])
def test_a_table_that_is_left_out_does_not_come_to_refer_to_other_rows_and_all_keys_are_named(fork, undo):
    f = fork("""CREATE TABLE t (id int PRIMARY KEY, name text); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c');
                CREATE TABLE line (id int REFERENCES t ON DELETE CASCADE); INSERT INTO line VALUES (1), (2), (3)""")
    f.change("DELETE FROM t WHERE id < 3; INSERT INTO t VALUES (1), (2); UPDATE t SET name = 'x'", tables=["t"], for_undo=undo)
    options = {"undo": undo, "base_lsn": "0/20000000"}
    assert "the keys (1), (2) of table public.t" in f.blocked("changed_key", **options)["message"]
    f.diff(tables=["t", "line"], for_undo=undo)
    f.merge(**options)
