"""A sequence never hands out a value twice, whichever statement gave it a new file.

Method: each statement runs on a sequence that has been used, and more values are taken afterwards. Every way to
continue from storage must then continue after the last value: a branch, a read replica, an export, a crash and a clean
restart. No checkpoint runs before the branch, the replica and the export, although stock PostgreSQL would need one.
"""

from harness import failpoints
from harness.cluster import PG_DISTRIB_DIR
from harness.stock_server import each_version_only_15_by_default
from test_export import export
from test_import import imported, new_source
from test_read_only import catch_up, standby_of

SETTINGS = {"max_prepared_transactions": 2, "checkpoint_timeout": "1h", "wal_consistency_checking": "sequence"}
VALUES_LEFT = 30  # log_cnt after three values


def take(sequence, count):
    return f"SELECT nextval('{sequence}') FROM generate_series(1, {count})"


def run(endpoint, *statements, database="postgres"):
    with endpoint.connect(database) as connection:
        for statement in statements:
            connection.execute(statement)


def commit_wal(endpoint):
    """PostgreSQL guarantees a value only after a later transaction that wrote something has committed."""
    endpoint.sql("INSERT INTO commits DEFAULT VALUES")


def last_value(server, database, sequence):
    return server.value(f"SELECT last_value FROM {sequence}", database=database)


def give_sequences_new_files(main, version):
    """Returns {(database, sequence): the last value that it handed out}."""
    run(main, "CREATE TABLE commits ()", "CREATE DATABASE seed", "SET allow_in_place_tablespaces = on",
        "CREATE TABLESPACE other LOCATION ''")
    run(main, "CREATE SEQUENCE s", "CREATE SEQUENCE down INCREMENT -7", take("s", 3), take("down", 3), database="seed")
    # Copies of files come first, because they run checkpoints.
    copies = {"moved": "", "by_files": "STRATEGY file_copy" if version >= 15 else "", "copied": "", "exhausted": ""}
    for name in copies:
        main.sql(f"CREATE DATABASE {name} TEMPLATE seed {copies[name]}")
        if name == "moved":
            main.sql("ALTER DATABASE moved SET TABLESPACE other")
    for name in copies:
        count = VALUES_LEFT if name == "exhausted" else 10
        run(main, take("s", count), take("down", count), database=name)

    restart = "ALTER SEQUENCE {s} START WITH 1"
    changes = {
        "altered": [restart, take("{s}", 10)],
        "before_commit": ["BEGIN", restart, take("{s}", 10), "COMMIT"],
        "exhausted_before_commit": ["BEGIN", restart, take("{s}", VALUES_LEFT), "COMMIT"],
        "prepared": ["BEGIN", restart, take("{s}", 5), "PREPARE TRANSACTION 'p'", "COMMIT PREPARED 'p'",
                     take("{s}", 5)],
        "savepoints": ["BEGIN", "SAVEPOINT a", restart, "RELEASE a", "SAVEPOINT b", restart, "ROLLBACK TO b",
                       take("{s}", 10), "COMMIT"],
        "rolled_back": ["BEGIN", restart, "ROLLBACK", take("{s}", 10)],
        "identity": ["ALTER TABLE {t} ALTER id SET START WITH 1", take("{s}", 10)],
        "set_logged": ["ALTER TABLE {t} SET LOGGED", take("{s}", 10)],
    }
    for table, statements in changes.items():
        sequence = f"{table}_id_seq"
        run(main, f"CREATE {'UNLOGGED' * (table == 'set_logged')} TABLE {table} (id int GENERATED ALWAYS AS IDENTITY)",
            take(sequence, 3), *(statement.format(s=sequence, t=table) for statement in statements))
    run(main, "CREATE SEQUENCE cached CACHE 5", take("cached", 3), restart.format(s="cached"))
    run(main, take("cached", 10))
    commit_wal(main)
    sequences = [("postgres", "cached")]
    sequences += [(name, sequence) for name in copies for sequence in ("s", "down")]
    sequences += [("postgres", f"{table}_id_seq") for table in changes]
    return {key: last_value(main, *key) for key in sequences}


def check_no_value_comes_again(server, handed_out):
    """The next value follows last_value. Descending sequences are negative, so magnitudes are compared."""
    stored = {key: last_value(server, *key) for key in handed_out}
    assert {key: (stored[key], value) for key, value in handed_out.items() if abs(stored[key]) < abs(value)} == {}


@each_version_only_15_by_default
def test_no_value_is_handed_out_twice(cluster_of_version, version):
    cluster = cluster_of_version
    main = cluster.endpoint(settings=SETTINGS)
    replica = standby_of(cluster, settings=SETTINGS)
    handed_out = give_sequences_new_files(main, version)

    cluster.branch("kid")
    check_no_value_comes_again(cluster.endpoint("kid", settings=SETTINGS), handed_out)
    catch_up(replica, main)
    check_no_value_comes_again(replica, handed_out)
    replica.stop()
    with export(cluster, "exported", version=version) as exported:
        check_no_value_comes_again(exported, handed_out)
    assert "no differences" in cluster.helium("verify", "main")
    main.restart("immediate")
    check_no_value_comes_again(main, handed_out)


def test_a_clean_restart_continues_without_a_gap(cluster, monkeypatch):
    failpoints.patch(monkeypatch, cache_stress=True)  # every block that may be evicted is evicted
    main = cluster.endpoint(settings=SETTINGS | {"shared_buffers": "1MB"})
    handed_out = give_sequences_new_files(main, 15)
    run(main, "CREATE UNLOGGED SEQUENCE unlogged", take("unlogged", 3), "ALTER SEQUENCE unlogged START WITH 1",
        take("unlogged", 10))
    handed_out["postgres", "unlogged"] = 13
    main.restart()
    assert {key: last_value(main, *key) for key in handed_out} == handed_out


@each_version_only_15_by_default
def test_an_imported_sequence_is_logged_at_its_next_value(make_cluster, version):
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    with new_source(cluster, version) as source:
        run(source, "CREATE TABLE commits ()", "CREATE SEQUENCE s", take("s", 3), "ALTER SEQUENCE s START WITH 1")
        assert source.value("SELECT log_cnt FROM s") == VALUES_LEFT
        source.stop()
    main = imported(cluster, "imported", "--from", source.data)
    run(main, take("s", 10))
    commit_wal(main)
    main.restart("immediate")
    check_no_value_comes_again(main, {("postgres", "s"): 13})
