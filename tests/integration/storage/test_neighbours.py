"""Goal: beside any one heavy or hostile project, a small one has no error, and the shared daemons use bounded memory.
Method: see harness/neighbours.py. bench/scale_accounts.py measures the times of the same cases."""

import pytest

from harness.cluster import wait_until
from harness.neighbours import NEIGHBOURS, Project, SmallProject

pytestmark = pytest.mark.long


@pytest.fixture
def small(make_cluster):
    return SmallProject(make_cluster(tenant=False, init_options=["--num-safekeepers", "1"]))


@pytest.mark.parametrize("neighbour", NEIGHBOURS)
def test_a_small_project_is_unharmed(small, neighbour):
    result = small.work_beside(neighbour)
    assert 0 < len(result.seconds) <= small.usage("pages_served")
    assert small.usage("delay_microseconds") == 0 < small.usage("processor_microseconds")
    assert result.growth["pageserver"] < (50 if neighbour.__name__.startswith("long_") else 380), result.growth
    assert result.growth["sk1"] < 100, result.growth


def test_ordinary_sql_with_long_records_is_ingested(make_cluster):
    """The old row makes a heap record of 70 MB, and the subtransactions make a commit record of 1.2 MB."""
    endpoint = Project(make_cluster(tenant=False, init_options=["--num-safekeepers", "1"])).endpoint
    endpoint.sql("CREATE TABLE t (n int, v text); ALTER TABLE t REPLICA IDENTITY FULL, ALTER v SET STORAGE EXTERNAL")
    endpoint.sql("INSERT INTO t VALUES (0, repeat('x', 70 << 20)), (-1, repeat('y', 2 << 20))")
    endpoint.sql("UPDATE t SET n = 7 WHERE n = 0; DELETE FROM t WHERE n = -1")
    endpoint.sql("DO $$BEGIN FOR i IN 1..320000 LOOP BEGIN INSERT INTO t VALUES (1); EXCEPTION WHEN others THEN END; END LOOP; END$$")
    endpoint.replace_machine()
    assert endpoint.sql("SELECT sum(n), sum(octet_length(v)) FROM t") == [(320_007, 70 << 20)]


def test_the_api_reports_storage_usage(api):
    main = api.project()
    main.sql("CREATE TABLE t AS SELECT repeat(md5(i::text), 60) FROM generate_series(1, 5000) i")
    wait_until(lambda: api("GET", main.project)["project"]["written_data_bytes"] > 9_600_000, 150, "a measurement", 2)
    project, (branch,) = api("GET", main.project)["project"], api("GET", main.project + "/branches")["branches"]
    assert branch["written_data_bytes"] == pytest.approx(project["written_data_bytes"], rel=0.1) == 10_500_000
    layers = (api.cluster.repo / "pageserver_1/tenants" / main.project_id).glob("timelines/*/layers/*")
    assert project["synthetic_storage_size"] == pytest.approx(sum(each.stat().st_size for each in layers), rel=0.3)
    assert 0 < project["data_storage_bytes_hour"] < project["synthetic_storage_size"]
