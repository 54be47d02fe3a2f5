"""Finds and runs the unit tests, which are GoogleTest programs."""

import concurrent.futures
import fnmatch
import functools
import json
import os
import pathlib
import re
import subprocess
import tempfile

from runner import report
from runner.builds import build, build_dir, component_of, wrapper_of
from runner.report import ADOPT_ORPHANS, CORES, ROOT

TIMEOUT_S = 900
LONG_TIMEOUT_S = 2 * 3600
LONG_CASES = "*.Long*"
# These programs start first and run in several parts, so that no core is still busy long after the others.
LONGEST_PROGRAMS = {"safekeeper_test", "sim_test", "control_sim_test", "vfs_test", "layer_test", "redo_test", "pageserver_test",
                    "agent_test"}
PARTS = 4

# Without this, a report has only addresses. The symbolizer of clang is in a large package that the tests do not install.
SYMBOLIZER = "external_symbolizer_path=/usr/bin/addr2line"
SANITIZER_ENV = {
    "asan": {
        "ASAN_OPTIONS": f"detect_leaks=1:strict_string_checks=1:detect_stack_use_after_return=0:{SYMBOLIZER}",
        "UBSAN_OPTIONS": f"print_stacktrace=1:halt_on_error=1:{SYMBOLIZER}",
    },
    "tsan": {"TSAN_OPTIONS": f"halt_on_error=1:second_deadlock_stack=1:suppressions={ROOT}/scripts/tsan.supp:{SYMBOLIZER}"},
}

# Searches and bulk work. The default check runs them in the release build, and ./check --quick leaves them out. They are many
# times slower under ASan, so there they are long tests.
SEARCHES = [
    "*Model.*", "WalSim.*Schedules*", "StoreCrash.APowerCut*", "StoreRandom.*", "StockClusterTest.*", "AncestorGroup.ReadsOfRandom*",
    "MembershipChange.CompetingChangers*", "TimelineResidency.*AtAnyStep*", "BlockState.EveryInterleaving*", "Surveyor.AgreesWith*",
    "PageService.AReplyOverTheFrameLimit*", "PageService.ATwoPhaseFileLarger*", "EachCall/KilledProcess.*/unlink",
    "Redo/DamagedWal.*/4",  # the indexes of version 15; those of 18 remain
]

# Only the long tests build these programs for ASan. No sanitized daemon or fuzzer needs the components in the first line.
# The others manage the cluster, and the default check runs them in the sanitized control plane.
LONG_UNDER_ASAN = {"cli_test", "cli_offline_test",
                   "restore_test", "sim_test", "control_sim_test", "diff_schema_test", "diff_rows_test", "diff_merge_test",
                   "state_test", "store_test", "election_test",
                   "node_test", "clients_test", "core_test", "nodes_test", "placement_test", "controller_test",
                   "verification_test"}

# These components use no threads in their code or tests, so they are not built for ThreadSanitizer.
ONE_THREAD = {"pg_test", "redo_test", "sim_test", "control_sim_test", "web_token_test", "wire_test"}

# These tests are also skipped under ThreadSanitizer: tests in gRPC's threads, which it cannot analyze (see tsan.supp),
# single-threaded exhaustive searches, which would take many minutes, and tests of stock clusters, which are other
# programs.
NOT_UNDER_TSAN = {
    "broker_test": "Broker.*",
    "agent_test": "RecordEnd.*",
    "layer_test": "StoreCrash.*:StoreRandom.*:*EveryFlippedBit*:LayerMap.*:CompactionModel.*:IndexModel.*:EngineModel.*:AssignmentModel.*",
    "object_store_test": "WalTailModel.*",
    "pageserver_test": "StockCluster*:IngestAuxiliary.*:BranchModel.*:ForkSizes.*:PageService.ATwoPhaseFileLarger*",
    "safekeeper_test": "MembershipChange.*:TimelineResidency.ACrashAtAnyStep*:TimelineResidency.AStoreThatFailsAtAnyStep*",
    "vfs_test": "BlockState.*:ArenaModel.*",
}


@functools.cache
def declared_cases():
    """Returns {program: ["Suite.Case"]} as the sources declare them, so that a name can be found without a build."""
    programs = {}
    for source in sorted((ROOT / "src").rglob("*_test.cc")):
        found = re.findall(r"^(?:TYPED_)?TEST(?:_F|_P)?\(\s*(\w+),\s*(\w+)\)", source.read_text(), re.M)
        programs.setdefault(f"{component_of(source)}_test", []).extend(map(".".join, found))
    return programs


def _without_parameter(name):
    """Turns "Prefix/Suite.Case/3" into "Suite.Case"."""
    return re.sub(r"(^|:)(?:\w+/)?(\w+)(?:/\d+)?(\.\w+)(?:/\w+)?$", r"\1\2\3", name)


def _matches(case, patterns):
    return any(fnmatch.fnmatchcase(case, pattern) for pattern in patterns)


def _is_selected(preset, program, case, names, long):
    if names and not any(name in f"{program}:{form}" for name in names for form in (case, _without_parameter(case))):
        return False
    if _matches(case, [LONG_CASES]):
        return long and preset == "release"
    if preset == "tsan" and (program in ONE_THREAD or _matches(case, NOT_UNDER_TSAN.get(program, "").split(":"))):
        return False
    return long == (preset == "asan" and (program in LONG_UNDER_ASAN or _matches(case, SEARCHES)))


def select(preset, names=(), long=False):
    """Returns the names of the tests to run, as "program:Suite.Case", without their parameters."""
    names = [_without_parameter(name) for name in names]
    return [f"{program}:{case}" for program, cases in declared_cases().items() for case in cases
            if _is_selected(preset, program, case, names, long)]


def programs(preset, names=(), long=False):
    if long and preset == "asan":  # SEARCHES can name parameters, which only the programs know.
        return programs("release", names)
    return sorted({name.partition(":")[0] for name in select(preset, names, long)})


@functools.cache
def _cases_in(preset, program):
    listing = subprocess.check_output([*wrapper_of(preset), build_dir(preset) / "tests" / program, "--gtest_list_tests"], text=True)
    suite, cases = "", []
    for line in listing.splitlines():
        name = line.split("#")[0].rstrip()
        if line.startswith("  "):
            cases.append(suite + name.strip())
        elif name.endswith("."):
            suite = name
    return cases


def _run_cases(preset, program, cases, timeout):
    """Returns the arguments of report.add() for each case. A crash counts as a failure of the case that ran last."""
    with tempfile.TemporaryDirectory() as directory:
        json_file = pathlib.Path(directory) / "report.json"
        command = [*ADOPT_ORPHANS, "timeout", "--foreground", "--verbose", "--signal=KILL", str(timeout), *wrapper_of(preset),
                   build_dir(preset) / "tests" / program, f"--gtest_filter={':'.join(cases)}", f"--gtest_output=json:{json_file}"]
        with open(json_file.with_name("output"), "w+", errors="replace") as log:
            status = subprocess.run(command, stdout=log, stderr=log, env=os.environ | SANITIZER_ENV.get(preset, {}), cwd=directory).returncode
            log.seek(0)
            output = log.read()
        results = []
        for suite in json.loads(json_file.read_text())["testsuites"] if json_file.exists() else []:
            for case in suite["testsuite"]:
                if case.get("result") in ("SUPPRESSED", "SKIPPED") or case.get("status") == "NOTRUN":
                    if preset == "release":  # Many tests skip sanitizers on purpose.
                        print(f"   skipped {program}:{case['classname']}.{case['name']}")
                    continue
                messages = "\n".join(failure["failure"] for failure in case.get("failures", []))
                results.append((f"{case['classname']}.{case['name']}", not messages, messages, float(case.get("processor_seconds", 0)),
                                float(case["time"].rstrip("s"))))
        if (status != 0 or not json_file.exists()) and all(ok for _, ok, *_ in results):
            begun = re.findall(r"^\[ RUN      \] (.*)", output, re.M)
            results.append((begun[-1] if begun else cases[0], False, f"{output}\nThe program ended with status {status}."))
        return results


def run(preset, names=(), long=False, excluded=(), already_run=(), finished_programs=()):
    """Returns the tests that have run and were not skipped, as "program:Suite.Case" with their parameters."""
    selected, have_run = [program for program in programs(preset, names, long) if program not in finished_programs], set()
    if not selected:
        return have_run
    build(preset, selected)
    with report.step(f"unit tests, {preset}"), concurrent.futures.ThreadPoolExecutor(2 * CORES) as pool:  # Many tests wait.
        runs = {}
        for program in sorted(selected, key=lambda program: program not in LONGEST_PROGRAMS):
            cases = [case for case in _cases_in(preset, program) if _is_selected(preset, program, case, names, long)
                     and not _matches(case, excluded) and f"{program}:{case}" not in already_run]
            parts = min(len(cases), PARTS if program in LONGEST_PROGRAMS else 1)
            for part in range(parts):
                runs[pool.submit(_run_cases, preset, program, cases[part::parts], LONG_TIMEOUT_S if long else TIMEOUT_S)] = program
        for done in concurrent.futures.as_completed(runs):
            for case, *result in done.result():
                report.add(f"{runs[done]}:{case} [{preset}]", *result)
                have_run.add(f"{runs[done]}:{case}")
    return have_run


def has_remaining_cases(program, listed_cases, have_run):
    """Returns whether a default test has not run, either with one of its listed parameters or at all."""
    declared = set(declared_cases()[program]) - set(map(_without_parameter, listed_cases))
    return any(f"{program}:{case}" not in have_run and not _matches(case, [LONG_CASES]) for case in [*listed_cases, *declared])


def run_each_once():
    """Runs the default tests under ASan, and the rest in the release build. That builds only the programs that have such a rest."""
    have_run = run("asan")
    run("release", already_run=have_run,
        finished_programs=[program for program in programs("asan") if not has_remaining_cases(program, _cases_in("asan", program), have_run)])
