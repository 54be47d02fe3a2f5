"""Goal: the logical mode runs no view of a user on the source, does not block the source, and loses nothing silently.
Method: follow a stock server, and make each change at the moment at which it does the most harm."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.cluster import wait_until
from harness.sources import Followed
from logical_support import ACCOUNTS, Target, service, version  # noqa: F401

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
