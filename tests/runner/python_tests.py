"""Finds and runs the tests that are written for pytest: integration tests, model checks and linters."""

import functools
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import xml.etree.ElementTree

from runner import report
from runner.builds import BuildError, build, build_dir, wrapper_of
from runner.report import ADOPT_ORPHANS, CORES, OUTPUT_LINES, ROOT
from runner.unit_tests import SYMBOLIZER

# Container images often set this. Each of about twenty pytest processes would then compile all tests again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
PYTHON = "/usr/bin/python3"
PYTEST = [PYTHON, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
# Each of these tests runs the daemons of several machines, whose leases end if they get no CPU time for a few seconds.
SEVERAL_HOSTS = "integration/cluster/"
# The build targets of the tests whose names contain these texts.
TARGETS = {"integration/": "programs", "test_redo_oracle.py": "redo_oracle", "test_a_real_server_passes": "object_store_test",
           "test_cgroup_versions.py": "limits_test", "test_shard_oracle.py": "shard_oracle"}

# The daemons that are built with a sanitizer for integration tests. The other programs come from the release build.
# ThreadSanitizer cannot analyze gRPC's threads, so it leaves out the daemons that use the broker.
SANITIZED_DAEMONS = {
    "asan": ["helium_proxy", "helium_control", "helium_node", "compute_ctl", "pageserver", "safekeeper", "storage_broker"],
    "tsan": ["helium_proxy", "helium_control", "helium_node", "compute_ctl"],
}


@functools.cache
def _collect(marks):
    result = subprocess.run([*PYTEST, "--collect-only", "-m", marks], cwd=ROOT / "tests", capture_output=True, text=True)
    if result.returncode != 0:
        print(*(result.stdout + result.stderr).splitlines()[-OUTPUT_LINES:], sep="\n")
        raise BuildError("loading the Python tests")
    return re.findall(r"^\S+\.py::.*", result.stdout.partition("\n\n")[0], re.M)


def select(marks, names=()):
    """Returns the tests that match the expression `marks` and contain one of `names`, as "DIR/FILE.py::FUNCTION[VARIANT]"."""
    return [test for test in _collect(marks) if not names or any(name in f"tests/{test}" for name in names)]


def targets(tests):
    return [target for text, target in TARGETS.items() if any(text in test for test in tests)]


def _save_output(name, lines):
    """Keeps what a failed test has printed, because a random test may take hours to fail again. Returns the file."""
    path = build_dir("release") / "failed_tests" / (re.sub(r"\W+", "_", name)[-200:] + ".txt")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(lines) + "\n")
    return path


def _report_case(case, suffix):
    properties = {each.get("name"): each.get("value") for each in case.iter("property")}
    name = properties.get("name", f"{case.get('classname')}::{case.get('name')}") + suffix
    problems = [*case.findall("failure"), *case.findall("error")]
    if not problems and case.find("skipped") is not None:
        print(f"   skipped {name}: {case.find('skipped').get('message')}")
        return
    lines = [f"{problem.get('message', '')}\n{problem.text or ''}" for problem in problems]
    printed = (case.findtext("system-out") or "").splitlines()
    # The cluster is already deleted, so the errors from its logs are the only evidence of why a server exited.
    lines += [line for line in printed if line.startswith("warning or error: ")][:OUTPUT_LINES // 3]
    lines += [line for line in printed if line.startswith("HELIUM_")]  # These lines have the settings that replay a test.
    if problems and any(printed[1:]):  # The first line is a heading.
        lines.append(f"The test's whole output is in {_save_output(name, printed)}")
    report.add(name, not problems, "\n".join(lines), float(properties.get("processor_seconds", 0)), float(case.get("time") or 0))


def _print_progress(pytest):
    """Prints a line for each of pytest's lines of dots, and returns its whole output."""
    output = ""
    for line in pytest.stdout:
        output += line
        if found := re.fullmatch(r"[.sFEx]+ +\[ +(\d+%)\]\n", line):
            print(f"  {found[1]} done", flush=True)
    return output


def _run_pytest(tests, workers, preset="release", env=None):
    with tempfile.TemporaryDirectory() as directory:
        xml_file, selection = pathlib.Path(directory, "report.xml"), pathlib.Path(directory, "selection")
        selection.write_text("\n".join(tests))
        # Linux divides the processor among sessions, and each daemon has one. Without setsid, all workers would share one part.
        command = [*wrapper_of(preset), *PYTEST, f"--junitxml={xml_file}", f"--only-listed-in={selection}", "--tb=short", "--dist=loadgroup",
                   f"--tx={min(workers, len(tests))}*popen//python=setsid {' '.join(ADOPT_ORPHANS)} {PYTHON}",
                   *sorted({"tests/" + test.partition("::")[0] for test in tests})]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", cwd=ROOT,
                              env=env, start_new_session=True) as pytest:
            try:
                output = _print_progress(pytest)
            except KeyboardInterrupt:
                print("stopping the clusters of the running tests ...", flush=True)
                subprocess.run(["pkill", "-INT", "--parent", str(pytest.pid)])  # The terminal does not reach the workers.
                pytest.communicate()
                raise
        cases = list(xml.etree.ElementTree.parse(xml_file).iter("testcase")) if xml_file.exists() else []
        for case in cases:
            _report_case(case, "" if preset == "release" else f" [{preset}]")
        has_failure = any(part.tag in ("failure", "error") for case in cases for part in case)
        if pytest.returncode != int(has_failure) or len(cases) < len(tests):
            report.add(f"pytest ended with status {pytest.returncode} after {len(cases)} of {len(tests)} tests", False, output)


def _split_by_hosts(tests):
    """Returns the tests that use one host, and those that use several."""
    return [test for test in tests if not test.startswith(SEVERAL_HOSTS)], [test for test in tests if test.startswith(SEVERAL_HOSTS)]


def run(tests):
    build("release", targets(tests))
    on_one_host, on_several_hosts = _split_by_hosts(tests)
    if on_one_host:
        with report.step("integration tests and linters"):
            _run_pytest(on_one_host, (3 * CORES + 1) // 2)  # These tests often wait for timers, but each further cluster has an idle cost.
    if on_several_hosts:
        with report.step("integration tests on several hosts"):
            _run_pytest(on_several_hosts, CORES)


def daemon_targets(preset):
    return [f"{daemon}_bin" for daemon in SANITIZED_DAEMONS[preset]]


def _assemble_programs(preset):
    """Returns a directory with all programs, of which the daemons are sanitized. Programs find each other in it."""
    programs = build_dir(preset) / "programs"
    shutil.rmtree(programs, ignore_errors=True)
    shutil.copytree(build_dir("release") / "bin", programs)
    for daemon in SANITIZED_DAEMONS[preset]:
        shutil.copy(build_dir(preset) / "bin" / daemon, programs)
    return programs


def run_on_sanitized_daemons(preset, tests):
    build("release", targets(tests))
    build(preset, daemon_targets(preset))
    # A report goes to a file, because a test may not notice that a daemon has died. Simulated hosts share /var/tmp.
    with report.step(f"integration tests, {preset} daemons"), tempfile.TemporaryDirectory(dir="/var/tmp") as reports:
        os.chmod(reports, 0o1777)  # The agent runs as another user.
        # Leaks are not checked, because daemons exit without freeing their state, and tests kill them.
        env = os.environ | {f"{tool}_OPTIONS": f"halt_on_error=1:log_path={reports}/report:{SYMBOLIZER}:{options}" for tool, options in
                            {"ASAN": "detect_leaks=0", "UBSAN": "print_stacktrace=1", "TSAN": "second_deadlock_stack=1"}.items()}
        env["HELIUM_TEST_BIN"] = str(_assemble_programs(preset))
        for part, workers in zip(_split_by_hosts(tests), (2 * CORES, CORES)):
            if part:
                _run_pytest(part, workers, preset, env)
        for path in pathlib.Path(reports).iterdir():
            lines = path.read_text(errors="replace").splitlines()
            report.add(f"a daemon wrote a sanitizer report [{preset}]", False, "\n".join(lines[:OUTPUT_LINES]))
