"""WAL moves from the safekeepers' disks to the object store, and stays available to readers (docs/internals/offload.md)."""

import random
import re
import subprocess
import time

import pytest

from harness.cluster import PG_BIN, format_lsn, parse_lsn, pid_alive, wait_until
from harness.stored_segments import decompress_segment
from test_vanilla_wal import SEGMENT, check_prev_links, connection_string

pytestmark = pytest.mark.cold

SEGMENT_SIZE = 16 << 20
SAFEKEEPERS = (1, 2, 3)


def local_segments(cluster, safekeeper, timeline_id=None):
    directory = cluster.repo / "safekeepers" / f"sk{safekeeper}"
    return sorted(path.name for path in directory.rglob("*")
                  if SEGMENT.fullmatch(path.name) and (timeline_id or cluster.main_id) in str(path))


def stored(cluster, timeline_id=None):
    """Returns {name: path} for the finished segments in the object store."""
    directory = cluster.repo / "object_store" / "wal" / cluster.tenant_id / (timeline_id or cluster.main_id)
    return {path.name: path for path in directory.glob("*") if SEGMENT.fullmatch(path.name)}


def partials(cluster):
    return sorted(path.name for path in (cluster.repo / "safekeepers").rglob("*.partial.zst"))


def segment_name(segno):
    return f"00000001{segno // 256:08X}{segno % 256:08X}"


def write(endpoint, megabytes):
    for _ in range(megabytes // 10):
        endpoint.sql("INSERT INTO t SELECT repeat(md5(i::text), 30) FROM generate_series(1, 9000) i")


def wait_until_offloaded(cluster, timeout=60):
    """Waits until all members know that all finished segments are in the object store."""

    def done():
        for n in SAFEKEEPERS:
            timeline = cluster.safekeeper(n)
            if parse_lsn(timeline["backup_lsn"]) != parse_lsn(timeline["commit_lsn"]) // SEGMENT_SIZE * SEGMENT_SIZE:
                return False
        return True

    wait_until(done, timeout, "offload of all finished segments")


def receive_all(cluster, directory, upto, safekeeper=1):
    """Runs pg_receivewal from the first segment up to `upto`. Returns the directory with the segments."""
    target = directory / f"received-{safekeeper}-{time.monotonic_ns()}"
    target.mkdir()
    first = parse_lsn(cluster.initdb_lsn) // SEGMENT_SIZE
    # pg_receivewal starts at the beginning of a partial segment that it finds.
    with (target / f"{segment_name(first)}.partial").open("wb") as file:
        file.truncate(SEGMENT_SIZE)
    port = cluster.safekeeper_port + safekeeper - 1
    address = connection_string(cluster, cluster.main_id).replace(f"port={cluster.safekeeper_port}", f"port={port}")
    receiver = subprocess.run([PG_BIN / "pg_receivewal", "-D", target, "-d", address, "--no-loop", "-s", "1",
                               # pg_receivewal exits once it has received WAL beyond --endpos.
                               "--endpos", format_lsn(parse_lsn(upto) - 1)], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, timeout=120)
    assert receiver.returncode == 0, receiver.stderr
    for path in target.glob("*.partial"):
        path.rename(path.with_suffix(""))
    return target


def check_received(cluster, target, upto):
    for name, path in stored(cluster).items():
        if (target / name).exists():
            received, stored_bytes = (target / name).read_bytes(), decompress_segment(path.read_bytes())
            start = int(name[8:16], 16) << 32 | int(name[16:24], 16) * SEGMENT_SIZE
            known = min(parse_lsn(upto) - start, SEGMENT_SIZE)
            assert received[:known] == stored_bytes[:known], name
    dumped = subprocess.run([PG_BIN / "pg_waldump", "-p", target, "-s", cluster.initdb_lsn, "-e", upto],
                            capture_output=True, text=True, timeout=120)
    assert dumped.returncode == 0, dumped.stderr
    lines = [line for line in dumped.stdout.splitlines() if line.startswith("rmgr:")]
    assert len(lines) > 1000
    check_prev_links(lines)


@pytest.mark.long
def test_finished_wal_is_offloaded_and_stays_readable(make_cluster, temp_dir):
    cluster = make_cluster(init_options=["--keep-wal-mb", "0"])
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    # A writer keeps running while safekeepers are killed, sometimes during an upload.
    for round_number in range(4):
        write(endpoint, 30)
        victim = f"sk{random.randrange(3) + 1}"
        cluster.kill(victim)
        write(endpoint, 10)
        cluster.start_daemon(victim)
    write(endpoint, 20)
    rows = endpoint.value("SELECT count(*) FROM t")
    last = endpoint.lsn()
    wait_until(lambda: all(parse_lsn(cluster.safekeeper(n)["commit_lsn"]) >= parse_lsn(last) for n in SAFEKEEPERS), 60,
               "all safekeepers to have the WAL")
    wait_until_offloaded(cluster)
    first = parse_lsn(cluster.initdb_lsn) // SEGMENT_SIZE
    finished = parse_lsn(last) // SEGMENT_SIZE - first
    assert finished >= 8
    names = sorted(stored(cluster))
    assert names[:finished] == [segment_name(first + n) for n in range(finished)], "a segment is missing"
    # All safekeepers keep only their last segments, including the one where recovery begins and the preallocated next
    # one.
    wait_until(lambda: all(len(local_segments(cluster, n)) <= 3 for n in SAFEKEEPERS), 60, "trimmed disks")
    endpoint.stop("immediate")

    check_received(cluster, receive_all(cluster, temp_dir, last), last)
    for n in SAFEKEEPERS:
        cluster.kill(f"sk{n}")
        cluster.start_daemon(f"sk{n}")
    check_received(cluster, receive_all(cluster, temp_dir, last, safekeeper=2), last)

    # A pageserver that starts over requests all WAL from the first LSN, and a compute requests the WAL that it needs.
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == rows
    metrics = [cluster.safekeeper(n, path="/metrics") for n in SAFEKEEPERS]
    assert all(re.search(r"safekeeper_local_wal_bytes [1-9]", text) for text in metrics)


@pytest.mark.long
def test_an_idle_branch_is_evicted_from_memory_and_disk_and_restored_on_demand(make_cluster, temp_dir):
    cluster = make_cluster(init_options=["--keep-wal-mb", "0", "--evict-idle-after", "2"])
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    rows = 0
    for run_number in range(3):
        write(endpoint, 20)
        rows = endpoint.value("SELECT count(*) FROM t")
        last = endpoint.lsn()
        endpoint.stop("fast" if run_number == 0 else "immediate")
        wait_until(lambda: all(cluster.safekeeper(n)["residency"] == "evicted" for n in SAFEKEEPERS), 60, "sleep")
        before = [cluster.safekeeper(n) for n in SAFEKEEPERS]
        assert all(parse_lsn(timeline["commit_lsn"]) >= parse_lsn(last) for timeline in before)
        wait_until(lambda: all(local_segments(cluster, n) == [] for n in SAFEKEEPERS), 10, "empty directories")
        wait_until(lambda: len(partials(cluster)) == 3, 10, "one for each, the old ones gone")
        if run_number == 1:
            for n in SAFEKEEPERS:
                cluster.kill(f"sk{n}")
                cluster.start_daemon(f"sk{n}")
            after = [cluster.safekeeper(n) for n in SAFEKEEPERS]
            for one, other in zip(before, after):
                assert other["residency"] == "evicted", "a restart must not load idle timelines"
                for name in ("term", "log_term", "flush_lsn", "commit_lsn", "backup_lsn"):
                    assert one[name] == other[name], name
                assert one["term_history"][-1] == other["term_history"][-1], "its beginning may be forgotten"
        if run_number == 2:
            # A tool that reads from the first LSN makes one safekeeper restore the timeline.
            def restores():
                return float(re.search(r"^safekeeper_restores_total (\S+)", cluster.safekeeper(3, path="/metrics"), re.M).group(1))

            restored = restores()
            check_received(cluster, receive_all(cluster, temp_dir, last, safekeeper=3), last)
            assert restores() == restored + 1
        endpoint.start()
        assert endpoint.value("SELECT count(*) FROM t") == rows
        assert sum(cluster.safekeeper(n)["residency"] == "open" for n in SAFEKEEPERS) >= 2
    cluster.expect_log("could not unload or evict an idle timeline")  # a safekeeper that is killed during eviction may log this


def test_an_unavailable_store_blocks_nothing_and_offload_catches_up_later(make_cluster):
    cluster = make_cluster(init_options=["--keep-wal-mb", "0"])
    cluster.expect_log("could not offload WAL", "could not trim WAL", "keeping WAL on the local disk", "layer upload failed")
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    store, moved_path = cluster.repo / "object_store", cluster.repo / "object_store.away"
    store.rename(moved_path)
    store.write_text("not a directory")
    pids = [cluster.pid(f"sk{n}") for n in (2, 3)]
    cluster.kill("sk1")
    cluster.start_daemon("sk1")
    write(endpoint, 60)
    first = parse_lsn(cluster.initdb_lsn) // SEGMENT_SIZE
    wait_until(lambda: any("could not offload WAL" in log.read_text(errors="replace") for log in cluster.log_files()), 30,
               "a warning")
    assert store.is_file()
    assert all(pid_alive(pid) for pid in pids)
    assert all(len(local_segments(cluster, n)) >= parse_lsn(endpoint.lsn()) // SEGMENT_SIZE - first for n in SAFEKEEPERS)
    store.unlink()
    moved_path.rename(store)
    write(endpoint, 10)
    wait_until_offloaded(cluster, 90)
    assert segment_name(first) in stored(cluster)


@pytest.mark.long
def test_without_a_store_all_wal_stays(make_cluster):
    cluster = make_cluster(init_options=["--object-store", "none", "--evict-idle-after", "1"])
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t (x text)")
    write(endpoint, 40)
    last = endpoint.lsn()
    endpoint.stop("immediate")
    wait_until(lambda: all(cluster.safekeeper(n)["residency"] == "closed" for n in SAFEKEEPERS), 30, "closed files")
    first = parse_lsn(cluster.initdb_lsn) // SEGMENT_SIZE
    wanted = [segment_name(segno) for segno in range(first, parse_lsn(last) // SEGMENT_SIZE + 1)]
    for n in SAFEKEEPERS:
        assert local_segments(cluster, n)[:len(wanted)] == wanted
    assert not (cluster.repo / "object_store").exists()
    endpoint.start()
    assert endpoint.value("SELECT count(*) FROM t") == 36000
