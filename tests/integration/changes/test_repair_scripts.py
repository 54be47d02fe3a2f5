"""Goal: the script of `helium undo --sql` repairs another server completely, or fails and changes nothing.
Method: a branch and a stock PostgreSQL get the same statements. psql runs the script there, and pg_dump compares.
"""

import re
import subprocess

import pytest

from harness.cluster import PG_DISTRIB_DIR, free_port_block
from harness.stock_server import StockServer
from request_support import run

SCHEMA = r"""
CREATE TABLE item (id serial PRIMARY KEY, name text UNIQUE, price numeric, details json);
CREATE TABLE review (item int REFERENCES item ON DELETE CASCADE, words text);
CREATE TABLE list (id int PRIMARY KEY); CREATE TABLE entry (list int REFERENCES list ON DELETE CASCADE);
CREATE TABLE "odd log" (line text, amount numeric(5, 1));
INSERT INTO item (name, price, details) VALUES ('a', 1, '{}'), (E'$check$ '' \\q\n:x', 2, NULL), ('c', 3, '[1]'), ('d', 4, NULL);
INSERT INTO review VALUES (3, 'fine'); INSERT INTO "odd log" VALUES ('same'), ('same');
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO "odd log" VALUES (''updated''); RETURN NEW; END';
CREATE TRIGGER note AFTER UPDATE ON item FOR EACH ROW EXECUTE FUNCTION note()"""


class Production:
    """Runs each statement on the stock server, and `both` also on the branch."""

    def __init__(self, branch, server):
        self.branch, self.server = branch, server
        self.both(SCHEMA)
        self.lsn, self.original = str(branch.sql("SELECT pg_current_wal_flush_lsn()")), self.dump()

    def tool(self, name, *arguments, text=None):
        return subprocess.run([PG_DISTRIB_DIR / f"v{self.server.version}" / "bin" / name, *arguments,
                               f"host=127.0.0.1 port={self.server.pg_port} user=neondb_owner dbname=postgres"],
                              input=text, capture_output=True, text=True, timeout=300)

    def sql(self, text):
        result = self.tool("psql", "-XqAt", "-vON_ERROR_STOP=1", text=text)
        assert result.returncode == 0, result.stderr + text
        return result.stdout.strip()

    def both(self, text):
        """Returns the id of the branch's transaction."""
        self.sql(text)
        with self.branch.connect() as connection, connection.transaction():
            connection.execute(text)
            return connection.execute("SELECT pg_current_xact_id()::text").fetchone()[0]

    def dump(self):
        lines = [line for line in self.tool("pg_dump", "--inserts").stdout.splitlines() if not re.search(r"restrict |setval", line)]
        assert lines
        return sorted(lines)

    def refuses(self, script, change, reversal, words):
        self.sql(change)
        before, result = self.dump(), self.tool("psql", "-X", text=script)
        assert result.returncode != 0 and words in result.stderr and self.dump() == before, (change, result.stderr)
        self.sql(reversal)


@pytest.fixture
def production(api, temp_dir):
    branch = api.project()
    with StockServer(temp_dir / "stock", free_port_block(), branch.get()["pg_version"], user="neondb_owner").initdb() as server:
        yield Production(branch, server)


def test_the_script_of_a_transaction_overwrites_no_later_change(api, production):
    xid = production.both("UPDATE item SET price = 0 WHERE id < 3; DELETE FROM item WHERE id = 3; INSERT INTO list VALUES (1);"
                          "SELECT setval('item_id_seq', 100)")
    api("DELETE", production.branch.endpoint)
    script = run(production.branch, "undo", "transaction", xid, "--sql").stdout
    assert api("GET", f"{production.branch.project}/merge_requests?state=all")["merge_requests"] == []

    quiet = "SET session_replication_role = replica; "
    for change, reversal, words in (
            (quiet + "UPDATE item SET price = 9 WHERE id = 2", quiet + "UPDATE item SET price = 0 WHERE id = 2", "item has changed"),
            ("DELETE FROM list", "INSERT INTO list VALUES (1)", "list has changed"),
            ('DELETE FROM "odd log" WHERE ctid = \'(0,3)\'', "INSERT INTO \"odd log\" VALUES ('updated')", 'log" has changed'),
            ("INSERT INTO item VALUES (3)", "DELETE FROM item WHERE id = 3", "duplicate key"),
            ("INSERT INTO entry VALUES (1)", "DELETE FROM entry", "refer to the deleted"),
            ("ALTER TABLE list ADD title text", "ALTER TABLE list DROP title", "does not know")):
        production.refuses(script, change, reversal, words)

    production.sql("INSERT INTO item (name) VALUES ('later')")
    production.sql(script)
    assert production.sql("DELETE FROM item WHERE name = 'later' RETURNING id, nextval('item_id_seq')") == "101|102"
    assert production.dump() == production.original
    production.refuses(script, "", "", "has changed")


@pytest.mark.long
def test_the_script_of_tables_undoes_schema_changes_without_losing_later_values(production):
    production.both("""DROP TABLE review; TRUNCATE item RESTART IDENTITY; CREATE TABLE added AS SELECT 1 AS n;
                       ALTER TABLE "odd log" ADD extra int, ALTER amount TYPE numeric(9, 4); INSERT INTO list VALUES (7)""")
    script = run(production.branch, "undo", "table", "item", "review", "added", '"odd log"', "--to", production.lsn, "--sql").stdout
    for change, reversal, words in (
            ("INSERT INTO added VALUES (2)", "DELETE FROM added WHERE n = 2", "would be dropped"),
            ('UPDATE "odd log" SET extra = 1', 'UPDATE "odd log" SET extra = NULL', "it has values"),
            ('UPDATE "odd log" SET amount = 1.2345', 'UPDATE "odd log" SET amount = NULL', "would change with the type")):
        production.refuses(script, change, reversal, words)
    production.sql(script)
    assert production.sql("DELETE FROM list RETURNING id, nextval('item_id_seq') > 4") == "7|t"
    assert production.dump() == production.original


@pytest.mark.long
def test_a_script_respects_later_definitions_and_calls_no_overload(production):
    production.both("""CREATE EXTENSION ltree; CREATE TABLE tree (path ltree PRIMARY KEY);
                       CREATE TABLE tag (name varchar PRIMARY KEY, code int UNIQUE); INSERT INTO tag VALUES ('a', 1);
                       CREATE VIEW amounts AS SELECT 1 AS n; CREATE FUNCTION one(int) RETURNS int RETURN 1;
                       ALTER TABLE tag FORCE ROW LEVEL SECURITY""")
    original = production.dump()
    production.sql(run(production.branch, "undo", "transaction", production.both("INSERT INTO tree VALUES ('a.b')"), "--sql").stdout)
    xid = production.both("""UPDATE item SET name = name || '!'; UPDATE tag SET code = 2; ALTER TABLE tag ALTER code SET DEFAULT 5;
                             CREATE OR REPLACE VIEW amounts AS SELECT 2 AS n; CREATE OR REPLACE FUNCTION one(int) RETURNS int RETURN 2""")
    script = run(production.branch, "undo", "transaction", xid, "--sql").stdout
    for statement, later, earlier in (
            ("ALTER TABLE review DROP CONSTRAINT review_item_fkey, ADD FOREIGN KEY (item) REFERENCES item ON DELETE %s", "RESTRICT", "CASCADE"),
            ("ALTER TABLE item %s TRIGGER note", "DISABLE", "ENABLE"), ("ALTER TABLE tag %s FORCE ROW LEVEL SECURITY", "NO", ""),
            ("ALTER TABLE tag ALTER code SET DEFAULT %s", 6, 5), ("CREATE OR REPLACE VIEW amounts AS SELECT %s AS n", 3, 2),
            ("CREATE OR REPLACE FUNCTION one(int) RETURNS int RETURN %s", 3, 2)):
        production.refuses(script, statement % later, statement % earlier, "the definition of an object")
    for change, reversal, words in (
            ("CREATE TRIGGER later AFTER UPDATE ON tag EXECUTE FUNCTION note()", "DROP TRIGGER later ON tag", "enabled since"),
            ("CREATE RULE later AS ON UPDATE TO tag DO DELETE FROM review", "DROP RULE later ON tag", "enabled since"),
            ("CREATE TABLE later (code int REFERENCES tag (code) ON UPDATE CASCADE); INSERT INTO later VALUES (2)", "DROP TABLE later", "other rows")):
        production.refuses(script, change, reversal, words)

    trap = "LANGUAGE plpgsql AS $$BEGIN RAISE 'an overload has run'; END$$"
    production.sql(f"""CREATE ROLE intruder; GRANT CREATE ON SCHEMA public TO intruder; SET ROLE intruder;
                       CREATE FUNCTION num_nulls(int) RETURNS int {trap}; CREATE FUNCTION equals(varchar, varchar) RETURNS bool {trap};
                       CREATE OPERATOR = (function = equals, leftarg = varchar, rightarg = varchar)""")
    production.sql(script)
    production.sql("DROP OWNED BY intruder")
    assert production.dump() == original


@pytest.mark.long
def test_the_script_of_a_diff_calls_no_overload_and_sets_no_sequence_back(production):
    production.both("CREATE TABLE tag (name varchar PRIMARY KEY, code int); INSERT INTO tag VALUES ('a', 1)")
    child = production.branch.child(name="dev")
    child.sql("UPDATE tag SET code = 2; SELECT nextval('item_id_seq')")
    production.sql("SELECT setval('item_id_seq', 500)")
    production.sql("""CREATE ROLE intruder; GRANT CREATE ON SCHEMA public TO intruder; SET ROLE intruder;
                      CREATE FUNCTION equals(varchar, varchar) RETURNS bool LANGUAGE plpgsql AS $$BEGIN RAISE 'an overload has run'; END$$;
                      CREATE OPERATOR = (function = equals, leftarg = varchar, rightarg = varchar)""")
    production.sql(child.api.cluster.helium("diff", "dev", "--sql", "--project", child.project_id))
    assert production.sql("SELECT code, nextval('item_id_seq') FROM tag") == "2|501"
    child.sql("ALTER TABLE tag ADD note text DEFAULT 'new'; DELETE FROM tag")
    production.sql(child.api.cluster.helium("diff", "dev", "--schema-only", "--sql", "--project", child.project_id))
    assert production.sql("SELECT note FROM tag") == "new"


@pytest.mark.long
def test_the_script_of_a_diff_finds_the_operators_of_extensions_on_a_branch(api):
    main = api.project()
    main.sql("CREATE EXTENSION ltree; CREATE TABLE tree (path ltree PRIMARY KEY, n int); INSERT INTO tree VALUES ('a.b', 1)")
    main.child(name="dev").sql("UPDATE tree SET n = 2")
    main.sql(api.cluster.helium("diff", "dev", "--sql", "--project", main.project_id))
    assert main.sql("SELECT n FROM tree") == 2


@pytest.mark.long
@pytest.mark.parametrize("statements", ["{retype}; {rename}", "{rename}; {retype}"])
def test_a_script_keeps_the_labels_that_a_column_had_at_its_conversion(production, statements):
    production.both("""CREATE TYPE s AS ENUM ('active'); CREATE DOMAIN d AS s; CREATE TABLE t (id int PRIMARY KEY, a s[], b d);
                       INSERT INTO t VALUES (1, '{active}', 'active'); CREATE TABLE kept AS SELECT 'active'::s""")
    child = production.branch.child(name="dev")
    child.sql(statements.format(retype="ALTER TABLE t ALTER a TYPE text, ALTER b TYPE text", rename="ALTER TYPE s RENAME VALUE 'active' TO 'legacy'"))
    command = ("diff", "dev", "--sql", "--project", child.project_id)
    assert "converted before or after" in child.api.cluster.run(*command, "--schema-only", check=False).stdout
    production.sql(child.api.cluster.helium(*command))
    query = "SELECT (t, kept)::text FROM t, kept"
    assert production.sql(query) == child.sql(query)


@pytest.mark.long
def test_the_script_of_a_transaction_finds_rows_that_name_a_table(production):
    production.both("""CREATE TYPE names AS (tables regclass[]); CREATE TABLE audit (relation regclass, others names, n int);
                       INSERT INTO audit VALUES ('item', '({list})', 1)""")
    before = production.dump()
    xid = production.both("UPDATE audit SET n = 2")
    production.sql(run(production.branch, "undo", "transaction", xid, "--sql").stdout)
    assert production.dump() == before


@pytest.mark.long
def test_a_script_without_rows_does_what_the_migration_did_or_fails(production):
    production.both("CREATE TYPE s AS ENUM ('active'); CREATE TABLE t (s s); INSERT INTO t VALUES ('active')")
    child = production.branch.child(name="dev")
    child.sql("ALTER TYPE s RENAME VALUE 'active' TO 'legacy'; ALTER TABLE t ADD id serial")
    command = ("diff", "dev", "--schema-only", "--sql", "--project", child.project_id)
    script = child.api.cluster.helium(*command)
    child.sql("ALTER TYPE s ADD VALUE 'active'")
    assert "script is incomplete" in production.tool("psql", "-X", text=child.api.cluster.helium(*command)).stderr
    production.sql(script)
    assert production.sql("TABLE t") == "legacy|1"


@pytest.mark.long
@pytest.mark.parametrize("selection", [(), ("--table", "t")])
def test_a_script_without_rows_fails_if_the_migration_may_have_computed_values(production, selection):
    production.both("CREATE TABLE t (n int, s varchar(5)); INSERT INTO t VALUES (1, 'a')")
    harmless = "ALTER s TYPE text, ADD plain int, ADD constant int DEFAULT 7"
    for i, change in enumerate(["ALTER n TYPE bigint USING n * 100", "ALTER n TYPE int USING n * 100", "ADD token uuid DEFAULT gen_random_uuid()", harmless]):
        child = production.branch.child(name=f"dev{i}")
        child.sql("ALTER TABLE t " + change)
        script = child.api.cluster.helium("diff", f"dev{i}", "--schema-only", "--sql", "--project", child.project_id, *selection)
        assert ("script is incomplete" in production.tool("psql", "-X", text=script).stderr) == (change != harmless), script
    assert production.sql("TABLE t") == "1|a||7"
