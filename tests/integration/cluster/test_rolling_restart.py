"""Tests `helium node prepare-stop` and `ready`, and the commands with which a pod joins (docs/operations/rolling-restart.md)."""

import contextlib
import json
import re
import secrets
import signal
import subprocess

import pytest

from harness.cluster import PG_BIN, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.nodes import virtual_hosts

STORAGE_ROLES = "control,safekeeper,pageserver"
TIMEOUT = "170s"


def wait_until_settled(cluster, is_wanted):
    def is_settled():
        status = json.loads(cluster.run("cluster", "placement", "--json", check=False).stdout or "{}")
        return status.get("is_settled") and is_wanted({each["name"]: each for each in status["nodes"]})

    wait_until(is_settled, 180, "the placement", 0.5)


def restart(cluster, host):
    cluster.helium("node", "prepare-stop", "--timeout", TIMEOUT, on=host)
    cluster.helium("stop", on=host)
    cluster.helium("start", on=host)
    cluster.helium("node", "ready", "--timeout", TIMEOUT, on=host)


@contextlib.contextmanager
def pgbench_without_failures(branch):
    """pgbench exits at the first error other than a conflict."""
    subprocess.run([PG_BIN / "pgbench", "--initialize", "--quiet", branch.uri], check=True, capture_output=True)
    with subprocess.Popen([PG_BIN / "pgbench", "--client=2", "--rate=20", "--time=3600", branch.uri], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True) as pgbench:
        try:
            yield
            assert pgbench.poll() is None, pgbench.stdout.read()
        finally:
            pgbench.send_signal(signal.SIGALRM)  # ends the run, like the end of --time
        output = pgbench.communicate(timeout=120)[0]
    assert pgbench.returncode == 0 and "number of failed transactions: 0 " in output, output
    assert branch.sql("SELECT count(*) FROM pgbench_history") == int(re.search(r"actually processed: (\d+)", output)[1])
    assert branch.sql("SELECT (SELECT sum(abalance) FROM pgbench_accounts) = (SELECT sum(delta) FROM pgbench_history)")


def wait_for_commits(branch):
    before = branch.sql("SELECT count(*) FROM pgbench_history")
    wait_until(lambda: branch.sql("SELECT count(*) FROM pgbench_history") > before + 5, 120, "commits of pgbench", 0.3)


@pytest.mark.long
def test_a_rolling_restart_of_all_storage_and_control_nodes_fails_no_query(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.api.project()
    main.sql("SELECT 1")
    cluster.enable()
    nodes = [cluster.host, cluster.join("b", STORAGE_ROLES), cluster.join("c", STORAGE_ROLES)]
    front = cluster.join("d", "compute,proxy")
    wait_until_settled(cluster, lambda placed: all(placed[name]["timelines"] == 1 for name in "abc"))
    restart(cluster, cluster.host)  # It moves the endpoint to d.
    main.uri = main.uri.replace(f"hostaddr={cluster.host.address}", f"hostaddr={front.address}")
    with pgbench_without_failures(main), main.connect() as session:
        for host in nodes * 2:
            restart(cluster, host)
            wait_for_commits(main)
            assert session.execute("SELECT count(*) FROM pgbench_accounts").fetchone()[0] == 100_000
    logs = "".join((host.disk / ".helium/control.log").read_text() for host in nodes)
    assert "because a node is draining or stopping" in logs and "failing over" not in logs


def test_storage_nodes_stop_in_turn_and_return_without_their_disk(one_machine):
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    a, helium = cluster.host, virtual_hosts.PROGRAMS / "helium"
    main = cluster.api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")
    assert "has no nodes" in cluster.expect_error("node", "ready")
    cluster.enable()

    token = secrets.token_hex(32)
    assert "at least 32 characters" in a.run(helium, "node", "token", "--from-stdin", input="short", check=False).stderr
    assert token not in a.run(helium, "node", "token", "--reusable", "--from-stdin", input=token + "\n").stdout
    b, c = cluster.add_host("b"), cluster.add_host("c")
    assert "already has a cluster" in cluster.error_on(b, "init", "--only-first", "--object-store", f"s3://{cluster.s3_server.bucket}/cluster",
                                                       "--s3-endpoint", cluster.s3_server.endpoint)

    def join(host, *options):
        (host.disk / "token").write_text(token)
        return cluster.run("node", "join", "a", "--token-file", "token", "--address", host.name, *options, on=host, check=False)

    assert join(b).returncode == 0 and join(c, "--replace").returncode == 0
    wait_until_settled(cluster, lambda placed: all(each["timelines"] == 1 for each in placed.values()))

    cluster.helium("node", "prepare-stop", on=b)
    assert "prepared to stop" in cluster.error_on(b, "node", "ready")
    assert "node 'b' stops first" in cluster.error_on(c, "node", "prepare-stop", "--timeout", "0s")
    cluster.helium("node", "prepare-stop", "--cancel", on=b)
    cluster.helium("node", "prepare-stop", "--timeout", TIMEOUT, on=c)

    old_id = cluster.nodes()["c"]["id"]
    c.crash()
    wait_until(lambda: "are down or have not caught up: 1" in cluster.error_on(b, "node", "prepare-stop", "--timeout", "0s"), 90, "b's turn", 0.5)
    main.sql("INSERT INTO t VALUES (2)")
    c.lose_disk()
    c.boot()
    assert "already in the cluster" in join(c).stderr
    cluster.give_token(c, "--roles", "safekeeper")
    assert "does not allow its roles" in cluster.error_on(c, "node", "join", "a", "--token-file", "token", "--address", "c", "--replace")
    assert join(c, "--replace").returncode == 0
    assert cluster.nodes()["c"]["id"] != old_id

    # b may stop once c has the WAL again. Commits then need c.
    cluster.helium("node", "prepare-stop", "--timeout", TIMEOUT, on=b)
    b.run("bash", "-c", "kill -KILL $(cat .helium/node.pid)")
    checked = cluster.run("node", "prepare-stop", "--timeout", "0s", on=b, check=False)
    assert "nothing to prepare" not in checked.stdout  # Its safekeeper still runs.
    cluster.helium("stop", on=b)
    assert "nothing to prepare" in cluster.helium("node", "prepare-stop", on=b)
    assert cluster.run("node", "ready", on=b, check=False).returncode == 1
    main.sql("INSERT INTO t VALUES (3)")
    cluster.helium("start", on=b)
    cluster.helium("node", "ready", "--timeout", TIMEOUT, on=b)
    assert main.sql("SELECT sum(x) FROM t") == 6
