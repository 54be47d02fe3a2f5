"""Goal: with stripes of 2 blocks and 4 shards, every page equals that of an unsharded ingest.
Method: shard_oracle ingests the WAL of a stock server both ways, and compares the pages after each record.

The test of PostgreSQL's own suites needs HELIUM_PG_SOURCES, a directory with the source trees 14 and 19."""

import os
import pathlib
import re
import subprocess

import pytest

from harness.cluster import BIN, PG_DISTRIB_DIR, ROOT

pytestmark = [pytest.mark.long,
              pytest.mark.parametrize("version", [version for version in (14, 19) if (PG_DISTRIB_DIR / f"v{version}").exists()])]


def compare_shards(version, *options):
    """Returns the number of equal pages."""
    result = subprocess.run(["/usr/bin/python3", ROOT / "tests" / "redo_oracle" / "run.py", "--oracle", BIN / "shard_oracle",
                             "--pg-dir", PG_DISTRIB_DIR / f"v{version}", "--no-check-images", *options],
                            capture_output=True, text=True, timeout=2400)
    print(result.stdout)
    assert result.returncode == 0, result.stderr[-2000:]
    for suite, count in re.findall(r"(\w+): \d+ of (\d+) tests", result.stdout):
        assert int(count) > {"regress": 200, "isolation": 100}[suite], "the suite has stopped early"
    return int(re.search(r"(\d+) pages are equal", result.stdout)[1])


def test_shards_equal_an_unsharded_ingest_of_a_workload(version):
    assert compare_shards(version, "--transactions", "100") > 100_000


@pytest.mark.skipif("HELIUM_PG_SOURCES" not in os.environ, reason="HELIUM_PG_SOURCES is not set")
def test_shards_equal_an_unsharded_ingest_of_the_regression_and_isolation_suites(version):
    tests = pathlib.Path(os.environ["HELIUM_PG_SOURCES"]) / str(version) / "src" / "test"
    home = PG_DISTRIB_DIR / f"v{version}"
    assert compare_shards(version, "--regress", tests / "regress", "--isolation", tests / "isolation", "--client-bin", home / "bin",
                          "--pg-include", home / "include" / "server") > 1_000_000
