"""Goal: no schedule of the protocols in docs/protocols/wal_commit.md and membership.md loses or changes committed WAL,
or forms two disjoint quorums, within bounds that can be searched exhaustively.

Method: Spin checks the models in this directory. To show that the search finds violations, it also checks them with one
rule broken at a time.
"""

import pathlib
import re
import shutil
import subprocess

import pytest

MODELS_DIR = pathlib.Path(__file__).resolve().parent
MEMORY_MB = 1500


def search(directory, model, *defines):
    """Searches all states of the model with these settings. Returns the numbers of errors and states."""
    flags = [f"-D{define}" for define in defines]
    shutil.copy(MODELS_DIR / model, directory)  # pan.c contains the name, and a path there would defeat ccache
    subprocess.run(["spin", *flags, "-a", model], cwd=directory, check=True, capture_output=True)
    # Partial order reduction is off because it gains nothing with one process.
    subprocess.run(["ccache", "gcc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", f"-DMEMLIM={MEMORY_MB}", "-c", "pan.c"], cwd=directory, check=True)
    subprocess.run(["gcc", "-o", "pan", "pan.o"], cwd=directory, check=True)
    output = subprocess.run(["./pan", "-E", "-m100000"], cwd=directory, capture_output=True, text=True).stdout
    assert "max search depth too small" not in output and "out of memory" not in output, output
    errors = int(re.search(r"errors: (\d+)", output).group(1))
    states = int(re.search(r"(\d+) states, stored", output).group(1))
    print(f"{model} {' '.join(defines)}: {states} states, {errors} errors")
    return errors, states


@pytest.mark.long
def test_no_schedule_loses_or_changes_what_was_committed(tmp_path):
    errors, states = search(tmp_path, "wal_commit.pml", "TERMS=2", "POWER_CUTS=1")
    assert errors == 0
    assert states > 1_000_000  # a model that blocks early would have few states


@pytest.mark.parametrize("bug, terms, power_cuts", [
    pytest.param("ADOPTED_TERM", 3, 1, marks=pytest.mark.long),
    pytest.param("HISTORY_FIRST", 2, 1, marks=pytest.mark.long),
    ("VOTE_BEFORE_FLUSH", 2, 1),
    pytest.param("COMMIT_OF_ANY_TERM", 2, 1, marks=pytest.mark.long),
    pytest.param("VOTE_NOT_SAVED", 2, 1, marks=pytest.mark.long),
    pytest.param("ACK_BEFORE_SYNC", 2, 1, marks=pytest.mark.long),
])
def test_a_broken_rule_is_found(tmp_path, bug, terms, power_cuts):
    errors, _ = search(tmp_path, "wal_commit.pml", f"BUG_{bug}", f"TERMS={terms}", f"POWER_CUTS={power_cuts}")
    assert errors == 1


def test_no_two_generations_have_quorums_at_once(tmp_path):
    errors, states = search(tmp_path, "membership.pml", "GENERATIONS=4")
    assert errors == 0
    assert states > 100_000


@pytest.mark.long
def test_a_change_of_members_loses_nothing(tmp_path):
    errors, states = search(tmp_path, "membership_wal.pml", "PROPOSERS=1")
    assert errors == 0
    assert states > 500_000


@pytest.mark.parametrize("model, bug, bounds", [
    ("membership.pml", "ONE_HALF", "GENERATIONS=4"),
    pytest.param("membership.pml", "CHANGER_SKIPS_PREPARE", "GENERATIONS=4", marks=pytest.mark.long),
    pytest.param("membership.pml", "BUILT_ON_A_MINORITY", "GENERATIONS=4", marks=pytest.mark.long),
    pytest.param("membership_wal.pml", "NEWCOMER_COUNTS_EMPTY", "PROPOSERS=1", marks=pytest.mark.long),
])
def test_a_broken_rule_of_membership_is_found(tmp_path, model, bug, bounds):
    errors, _ = search(tmp_path, model, f"BUG_{bug}", bounds)
    assert errors == 1


def test_no_start_takes_the_timeline_from_a_later_one(tmp_path):
    errors, states = search(tmp_path, "start_terms.pml")
    assert errors == 0
    assert states > 10_000


@pytest.mark.parametrize("bug", [
    "VOTE_OF_ANY_START",
    pytest.param("ELECTED_OF_ANY_START", marks=pytest.mark.long),
    pytest.param("APPEND_OF_ANY_START", marks=pytest.mark.long),
    pytest.param("START_NOT_ABOVE_STORAGE", marks=pytest.mark.long),
    pytest.param("NEWCOMER_FORGETS_PROMISES", marks=pytest.mark.long),
])
def test_a_broken_rule_of_starts_is_found(tmp_path, bug):
    errors, _ = search(tmp_path, "start_terms.pml", f"BUG_{bug}")
    assert errors == 1


@pytest.mark.parametrize("model", ["fence.pml", "assignments.pml"])
def test_a_late_primary_or_order_changes_nothing(tmp_path, model):
    errors, states = search(tmp_path, model)
    assert errors == 0
    assert states > 2_000


@pytest.mark.parametrize("model, bug", [
    ("fence.pml", "PROMISE_IS_ENOUGH"),
    pytest.param("fence.pml", "ADOPTED_BY_A_MINORITY", marks=pytest.mark.long),
    pytest.param("fence.pml", "SAME_START_NUMBER", marks=pytest.mark.long),
    ("assignments.pml", "NUMBER_IGNORED"),
    pytest.param("assignments.pml", "EQUAL_NUMBER_OF_ANYBODY", marks=pytest.mark.long),
    pytest.param("assignments.pml", "OWNER_WRITES_NO_CLAIM", marks=pytest.mark.long),
    pytest.param("assignments.pml", "RESTART_DROPS_NUMBER", marks=pytest.mark.long),
])
def test_a_broken_rule_of_fences_and_assignments_is_found(tmp_path, model, bug):
    errors, _ = search(tmp_path, model, f"BUG_{bug}")
    assert errors == 1
