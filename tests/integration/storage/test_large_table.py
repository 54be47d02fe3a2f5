"""Goal: PostgreSQL reads, updates, branches and diffs a table that is much larger than the pageserver's memory.
Method: a generated table whose rows follow from their block numbers. `bench/scale terabyte` does the same with 1 TB."""

import pytest

from harness.control_plane import ControlPlaneCluster
from harness.large_table import LargeTable


@pytest.mark.long
def test_a_table_of_16_gigabytes(make_cluster_of):
    table = LargeTable(make_cluster_of(ControlPlaneCluster), 16)
    table.read_and_update()
    assert table.pageserver_peak_megabytes() < 2048
