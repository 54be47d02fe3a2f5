"""Runs the jobs of helium_diff against databases of one stock PostgreSQL server, which stand for branches."""

import contextlib
import itertools
import json
import os
import re
import sqlite3
import subprocess
import threading

import psycopg
import pytest

from harness import failpoints
from harness.cluster import BIN, PG_DISTRIB_DIR, free_port_block, wait_until
from harness.directories import cluster_directory
from harness.stock_server import StockServer

ROLE = "app"  # an ordinary role, which owns the databases
VERSIONS = [pytest.param(version, marks=[] if version == 17 else [pytest.mark.long]) for version in range(14, 20)
            if (PG_DISTRIB_DIR / f"v{version}").exists()]
_numbers = itertools.count()
_wal_by_diff_file = {}


@pytest.fixture(scope="module", params=VERSIONS)
def merge_server(request):
    with cluster_directory() as path:
        server = StockServer(path / "data", free_port_block(), request.param, autovacuum="off", wal_keep_size="128MB")
        with server.initdb():
            server.sql(f"CREATE ROLE {ROLE} LOGIN CREATEDB")
            yield server


@pytest.fixture
def fork(merge_server, tmp_path):
    """Returns a function that creates a Fork from the SQL for its base. A superuser runs `as_superuser` first."""
    forks = []

    def make(base, as_superuser=None):
        forks.append(Fork(merge_server, tmp_path, base, as_superuser))
        return forks[-1]

    yield make
    for each in forks:
        each.drop()


def start_job(job, env=None):
    process = subprocess.Popen([BIN / "helium_diff"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                               env=os.environ | (env or {}))
    wal, process.lines = _wal_by_diff_file.get(str(job.get("diff_file") or job.get("output"))), []

    def serve():
        with contextlib.suppress(BrokenPipeError), process.stdin:
            print(json.dumps(job, default=str), file=process.stdin, flush=True)
            for line in process.stdout:
                process.lines.append(line)
                if line.startswith('{"request"'):
                    print(json.dumps(wal and wal.same_rows(json.loads(line)["request"])), file=process.stdin, flush=True)

    process.thread = threading.Thread(target=serve)
    process.thread.start()
    return process


def finish_job(process):
    """Returns the job's last line, which has a result or an error, or None if the job was killed."""
    with process:
        process.thread.join()
    return None if process.returncode == -9 else json.loads(process.lines[-1])


class StockWal:
    """Stands in for the pageserver's route same_rows, by reading the updates from pg_waldump."""

    UPDATE = re.compile(r"tx: +(\d+),.*UPDATE.*?off:? (\d+).*new.off:? (\d+).*?blkref #0: rel \d+/(\d+)/(\d+) blk (\d+)(?:.*#1: rel \S+ blk (\d+))?")

    def __init__(self, server):
        self.server, self.origins, self.newest = server, {}, {}
        self.pairs_decided = itertools.repeat(None)  # How many pairs each response decides. The others are pending.
        self.lsn = server.value("SELECT pg_current_wal_insert_lsn()::text")

    def serve(self, diff_file):
        """Answers the requests of the jobs that write or read this file."""
        _wal_by_diff_file[str(diff_file)] = self

    def same_rows(self, request):
        start, self.lsn = self.lsn, self.server.value("SELECT pg_logical_emit_message(true, '', '')::text")
        # Without their names, pg_waldump may read the segment size from a file that is not in use yet.
        files, = self.server.sql(f"SELECT pg_walfile_name('{start}'::pg_lsn + 1), pg_walfile_name('{self.lsn}')")
        dump = subprocess.run([PG_DISTRIB_DIR / f"v{self.server.version}" / "bin" / "pg_waldump", "--rmgr=Heap", "-p", self.server.data,
                               "-s", start, "-e", self.lsn, *files], check=True, stdout=subprocess.PIPE, text=True).stdout
        for xid, old, new, database, file, block, old_block in self.UPDATE.findall(dump):
            before = (file, old_block or block, old)
            self.origins[file, block, new, xid] = self.newest[database, file, block, new] = self.newest.get((database, *before), before)
        a, b = ([tuple(line.split()[2:]) for line in request[side]["tuples"].splitlines()] for side in "ab")
        matches = "".join("s" if self.origins.get(x, x[:3]) == self.origins.get(y, y[:3]) else "d" if x[0] == y[0] else "u" for x, y in zip(a, b))
        return {"matches": matches[:next(self.pairs_decided)].ljust(len(matches), "p")}


def run_job(job, env=None):
    line = finish_job(start_job(job, env))
    assert "result" in line, line
    return line["result"]


class Database:
    def __init__(self, server, template=None):
        self.server, self.name = server, f"db_{next(_numbers)}"
        self.dsn = f"host=127.0.0.1 port={server.pg_port} user={ROLE} dbname={self.name}"
        strategy = "STRATEGY FILE_COPY" if server.version >= 15 else ""
        server.sql(f"CREATE DATABASE {self.name} OWNER {ROLE} TEMPLATE {template.name if template else 'template0'} {strategy}")

    def connect(self, autocommit=True):
        return psycopg.connect(self.dsn, autocommit=autocommit)

    def sql(self, query):
        """Runs statements and returns the rows of the first one, if it has any."""
        with self.connect() as connection:
            cursor = connection.execute(query)
            return cursor.fetchall() if cursor.description else None

    def value(self, query):
        return self.sql(query)[0][0]

    def dump(self, *options):
        """Returns the text of pg_dump, which has the schema, the rows, the sequences and helium.merges."""
        text = subprocess.run([PG_DISTRIB_DIR / f"v{self.server.version}" / "bin" / "pg_dump", *options,
                               f"{self.dsn} user={self.server.user}"], check=True, capture_output=True, text=True).stdout
        return [line for line in text.splitlines() if not line.startswith(("\\restrict", "\\unrestrict"))]

    def drop(self):
        self.server.sql(f"DROP DATABASE {self.name} WITH (FORCE)")


class Fork:
    """A target and a source that began as copies. The target also serves as the base, so change it only with change()."""

    def __init__(self, server, directory, base, as_superuser=None):
        self.directory = directory
        self.target = Database(server)
        if as_superuser:
            with psycopg.connect(f"{self.target.dsn} user={server.user}") as superuser:
                superuser.execute(as_superuser)
        self.target.sql(base)
        self.source = Database(server, self.target)
        self.base = self.target
        self.diff_file = directory / f"{self.target.name}.diff"
        self.report_file = directory / f"{self.target.name}.report"
        self.wal = StockWal(server)
        self.wal.serve(self.diff_file)
        with server.connect() as connection:
            connection.execute("CREATE TEMPORARY TABLE marker ()")
            next_oid, next_xid = connection.execute(
                "SELECT 'marker'::regclass::oid::bigint, pg_current_xact_id()::text::bigint").fetchone()
        self.numbers = {"next_oid": next_oid, "next_xid": next_xid}
        self.blocks_file = directory / f"{self.target.name}.blocks"
        self.blocks_file.write_text(json.dumps({
            "fork": {"timeline_id": "0" * 32, "lsn": "0/0", "is_linear": False} | self.numbers,
            "floor_lsn": "0/0", "late_transactions": 0, "all_blocks": True, "files": []}))

    def diff(self, a=None, b=None, **options):
        return run_job({"job": "diff", "a": (a or self.target).dsn, "b": (b or self.source).dsn, "full": True,
                        "changed_blocks": str(self.blocks_file), "output": str(self.diff_file)} | options,
                       failpoints.env(databases_are_copies=True))

    def change(self, source, target=None, **diff_options):
        """Runs SQL in the source and in the target, and writes the diff from the base to the source."""
        for statement in [source] if isinstance(source, str) else source:
            self.source.sql(statement)
        has_schema_changes = self.diff(**diff_options)["schema_change_count"]
        # Otherwise the merge neither compares the tables of the base nor locks them.
        if has_schema_changes or target and re.search("ALTER|CREATE|DROP", f"{source} {target}"):
            self.base = Database(self.target.server, self.target)
        if target:
            self.target.sql(target)
        return self

    def migration(self, sql, with_rows=False):
        """Runs a migration on a copy of the base, as the control plane does, and returns the options for its merge."""
        migrated = Database(self.target.server, self.base)
        for setting, in self.base.sql("SELECT unnest(setconfig) FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase "
                                      "WHERE datname = current_database()"):  # A copy does not have them.
            migrated.sql("ALTER DATABASE {} SET {} = '{}'".format(migrated.name, *setting.split("=")))
        result = run_job(self.job(job="migrate", target=migrated.dsn, migration=sql))
        assert result["outcome"] == "merged", result
        self.diff(migrated, schema_only=not with_rows, identities=result["to_base"])
        migrated.drop()
        return {"migration": sql, "rows": with_rows, "migration_changes_schema": result["changes_schema"],
                "base_is_ancestor": False, "identities": result["to_base"]}

    def job(self, **options):
        return {"job": "merge", "diff_file": str(self.diff_file), "report_file": str(self.report_file),
                "target": self.target.dsn, "base": self.base.dsn, "fork": self.numbers, "mode": "commit", "request_id": "mr-1",
                "source": {"branch_id": "br-source", "timeline_id": "1" * 32, "lsn": "0/10001000"}} | options

    def merge(self, **options):
        """Runs a merge that must succeed, and returns its result."""
        result = run_job(self.job(**options))
        assert result["outcome"] == ("ready" if options.get("mode") == "rehearse" else "merged"), result
        return result

    def blocked(self, kind, **options):
        """Like problems(), but returns only the first one."""
        return self.problems(kind, **options)[0]

    def problems(self, kind, **options):
        """Runs a merge that must change nothing, and whose first problem must have this kind. Returns its problems."""
        before = self.target.dump()
        result = run_job(self.job(**options))
        assert result["outcome"] == "blocked" and result["problems"][0]["kind"] == kind, result
        assert self.target.dump() == before
        return result["problems"]

    def is_committed(self, request_id="mr-1"):
        merges = run_job({"job": "merges", "target": self.target.dsn, "wait_for": request_id})["merges"]
        return request_id in [each["request_id"] for each in merges]

    def report(self, entries="conflicts"):
        with contextlib.closing(sqlite3.connect(self.report_file)) as connection:
            return [json.loads(entry) for entry, in connection.execute(f"SELECT entry FROM {entries} ORDER BY number")]

    def drop(self):
        del _wal_by_diff_file[str(self.diff_file)]
        for database in {self.source, self.base, self.target}:
            database.drop()


def resolve(conflict, choice, **values):
    return {"id": conflict["id"], "version": conflict["version"], "choice": choice, "values": values}


def rules(**by_column):
    return [{"table": "*", "column": column, "rule": rule} for column, rule in by_column.items()]


def wait_for_waiter(database, condition="wait_event_type = 'Lock'"):
    wait_until(lambda: database.value(f"SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND {condition}"),
               what=f"a session with {condition}", interval=0.01)


def totals(result):
    """Returns the counts of a merge that are not zero."""
    return {name: count for name, count in result["totals"].items() if count}
