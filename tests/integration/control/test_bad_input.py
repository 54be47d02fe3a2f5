"""Invalid input and failures of the environment give a clear error and lose no data."""

import http.server
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import threading

import psycopg
import pytest

from harness.cluster import freeze, parse_lsn
from harness.expected_logs import SAFEKEEPER_DISK_FULL
from test_vanilla_wal import wal_dir


class OccupiedPort:
    """Occupies a port, as another program would."""

    def __init__(self, port):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(("127.0.0.1", port))
        self.socket.listen()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()


@pytest.mark.quick
def test_a_port_in_use_is_reported_before_anything_starts(make_cluster):
    cluster = make_cluster(start=False)
    cluster.init()
    for port, what in ((cluster.pageserver_port, "pageserver"), (cluster.safekeeper_http + 1, "safekeeper 2"),
                       (cluster.broker_port, "broker")):
        with OccupiedPort(port):
            message = cluster.expect_error("start")
            assert str(port) in message and what in message and str(os.getpid()) in message, message
        assert not list(cluster.repo.rglob("*.pid"))
    cluster.start()


def test_an_endpoint_port_in_use_is_skipped_or_reported(cluster):
    with OccupiedPort(cluster.endpoint_port):
        endpoint = cluster.endpoint()
        assert endpoint.pg_port == cluster.endpoint_port + 2
    endpoint.stop()
    # An endpoint whose port was assigned automatically moves to another one. A port that the user chose is kept, and
    # the error names the process that occupies it.
    with OccupiedPort(endpoint.pg_port):
        output = endpoint.start()
        assert f"port {endpoint.pg_port}" in output and str(os.getpid()) in output and "instead" in output, output
    endpoint.read_registration()
    assert endpoint.value("SELECT 1") == 1
    endpoint.stop()
    cluster.helium("endpoint", "set", "main", "--pg-port", str(endpoint.pg_port))
    with OccupiedPort(endpoint.pg_port):
        message = cluster.expect_error("endpoint", "start", "main")
        assert str(endpoint.pg_port) in message and str(os.getpid()) in message and "endpoint set" in message, message
    endpoint.start()
    assert endpoint.value("SELECT 1") == 1


def test_a_start_waits_for_a_port_used_by_an_outgoing_connection(make_cluster):
    cluster = make_cluster(start=False, init_options=["--num-safekeepers", "1"])
    cluster.init()
    with socket.create_server(("127.0.0.1", 0)) as elsewhere:
        outgoing = socket.create_connection(elsewhere.getsockname(), source_address=("127.0.0.1", cluster.pageserver_port))
        with subprocess.Popen([cluster.bin / "helium", "start", "--no-endpoints"], cwd=cluster.dir, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as start:
            matching_line = next(line for line in start.stdout if "outgoing connection" in line)
            outgoing.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            outgoing.close()
            rest = start.stdout.read()
    assert str(cluster.pageserver_port) in matching_line and str(os.getpid()) in matching_line and start.returncode == 0, matching_line + rest


def test_a_waiting_command_reports_what_it_waits_for(cluster):
    cluster.endpoint().sql("CREATE TABLE t ()")
    for daemons, command, words in [(["pageserver"], ["timeline", "size"], "the pageserver to respond"),
                                    (["sk1", "sk2"], ["timeline", "branch", "--branch-name", "b"], "the safekeepers to agree")]:
        for daemon in daemons:
            freeze(cluster.pid(daemon))
        with subprocess.Popen([cluster.bin / "helium", *command], cwd=cluster.dir, text=True, stdout=subprocess.DEVNULL,
                              stderr=subprocess.PIPE) as waiting:
            matching_line = next((line for line in waiting.stderr if words in line), "")
            for daemon in daemons:
                os.kill(cluster.pid(daemon), signal.SIGCONT)
            waiting.stderr.read()
        assert matching_line.startswith("Waiting for " + words), matching_line


def test_a_port_with_another_protocol_is_reported(cluster):
    """An unrelated HTTP server has the pageserver's port, and a socket that never responds has a safekeeper's port."""
    cluster.kill("pageserver")
    cluster.pid_file("pageserver").unlink()
    server = http.server.HTTPServer(("127.0.0.1", cluster.pageserver_http), http.server.SimpleHTTPRequestHandler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        assert str(cluster.pageserver_http) in cluster.expect_error("pageserver", "start")
        assert cluster.expect_error("timeline", "branch", "--branch-name", "b")
        assert cluster.expect_error("tenant", "create")
    finally:
        server.shutdown()
        server.server_close()
    cluster.start_daemon("pageserver")
    cluster.kill("sk2")
    with OccupiedPort(cluster.safekeeper_port + 1), OccupiedPort(cluster.safekeeper_http + 1):
        endpoint = cluster.endpoint()
        endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
        cluster.branch("b")
    cluster.start_daemon("sk2")
    assert endpoint.value("SELECT x FROM t") == 1


@pytest.mark.cold
def test_garbage_on_every_port_is_harmless(cluster):
    endpoint = cluster.endpoint()
    ports = [cluster.pageserver_port, cluster.pageserver_http, cluster.broker_port, cluster.broker_http,
             cluster.safekeeper_port, cluster.safekeeper_http, endpoint.http_port]
    garbage = [b"", b"\0" * 64, b"\xff" * 4096, os.urandom(65536), b"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
               b"\x00\x00\x00\x08\x04\xd2\x16\x2f", b"\x7f\xff\xff\xff\x00\x03\x00\x00user\0x\0\0"]
    for port in ports:
        for payload in garbage:
            with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
                try:
                    connection.sendall(payload)
                    connection.shutdown(socket.SHUT_WR)
                    connection.settimeout(0.2)
                    connection.recv(1000)
                except OSError:
                    pass
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    endpoint.restart()
    assert endpoint.value("SELECT x FROM t") == 1
    for daemon in ("pageserver", "safekeeper", "storage_broker"):
        assert "running" in cluster.helium(daemon, "status")


@pytest.mark.cold
def test_a_damaged_layer_file_is_reported_and_contained(make_cluster):
    cluster = make_cluster(init_options=["--object-store", "none"])  # otherwise the store would supply the file
    cluster.expect_log("could not fetch a block", "could not look up relations", "layer compaction failed")
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT i, md5(i::text) AS x FROM generate_series(1, 20000) i")
    cluster.wait_for_ingest(endpoint.lsn())
    cluster.checkpoint()
    other = re.search(r"tenant ([0-9a-f]{32}) success", cluster.helium("tenant", "create")).group(1)
    endpoint.stop()
    # WAL that is left for the restarted pageserver would need the damaged file too.
    cluster.wait_for_ingest(max((cluster.safekeeper(number)["commit_lsn"] for number in (1, 2, 3)), key=parse_lsn))
    layers = [path for path in (cluster.repo / "pageserver_1").rglob("layers/*")
              if cluster.main_id in str(path) and path.is_file()]
    assert layers
    damaged = max(layers, key=lambda path: path.stat().st_mtime)
    cluster.helium("pageserver", "stop")
    intact = damaged.read_bytes()
    body = bytearray(intact)
    for offset in range(len(body) // 4, len(body) - 200, 997):
        body[offset] ^= 0xFF
    damaged.write_bytes(body)
    cluster.start_daemon("pageserver")

    # Reads that need the damaged file fail with its name, and other reads work.
    try:
        endpoint.start()
        with pytest.raises(psycopg.Error):
            with endpoint.connect() as connection:
                connection.execute("SET statement_timeout = '20s'")
                connection.execute("SELECT count(x) FROM t")
    except Exception as error:
        assert "HeliumError" in type(error).__name__, error
    log = "".join(path.read_text(errors="replace") for path in cluster.log_files())
    assert damaged.name in log, "no log names the damaged file"
    cluster.run("endpoint", "stop", "main", "-m", "immediate", check=False)
    cluster.helium("endpoint", "create", "other", "--tenant-id", other)
    cluster.helium("endpoint", "start", "other")

    # After the file is restored from a backup, all data is readable again.
    cluster.helium("pageserver", "stop")
    damaged.write_bytes(intact)
    cluster.start_daemon("pageserver")
    endpoint.start()
    assert endpoint.value("SELECT count(DISTINCT x) FROM t") == 20000


@pytest.mark.cold
def test_a_damaged_wal_segment_at_one_safekeeper_loses_nothing(cluster):
    cluster.expect_log("could not load timeline")
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT i, md5(i::text) AS x FROM generate_series(1, 20000) i")
    endpoint.stop("immediate")
    cluster.helium("safekeeper", "stop", "1")
    segments = sorted(path for path in wal_dir(cluster, cluster.main_id, 1).iterdir() if re.fullmatch("[0-9A-F]{24}", path.name))
    position = int(cluster.safekeeper(2)["flush_lsn"].split("/")[1], 16) % (16 << 20)
    with segments[-1].open("r+b") as file:
        file.seek(max(position - 300_000, 0))
        file.write(os.urandom(4096))
    # The damaged safekeeper may refuse to start or serve less, but it must not affect other processes.
    result = cluster.run("safekeeper", "start", "1", check=False)
    assert result.returncode in (0, 1)
    endpoint.start()
    assert endpoint.value("SELECT count(DISTINCT x) FROM t") == 20000
    endpoint.sql("INSERT INTO t VALUES (0, 'more')")
    endpoint.stop("immediate")
    endpoint.wipe()
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 20001
    log = (cluster.repo / "safekeepers" / "sk1" / "safekeeper.log").read_text(errors="replace")
    assert re.search("corrupt|damage|checksum|CRC|invalid|mismatch", log, re.IGNORECASE), "sk1 did not log the damage"


@pytest.fixture
def small_disk(temp_dir):
    """A file system of 72 MB. Needs root. List it before make_cluster, so that the cluster stops before the unmount."""
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    mount_point = temp_dir / "small"
    mount_point.mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=72m", "tmpfs", mount_point], capture_output=True, text=True)
    if mounted.returncode != 0:
        pytest.skip(f"cannot mount a small file system here: {mounted.stderr.strip()}")
    yield mount_point
    subprocess.run(["umount", "-l", mount_point], check=False)


def move_safekeeper_to(cluster, number, mount_point):
    """Moves a stopped safekeeper's directory to another disk."""
    directory = cluster.repo / "safekeepers" / f"sk{number}"
    target = mount_point / f"sk{number}"
    shutil.move(directory, target)
    directory.symlink_to(target)


@pytest.mark.cold
@pytest.mark.long  # The default check fills two disks, in the next test.
def test_a_full_disk_at_one_safekeeper_is_no_outage(small_disk, make_cluster):
    cluster = make_cluster(start=False, init_options=["--object-store", "none"])
    cluster.expect_log(*SAFEKEEPER_DISK_FULL)
    cluster.init()
    move_safekeeper_to(cluster, 1, small_disk)
    cluster.start()
    cluster.create_tenant()
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    for _ in range(4):  # four times 30 MB of WAL
        endpoint.sql("INSERT INTO t SELECT repeat(md5(i::text), 30) FROM generate_series(1, 25000) i")
    assert endpoint.value("SELECT count(*) FROM t") == 100000
    log = (cluster.repo / "safekeepers" / "sk1" / "safekeeper.log").read_text(errors="replace")
    assert re.search("space|full", log, re.IGNORECASE), "sk1 did not log that its disk is full"
    endpoint.restart("immediate")
    assert endpoint.value("SELECT count(*) FROM t") == 100000


@pytest.mark.cold
def test_commits_wait_while_two_disks_are_full_and_resume_when_space_is_freed(small_disk, make_cluster):
    cluster = make_cluster(start=False)
    cluster.expect_log(*SAFEKEEPER_DISK_FULL)
    cluster.init()
    for number in (1, 2):
        move_safekeeper_to(cluster, number, small_disk)
    cluster.start()
    cluster.create_tenant()
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    ballast = small_disk / "ballast"
    with ballast.open("wb") as file:
        try:
            while True:
                file.write(b"x" * 65536)
                file.flush()
        except OSError:
            pass
    done = threading.Event()

    def write():
        for _ in range(3):
            endpoint.sql("INSERT INTO t SELECT repeat(md5(i::text), 30) FROM generate_series(1, 8000) i")
        done.set()

    writer = threading.Thread(target=write)
    writer.start()
    assert not done.wait(8), "32 MB of WAL were acknowledged on full disks"
    ballast.unlink()
    subprocess.run(["mount", "-o", "remount,size=400m", small_disk], check=True)
    assert done.wait(60), "commits did not resume after space was freed"
    writer.join()
    assert endpoint.value("SELECT count(*) FROM t") == 24000
    endpoint.restart("immediate")
    assert endpoint.value("SELECT count(*) FROM t") == 24000


@pytest.mark.cold
def test_a_safekeeper_that_lost_its_directory_does_not_vote_for_an_empty_log(cluster):
    """A safekeeper that has lost its state must not rejoin under its old identity."""
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 5000) AS x")
    cluster.kill("sk3")
    endpoint.sql("INSERT INTO t SELECT generate_series(5001, 6000)")
    endpoint.stop("immediate")
    cluster.start_daemon("sk3")
    cluster.kill("sk1")
    shutil.rmtree(cluster.repo / "safekeepers" / "sk1")
    cluster.run("safekeeper", "start", "1", check=False)
    # Safekeepers 2 and 3 are a majority and have all WAL. Safekeeper 1 must not interfere.
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 6000
    with pytest.raises(Exception):
        cluster.safekeeper(1)


def test_a_damaged_registration_is_written_again(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    endpoint.stop()
    (endpoint.dir / "endpoint.json").write_text('{"name": "main", ')
    endpoint.start()
    assert endpoint.value("SELECT x FROM t") == 1


@pytest.mark.quick
def test_a_damaged_configuration_is_reported(make_cluster):
    cluster = make_cluster(start=False)
    cluster.init()
    config = cluster.repo / "config.json"
    config.write_text(config.read_text()[:100])
    assert "config.json" in cluster.expect_error("start")
    config.write_text('{"format_version": 99}')
    assert "Update helium" in cluster.expect_error("start")


def test_forbidden_settings_are_refused_with_a_reason(cluster):
    for name, value in (("restart_after_crash", "on"), ("fsync", "off"), ("port", "1"), ("wal_level", "minimal")):
        assert name in cluster.expect_error("endpoint", "create", "bad", "-c", f"{name}={value}")
    assert not (cluster.repo / "endpoints" / "bad").exists()


@pytest.mark.cold
def test_a_missing_file_is_named_and_nothing_is_removed(make_cluster):
    cluster = make_cluster(init_options=["--object-store", "none"])  # otherwise the store would supply the file
    cluster.expect_log("could not fetch a block", "could not look up relations", "layer compaction failed")
    cluster.expect_log("could not load timeline", "WAL stream ended")
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    endpoint.stop()
    cluster.helium("pageserver", "stop")
    index = next(cluster.repo.glob(f"pageserver_1/tenants/*/timelines/{cluster.main_id}/index"))
    layers = sorted(path.name for path in (index.parent / "layers").iterdir())
    moved_path = cluster.repo / "index.away"
    index.rename(moved_path)
    cluster.start_daemon("pageserver")
    assert sorted(path.name for path in (index.parent / "layers").iterdir()) == layers
    assert str(index) in cluster.helium("timeline", "list")
    cluster.helium("pageserver", "stop")
    moved_path.rename(index)
    cluster.start_daemon("pageserver")
    assert "broken" not in cluster.helium("timeline", "list")
    endpoint.start()
    assert endpoint.value("SELECT x FROM t") == 1
