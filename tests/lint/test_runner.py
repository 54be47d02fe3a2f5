"""Checks that ./check finds every test, and builds no more than a test needs."""

import re
import shutil
import subprocess

from runner import fuzzers, long_groups, python_tests, unit_tests
from runner.report import ROOT
from sources import cpp_files


def test_every_unit_test_is_found_without_a_build():
    declared = sum(len(re.findall(r"^ *(?:TYPED_)?TEST(?:_F|_P)?\(", text, re.M)) for text in cpp_files().values())
    assert len(unit_tests.select("release") + unit_tests.select("release", long=True)) == declared


def test_a_name_builds_only_its_own_program():
    assert unit_tests.programs("release", ["PageService.ALaterProtocolVersionIsNamed"]) == ["wire_test"]
    case = unit_tests.select("release", ["DamagedWal."])[0].partition(":")[2]
    assert unit_tests.programs("release", [f"redo_test:Redo/{case}/4"]) == ["redo_test"]
    assert python_tests.targets(["lint/test_runner.py::test_x"]) == []


def test_every_group_of_long_tests_has_tests():
    assert set(map(long_groups.group_of, python_tests.select("long"))) == set(long_groups.PATTERNS)
    assert set(map(long_groups.group_of, unit_tests.select("release", long=True))) == {"units", "engine-model"}


def test_every_corpus_belongs_to_a_fuzzer():
    assert sorted(path.name for path in fuzzers.CORPUS.iterdir() if path.is_dir()) == sorted(fuzzers.select())


def test_a_program_is_built_again_for_any_case_that_has_not_run():
    cases = unit_tests.declared_cases()["web_token_test"]
    have_run = [f"web_token_test:{case}" for case in cases]
    assert not unit_tests.has_remaining_cases("web_token_test", cases, have_run)
    for listed, ran in ((cases, have_run[1:]), (cases[1:], have_run[1:]), ([*cases, f"Prefix/{cases[0]}/1"], have_run)):
        assert unit_tests.has_remaining_cases("web_token_test", listed, ran)


def test_a_failure_keeps_what_its_fixtures_print_at_their_end(tmp_path):
    shutil.copy(ROOT / "tests" / "pytest.ini", tmp_path)
    (tmp_path / "test_failing.py").write_text(
        "import pytest\n"
        "@pytest.fixture\n"
        "def cluster():\n"
        "    yield\n"
        "    print(6 * 7, 'lines of logs')\n"
        "def test_failing(cluster):\n"
        "    assert False\n")
    subprocess.run([*python_tests.PYTEST, "--junitxml=report.xml", "test_failing.py"], cwd=tmp_path, capture_output=True)
    assert "42 lines of logs" in (tmp_path / "report.xml").read_text()


def test_a_failure_shows_what_a_failed_program_printed(tmp_path):
    shutil.copy(ROOT / "tests" / "conftest.py", tmp_path)
    (tmp_path / "test_failing.py").write_text(
        "import subprocess\n"
        "def test_failing():\n"
        "    subprocess.run('echo $((6 * 7)) tables; echo $((6 * 8)) errors >&2; false', shell=True, capture_output=True, check=True)\n")
    subprocess.run([*python_tests.PYTEST, "--tb=short", "--junitxml=report.xml"], cwd=tmp_path, capture_output=True)
    failure = (tmp_path / "report.xml").read_text()
    assert "42 tables" in failure and "48 errors" in failure
