"""Runs pgbench behind the slow store, with compaction and garbage collection, and reports whether throughput and memory stay level."""

import argparse
import re
import statistics
import subprocess

from engine_support import metrics
from harness.control_plane import ControlPlaneCluster
from harness.memory import resident_megabytes
from scale_backup import s3_cluster
from servers import PG_BIN

INTERVAL_SECONDS = 10
SUMS = """SELECT ARRAY[(SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
                       (SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history)]"""


def sample(cluster, branch, store):
    """Returns the memory of each process, and the work of the engine so far. Sizes are megabytes."""
    values = metrics(cluster)

    def total(name):
        return int(sum(value for key, value in values.items() if key.startswith("pageserver_" + name)))

    with store.lock:
        stored = sum(len(content) for content, _ in store.objects.values())
    pids = {"pageserver": cluster.pid("pageserver"), "safekeeper": cluster.pid("sk1"), "agent": branch.agent_pid()}
    return {name: resident_megabytes(pid) for name, pid in pids.items()} | {
        "level0": total("level0_layers"), "jobs": total("jobs_total"), "wal": total("last_record_lsn") >> 20,
        "cutoff": total("oldest_lsn") >> 20, "stored": stored >> 20}


def run_pgbench(cluster, branch, store, options):
    samples = []
    command = [PG_BIN / "pgbench", "-n", f"-c{options.clients}", "-Mprepared", f"-T{options.seconds}", f"-P{INTERVAL_SECONDS}", branch.uri]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as pgbench:
        for line in pgbench.stderr:
            if progress := re.match(r"progress: (\d+)\S* s, (\d+)", line):
                samples.append({"second": int(progress[1]), "tps": int(progress[2])} | sample(cluster, branch, store))
                line = ", ".join(f"{name} {value}" for name, value in samples[-1].items())
            print(line.rstrip(), flush=True)
    assert pgbench.returncode == 0
    return samples


def report(samples):
    rates = [each["tps"] for each in samples]
    median, third = statistics.median(rates), len(samples) // 3
    print(f"transactions per second: median {median:.0f}, slowest {INTERVAL_SECONDS} s {min(rates)}, ratio {min(rates) / median:.2f} (target: 0.5)")
    for name in "pageserver", "safekeeper", "agent":
        print(f"highest memory of the {name} in each third, MB:", *(max(each[name] for each in samples[i * third:][:third]) for i in range(3)))
    jobs, wal, cutoff = (samples[-1][name] - samples[0][name] for name in ("jobs", "wal", "cutoff"))
    print(f"{jobs} compaction jobs and {wal} MB of WAL; the cutoff advanced by {cutoff} MB")


def main(argv):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=int, default=700, help="pgbench's scale (default: 700, which is 10 GB)")
    parser.add_argument("--seconds", type=int, default=1800)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--pageserver-memory", default="1GB", help="small enough that the caches fill early in the run (default: 1GB)")
    options = parser.parse_args(argv)
    with s3_cluster(ControlPlaneCluster, 1, "--pageserver-memory", options.pageserver_memory) as (cluster, store):
        store.slow_down()
        branch = cluster.api.project(history_retention_seconds=120)
        subprocess.run([PG_BIN / "pgbench", "-i", "-IdtGvp", f"-s{options.scale}", branch.uri], check=True)
        print("size:", branch.sql("SELECT pg_size_pretty(pg_database_size(current_database()))"), flush=True)
        report(run_pgbench(cluster, branch, store, options))
        sums = branch.child().sql(SUMS)
        assert len(set(sums)) == 1 and sums == branch.sql(SUMS), sums
        print("the balances on a new branch agree with the history")
