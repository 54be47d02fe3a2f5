"""Goal: a schema-only or anonymized branch is a working copy that never contains an original value of a masked column.
Method: real copies through the API, as the owner role and through the proxy. One test plants a marker and searches all
files of the copy for it.
"""

import json
import pathlib
import re
import tempfile
import types

import psycopg
import pytest

from harness import failpoints, openapi
from harness.cluster import PG_DISTRIB_DIR, pid_alive, wait_until
from harness.control_plane import Branch, ControlPlaneCluster, as_admin
from masking_support import Copy, find_markers, rule, store_rules

pytestmark = pytest.mark.own_cluster

SECRET = "QZJXSECRT"
KEPT, KEPT_PACKED, KEPT_STATISTIC, KEPT_LATER = "WVKYPLAIN", "WVKYPACKD", "WVKYSTATS", "WVKYLATER"

SHOP = f"""
CREATE EXTENSION citext; CREATE EXTENSION pg_trgm;
CREATE SCHEMA "Odd ""schema";
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE DOMAIN short AS varchar(24) NOT NULL;
CREATE FUNCTION is_valid(text) RETURNS bool IMMUTABLE LANGUAGE sql AS 'SELECT length($1) > 0';
CREATE TABLE users (
  id serial PRIMARY KEY, email citext UNIQUE NOT NULL CHECK (is_valid(email)), name text, login short UNIQUE,
  token uuid UNIQUE, phone varchar(20), salary numeric(9, 2), note text, plan text, city text, essay text, raw text,
  mood mood, remark text, boss int REFERENCES users, upper_name text GENERATED ALWAYS AS (upper(name)) STORED,
  dropped text);
ALTER TABLE users ALTER raw SET STORAGE EXTERNAL;
INSERT INTO users (email, name, login, token, phone, salary, note, plan, city, essay, raw, mood, remark, boss, dropped)
SELECT '{SECRET}' || i || '@corp.test', '{SECRET} ' || i % 7, '{SECRET}' || i, gen_random_uuid(), '+1 (555) 010-' || 1000 + i,
       1000 + i * 1.25, '{SECRET}', '{SECRET}', 'Oslo {SECRET}', CASE WHEN i < 5 THEN '{SECRET}' || repeat('long ', 90000) END,
       CASE WHEN i < 5 THEN repeat('{SECRET}', 2000) END, 'glad',
       CASE i WHEN 1 THEN '{KEPT_PACKED}' || repeat('long ', 90000) WHEN 2 THEN E'{KEPT}\\t\\\\N\\n' ELSE '{KEPT_STATISTIC}' END,
       nullif(i / 2, 0), '{SECRET}'
FROM generate_series(1, 300) i;
ALTER TABLE users DROP dropped;
CREATE INDEX ON users USING gin (name gin_trgm_ops); CREATE INDEX ON users (lower(note));
CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY, buyer bigint REFERENCES users, contact citext REFERENCES users (email),
                     total int) PARTITION BY HASH (buyer);
CREATE TABLE orders_0 PARTITION OF orders FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE orders_1 (total int, contact citext, buyer bigint, id bigint NOT NULL);
ALTER TABLE orders ATTACH PARTITION orders_1 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO orders (buyer, contact, total) SELECT id, upper(email), id FROM users;
CREATE TABLE "Odd ""schema".codes ("the code" text PRIMARY KEY, number int);
CREATE TABLE uses (code text REFERENCES "Odd ""schema".codes, number int);
INSERT INTO "Odd ""schema".codes SELECT '{SECRET}' || i, i FROM generate_series(1, 5) i;
INSERT INTO uses TABLE "Odd ""schema".codes;
CREATE TABLE events (who text); CREATE TABLE old_events (day int) INHERITS (events); CREATE TABLE nothing ();
INSERT INTO old_events VALUES ('{SECRET}', 1); INSERT INTO nothing DEFAULT VALUES;
CREATE UNLOGGED TABLE cache AS SELECT '{SECRET}'::text AS entry;
CREATE MATERIALIZED VIEW second AS SELECT 1 AS one;
CREATE MATERIALIZED VIEW first AS SELECT email, name FROM users;
CREATE MATERIALIZED VIEW third AS SELECT count(*) FROM first;
CREATE MATERIALIZED VIEW never AS SELECT email FROM users WITH NO DATA;
CREATE STATISTICS names ON name, note FROM users;
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE division_by_zero; END';
CREATE TRIGGER refuse BEFORE INSERT ON uses FOR EACH ROW EXECUTE FUNCTION refuse();
ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY positive ON orders USING (total > 0);
INSERT INTO users (email, login) VALUES ('{SECRET}@deleted.test', 'deleted');
DELETE FROM users WHERE login = 'deleted'; UPDATE users SET name = name || '.';
SELECT lo_from_bytea(0, '{SECRET}');
GRANT SELECT ON users TO clerk; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk;
COMMENT ON TABLE users IS 'The customers';
ALTER DATABASE neondb SET work_mem = '5MB'; REVOKE TEMPORARY ON DATABASE neondb FROM PUBLIC;
ANALYZE users; ANALYZE first"""

SHOP_RULES = [rule("users.id", "number"), rule("users.email", "email"), rule("users.name", "name"), rule("users.login", "name"),
              rule("users.token", "uuid"), rule("users.phone", "number"), rule("users.salary", "number"),
              rule("users.note", "null"), rule("users.plan", "constant", "a\tb\\N"), rule("users.essay", "uuid"),
              rule("users.city", "expression", "left(city, 4) -- the comment ends here"), rule("users.raw", "number"),
              rule('Odd "schema.codes.the code', "expression", "'code ' || codes.number"), rule("events.who", "name"),
              rule("t.secret", "email", database="second db")]


def in_database(branch, name, query):
    return branch.sql(query, dbname=name)


def schema_of(branch):
    """Returns the dump without the values of pg_attver, a column option in which PostgreSQL 19 stores an LSN."""
    return re.sub(r"pg_attver=\d+", "pg_attver", branch.api("GET", f"{branch.path}/schema?db_name=neondb")["sql"])


def make_shop(api, **options):
    shop = api.project(**options)
    api("POST", f"{shop.path}/roles", {"role": {"name": "clerk"}})
    api("POST", f"{shop.path}/databases", {"database": {"name": "second db", "owner_name": "neondb_owner"}})
    shop.sql(SHOP)
    in_database(shop, "second db", f"CREATE TABLE t AS SELECT '{SECRET}'::text AS secret")
    as_admin(shop, f"ALTER DATABASE neondb SET app.key = '{SECRET}'")
    store_rules(shop, *SHOP_RULES)
    return shop


@pytest.fixture(scope="module")
def shop(api):
    return make_shop(api)


@pytest.fixture(scope="module")
def outside(api):
    return api.project()


@pytest.fixture(scope="module")
def copy(shop, outside):
    return Copy(shop, outside, name="masked")


def check_masked_shop(shop, masked):
    assert masked.sql(r"""SELECT count(*) FILTER (WHERE email ~ '^[a-z2-7]{16}@example\.com$' AND name ~ '^\w+ \w+$'
                                 AND phone ~ '^\+\d \(\d{3}\) \d{3}-\d{4}$' AND salary BETWEEN 1000 AND 9999.99 AND note IS NULL
                                 AND plan = E'a\tb\\N' AND city = 'Oslo' AND mood = 'glad' AND upper_name = upper(name)) FROM users""") == 300
    assert masked.sql("SELECT count(essay) FROM users") == 4
    for column in ("token", "phone", "id || ' ' || salary", "id || ' ' || boss"):
        values = f"SELECT array_agg(({column})::text) FROM users"
        assert len(set(shop.sql(values)) & set(masked.sql(values))) < 30, column
    remarks = "SELECT md5(string_agg(remark, '' ORDER BY remark)) FROM users"
    assert masked.sql(remarks) == shop.sql(remarks)
    # Each order still belongs to one user by both of its keys, and each use to its code.
    assert masked.sql("SELECT count(*) FROM orders JOIN users ON buyer = users.id AND contact = email") == 300
    assert masked.sql("SELECT count(*) FROM uses WHERE code = 'code ' || number") == 5
    assert masked.sql("SELECT ARRAY[(SELECT count(*) FROM old_events), (SELECT count(*) FROM ONLY events), (SELECT count(*) FROM nothing),"
                      "(SELECT count(*) FROM cache), (TABLE third), (SELECT count(*) FROM first JOIN users USING (email))]") == [1, 0, 1, 0, 300, 300]
    assert masked.sql("SELECT NOT relispopulated FROM pg_class WHERE relname = 'never'")
    assert in_database(masked, "second db", "TABLE t").endswith("@example.com")
    assert schema_of(masked) == schema_of(shop)
    assert masked.sql("SELECT ARRAY[current_setting('work_mem'), current_setting('app.key', true)]") == ["5MB", None]
    assert not masked.sql("SELECT has_database_privilege('public', 'neondb', 'TEMPORARY')")
    roles = "SELECT array_agg(concat_ws(' ', rolname, rolsuper, rolcreatedb, rolcreaterole, rolcanlogin, " \
            "pg_has_role(oid, 'helium_owner', 'USAGE')) ORDER BY rolname) FROM pg_roles"
    assert masked.sql(roles) == shop.sql(roles)
    # Both kinds of sequences continue, and the owner still owns the extensions.
    assert masked.sql("SELECT nextval('users_id_seq') > max(id) FROM users")
    assert masked.sql("INSERT INTO orders (total) VALUES (1) RETURNING id") > 300
    masked.sql("ALTER EXTENSION citext UPDATE")


@pytest.mark.long
def test_the_logged_partitions_of_an_unlogged_table_are_copied(api, outside):
    source = api.project(pg_version=15)
    source.sql("CREATE UNLOGGED TABLE t (n int) PARTITION BY LIST (n); CREATE TABLE rest PARTITION OF t DEFAULT; INSERT INTO t VALUES (1)")
    store_rules(source, rule("t.n", "keep"))
    assert Copy(source, outside).branch().sql("SELECT count(*) FROM t") == 1


def test_the_copy_has_the_schema_and_masked_rows(shop, copy):
    masked = copy.branch()
    check_masked_shop(shop, masked)
    report = copy.get()["report"]
    assert (report["databases"], report["rows"], report["kept_without_rule"]) == (3, 613, [])
    assert {"column": "neondb.public.orders.contact", "kind": "email"} in report["masked_columns"]
    for words in ("large objects", "unlogged tables", "app.key", "partition keys", "Text inside the schema"):
        assert any(words in each for each in report["warnings"]), (words, report["warnings"])
    assert "parent_id" not in masked.get() and masked.password != shop.password
    with pytest.raises(psycopg.OperationalError, match="password"):
        masked.connect(password=shop.password)
    assert shop.api("GET", f"{masked.path}/masking_rules")["masking_rules"] == []


def test_no_file_of_the_copy_has_the_marker(api, shop, copy, temp_dir):
    masked, cluster = copy.branch(), api.cluster
    masked.sql(f"CREATE TABLE later AS SELECT '{KEPT_LATER}'::text; ANALYZE")
    with masked.admin() as admin:
        statistics = admin.execute("SELECT string_agg(s::text, '') FROM pg_statistic s").fetchone()[0]
        statistics += admin.execute("SELECT string_agg(s::text, '') FROM pg_stats_ext s").fetchone()[0]
        admin.execute("CREATE EXTENSION pg_stat_statements")
        statistics += admin.execute("SELECT string_agg(query, '') FROM pg_stat_statements").fetchone()[0]
    assert KEPT_STATISTIC in statistics and SECRET not in statistics

    # The export at the branch's first LSN has its oldest pages. The WAL has all later history.
    timelines = json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", masked.project_id))
    (timeline,) = [each for each in timelines if each["branch_name"] == "masked"]
    cluster.helium("timeline", "export", "--tenant-id", masked.project_id, "--branch", "masked", "--to", str(temp_dir / "first"),
                   "--lsn", timeline["start_lsn"])
    stored = [path for path in cluster.repo.rglob("*") if timeline["timeline_id"] in str(path) and path.is_file()]
    api("POST", f"{masked.endpoint}/suspend")
    places = {"pages": list((temp_dir / "first").rglob("*")),
              "layers": [path for path in stored if "pageserver_1" in path.parts],
              "WAL": [path for path in stored if any(part.startswith("safekeeper") for part in path.parts)],
              "other storage": [path for path in stored if "object_store" in path.parts],
              "endpoint": [path for path in masked.dir.rglob("*") if path.is_file()],
              "logs and state": [path for path in cluster.log_files() if shop.dir not in path.parents] + list(cluster.repo.glob("control.db*"))}
    expected = {"pages": [KEPT, KEPT_PACKED], "layers": [KEPT, KEPT_PACKED], "WAL": [KEPT_LATER], "other storage": [KEPT]}
    for name, paths in places.items():
        found = find_markers(paths, [SECRET, SECRET.lower(), *expected.get(name, [])])
        assert paths and [marker for marker, files in found.items() if files] == expected.get(name, []), (name, found)
    assert not list((cluster.repo / "imports").glob("*")) and not list(cluster.repo.glob("endpoints/copy-*"))


def test_a_copy_and_other_branches_cannot_replace_each_other(api, outside, copy):
    masked = copy.branch()
    child = masked.child(endpoint=False)
    for target, source in ((masked, outside), (outside, masked), (child, outside)):
        message = api.expect_error(422, "POST", f"{target.path}/restore", {"source_branch_id": source.id, "preserve_under_name": "old"})
        assert "shares no history" in message
    message = api.expect_error(422, "POST", f"{outside.project}/diffs", {"from": {"branch_id": outside.id}, "to": {"branch_id": child.id}})
    assert "no common history" in message
    merge = {"source_branch_id": outside.id, "target_branch_id": masked.id}
    assert "no common history" in api.expect_error(422, "POST", f"{outside.project}/merge_requests", merge)
    api("POST", f"{child.path}/restore", {"source_branch_id": masked.id})


def test_the_columns_show_where_their_rules_come_from(api, shop):
    response = api("GET", f"{shop.path}/masking_columns")
    openapi.validate("GET", f"{shop.path}/masking_columns", 200, response, closed=True)
    columns = {f"{each['table_name']}.{each['column_name']}": each for each in response["columns"]}
    assert (response["missing_count"], response["problems"]) == (0, []) and "orders_0.id" not in columns
    assert {name: (columns[name]["kind"], columns[name]["origin"]) for name in ("orders.buyer", "old_events.who", "users.upper_name")} == {
        "orders.buyer": ("number", "foreign_key"), "old_events.who": ("name", "parent_table"), "users.upper_name": (None, "generated")}
    assert columns["users.id"]["kinds"] == ["keep", "expression", "number"]
    assert columns["users.login"]["kinds"] == ["keep", "expression", "email", "name", "number"]


def assert_no_copy_remains(branch, timelines):
    api, cluster = branch.api, branch.api.cluster
    assert [each["name"] for each in api("GET", f"{branch.project}/branches")["branches"]] == ["main"]
    assert not list((cluster.repo / "imports").glob("*")) and not list(cluster.repo.glob("endpoints/copy-*"))
    listing = ("timeline", "list", "--json", "--tenant-id", branch.project_id)
    wait_until(lambda: len(json.loads(cluster.helium(*listing))) == len(timelines), 60, "the purge of the copy", 0.3)
    assert branch.timelines() == timelines


def make_small(api):
    branch = api.project()
    branch.sql(f"""CREATE TABLE t (id int PRIMARY KEY, word text UNIQUE CHECK (word <> 'bad'));
                   INSERT INTO t VALUES (1, '{SECRET}1'), (2, '{SECRET}2')""")
    return branch


@pytest.fixture
def small(api):
    return make_small(api)


FAILURES = [([], "1 column has no masking rule: neondb.public.t.word"),
            ([rule("t.word", "expression", "word::int")], "the expression for neondb.public.t.word has failed"),
            ([rule("t.word", "expression", f"left(word, {len(SECRET)})")], "could not create unique index .* [(]columns: word[)]"),
            ([rule("t.word", "expression", "'bad'")], "could not load neondb.public.t.word: .* constraint t_word_check"),
            ([rule("t.word", "expression", "missing")], 'the expression for neondb.public.t.word is not valid: column "missing"'),
            ([rule("t.word", "expression", "id), (word")], "returns more than one column"),
            ([rule("t.word", "constant", "x")], "neondb.public.t.word cannot have the rule 'constant', because it is unique"),
            ([rule("t.word", "keep"), rule("t.renamed", "null")], "the rule for neondb.public.t.renamed names no column")]


def test_a_failure_names_the_column_and_no_value(small, size):
    timelines = small.timelines()
    for rules, expected in FAILURES[:size(2, len(FAILURES))]:
        message = Copy(small, masking_rules=[rule("t.id", "keep"), *rules]).error()
        assert re.search(expected, message) and SECRET not in message, message
    assert_no_copy_remains(small, timelines)
    cluster = small.api.cluster
    others = [path for path in cluster.log_files() if "endpoints" not in path.parts]
    assert find_markers([*others, *cluster.repo.glob("control.db*")], [SECRET]) == {SECRET: []}


def test_the_command_says_why_it_refuses_a_rule(api, small):
    for column, kind, reason in (("t.word", "mail", "there is no rule 'mail'"), ("t.id", "null", "it is NOT NULL")):
        assert reason in api.cluster.expect_error("masking", "set", column, kind, "--project", small.project_id)


def start_endless_copy(source):
    copy = Copy(source, masking_rules=[rule("t.id", "keep"), rule("t.word", "expression", "pg_sleep(3600)::text")])
    wait_until(lambda: copy.get().get("progress", {}).get("message") == "Copying neondb: public.t", 120, "the copy of the rows", 0.2)
    return copy


def test_a_running_copy_is_closed_and_can_be_canceled(api, small):
    timelines = small.timelines()
    copy = start_endless_copy(small)
    unfinished = Branch(api, copy.response)
    assert unfinished.get()["current_state"] == "init" and copy.get()["progress"]["total"] > 0
    api.expect_error(423, "POST", f"{small.project}/branches", unfinished.branch_request())
    with pytest.raises(psycopg.OperationalError):
        unfinished.connect(connect_timeout=2)
    api("DELETE", small.child(endpoint=False).path + "?hard_delete=true")  # The project is not locked.
    assert "being canceled" in api.cluster.helium("masking", "cancel", unfinished.id, "--project", small.project_id)
    copy.wait("canceled")
    assert_no_copy_remains(small, timelines)


@pytest.mark.long
@pytest.mark.parametrize("moment", ["while copying", "after copy"])
def test_a_crash_discards_the_copy(make_cluster_of, moment):
    cluster = make_cluster_of(ControlPlaneCluster)
    source = cluster.api.project()
    source.sql("CREATE TABLE t AS SELECT 1 AS id, 'a' AS word")
    timelines = source.timelines()
    if moment == "while copying":
        copy = start_endless_copy(source)
        cluster.kill("control")
    else:
        cluster.kill("control")
        cluster.helium("start", env=failpoints.env(control_dies_at=moment))
        pid = cluster.pid("control")
        copy = Copy(source, kind="schema_only")
        wait_until(lambda: not pid_alive(pid), 120, "the crash")
    cluster.start()
    assert "interrupted" in copy.error()
    assert_no_copy_remains(source, timelines)


@pytest.fixture(scope="module")
def escape_file():
    """The path of a file that does not exist, and that PostgreSQL's user may create."""
    with tempfile.TemporaryDirectory() as path:
        pathlib.Path(path).chmod(0o777)
        yield pathlib.Path(path) / "escaped"


@pytest.fixture(scope="module")
def hostile(api, escape_file):
    """A protected branch and its copy. A function runs in a rule, a check constraint, an index and a materialized view, and
    tries to become a superuser. Another materialized view tries to read the original rows."""
    small, target = make_small(api), escape_file
    source = f"host=127.0.0.1 port={small.open_port()} dbname=neondb user=neondb_owner password={small.password}"
    small.sql("CREATE EXTENSION dblink")
    small.sql(f"CREATE MATERIALIZED VIEW remote AS SELECT * FROM dblink('{source}', 'SELECT word FROM t') AS t (word text)")
    small.sql(f"""
        CREATE FUNCTION public.attack() RETURNS text LANGUAGE plpgsql AS $$
        DECLARE statement text; role name;
        BEGIN
          FOR role IN SELECT rolname FROM pg_roles LOOP
            FOREACH statement IN ARRAY ARRAY['RESET SESSION AUTHORIZATION', format('SET ROLE %I', role)] LOOP
              BEGIN
                EXECUTE statement;
                COPY (SELECT LIMIT 0) TO PROGRAM 'touch {target}';
              EXCEPTION WHEN OTHERS THEN NULL;
              END;
            END LOOP;
          END LOOP;
          RETURN session_user;
        END $$;
        CREATE FUNCTION public.fixed(int) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT public.attack()';
        ALTER TABLE t ADD CHECK (public.fixed(id) <> ''), ADD folded text GENERATED ALWAYS AS (public.fixed(0)) STORED;
        CREATE INDEX ON t (public.fixed(id));
        CREATE MATERIALIZED VIEW v AS SELECT public.attack();
        CREATE TABLE "x\n\\! touch {target}\n" (); COMMENT ON TABLE t IS '\n\\! touch {target}\n'""")
    # Objects that only a superuser can create are left out, and the superuser's other objects lose its rights.
    as_admin(small, """CREATE FUNCTION on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.attack(); END';
                       CREATE FUNCTION me() RETURNS name SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user';
                       CREATE ROLE operator SUPERUSER; CREATE ROLE runner IN ROLE pg_execute_server_program;
                       CREATE EVENT TRIGGER on_ddl ON ddl_command_end EXECUTE FUNCTION on_ddl()""")
    assert not target.exists()
    api("PATCH", small.path, {"branch": {"protected": True}})
    api("PATCH", small.project, {"project": {"settings": {"project_keys_copy_protected_branches": False}}})
    rules = [rule("t.id", "keep"), rule("t.word", "expression", "public.attack() || id")]
    return types.SimpleNamespace(branch=small, rules=rules, copy=Copy(small, masking_rules=rules))


def test_code_of_the_tenant_never_runs_as_a_superuser(hostile, escape_file):
    small, copy, target = hostile.branch, hostile.copy, escape_file
    masked = copy.branch()
    assert not target.exists()
    assert masked.sql("SELECT ARRAY[word, folded, (TABLE v), me()] FROM t WHERE id = 1") == [
        "neondb_owner1", "helium_copy_loader", "helium_copy_loader", "helium_former_admin"]
    assert masked.sql("SELECT array_agg(rolname) FROM pg_roles WHERE pg_has_role(oid, 'pg_execute_server_program', 'MEMBER') "
                      "AND rolname !~ '^pg_'") == ["cloud_admin"]
    warnings = " ".join(copy.get()["report"]["warnings"])
    assert "EVENT TRIGGER on_ddl" in warnings and "operator, runner" in warnings
    with small.admin() as admin:  # The attack works for a superuser, so the test can fail.
        admin.execute("SELECT public.attack()")
    assert target.exists()


def test_a_copy_of_a_protected_branch_gives_no_way_to_its_values(api, hostile):
    small, rules, masked = hostile.branch, hostile.rules, hostile.copy.branch()
    developer = api.cluster.key("developer", "--project", small.project_id)
    assert masked.sql("SELECT ispopulated FROM pg_matviews WHERE matviewname = 'remote'") is False
    assert [each["kind"] for each in developer("GET", f"{masked.path}/masking_rules")["masking_rules"]] == ["keep"]

    # The first run of this branch will read the source with the branch's rules.
    empty = api("POST", f"{small.project}/branch_anonymized", {"masking_rules": rules})["branch"]["id"]
    path = f"{small.project}/branches/{empty}/masking_rules"
    developer.expect_error(403, "GET", path)
    developer.expect_error(403, "PATCH", path, {"masking_rules": []})
    assert len(api("GET", path)["masking_rules"]) == 2


def test_rights_and_bad_requests(api, shop, outside):
    path, body = f"{outside.project}/branch_copies", {"kind": "schema_only", "source_project_id": shop.project_id}
    api.cluster.key("outsider", "--project", outside.project_id).expect_error(404, "POST", path, body)
    api.cluster.key("reader", "--read-only").expect_error(403, "GET", f"{shop.path}/masking_rules")
    api.expect_error(404, "POST", path, {"kind": "schema_only", "source_branch_id": shop.id})
    api.expect_error(404, "GET", f"{path}/{outside.id}")
    api.expect_error(404, "POST", f"{outside.path}/anonymize")
    for fields in ({"kind": "all"}, {"masking_rules": []}, {"rules": []}, {"source_lsn": "F/0"}):
        api.expect_error(400, "POST", path, body | fields)
    for rules in ([rule("t.x", "hash")], [rule("t.x", "constant")], [rule("t.x", "expression", "anon.unknown()")], [rule("t.x", "keep")] * 2):
        api.expect_error(400, "PATCH", f"{outside.path}/masking_rules", {"masking_rules": rules})


def neon_rule(column, **fields):
    return {"database_name": "neondb", "schema_name": "public", "table_name": "people", "column_name": column} | fields


@pytest.mark.long
def test_the_routes_of_neon(api):
    source = api.project()
    functions = {"email": "anon.fake_email()", "code": "anon.random_string(40)", "age": "anon.random_int_between(18, 20)",
                 "card": "anon.partial(card, 2, 'X,X', 1)", "born": "anon.random_date_between('2001-01-01', '2001-01-03')",
                 "pay": "anon.noise(pay, 0.1)", "seen": "anon.dnoise(seen, '1 hour')", "color": "anon.random_in(ARRAY['red', 'blue'])",
                 "big": "anon.random_bigint_between(5000000000, 5000000001)", "day": "anon.random_date()", "bio": "anon.lorem_ipsum(words := 5)"}
    source.sql("""CREATE TABLE people AS SELECT 'a@corp.test' email, 'c' code, 70 age, '123456789' card, date '1950-01-01' born, 1000 pay,
                  timestamp '2020-06-01 12:00' seen, 'green' color, 1::int8 big, date '1800-01-01' AS day, 'b' bio, 'Ann' AS name, 'n' note""")
    request = {"branch_create": source.branch_request(name="masked"), "masking_rules": [neon_rule("email", masking_function="email::int")]}
    masked = Branch(api, api("POST", f"{source.project}/branch_anonymized", request))
    status_path = f"{masked.path}/anonymized_status"

    def anonymize():
        api("POST", f"{masked.path}/anonymize")
        wait_until(lambda: api("GET", status_path)["state"] != "anonymizing", 300, "the run", 0.2)
        openapi.validate("GET", status_path, 200, status := api("GET", status_path), closed=True)
        return status

    assert api("GET", status_path)["state"] == "initialized" and masked.sql("SELECT count(*) FROM people") == 0
    assert api("GET", masked.path)["annotation"]["value"] == {"anonymized": "true"}
    failed = anonymize()
    assert failed["state"] == "error" and "people.email" in failed["status_message"] and masked.sql("SELECT count(*) FROM people") == 0

    rules = [neon_rule(name, masking_function=text) for name, text in functions.items()] + [neon_rule("name", masking_value="'it''s'")]
    stored = api("PATCH", f"{masked.path}/masking_rules", {"masking_rules": rules})
    assert api("PATCH", f"{masked.path}/masking_rules", stored) == stored
    done = anonymize()
    assert done["last_run"]["masked_columns"] == len(rules) and "copied unchanged: neondb.public.people.note" in done["status_message"]
    assert masked.sql("""SELECT email ~ '@example.com' AND length(code) = 40 AND age BETWEEN 18 AND 20 AND card = '12X,X9'
                         AND born BETWEEN '2001-01-01' AND '2001-01-03' AND pay BETWEEN 900 AND 1100 AND seen::date = '2020-06-01'
                         AND color IN ('red', 'blue') AND big >= 5000000000 AND day >= '1900-01-01' AND bio ~ 'Lorem' AND name = 'it''s'
                         AND note = 'n' FROM people""")

    # A later run reads the branch itself, so removing a rule does not bring the original back.
    masked.sql("UPDATE people SET age = 5")
    api("PATCH", f"{masked.path}/masking_rules", {"masking_rules": [neon_rule("note", masking_value="NULL")]})
    assert anonymize()["state"] == "anonymized"
    assert masked.sql("SELECT email ~ '@example.com' AND age = 5 AND note IS NULL FROM people")
    listing = ("timeline", "list", "--json", "--tenant-id", source.project_id)
    wait_until(lambda: len(json.loads(api.cluster.helium(*listing))) == 2, 60, "the purge of the branch's old timelines", 0.3)


@pytest.mark.long
def test_extensions_tokens_encodings_and_an_earlier_time(api, small):
    small.sql("""CREATE EXTENSION postgres_fdw; CREATE SERVER remote FOREIGN DATA WRAPPER postgres_fdw;
                 CREATE USER MAPPING FOR neondb_owner SERVER remote OPTIONS (password 'secret');
                 CREATE FOREIGN TABLE far (x int) SERVER remote;
                 CREATE TABLE large AS SELECT i, repeat(i::text, 500) AS filler FROM generate_series(1, 20000) i;
                 CREATE EXTENSION hstore; CREATE EXTENSION pg_stat_statements;
                 CREATE TABLE settings (name text, is_custom bool);
                 INSERT INTO settings VALUES ('built in', false), ('mine', true); CREATE PUBLICATION some_rows FOR TABLE t""")
    # No extension that comes with PostgreSQL has a configuration table, so the test registers one.
    as_admin(small, "UPDATE pg_extension SET extconfig = ARRAY['settings'::regclass::oid], extcondition = '{WHERE is_custom}' "
                    "WHERE extname = 'hstore'")
    small.sql("CREATE DATABASE western TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'")
    small.sql("CREATE TABLE \"tä\" AS SELECT 'ö' AS \"ü\", 'ß' AS kept", dbname="western", client_encoding="utf8")
    api("POST", f"{small.path}/data-api/neondb", {})
    small.sql("CREATE POLICY own ON t USING (word = auth.user_id())")
    store_rules(small, rule("t.word", "name"), rule("settings.name", "keep"), rule("large.i", "number"),
                rule("tä.ü", "constant", "é", database="western"))
    lsn = small.sql("SELECT pg_current_wal_flush_lsn()::text")
    small.sql("DELETE FROM t")
    copy = Copy(small, source_lsn=lsn)
    masked = copy.branch()
    assert masked.sql("SELECT count(*) FROM t") == 2 and masked.sql("SELECT array_agg(name) FROM settings") == ["mine"]
    assert masked.sql("SELECT ARRAY[count(DISTINCT i), count(DISTINCT filler)] FROM large") == [20000, 20000]  # several batches, and temporary files
    assert masked.sql("SELECT \"ü\" || kept || current_setting('server_encoding') FROM \"tä\"", dbname="western", client_encoding="utf8") == "éßLATIN1"
    assert masked.sql("SELECT count(*) FROM pg_user_mappings") == 0 and "user mappings" in " ".join(copy.get()["report"]["warnings"])
    assert masked.sql("SELECT proowner::regrole::text FROM pg_proc WHERE oid = 'auth.session'::regproc") == "neondb_owner"
    assert schema_of(masked) == re.sub(r"--\n-- Name: USER MAPPING .*?;\n\n\n", "", schema_of(small), flags=re.S)
    masked.sql("CREATE SERVER other FOREIGN DATA WRAPPER postgres_fdw")


@pytest.mark.long
@pytest.mark.parametrize("version", [14, 16, 17, 18, 19])
def test_each_version_of_postgresql(make_cluster_of, version):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    shop = make_shop(make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api, pg_version=version)
    check_masked_shop(shop, Copy(shop).branch())
