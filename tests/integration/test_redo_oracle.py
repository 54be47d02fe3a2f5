"""Redo against a stock PostgreSQL, no Helium around it: its WAL with check images, and the files that it left.

A wider workload than an endpoint's tests have (see tests/redo_oracle), and a judge that masks less than PostgreSQL's
own consistency check does.
"""

import subprocess

import pytest

from harness import BIN, ROOT


# Every day the same judge replays recorded WAL of five versions and all index types, and test_oracle.py that of an endpoint.
@pytest.mark.long
@pytest.mark.parametrize("options", [
    pytest.param(["--full-page-writes", "off"], id="no full pages"),
    pytest.param(["--full-page-writes", "on", "--checksums"], id="full pages and checksums"),
    pytest.param(["--indexes", "--transactions", "50"], id="every index type"),
])
def test_redo_of_a_stock_cluster_shows_no_difference(options):
    result = subprocess.run(["/usr/bin/python3", ROOT / "tests" / "redo_oracle" / "run.py", "--oracle", BIN / "redo_oracle",
                             *options], capture_output=True, text=True, timeout=1800)
    assert result.returncode == 0, result.stdout[-5000:] + result.stderr[-2000:]
