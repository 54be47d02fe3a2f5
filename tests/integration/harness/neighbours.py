"""A small project that reads pages beside a heavy or hostile one, for test_neighbours.py and bench/scale_accounts.py."""

import contextlib
import multiprocessing
import os
import pathlib
import random
import re
import resource
import struct
import subprocess
import time
import types
import urllib.error

import psycopg

from harness.cluster import parse_lsn, wait_until
from harness.memory import peak_megabytes
from harness.storage_clients import PageServiceClient, Refused

# Writes the file "records" to the WAL. Each record has four words before its data: size, resource manager, info and block number.
# A library's constructor runs before PostgreSQL checks the library. Source: access/xloginsert.h of PostgreSQL 15.
FORGER = """
#include <stdio.h>
void XLogBeginInsert(void), XLogRegisterData(void *, int), XLogFlush(long), GetCurrentTransactionId(void);
void XLogRegisterBlock(unsigned char, void *, int, unsigned, void *, unsigned char);
long XLogInsert(unsigned char, unsigned char);
__attribute__((constructor)) static void forge(void) {
  static unsigned head[4], data[32 << 20], relation[] = {1663, 1, 99999};
  long end = 0;
  GetCurrentTransactionId();
  for (FILE *file = fopen("../records", "r"); fread(head, sizeof head, 1, file) && fread(data, head[0], 1, file);) {
    XLogBeginInsert();
    XLogRegisterData(data, head[0]);
    if (head[3]) XLogRegisterBlock(0, relation, 0, head[3], data, /* REGBUF_NO_IMAGE */ 2);
    end = XLogInsert(head[1], head[2]);
  }
  XLogFlush(end);
  FILE *result = fopen("../sock/forged", "w");
  fprintf(result, "%ld", end);
  fclose(result);
}
"""


def compile_forger(directory):
    """Returns the path of the library."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", directory / "forger.so"], input=FORGER.encode(), check=True)
    return directory / "forger.so"


def get_pages(relnode, blocks, database=5):
    """Returns the kind and the payload of a request for the newest version of the blocks."""
    return 14, struct.pack(f"<QBIIIBQQI{len(blocks)}I", 1, 1, 1663, database, relnode, 0, 2**64 - 1, 0, len(blocks), *blocks)


def record(manager, info, words, block=0, padding=0):
    return struct.pack(f"{4 + len(words)}I", 4 * len(words) + padding, manager, info, block, *words) + bytes(padding)


class Project:
    """A new project with a running endpoint that ignores backpressure. It becomes the cluster's default project."""

    def __init__(self, cluster):
        cluster.create_tenant()
        self.cluster, self.path = cluster, cluster.timeline_path()
        self.pageserver_port, self.tenant_id, self.main_id = cluster.pageserver_port, cluster.tenant_id, cluster.main_id
        self.endpoint = cluster.endpoint("e" + self.tenant_id[:8], "main", {"autovacuum": "off", "wal_level": "logical"},
                                         options=[f"--backpressure={lag}=off" for lag in ("received", "flushed", "uploaded")])

    def connect(self):
        return PageServiceClient(self, self.cluster.token())

    def usage(self, name):
        found = re.search(rf'resource="{name}",tenant_id="{self.tenant_id}"}} (\S+)', self.cluster.pageserver("GET", "/metrics"))
        return float(found[1]) if found else 0

    def wait_for_ingest(self, lsn=None):
        """Returns the ingest error, if there is one."""
        lsn = lsn or parse_lsn(self.endpoint.value("SELECT pg_logical_emit_message(true, '', '')::text"))
        status = {}

        def has_ended():
            status.update(self.cluster.pageserver("GET", self.path))
            return parse_lsn(status["last_record_lsn"]) >= lsn or status["ingest_error"]

        wait_until(has_ended, 300, "the ingest", 0.2)
        return status["ingest_error"]

    def compact(self):
        self.cluster.pageserver("PUT", self.path + "/checkpoint", timeout=300)
        lsn = self.cluster.pageserver("GET", self.path)["disk_consistent_lsn"]
        wait_until(lambda: self.cluster.pageserver("PUT", f"{self.path}/compact?images_upto_lsn={lsn}", timeout=300)["done"], 300)

    def create_table(self, pages):
        """Returns its file number."""
        self.endpoint.sql(f"CREATE TABLE t AS SELECT repeat(md5(i::text), 60) FROM generate_series(1, {4 * pages}) i")
        relnode = self.endpoint.value("SELECT pg_relation_filenode('t')::int")
        assert not self.wait_for_ingest()
        self.compact()
        return relnode

    def forge(self, records):
        """Returns the ingest error, if there is one."""
        return self.wait_for_ingest(self.write_forged(records))

    def write_forged(self, records):
        """Returns the LSN at which the records end."""
        directory = self.endpoint.dir
        compile_forger(directory)
        (directory / "records").write_bytes(b"".join(records))
        with contextlib.suppress(psycopg.Error):
            self.endpoint.sql("LOAD '../forger.so'")
        (directory / "records").unlink()
        return int((directory / "sock/forged").read_text())


def bulk_load(project):
    project.create_table(20_000)


def random_reads(project):
    relnode, clients = project.create_table(12_000), [project.connect() for _ in range(16)]
    for _ in range(300):
        for client in clients:
            client.send(*get_pages(relnode, sorted(random.sample(range(12_000), 16))))
        for client in clients:
            client.input.read(int.from_bytes(client.input.read(4), "little"))


def unread_responses(project):
    relnode, clients = project.create_table(128), [project.connect() for _ in range(64)]
    for client in clients * 24:
        with contextlib.suppress(OSError):
            client.send(*get_pages(relnode, range(128)))
    wait_until(lambda: project.usage("response_memory_bytes") > 32 << 20)
    time.sleep(2)


def all_connections(project):
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    clients = []
    with contextlib.suppress(Refused):
        while len(clients) < 1100:
            clients.append(project.connect())
    time.sleep(1)


def long_message(project):
    project.endpoint.sql("SELECT pg_logical_emit_message(true, 'x', repeat(repeat('x', 1 << 20), 200))")
    assert not project.wait_for_ingest()


def long_forged_record(project):
    assert "memory-budget" in project.forge([record(1, 0, [0, 0], padding=100 << 20)])


def database_copies(project):
    """Creates 1.2 million relations with 1 MB of WAL."""
    assert not project.forge([record(2, 0x10, [1663, 70000, 1 + i, 0]) for i in range(20_000)]
                             + [record(4, 0, [70001 + i, 1663, 70000, 1663]) for i in range(60)])
    try:
        project.compact()
    except urllib.error.HTTPError as error:
        assert b"memory-budget" in error.read()
    else:
        raise AssertionError("compaction has listed all relations")


def failing_page(project):
    """Gives one page 400 MB of records that cannot be replayed."""
    for _ in range(8):
        assert not project.forge([record(10, 0, [0], block=1, padding=8000)] * 6500)
        project.cluster.pageserver("PUT", project.path + "/checkpoint", timeout=300)
    project.compact()
    assert b"redo" in project.connect().request(*get_pages(99999, [1], database=1))


def gaps(project):
    """Each record of 56 bytes produces 1,000 versions."""
    assert not project.forge(record(10, 0, [0], block=1000 * i) for i in range(1, 600))
    assert project.usage("versions") > 590_000 and project.usage("delay_microseconds") > 0


NEIGHBOURS = [bulk_load, random_reads, unread_responses, all_connections, long_message, long_forged_record, database_copies,
              failing_page, gaps]


class SmallProject(Project):
    def __init__(self, cluster):
        super().__init__(cluster)
        self.endpoint.sql("CREATE TABLE commits ()")
        self.relnode, client = self.create_table(200), self.connect()
        self.pages = [client.request(*get_pages(self.relnode, [block])) for block in range(200)]
        assert all(len(page) > 8192 for page in self.pages)

    def work_while(self, condition):
        """Connects, reads and checks pages, commits, and waits for the ingest. Returns the seconds of each read."""
        seconds = []
        while condition():
            client = self.connect()
            for block, page in enumerate(self.pages):
                time.sleep(0.002)
                request, start = get_pages(self.relnode, [block]), time.perf_counter()
                response = client.request(*request)
                seconds.append(time.perf_counter() - start)
                assert response == page
            self.endpoint.sql("INSERT INTO commits DEFAULT VALUES")
            assert not self.wait_for_ingest()
        return seconds

    def work_beside(self, neighbour):
        """Runs one of NEIGHBOURS in a new project. Returns the `seconds` of each read, and each daemon's `growth` in MB."""
        cluster, other = self.cluster, Project(self.cluster)
        cluster.expected_log.append(other.main_id)
        pids = {daemon: cluster.pid(daemon) for daemon in ("pageserver", "sk1")}
        for pid in pids.values():
            pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets the peak.
        before = {daemon: peak_megabytes(pid) for daemon, pid in pids.items()}
        # Linux divides processor time among sessions, so the neighbour's client gets its own.
        process = multiprocessing.get_context("fork").Process(target=lambda: (os.setsid(), neighbour(other)))
        process.start()
        try:
            seconds = self.work_while(process.is_alive)
        finally:
            process.kill()
            process.join()
        growth = {daemon: peak_megabytes(pid) - before[daemon] for daemon, pid in pids.items()}
        other.endpoint.stop("immediate")
        cluster.pageserver("DELETE", f"/v1/tenant/{other.tenant_id}")
        assert process.exitcode == 0, "the neighbour did not have the expected effect on its own project"
        return types.SimpleNamespace(seconds=seconds, growth=growth)
