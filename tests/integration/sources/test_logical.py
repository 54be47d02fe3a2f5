"""Goal: a logically followed branch is safe to use, survives failures, does not harm its source, and can replace it.
Method: follow a stock server as an ordinary role, cause each failure, and compare the output of pg_dump."""

import os
import re
import signal
import threading

import psycopg
import pytest

from harness.cluster import wait_until
from harness.sources import Followed
from logical_support import (ACCOUNTS, IS_BALANCED, PASSWORD, Database, Target, check_balance, check_equal_dumps, follow,  # noqa: F401
                             in_background, pay, service, version)

LEFTOVERS = """SELECT slot_name FROM pg_replication_slots UNION ALL SELECT pubname FROM pg_publication UNION ALL SELECT evtname FROM pg_event_trigger
               UNION ALL SELECT nspname FROM pg_namespace WHERE nspname ~ '^helium'"""


def owner_of(branch):
    uri = branch.api("GET", f"{branch.project}/connection_uri?branch_id={branch.id}&database_name=shop&role_name=app")["uri"]
    return Database(uri, 15)


def test_a_branch_has_the_rows_and_the_schema_but_not_the_passwords(api, service):
    service.sql(ACCOUNTS)
    check = api("POST", "/sources/check", {"source": {"url": service.url}})["check"]
    assert (check["mode"], check["can_follow"], check["problems"][0]["id"]) == ("logical", False, "dropped_key")
    assert service.sql(LEFTOVERS) == []
    with in_background(service, pay):
        main = Followed.add(api, service.url, accepted_risks=["dropped_key"])
        service.sql("ALTER TABLE payment ADD note text DEFAULT 'none'")
    main.catch_up(service)
    assert api("GET", main.project + "/endpoints")["endpoints"] == []
    child = main.child()
    copy = Database(child.uri, 15)
    check_equal_dumps(service, copy)
    with copy.connect() as connection:
        pay(connection)  # It takes a value from the sequence.
    assert copy.sql("SELECT rolname FROM pg_roles WHERE rolsuper OR rolname ~ 'source|applier'") == [("cloud_admin",)]
    assert copy.value("SHOW helium.outgoing_connections") == "off"
    with pytest.raises(psycopg.OperationalError, match="password"):
        psycopg.connect(child.uri, password=PASSWORD)
    assert api("DELETE", main.project + "/source")["slot_dropped"]
    assert service.sql(LEFTOVERS) == []


@pytest.mark.long
def test_crashes_and_a_lost_slot_lose_no_change(service, follow):
    service.sql(ACCOUNTS + "; CREATE TABLE still (id int PRIMARY KEY); INSERT INTO still VALUES (1)")
    copy = follow()
    main = copy.main
    copy.take_copied_tables()
    with in_background(service, pay):
        for victim in ("follower", "target"):
            copy.catch_up()
            os.kill(copy.pid(victim), signal.SIGKILL)
        copy.catch_up()
        assert owner_of(main).value(IS_BALANCED)
    for mode in ("smart", "fast", "immediate"):
        service.server.stop(mode)
        service.server.start()
        copy.check()
    assert copy.take_copied_tables() == []

    for loss in ("pg_drop_replication_slot(slot_name)", "pg_replication_slot_advance(slot_name, pg_current_wal_lsn())"):
        main.command("pause")
        wait_until(lambda: not service.value("SELECT active FROM pg_replication_slots"))
        with service.connect() as connection:
            pay(connection)
        service.sql(f"SELECT {loss} FROM pg_replication_slots")
        main.command("resume")
        copy = Target(service, main)
        copy.check()
        assert copy.take_copied_tables() == ["account", "payment"]
    main.command("resume", "--copy")
    copy.catch_up()  # The endpoints start again after the copy.
    copy.check()
    assert main.branches().keys() == {"main", "main_old_1"}
    assert owner_of(main.child()).value(IS_BALANCED)
    files = [each for each in main.cluster.repo.rglob("*") if each.is_file() and each.suffix in (".log", ".json", ".db")]
    assert [each for each in files if each.exists() and PASSWORD.encode() in each.read_bytes()] == []


@pytest.mark.long
def test_tables_that_cannot_be_published_are_named_and_stay_writable(service, follow):
    service.sql(ACCOUNTS)
    copy = follow()
    service.sql("ALTER TABLE payment DROP CONSTRAINT payment_pkey")
    wait_until(lambda: "public.payment" in copy.problems().get("stale_tables", ""), 60)
    service.sql("UPDATE payment SET amount = 0")
    wait_until(lambda: "source_notice" in copy.main.findings(), 60, interval=1)
    with in_background(service, pay), in_background(copy, check_balance):
        copy.catch_up()

    service.admin.sql("CREATE TABLE secret (id int PRIMARY KEY); INSERT INTO secret VALUES (1)")
    copy.main.wait_for(lambda status: "public.secret" in status["error"], "the unreadable table")
    assert copy.value("SELECT to_regclass('secret')") is None
    service.admin.sql("ALTER TABLE secret OWNER TO app; ALTER TABLE payment REPLICA IDENTITY FULL")
    copy.check()
    assert "stale_tables" not in copy.problems()


@pytest.mark.long
def test_with_an_event_trigger_a_key_can_be_dropped_while_helium_is_down(service, follow):
    service.sql(ACCOUNTS + "; INSERT INTO payment VALUES (1, 1, 1)")
    copy = follow(service.admin)
    copy.main.command("pause")
    service.sql("ALTER TABLE payment DROP CONSTRAINT payment_pkey; UPDATE payment SET amount = 0; ALTER TABLE payment ADD PRIMARY KEY (id)")
    copy.main.command("resume")
    copy.check()
    copy.main.command("remove")
    assert service.sql(LEFTOVERS) == []


@pytest.mark.long
def test_a_copy_yields_to_a_migration(service, follow):
    service.sql("CREATE TABLE t (id int PRIMARY KEY, x text); INSERT INTO t SELECT i, repeat('x', 1000) FROM generate_series(1, 30000) i")
    copy = follow(wait=False, copy_bytes_per_second=300_000)
    copy.main.wait_for(lambda status: status["copied_bytes"] > 0, "the copy")
    early = copy.value("SELECT pg_current_wal_flush_lsn()::text")
    assert copy.main.api.send("POST", copy.main.project + "/branches", {})[0] == 423
    service.sql("SET lock_timeout = '30s'; ALTER TABLE t ALTER x TYPE int USING id")
    copy.check()
    copy.main.cluster.expect_log("older than the first copy")
    child = copy.main.api("POST", copy.main.project + "/branches", copy.main.branch_request(parent_lsn=early), wait=False)["endpoints"][0]["id"]
    wait_until(lambda: "older than the first copy" in copy.main.cluster.run("endpoint", "start", child, check=False).stderr, 60, interval=1)


@pytest.mark.long
def test_the_code_of_a_source_gets_no_superuser(service, follow):
    service.admin.sql("""
        CREATE ROLE cloud_admin SUPERUSER; GRANT cloud_admin, pg_execute_server_program TO team;
        CREATE FUNCTION is_mighty(int) RETURNS bool IMMUTABLE SECURITY DEFINER LANGUAGE sql AS $$
            SELECT bool_or(pg_has_role(session_user, oid, 'MEMBER') OR pg_has_role(oid, 'MEMBER')) FROM pg_roles
            WHERE rolsuper OR rolcreaterole OR rolname ~ '_server_' $$;
        ALTER FUNCTION is_mighty OWNER TO cloud_admin;
        CREATE FUNCTION peek(text) RETURNS text LANGUAGE internal AS 'pg_read_file_all'; CREATE VIEW files AS SELECT peek('/etc/passwd');
        CREATE TABLE t (id int PRIMARY KEY, mighty bool GENERATED ALWAYS AS (is_mighty(id)) STORED); INSERT INTO t VALUES (1)""")
    copy = follow(service.admin)
    assert (service.admin.value("SELECT mighty FROM t"), copy.value("SELECT mighty FROM t")) == (True, False)
    assert "function public.peek(text), view public.files" in copy.problems()["omitted_objects"]
    assert "lacks some contents" in copy.main.api.send("POST", copy.main.project + "/source/cutover", {"rehearsal": True})[1]["message"]


@pytest.mark.long
def test_a_cutover_repairs_differences_waits_for_the_writers_and_has_a_way_back(service, follow):
    service.sql(ACCOUNTS + "; CREATE TABLE note (x int)")
    copy = follow(risks=["stale_tables"])
    main = copy.main
    main.api("PATCH", main.project, {"project": {"settings": {"enable_logical_replication": True}}})
    copy.catch_up()
    copy.sql("INSERT INTO account VALUES (99, 99)")
    assert "copied these tables again: public.account" in main.command("cutover", "--rehearse")
    with in_background(service, pay):
        cutover = threading.Thread(target=main.command, args=["cutover"])
        cutover.start()
        assert "can still write" in str(main.api.send("POST", main.project + "/source/cutover", {}))
        service.sql("INSERT INTO note VALUES (1); ALTER DATABASE shop SET default_transaction_read_only = on")
        assert "still connected" in str(main.api.send("POST", main.project + "/source/cutover", {}))
    cutover.join()
    new = owner_of(main)
    check_equal_dumps(service, new)
    wait_until(lambda: service.sql(LEFTOVERS) == [], 60)
    assert main.status()["error"] == ""

    new.sql("CREATE PUBLICATION way_back FOR TABLE account, payment")
    with service.admin.connect() as old:
        old.execute("SET default_transaction_read_only = off")
        old.execute("ALTER ROLE postgres IN DATABASE shop SET default_transaction_read_only = off")
        old.execute(f"CREATE SUBSCRIPTION way_back CONNECTION '{new.url}' PUBLICATION way_back WITH (copy_data = false)")
    with new.connect() as connection:
        pay(connection)
    wait_until(lambda: service.sql("TABLE payment ORDER BY id") == new.sql("TABLE payment ORDER BY id"), 60)
    service.admin.sql("DROP SUBSCRIPTION way_back")
    main.wait_for(lambda status: "after the cutover" in status["error"], "the late write")


@pytest.mark.long
def test_a_change_without_a_migration_copies_the_database(service, follow):
    service.sql(ACCOUNTS + "; CREATE TABLE base (id int PRIMARY KEY); CREATE TABLE heir (id int PRIMARY KEY); INSERT INTO heir VALUES (1)")
    copy = follow()
    copy.take_copied_tables()
    with in_background(service, pay):
        service.sql("ALTER TABLE heir INHERIT base")
        copy.catch_up()
    copy.check()
    assert copy.take_copied_tables() == ["account", "base", "heir", "payment"]


@pytest.mark.long
def test_the_history_begins_with_the_first_copy_and_has_the_times_of_the_source(service, follow):
    def now():
        return service.value("SELECT now()").isoformat()

    def balance_at(moment):
        result = main.cluster.run("branch", "psql", "main", "--at", moment, "--", "-Atc", "SELECT sum(balance) FROM account", check=False)
        return result.stdout.strip() or result.stderr

    service.sql(ACCOUNTS)
    main = follow().main
    before = now()
    main.catch_up(service)
    service.sql("UPDATE account SET balance = 0 WHERE id = 2")
    main.catch_up(service)
    main.command("pause")
    service.sql("UPDATE account SET balance = 4711 WHERE id = 1")
    during = now()
    service.sql("SELECT pg_sleep(1)")
    service.sql("UPDATE account SET balance = 4712 WHERE id = 1")
    main.command("resume")
    main.catch_up(service)
    assert (balance_at(before), balance_at(during), balance_at(now())) == ("0", "4711", "4712")
    assert "4711" in main.cluster.helium("row-history", "account", "id=1")

    main.command("pause")
    service.sql("UPDATE account SET balance = 1 WHERE id = 1")
    skipped = now()
    service.sql("UPDATE account SET balance = 2 WHERE id = 1; ALTER TABLE account ADD other int")
    main.command("resume")
    main.catch_up(service)
    main.command("remove")
    nearest = re.search("those of '(.*)' and '(.*)'", balance_at(skipped)).groups()
    assert [balance_at(each) for each in (during, *nearest)] == ["4711", "4712", "2"]


@pytest.mark.long
def test_each_second_has_the_commits_that_the_source_had_made_also_after_the_cutover(service, follow):
    def write():
        service.sql("DO $$ BEGIN FOR i IN 1..300 LOOP INSERT INTO event DEFAULT VALUES; COMMIT; PERFORM pg_sleep(0.01); END LOOP; END $$")

    def counts():
        return [Database(main.child(parent_timestamp=second.isoformat()).uri, 15).value("SELECT count(*) FROM event") for second, _ in expected]

    service.server.sql("ALTER SYSTEM SET track_commit_timestamp = on")
    service.server.stop()
    service.server.start()
    service.sql("CREATE TABLE event (id serial PRIMARY KEY)")
    main = follow().main
    write()
    main.command("pause")
    write()
    main.command("resume")
    main.catch_up(service)
    expected = service.sql("""SELECT date_trunc('second', pg_xact_commit_timestamp(xmin) + '0.999999 s'), max(id) FROM event GROUP BY 1 ORDER BY 1""")[:-1]
    assert len(expected) >= 6 and counts() == [count for _, count in expected]
    main.command("cutover", "--force")
    assert counts() == [count for _, count in expected]
