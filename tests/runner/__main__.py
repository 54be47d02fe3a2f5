"""The program behind ./check. It selects tests, builds only what they need, and runs them."""

import argparse
import signal
import subprocess
import sys

from runner import fuzzers, long_groups, python_tests, report, simulation, unit_tests
from runner.builds import BuildError, build
from runner.report import ROOT


def run_default_tests():
    sanitized = python_tests.select("sanitized and not long")
    tests = [test for test in python_tests.select("not long") if test not in sanitized]
    build("release", ["link_checks", "vfs_dir_agent", *python_tests.targets(tests)])
    python_tests.run(tests)
    build("asan", ["link_checks", *unit_tests.programs("asan"), *python_tests.daemon_targets("asan"), *fuzzers.select()])
    unit_tests.run_each_once()
    python_tests.run_on_sanitized_daemons("asan", sanitized)
    fuzzers.run(fuzzers.select())


def run_quick_tests():
    build("release", ["programs", *unit_tests.programs("release")])
    unit_tests.run("release", excluded=unit_tests.SEARCHES)
    python_tests.run(python_tests.select("quick and not long"))


def named_fuzzers(names):
    """Only a name with "fuzz" selects a fuzzer, because fuzzers need a second build."""
    return sorted({fuzzer for name in names if "fuzz" in name for fuzzer in fuzzers.select([name])})


def find(names, long):
    return [*unit_tests.select("release", names, long), *python_tests.select("long" if long else "not long", names),
            *([] if long else named_fuzzers(names or ["fuzz"]))]


def run_named_tests(names, only_long):
    """A name selects long tests if it matches no other test."""
    long_names = [name for name in names if only_long or not find([name], long=False)]
    if unknown := [name for name in long_names if not find([name], long=True)]:
        report.add(f"no {'long ' * only_long}test has '{unknown[0]}' in its name. ./check --list and ./check --long --list print the names.",
                   False)
        return
    if short_names := [name for name in names if name not in long_names]:
        if left_out := find(short_names, long=True):
            print(f"{len(left_out)} long tests also match. Add --long to run those.")
    tests = []
    for long, selected in ((False, short_names), (True, long_names)):
        if selected:
            unit_tests.run("release", selected, long)
            tests += python_tests.select("long" if long else "not long", selected)
    python_tests.run(tests)
    fuzzers.run(named_fuzzers(names))


def run_under_sanitizer(preset, names):
    unit_tests.run(preset, names)
    if names:
        unit_tests.run(preset, names, long=True)
    if tests := python_tests.select("sanitized or not long" if names else "sanitized and not long", names):
        python_tests.run_on_sanitized_daemons(preset, tests)


def parse_options():
    parser = argparse.ArgumentParser(prog="./check", description="Builds and runs the tests. See docs/internals/hacking.md.")
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only the tests whose name contains NAME")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="run only the linters, the fast unit tests and the tour")
    mode.add_argument("--long", action="store_true", help="run only the long tests; all of them take many hours")
    mode.add_argument("--group", action="append", choices=long_groups.GROUPS, metavar="GROUP", help="run this group of the long tests")
    mode.add_argument("--list-groups", action="store_true", help="print the groups of the long tests")
    mode.add_argument("--sanitizer", choices=("asan", "tsan"), help="run the unit tests and some integration tests under this sanitizer")
    mode.add_argument("--sim-hours", type=float, metavar="N", help="simulate the WAL service with new schedules for N hours")
    mode.add_argument("--fuzz-seconds", type=int, metavar="N", help="search for N seconds with each fuzzer")
    parser.add_argument("--save-corpus", action="store_true", help="with --fuzz-seconds, minimize the inputs into tests/corpus")
    parser.add_argument("--list", action="store_true", help="print the names of the tests, or with --long those of the long tests")
    options = parser.parse_args()
    if options.save_corpus and not options.fuzz_seconds:
        parser.error("--save-corpus needs --fuzz-seconds")
    if options.group and (options.names or options.list):
        parser.error("--group takes neither a NAME nor --list. ./check --long --list prints the group of each test")
    return options


def run(options):
    with report.step("packages"):
        if subprocess.run([ROOT / "scripts" / "deps", "build", "check"]).returncode != 0:
            raise BuildError("the installation of packages")
    if options.sim_hours is not None:
        simulation.run(options.sim_hours)
    elif options.fuzz_seconds is not None:
        fuzzers.run(fuzzers.select(options.names), options.fuzz_seconds, options.save_corpus)
    elif options.sanitizer:
        run_under_sanitizer(options.sanitizer, options.names)
    elif options.names:
        run_named_tests(options.names, options.long)
    elif options.long or options.group:
        for group in options.group or long_groups.GROUPS:
            with report.step(f"group {group}"):
                long_groups.GROUPS[group]()
    elif options.quick:
        run_quick_tests()
    else:
        run_default_tests()


def main():
    options = parse_options()
    # A shell's background job ignores SIGINT, and so would the commands that tests interrupt.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        if options.list_groups:
            print(*long_groups.GROUPS, sep="\n")
            return 0
        if options.list:
            subprocess.run([ROOT / "scripts" / "deps", "build", "check"], stdout=sys.stderr, check=True)
            signal.signal(signal.SIGPIPE, signal.SIG_DFL)
            for name in find(options.names, options.long):
                print(f"{long_groups.group_of(name):14} {name}" if options.long else name)
            return 0
        run(options)
    except BuildError as error:
        report.add(str(error), False)
    except KeyboardInterrupt:
        report.add("the check was interrupted", False)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
