"""Reads, updates, branches and diffs a table of 1 TB, and compares a branch and a wake with those of 1 GB."""

import argparse
import pathlib
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "integration"))
from harness.control_plane import ControlPlaneCluster  # noqa: E402
from harness.directories import cluster_directory  # noqa: E402
from harness.large_table import LargeTable  # noqa: E402
from servers import timed  # noqa: E402


def branch_and_wake(table):
    """Returns the seconds until a new branch, and then its woken endpoint, has returned a row."""
    def read(branch):
        with table.connect(branch) as session:
            assert session.execute(f"SELECT n FROM large WHERE ctid = '({table.blocks // 2},1)'").fetchone()[0] == table.blocks // 2
        return branch

    branch, creation = timed(lambda: read(table.root.child()))
    branch.api("POST", branch.endpoint + "/suspend")
    _, wake = timed(lambda: read(branch))
    branch.api("DELETE", branch.path)
    return creation, wake


def measure(cluster, gigabytes):
    tables = []
    for size in (1, gigabytes):
        table, seconds = timed(lambda: LargeTable(cluster, size))
        print(f"{size} GB: import {seconds:.0f} s, reads, updates and diff {timed(table.read_and_update)[1]:.1f} s", flush=True)
        tables.append(table)
    rounds = [[branch_and_wake(table) for table in tables] for _ in range(9)]
    for i, name in enumerate(("branch", "wake")):
        small, large = (statistics.median(each[size][i] for each in rounds) for size in (0, 1))
        print(f"{name} to the first row: {small:.2f} s with 1 GB, {large:.2f} s with {gigabytes} GB, ratio {large / small:.1f} (target: at most 2)")
    print(f"peak memory of the pageserver: {table.pageserver_peak_megabytes()} MB (target: at most 2048)")


def main(argv):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gigabytes", type=int, default=1024)
    options = parser.parse_args(argv)
    with cluster_directory(on_disk=True) as directory:
        cluster = ControlPlaneCluster(pathlib.Path(directory) / "cluster")
        try:
            measure(cluster, options.gigabytes)
        finally:
            cluster.destroy()
