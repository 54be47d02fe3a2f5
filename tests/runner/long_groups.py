"""Divides ./check --long into groups of at most 40 minutes on two cores. .github/workflows/long.yml runs each as a job."""

import functools
import re

from runner import fuzzers, python_tests, simulation, unit_tests

FUZZ_SECONDS = 60
SIMULATION_HOURS = 0.25

# A long pytest test belongs to the first group whose pattern is found in its name, so the last group takes the rest.
PATTERNS = {
    "branch-storm": r"test_a_long_storm",
    "overload": r"test_overload_long_queries",
    "soak": r"during_a_soak",
    "zone-chaos": r"test_zone_chaos",
    "kubernetes": r"test_kubernetes",
    "control-nodes": r"cluster/test_(control_|releases|restore_nodes|rolling_restart)",
    "nodes": r"integration/cluster/",
    "cache": r"compute/test_(cache|large_builds)",
    "replicas": r"compute/test_(read_only|replication|base_backup)",
    "extensions": r"compute/test_(extensions|version)",
    "compute": r"integration/compute/",
    "diffs": r"changes/test_(diff|random_diffs|row_history|mask)",
    "large-schema": r"changes/test_large_schema",
    "schemas": r"changes/test_schema",
    "table-trees": r"changes/test_table_trees",
    "merges": r"integration/changes/",
    "upgrades": r"control/test_(upgrade|postgres_builds|cluster_restore)|test_saved_clusters",
    "control": r"integration/control/",
    "protections": r"sandbox/test_protections",
    "sandbox": r"integration/sandbox/",
    "storage": r"integration/storage/",
    "shards": r"integration/shards/",
    "sources": r"integration/sources/",
    "transfer": r"integration/transfer/",
    "proxy": r"integration/proxy/",
    "clients": r"integration/clients/",
    "guides": r"integration/(docs|console)/",
    "debian-13": r"quick_check_on_debian_13",
    "arm64-storage": r"on_arm64\[storage",
    "arm64-compute": r"on_arm64\[compute",
    "arm64-control": r"on_arm64\[control",
    "emulated-kernels": r"test_cgroup_versions|the_deb_isolates_tenants",
    "packages": r"integration/install/",
    "faults": r"",
}
# Each run of these groups takes 30 minutes and has a new seed. They become the groups NAME-1, NAME-2 and so on.
RUNS = {"branch-storm": 4, "zone-chaos": 2}
# The long unit tests of this suite take longer than all others together, so they are a group of their own.
ENGINE_MODEL = "EngineModel."


def group_of(test):
    """Returns the group of a long pytest test, or of a long unit test in the release build."""
    if "::" not in test:
        return "engine-model" if ENGINE_MODEL in test else "units"
    return next(group for group, pattern in PATTERNS.items() if re.search(pattern, test))


def _run_unit_tests():
    unit_tests.run("release")
    unit_tests.run("release", long=True, excluded=[f"{ENGINE_MODEL}*"])


def _run_python_tests(group):
    python_tests.run([test for test in python_tests.select("long") if group_of(test) == group])


def _run_sanitized_daemons(preset):
    python_tests.run_on_sanitized_daemons(preset, python_tests.select("sanitized or (sanitized_long and not long)"))


GROUPS = {
    "units": _run_unit_tests,
    "engine-model": lambda: unit_tests.run("release", [ENGINE_MODEL], long=True),
    "asan-units": lambda: unit_tests.run("asan", long=True),
    "asan-daemons": lambda: _run_sanitized_daemons("asan"),
    "tsan-units": lambda: unit_tests.run("tsan"),
    "tsan-daemons": lambda: _run_sanitized_daemons("tsan"),
    "fuzzers-1": lambda: fuzzers.run(fuzzers.select()[0::2], FUZZ_SECONDS),
    "fuzzers-2": lambda: fuzzers.run(fuzzers.select()[1::2], FUZZ_SECONDS),
    "simulation": lambda: simulation.run(SIMULATION_HOURS),
} | {f"{group}-{run + 1}" if group in RUNS else group: functools.partial(_run_python_tests, group)
     for group in PATTERNS for run in range(RUNS.get(group, 1))}
