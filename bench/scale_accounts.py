#!/usr/bin/python3
"""Measures a small project's page reads beside each heavy or hostile neighbour. The target is at most twice its p99 alone.

The neighbour's PostgreSQL and the clients run on the same machine, so the result includes their waits for a processor.
With --realtime-client, the measuring client does not wait, as if it ran on another machine."""

import argparse
import os
import pathlib
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "integration"))
from harness.cluster import Cluster  # noqa: E402
from harness.neighbours import NEIGHBOURS, SmallProject  # noqa: E402


def p99_microseconds(seconds):
    return statistics.quantiles(seconds, n=100)[98] * 1e6


def measure(neighbour, seconds_alone):
    with tempfile.TemporaryDirectory(prefix="helium-bench-") as directory:
        pathlib.Path(directory).chmod(0o755)
        cluster = Cluster(directory, tenant=False, init_options=["--num-safekeepers", "1"])
        try:
            small = SmallProject(cluster)
            end = time.monotonic() + seconds_alone
            return small.work_while(lambda: time.monotonic() < end), small.work_beside(neighbour)
        finally:
            cluster.destroy()


def main(argv):
    names = [each.__name__ for each in NEIGHBOURS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--small", action="store_true", help="measure only one neighbour, briefly")
    parser.add_argument("--neighbours", nargs="+", choices=names, default=names)
    parser.add_argument("--realtime-client", action="store_true", help="run the measuring client at real-time priority (needs root)")
    options = parser.parse_args(argv)
    if options.realtime_client:
        os.sched_setscheduler(0, os.SCHED_FIFO | os.SCHED_RESET_ON_FORK, os.sched_param(1))
    print("| neighbour | reads | p99 alone, µs | p99 beside it, µs | ratio | growth of the pageserver, MB | of the safekeeper, MB |")
    print("| --- |" + " ---: |" * 6)
    for name in ["gaps"] if options.small else options.neighbours:
        alone, beside = measure(NEIGHBOURS[names.index(name)], 1 if options.small else 5)
        before, after = p99_microseconds(alone), p99_microseconds(beside.seconds)
        print(f"| {name.replace('_', ' ')} | {len(beside.seconds)} | {before:.0f} | {after:.0f} | {after / before:.1f} "
              f"| {beside.growth['pageserver']} | {beside.growth['sk1']} |", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
