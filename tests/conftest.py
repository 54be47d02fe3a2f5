"""Distributes the tests among pytest-xdist's workers, and adds processor times and the output of failed programs to the report."""

import contextlib
import gc
import os
import pathlib
import subprocess

import pytest

# These tests start first, so that no worker finishes long after the others.
LONGEST_FIRST = ("test_console.py", "test_control_nodes.py", "test_existing_etcd.py", "test_node_lease.py",
                 "integration/faults/", "cluster_lifecycle", "full_disk", "standby_follows",
                 "test_site.py", "test_linters.py", "test_models.py")
FAILED_PROGRAM_LINES = 15  # of each of its two streams


def pytest_addoption(parser):
    parser.addoption("--only-listed-in", metavar="FILE", help="run only the tests that this file lists, one in each line")


def _shares_fixtures_with_its_file(item):
    return any(definitions[-1].scope == "module" for definitions in item._fixtureinfo.name2fixturedefs.values())


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Keeps the tests that share a fixture on one worker (--dist loadgroup), so that the fixture is built once."""
    if path := config.getoption("--only-listed-in"):
        listed = set(pathlib.Path(path).read_text().splitlines())
        items[:] = [item for item in items if item.nodeid in listed]
    for item in items:
        item.user_properties.append(("name", item.nodeid))  # pytest-xdist adds the group to the id.
    for item in filter(_shares_fixtures_with_its_file, items):
        item.add_marker(pytest.mark.xdist_group(item.path.stem))
    items.sort(key=lambda item: not (_shares_fixtures_with_its_file(item) or any(name in item.nodeid for name in LONGEST_FIRST)))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call):
    """Adds the captured output of a failed program to the failure, because Python's message has only the exit status."""
    if call.excinfo and isinstance(error := call.excinfo.value, (subprocess.CalledProcessError, subprocess.TimeoutExpired)):
        for output in filter(None, (error.stdout, error.stderr)):
            text = output if isinstance(output, str) else output.decode(errors="replace")
            error.add_note("\n".join(text.splitlines()[-FAILED_PROGRAM_LINES:]))


def _processor_ticks(pid):
    """Returns the processor time of a process and of all its descendants, including those that have ended."""
    ticks = 0
    with contextlib.suppress(OSError):
        process = pathlib.Path(f"/proc/{pid}")
        ticks += sum(map(int, (process / "stat").read_text().rpartition(")")[2].split()[11:15]))
        for thread in (process / "task").iterdir():
            with contextlib.suppress(OSError):
                ticks += sum(map(_processor_ticks, (thread / "children").read_text().split()))
    return ticks


def _processor_seconds():
    """./check runs each worker under tini, which adopts the worker's daemons. Otherwise they are not counted."""
    is_under_tini = pathlib.Path(f"/proc/{os.getppid()}/comm").read_text() == "tini\n"
    return _processor_ticks(os.getppid() if is_under_tini else os.getpid()) / os.sysconf("SC_CLK_TCK")


_counted_seconds = 0


def pytest_collection_finish():
    global _counted_seconds
    gc.freeze()  # Each full collection would otherwise visit all modules and tests.
    _counted_seconds = _processor_seconds()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item):
    global _counted_seconds
    yield
    before, _counted_seconds = _counted_seconds, max(_counted_seconds, _processor_seconds())
    item.user_properties.append(("processor_seconds", _counted_seconds - before))
