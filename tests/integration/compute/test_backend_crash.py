"""When a backend is killed during writes, the endpoint restarts cleanly by itself."""

import os
import random
import signal

import psycopg
import pytest

from harness.cluster import pid_alive, wait_until

CLIENTS = 6


def test_a_killed_backend_causes_a_clean_restart(cluster, size):
    endpoint = cluster.endpoint(settings={"shared_buffers": "2MB"})
    endpoint.pgbench_init(size(1, 5))
    agent = endpoint.agent_pid
    for _ in range(size(1, 4)):
        before = endpoint.check_pgbench_sums()
        load = endpoint.start_pgbench(300, CLIENTS)
        wait_until(lambda: endpoint.value("SELECT count(*) FROM pgbench_history") >= before + 500, 120, "500 commits")
        backends = [row[0] for row in endpoint.sql(
            "SELECT pid FROM pg_stat_activity WHERE application_name = 'pgbench'")]
        os.kill(random.choice(backends), signal.SIGKILL)
        acknowledged = load.wait_after_server_loss()
        assert acknowledged >= 500 - CLIENTS, "pgbench did not report its transactions"
        endpoint.wait_for_sql()
        # Each client may have committed one more transaction whose acknowledgement it never received.
        assert acknowledged <= endpoint.check_pgbench_sums() - before <= acknowledged + CLIENTS
    assert endpoint.agent_pid == agent and pid_alive(agent)
    endpoint.amcheck()


@pytest.mark.long
def test_the_postmaster_is_killed(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 1 AS x")
    children = endpoint.postgres_pids()
    postmaster = int((endpoint.dir / "pgdata" / "postmaster.pid").read_text().splitlines()[0])
    os.kill(postmaster, signal.SIGKILL)
    for pid in children:
        wait_until(lambda: not pid_alive(pid), 10, f"process {pid} to exit")
    endpoint.wait_for_sql()
    assert endpoint.value("SELECT x FROM t") == 1


def test_a_postgres_panic_causes_a_restart(cluster):
    """SIGABRT of the checkpointer ends all processes, and PostgreSQL restarts at the quorum's end of WAL."""
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    pid = endpoint.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")
    os.kill(pid, signal.SIGABRT)
    wait_until(lambda: not pid_alive(pid), 10, "the end of the checkpointer")

    def is_back():
        try:
            return endpoint.value("SELECT count(*) FROM t") == 1000
        except psycopg.Error:
            return False
    wait_until(is_back, 30, "the compute to restart")
