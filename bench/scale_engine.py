"""Prints what compaction and a change of the index cost as a database grows.

The real engine runs with scaled constants, or with invented layers (src/pageserver/layer/testing/scale_runs.h).
Build the program first: ninja -C build layer_scale_bench
"""

import argparse
import json
import pathlib
import subprocess

from engine_support import plot

PROGRAM = pathlib.Path(__file__).resolve().parent.parent / "build" / "bin" / "layer_scale_bench"


def run(*arguments):
    return json.loads(subprocess.check_output([PROGRAM, *map(str, arguments)]))


def writes(sizes):
    return {"bytes written for each byte ingested": {
        pattern: [run("store", size, 8, "idle", pattern, 2.5)["amplification"] for size in sizes]
        for pattern in ("uniform", "skewed", "appending")}}


def pause(sizes):
    return {"GB rewritten between two level 0 jobs": {
        "while ingest waits": [run("picker", size, min(16 * size, 4096), "saturated", "uniform", 1.3)["pause_gb"] for size in sizes]}}


def index(sizes):
    costs = [run("index", size) for size in sizes]
    changes = ("flush", "lease", "cutoff", "job")
    return {"processor ms for a change of the index": {change: [cost[change]["cpu_ms"] for cost in costs] for change in changes},
            "kB of index written": {**{change: [cost[change]["bytes"] >> 10 for cost in costs] for change in changes},
                                    "whole index": [cost["whole_bytes"] >> 10 for cost in costs]}}


ROWS = {"writes": (writes, [4, 16, 64, 256, 1024]), "pause": (pause, [4, 16, 64, 256, 1024]), "index": (index, [64, 256, 1024, 4096, 16384])}


def main(argv=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--short", action="store_true", help="measure only the two smallest sizes")
    parser.add_argument("--plots", type=pathlib.Path, help="the directory that gets a plot of each row, such as docs/plots")
    arguments = parser.parse_args(argv)
    if not PROGRAM.exists():
        parser.error("the program is missing. Run: ninja -C build layer_scale_bench")
    for name in arguments.rows:
        measure, sizes = ROWS[name]
        sizes = sizes[:2] if arguments.short else sizes
        results = measure(sizes)
        for unit, lines in results.items():
            for title, values in lines.items():
                print(f"{unit}, {title}, at {' / '.join(map(str, sizes))} GB: {' / '.join(map(str, values))}", flush=True)
        if arguments.plots:
            unit, lines = next(iter(results.items()))
            plot(arguments.plots / f"{name}_by_size.svg", "size of the database, GB", sizes, lines, unit)


if __name__ == "__main__":
    main()
