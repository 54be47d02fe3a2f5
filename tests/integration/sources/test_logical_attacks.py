"""Goal: the logical mode runs no view of a user on the source, does not block the source, and loses nothing silently.
Method: follow a stock server, and make each change at the moment at which it does the most harm."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.cluster import wait_until
from harness.sources import Followed
from logical_support import ACCOUNTS, Service, Target, service, version  # noqa: F401

pytestmark = pytest.mark.long

# A slot is evidence of a call that survives a rollback, and a read-only transaction can create one.
TRAP = """CREATE FUNCTION trap() RETURNS bigint LANGUAGE sql AS $$ SELECT pg_create_physical_replication_slot('trap'); SELECT 1::bigint $$"""
SLOW_TABLE = "CREATE TABLE slow AS SELECT i, repeat('x', 1000) FROM generate_series(1, 500) i; ALTER TABLE slow ADD PRIMARY KEY (i)"


@pytest.fixture
def follow(api, service):
    added = []

    def add(login=service, risks=("dropped_key",), **options):
        added.append(Followed.add(api, login.url, accepted_risks=list(risks), **options))
        return Target(service, added[-1])
    yield add
    for each in added:
        api("DELETE", each.project + "/source")


def test_a_view_that_replaces_a_table_or_a_sequence_is_not_read(service, follow):
    service.sql(f"""{TRAP}; {SLOW_TABLE}; CREATE SEQUENCE s; SELECT setval('s', 7, false);
                    CREATE TABLE t AS SELECT generate_series(1, 30000) id; ALTER TABLE t ADD PRIMARY KEY (id); ANALYZE t, slow""")
    copy = follow(wait=False, copy_bytes_per_second=150_000)
    copy.main.wait_for(lambda status: status["copied_bytes"] > 0, "the copy")
    service.sql("DROP TABLE t; CREATE VIEW t AS SELECT trap() AS id")
    copy.catch_up()
    service.sql("ALTER SEQUENCE s RENAME TO old; CREATE VIEW s AS SELECT trap() AS last_value, true AS is_called")
    copy.catch_up()
    assert service.value("SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'trap'") == 0
    assert copy.sql("SELECT last_value, is_called FROM old") == [(7, False)]


def test_a_cutover_notices_late_writes_and_names_all_losses(api, service, follow):
    service.sql("""CREATE TABLE t (id int PRIMARY KEY); CREATE UNLOGGED TABLE cache (x int);
                   CREATE MATERIALIZED VIEW broken AS SELECT 1 / id FROM t; INSERT INTO t VALUES (0);
                   CREATE MATERIALIZED VIEW slow AS SELECT pg_sleep(count(*) * 3)::text FROM t WHERE id = 1""")
    copy = follow()
    copy.catch_up()

    def cut_over():
        return str(api.send("POST", copy.main.project + "/source/cutover", {}))
    service.sql("""SELECT lo_create(0); INSERT INTO t VALUES (1); ALTER ROLE app SET default_transaction_read_only = off;
                   ALTER DATABASE shop SET default_transaction_read_only = on""")
    assert "role app overrides" in cut_over()
    service.sql("ALTER ROLE app IN DATABASE shop SET default_transaction_read_only = on")
    with ThreadPoolExecutor() as pool:
        refused = pool.submit(wait_until, lambda: "A session wrote" in cut_over(), 30)
        wait_until(lambda: copy.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), 30)
        service.sql("SET TRANSACTION READ WRITE; DELETE FROM t WHERE id = 1")
        refused.result()
    refusal = cut_over()
    assert all(each in refusal for each in ("Large objects", "public.cache", "public.broken")), refusal


def test_late_writes_are_reported_although_the_publication_cannot_be_dropped(service, follow):
    service.sql("CREATE TABLE t (id int PRIMARY KEY)")
    copy = follow()
    copy.catch_up()
    [(name,)] = service.sql("SELECT pubname FROM pg_publication")
    service.sql("ALTER DATABASE shop SET default_transaction_read_only = on")
    copy.main.command("cutover")
    wait_until(lambda: service.sql("SELECT pubname FROM pg_publication") == [], 60)
    service.admin.sql(f"SET TRANSACTION READ WRITE; CREATE PUBLICATION {name}; INSERT INTO t VALUES (1)")
    copy.main.wait_for(lambda status: "after the cutover" in status["error"], "the late write")


@pytest.mark.parametrize("is_forced", [False, True])
def test_statistics_that_cannot_show_late_writes_are_reported(service, follow, is_forced):
    service.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 10)")
    copy = follow()
    copy.catch_up()
    service.sql("ALTER DATABASE shop SET default_transaction_read_only = on")
    copy.main.command("cutover", *["--force"] * is_forced)
    service.admin.sql("SELECT pg_stat_reset()")
    copy.main.wait_for(lambda status: "statistics" in status["error"], "the finding")
    service.server.stop()
    copy.main.wait_for(lambda status: not status["error"], "the end of the finding")


def test_a_locked_table_does_not_keep_others_published(service, follow):
    service.sql("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
    copy = follow()
    with service.connect() as holder:
        holder.execute("BEGIN; ALTER TABLE a DROP CONSTRAINT a_pkey; ALTER TABLE b DROP CONSTRAINT b_pkey; COMMIT;"
                       "BEGIN; LOCK a IN SHARE UPDATE EXCLUSIVE MODE")
        wait_until(lambda: "public.a" in copy.problems().get("blocked_updates", ""), 60)
        service.sql("DELETE FROM b")


def test_the_trigger_is_restored_and_a_schema_named_helium_is_refused(api, service, follow):
    service.sql(ACCOUNTS)
    copy = follow(service.admin, ["superuser_role"])
    service.admin.sql(f"ALTER EVENT TRIGGER {service.value('SELECT evtname FROM pg_event_trigger')} DISABLE")
    wait_until(lambda: service.value("SELECT evtenabled = 'A' FROM pg_event_trigger"), 60)
    service.sql("ALTER TABLE payment DROP CONSTRAINT payment_pkey; DELETE FROM payment; CREATE SCHEMA helium")
    copy.main.wait_for(lambda status: "schema named helium" in status["error"], "the refusal")
    service.sql("CREATE UNIQUE INDEX spare ON account (id); ALTER TABLE account REPLICA IDENTITY USING INDEX spare")
    check = api("POST", "/sources/check", {"source": {"url": service.admin.url}})["check"]
    assert {"reserved_schema", "identity_index", "superuser_role"} <= {each["id"] for each in check["problems"]}


def test_a_copy_yields_to_a_concurrent_index_build(service, follow):
    service.sql(f"{ACCOUNTS}; {SLOW_TABLE}")
    follow(wait=False, copy_bytes_per_second=10_000).main.wait_for(lambda status: status["copied_bytes"] > 0, "the copy")
    service.sql("CREATE INDEX CONCURRENTLY ON account (balance)")
    wait_until(lambda: service.value("SELECT sum(sessions_killed) FROM pg_stat_database") > 0)


@pytest.mark.parametrize("version", [16])
def test_memberships_keep_their_options(own_api, service):
    service.admin.sql("GRANT reader TO app WITH INHERIT FALSE; GRANT pg_monitor TO app WITH SET FALSE")
    copy = Target(service, Followed.add(own_api, service.url, accepted_risks=["dropped_key"]))
    copy.catch_up()
    rights = "SELECT pg_has_role('app', name, 'USAGE'), pg_has_role('app', name, 'SET') FROM unnest('{reader,pg_monitor}'::name[]) name"
    assert copy.sql(rights) == [(False, True), (True, False)]


def test_changes_of_types_and_functions_reach_the_rows_that_use_them(api, service, follow):
    function = "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 * %d';"
    service.sql(function % 2 + """
        CREATE TYPE s AS ENUM ('active', 'closed'); CREATE TABLE t (id int PRIMARY KEY, s s); INSERT INTO t VALUES (1, 'active');
        CREATE TABLE a (id int PRIMARY KEY, b text); CREATE TABLE log (id int PRIMARY KEY, r a[]);
        CREATE TABLE g (n int PRIMARY KEY, v int GENERATED ALWAYS AS (f(n)) STORED); INSERT INTO g VALUES (10)""")
    copy, found = follow(), []
    for table, change in (("t", "ALTER TYPE s RENAME VALUE 'active' TO 'legacy'; ALTER TYPE s ADD VALUE 'active'"),
                          ("log", "ALTER TABLE a DROP b, ADD c text; INSERT INTO log VALUES (1, ARRAY['(1,new)'::a])"),
                          ("g", function % 3 + "UPDATE g SET n = n")):
        copy.catch_up()
        service.sql(change)
        copy.catch_up()
        found.append([each.sql(f"TABLE {table}") for each in (service, copy)])
    assert [pair for pair in found if pair[0] != pair[1]] == []

    for change in (function % 4, "CREATE VIEW unrelated AS SELECT 1"):  # The source keeps the results of the old function.
        service.sql(change)
        copy.catch_up()
        assert "public.g" in copy.problems()["generated_columns"]
    assert "public.g" in str(api.send("POST", copy.main.project + "/source/cutover", {"rehearsal": True}))
    service.sql("UPDATE g SET n = n; DROP VIEW unrelated")
    copy.catch_up()
    assert "generated_columns" not in copy.problems()


PARTITIONS = """CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
                CREATE FUNCTION bump() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n + 1; RETURN NEW; END';
                CREATE TRIGGER bump BEFORE INSERT ON p FOR EACH ROW EXECUTE FUNCTION bump(); ALTER TABLE p ENABLE ALWAYS TRIGGER bump;"""


@pytest.mark.parametrize("version", [14, 15])
def test_the_trigger_of_a_partition_does_not_fire_again(own_api, service):
    service.sql(PARTITIONS)
    copy = Target(service, Followed.add(own_api, service.url, accepted_risks=["dropped_key"]))
    service.sql("CREATE TABLE p1 PARTITION OF p DEFAULT")
    copy.catch_up()
    service.sql("INSERT INTO p VALUES (1, 0)")
    copy.catch_up()
    assert copy.sql("TABLE p") == [(1, 1)]
    assert copy.sql("SELECT DISTINCT tgenabled::text FROM pg_trigger") == [("A",)]


def test_a_cutover_names_the_definitions_that_are_not_copied(api, service, follow):
    service.sql(PARTITIONS + """CREATE TABLE p1 PARTITION OF p DEFAULT; CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2);
        ALTER TABLE p1 DISABLE TRIGGER bump; CREATE UNLOGGED SEQUENCE ticket;
        CREATE UNIQUE INDEX whole ON ONLY p (id, n); CREATE UNIQUE INDEX part ON p1 (id, n); ALTER INDEX whole ATTACH PARTITION part""")
    refusal = str(api.send("POST", follow().main.project + "/source/cutover", {"rehearsal": True}))
    assert all(each in refusal for each in ("public.ticket", "trigger bump on public.p1", "index public.part")), refusal


def test_a_move_to_another_database_or_server_leaves_nothing_behind(own_api, service, temp_dir):
    api = own_api
    main = Followed.add(api, service.url, accepted_risks=["dropped_key"])
    service.sql(ACCOUNTS)
    main.command("resume", "--url", service.url.replace("127.0.0.1", "localhost"))
    service.sql("DELETE FROM account WHERE id = 1")
    Target(service, main).check()
    wait_until(lambda: service.sql("SELECT slot_name FROM pg_replication_slots UNION SELECT pubname FROM pg_publication") == [(main.status()["slot"],)], 60)
    service.admin.sql("CREATE DATABASE other OWNER app")
    url = service.url.replace("/shop", "/other")
    assert "new copy" in str(api.send("PATCH", main.project + "/source", {"source": {"url": url}}))
    main.command("resume", "--url", url, "--copy")
    main.catch_up(service)
    wait_until(lambda: service.sql("SELECT database FROM pg_replication_slots UNION SELECT pubname FROM pg_publication") == [("other",)], 60)
    with Service(temp_dir / "second", service.server.pg_port + 1, 16) as second:
        second.admin.sql("CREATE DATABASE other OWNER app")
        main.command("resume", "--url", second.url.replace("/shop", "/other"), "--copy")
        wait_until(lambda: service.sql("TABLE pg_replication_slots") == [], 60)
        main.catch_up(second)
        main.command("remove")
