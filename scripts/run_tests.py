"""Builds and runs all tests of the project, counts the test cases, and prints one line per step.

The steps are the unit tests in two builds (release, asan), every fuzzer for a limited time, the integration tests and
linters (pytest) on the release build, and a core set of the integration tests on sanitized daemons. The third build,
tsan, is part of ./check --long.
./check installs missing packages and then calls this script.
"""

import argparse
import concurrent.futures
import fnmatch
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree

ROOT = pathlib.Path(__file__).resolve().parent.parent
CORES = os.cpu_count() or 1
PYTEST_DIRS = [str(ROOT / "tests" / name) for name in ("integration", "elle", "models", "lint")]
# Each of these tests runs the daemons of several machines, whose leases end if they get no CPU time for a few seconds.
SEVERAL_HOSTS_DIR = str(ROOT / "tests" / "integration" / "cluster")
UNIT_TIMEOUT_S = 600
FUZZ_SECONDS = 3
OUTPUT_LINES = 60
SHARDS = 2  # a unit test program is split into this many parts, which can run in parallel
LONGEST_PROGRAMS = {"safekeeper_test", "sim_test", "vfs_test", "layer_test", "redo_test", "pageserver_test"}
SLOWEST = 5  # each step prints the durations of this many of its slowest tests
SECONDS_FILE = ROOT / "build" / "test_seconds.txt"  # all tests of the last run, the slowest first

# ./check --long runs what is too slow for the daily check: unit test cases named Long..., tests with the pytest mark
# "long", and more iterations of the random tests.
LONG_CASES = "*.Long*"
LONG_TIMEOUT_S = 4 * 3600
LONG_FUZZ_SECONDS = 60
LONG_SIM_HOURS = 0.25

SANITIZER_ENV = {
    "asan": {
        "ASAN_OPTIONS": "detect_leaks=1:strict_string_checks=1:detect_stack_use_after_return=0",
        "UBSAN_OPTIONS": "print_stacktrace=1:halt_on_error=1",
    },
    "tsan": {"TSAN_OPTIONS": f"halt_on_error=1:second_deadlock_stack=1:suppressions={ROOT}/scripts/tsan.supp"},
}

# The daemons that are built with a sanitizer for integration tests. The other programs come from the release build.
# ThreadSanitizer cannot analyze gRPC's threads, so it leaves out the daemons that use the broker.
SANITIZED_DAEMONS = {
    "asan": ["helium_proxy", "helium_control", "compute_ctl", "pageserver", "safekeeper", "storage_broker"],
    "tsan": ["helium_proxy", "helium_control", "compute_ctl"],
}

# Single-threaded searches and bulk work that are many times slower under a sanitizer. They run daily in the release
# build, and under ASan only with --long.
LONG_UNDER_ASAN = {
    "controller_test": ["FailoverModel.LosesNoCommit*"],
    "layer_test": ["StoreCrash.APowerCut*"],
    # the variant without them, as computes run, stays daily
    "pageserver_test": ["StockClusterTest.*WithFullPageWrites*",
                        "PageService.ATwoPhaseFileLarger*"],
    "placement_test": ["PlacementModel.KeepsTheRules*"],
    "redo_test": ["Redo/DamagedWal.*/4"],  # indexes of version 15; those of 18 stay daily
    "safekeeper_test": ["MembershipChange.CompetingChangers*", "TimelineResidency.ACrashAtAnyStep*"],
    "vfs_test": ["ArenaModel.LateAccessToRemovedFile*", "BlockState.EveryInterleaving*"],
    "wire_test": ["PageService.AReplyOverTheFrameLimit*"],
}

# These components use no threads in their code or tests, so they are not built for ThreadSanitizer.
ONE_THREAD = {"pg", "redo", "sim", "web_token", "wire"}

# These tests are also skipped under ThreadSanitizer: tests in gRPC's threads, which it cannot analyze (see tsan.supp),
# single-threaded exhaustive searches, which would take many minutes, and tests of stock clusters, which are other
# programs.
NOT_UNDER_TSAN = {
    "broker_test": "Broker.*",
    "agent_test": "RecordEnd.*",
    "layer_test": "StoreCrash.*:StoreRandom.*:*EveryFlippedBit*:LayerMap.*:EngineModel.*:AssignmentModel.*",
    "object_store_test": "WalTailModel.*",
    "pageserver_test": "StockCluster*:IngestAuxiliary.*:BranchModel.*:ForkSizes.*:PageService.ATwoPhaseFileLarger*",
    "safekeeper_test": "MembershipChange.*:TimelineResidency.ACrashAtAnyStep*:TimelineResidency.AStoreThatFailsAtAnyStep*",
    "vfs_test": "BlockState.*:ArenaModel.*",
}


class Tally:
    """Counts passed and failed tests, and prints each failure when it happens."""

    def __init__(self):
        self.passed = 0
        self.failed = 0
        self.seconds = []  # (seconds, name)

    def add(self, name, ok, output="", seconds=0.0):
        self.seconds.append((seconds, name))
        if ok:
            self.passed += 1
            return
        self.failed += 1
        print(f"FAILED {name}")
        for line in output.rstrip().splitlines()[-OUTPUT_LINES:]:
            print(f"    {line}")
        sys.stdout.flush()


def step(title):
    """Returns a context manager that prints a step's result and duration."""

    class Step:
        def __init__(self):
            self.tally = Tally()

        def __enter__(self):
            self.begin = time.monotonic()
            print(f"== {title} ...", flush=True)
            return self.tally

        def __exit__(self, *_):
            seconds = time.monotonic() - self.begin
            print(f"== {title}: {self.tally.passed} passed, {self.tally.failed} failed, {seconds:.0f} s", flush=True)
            slowest = [f"{name.split('::')[-1].split(': ')[-1]} {took:.0f} s"
                       for took, name in sorted(self.tally.seconds, reverse=True)[:SLOWEST] if took >= 1]
            if slowest:
                print(f"   slowest: {', '.join(slowest)}", flush=True)
            total.passed += self.tally.passed
            total.failed += self.tally.failed
            total.seconds += self.tally.seconds
            SECONDS_FILE.parent.mkdir(exist_ok=True)
            SECONDS_FILE.write_text("".join(f"{took:7.2f} {name}\n" for took, name in sorted(total.seconds, reverse=True)))

    return Step()


total = Tally()


def build(preset, tally, *targets):
    result = subprocess.run([ROOT / "scripts" / "build", preset, *targets], capture_output=True, text=True)
    if result.returncode != 0:
        tally.add(f"build of preset {preset}", False, result.stdout + result.stderr)
    return result.returncode == 0


def build_dir(preset):
    return ROOT / ("build" if preset == "release" else f"build-{preset}")


def component_of(source):
    """Returns the name of the library that a source file belongs to. It can differ from the name of the directory."""
    cmake_file = next(parent / "CMakeLists.txt" for parent in source.parents if (parent / "CMakeLists.txt").exists())
    return re.search(r"^add_component\((\w+)", cmake_file.read_text(), re.MULTILINE)[1]


def tested_components():
    return {component_of(source) for source in (ROOT / "src").rglob("*_test.cc")}


def fuzzers():
    """Returns the build targets of the fuzzers, as add_component() names them."""
    return [f"{component_of(source)}_{source.stem}" for source in sorted((ROOT / "src").rglob("*_fuzz.cc"))]


def targets(preset):
    """Returns the targets of a preset that a check needs. An empty list means all targets."""
    if preset == "release":
        return []
    components = tested_components()
    if preset == "tsan":
        components -= ONE_THREAD
    tests = [f"{component}_test" for component in sorted(components)]
    return tests + daemon_targets(preset) + (fuzzers() if preset == "asan" else [])


def daemon_targets(preset):
    return [f"{daemon}_bin" for daemon in SANITIZED_DAEMONS[preset]]


def start_background_build(preset):
    """Starts a build at low priority, and returns its process.

    A failure is reported later, by the step that needs the build and runs it again.
    """
    return subprocess.Popen(["nice", "-n", "19", ROOT / "scripts" / "build", preset, *targets(preset)],
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def test_programs(preset):
    """Returns the test program of each component that has tests. An old build may contain others."""
    components = tested_components() - (ONE_THREAD if preset == "tsan" else set())
    return [build_dir(preset) / "tests" / f"{component}_test" for component in sorted(components)]


def cases_in(program):
    listing = subprocess.run([program, "--gtest_list_tests"], capture_output=True, text=True).stdout
    suite, cases = "", []
    for line in listing.splitlines():
        name = line.split("#")[0].rstrip()
        if line.startswith("  "):
            cases.append(suite + name.strip())
        elif name.endswith("."):
            suite = name
    return cases


def wrapper_of(preset):
    # ThreadSanitizer's memory layout is incompatible with kernels that use many bits of address randomization.
    return ["setarch", "-R"] if preset == "tsan" else []


def matches(case, patterns):
    return any(fnmatch.fnmatchcase(case, pattern) for pattern in patterns)


def gtest_filter(preset, program, names, long):
    """Returns the gtest filter for the requested cases: only the long ones if `long` is set, otherwise the others."""
    wanted = ["*"]
    if names and not any(name in program.name for name in names):
        wanted = [f"*{name}*" for name in names]
    long_cases = LONG_UNDER_ASAN.get(program.name, []) if preset == "asan" else [LONG_CASES]
    if long:
        return ":".join(case for case in cases_in(program) if matches(case, wanted) and matches(case, long_cases)) or "-*"
    unwanted = [LONG_CASES, *long_cases]
    if preset == "tsan" and program.name in NOT_UNDER_TSAN:
        unwanted.append(NOT_UNDER_TSAN[program.name])
    return f"{':'.join(wanted)}-{':'.join(unwanted)}"


def run_unit_program(preset, program, shard, names, long):
    """Returns [(case, ok, output, seconds)]. A crash counts as one failure, named after the case that ran last."""
    timeout = LONG_TIMEOUT_S if long else UNIT_TIMEOUT_S
    with tempfile.TemporaryDirectory() as directory:
        report = pathlib.Path(directory) / "report.json"
        command = [*wrapper_of(preset), str(program)]
        command += [f"--gtest_filter={gtest_filter(preset, program, names, long)}", f"--gtest_output=json:{report}"]
        env = os.environ | SANITIZER_ENV.get(preset, {})
        env |= {"GTEST_TOTAL_SHARDS": str(SHARDS), "GTEST_SHARD_INDEX": str(shard)}
        try:
            result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=env, cwd=directory,
                                    timeout=timeout, text=True, errors="replace")
            output, status = result.stdout, result.returncode
        except subprocess.TimeoutExpired as expired:
            output, status = (expired.stdout or b"").decode(errors="replace"), f"timed out after {timeout} s"
        results = []
        if report.exists():
            for suite in json.loads(report.read_text())["testsuites"]:
                for case in suite["testsuite"]:
                    if case.get("result") in ("SUPPRESSED", "SKIPPED") or case.get("status") == "NOTRUN":
                        continue
                    messages = "\n".join(failure["failure"] for failure in case.get("failures", []))
                    seconds = float(case.get("time", "0s").rstrip("s"))
                    results.append((f"{case['classname']}.{case['name']}", not messages, messages, seconds))
        if status != 0 and all(ok for _, ok, _, _ in results):
            begun = [line for line in output.splitlines() if line.startswith("[ RUN      ]")]
            last = begun[-1].removeprefix("[ RUN      ] ") if begun else program.name
            results.append((f"{last} (status {status})", False, output, 0.0))
        return results


def run_unit_tests(preset, names, long=False):
    with step(f"unit tests, {preset}") as tally:
        if not build(preset, tally, *targets(preset)):
            return
        # Run in shards and start the longest programs first, so that no core is still busy long after the others.
        programs = sorted(test_programs(preset), key=lambda program: (program.name not in LONGEST_PROGRAMS, program.name))
        with concurrent.futures.ThreadPoolExecutor(CORES + 1) as pool:  # one extra, because some tests mostly wait
            runs = {pool.submit(run_unit_program, preset, program, shard, names, long): program
                    for program in programs for shard in range(SHARDS)}
            for run in concurrent.futures.as_completed(runs):
                for case, ok, output, seconds in run.result():
                    tally.add(f"{runs[run].name}: {case} [{preset}]", ok, output, seconds)


def run_fuzzer(program, seconds):
    with tempfile.TemporaryDirectory() as directory:
        corpus = ROOT / "tests" / "corpus" / program.name
        command = [str(program), f"-max_total_time={seconds}", "-timeout=10", "-rss_limit_mb=2048", directory]
        if corpus.is_dir():
            command.append(str(corpus))
        try:
            result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                    errors="replace", timeout=seconds + 60, cwd=directory)
        except subprocess.TimeoutExpired:
            return False, "the fuzzer timed out"
        return result.returncode == 0, result.stdout


def run_fuzzers(names, seconds=FUZZ_SECONDS):
    with step(f"fuzzers, {seconds} s each") as tally:
        wanted = [fuzzer for fuzzer in fuzzers() if not names or any(name in fuzzer for name in names)]
        if not wanted or not build("asan", tally, *wanted):
            return
        programs = [build_dir("asan") / "fuzz" / fuzzer for fuzzer in wanted]
        with concurrent.futures.ThreadPoolExecutor(CORES) as pool:
            for program, (ok, output) in zip(programs, pool.map(run_fuzzer, programs, itertools.repeat(seconds))):
                tally.add(program.name, ok, output)


def run_pytest(tally, names, marks, wrapper=(), env=None, suffix="", paths=PYTEST_DIRS, workers=2 * CORES):
    """Runs the tests that match the expression `marks` and one of `names`, and adds each to `tally`."""
    with tempfile.TemporaryDirectory() as directory:
        report = pathlib.Path(directory) / "report.xml"
        # These tests mostly wait for disks and timers.
        command = [*wrapper, "/usr/bin/python3", "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--junitxml={report}",
                   "-n", str(workers), "-m", marks, *paths]
        if names:
            command += ["-k", " or ".join(names)]
        result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=ROOT,
                                errors="replace", env=env)
        if not report.exists():
            tally.add("pytest", False, result.stdout)
            return
        for case in xml.etree.ElementTree.parse(report).iter("testcase"):
            if case.find("skipped") is not None:
                print(f"   skipped {case.get('name')}: {case.find('skipped').get('message')}")
                continue
            problems = [*case.findall("failure"), *case.findall("error")]
            output = "\n".join(f"{problem.get('message', '')}\n{problem.text or ''}" for problem in problems)
            printed = case.findtext("system-out") or ""
            # The cluster is already deleted, so the errors from its logs are the only evidence of why a server exited.
            output += "".join([f"\n{line}" for line in printed.splitlines() if line.startswith("complaint: ")][:OUTPUT_LINES // 3])
            # Tests print HELIUM_NAME=value lines with the settings that replay them.
            output += "".join(f"\n{line}" for line in printed.splitlines() if line.startswith("HELIUM_"))
            name = f"{case.get('classname')}::{case.get('name')}{suffix}"
            tally.add(name, not problems, output, float(case.get("time") or 0))


def run_integration_tests(names, quick=False, long=False):
    marks = "long" if long else "quick" if quick and not names else "not long"
    with step("integration tests and linters") as tally:
        if not build("release", tally):
            return
        run_pytest(tally, names, marks, paths=[*PYTEST_DIRS, f"--ignore={SEVERAL_HOSTS_DIR}"])
    if marks != "quick":
        with step("integration tests on several hosts") as tally:
            run_pytest(tally, names, marks, paths=[SEVERAL_HOSTS_DIR], workers=CORES)


def assemble_programs(preset):
    """Returns a directory with all programs, of which the daemons are sanitized. Programs find each other in it."""
    programs = build_dir(preset) / "programs"
    shutil.rmtree(programs, ignore_errors=True)
    programs.mkdir()
    for program in (build_dir("release") / "bin").iterdir():
        source = build_dir(preset) / "bin" / program.name if program.name in SANITIZED_DAEMONS[preset] else program
        shutil.copy(source, programs)
    return programs


def run_sanitized_daemons(preset, long=False):
    """Runs the tests marked "sanitized", and with `long` also those marked "sanitized_long", on sanitized daemons."""
    with step(f"integration tests, {preset} daemons") as tally, tempfile.TemporaryDirectory() as reports:
        if not build("release", tally) or not build(preset, tally, *daemon_targets(preset)):
            return
        # A report goes to a file, because a test may not notice that a daemon has died. The agent runs as another user.
        os.chmod(reports, 0o1777)
        # Leaks are not checked, because daemons exit without freeing their state, and tests kill them.
        env = os.environ | {f"{tool}_OPTIONS": f"halt_on_error=1:log_path={reports}/report:{options}" for tool, options in
                            {"ASAN": "detect_leaks=0", "UBSAN": "print_stacktrace=1", "TSAN": "second_deadlock_stack=1"}.items()}
        env["HELIUM_TEST_BIN"] = str(assemble_programs(preset))
        marks = "(sanitized or sanitized_long) and not long" if long else "sanitized and not long"
        run_pytest(tally, [], marks, wrapper_of(preset), env, f" [{preset}]")
        for report in pathlib.Path(reports).iterdir():
            lines = report.read_text(errors="replace").splitlines()
            tally.add(f"a daemon wrote a sanitizer report [{preset}]", False, "\n".join(lines[:OUTPUT_LINES]))


def run_simulation(hours):
    """Simulates the WAL service with new schedules on all cores. Writes failing seeds to a file."""
    with step(f"simulation, {hours:g} hours") as tally:
        if not build("release", tally, "wal_sim"):
            return
        failures = ROOT / "sim_failures.txt"
        command = [build_dir("release") / "bin" / "wal_sim", "--hours", str(hours), "--failures", failures]
        status = subprocess.run(command).returncode
        tally.add("wal_sim", status == 0, f"The seeds that failed are in {failures}. Replay one with HELIUM_SIM_SEED=N "
                                          "HELIUM_SIM_TRACE=1 build/tests/sim_test --gtest_filter='WalSim.Fixed*'")


def list_tests(long):
    with step("build"):
        build("release", total)
    for program in test_programs("release"):
        for case in cases_in(program):
            if (".Long" in case) == long:
                print(f"{program.name} {case}")
            elif long and matches(case, LONG_UNDER_ASAN.get(program.name, [])):
                print(f"{program.name} {case} [asan]")
    for fuzzer in fuzzers():
        print(f"fuzz {fuzzer}")
    subprocess.run(["/usr/bin/python3", "-m", "pytest", "-q", "--collect-only", "-p", "no:cacheprovider",
                    "-m", "long" if long else "not long", *PYTEST_DIRS])


def run_all_tests():
    with step("build, release") as tally:
        if not build("release", tally):
            return
    asan_build = start_background_build("asan")
    run_unit_tests("release", [])
    run_integration_tests([])
    asan_build.wait()
    run_unit_tests("asan", [])
    run_sanitized_daemons("asan")
    run_fuzzers([])


def run_some_tests(names, quick):
    if names == ["sanitized"]:
        for preset in SANITIZED_DAEMONS:
            run_sanitized_daemons(preset)
        return
    if names == ["tsan"]:
        run_unit_tests("tsan", [])
        run_sanitized_daemons("tsan")
        return
    run_unit_tests("release", names)
    if any("fuzz" in name for name in names):
        run_fuzzers(names)
    run_integration_tests(names, quick)


def run_long_tests(names):
    """Runs the tests that are too slow for the daily check: all of them, or those that match one of `names`."""
    run_unit_tests("release", names, long=True)
    if not all(program.exists() for program in test_programs("release")):
        return  # The build has failed, and that is reported.
    # List the cases with the existing release build, so that no ASan build is made if no name matches.
    if any(gtest_filter("asan", program, names, long=True) != "-*" for program in test_programs("release")):
        run_unit_tests("asan", names, long=True)
    if not names:
        run_unit_tests("tsan", [])
    run_integration_tests(names, long=True)
    if not names or "sanitized" in names:
        for preset in SANITIZED_DAEMONS:
            run_sanitized_daemons(preset, long=True)
    if not names or any("fuzz" in name for name in names):
        run_fuzzers(names, LONG_FUZZ_SECONDS)
    if not names or any("sim" in name for name in names):
        run_simulation(LONG_SIM_HOURS)


def main():
    parser = argparse.ArgumentParser(prog="./check", description="Runs the project's tests.")
    parser.add_argument("--quick", action="store_true", help="run only the linters, the release unit tests and the tour")
    parser.add_argument("--long", action="store_true", help="run only the slow tests, or those of them that match NAME")
    parser.add_argument("--list", action="store_true", help="print the names of all tests")
    parser.add_argument("--sim-hours", type=float, metavar="N", help="run only the simulation of the WAL service, for N hours")
    parser.add_argument("--fuzz-seconds", type=int, metavar="N", help="run only the fuzzers, or those that match NAME, for N seconds each")
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only the tests whose name contains NAME")
    options = parser.parse_args()
    # A shell's background job ignores SIGINT, and so would the commands that tests interrupt.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if options.list:
        list_tests(options.long)
        return 0
    if options.sim_hours is not None:
        run_simulation(options.sim_hours)
    elif options.fuzz_seconds is not None:
        run_fuzzers(options.names, options.fuzz_seconds)
    elif options.long:
        run_long_tests(options.names)
    elif options.names or options.quick:
        run_some_tests(options.names, options.quick)
    else:
        run_all_tests()
    if total.passed + total.failed == 0:
        total.add("no test has such a name. ./check --list and ./check --long --list print the names.", False)
    print(f"{total.passed} passed, {total.failed} failed")
    return 1 if total.failed else 0


if __name__ == "__main__":
    sys.exit(main())
