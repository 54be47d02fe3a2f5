"""Safekeepers store standard PostgreSQL WAL, which stock pg_receivewal and pg_waldump can read."""

import os
import re
import shutil
import subprocess
import time

import pytest

from harness.cluster import PG_BIN, parse_lsn, wait_until
from harness.stored_segments import decompress_segment

SEGMENT = re.compile(r"[0-9A-F]{24}")


def wal_dir(cluster, timeline_id, safekeeper=1):
    """Returns a directory with all WAL of a timeline. It has decompressed copies of the segments in the object store,
    and links to those on the safekeeper's disk, which take precedence."""
    target = cluster.dir / f"wal-{timeline_id}-sk{safekeeper}"
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir()
    for path in cluster.repo.glob(f"safekeepers/sk{safekeeper}/*/{timeline_id}/*"):
        if SEGMENT.fullmatch(path.name):
            (target / path.name).symlink_to(path)
    linked = {path.name for path in target.iterdir()}
    for path in cluster.repo.glob(f"object_store/wal/*/{timeline_id}/*"):
        if SEGMENT.fullmatch(path.name) and path.name not in linked:
            (target / path.name).write_bytes(decompress_segment(path.read_bytes()))
    assert any(target.iterdir()), f"no WAL segments of {timeline_id} at safekeeper {safekeeper}"
    return target


def waldump(directory, start, end=None):
    """Returns the records from `start` on. Any error other than reaching the end of WAL fails the test."""
    segments = sorted(path.name for path in directory.iterdir() if SEGMENT.fullmatch(path.name))
    command = [PG_BIN / "pg_waldump", "-p", directory, "-s", start]
    command += ["-e", end, segments[0]] if end else [segments[0], segments[-1]]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    complaints = [line for line in result.stderr.splitlines()
                  if "first record is after" not in line and "invalid record length at" not in line
                  and "invalid magic number 0000" not in line]
    assert not complaints, complaints
    if end:
        assert result.returncode == 0, result.stderr
    return [line for line in result.stdout.splitlines() if line.startswith("rmgr:")]


def lsn_of(line):
    return parse_lsn(re.search(r"lsn: ([0-9A-F]+/[0-9A-F]+)", line).group(1))


def check_prev_links(lines):
    previous = None
    for line in lines:
        lsn = lsn_of(line)
        if previous is not None:
            link = parse_lsn(re.search(r"prev ([0-9A-F]+/[0-9A-F]+)", line).group(1))
            assert link == previous, line
        previous = lsn


def connection_string(cluster, timeline_id):
    return (f"host=127.0.0.1 port={cluster.safekeeper_port} user=cloud_admin password={cluster.token()} "
            f"options='-c tenant_id={cluster.tenant_id} -c timeline_id={timeline_id}'")


@pytest.mark.long
def test_waldump_reads_the_segments_across_endpoint_restarts(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    restarts = 4
    for n in range(restarts):
        endpoint.sql("INSERT INTO t SELECT md5(i::text) FROM generate_series(1, 30000) i")
        endpoint.restart("immediate" if n % 2 else "fast")
    last = endpoint.lsn()
    endpoint.stop("immediate")
    wait_until(lambda: all(parse_lsn(cluster.safekeeper(n)["flush_lsn"]) >= parse_lsn(last) for n in (1, 2, 3)), 20,
               "all safekeepers to have the WAL")
    for safekeeper in (1, 2, 3):
        lines = waldump(wal_dir(cluster, cluster.main_id, safekeeper), cluster.initdb_lsn, last)
        assert len(lines) > 4 * 30000
        check_prev_links(lines)
        # Each start shows as a shutdown checkpoint at the end of what was acknowledged.
        assert sum("CHECKPOINT_SHUTDOWN" in line for line in lines) >= restarts + 1
    sizes = {path.stat().st_size for path in wal_dir(cluster, cluster.main_id).iterdir() if SEGMENT.fullmatch(path.name)}
    assert sizes == {16 * 1024 * 1024}


@pytest.mark.long
def test_receivewal_reads_a_timeline_and_its_files_are_the_same(cluster, temp_dir):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    target = temp_dir / "received"
    target.mkdir()
    last = None
    environment = os.environ | {"PGCONNECT_TIMEOUT": "10"}
    receiver = subprocess.Popen([PG_BIN / "pg_receivewal", "-D", target, "-d", connection_string(cluster, cluster.main_id),
                                 "--no-loop", "-s", "1"], env=environment, stderr=subprocess.PIPE, text=True)
    try:
        for _ in range(3):
            endpoint.sql("INSERT INTO t SELECT md5(i::text) FROM generate_series(1, 40000) i")
            endpoint.restart("immediate")
        last = endpoint.lsn()
        endpoint.stop("immediate")
        deadline = time.monotonic() + 30
        want = parse_lsn(last)
        while time.monotonic() < deadline:
            assert receiver.poll() is None, receiver.stderr.read()
            files = sorted(target.iterdir())
            if files and int(files[-1].name[16:24], 16) >= want // (16 << 20):
                time.sleep(1.0)
                break
            time.sleep(0.1)
    finally:
        receiver.terminate()
        receiver.wait(20)

    safekeeper_wal = wal_dir(cluster, cluster.main_id)
    files = sorted(target.iterdir())
    assert files
    for path in files:
        name = path.name.removesuffix(".partial")
        ours = (safekeeper_wal / name).read_bytes()
        stock_result = path.read_bytes()
        segment_start = int(name[8:16], 16) << 32 | int(name[16:24], 16) * (16 << 20)
        upto = min(max(want - segment_start, 0), 16 << 20)
        assert stock_result[:upto] == ours[:upto], name
        if path.suffix == ".partial":
            shutil.copy(path, target / name)
    first = int(files[0].name[8:16], 16) << 32 | int(files[0].name[16:24], 16) * (16 << 20)
    start = max(first, parse_lsn(cluster.initdb_lsn))
    lines = waldump(target, f"{start >> 32:X}/{start & 0xFFFFFFFF:X}", last)
    assert len(lines) > 1000
    check_prev_links(lines)


def test_a_branch_in_the_middle_of_a_segment_is_readable(cluster, temp_dir):
    main = cluster.endpoint()
    main.sql("CREATE TABLE t (x text)")
    main.sql("INSERT INTO t SELECT md5(i::text) FROM generate_series(1, 5000) i")
    branch_id, lsn = cluster.branch("b")
    branch = cluster.endpoint("b")
    branch.sql("INSERT INTO t SELECT md5(i::text) FROM generate_series(1, 120000) i")
    branch.restart("immediate")
    last = branch.lsn()
    branch.stop("immediate")
    lines = waldump(wal_dir(cluster, branch_id), lsn, last)
    check_prev_links(lines)
    assert sum("CHECKPOINT_SHUTDOWN" in line for line in lines) >= 2
    # The first record points back to the ancestor's last record.
    assert lsn_of(lines[0]) >= parse_lsn(lsn)
    prev = parse_lsn(re.search(r"prev ([0-9A-F]+/[0-9A-F]+)", lines[0]).group(1))
    assert prev < parse_lsn(lsn)
    main_lines = waldump(wal_dir(cluster, cluster.main_id), cluster.initdb_lsn)
    assert prev in {lsn_of(line) for line in main_lines}


def test_a_replication_connection_without_a_timeline_is_refused(cluster, temp_dir):
    target = temp_dir / "received"
    target.mkdir()
    result = subprocess.run([PG_BIN / "pg_receivewal", "-D", target, "--no-loop", "-d",
                             f"host=127.0.0.1 port={cluster.safekeeper_port} user=x password={cluster.token()}"],
                            capture_output=True, text=True, timeout=30)
    assert result.returncode != 0
    assert "timeline" in result.stderr, result.stderr
