"""Tests endpoints on other nodes than the leader's (docs/protocols/computes.md). The tests share one cluster, in which a
is the only control node. Each test leaves all nodes up."""

import concurrent.futures
import contextlib
import json
import sqlite3
import subprocess
import threading

import psycopg
import pytest

from harness.cluster import BIN, PG_BIN, ROOT, wait_until
from harness.directories import cluster_directory
from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.nodes import NodeCluster, virtual_hosts
from s3_server import S3Server
from test_proxies import add_standby, connect_at, https_at, value_at, wait_for_feedback


@pytest.fixture(scope="module")
def cluster():
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    with cluster_directory() as path:
        with virtual_hosts.Network(path, BIN) as network, S3Server(host=network.address) as s3_server:
            result = NodeCluster(network, s3_server)
            result.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
            result.enable()
            result.helium("cluster", "placement", "--return-delay", "0s")
            result.join("b", "compute,proxy")
            result.join("c", "compute")
            yield result
            result.destroy()
            result.check_logs()


def listed(branch):
    endpoints = json.loads(branch.api.cluster.helium("endpoint", "list", "--json"))
    return next(each for each in endpoints if each["name"] == branch.endpoint_id)


def directory_on(branch, name):
    return branch.api.cluster.hosts[name].disk / ".helium/endpoints" / branch.endpoint_id


def wait_until_settled(cluster):
    def is_settled():
        status = json.loads(cluster.run("cluster", "placement", "--json", check=False).stdout or "{}")
        return status.get("is_settled") and all(each["takes_work"] for each in status["nodes"]) and \
            not any(each.get("excluded") for each in cluster.nodes().values())

    wait_until(is_settled, 120, "nodes that take work", 0.3)


def project_on(cluster, name):
    """Returns a running branch with the table t, whose endpoint is on this node."""
    wait_until_settled(cluster)
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.helium("endpoint", "move", branch.endpoint_id, name)
    assert (listed(branch)["node"], listed(branch)["status"]) == (name, "running")
    return branch


@pytest.mark.sanitized_long
def test_the_product_works_with_an_endpoint_on_another_node(cluster):
    api, main = cluster.api, project_on(cluster, "c")
    assert (directory_on(main, "c") / "postgres.log").exists() and not directory_on(main, "a").exists()
    assert value_at(main, "b", "TABLE t", pooled=True) == 1
    assert cluster.helium("psql", main.endpoint_id, "-XAtd", "neondb", "-c", "TABLE t") == "1\n"
    assert cluster.run("psql", main.endpoint_id, "-Xc", "SELECT 1/0", check=False).returncode == 1
    assert "on node 'c'" in cluster.error_on(cluster.host, "logs", main.endpoint_id)
    assert "division by zero" in cluster.helium("logs", main.endpoint_id, on=cluster.hosts["c"])
    assert "division by zero" in json.dumps(api("POST", main.path + "/logs/query", {}))
    assert "CREATE TABLE public.t" in api("GET", main.path + "/schema?db_name=neondb")["sql"]
    role = api("POST", main.path + "/roles", {"role": {"name": "reader"}})["role"]
    assert value_at(main, "b", "SELECT current_user", user="reader", password=role["password"]) == "reader"

    # Roles from SQL, and the settings of ALTER SYSTEM, follow the endpoint.
    cluster.helium("psql", main.endpoint_id, "-Xc", "CREATE ROLE from_sql")
    cluster.helium("psql", main.endpoint_id, "-Xc", "ALTER SYSTEM SET work_mem = '7MB'")
    api("POST", main.endpoint + "/suspend")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        connect_at(main, "b", password="wrong")
    assert listed(main)["status"] == "asleep"
    cluster.helium("endpoint", "move", main.endpoint_id, "b")
    assert "from_sql" in [each["name"] for each in api("GET", main.path + "/roles")["roles"]]
    assert (listed(main)["status"], main.sql("SHOW work_mem")) == ("stopped", "7MB")
    assert not directory_on(main, "c").exists()

    cluster.helium("auth", "rotate")
    main.sql("INSERT INTO t VALUES (2)")
    assert listed(main)["status"] == "running"
    assert "there is no node 'x'" in cluster.error_on(cluster.host, "endpoint", "move", main.endpoint_id, "x")
    api("DELETE", main.project)
    assert not directory_on(main, "b").exists()


@pytest.mark.sanitized_long
def test_an_endpoint_fails_over_and_its_old_node_stops_serving(cluster):
    main, old = project_on(cluster, "b"), cluster.hosts["b"]
    sleeping = project_on(cluster, "b")
    cluster.api("POST", sleeping.endpoint + "/suspend")
    # The leader may record the stop only at its next poll. Until then, the endpoint would fail over too.
    is_running = "SELECT json_extract(body, '$.is_running') FROM documents WHERE kind = 'assignment' AND id = ?"
    with contextlib.closing(sqlite3.connect(cluster.hosts["a"].disk / ".helium/control.db", timeout=60)) as state:
        wait_until(lambda: state.execute(is_running, [sleeping.endpoint_id]).fetchall() == [(0,)], 60, "the record of the stop")
    stranded = connect_at(main, "b")
    cluster.network.partition(old)
    try:
        assert value_at(main, "a", "INSERT INTO t VALUES (2) RETURNING x") == 2
        assert listed(main)["node"] != "b" and listed(sleeping)["node"] == "b"
        assert value_at(sleeping, "a", "TABLE t") == 1
        with pytest.raises(psycopg.OperationalError):
            stranded.execute("INSERT INTO t VALUES (100)")
    finally:
        cluster.network.heal()
    assert value_at(main, "b", "SELECT sum(x) FROM t") == 3
    wait_until(lambda: not directory_on(main, "b").exists() and not directory_on(sleeping, "b").exists(), 120, "the clean-up")


@pytest.mark.sanitized_long
def test_a_node_wakes_its_endpoint_without_the_control_plane(cluster):
    main = project_on(cluster, "c")
    cluster.api("PATCH", main.endpoint, {"endpoint": {"suspend_timeout_seconds": 1}})
    saved = cluster.hosts["c"].disk / f".helium/assignments/{main.endpoint_id}.json"
    wait_until(lambda: json.loads(json.loads(saved.read_text())["registration"])["suspend_timeout_seconds"] == 1, 60, "the timeout")
    cluster.helium("control", "stop")
    try:
        for name in "ab":
            wait_until(lambda: not (directory_on(main, "c") / "sock/.s.PGSQL.5432").exists(), 120, "the suspend")
            assert value_at(main, name, "INSERT INTO t VALUES (2) RETURNING x", pooled=name == "b") == 2
    finally:
        cluster.helium("control", "start")
    assert (listed(main)["node"], main.sql("SELECT sum(x) FROM t")) == ("c", 5)


@pytest.mark.sanitized_long
def test_pooled_clients_survive_a_drain_and_a_standby_follows_its_primary(cluster):
    main, stop = project_on(cluster, "c"), threading.Event()

    def write(name):
        commits = 0
        with connect_at(main, name, pooled=True) as connection:
            connection.execute("SET TimeZone = 'Asia/Tokyo'")
            while not stop.is_set():
                with connection.transaction():
                    connection.execute("INSERT INTO t SELECT %s FROM pg_sleep(0.05)", [0], prepare=True)
                commits += 1
            assert connection.execute("SHOW TimeZone").fetchone() == ("Asia/Tokyo",)
        return commits

    def post():
        commits = 0
        while not stop.wait(0.05):
            status, body = https_at(main, "a", "POST", "/sql", '{"query": "INSERT INTO t VALUES (0)"}', {"Neon-Connection-String": main.uri})
            assert status == 200, body
            commits += 1
        return commits

    def rows():
        return value_at(main, "a", "SELECT count(*) FROM t", pooled=True)

    standby = add_standby(main, hot_standby_feedback="on")
    with concurrent.futures.ThreadPoolExecutor() as threads:
        writers = [threads.submit(write, name) for name in "ab"] + [threads.submit(post)]
        try:
            wait_until(lambda: rows() > 20, 60, "commits")
            cluster.helium("node", "drain", "c")
            assert listed(main)["node"] != "c" and cluster.nodes()["c"]["endpoints"] == 0
            assert "draining" in cluster.error_on(cluster.host, "endpoint", "move", main.endpoint_id, "c")
            moved = rows()
            wait_until(lambda: rows() > moved + 20, 60, "commits after the move")
        finally:
            stop.set()
            cluster.helium("node", "undrain", "c")
        assert sum(each.result() for each in writers) == main.sql("SELECT count(*) FROM t WHERE x = 0")
    wait_until(lambda: standby.sql("SELECT count(*) FROM t") == rows(), 60, "the replay")
    wait_for_feedback(main)


@pytest.mark.long
def test_a_reset_fences_a_primary_that_only_storage_can_reach(cluster):
    main, host = project_on(cluster, "c"), cluster.hosts["c"]
    child = main.child()
    child.sql("INSERT INTO t VALUES (2)")
    cluster.helium("endpoint", "move", child.endpoint_id, "c")
    cluster.helium("cluster", "placement", "--pause")
    host.run("bash", "-c", "kill -STOP $(cat .helium/node.pid)")
    try:
        cluster.api("POST", child.path + "/restore", {"source_branch_id": main.id})
        late = host.run("psql", "-Xh", f"{virtual_hosts.HOME}/.helium/endpoints/{child.endpoint_id}/sock", "-Ucloud_admin", "neondb", "-c",
                        "INSERT INTO t VALUES (3)", check=False)
        assert late.returncode != 0
    finally:
        host.run("bash", "-c", "kill -CONT $(cat .helium/node.pid)")
        cluster.helium("cluster", "placement", "--resume")
    assert child.sql("SELECT sum(x) FROM t") == 1


@pytest.mark.long
def test_an_endpoint_that_never_suspends_starts_with_its_node(cluster):
    main, host = project_on(cluster, "c"), cluster.hosts["c"]
    cluster.api("PATCH", main.endpoint, {"endpoint": {"suspend_timeout_seconds": -1}})
    cluster.helium("cluster", "placement", "--pause")
    try:
        host.crash()
        wait_until(lambda: "endpoint_unavailable" in cluster.helium("cluster", "placement", "--json"), 60, "the violation", 0.3)
        cluster.reboot(host)
        wait_until(lambda: listed(main)["status"] == "running", 120, "the start", 0.3)
    finally:
        cluster.helium("cluster", "placement", "--resume")
    assert (listed(main)["node"], main.sql("TABLE t")) == ("c", 1)


@contextlib.contextmanager
def slow_syncs(host, pid):
    """Delays each sync of the process by 0.3 seconds, which is far below the time at which Helium calls a disk slow."""
    subprocess.run([ROOT / "scripts" / "deps", "strace"], check=True)
    script = 'strace -f -p "$0" -o syncs -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=300ms & read _; kill $!; wait'
    with subprocess.Popen(host.command("sh", "-c", script, pid), stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tracer:
        assert "attached" in tracer.stderr.readline()
        try:
            yield
        finally:
            tracer.communicate("")


@pytest.mark.long
def test_a_node_with_slow_syncs_is_not_excluded_when_many_routes_change(cluster):
    main, host = project_on(cluster, "c"), cluster.hosts["b"]
    for number in range(40):
        cluster.helium("endpoint", "create", f"replica{number}", "--hot-standby", "--project", main.project_id)
    exclusions = cluster.nodes()["b"].get("exclusions")
    relay = next(each for each in json.loads(cluster.helium("status", "--json", on=host))["daemons"] if each["name"] == "relay")
    with slow_syncs(host, relay["pid"]):
        cluster.api("PATCH", main.project, {"project": {"settings": {"allowed_ips": {"ips": [cluster.network.address]}}}})
        wait_until(lambda: (host.disk / "syncs").read_text().count("DELAYED") > 40, 120, "the syncs of all routes", 0.3)
    assert cluster.nodes()["b"].get("exclusions") == exclusions
    assert value_at(main, "b", "TABLE t") == 1
    cluster.api("DELETE", main.project)


@pytest.mark.long
def test_a_node_kills_a_hung_agent_and_the_leader_starts_another(cluster):
    main, host = project_on(cluster, "c"), cluster.hosts["c"]
    cluster.expect_log("killing an agent that does not respond")
    cluster.api("PATCH", main.endpoint, {"endpoint": {"suspend_timeout_seconds": -1}})
    pid_file = directory_on(main, "c") / "compute_ctl.pid"
    hung = pid_file.read_text().split()[0]
    host.run("kill", "-STOP", hung)
    wait_until(lambda: listed(main)["status"] == "running" and pid_file.read_text().split()[0] != hung, 180, "another agent", 1)
    assert (listed(main)["node"], main.sql("TABLE t")) == ("c", 1)


@pytest.mark.long
def test_a_node_that_is_cut_off_stops_an_endpoint_with_a_tcp_port(cluster):
    main, host = project_on(cluster, "a"), cluster.hosts["c"]
    cluster.helium("endpoint", "create", "direct", "--tenant-id", main.project_id, "--branch-name", main.child(endpoint=False).get()["name"])
    cluster.helium("endpoint", "start", "direct")
    port = json.loads(cluster.helium("endpoint", "status", "direct", "--json"))["pg_port"]
    cluster.helium("endpoint", "move", "direct", "c")

    def listens(on):
        return on.run(PG_BIN / "pg_isready", "-h", "127.0.0.1", "-p", str(port), check=False).returncode == 0

    assert listens(host) and not listens(cluster.host)
    cluster.network.partition(host)
    try:
        wait_until(lambda: listens(cluster.host) or listens(cluster.hosts["b"]), 120, "the failover", 0.5)
        wait_until(lambda: not listens(host), 180, "the end of the old primary", 1)
    finally:
        cluster.network.heal()


@pytest.mark.long
def test_a_node_keeps_its_saved_caches_within_the_budget(cluster):
    main = project_on(cluster, "c")
    saved = directory_on(main, "c") / "kept_cache"
    cluster.api("POST", main.endpoint + "/suspend")
    assert saved.exists()
    cluster.helium("config", "set", "cache-budget", "1kB")
    wait_until(lambda: not saved.exists(), 60, "the removal of the cache")
