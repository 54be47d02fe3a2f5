"""Tests every supported major version of PostgreSQL through the whole stack.

The servers are Debian's 15 and those that scripts/pg_versions installs. Not all of them have client tools, so the tests
use Debian's tools for all versions. ./check --long runs the load whose figures are in docs/operations/postgresql-versions.md (-s prints
them).
"""

import json
import os
import re
import subprocess

import pytest

from harness.cluster import BIN, PG_DISTRIB_DIR, http
from harness.stock_server import each_version_with_default

SUPPORTED = (14, 15, 16, 17, 18, 19)
INSTALLED = [version for version in SUPPORTED if os.access(PG_DISTRIB_DIR / f"v{version}" / "bin" / "postgres", os.X_OK)]
SUBTRANSACTIONS = 70  # more than a backend's cache of 64
ABORTED_AT = "0/600"  # the origin progress that the abort of a prepared transaction carries

each_version = pytest.mark.parametrize("version", INSTALLED)


@pytest.fixture
def make_cluster_with(make_cluster):
    """A factory for clusters whose tenant has the given version."""
    def make(version, *tenant_options, init_options=(), **options):
        return make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR), *init_options],
                            tenant_options=["--pg-version", str(version), *tenant_options], **options)
    return make


def test_all_versions_are_installed():
    if "HELIUM_PG_DISTRIB_DIR" in os.environ:
        pytest.skip("versions were chosen by HELIUM_PG_DISTRIB_DIR")
    assert INSTALLED == list(SUPPORTED), f"in {PG_DISTRIB_DIR}; scripts/pg_versions installs them"


def write_in_every_way(endpoint):
    """Also leaves state that a restart must restore: a prepared transaction, and rows with several lockers."""
    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY, tags int[], p point, s text)")
    for access_method in ("hash (id)", "gin (tags)", "gist (p)", "spgist (p)", "brin (id)", "btree (s)"):
        endpoint.sql(f"CREATE INDEX ON t USING {access_method}")
    endpoint.sql("INSERT INTO t SELECT i, ARRAY[i % 50, 100 + i % 7], point(i % 100, i / 100), repeat('word' || i % 9, i % 40)"
                 " FROM generate_series(1, 1500) i")
    endpoint.sql("UPDATE t SET s = 'changed' WHERE id % 10 = 0")
    endpoint.sql("DELETE FROM t WHERE id > 1000")
    endpoint.sql("VACUUM (FREEZE) t")
    endpoint.sql("INSERT INTO t SELECT i, ARRAY[i], point(i, i), '' FROM generate_series(1001, 1200) i")
    endpoint.sql("CREATE TABLE big AS SELECT i AS id, string_agg(md5((i * 100 + j)::text), '') AS body"
                 " FROM generate_series(1, 30) i, generate_series(1, 200) j GROUP BY i")
    endpoint.sql("CREATE SEQUENCE s")
    endpoint.sql("SELECT nextval('s') FROM generate_series(1, 100)")
    endpoint.sql("CREATE TABLE subs (x int)")
    with endpoint.connect(autocommit=False) as connection:
        for n in range(SUBTRANSACTIONS):
            connection.execute(f"SAVEPOINT s{n}")
            connection.execute("INSERT INTO subs VALUES (%s)", [n])
            connection.execute(f"ROLLBACK TO s{n}" if n % 2 else f"RELEASE s{n}")
    with endpoint.connect(autocommit=False) as connection:
        connection.execute("SAVEPOINT inner_one")
        connection.execute("INSERT INTO subs VALUES (1000)")
        connection.execute("PREPARE TRANSACTION 'waits'")
    with endpoint.connect(autocommit=True) as connection:
        connection.execute("SELECT pg_replication_origin_create('far')")
        connection.execute("SELECT pg_replication_origin_session_setup('far')")
        for lsn, command in (("0/500", "PREPARE TRANSACTION 'from_far'"), (ABORTED_AT, "ROLLBACK PREPARED 'from_far'")):
            connection.execute("BEGIN")
            connection.execute("INSERT INTO subs VALUES (2000)")
            connection.execute("SELECT pg_replication_origin_xact_setup(%s, now())", [lsn])
            if command.startswith("ROLLBACK"):
                connection.execute("ROLLBACK")
            connection.execute(command)
    endpoint.sql("CREATE TABLE locked (id int PRIMARY KEY, x int)")
    endpoint.sql("INSERT INTO locked SELECT i, 0 FROM generate_series(1, 100) i")
    one, two = endpoint.connect(autocommit=False), endpoint.connect(autocommit=False)
    one.execute("SELECT * FROM locked FOR KEY SHARE")
    two.execute("SELECT * FROM locked FOR KEY SHARE")
    two.execute("UPDATE locked SET x = 1 WHERE id <= 50")
    two.commit()
    return one, two  # these stay open until the server exits


def durable_state(endpoint):
    return {query: endpoint.sql(query) for query in (
        "SELECT count(*), md5(string_agg(t::text, '|' ORDER BY id)) FROM t",
        "SELECT md5(string_agg(body, '' ORDER BY id)) FROM big",
        "SELECT count(*), sum(x) FROM subs",
        "SELECT sum(x) FROM locked",
        "SELECT sum(hashtext(abalance::text)) FROM pgbench_accounts",
        "SELECT gid FROM pg_prepared_xacts",
        "SELECT count(*), md5(string_agg(relname, ',' ORDER BY relname)) FROM pg_class",
    )}


def verify_pages(endpoint, at_least=1000):
    report = http("POST", endpoint.http_port, "/v1/verify", {}, timeout=300)
    assert report["differences"] == 0, report
    assert report["blocks_compared"] > at_least, report
    return report


def oracle(cluster, timeline_id=None):
    report = cluster.pageserver("GET", cluster.timeline_path(timeline_id) + "/oracle")
    different = {name: each for name, each in report["records"].items() if each["differences"]}
    assert not different, f"redo differs from PostgreSQL: {different}"
    return report


@each_version_with_default(19)
def test_cluster_lifecycle(make_cluster_with, version):
    """Runs a load with every kind of record under the oracle, branches, kills the compute, and restarts it cold."""
    cluster = make_cluster_with(version, init_options=["--check-redo"])
    assert cluster.timeline()["pg_version"] == version
    settings = {"wal_consistency_checking": "all", "max_prepared_transactions": "10", "autovacuum_naptime": "1s"}
    endpoint = cluster.endpoint(settings=settings)
    assert endpoint.value("SHOW server_version_num")[:2] == str(version)
    assert endpoint.tool("psql", "-XAtc", "SELECT 40 + 2").stdout == "42\n"

    endpoint.pgbench_init(1)
    transactions = endpoint.pgbench(1, 4, "-R", "100")
    assert endpoint.check_pgbench_sums() == transactions
    sessions = write_in_every_way(endpoint)
    endpoint.sql("CHECKPOINT")
    verified = verify_pages(endpoint)
    before = durable_state(endpoint)

    branch_id, _ = cluster.branch("side")
    assert cluster.timeline(branch_id)["pg_version"] == version

    endpoint.stop("immediate")
    for session in sessions:
        session.close()
    endpoint.wipe()
    endpoint.start()
    assert durable_state(endpoint) == before
    assert endpoint.sql("SELECT external_id, remote_lsn = %s FROM pg_replication_origin_status", ABORTED_AT) == [("far", True)]
    endpoint.sql("COMMIT PREPARED 'waits'")
    assert endpoint.value("SELECT count(*) FROM subs WHERE x = 1000") == 1
    endpoint.sql("UPDATE locked SET x = x + 1")
    assert endpoint.value("SELECT sum(x) FROM locked") == 150
    assert endpoint.value("SELECT nextval('s')") > 100
    transactions += endpoint.pgbench(1, 4, "-R", "100")
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.amcheck()
    verify_pages(endpoint)
    cluster.wait_for_ingest(endpoint.lsn(), timeout=120)
    report = oracle(cluster)
    seen = {name.split("/")[0] for name, each in report["records"].items() if each["compared"]}
    assert {"HEAP", "HEAP2", "BTREE", "HASH", "GIN", "GIST", "SPGIST", "BRIN", "SEQ"} <= seen, seen

    branch = cluster.endpoint("side", settings=settings)
    assert branch.value("SHOW server_version_num")[:2] == str(version)
    assert durable_state(branch) == before
    branch.sql("ROLLBACK PREPARED 'waits'")
    assert branch.value("SELECT count(*) FROM subs WHERE x = 1000") == 0
    branch.sql("UPDATE t SET s = 'on the branch'")
    branch.sql("VACUUM t")
    cluster.wait_for_ingest(branch.lsn(), branch_id, timeout=120)
    oracle(cluster, branch_id)
    assert endpoint.value("SELECT count(*) FROM t WHERE s = 'on the branch'") == 0
    print(f"\n{endpoint.value('SHOW server_version')}: the oracle compared {report['compared']} pages after records of"
          f" {sum(1 for each in report['records'].values() if each['compared'])} types; {verified['blocks_compared']} blocks verified")
    cluster.stop()


@pytest.mark.long
@each_version
def test_load(make_cluster_with, version):
    cluster = make_cluster_with(version)
    endpoint = cluster.endpoint(settings={"shared_buffers": "64MB"})
    endpoint.pgbench_init(10)
    transactions = endpoint.pgbench(30, 8)
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.sql("CHECKPOINT")
    verified = verify_pages(endpoint)
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    assert endpoint.check_pgbench_sums() == transactions
    endpoint.amcheck()
    print(f"\n{endpoint.value('SHOW server_version')}: {transactions} transactions, {verified['blocks_compared']} blocks verified")


@pytest.mark.parametrize("version, options, expected", [
    pytest.param(15, ["--data-checksums"], "on", marks=pytest.mark.long),
    pytest.param(18, [], "on"),
    pytest.param(18, ["--no-data-checksums"], "off", marks=pytest.mark.long),
    pytest.param(19, [], "on", marks=pytest.mark.long),
    pytest.param(19, ["--no-data-checksums"], "off", marks=pytest.mark.long),
])
@pytest.mark.long
def test_pages_have_right_checksums(make_cluster_with, version, options, expected):
    if version not in INSTALLED:
        pytest.skip(f"PostgreSQL {version} is not installed")
    cluster = make_cluster_with(version, *options)
    assert cluster.timeline()["data_checksums"] == (expected == "on")
    endpoint = cluster.endpoint(settings={"shared_buffers": "1MB"})
    assert endpoint.value("SHOW data_checksums") == expected
    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY, x text)")
    endpoint.sql("INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 15000) i")
    endpoint.sql("VACUUM t")
    endpoint.sql("UPDATE t SET x = '' WHERE id % 3 = 0")
    endpoint.sql("CREATE EXTENSION pageinspect")

    # The next compute reads pages that redo produced. Both PostgreSQL and the test check them.
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    stored, right, none = endpoint.sql(
        "SELECT count(*), count(*) FILTER (WHERE checksum = page_checksum(page, n)), count(*) FILTER (WHERE checksum = 0)"
        " FROM (SELECT n, page, (page_header(page)).checksum FROM (SELECT n::int, get_raw_page('t', n::int) AS page"
        " FROM generate_series(0, pg_relation_size('t') / 8192 - 1) n) pages) headers")[0]
    assert stored > 100
    assert (right, none) == ((stored, 0) if expected == "on" else (0, stored))
    assert endpoint.value("SELECT count(*) FROM t") == 15000
    if expected == "on":
        assert endpoint.value("SELECT coalesce(sum(checksum_failures), 0) FROM pg_stat_database") == 0
    endpoint.amcheck()
    verify_pages(endpoint)


def test_versions_live_side_by_side(make_cluster_with):
    """One cluster has tenants of several versions. Lists show the version, and branches inherit it."""
    if len(INSTALLED) < 2:
        pytest.skip("only one version is installed")
    oldest, newest = INSTALLED[0], INSTALLED[-1]
    cluster = make_cluster_with(oldest)
    cluster.helium("timeline", "create", "--branch-name", "new", "--pg-version", str(newest))
    cluster.branch("copy", "new")
    old, new, copy = cluster.endpoint("main"), cluster.endpoint("new"), cluster.endpoint("copy")
    for endpoint, version in ((old, oldest), (new, newest), (copy, newest)):
        assert endpoint.value("SHOW server_version_num")[:2] == str(version)
    assert f"{oldest}, {newest}" in cluster.helium("tenant", "list")
    assert [timeline["pg_version"] for timeline in json_of(cluster, "timeline", "list")] == [oldest, newest, newest]
    assert {each["name"]: each["pg_version"] for each in json_of(cluster, "endpoint", "list")} == {
        "main": oldest, "new": newest, "copy": newest}
    assert f"uses PostgreSQL {newest}, not {oldest}" in cluster.expect_error(
        "endpoint", "create", "other", "--branch-name", "copy", "--pg-version", str(oldest))


def json_of(cluster, *command):
    return json.loads(cluster.helium(*command, "--json"))


# The libc functions that access files by path or descriptor, with their 64-bit variants and their older names.
FILE_CALLS = re.compile(
    r"(__)?([lf]?x?stat(at|x)?(64)?|open(at|at2)?(64)?(_2)?|creat(64)?|p?readv?(64)?(v2|v64v2)?(_chk)?|p?writev?(64)?(v2|v64v2)?"
    r"|f?truncate(64)?|fallocate(64)?|posix_f\w+|fdatasync|fsync|syncfs|sync|sync_file_range|copy_file_range|sendfile(64)?"
    r"|splice|tee|vmsplice|mmap(64)?|mremap|unlink(at)?|rename(at|at2)?|link(at)?|symlink(at)?|mkdir(at)?|rmdir|remove"
    r"|opendir|fdopendir|readdir(64)?(_r)?|closedir|rewinddir|seekdir|telldir|scandir(at)?(64)?|n?ftw(64)?|fts_\w+|glob(64)?"
    r"|f?access(at)?|eaccess|euidaccess|f?chmod(at)?|f?chown(at)?|lchown|utimes?|futimens|utimensat|dup[23]?|fcntl(64)?"
    r"|v?fork|clone3?|close|close_range|fopen(64)?|freopen(64)?|fdopen|io_uring_\w+|lio_listio(64)?|aio_\w+|process_vm_\w+"
    r"|_?exit|_Exit|prctl|syscall|readlink(at)?|posix_spawnp?|popen|mkstemps?(64)?|mkdtemp)")
# Functions that need no interception, because they affect neither blocks nor the names of block files.
HARMLESS = {
    "__fxstat", "fstat",                # on an open file; the cache file has the right size
    "freopen", "fdopen", "popen",       # the log; descriptors; another program, which gets no LD_PRELOAD
    "readlink", "chown", "utime",       # links and lock files
    "exit",                             # runs the library's destructor
    "syscall",                          # calls without a libc wrapper; io_uring is checked below
}


@each_version
def test_every_file_call_of_the_server_is_intercepted(version):
    """A libc function that a new version starts to use would bypass the file layer."""
    def symbols(path, which):
        listing = subprocess.run(["nm", "-D", which, str(path)], capture_output=True, text=True, check=True).stdout
        return {line.split()[-1].split("@")[0] for line in listing.splitlines() if line.split()}
    library = next(path for path in (BIN.parent / "lib" / "libhelium_vfs.so", BIN / "libhelium_vfs.so") if path.exists())
    hooked = symbols(library, "--defined-only")
    imported = symbols(PG_DISTRIB_DIR / f"v{version}" / "bin" / "postgres", "--undefined-only")
    touching = {name for name in imported if FILE_CALLS.fullmatch(name)}
    assert {"open", "close", "pread", "pwrite", "ftruncate", "fdatasync", "unlink", "opendir"} <= touching
    # only for an io_method that the settings reject
    io_uring = {name for name in imported if name.startswith("io_uring")}
    assert touching - hooked - HARMLESS - io_uring == set()
    assert version >= 18 or not io_uring
