"""Replication slots, decoding snapshots and statistics survive the loss of the compute's disk.

Goal: what PostgreSQL reported to a client about a slot still holds after the compute is killed and restarted without
local files. A clean stop preserves the statistics. A SQL user cannot forge such a file. A branch has none of its
parent's slots.

Method: test_decoding and psycopg run on endpoints that are killed and whose directory is deleted. Forged messages are
sent by SQL.
"""

import os
import re
import signal
import struct
import urllib.request

import psycopg
import pytest

from harness.cluster import PASSWORD, parse_lsn, pid_alive, wait_until

LOGICAL = {"wal_level": "logical"}


def kill(endpoint):
    """Kills the agent and all PostgreSQL processes, and removes all local files."""
    postgres = endpoint.postgres_pids()
    os.kill(endpoint.agent_pid, signal.SIGKILL)
    for pid in postgres:
        wait_until(lambda: not pid_alive(pid), 20, f"PostgreSQL process {pid} to exit")
    endpoint.wipe()


def slots(endpoint):
    return sorted(name for (name,) in endpoint.sql("SELECT slot_name FROM pg_replication_slots"))


def changes(endpoint, slot="s"):
    """Consumes the slot's changes and returns the inserted values."""
    rows = endpoint.sql("SELECT data FROM pg_logical_slot_get_changes(%s, NULL, NULL, 'include-xids', 'false')", slot)
    return [int(found.group(1)) for (data,) in rows if (found := re.search(r"INSERT: i\[integer\]:(\d+)", data))]


def refused_messages(cluster):
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.pageserver_http}/metrics", timeout=20) as response:
        text = response.read().decode()
    return sum(float(value) for value in re.findall(r"^pageserver_auxiliary_messages_refused_total\{.*\} (\S+)$", text, re.M))


@pytest.mark.cold
@pytest.mark.long
def test_sequences_continue_after_a_clean_stop(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE SEQUENCE s")
    endpoint.sql("CREATE SEQUENCE cached CACHE 10 INCREMENT 3")
    endpoint.sql("CREATE SEQUENCE untouched")
    endpoint.sql("CREATE TABLE t (i serial, j int)")
    if endpoint.value("SHOW server_version_num") >= "150000":
        endpoint.sql("CREATE UNLOGGED SEQUENCE u")
        endpoint.sql("SELECT nextval('u')")

    def following(endpoint):
        endpoint.sql("INSERT INTO t (j) VALUES (1)")
        return [endpoint.value("SELECT nextval('s')"), endpoint.value("SELECT max(i) FROM t")]

    assert following(endpoint) == [1, 1]
    assert endpoint.value("SELECT nextval('cached')") == 1
    for number in (2, 3):
        endpoint.restart()
        assert following(endpoint) == [number, number]
        assert endpoint.value("SELECT is_called FROM untouched") is False
    # A session had cached 10 values, which are lost with it, as on a stock server.
    assert endpoint.value("SELECT nextval('cached')") == 31
    assert endpoint.value("SELECT nextval('cached')") == 61

    # A branch of a stopped endpoint continues with the next value. A branch of a running endpoint skips the values that
    # were logged ahead.
    endpoint.stop()
    cluster.branch("stopped")
    branch = cluster.endpoint("stopped")
    assert following(branch) == [4, 4]
    branch.stop()
    endpoint.start()
    assert following(endpoint) == [4, 4]
    cluster.branch("running")
    branch = cluster.endpoint("running")
    assert following(branch) == [37, 37]
    branch.stop()

    # After a kill no value is returned twice, whichever calls came before it.
    endpoint.sql("SELECT setval('s', 1000)")
    given = endpoint.value("SELECT nextval('s')")
    kill(endpoint)
    endpoint.start()
    after = endpoint.value("SELECT nextval('s')")
    assert given == 1001 and given < after <= given + 33
    endpoint.amcheck()


@pytest.mark.long
def test_a_start_restores_any_number_of_rewrite_mappings(cluster):
    """A consumer is offline while a large catalog is rewritten. That makes 56 MB of mapping files, one above 16 MB."""
    settings = LOGICAL | {"autovacuum": "off", "synchronous_commit": "off"}
    endpoint = cluster.endpoint(settings=settings)
    endpoint.sql("CREATE TABLE cdc (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('off', 'test_decoding')")
    endpoint.sql("INSERT INTO cdc VALUES (1)")
    columns = ", ".join(f"c{number} int" for number in range(1550))
    endpoint.sql(f"DO $$ BEGIN FOR i IN 1..330 LOOP EXECUTE 'CREATE TABLE wide' || i || ' ({columns})'; END LOOP; END $$")
    for _ in range(3):
        endpoint.sql("VACUUM FULL pg_attribute")
    largest, total = endpoint.sql("SELECT max(size), sum(size) FROM pg_ls_logicalmapdir()")[0]
    assert largest > 16 << 20 and total > 48 << 20
    endpoint.sql("SET synchronous_commit = on; INSERT INTO cdc VALUES (2)")
    kill(endpoint)
    endpoint.start()
    assert endpoint.sql("SELECT max(size), sum(size) FROM pg_ls_logicalmapdir()")[0] == (largest, total)
    rows = endpoint.sql("SELECT data FROM pg_logical_slot_peek_changes('off', NULL, NULL) WHERE data LIKE '%cdc: INSERT%'")
    assert len(rows) == 2


def test_a_logical_slot_gives_each_change_once_across_kills(cluster, size):
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("CREATE TABLE t (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    wanted = []
    for number in range(size(1, 3)):
        endpoint.sql("INSERT INTO t VALUES (%s)", 10 * number)
        # Old WAL in more than one segment, and a row committed after it.
        endpoint.sql("SELECT pg_switch_wal()")
        endpoint.sql("INSERT INTO t VALUES (%s)", 10 * number + 1)
        kill(endpoint)
        endpoint.start()
        wanted = [10 * number, 10 * number + 1]
        assert slots(endpoint) == ["s"]
        assert changes(endpoint) == wanted
        assert changes(endpoint) == []
        endpoint.sql("CHECKPOINT")  # PostgreSQL saves the slot's position at a checkpoint
        kill(endpoint)
        endpoint.start()
        assert changes(endpoint) == [], "what was confirmed before a checkpoint came again"
    endpoint.sql("SELECT pg_drop_replication_slot('s')")
    kill(endpoint)
    endpoint.start()
    assert slots(endpoint) == [], "a dropped slot came back"


@pytest.mark.long
def test_a_transaction_that_spans_the_slots_restart_point_is_decoded_whole(cluster):
    """restart_lsn moves to a saved snapshot. Without that file, decoding would skip the transactions open there."""
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("CREATE TABLE t (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    before = endpoint.value("SELECT restart_lsn::text FROM pg_replication_slots")
    with endpoint.connect() as other:
        other.execute("BEGIN")
        other.execute("INSERT INTO t VALUES (1)")

        def moved():
            # A checkpoint logs the running transactions; reading past two of those lets the slot restart at one.
            endpoint.sql("CHECKPOINT")
            endpoint.sql("INSERT INTO t VALUES (0)")
            changes(endpoint)
            return parse_lsn(endpoint.value("SELECT restart_lsn::text FROM pg_replication_slots")) > parse_lsn(before)

        # The restart point cannot pass the oldest open transaction, but the snapshots are later than that.
        for _ in range(3):
            moved()
        other.execute("INSERT INTO t VALUES (2)")
        other.execute("COMMIT")
    files = endpoint.value("SELECT count(*) FROM pg_ls_dir('pg_logical/snapshots')")
    assert files > 0
    endpoint.sql("CHECKPOINT")
    kill(endpoint)
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM pg_ls_dir('pg_logical/snapshots')") > 0
    assert [i for i in changes(endpoint) if i != 0] == [1, 2]
    for _ in range(3):
        moved()
    # This checkpoint removes old snapshots, locally and from storage.
    endpoint.sql("CHECKPOINT")
    left = endpoint.sql("SELECT * FROM pg_ls_dir('pg_logical/snapshots') ORDER BY 1")
    kill(endpoint)
    endpoint.start()
    assert endpoint.sql("SELECT * FROM pg_ls_dir('pg_logical/snapshots') ORDER BY 1") == left
    assert changes(endpoint) == []


def test_changes_before_a_rewrite_of_the_catalog_are_decoded_after_it(cluster):
    """VACUUM FULL moves the catalog rows that are needed to decode old changes. Mapping files record the new places."""
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    with endpoint.connect() as connection:
        connection.execute("BEGIN")
        connection.execute("CREATE TABLE t (i int)")
        connection.execute("INSERT INTO t VALUES (1)")
        connection.execute("ALTER TABLE t ADD COLUMN j int DEFAULT 7")
        connection.execute("INSERT INTO t VALUES (2)")
        connection.execute("COMMIT")
    endpoint.sql("VACUUM FULL pg_class")
    endpoint.sql("VACUUM FULL pg_attribute")
    mappings = "SELECT name, size FROM pg_ls_dir('pg_logical/mappings') AS name, pg_stat_file('pg_logical/mappings/' || name) ORDER BY 1"
    files = endpoint.sql(mappings)
    assert files
    kill(endpoint)
    endpoint.start()
    assert endpoint.sql(mappings) == files
    assert changes(endpoint) == [1, 2]


def test_physical_slots_are_kept_and_temporary_ones_are_not(cluster):
    endpoint = cluster.endpoint(settings={"max_replication_slots": "12"})
    for number in range(12):
        endpoint.sql("SELECT pg_create_physical_replication_slot(%s, true)", f"physical_{number:02}")
    lsn = endpoint.value("SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = 'physical_00'")
    for number in range(2):
        endpoint.sql("SELECT pg_drop_replication_slot(%s)", f"physical_{number + 10}")
    with endpoint.connect() as connection:
        connection.execute("SELECT pg_create_physical_replication_slot('temporary', true, true)")
        kill(endpoint)
    # If max_replication_slots is below the number of slots, it is raised to what the timeline needs (rule 27).
    endpoint.settings = {"max_replication_slots": "2"}
    endpoint.wipe()
    endpoint.start()
    assert slots(endpoint) == [f"physical_{number:02}" for number in range(10)]
    assert endpoint.value("SHOW max_replication_slots") == "10"
    assert endpoint.value("SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = 'physical_00'") == lsn


def test_a_logical_slot_prevents_lowering_wal_level(cluster):
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    endpoint.stop()
    endpoint.settings = {"wal_level": "replica"}
    endpoint.wipe()
    endpoint.start()
    assert endpoint.value("SHOW wal_level") == "logical"
    assert slots(endpoint) == ["s"]


def test_a_stop_keeps_statistics_and_the_slots_last_state(cluster):
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("CREATE TABLE t (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    endpoint.sql("INSERT INTO t SELECT generate_series(1, 100)")
    assert len(changes(endpoint)) == 100
    inserted = "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 't'"
    wait_until(lambda: endpoint.value(inserted) == 100, what="the statistics")
    endpoint.stop()
    endpoint.wipe()
    endpoint.start()
    assert endpoint.value(inserted) == 100
    assert changes(endpoint) == [], "the shutdown's state of the slot was lost"
    # After a crash the statistics are the last ones that were saved.
    kill(endpoint)
    endpoint.start()
    assert endpoint.value(inserted) == 100
    assert slots(endpoint) == ["s"]


def forged_messages(path, content):
    """Yields well-formed payloads with arbitrary authentication codes, a truncated one, and one of another version."""
    head = struct.pack("<BBHI", 1, 0, len(path), len(content)) + path + content
    yield head + bytes(32)
    yield head
    yield b"\x02" + head[1:] + bytes(32)
    yield struct.pack("<BBHI", 1, 1, len(path), 0) + path + bytes(32)


def test_a_forged_message_changes_nothing_and_is_counted(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("SELECT pg_create_physical_replication_slot('mine', true)")
    endpoint.sql(f"CREATE ROLE somebody LOGIN PASSWORD '{PASSWORD}'")
    dsn = endpoint.dsn().replace("user=cloud_admin", "user=somebody")
    sent = 0
    with psycopg.connect(dsn, autocommit=True) as connection:
        for path in (b"pg_replslot/forged/state", b"pg_replslot/mine/state", b"global/pg_control", b"pg_replslot/../x/state"):
            for payload in forged_messages(path, b"forged"):
                for transactional in (False, True):
                    connection.execute("SELECT pg_logical_emit_message(%s, 'helium/aux', %s::bytea)", [transactional, payload])
                    sent += 1
        # A message with a different prefix is not Helium's and is ignored.
        connection.execute("SELECT pg_logical_emit_message(false, 'helium/auxiliary', 'x'::bytea)")
    cluster.wait_for_ingest(endpoint.lsn())
    assert refused_messages(cluster) == sent
    kill(endpoint)
    endpoint.start()
    assert slots(endpoint) == ["mine"]


@pytest.mark.long
def test_a_branch_has_none_of_its_parents_slots(cluster):
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("CREATE TABLE t (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    endpoint.sql("INSERT INTO t VALUES (1)")
    cluster.branch("child")
    child = cluster.endpoint("child", settings=LOGICAL)
    assert slots(child) == []
    assert child.sql("SELECT i FROM t") == [(1,)]
    # A slot of the same name on the branch is a separate slot.
    child.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    child.sql("INSERT INTO t VALUES (2)")
    child.stop()
    child.wipe()
    child.start()
    assert changes(child) == [2]
    assert changes(endpoint) == [1]


@pytest.mark.parametrize("version", [14, pytest.param(18, marks=pytest.mark.long), pytest.param(19, marks=pytest.mark.long)])
@pytest.mark.long
def test_slots_and_statistics_of_other_versions(make_cluster, version):
    from harness.cluster import PG_DISTRIB_DIR

    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant_options=["--pg-version", str(version)])
    endpoint = cluster.endpoint(settings=LOGICAL)
    endpoint.sql("CREATE TABLE t (i int)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'test_decoding')")
    endpoint.sql("INSERT INTO t VALUES (1)")
    kill(endpoint)
    endpoint.start()
    assert changes(endpoint) == [1]
    endpoint.sql("INSERT INTO t VALUES (2)")
    inserted = "SELECT n_tup_ins FROM pg_stat_user_tables WHERE relname = 't'"
    wait_until(lambda: (endpoint.value(inserted) or 0) >= 1, what="the statistics")
    before = endpoint.value(inserted)
    endpoint.stop()
    endpoint.wipe()
    endpoint.start()
    assert endpoint.value(inserted) >= before
    assert changes(endpoint) == [2]
