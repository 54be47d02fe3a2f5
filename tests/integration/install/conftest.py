"""The fixture for tests that need a clean Debian system."""

import os

import pytest

from harness.debian_machine import DebianMachine


@pytest.fixture
def make_machine(temp_dir, cgroup):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    machines = []

    def make(suite, binds=()):
        machines.append(DebianMachine(suite, temp_dir, cgroup, binds))
        return machines[-1]

    yield make
    for machine in machines:
        machine.shut_down()
