"""Runs the diff job of helium_diff directly against two endpoints, without the control plane, and reads its file."""

import collections
import contextlib
import dataclasses
import json
import os
import re
import sqlite3
import subprocess

import psycopg

from harness.cluster import BIN, PASSWORD

ROLE = "shop_owner"
SETTINGS = {"autovacuum": "off", "max_prepared_transactions": 10}


@dataclasses.dataclass
class State:
    """A timeline and an LSN, and an endpoint that shows their rows."""
    endpoint: object
    lsn: str
    is_static: bool = True

    def __str__(self):
        return f"{self.endpoint.name} ({self.endpoint.branch} at {self.lsn})"


@dataclasses.dataclass
class Diff:
    summary: dict
    # The changed rows by (name in A, name in B), where a missing side is None. A row is (change, count, old, new), and
    # the last two are lines of COPY's text format.
    rows: dict
    path: object

    def of(self, name):
        """Returns the rows of a table by its name in B, or else in A, with each line as a tuple of its fields."""
        def fields(line):
            return tuple(None if field == r"\N" else field for field in line.split("\t"))
        return [(change, count, fields(old) if change != "insert" else None, fields(new) if change != "delete" else None)
                for (a, b), rows in self.rows.items() if (b or a) == f"public.{name}" for change, count, old, new in rows]

    def table(self, name):
        return next(table for table in self.summary["tables"] if (table["b"] or table["a"])["name"] == name)

    def content(self, with_sequences=True):
        """Returns what must not depend on the method of the comparison."""
        return {"rows": self.rows, "tables": self.summary["tables"], "not_compared": self.summary["not_compared"],
                "sequences": self.summary["sequences"] if with_sequences else None}


class JobError(Exception):
    def __init__(self, error):
        super().__init__(error["message"])
        self.code = error["code"]


def create_owner(endpoint):
    endpoint.sql(f"CREATE ROLE {ROLE} LOGIN PASSWORD '{PASSWORD}'; ALTER DATABASE postgres OWNER TO {ROLE}; "
                 f"ALTER SCHEMA public OWNER TO {ROLE}")


def connection_of(endpoint, role=ROLE):
    return {"host": "127.0.0.1", "port": endpoint.pg_port, "dbname": "postgres", "user": role, "password": PASSWORD}


def connect(endpoint):
    return psycopg.connect(**connection_of(endpoint), autocommit=True, prepare_threshold=None, options="-c TimeZone=UTC")


def lease(endpoint):
    """Returns the last position of the endpoint's branch at which a compute can start, and retains it."""
    cluster = endpoint.cluster
    # A commit flushes the WAL of the open transactions too.
    endpoint.sql("SELECT pg_logical_emit_message(true, 'test', '')")
    cluster.wait_for_ingest(lsn := endpoint.lsn(), endpoint.timeline_id)
    return cluster.pageserver("POST", cluster.timeline_path(endpoint.timeline_id) + "/lsn_lease", {"lsn": lsn})["lsn"]


def static_state(endpoint, name, lsn=None):
    """Starts a static compute at an LSN of the endpoint's branch, by default at the newest."""
    lsn = lsn or lease(endpoint)
    return State(endpoint.cluster.endpoint(name, endpoint.branch, options=["--lsn", lsn]), lsn)


def collect_garbage(endpoint, with_images=True):
    """Removes the branch's history, except for its branch points and leases."""
    cluster, config = endpoint.cluster, f"/v1/tenant/{endpoint.cluster.tenant_id}/config"
    path = cluster.timeline_path(endpoint.timeline_id)
    cluster.wait_for_ingest(endpoint.lsn(), endpoint.timeline_id)
    lsn = cluster.checkpoint(endpoint.timeline_id)["disk_consistent_lsn"]
    before = cluster.pageserver("GET", config)
    cluster.pageserver("PUT", config, {"pitr_interval_seconds": 0})
    cluster.pageserver("PUT", path + "/gc")
    cluster.pageserver("PUT", config, {"pitr_interval_seconds": before["pitr_interval_seconds"]})
    while not cluster.pageserver("PUT", f"{path}/compact?{'images_upto_lsn' if with_images else 'upto_lsn'}={lsn}")["done"]:
        pass


def changed_blocks(a, b, **fields):
    cluster = a.endpoint.cluster
    states = {name: {"timeline_id": state.endpoint.timeline_id, "lsn": state.lsn} for name, state in (("a", a), ("b", b))}
    return cluster.pageserver("POST", f"/v1/tenant/{cluster.tenant_id}/changed_blocks", states | fields)


def run_job(job, env=None):
    done = subprocess.run([BIN / "helium_diff"], input=json.dumps(job), capture_output=True, text=True, timeout=300,
                          env=os.environ | (env or {}))
    assert done.stdout and not done.stderr, f"helium_diff ended with status {done.returncode}: {done.stderr}"
    last = json.loads(done.stdout.splitlines()[-1])
    assert done.returncode == (1 if "error" in last else 0)
    if "error" in last:
        raise JobError(last["error"])
    return last["result"]


def diff_job(a, b, blocks=None, **fields):
    directory = a.endpoint.cluster.dir
    (directory / "blocks.json").write_text(json.dumps(blocks or changed_blocks(a, b)))
    return {"job": "diff", "for_merge": False, "a": connection_of(a.endpoint), "b": connection_of(b.endpoint),
            "changed_blocks": str(directory / "blocks.json"), "output": str(directory / "diff.sqlite")} | fields


def diff(a, b, blocks=None, env=None, **fields):
    """Compares two states. The next call replaces the file of the result."""
    job = diff_job(a, b, blocks, **fields)
    return read_diff(job["output"], run_job(job, env))


def read_diff(path, summary=None):
    rows = {}
    with contextlib.closing(sqlite3.connect(path)) as file:
        summary = summary or json.loads(file.execute("SELECT json FROM documents WHERE name = 'summary'").fetchone()[0])
        for table in summary["tables"]:
            names = tuple(table[side] and "{schema}.{name}".format(**table[side]) for side in "ab")
            rows[names] = [({1: "insert", 2: "update", 3: "delete"}[change], count, old.decode(), new.decode())
                           for change, count, old, new in file.execute(
                               "SELECT change, count, old_line, new_line FROM rows r, tables t "
                               "WHERE t.id = ? AND r.id >= first_row AND r.id < end_row ORDER BY r.id", [table["id"]])]
    return Diff(summary, rows, path)


def read_tables(endpoint):
    """Returns {name: (column names, rows)} for the logged tables that are not partitions. A row is a list of fields in
    COPY's text format."""
    tables = {}
    with connect(endpoint) as connection:
        connection.execute("SET search_path = pg_catalog")
        for name, source, columns, select_list in connection.execute("""
                SELECT relnamespace::regnamespace || '.' || relname,
                       CASE relkind WHEN 'r' THEN 'ONLY ' ELSE '' END || c.oid::regclass,
                       array_agg(attname::text ORDER BY attnum), string_agg(quote_ident(attname), ', ' ORDER BY attnum)
                FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
                WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition
                  AND relpersistence = 'p'
                GROUP BY c.oid""").fetchall():
            with connection.cursor().copy(f"COPY (SELECT {select_list} FROM {source}) TO STDOUT") as copy:
                text = b"".join(map(bytes, copy)).decode()
            tables[name] = (columns, [line.split("\t") for line in text.split("\n")[:-1]])
    return tables


def check_against_rows(result, tables_of_a, tables_of_b):
    """Checks without any code of helium_diff that the changed rows turn each listed table of A into that of B."""
    for table, ((name_in_a, name_in_b), changes) in zip(result.summary["tables"], result.rows.items()):
        def lines(tables, name, field):
            columns, rows = tables[name] if name else ([], [])
            sources = [columns.index(column[field]) if name and column[field] else
                       r"\N" if column["fill"] is None else re.sub(r"\\", r"\\\\", column["fill"]) for column in table["columns"]]
            return collections.Counter("\t".join(row[each] if isinstance(each, int) else each for each in sources) for row in rows)

        before, after = lines(tables_of_a, name_in_a, "old_name"), lines(tables_of_b, name_in_b, "name")
        removed, added = collections.Counter(), collections.Counter()
        for change, count, old, new in changes:
            if change != "insert":
                removed[old] += count
            if change != "delete":
                added[new] += count
        assert (removed, added) == (before - after, after - before), f"the rows of {name_in_b or name_in_a}"
