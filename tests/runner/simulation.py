"""Simulates the WAL service with new schedules on all cores, and writes failing seeds to a file."""

import subprocess

from runner import report
from runner.builds import build, build_dir
from runner.report import ROOT


def run(hours):
    build("release", ["wal_sim"])
    with report.step(f"simulation, {hours:g} hours"):
        failures = ROOT / "sim_failures.txt"
        command = [build_dir("release") / "bin" / "wal_sim", "--hours", str(hours), "--failures", failures]
        status = subprocess.run(command).returncode
        report.add("wal_sim", status == 0, f"The seeds that failed are in {failures}. Replay one with HELIUM_SIM_SEED=N "
                                           "HELIUM_SIM_TRACE=1 build/tests/sim_test --gtest_filter='WalSim.Fixed*'")
