"""Counts the results of tests, and prints each failure and the cost of each step."""

import contextlib
import os
import pathlib
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
CORES = len(os.sched_getaffinity(0))
OUTPUT_LINES = 60
MOST_EXPENSIVE = 20
COSTS_FILE = ROOT / "build" / "test_seconds.txt"
# A prefix for commands. tini adopts the daemons that a test starts, so that their processor time is counted.
ADOPT_ORPHANS = ["tini", "-s", "--"]

_outcomes = []
_costs = []  # (processor seconds, elapsed seconds, name)
_begin = time.monotonic()


def add(name, ok, output="", processor_seconds=0.0, seconds=0.0):
    _outcomes.append(ok)
    _costs.append((processor_seconds, seconds, name))
    if not ok:
        print(f"FAILED {name}", *output.rstrip().splitlines()[-OUTPUT_LINES:], sep="\n    ", flush=True)


def _counts(outcomes):
    return f"{outcomes.count(True)} passed, {outcomes.count(False)} failed"


def _processor_seconds():
    """Returns the processor time of this process and of the children that it has waited for."""
    return sum(os.times()[:4])


@contextlib.contextmanager
def step(title):
    begin, processor_begin, first = time.monotonic(), _processor_seconds(), len(_outcomes)
    print(f"== {title} ...", flush=True)
    yield
    counts = f"{_counts(_outcomes[first:])}, " if _outcomes[first:] else ""
    print(f"== {title}: {counts}{time.monotonic() - begin:.0f} s, {_processor_seconds() - processor_begin:.0f} s of processor time",
          flush=True)


def finish():
    """Prints the summary, and returns the exit status."""
    if not _outcomes:
        add("no test has run. ./check --list and ./check --long --list print the names.", False)
    lines = ["processor  elapsed", *(f"{processor:7.1f} s {seconds:6.1f} s  {name}" for processor, seconds, name in sorted(_costs)[::-1])]
    COSTS_FILE.parent.mkdir(exist_ok=True)
    COSTS_FILE.write_text("\n".join(lines) + "\n")
    if len(_costs) > 1:
        print(f"== the most expensive tests ({COSTS_FILE.relative_to(ROOT)} has all)", *lines[:1 + MOST_EXPENSIVE], sep="\n")
    print(f"== in total: {(time.monotonic() - _begin) / 60:.1f} minutes, {_processor_seconds() / 60:.1f} minutes of processor time "
          f"on {CORES} cores")
    print(_counts(_outcomes))
    return 0 if all(_outcomes) else 1
