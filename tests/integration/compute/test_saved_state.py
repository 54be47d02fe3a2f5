"""A compute that starts with an empty disk gets back the state that PostgreSQL keeps outside its WAL.

Goal: tables do not grow with the number of starts, statistics survive a crash, and old WAL is fetched only when it is
read.

Method: the tests compare query results before and after the endpoint's directory is deleted.
"""

import pytest

from harness.cluster import parse_lsn, wait_until
from harness.stock_server import each_version_only_15_by_default, location
from harness.stored_segments import decompress_segment

QUIET_SETTINGS = {"autovacuum": "off"}
ADD_JOBS = "INSERT INTO job (pad) SELECT repeat('p', 200) FROM generate_series(1, %s)"
FREE_SPACE = "SELECT * FROM pg_freespace('job') WHERE avail > 0"


def make_queue(endpoint):
    endpoint.sql("CREATE EXTENSION pg_freespacemap; CREATE TABLE job (id serial PRIMARY KEY, pad text)")
    endpoint.sql(ADD_JOBS, 2000)


def finish_jobs(endpoint):
    endpoint.sql("DELETE FROM job WHERE id < (SELECT min(id) + 1000 FROM job)")
    endpoint.sql("VACUUM job")


@each_version_only_15_by_default
@pytest.mark.long
def test_a_queue_does_not_grow_over_stops(cluster_of_version):
    cluster = cluster_of_version
    endpoint = cluster.endpoint(settings=QUIET_SETTINGS)
    make_queue(endpoint)
    first = endpoint.value("SELECT pg_relation_size('job')")
    for _ in range(3):  # the second VACUUM truncates
        finish_jobs(endpoint)
        free_space = endpoint.sql(FREE_SPACE)
        endpoint.stop()
        endpoint.wipe()
        endpoint.start()
        assert endpoint.sql(FREE_SPACE) == free_space
        endpoint.sql(ADD_JOBS, 1000)
    assert endpoint.value("SELECT pg_relation_size('job')") < first * 1.1
    cluster.helium("verify", "main", "--pages")

    # A branch has the free space map of the last stop. That space is used by now, which PostgreSQL detects.
    cluster.branch("child")
    child = cluster.endpoint("child", settings=QUIET_SETTINGS)
    assert child.sql(FREE_SPACE) == free_space
    child.sql(ADD_JOBS, 1000)
    assert child.value("SELECT count(*) FROM job") == 3000


@each_version_only_15_by_default
def test_statistics_and_maps_outlive_a_crash(cluster_of_version):
    cluster = cluster_of_version
    endpoint = cluster.endpoint(settings=QUIET_SETTINGS | {"shared_preload_libraries": "pg_stat_statements"}, start=False)
    cluster.helium("endpoint", "start", "main", env={"HELIUM_STATE_SECONDS": "0"})
    endpoint.sql("CREATE EXTENSION pg_stat_statements; CREATE ROLE app PASSWORD 'typed'")
    make_queue(endpoint)
    finish_jobs(endpoint)
    endpoint.sql("CHECKPOINT")
    counted = "SELECT n_tup_ins, n_tup_del, vacuum_count FROM pg_stat_user_tables"
    wait_until(lambda: endpoint.sql(counted) == [(2000, 1000, 1)], what="the statistics")
    queries = [FREE_SPACE, counted, "SELECT * FROM pg_stat_statements WHERE query LIKE 'DELETE%'", "TABLE pg_stat_statements_info"]
    before = [endpoint.sql(query) for query in queries]

    def save_count():
        return (endpoint.dir / "compute.log").read_text().count("saved statistics and free space maps")

    target_count = save_count() + 2
    wait_until(lambda: save_count() >= target_count, 60, "a complete save")
    endpoint.replace_machine()
    assert all(before) and [endpoint.sql(query) for query in queries] == before
    assert endpoint.value("SELECT query FROM pg_stat_statements WHERE query LIKE 'CREATE ROLE app%'") == "CREATE ROLE app PASSWORD '...'"


def finish_segment(endpoint):
    endpoint.sql("INSERT INTO t VALUES (1)")
    return endpoint.value("SELECT pg_walfile_name(pg_switch_wal() - 1)")


def test_old_wal_is_fetched_on_demand(cluster):
    endpoint = cluster.endpoint(settings=QUIET_SETTINGS | {"wal_level": "logical"})
    endpoint.sql("CREATE EXTENSION pg_walinspect; CREATE TABLE t (i int)")
    first = endpoint.value("SELECT lsn::text FROM pg_create_logical_replication_slot('s', 'test_decoding')")
    old = finish_segment(endpoint)
    endpoint.sql("INSERT INTO t SELECT generate_series(1, 500)")
    records = f"SELECT * FROM pg_get_wal_records_info('{first}', '{endpoint.lsn()}')"
    before = endpoint.sql(records)
    endpoint.restart("immediate")
    assert (old,) not in endpoint.sql("SELECT name FROM pg_ls_waldir()")
    endpoint.sql("INSERT INTO t VALUES (2)")
    assert endpoint.sql(records) == before
    assert endpoint.value("SELECT count(*) FROM pg_logical_slot_get_changes('s', NULL, NULL) WHERE data ~ 'INSERT'") == 502


@pytest.mark.cold
@each_version_only_15_by_default
def test_the_archive_gets_each_segment_once_and_whole(cluster_of_version, temp_dir):
    cluster = cluster_of_version
    archive = location(temp_dir / "archive")
    command = f"test -e {temp_dir}/open && test ! -e {archive}/%f && cp %p {archive}/%f"
    endpoint = cluster.endpoint(settings=QUIET_SETTINGS | {"archive_mode": "on", "archive_command": command})
    endpoint.sql("CREATE TABLE t (i int)")
    names = [finish_segment(endpoint)]
    endpoint.sql("INSERT INTO t SELECT generate_series(1, 500)")
    cluster.wait_for_ingest(endpoint.lsn())
    endpoint.stop("immediate")
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "gc")
    assert "archiver" in cluster.helium("timeline", "size")
    cluster.helium("tenant", "config", "--pitr-interval", "1h")

    (temp_dir / "open").touch()
    endpoint.start()
    endpoint.sql("INSERT INTO t VALUES (2)")
    names.append(endpoint.value("SELECT pg_walfile_name(pg_current_wal_lsn())"))
    endpoint.restart()  # a stop finishes the segment and archives all segments
    names.append(finish_segment(endpoint))
    wait_until(lambda: endpoint.value("SELECT last_archived_wal FROM pg_stat_archiver") == names[-1], 60, "the archiver")
    assert sorted(path.name for path in archive.iterdir()) == names
    for name in names:
        stored = cluster.repo / "object_store/wal" / cluster.tenant_id / cluster.main_id / name
        wait_until(stored.exists, 90, "the offload")
        is_equal = (archive / name).read_bytes() == decompress_segment(stored.read_bytes())
        assert is_equal, name


@pytest.mark.cold
@pytest.mark.parametrize("version", [pytest.param(17, marks=pytest.mark.long), 18, pytest.param(19, marks=pytest.mark.long)])
def test_wal_summaries_have_no_gap(cluster_of_version):
    endpoint = cluster_of_version.endpoint(settings=QUIET_SETTINGS | {"summarize_wal": "on"})
    first = endpoint.lsn()
    endpoint.sql("CREATE TABLE t (i int)")
    finish_segment(endpoint)
    endpoint.restart("immediate")
    endpoint.restart()
    last = endpoint.lsn()
    endpoint.sql("CHECKPOINT")
    covered = f"""SELECT range_agg(numrange(start_lsn - '0/0', end_lsn - '0/0')) @> numrange({parse_lsn(first)}, {parse_lsn(last)})
                  FROM pg_available_wal_summaries()"""
    wait_until(lambda: endpoint.value(covered), 90, "the summaries", interval=0.2)
    assert endpoint.value("""SELECT count(*) FROM pg_available_wal_summaries(), pg_wal_summary_contents(tli, start_lsn, end_lsn)
                             WHERE relfilenode = pg_relation_filenode('t') AND NOT is_limit_block""") > 0
    assert endpoint.value("""SELECT bool_and(modification > now() - interval '1 day')
                             FROM pg_ls_dir('pg_wal/summaries') name, pg_stat_file('pg_wal/summaries/' || name)""")
    assert "ERROR" not in (endpoint.dir / "postgres.log").read_text()
