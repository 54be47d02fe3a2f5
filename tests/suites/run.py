#!/usr/bin/python3
"""Runs PostgreSQL's test suites on a Helium endpoint and compares Helium's redo with every WAL record's check image.

    tests/suites/run.py --source postgresql-15.18 --include INCLUDE_SERVER [--pgvector pgvector-0.8.0]
                        [--suites regress,isolation,contrib,pgvector] [--full-page-writes on|off] [--base-backups]
                        [--work DIR] [--json FILE]

The cluster runs with --check-redo and the endpoint with wal_consistency_checking=all. After the suites, the script
checks that:
- redo of every record produced the same page as PostgreSQL,
- every page of the compute equals the page in storage, and the visibility maps are correct,
- a compute without local files gives the same pg_dumpall output and passes pg_amcheck.

The exit status is 1 if a page or dump differs or a check fails. Tests with unexpected output are listed and their diffs
are saved under DIR, but they do not fail the run. The script ends only processes that it started. See docs/internals/testing.md.
"""

import argparse
import collections
import contextlib
import difflib
import getpass
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "integration")]

from harness import cluster as harness, failpoints  # noqa: E402
import record_types  # noqa: E402
import suites  # noqa: E402

SETTINGS = {"wal_consistency_checking": "all", "max_prepared_transactions": "64", "track_commit_timestamp": "on",
            "shared_buffers": "256MB", "autovacuum_naptime": "5s", "max_wal_size": "4GB",
            "compute_query_id": "regress"}  # pg_stat_statements is always loaded, and EXPLAIN would show query ids
CACHE_SETTINGS = {"wal_consistency_checking": "", "shared_buffers": "1MB"}


class BaseBackups:
    """Runs pg_basebackup on the endpoint repeatedly, which makes PostgreSQL log full-page images."""

    def __init__(self, server, directory):
        self.server, self.dir = server, directory
        self.done = self.failed = 0
        self.last_error = ""
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.loop)

    def loop(self):
        while not self.stopping.is_set():
            target = self.dir / "backup"
            result = self.server.tool("pg_basebackup", "-D", target, "-c", "fast", "-X", "none", "--no-manifest", "--no-sync")
            self.done += result.returncode == 0
            if result.returncode != 0:
                self.failed += 1
                self.last_error = result.stderr.strip()[-500:]
                self.stopping.wait(1)
            shutil.rmtree(target, ignore_errors=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()


class Run:
    def __init__(self, args, work):
        self.args, self.work = args, work
        self.tests_cache = args.cache_size or args.cache_stress
        self.problems = []
        self.suite_settings = {}
        self.report = {"suites": {}}

    def log(self, text):
        print(time.strftime("%H:%M:%S"), text, flush=True)

    def problem(self, text):
        self.problems.append(text)
        self.log(f"PROBLEM: {text}")

    # --- the cluster

    def start(self):
        bin_dir = pathlib.Path(self.args.pg_bin)
        init = [] if self.tests_cache else ["--check-redo"]
        if self.args.cache_stress:
            os.environ |= failpoints.env(cache_stress=True)
        if self.args.pg_distrib_dir:
            init += ["--pg-distrib-dir", self.args.pg_distrib_dir]
        elif self.args.pgvector:
            bin_dir = suites.copy_with_pgvector(bin_dir, self.args.pgvector, suites.headers(self.args.source, self.args.include),
                                                self.work / "postgresql")
            distrib = self.work / "distrib"
            distrib.mkdir()
            (distrib / f"v{self.args.pg_version}").symlink_to(bin_dir.parent)
            init += ["--pg-distrib-dir", str(distrib)]
        self.installation = suites.Installation(bin_dir, self.args.drivers)
        self.cluster = harness.Cluster(self.work / "cluster", init_options=init, tenant=False, auth=False)  # suites log in as any role
        self.cluster.create_tenant("--pg-version", str(self.args.pg_version))
        settings = SETTINGS | {"full_page_writes": self.args.full_page_writes, "wal_compression": self.args.wal_compression}
        self.settings = settings | (CACHE_SETTINGS if self.tests_cache else {})
        self.endpoint = self.cluster.endpoint(settings=self.settings, start=False)
        self.cluster.helium("endpoint", "set", "main", "--cache-size", self.args.cache_size or "auto")
        self.endpoint.start()
        self.server = suites.Server(self.installation, self.endpoint.pg_port, harness.USER)
        self.log(f"PostgreSQL {self.server.rows('SHOW server_version')[0][0]}, full_page_writes="
                 f"{self.args.full_page_writes}, base backups: {'yes' if self.args.base_backups else 'no'}")

    # --- the suites

    def run_suites(self):
        # dblink and postgres_fdw log in with the name of the server's OS user, and expect the session to have that
        # name.
        os_user_server = suites.Server(self.installation, self.server.port, self.installation.user or getpass.getuser())
        self.server.rows(f'CREATE ROLE "{os_user_server.user}" SUPERUSER LOGIN')
        files = self.installation_libraries("autoinc", "refint")
        if self.args.include:
            files.append(suites.build_regress_library(self.args.source, self.args.include, self.work))
        for suite in suites.chosen(self.args.suites, self.args.source, self.args.pgvector):
            self.apply_settings(suite.settings)
            begin = time.monotonic()
            server = os_user_server if suite.name.endswith(("dblink", "postgres_fdw")) else self.server
            ran, different = suite.run(server, self.work / suite.name, files)
            self.report["suites"][suite.name] = {"tests": ran, "different": different}
            self.log(f"{suite.name}: {ran} tests in {time.monotonic() - begin:.0f} s, output differs: "
                     f"{' '.join(different) or 'none'}")
            (self.check_cache if self.tests_cache else self.check_redo)()
        self.apply_settings({})

    def apply_settings(self, wanted):
        """Applies a suite's settings in addition to those of the run."""
        if wanted != self.suite_settings:
            defaults = {name: self.settings.get(name) for name in self.suite_settings}
            words = [f"--unset={name}" if value is None else f"-c{name}={value}" for name, value in (defaults | wanted).items()]
            self.suite_settings = wanted
            self.endpoint.stop("fast")
            self.cluster.helium("endpoint", "set", "main", *words)
            self.endpoint.start()

    def installation_libraries(self, *names):
        root = self.installation.bin.parent
        if self.args.pg_distrib_dir:
            root = pathlib.Path(self.args.pg_distrib_dir) / f"v{self.args.pg_version}"
        places = [root / "lib", root / "lib/postgresql"]
        return [place / f"{name}.so" for name in names for place in places if (place / f"{name}.so").exists()]

    # --- the oracle

    def check_redo(self):
        self.cluster.wait_for_ingest(self.endpoint.lsn(), timeout=3600)
        report = self.cluster.pageserver("GET", self.cluster.timeline_path() + "/oracle")
        for name, each in report["records"].items():
            if each["differences"]:
                self.problem(f"{name}: {each['differences']} of {each['compared']} differ: {each['first_difference']}")
        self.records = {name: each["compared"] for name, each in report["records"].items()}
        self.log(f"records: {report['compared']} pages compared, {report['differences']} differ")
        return report

    def check_cache(self):
        metric = self.endpoint.metric
        self.log(f"cache: {metric('cache_blocks_evicted_total'):.0f} blocks evicted, {metric('cache_blocks_evicted_unsettled_total'):.0f} "
                 f"of them unsettled; at most {(self.endpoint.dir / 'cache' / 'blocks').stat().st_size >> 20} MB")
        if self.args.cache_stress:
            self.log(f"{metric('cache_stress_compared_total'):.0f} were compared")
            if different := metric("cache_stress_differences_total"):
                self.problem(f"{different:.0f} evicted blocks differ from the pages in storage: see compute.log")

    def check_pages(self, when):
        result = self.cluster.run("verify", "main", "--pages", "--json", check=False, timeout=7200)
        if not result.stdout:
            self.problem(f"helium verify: {result.stderr.strip()}")
            return
        report = json.loads(result.stdout)
        self.report[f"pages {when}"] = report
        stored, compute = report["storage"]["pages"], report["compute"]
        self.log(f"pages {when}: {sum(stored['by_fork'].values())} stored pages of {stored['forks']} forks checked, with "
                 f"{stored['map_bits']} map bits; of the compute {compute['blocks_compared']} blocks, "
                 f"{compute['slru_pages_compared']} SLRU pages and {compute['fork_sizes_compared']} sizes compared; "
                 f"{report['differences']} differ")
        for difference in report["storage"]["first_differences"] + compute["first_differences"]:
            self.problem(f"{when}: {difference['what']}: {difference.get('kind', '')}: {difference['detail']}")

    def check_maps(self):
        tables = 0
        for database in self.server.databases():
            if database == "template0":
                continue
            self.server.tool("psql", "-qX", "-c", "CREATE EXTENSION IF NOT EXISTS pg_visibility", database=database)
            found = self.server.rows(
                "SELECT c.oid::regclass, (SELECT count(*) FROM pg_check_visible(c.oid)) + (SELECT count(*) FROM pg_check_frozen(c.oid)) "
                "FROM pg_class c WHERE c.relkind IN ('r', 'm', 't') AND c.relpersistence = 'p' AND c.relam = 2", database)
            tables += len(found)
            for name, wrong in found:
                if wrong != "0":
                    self.problem(f"{database}: {wrong} rows of {name} do not match its visibility map")
        self.log(f"visibility maps: {tables} tables checked")

    # --- a compute without local files

    def dump(self, name):
        if self.args.pg_version > self.installation.version():
            return self.table_checksums(name)
        result = self.server.tool("pg_dumpall", "--no-unlogged-table-data")
        (self.work / name).write_text(result.stdout)
        if result.returncode != 0:
            self.problem(f"pg_dumpall: {result.stderr.strip()[-1000:]}")
        return result.stdout

    def table_checksums(self, name):
        """Writes the row count and a checksum of each table. Replaces a dump when the server is newer than pg_dump."""
        lines = []
        for database in self.server.databases():
            queries = [row[0] for row in self.server.rows(
                "SELECT format('SELECT %L, count(*), sum(hashtextextended(t::text, 0)::numeric) FROM %s t', c.oid::regclass, "
                "c.oid::regclass) FROM pg_class c WHERE c.relkind IN ('r', 'm') AND c.relpersistence = 'p' ORDER BY c.oid", database)]
            for first in range(0, len(queries), 100):
                rows = self.server.rows(" UNION ALL ".join(queries[first:first + 100]), database)
                lines += [f"{database} {' '.join(row)}" for row in rows]
        # Sort the lines, because the branches of a UNION ALL may run in parallel.
        (self.work / name).write_text("\n".join(sorted(lines)))
        return "\n".join(sorted(lines))

    @staticmethod
    def without_keys(dump):
        """Returns the dump's lines, except those with the random key that each pg_dump call generates."""
        return [line for line in dump.splitlines() if not line.startswith(("\\restrict ", "\\unrestrict "))]

    def check_restart_without_local_files(self):
        self.check_counters()
        before = self.dump("before.sql")
        self.endpoint.stop("fast")
        self.endpoint.wipe()
        self.endpoint.start()
        self.server.port = self.endpoint.pg_port
        after = self.dump("after.sql")
        ahead = 0
        before, after = (self.without_keys(dump) for dump in (before, after))
        lines = [line for line in difflib.unified_diff(before, after, lineterm="", n=0)
                 if line[:1] in "+-" and not line.startswith(("---", "+++"))]
        # WAL does not record a sequence's position within the 32 values that it logs ahead, so it continues after them.
        setval = re.compile(r"^[+-]SELECT pg_catalog\.setval\('(.*)', (-?\d+), (?:true|false)\);$")
        values = collections.defaultdict(dict)
        for line in list(lines):
            if match := setval.match(line):
                values[match.group(1)][line[0]] = int(match.group(2))
                lines.remove(line)
        for name, value in values.items():
            if len(value) == 2:
                ahead += 1
            else:
                lines.append(f"setval of {name}: {value}")
        for line in lines[:20]:
            self.problem(f"pg_dumpall differs: {line[:200]}")
        self.report["dump"] = {"lines": len(before), "differ": len(lines), "sequences_ahead": ahead}
        self.log(f"pg_dumpall: {len(before)} lines, {len(lines)} differ, {ahead} sequences have advanced")

    def check_counters(self):
        """Crashes with open write transactions, and checks that the counters restart above all values already
        assigned."""
        def counters():
            (row,) = self.server.rows("SELECT split_part(next_xid, ':', 2), next_multixact_id, next_multi_offset, "
                                      "oldest_xid, oldest_multi_xid, next_oid FROM pg_control_checkpoint()")
            return [int(value) for value in row]
        self.endpoint.sql("CREATE TABLE IF NOT EXISTS suites_open (id int)")
        self.endpoint.sql("CHECKPOINT")
        before = counters()
        connection = self.endpoint.connect(autocommit=False)
        connection.execute("INSERT INTO suites_open VALUES (1)")
        connection.execute("SAVEPOINT s")
        connection.execute("INSERT INTO suites_open VALUES (2)")
        xid = connection.execute("SELECT max(xmin::text::bigint) FROM suites_open").fetchone()[0]
        self.endpoint.sql("SELECT pg_switch_wal()")
        self.endpoint.stop("immediate")
        with contextlib.suppress(Exception):
            connection.close()
        self.endpoint.start()
        self.endpoint.sql("CHECKPOINT")
        after = counters()
        self.log(f"counters before and after a crash: {before} {after}, open xid {xid}")
        if after[0] <= xid or any(now < then for then, now in zip(before, after)):
            self.problem(f"counters decreased: {before}, then {after}, with {xid} in use")
        if self.endpoint.value("SELECT count(*) FROM suites_open") != 0:
            self.problem("rows of a transaction that never committed are visible")

    def amcheck(self):
        result = self.server.tool("pg_amcheck", "--all", "--heapallindexed", "--parent-check", "--rootdescend",
                                  "--install-missing", "--jobs=2")
        (self.work / "amcheck").write_text(result.stdout + result.stderr)
        # The notice that amcheck is already installed is not a finding.
        lines = [line for line in (result.stdout + result.stderr).strip().splitlines() if not line.startswith("NOTICE:")]
        for line in lines[:20]:
            self.problem(f"pg_amcheck: {line}")
        if result.returncode != 0 and not lines:
            self.problem(f"pg_amcheck: exit status {result.returncode}")
        self.report["amcheck"] = {"status": result.returncode, "lines": len(lines)}
        self.log(f"pg_amcheck: exit status {result.returncode}, {len(lines)} lines")

    # --- the whole run

    def run(self):
        self.start()
        with contextlib.ExitStack() as stack:
            backups = None
            if self.args.base_backups:
                directory = self.work / "backups"
                directory.mkdir()
                directory.chmod(0o777)
                backups = stack.enter_context(BaseBackups(self.server, directory))
            self.run_suites()
        if backups:
            self.report["base_backups"] = {"done": backups.done, "failed": backups.failed}
            self.log(f"base backups: {backups.done} done, {backups.failed} failed {backups.last_error}")
            if not backups.done:
                self.problem(f"no base backup succeeded: {backups.last_error}")
        self.check_maps()
        self.check_pages("before")
        self.check_restart_without_local_files()
        self.amcheck()
        self.check_maps()
        self.check_pages("after")
        if not self.tests_cache:
            report = self.check_redo()
            self.report |= {"compared": report["compared"], "differences": report["differences"], "records": self.records}
            print(record_types.table(self.records, self.args.pg_version))
        for path in self.cluster.unexpected_log_lines():
            self.log(f"log: {path[:300]}")


def main():
    os.environ["HELIUM_COLD"] = "1"  # After a restart, pages must come from storage.
    system_postgres = pathlib.Path(__file__).resolve().parents[2] / "scripts" / "system_postgres"
    system_bin = subprocess.check_output([system_postgres], text=True).strip()
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--source", type=pathlib.Path, required=True, help="PostgreSQL source tree that contains the suites")
    parser.add_argument("--include", help="server headers (pg_config --includedir-server), to build regress.so and pgvector; "
                        "without them the tests that need regress.so differ")
    parser.add_argument("--pgvector", type=pathlib.Path, help="a source tree of pgvector")
    parser.add_argument("--suites", default=",".join(suites.NAMES), type=lambda text: text.split(","))
    parser.add_argument("--full-page-writes", default="off", choices=["on", "off"])
    parser.add_argument("--wal-compression", default="lz4", help="compression of the check images; change it if the server lacks lz4")
    parser.add_argument("--cache-size", help="test the cache instead of redo, with this cache size and 1 MB of shared buffers")
    parser.add_argument("--cache-stress", action="store_true", help="test a cache that evicts every block after comparing it with storage")
    parser.add_argument("--base-backups", action="store_true", help="run pg_basebackup in a loop during the suites")
    parser.add_argument("--pg-bin", default=system_bin, help="directory with psql, pg_dumpall and pg_amcheck")
    parser.add_argument("--drivers", help="directory with regress/pg_regress and isolation/; default: the installation's pgxs")
    parser.add_argument("--pg-version", type=int, default=int(subprocess.check_output([system_postgres, "--version"])))
    parser.add_argument("--pg-distrib-dir", help="as for 'helium init'; the default is the installation of --pg-bin")
    parser.add_argument("--work", type=pathlib.Path, help="working directory; it is not removed if this option is given")
    parser.add_argument("--json", type=pathlib.Path, help="write the results to this file")
    args = parser.parse_args()
    unknown = set(args.suites) - set(suites.NAMES)
    if unknown:
        parser.error(f"--suites: {' '.join(unknown)} is not one of {' '.join(suites.NAMES)}")
    if args.pgvector and args.pg_distrib_dir:
        parser.error("--pgvector cannot be used with --pg-distrib-dir, because it is built into a copy of the --pg-bin installation")
    args.source = args.source.resolve()

    work = args.work or pathlib.Path(tempfile.mkdtemp(prefix="suites_"))
    work = work.resolve()
    work.mkdir(parents=True, exist_ok=True)
    work.chmod(0o755)
    run = Run(args, work)
    try:
        run.run()
    finally:
        if hasattr(run, "cluster"):
            run.cluster.destroy()
        if args.json:
            args.json.write_text(json.dumps(run.report | {"problems": run.problems}, indent=1))
        if not args.work:
            shutil.rmtree(work, ignore_errors=True)
    print(f"{len(run.problems)} problems")
    return 1 if run.problems else 0


if __name__ == "__main__":
    sys.exit(main())
