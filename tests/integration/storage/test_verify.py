"""`helium verify` compares storage with PostgreSQL, using the WAL's check images and page by page.

Some tests plant damage that no checksum detects, so only the comparison can find it.
"""

import json
import re
import subprocess
import urllib.request

import psycopg
import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import HeliumError, parse_lsn
from harness.wal_corruption import change_record

pytestmark = pytest.mark.cold

CHECKED = {"wal_consistency_checking": "all", "autovacuum": "off"}


def verify(cluster, *arguments):
    """Runs `helium verify`. Returns the report and the exit status."""
    result = cluster.run("verify", *arguments, "--json", check=False)
    return json.loads(result.stdout), result.returncode


def load(endpoint):
    endpoint.sql("CREATE TABLE t (id int PRIMARY KEY, x text)")
    endpoint.sql("INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, 2000) i")
    endpoint.sql("DELETE FROM t WHERE id % 3 = 0")
    endpoint.sql("VACUUM t")
    endpoint.sql("CREATE INDEX ON t USING gin (to_tsvector('simple', x))")
    endpoint.sql("INSERT INTO t SELECT i, md5(i::text) FROM generate_series(2001, 2100) i")
    endpoint.sql("CREATE UNLOGGED TABLE u (id int PRIMARY KEY)")
    # A heap under another access method name, with hint bits that are not in WAL.
    endpoint.sql("CREATE ACCESS METHOD heap2 TYPE TABLE HANDLER heap_tableam_handler")
    endpoint.sql("CREATE TABLE v USING heap2 AS SELECT i FROM generate_series(1, 100) i")
    endpoint.sql("SELECT count(*) FROM v")


def relation(endpoint, name):
    """Returns the relation's identifier, such as 1663/5/16384."""
    return endpoint.value("SELECT '1663/' || (SELECT oid FROM pg_database WHERE datname = current_database()) || '/' || "
                          "pg_relation_filenode(%s)", name)


def metric(cluster, line):
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.pageserver_http}/metrics") as response:
        text = response.read().decode()
    return float(re.search(rf"^{re.escape(line)} (\S+)$", text, re.M).group(1))


@pytest.mark.long
def test_verify_detects_one_changed_byte_in_the_computes_file_or_in_an_image(make_cluster):
    cluster = make_cluster()
    endpoint = cluster.endpoint(settings=CHECKED)
    load(endpoint)
    report, status = verify(cluster, "main")
    assert status == 0 and report["differences"] == 0, report
    records, pages = report["storage"]["records"], report["storage"]["pages"]
    assert {"HEAP/INSERT", "HEAP/DELETE", "HEAP2/PRUNE", "HEAP2/VISIBLE", "BTREE/INSERT_LEAF", "GIN/INSERT_LISTPAGE"} <= {
        name for name, each in records["records"].items() if each["compared"]}, records
    assert records["compared"] > 4000 and records["records_read"] > 4000, records
    assert pages["by_fork"]["main"] > 900 and pages["by_fork"]["vm"] > 0 and pages["map_bits"] > 0, pages
    assert pages["by_fork"]["init"] == 1 and pages["slru"]["pg_xact"] == 1, pages
    compute = report["compute"]
    assert compute["blocks_by_fork"]["main"] > 50 and compute["slru_pages_compared"] > 0, compute
    assert metric(cluster, "pageserver_redo_checked_pages_total") == records["compared"]
    assert metric(cluster, "pageserver_redo_differences_total") == 0

    # Check the table output for a branch without an endpoint, where only some comparisons apply.
    cluster.branch("quiet")
    table = cluster.helium("verify", "quiet")
    assert "quiet: no differences" in table and "RECORD TYPE" in table and "pg_xact" in table, table
    assert "Pages of compute" not in table, table
    assert "no images to compare with" in table, table  # its own WAL is empty
    only, status = verify(cluster, "main", "--records", "--from", report["storage"]["to_lsn"])
    assert status == 0 and "pages" not in only["storage"] and "compute" not in only, only
    assert only["storage"]["records"]["records_read"] < 1000, only

    # Damage a byte of the compute's own file.
    t = relation(endpoint, "t")
    endpoint.sql("CHECKPOINT")
    block = endpoint.value("SELECT pg_read_binary_file(pg_relation_filepath('t'), 2 * 8192, 8192)")
    with open(endpoint.dir / "cache" / "blocks", "r+b") as pages_of_t:
        pages_of_t.seek(pages_of_t.read().index(block) + 8192 - 20)
        byte = pages_of_t.read(1)[0]
        pages_of_t.seek(-1, 1)
        pages_of_t.write(bytes([byte ^ 1]))
    report, status = verify(cluster, "main", "--pages")
    assert status == 1 and report["storage"]["differences"] == 0, report
    assert [each["what"] for each in report["compute"]["first_differences"]] == [f"{t} (postgres.t) block 2"], report
    error = cluster.run("verify", "main", "--pages", check=False)
    assert error.returncode == 1 and "verification of 'main' found 1 differences" in error.stderr, error.stderr
    assert f"DIFFERS {t} (postgres.t) block 2, page: first difference at byte 8172" in error.stdout, error.stdout
    endpoint.stop()

    # Damage a byte of an image in WAL, so that the image differs from the result of redo.
    cluster.expect_log("redo differs from PostgreSQL")
    endpoint.start()
    before = endpoint.lsn()
    endpoint.sql("CREATE TABLE planted (x text)")
    endpoint.sql("INSERT INTO planted VALUES ('PLANTED')")
    planted = relation(endpoint, "planted")
    cluster.wait_for_ingest(endpoint.lsn())

    def corrupt_image(record):
        at = record.index(b"PLANTED")
        assert record.find(b"PLANTED", at + 1) > at  # the image comes before the data
        record[at] ^= 1
    change_record(cluster, before, b"PLANTED", corrupt_image)
    report, status = verify(cluster, "main", "--records")
    assert status == 1 and report["differences"] == 1, report
    (difference,) = report["storage"]["first_differences"]
    assert difference["what"] == f"{planted} blk 0" and difference["record"] == "HEAP/INSERT+INIT", difference
    assert re.match(r"byte \d+: image 51, redo 50", difference["detail"]), difference
    assert metric(cluster, "pageserver_redo_differences_total") == 1


def test_an_inapplicable_record_affects_only_its_page_and_is_counted(cluster):
    cluster.expect_log("could not fetch a block.*invalid offset number 300 on a page with")
    endpoint = cluster.endpoint(settings={"autovacuum": "off"})
    endpoint.sql("CREATE TABLE good (x text)")
    endpoint.sql("CREATE TABLE bad (x text)")
    endpoint.sql("INSERT INTO good VALUES ('good')")
    endpoint.sql("INSERT INTO bad SELECT repeat('x', 1000) FROM generate_series(1, 8)")  # two pages
    endpoint.sql("CHECKPOINT")
    bad = relation(endpoint, "bad")
    cluster.wait_for_ingest(endpoint.lsn())
    cluster.helium("pageserver", "stop")
    before = endpoint.lsn()
    endpoint.sql("INSERT INTO bad VALUES ('PLANTED')")

    def set_invalid_offset(record):  # main data comes last: xl_heap_insert, offset number and flags
        record[-3:-1] = (300).to_bytes(2, "little")
    end = change_record(cluster, before, b"PLANTED", set_invalid_offset)
    cluster.start_daemon("pageserver")
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    cluster.wait_for_ingest(endpoint.lsn())
    assert metric(cluster, 'pageserver_get_pages_refused_total{reason="redo"}') == 0

    assert endpoint.value("SELECT x FROM good") == "good"
    with pytest.raises(psycopg.Error):
        endpoint.sql("SELECT count(*) FROM bad")
    assert endpoint.value("SELECT count(*) FROM bad WHERE ctid = '(0,1)'") == 1  # the other page
    assert metric(cluster, 'pageserver_get_pages_refused_total{reason="redo"}') >= 1
    assert metric(cluster, 'pageserver_get_pages_refused_total{reason="other"}') == 0

    with pytest.raises(HeliumError) as failure:
        cluster.helium("verify", "main", "--pages")
    lsn = f"{end >> 32:X}/{end & 0xFFFFFFFF:X}"
    found = [line for line in failure.value.stdout.splitlines() if line.startswith("DIFFERS")]
    assert any(f"{bad} blk 1" in line and "HEAP/INSERT" in line and lsn in line and "300" in line for line in found), found
    assert all(f"{bad} blk 1" in line or f"{bad} (" in line for line in found), found


@pytest.mark.long
def test_a_database_copied_from_a_users_template_is_no_difference(cluster):
    """CREATE DATABASE logs maps and BRIN revmaps without their content, also for the template's user tables."""
    endpoint = cluster.endpoint(settings=CHECKED)
    endpoint.sql("CREATE DATABASE template")
    with endpoint.connect("template") as connection:
        connection.execute("CREATE TABLE t AS SELECT i FROM generate_series(1, 5000) i")
        connection.execute("CREATE INDEX ON t USING brin (i) WITH (pages_per_range = 4)")
        connection.execute("VACUUM t")
    endpoint.sql("CREATE DATABASE copy TEMPLATE template STRATEGY wal_log")
    with endpoint.connect("copy") as connection:
        connection.execute("INSERT INTO t SELECT i FROM generate_series(5001, 6000) i")
        connection.execute("SELECT brin_summarize_new_values('t_i_idx')")
        connection.execute("DELETE FROM t WHERE i % 1000 = 7")
        connection.execute("CREATE TABLE own AS SELECT i FROM generate_series(1, 100) i")
        connection.execute("VACUUM t, own")
    report, status = verify(cluster, "main")
    assert status == 0 and report["differences"] == 0, report
    assert report["storage"]["records"]["records"]["BRIN/INSERT"]["compared"] > 0, report
    assert report["compute"]["copied_maps"] > 0, report


def test_what_was_acknowledged_is_verified_though_the_pageserver_lags(cluster):
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    endpoint = cluster.endpoint(settings=CHECKED)
    commit = "SELECT pg_logical_emit_message(true, 'test', '')::text"
    with endpoint.connect() as connection:
        connection.execute(commit)  # reads the pages that it needs
        cluster.helium("pageserver", "stop")
        end = parse_lsn(connection.execute(commit).fetchone()[0])
    endpoint.stop("immediate")
    cluster.helium("storage_broker", "stop")
    cluster.start_daemon("pageserver")  # without the broker it finds no safekeeper
    assert parse_lsn(cluster.timeline()["last_record_lsn"]) < end
    with subprocess.Popen([cluster.bin / "helium", "verify", "main", "--records", "--json"], cwd=cluster.dir, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as waiting:
        progress = waiting.stderr.readline()
        cluster.start_daemon("storage_broker")
        report = json.loads(waiting.communicate()[0])
    assert parse_lsn(report["storage"]["to_lsn"]) >= end and "WAL up to" in progress, report

    for name in ("sk1", "sk2"):
        cluster.kill(name)
    result = cluster.run("verify", "main", "--pages")
    assert "no differences" in result.stdout and "later commits may be left out" in result.stderr


@pytest.mark.long
def test_the_reports_of_all_shards_add_up_to_that_of_one(make_cluster):
    cluster = make_cluster(init_options=["--check-redo", "--initial-shards", "1", "--stripe-blocks", "2"])
    endpoint = cluster.endpoint(settings=CHECKED)
    load(endpoint)
    before, status = verify(cluster, "main")
    assert status == 0 and before["storage"]["pages"]["map_bits"] > 100, before
    cluster.helium("project", "split", cluster.tenant_id, "--shards", "4")
    after, status = verify(cluster, "main", "--to", before["storage"]["to_lsn"])
    assert status == 0, after
    for part in ("records", "pages"):
        assert after["storage"][part] == before["storage"][part]

    def checked_inserts():
        cluster.wait_for_ingest(endpoint.lsn())
        records = cluster.pageserver("GET", cluster.timeline_path() + "/oracle")["records"]
        return sum(each["compared"] for name, each in records.items() if name.startswith("HEAP/INSERT"))

    earlier = checked_inserts()
    endpoint.sql("INSERT INTO v SELECT generate_series(1, 2000)")
    assert checked_inserts() == earlier + 2000
