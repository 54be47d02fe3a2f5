"""Compares databases of a stock PostgreSQL server with helium_diff, with pg_dump as the oracle."""

import difflib
import itertools
import json
import re
import subprocess

import psycopg
import pytest

import merge_support
from harness import failpoints
from harness.cluster import PG_DISTRIB_DIR, free_port_block
from harness.directories import cluster_directory
from harness.stock_server import StockServer

VERSIONS = [pytest.param(version, marks=[] if version == 18 else [pytest.mark.long]) for version in range(14, 20)
            if (PG_DISTRIB_DIR / f"v{version}").exists()]
_numbers = itertools.count()


@pytest.fixture(scope="module", params=VERSIONS)
def schema_server(request):
    """The ordinary role `app` owns the databases. It is a member of `team`, and `reader` is unrelated."""
    with cluster_directory() as path:
        server = StockServer(path / "data", free_port_block(), request.param, autovacuum="off",
                             wal_level="logical", full_page_writes="off", wal_keep_size="128MB")
        with server.initdb():
            server.sql('CREATE ROLE app LOGIN; CREATE ROLE team; CREATE ROLE reader; CREATE ROLE "Odd role"; GRANT team TO app')
            yield server


@pytest.fixture
def states(schema_server, tmp_path):
    """Returns a function that creates States from the SQL of their fork."""
    created = []

    def make(sql):
        while created:
            created.pop().drop()
        created.append(States(schema_server, tmp_path, sql))
        return created[-1]

    yield make
    for each in created:
        each.drop()


def run_job(env=None, **job):
    return merge_support.run_job(job, env)


class ScriptError(Exception):
    pass


class Database:
    def __init__(self, server, template=None):
        self.server, self.name = server, f"state_{next(_numbers)}"
        self.dsn = f"host=127.0.0.1 port={server.pg_port} user=app dbname={self.name}"
        strategy = "STRATEGY FILE_COPY" if server.version >= 15 else ""
        server.sql(f"CREATE DATABASE {self.name} OWNER app TEMPLATE {template.name if template else 'template0'} {strategy}")

    def connect(self):
        return psycopg.connect(self.dsn, autocommit=True)

    def tool(self, name, *arguments, user="app", **options):
        return subprocess.run([PG_DISTRIB_DIR / f"v{self.server.version}" / "bin" / name, "-d", f"{self.dsn} user={user}", *arguments],
                              capture_output=True, text=True, **options)

    def run(self, script, user="app"):
        """Runs a script with psql. The line `\\if :v15` tests for PostgreSQL 15 or later."""
        versions = [f"--set=v{version}={self.server.version >= version}" for version in range(15, 20)]
        result = self.tool("psql", "-Xq", "-v", "ON_ERROR_STOP=1", *versions, "-f", "-", user=user, input=script)
        if result.returncode != 0:
            line = int(re.findall(r":(\d+): ERROR", result.stderr + ":1: ERROR")[0])
            raise ScriptError(result.stderr + "\n".join(script.split("\n")[max(0, line - 3):line]))

    def contents(self):
        """Returns the schema as pg_dump prints it, and the sorted rows and the values of the sequences."""
        result = self.tool("pg_dump", "--exclude-schema=helium", user=self.server.user)
        assert result.returncode == 0, result.stderr
        rows = []

        def take_rows(found):
            columns = re.findall(r'(?:"(?:[^"]|"")*"|[^", ]+)', found[2] or "")
            rows.extend(f"{found[1]}: {sorted(zip(columns, line.split(chr(9))))}" for line in found[3].split("\n")[:-1])
            return ""

        schema = re.sub(r"^COPY (.*?) (?:\(([^\n]*)\))? FROM stdin;\n(.*?)^\\\.$", take_rows, result.stdout, flags=re.M | re.S)
        # PostgreSQL 19 gives each column this option by itself, with a value that differs between databases.
        schema = re.sub(r"^ALTER [^;]* SET \(pg_attver=\d+\);$|pg_attver=\d+, |, pg_attver=\d+", "", schema, flags=re.M)
        lines = [line for line in schema.splitlines() if line and not line.startswith(("--", "\\restrict", "\\unrestrict"))]
        grants = [line for line in lines if line.startswith(("GRANT ", "REVOKE ", "ALTER DEFAULT PRIVILEGES "))]
        return [line for line in lines if line not in grants] + sorted(grants), sorted(rows)  # The order of grants has no effect.

    def drop(self):
        self.server.sql(f"DROP DATABASE {self.name} WITH (FORCE)")


def assert_same_contents(actual, expected, context, any_column_order=False):
    def lines(contents):
        schema, rows = contents
        return (sorted(line.rstrip(",") for line in schema) if any_column_order else schema) + rows

    difference = list(difflib.unified_diff(lines(expected), lines(actual), "expected", "actual", lineterm="", n=2))
    if difference:
        pytest.fail("\n".join(difference[:80]) + "\n" + context, pytrace=False)


class States:
    """Two databases, `a` and `b`, that began as copies with the same OIDs."""

    def __init__(self, server, directory, sql):
        self.directory = directory
        self.a = Database(server)
        self.a.run("ALTER SCHEMA public OWNER TO app; GRANT ALL ON SCHEMA public TO team;"
                   f"GRANT CREATE ON DATABASE {self.a.name} TO team", user=server.user)
        self.a.run(sql)
        self.b = Database(server, self.a)
        self.wal = merge_support.StockWal(server)
        with server.connect() as connection:
            connection.execute(f"GRANT CREATE ON DATABASE {self.b.name} TO team; CREATE TEMPORARY TABLE marker ()")
            next_oid, next_xid = connection.execute(
                "SELECT 'marker'::regclass::oid::bigint, pg_current_xact_id()::text::bigint").fetchone()
        self.fork = {"timeline_id": "0" * 32, "lsn": "0/0", "next_oid": next_oid, "next_xid": next_xid}

    def diff(self, old, new, is_linear=True, **options):
        """Returns the path of a diff file. `is_linear` tells that only one of the databases has changed."""
        blocks, path = self.directory / "blocks.json", self.directory / f"{next(_numbers)}.diff"
        blocks.write_text(json.dumps({"fork": self.fork and self.fork | {"is_linear": is_linear}, "all_blocks": True, "files": []}))
        self.wal.serve(path)
        run_job(job="diff", a=old.dsn, b=new.dsn, full=True, changed_blocks=blocks, output=path,
                env=failpoints.env(databases_are_copies=True), **options)
        return path

    def script(self, old, new, **options):
        """Returns the script of `diff --sql`, and the objects that it cannot migrate."""
        path = self.diff(old, new, for_merge=False, **options)
        result = run_job(job="sql", diff_file=path, output=path.with_suffix(".sql"))
        return path.with_suffix(".sql").read_text(), [each["object"] for each in result["unsupported"]]

    def merge(self, diff_file, mode="commit", base=None, **options):
        """Merges a diff into A, and returns the job's result. `base` is a copy of A from before A has changed."""
        return run_job(job="merge", diff_file=diff_file, report_file=diff_file.with_suffix(".report"), target=self.a.dsn,
                       base=(base or self.a).dsn, mode=mode, request_id=f"mr-{next(_numbers)}",
                       source={"branch_id": "br-b", "timeline_id": "1" * 32, "lsn": "0/1000"}, **options)

    def check_scripts(self, context="", is_linear=True):
        """Checks that the scripts turn A into B, and B into A. Returns the first script."""
        directions = [(old, new.contents(), *self.script(old, new, is_linear=is_linear))
                      for old, new in [(self.a, self.b), (self.b, self.a)]]
        for old, expected, script, unsupported in directions:
            path = self.directory / ("a_to_b.sql" if old is self.a else "b_to_a.sql")
            path.write_text(f"{script}\n/* {context} */\n")
            assert unsupported == [], path
            try:
                old.run(script)
            except ScriptError as error:
                raise pytest.fail.Exception(f"{error}\nThe script is in {path}", pytrace=False) from None
            assert_same_contents(old.contents(), expected, f"The script is in {path}", "in a different order" in script)
        return directions[0][2]

    def drop(self):
        self.a.drop()
        self.b.drop()
