"""Debian's extensions for PostgreSQL 15 survive the loss of their compute.

Goal: an extension keeps its data and keeps working after a kill that leaves no local files.

Method: each test uses an extension, destroys the compute, and uses the extension again. Index scans must agree with
sequential scans. Finally storage is compared with the compute page by page. The tests install the packages, and build
pgvector into a copy of the installation.
"""

import json
import subprocess
import sys

import pytest

from harness import failpoints
from harness.cluster import BIN, PG_BIN, PG_VERSION, ROOT, wait_until
from harness.debian_machine import one_worker_at_a_time
from test_cache import BUDGET, largest_size

sys.path.append(str(ROOT / "tests" / "suites"))
from suites import copy_with_pgvector  # noqa: E402

pytestmark = [pytest.mark.cold, pytest.mark.long]
PGVECTOR = BIN.parent / "pgvector"


@pytest.fixture(scope="module", autouse=True)
def packages():
    subprocess.run([ROOT / "scripts" / "deps", "extensions"], check=True)
    with one_worker_at_a_time():
        subprocess.run([ROOT / "scripts" / "pgvector_source", PGVECTOR], check=True)


@pytest.fixture
def start(make_cluster):
    """start(extension, settings) returns an endpoint with the extension installed."""
    clusters = []

    def start_with(extension, settings=None, **options):
        cluster = make_cluster(**options)
        clusters.append(cluster)
        endpoint = cluster.endpoint(settings={"shared_buffers": "4MB", "autovacuum": "off"} | (settings or {}))
        if extension:
            endpoint.sql(f"CREATE EXTENSION {extension}")
        return endpoint

    yield start_with
    for cluster in clusters:
        cluster.helium("verify", "main", "--pages")


def by_index(endpoint, query):
    with endpoint.connect() as connection:
        connection.execute("SET enable_seqscan = off; SET jit = off")
        assert "the_index" in str(connection.execute(f"EXPLAIN {query}").fetchall())
        return connection.execute(query).fetchall()


def by_scan(endpoint, query):
    with endpoint.connect() as connection:
        connection.execute("SET enable_indexscan = off; SET enable_bitmapscan = off")
        return connection.execute(query).fetchall()


def exercise_index(endpoint, column, value, method, query, share_found=1.0):
    """Builds an index. Then, twice, changes and vacuums the table and destroys the compute."""
    add = f"INSERT INTO t (x) SELECT {value} FROM generate_series(1, 4000) i"
    endpoint.sql(f"CREATE TABLE t (id serial, x {column}); {add}; CREATE INDEX the_index ON t USING {method}")
    for remainder in range(2):
        endpoint.sql(f"DELETE FROM t WHERE mod(id, 3) = {remainder}")
        endpoint.sql("VACUUM t")
        endpoint.sql(add)
        before = by_index(endpoint, query)
        endpoint.replace_machine()
        assert by_index(endpoint, query) == before
        expected = by_scan(endpoint, query)
        assert len(before) == len(expected) > 0 and len(set(before) & set(expected)) >= share_found * len(expected)
    endpoint.sql(add)


@pytest.mark.parametrize("method", ["gist", "spgist", "brin"])
def test_postgis(start, method):
    endpoint = start("postgis")
    exercise_index(endpoint, "geometry", "ST_Point(random() * 50, random() * 50, 4326)", f"{method} (x)",
                   "SELECT id, ST_AsText(ST_Transform(x, 3857)) FROM t WHERE x && ST_MakeEnvelope(5, 5, 20, 20, 4326) ORDER BY id")


@pytest.fixture
def with_pgvector(temp_dir):
    """Returns the `helium init` options for an installation with pgvector."""
    programs = copy_with_pgvector(PG_BIN, PGVECTOR, [f"-I/usr/include/postgresql/{PG_VERSION}/server"], temp_dir / "installation")
    (temp_dir / f"v{PG_VERSION}").symlink_to(programs.parent)
    return ["--pg-distrib-dir", str(temp_dir)]


@pytest.mark.parametrize("method", ["hnsw", "ivfflat"])
def test_pgvector(start, with_pgvector, method):
    endpoint = start("vector", {"ivfflat.probes": "20", "maintenance_work_mem": "2MB"}, init_options=with_pgvector)
    exercise_index(endpoint, "vector(3)", "ARRAY[random(), random(), random()]", f"{method} (x vector_l2_ops)",
                   "SELECT id FROM t ORDER BY x <-> '[0.5,0.5,0.5]' LIMIT 20", share_found=0.8)


@pytest.mark.parametrize("method", ["hnsw", "ivfflat"])
def test_a_pgvector_build_of_three_times_the_cache(start, with_pgvector, monkeypatch, method):
    failpoints.patch(monkeypatch, cache_waits_for_storage=True)
    endpoint = start("vector", {"shared_buffers": "1MB"}, init_options=with_pgvector)
    endpoint.cluster.expect_log("beyond its budget")
    endpoint.cluster.helium("endpoint", "set", "main", "--cache-size", "4MB")
    endpoint.restart()
    vector = "(ARRAY[{0} % 40, {0} / 40] || array_fill(1, ARRAY[1098]))::vector(1100)"  # one page per vector
    endpoint.sql(f"CREATE TABLE t AS SELECT id, {vector.format('id')} x FROM generate_series(1, 1700) id")
    endpoint.sql(f"CREATE INDEX the_index ON t USING {method} (x vector_l2_ops)" + (" WITH (lists = 2)" if method == "ivfflat" else ""))
    assert endpoint.value("SELECT pg_relation_size('the_index')") >= 3 * BUDGET
    assert largest_size(endpoint) <= 1.5 * BUDGET
    endpoint.replace_machine()
    nearest = f"SELECT (SELECT id FROM t ORDER BY x <-> {vector.format('n')} LIMIT 1) FROM generate_series(1, 1700, 50) n"
    assert by_index(endpoint, nearest) == [(n,) for n in range(1, 1700, 50)]


def test_rum(start):
    exercise_index(start("rum"), "tsvector", "to_tsvector('simple', concat('all a', mod(i, 7), ' b', mod(i, 50), ' ', md5(random()::text)))",
                   "rum (x rum_tsvector_ops)", "SELECT id FROM t WHERE x @@ 'all & a3 <-> b10' ORDER BY id")


def test_pg_cron(start):
    endpoint = start("pg_cron", {"shared_preload_libraries": "pg_cron"})
    endpoint.sql("CREATE TABLE t (life timestamptz);"
                 "SELECT cron.schedule('job', '* * * * *', 'INSERT INTO t SELECT pg_postmaster_start_time()')")
    count_runs = "SELECT count(DISTINCT life) FROM t"
    wait_until(lambda: endpoint.value(count_runs) == 1, 180, "the job", interval=1)
    endpoint.replace_machine()
    wait_until(lambda: endpoint.value(count_runs) == 2, 180, "the job on the new compute", interval=1)
    endpoint.cluster.branch("cron", endpoint.branch)
    branch = endpoint.cluster.endpoint("cron", settings={"shared_preload_libraries": "pg_cron"})
    wait_until(lambda: branch.value(count_runs) == 3, 180, "the job on a branch, not on its parent", interval=1)
    branch.stop(destroy=True)
    endpoint.sql("SELECT cron.unschedule('job')")


def test_pg_partman(start):
    endpoint = start("pg_partman", {"shared_preload_libraries": "pg_partman_bgw", "pg_partman_bgw.dbname": "postgres",
                                    "pg_partman_bgw.role": "cloud_admin", "pg_partman_bgw.interval": "3"})
    endpoint.sql("CREATE TABLE t (id int NOT NULL) PARTITION BY RANGE (id); SELECT create_parent('public.t', 'id', 'native', '100')")
    for last in (400, 800):
        endpoint.sql(f"INSERT INTO t SELECT generate_series({last - 399}, {last})")
        wait_until(lambda: endpoint.value(f"SELECT to_regclass('t_p{last + 400}')"), 120, "the worker's partitions", interval=0.5)
        endpoint.replace_machine()
    assert endpoint.sql("SELECT count(*), count(DISTINCT tableoid) FROM t") == [(800, 9)]


def test_pg_repack(start):
    endpoint = start("pg_repack")
    endpoint.pgbench_init()
    file = "SELECT pg_relation_filenode('pgbench_accounts')"
    for _ in range(2):
        before = endpoint.value(file)
        load = endpoint.start_pgbench(600, 2, "-R", "50")
        endpoint.tool("pg_repack", "-t", "pgbench_accounts")
        load.stop()
        endpoint.replace_machine()
        assert endpoint.value(file) != before
        endpoint.check_pgbench_sums()
    endpoint.amcheck()


def test_hypopg(start):
    endpoint = start("hypopg")
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 20000) AS id; ANALYZE t")

    def plan():
        with endpoint.connect() as connection:
            connection.execute("SELECT hypopg_create_index('CREATE INDEX ON t (id)')")
            return connection.execute("EXPLAIN SELECT * FROM t WHERE id = 7").fetchone()[0]

    before = plan()
    endpoint.replace_machine()
    assert plan() == before and "btree_t_id" in before


def test_pgaudit(start):
    endpoint = start("pgaudit", {"shared_preload_libraries": "pgaudit", "pgaudit.role": "auditor", "pgaudit.log": "ddl"})
    endpoint.sql("CREATE ROLE auditor; CREATE TABLE secret (x int); GRANT SELECT ON secret TO auditor")
    endpoint.replace_machine()
    endpoint.sql("SELECT x FROM secret; DROP TABLE secret")
    log = (endpoint.dir / "postgres.log").read_text()
    assert "READ,SELECT,TABLE,public.secret" in log and "DDL,DROP TABLE,TABLE,public.secret" in log


def test_wal2json(start):
    endpoint = start(None, {"wal_level": "logical"})
    # later minor versions have an allowlist
    if endpoint.value("SELECT current_setting('output_plugin_libraries', true)"):
        endpoint.settings["output_plugin_libraries"] = "wal2json"
        endpoint.replace_machine()
    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY)")
    endpoint.sql("SELECT pg_create_logical_replication_slot('s', 'wal2json')")
    endpoint.sql("INSERT INTO t VALUES (1); SELECT pg_switch_wal()")
    endpoint.restart()  # a restart adds Helium's own messages to the WAL
    endpoint.sql("UPDATE t SET id = 2")
    endpoint.replace_machine()
    endpoint.sql("DELETE FROM t")
    rows = endpoint.sql("SELECT data FROM pg_logical_slot_get_changes('s', NULL, NULL)")
    changes = [(change["kind"], change.get("columnvalues")) for (data,) in rows for change in json.loads(data)["change"]]
    assert changes == [("insert", [1]), ("update", [2]), ("delete", None)]


def test_plpython3(start):
    """Python runs a child process and then reads a table's file directly."""
    endpoint = start("plpython3u")
    endpoint.sql("""CREATE TABLE t AS SELECT 'needle' AS x FROM generate_series(1, 5000);
        CREATE FUNCTION needles() RETURNS int[] LANGUAGE plpython3u AS $$
            import subprocess
            word = subprocess.check_output(['/bin/echo', '-n', 'needle'])
            with open(plpy.execute("SELECT pg_relation_filepath('t') AS path")[0]['path'], 'rb') as file:
                return [file.read().count(word), len(plpy.execute('SELECT x FROM t'))]
        $$""")
    endpoint.replace_machine()
    assert endpoint.value("SELECT needles()") == [5000, 5000]


def test_pgtap(start):
    endpoint = start("pgtap")
    endpoint.sql("""CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE SCHEMA checks;
        CREATE FUNCTION checks.test_t() RETURNS SETOF text LANGUAGE sql AS $$
            VALUES (has_pk('t')), (results_eq('TABLE t', ARRAY[1])), (throws_ok('INSERT INTO t VALUES (1)', '23505'))
        $$""")
    endpoint.replace_machine()
    assert ("ok 1 - checks.test_t",) in endpoint.sql("SELECT runtests('checks'::name)")


def test_pg_stat_statements(start):
    """test_saved_state.py covers the counts since the last stop."""
    endpoint = start("pg_stat_statements", {"shared_preload_libraries": "pg_stat_statements"})
    endpoint.sql("SELECT 1 AS counted, 2")
    endpoint.restart()
    endpoint.replace_machine()
    endpoint.sql("SELECT 3 AS counted, 4")
    assert endpoint.value("SELECT calls FROM pg_stat_statements WHERE query = 'SELECT $1 AS counted, $2'") == 2
