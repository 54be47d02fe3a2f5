"""Compute units guarantee and limit the processor time and memory of endpoints (docs/operations/compute-units.md).

The unit tests of src/node/limits check the cgroups themselves. These tests check what clients and operators see."""

import asyncio
import concurrent.futures
import pathlib
import re
import resource

import asyncpg
import psycopg
import pytest

from harness import cgroups
from harness.cluster import wait_until
from harness.control_plane import ControlPlaneCluster
from harness.sandboxes import cluster_of_superusers

GB = 1 << 30
# PostgreSQL holds all values of this query's row at the same time, and each has 100 MB.
NEEDS_700_MB = "SELECT num_nonnulls(" + ", ".join(["repeat(repeat(md5(random()::text), 1000), 3200)"] * 7) + ")"


@pytest.fixture
def api(cgroup, make_cluster_of):
    """The API of a cluster whose endpoints may use 3 GB, which is 0.75 CU."""
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.helium("config", "set", "compute-limits=true", f"compute-cgroup={cgroup}", "compute-memory=3GB")
    return cluster.api


def units(lowest, highest):
    return {"autoscaling_limit_min_cu": lowest, "autoscaling_limit_max_cu": highest}


def resources(branch):
    return branch.api("GET", branch.endpoint)["endpoint"].get("resources", {})


def wait_for_resources(branch, **expected):
    wait_until(lambda: expected.items() <= resources(branch).items(), 60, f"the resources {expected}", 0.2)


def data_limit(pid):
    limit = re.search(r"Max data size +(\w+)", pathlib.Path(f"/proc/{pid}/limits").read_text())[1]
    return resource.RLIM_INFINITY if limit == "unlimited" else int(limit)


def check_parallel_statements_fail_alone(session):
    """The endpoint has 1 GB. No process of these statements exceeds its own limit."""
    session.execute("""SET jit = off; SET work_mem = '100GB';
        SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;
        SET parallel_leader_participation = off; SET enable_mergejoin = off; SET enable_nestloop = off;
        CREATE FUNCTION many(int) RETURNS SETOF int LANGUAGE plpgsql PARALLEL SAFE ROWS 6e5 AS 'BEGIN RETURN NEXT $1; END';
        CREATE TABLE few WITH (parallel_workers = 2) AS SELECT generate_series(1, 100) AS x; ANALYZE few;
        CREATE VIEW overestimated AS SELECT many AS x FROM few, many(x)""")
    with pytest.raises(psycopg.errors.OutOfMemory, match="shared memory segment"):
        session.execute("SELECT count(*) FROM overestimated a JOIN overestimated b USING (x)")

    def in_two_processes(count):
        """The leader holds its values while a worker computes as many."""
        leaders, workers = (", ".join([f"repeat(repeat(md5({seed}::text), 1000), 1000)"] * count) for seed in ("now()", "x"))  # 32 MB each
        return f"SELECT num_nonnulls({leaders}, (SELECT count(*) FROM few WHERE CASE x WHEN 1 THEN num_nonnulls({workers}) > 0 END))"

    with pytest.raises(psycopg.errors.OutOfMemory) as refused:
        session.execute(in_two_processes(10))
    assert "parallel worker" in refused.value.diag.context
    assert session.execute(in_two_processes(1)).fetchone() == (2,)
    assert session.execute("SELECT count(*) FROM few a JOIN few b USING (x)").fetchone() == (100,)


def test_a_query_that_needs_too_much_memory_fails_alone_until_the_endpoint_grows(api):
    branch = api.project(default_endpoint_settings=units(0.25, 0.25))
    assert (branch.sql("SHOW shared_buffers"), branch.sql("SHOW max_connections")) == ("256MB", "100")
    with branch.connect() as session, branch.connect() as other:
        pid = session.execute("SELECT pg_backend_pid()").fetchone()[0]
        with pytest.raises(psycopg.errors.OutOfMemory):
            session.execute(NEEDS_700_MB)
        check_parallel_statements_fail_alone(other)
        wait_for_resources(branch, memory_limit_bytes=GB, current_cu=0.25, oom_kills=0, pending_restart=False)
        scores = [int(pathlib.Path(f"/proc/{each}/oom_score_adj").read_text())
                  for each in (api.cluster.pid("pageserver"), branch.agent_pid(), pid)]
        assert scores[0] < scores[1] < scores[2]

        api("PATCH", branch.endpoint, {"endpoint": units(0.5, 0.5)})
        wait_for_resources(branch, memory_limit_bytes=2 * GB, guaranteed_memory_bytes=2 * GB, pending_restart=True)
        wait_until(lambda: data_limit(pid) == GB)
        assert session.execute(NEEDS_700_MB).fetchone() == (7,)
    api("POST", branch.endpoint + "/restart")
    assert (branch.sql("SHOW shared_buffers"), branch.sql("SHOW max_connections")) == ("512MB", "200")

    large_buffers = {"settings": {"pg_settings": {"shared_buffers": "600MB"}}}
    assert "raise the endpoint's maximum" in api.expect_error(400, "PATCH", branch.endpoint,
                                                              {"endpoint": units(0.25, 0.25) | large_buffers})
    assert "compute-units-max" in api.expect_error(422, "PATCH", branch.endpoint, {"endpoint": units(0.25, 3)})
    api.expect_error(422, "PATCH", branch.project, {"project": {"default_endpoint_settings": units(3, 3)}})
    api.expect_error(400, "PATCH", branch.project, {"project": {"default_endpoint_settings": large_buffers["settings"]}})
    api.cluster.helium("endpoint", "set", branch.endpoint_id, "--max-cu", "0.25")
    wait_for_resources(branch, memory_limit_bytes=GB, guaranteed_memory_bytes=GB)
    api.expect_error(400, "PATCH", branch.project, {"project": large_buffers})
    api.cluster.helium("config", "set", "postgres.shared_buffers", "600MB")
    api("POST", branch.endpoint + "/suspend")
    assert "shared memory" in api.cluster.expect_error("endpoint", "start", branch.endpoint_id)


@pytest.mark.long
def test_a_parallel_statement_fails_alone_in_a_sandbox():
    with cluster_of_superusers(is_isolated=True) as cluster:
        with cluster.api.project(default_endpoint_settings=units(0.25, 0.25)).connect() as session:
            check_parallel_statements_fail_alone(session)


@pytest.mark.long
def test_a_full_machine_starts_an_endpoint_only_after_another_has_stopped(api, cgroup):
    cluster, small = api.cluster, api.project()
    small.sql("CREATE TABLE t AS SELECT 1 AS x")
    lsn = small.sql("SELECT pg_current_wal_flush_lsn()::text")
    large = api.project(default_endpoint_settings=units(0.5, 1))
    large.sql("SELECT 1")

    waiting = api.project()
    assert "too little free memory for an endpoint of 0.25 CU" in cluster.expect_error("endpoint", "start", waiting.endpoint_id)
    assert "no further endpoint can start" in cluster.run("doctor", check=False).stdout
    with concurrent.futures.ThreadPoolExecutor() as pool:
        client = pool.submit(waiting.sql, "SELECT current_user")
        assert not concurrent.futures.wait([client], timeout=1).done
        api("POST", large.endpoint + "/suspend")
        assert client.result() == "neondb_owner"
    assert small.sql("TABLE t", host=f"{small.id}.helium.localhost", options=f"neon_lsn:{lsn}") == 1

    assert "the smallest one needs 1 GB" in cluster.expect_error("config", "set", "compute-memory", "500MB")
    assert "not the name of a cgroup" in cluster.expect_error("config", "set", "compute-cgroup", "/../x")
    assert "no higher than" in cluster.expect_error("endpoint", "set", small.endpoint_id, "--min-cu", "2", "--max-cu", "1")
    assert any(group for each in cgroups.directories(cgroup) for group in each.glob("helium-*"))
    cluster.stop()
    assert not any(group for each in cgroups.directories(cgroup) for group in each.glob("helium-*"))


@pytest.mark.long
def test_a_client_of_a_full_machine_gets_the_missing_resource(api):
    branch = api.project(default_endpoint_settings=units(1, 1))

    async def connect():
        await asyncpg.connect(branch.response["connection_uris"][0]["connection_uri"])

    with pytest.raises(asyncpg.InsufficientResourcesError, match="too little free memory"):
        asyncio.run(connect())
    api("PATCH", branch.endpoint, {"endpoint": units(0.5, 1)})
    assert branch.sql("SELECT 1") == 1


def hold_memory(session, megabytes):
    """Makes the session keep about this much private memory, in the buffers of a temporary table."""
    session.execute(f"SET temp_buffers = '{megabytes}MB'")
    session.execute("CREATE TEMP TABLE held (x text) WITH (fillfactor = 10)")
    session.execute("INSERT INTO held SELECT repeat('x', 900) FROM generate_series(1, %s)", [megabytes * 128])


@pytest.mark.long
def test_many_large_sessions_restart_only_their_endpoint_and_lose_no_commit(api):
    api.cluster.expect_log("terminated by signal 9")
    greedy, neighbour = api.project(default_endpoint_settings=units(0.25, 0.25)), api.project()
    greedy.sql("CREATE TABLE t AS SELECT 1 AS x")
    with neighbour.connect() as bystander:
        hold_memory(bystander, 400)
        with pytest.raises(psycopg.OperationalError):
            for session in [greedy.connect() for _ in range(4)]:
                hold_memory(session, 350)
        wait_until(lambda: resources(greedy).get("oom_kills"))
        assert greedy.sql("TABLE t") == 1
        assert bystander.execute("SELECT count(*) FROM held").fetchone() == (400 * 128,)
    assert f"{greedy.endpoint_id} has run out of memory" in api.cluster.run("doctor", check=False).stdout


@pytest.mark.long
def test_usage_follows_what_the_endpoint_uses(api):
    branch = api.project()

    def charged_share():
        project = api("GET", branch.project)["project"]
        return project["compute_time_seconds"] / max(project["active_time_seconds"], 20)

    with branch.connect() as session:
        hold_memory(session, 1100)
        wait_for_resources(branch, current_cu=0.5)
        wait_until(lambda: charged_share() > 0.4, 120, "usage above the minimum", 1)
        # The limit stays above the memory that is in use.
        api("PATCH", branch.endpoint, {"endpoint": units(0.25, 0.25)})
        wait_until(lambda: resources(branch)["memory_limit_bytes"] < 3 * GB)
        assert session.execute("SELECT 1").fetchone() == (1,)
    wait_for_resources(branch, current_cu=0.25, memory_limit_bytes=GB, oom_kills=0)
