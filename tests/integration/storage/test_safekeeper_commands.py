"""Tests `helium admin safekeeper list|status|dump|verify`, and the same information over HTTP and in metrics."""

import json
import os
import re
import shutil
import socket
import subprocess
import urllib.request

import pytest

from harness.cluster import PG_BIN, http, parse_lsn, wait_until
from harness.storage_clients import WalServiceClient

SEGMENT_SIZE = 16 << 20
TCP_REPAIR = 19  # Source: linux/tcp.h. A socket with this option closes without telling its peer.


def wal_dir(cluster, number=1):
    return cluster.repo / "safekeepers" / f"sk{number}" / cluster.tenant_id / cluster.main_id


def load(cluster, rows=20000):
    endpoint = cluster.endpoint("main")
    endpoint.sql("CREATE TABLE IF NOT EXISTS t (x text)")
    endpoint.sql(f"INSERT INTO t SELECT md5(i::text) FROM generate_series(1, {rows}) i")
    return endpoint


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_the_connection_of_a_vanished_client_ends(cluster):
    load(cluster, rows=1)
    client = WalServiceClient(cluster, cluster.token())
    ports = f"sport = {cluster.safekeeper_port} and dport = {client.socket.getsockname()[1]}"

    def is_open():
        return subprocess.check_output(["ss", "--tcp", "--no-header", ports])

    assert is_open()
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)  # A retransmission would reveal the loss.
    client.socket.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    client.input.close()
    client.socket.close()
    wait_until(lambda: not is_open(), 60, "the safekeeper to close the connection", 1)


def test_list_and_status(cluster):
    endpoint = load(cluster)
    lsn = endpoint.lsn()
    listed = json.loads(cluster.helium("safekeeper", "list", "--json"))
    assert [(each["id"], each["status"], len(each["timelines"])) for each in listed] == [(n, "running", 1) for n in (1, 2, 3)]
    assert listed[1]["pid"] == cluster.pid("sk2")
    table = cluster.helium("safekeeper", "list").splitlines()
    assert table[0].split() == ["ID", "ROLE", "ADDRESS", "HTTP", "PID", "TIMELINES", "STATUS"] and len(table) == 4

    def positions_reported():
        (timeline,) = json.loads(cluster.helium("safekeeper", "status", "2", "--json"))["timelines"]
        peers = {peer["id"]: peer for peer in timeline["peers"]}
        return (parse_lsn(timeline["flush_lsn"]) >= parse_lsn(lsn) and parse_lsn(timeline["commit_lsn"]) >= parse_lsn(lsn)
                and set(peers) == {1, 3} and all(parse_lsn(peer["flush_lsn"]) >= parse_lsn(lsn) for peer in peers.values())
                and all(0 <= peer["heard_ms_ago"] < 30000 for peer in peers.values()))
    wait_until(positions_reported, 20, "safekeeper 2 to know its own and its peers' positions")
    (timeline,) = json.loads(cluster.helium("safekeeper", "status", "2", "--json"))["timelines"]
    term = endpoint.status()["term"]
    assert timeline["term"] == timeline["log_term"] == term and term >> 24 == 1 and timeline["generation"] >= 1
    assert timeline == {**http("GET", cluster.safekeeper_http + 1, cluster.timeline_path()),
                        "peers": timeline["peers"], "readers": timeline["readers"]} or endpoint.lsn() != lsn

    wait_until(lambda: cluster.safekeeper(1)["peers"], 20, "safekeeper 1 to learn of a peer")
    text = cluster.helium("safekeeper", "status", "1")
    assert f"safekeeper 1 is running, pid: {cluster.pid('sk1')}" in text
    assert re.search(rf"{cluster.main_id}\s+main\s+active\s+1\s+{term}\s+{term}\s", text), text
    for heading in ("PEER", "HEARD", "LOG TERM", "BACKUP LSN"):
        assert heading in text
    wait_until(lambda: any(" feed " in cluster.helium("safekeeper", "status", str(n)) for n in (1, 2, 3)), 20,
               "the pageserver to connect as a reader")
    assert cluster.main_id in cluster.helium("safekeeper", "status", "1", "--timeline", "main")
    assert "no branch 'nope'" in cluster.expect_error("safekeeper", "status", "1", "--timeline", "nope")
    assert "helium admin safekeeper status 1" in cluster.expect_error("safekeeper", "status", "1", "--timeline", "0" * 31 + "1")


def test_status_of_a_stopped_safekeeper(cluster):
    load(cluster).stop()
    cluster.helium("safekeeper", "stop", "3")
    assert "not running" in cluster.expect_error("safekeeper", "status", "3")
    assert json.loads(cluster.helium("safekeeper", "status", "3", "--json"))["status"] == "stopped"
    assert "stopped" in cluster.helium("safekeeper", "list").splitlines()[3]


@pytest.mark.parametrize("running", [True, pytest.param(False, marks=pytest.mark.long)])
def test_dump_explains_control_file_and_segments(cluster, running):
    endpoint = load(cluster, rows=250000)
    lsn = endpoint.lsn()
    endpoint.stop()
    if not running:
        cluster.helium("safekeeper", "stop", "1")
    text = cluster.helium("safekeeper", "dump", "1", "--timeline", "main")
    for word in ("safekeeper.control", "format version", "promised", "voted_for", "flushed_lsn", "crc32c", "page header"):
        assert word in text, word
    dump = json.loads(cluster.helium("safekeeper", "dump", "1", "--timeline", cluster.main_id, "--json"))
    assert dump["state"] == "good" and parse_lsn(dump["end_lsn"]) >= parse_lsn(lsn)
    assert dump["control_file"]["safekeeper_id"] == 1 and len(dump["control_file"]["members"]) == 3
    with_records = [segment for segment in dump["segments"] if segment["records"]]
    assert len(with_records) >= 2 and sum(segment["records"] for segment in with_records) == dump["records"]
    for segment in dump["segments"]:
        assert segment["size"] == SEGMENT_SIZE
    # PostgreSQL counts the same records in the second segment.
    second = with_records[1]
    stock = subprocess.run([PG_BIN / "pg_waldump", "-p", wal_dir(cluster), second["name"]], capture_output=True, text=True)
    lines = [line for line in stock.stdout.splitlines() if line.startswith("rmgr:")]
    assert len(lines) == second["records"], stock.stderr
    first = re.search(r"lsn: (\S+),", lines[0]).group(1)
    assert parse_lsn(first) == parse_lsn(second["first_record"])


@pytest.mark.long
def test_verify_finds_the_first_bad_record_where_postgresql_does(cluster):
    endpoint = load(cluster, rows=250000)
    endpoint.stop()
    assert all(": good, " in cluster.helium("safekeeper", "verify", str(n)) for n in (1, 2, 3))
    cluster.helium("safekeeper", "stop", "2")
    (good,) = json.loads(cluster.helium("safekeeper", "verify", "2", "--json"))
    assert good["state"] == "good" and good["records"] > 250000

    segment = sorted(path for path in wal_dir(cluster, 2).iterdir() if re.fullmatch("[0-9A-F]{24}", path.name))[1]
    with open(segment, "r+b") as file:
        file.seek(5 << 20 | 4000)
        before = file.read(16)  # more than the padding after a record, which has no checksum
        file.seek(5 << 20 | 4000)
        file.write(bytes(byte ^ 0x10 for byte in before))
    result = cluster.run("safekeeper", "verify", "2", "--timeline", "main", check=False)
    assert result.returncode == 1
    found = re.search(r": BAD at (\S+), segment ([0-9A-F]{24}) offset (\d+): (.*)", result.stdout)
    assert found, result.stdout
    assert found.group(2) == segment.name and (5 << 20) < int(found.group(3)) <= (5 << 20 | 4000)
    result = cluster.run("safekeeper", "verify", "2", "--json", check=False)
    assert result.returncode == 1
    (verdict,) = json.loads(result.stdout)
    assert verdict["state"] == "damaged" and verdict["damage"]["lsn"] == found.group(1)
    stock = subprocess.run([PG_BIN / "pg_waldump", "-p", segment.parent, segment.name], capture_output=True, text=True)
    stock_result = re.search(r"in record at (\S+)|record.* at (\S+)$", stock.stderr.strip().splitlines()[-1])
    assert stock_result and parse_lsn((stock_result.group(1) or stock_result.group(2)).rstrip(",:")) == parse_lsn(found.group(1)), stock.stderr
    # The other safekeepers are not affected.
    assert ": good, " in cluster.helium("safekeeper", "verify", "1")


def test_verify_beside_a_running_writer(cluster, size):
    endpoint = cluster.endpoint("main")
    endpoint.pgbench_init(1)
    running = endpoint.start_pgbench(20, 4, *size(["-R", "300"], []))
    wait_until(lambda: endpoint.value("SELECT count(*) FROM pgbench_history"))
    for number in (1, 2, 3) * size(1, 2):
        assert ": good, " in cluster.helium("safekeeper", "verify", str(number))
    running.stop()


def test_verify_and_dump_report_invalid_arguments(cluster):
    assert cluster.main_id in cluster.helium("safekeeper", "verify", "1")
    assert "no branch 'nope'" in cluster.expect_error("safekeeper", "dump", "1", "--timeline", "nope")
    assert "no such timeline" in cluster.expect_error("safekeeper", "dump", "1", "--timeline", "0" * 31 + "1")
    assert "this cluster has 1, 2 and 3" in cluster.expect_error("safekeeper", "verify", "7")
    assert "--timeline" in cluster.expect_error("safekeeper", "dump", "1", status=2)


def test_metrics_show_latencies_and_positions(cluster):
    endpoint = load(cluster)
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.safekeeper_http}/metrics") as response:
        text = response.read().decode()
    for name in ("append", "fsync", "commit"):
        count = re.search(rf"^safekeeper_{name}_seconds_count (\d+)$", text, re.M)
        assert count and int(count.group(1)) > 0, name
    labels = f'{{tenant_id="{cluster.tenant_id}",timeline_id="{cluster.main_id}"}}'
    values = dict(re.findall(rf"^(safekeeper_\w+){re.escape(labels)} (\S+)$", text, re.M))
    assert 0 < float(values["safekeeper_commit_lsn"]) <= float(values["safekeeper_flush_lsn"])
    assert int(float(values["safekeeper_term"])) >> 24 == 1
    assert re.search(r"^safekeeper_timelines_not_shown 0$", text, re.M)
    if shutil.which("promtool"):
        result = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout + result.stderr
    endpoint.stop()
