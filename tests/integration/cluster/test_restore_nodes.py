"""Tests `helium cluster restore`, `helium timeline recover` and the markers in a cluster with several nodes."""

import concurrent.futures
import itertools
import json
import shutil

import psycopg
import pytest

from harness import failpoints
from harness.cluster import wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.nodes import NodeCluster
from s3_server import S3Server

pytestmark = pytest.mark.cold

FENCED = ["stopping the daemons of this node", "stopped uploading WAL to the object store"]


class RestorableCluster(NodeCluster):
    """Nodes a, b and c. A short upload interval makes their markers frequent, and so a restore waits less."""

    def __init__(self, network, s3_server):
        super().__init__(network, s3_server, ["--wal-upload-interval", "2"])
        self.expect_log(*STORAGE_UNAVAILABLE)
        self.enable()
        self.key = self.helium("cluster", "key")
        # The nodes' directories have different paths, and the path of one is an unrelated directory on another.
        other = self.add_host("b")
        other.environment["HELIUM_REPO_DIR"] = "elsewhere"
        (other.disk / ".helium").mkdir()
        self.join("b", "safekeeper,pageserver")
        self.join("c", "safekeeper")
        self.wait_until_healthy()

    def restore(self, host, *options, prefix="cluster", check=True):
        (host.disk / "cluster.key").write_text(self.key)
        return self.run("cluster", "restore", "--object-store", f"s3://{self.s3_server.bucket}/{prefix}", "--s3-endpoint",
                        self.s3_server.endpoint, "--key-file", "cluster.key", *options, on=host, check=check)

    def refused_restore(self, host, *options):
        result = self.restore(host, *options, check=False)
        assert result.returncode == 1 and not (host.disk / ".helium").exists(), result
        return result.stderr

    def continue_on(self, host, *branches):
        """Starts the restored cluster, and points the clients at it."""
        for branch in branches:
            branch.uri = branch.uri.replace(f"hostaddr={self.host.address}", f"hostaddr={host.address}")
        self.host = host
        self.helium("start")

    def refused_start(self, host):
        result = self.run("start", on=host, check=False)
        assert result.returncode == 1 and "this node must not run" in result.stderr, result
        assert not runs(host, "safekeeper")
        return result.stderr

    def safekeeper_ids(self, role):
        return {each["id"] for each in json.loads(self.helium("safekeeper", "list", "--json")) if each["role"] == role}


def runs(host, program):
    return host.run("pgrep", "--runstates", "D,R,S", "-x", program, check=False).returncode == 0


@pytest.fixture
def three_nodes(network, request):
    with S3Server(host=network.address) as s3_server:
        cluster = RestorableCluster(network, s3_server)
        yield cluster
        cluster.destroy()
        if not getattr(request.node, "failed", False):
            return cluster.check_logs()
        for path in cluster.log_files():
            print(f"--- {path.relative_to(cluster.dir)}, last lines", *path.read_text(errors="replace").splitlines()[-15:], sep="\n")


def project_with_rows(cluster):
    """Returns a branch whose 1000 rows are in the object store."""
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    cluster.api("POST", branch.endpoint + "/suspend")
    wait_until(lambda: any(branch.project_id in key for key in cluster.s3_server.keys("cluster/wal/")), 60, "uploaded WAL")
    cluster.helium("stop")
    cluster.helium("start")
    return branch


def test_no_acknowledged_commit_is_lost_with_the_first_node(three_nodes):
    cluster = three_nodes
    a, d = cluster.host, cluster.add_host("d")
    branches = [cluster.api.project(), cluster.api.project()]
    acknowledged = [0, 0]

    def write(index):
        # A crashed host closes no connection, so the client needs timeouts.
        with branches[index].connect(tcp_user_timeout=5000, keepalives_idle=1, keepalives_interval=1) as connection:
            connection.execute("CREATE TABLE t (x int PRIMARY KEY)")
            for x in itertools.count(1):
                connection.execute("INSERT INTO t VALUES (%s)", [x])
                acknowledged[index] = x

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, index) for index in (0, 1)]
        try:
            wait_until(lambda: min(acknowledged) > 200 or any(each.done() for each in writers), 120, "commits")
        finally:
            a.crash()
        output = cluster.restore(d, "--address", "d").stdout
        assert all(isinstance(each.exception(), psycopg.OperationalError) for each in writers) and min(acknowledged) > 200
    assert output.count("complete") == 2 and "Node 'b' now follows" in output, output
    cluster.continue_on(d, *branches)
    for branch, last in zip(branches, acknowledged):
        assert branch.sql(f"SELECT count(*) FROM t WHERE x <= {last}") == last
        branch.sql("INSERT INTO t VALUES (0)")
    wait_until(lambda: {name: each["health"] for name, each in cluster.nodes().items()} == dict.fromkeys("bcd", "up"), 60, "reports")
    assert cluster.safekeeper_ids("retired") >= {1, 2, 3} and cluster.safekeeper_ids("active") >= {4, 5, 201}

    a.boot()
    assert "restored on another machine" in cluster.refused_start(a)


@pytest.mark.long
def test_nodes_that_missed_the_end_of_a_move_follow_a_restore_from_its_target(three_nodes):
    cluster, bucket = three_nodes, three_nodes.s3_server
    a, d = cluster.host, cluster.add_host("d")
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t (x int)")
    bucket.inject("403", "PUT .*/moved", times=None)
    cluster.helium("store", "move", f"s3://{bucket.bucket}/new", "--s3-endpoint", bucket.endpoint, "--no-wait")
    wait_until(lambda: bucket.injected, 120, "the last phase of the move")
    branch.sql("INSERT INTO t VALUES (7)")  # Only the safekeepers have this commit.
    a.crash()
    bucket.heal()
    # The leader's last request takes effect.
    [complete] = [key for key in bucket.keys("new/moves/") if key.endswith("/complete")]
    bucket.objects[complete.replace("new/", "cluster/").replace("/complete", "/moved")] = bucket.objects[complete]

    assert "has moved" in cluster.refused_restore(d, "--address", "d")
    bucket.inject("403", f"/{bucket.bucket}/cluster/|prefix=cluster", times=None)
    for key in bucket.keys("cluster/"):
        del bucket.objects[key]
    assert cluster.restore(d, "--address", "d", prefix="new").stdout.count("now follows") == 2
    assert not bucket.keys("cluster/")
    bucket.heal()
    cluster.continue_on(d, branch)
    branch.sql("INSERT INTO t VALUES (1)")
    assert branch.child().sql("SELECT sum(x) FROM t") == 8
    assert not bucket.keys("cluster/wal/")


@pytest.mark.long
def test_a_restore_at_the_old_address_can_be_interrupted_and_regains_redundancy(three_nodes):
    cluster = three_nodes
    a, b, c = (cluster.hosts[name] for name in "abc")
    branch = project_with_rows(cluster)
    cluster.helium("auth", "rotate")
    branch.sql("INSERT INTO t VALUES (0)")
    a.crash()
    a.lose_disk()
    a.boot()
    assert "needs an address" in cluster.refused_restore(a)
    cluster.network.block([a], [c])
    assert "node 'c' is running, but this machine cannot reach it" in cluster.refused_restore(a, "--address", "a")
    cluster.network.heal()

    def is_interrupted_at(step):
        a.environment |= failpoints.env(cli_dies_at_step=step)
        result = cluster.restore(a, "--address", "a", check=False)
        del a.environment[failpoints.VARIABLE]
        assert result.returncode != 1, result
        return result.returncode != 0, result.stdout

    # The first attempt is given up after it has adopted one node. The second one goes on after each interruption.
    next(step for step in range(2, 30) if "Node 'b' now follows" in is_interrupted_at(step)[1])
    a.crash()
    a.lose_disk()
    a.boot()
    next(step for step in range(3, 60) if not is_interrupted_at(step)[0])
    cluster.continue_on(a, branch)
    assert branch.sql("SELECT count(*) FROM t") == 1001

    # The restored machine's safekeeper replaces the lost one, so another node may fail.
    (new,) = cluster.safekeeper_ids("active") - {4, 5}

    def members():
        timelines = json.loads(cluster.helium("safekeeper", "status", str(new), "--json"))["timelines"]
        return timelines and not timelines[0]["membership"].get("new_members") and {each["id"] for each in timelines[0]["membership"]["members"]}

    wait_until(lambda: members() == {4, 5, new}, 120, "the replacement", interval=0.5)
    c.crash()
    branch.sql("INSERT INTO t VALUES (-1)")


@pytest.mark.long
def test_a_scrub_and_a_drill_work_with_several_nodes(three_nodes):
    cluster = three_nodes
    branch = project_with_rows(cluster)
    wait_until(lambda: cluster.s3_server.keys("cluster/wal/"), 60, "the upload of the WAL")
    with cluster.s3_server.lock:
        del cluster.s3_server.objects[next(key for key in cluster.s3_server.keys("cluster/tenants/") if "/layers/" in key)]
    assert "repaired objects: 1, damaged objects: 0" in cluster.helium("cluster", "scrub")
    assert "The drill succeeded" in cluster.helium("cluster", "drill")
    branch.sql("INSERT INTO t VALUES (0)")


@pytest.mark.long
def test_a_restore_from_a_copy_touches_no_node_and_gives_one_machine(three_nodes):
    cluster = three_nodes
    a, d = cluster.host, cluster.add_host("d")
    branch = project_with_rows(cluster)
    assert "the cluster is still running" in cluster.refused_restore(d, "--address", "d", "--accept-loss")
    cluster.helium("stop")
    with cluster.s3_server.lock:
        objects = cluster.s3_server.objects
        objects |= {key.replace("cluster/", "copy/", 1): value for key, value in objects.items()}
    cluster.helium("start")

    nodes = ", ".join(cluster.hosts[name].address for name in "abc")
    d.run("nft", "--file", "-", input=f"table ip drill {{\nchain output {{\ntype filter hook output priority 0\nip daddr {{ {nodes} }} counter\n}}\n}}\n")
    result = cluster.restore(d, "--address", "d", prefix="copy", check=False)
    assert result.returncode == 1 and "nodes that do not run (a, b" in result.stderr, result
    cluster.restore(d, "--address", "d", "--accept-loss", prefix="copy")
    original_uri = branch.uri
    cluster.continue_on(d, branch)
    branch.sql("INSERT INTO t VALUES (0)")
    assert branch.sql("SELECT count(*) FROM t") == 1001
    assert [each["host"] for each in json.loads((d.disk / ".helium/config.json").read_text())["nodes"]] == [""]
    assert "counter packets 0 " in d.run("nft", "list", "table", "ip", "drill").stdout

    branch.uri, cluster.host = original_uri, a
    assert branch.sql("SELECT count(*) FROM t") == 1000


@pytest.mark.long
def test_a_restore_gives_up_a_silent_node_and_ends_a_first_node_that_was_paused(three_nodes):
    cluster = three_nodes
    cluster.expect_log(*FENCED, "may not write to object store")
    a, c, d = cluster.host, cluster.hosts["c"], cluster.add_host("d")
    cluster.join("e", "pageserver")
    branch = project_with_rows(cluster)
    branch.sql("SELECT 1")
    a.pause()
    c.crash()
    assert "nodes that do not run (a and c)" in cluster.refused_restore(d, "--address", "d").replace("a, c", "a and c")
    output = cluster.restore(d, "--address", "d", "--accept-loss").stdout
    assert "any later commits are lost" in output and "Node 'e' now follows" in output, output
    cluster.continue_on(d, branch)
    assert branch.sql("SELECT count(*) FROM t") == 1000

    a.resume()
    wait_until(lambda: not any(runs(a, each) for each in ("safekeeper", "helium_control", "postgres")), 60, "the end of the old node")
    c.boot()
    assert "has given up this node" in cluster.refused_start(c)
    branch.sql("INSERT INTO t VALUES (0)")
    assert set(cluster.nodes()) == set("bde")


@pytest.mark.long
def test_an_old_image_of_a_node_does_not_start(three_nodes):
    cluster = three_nodes
    c = cluster.hosts["c"]
    directory, image = c.disk / ".helium", c.disk / "image"
    cluster.helium("stop", on=c)
    shutil.copytree(directory, image, symlinks=True)
    cluster.helium("start", on=c)
    cluster.helium("stop", on=c)
    directory.rename(c.disk / "current")
    image.rename(directory)
    assert "a newer copy" in cluster.refused_start(c)
    cluster.s3_server.inject("503", times=None)
    cluster.expect_log("object store")
    cluster.refused_start(c)
    cluster.s3_server.heal()

    shutil.rmtree(directory)
    (c.disk / "current").rename(directory)
    cluster.helium("start", on=c)


@pytest.mark.long
def test_a_branch_is_recovered_after_two_nodes_are_lost(three_nodes):
    cluster = three_nodes
    branch = project_with_rows(cluster)
    if branch.project_id not in json.loads(cluster.helium("pageserver", "list", "--json"))[0]["tenants"]:
        cluster.helium("tenant", "migrate", branch.project_id, "--to", "1")
    recover = ["timeline", "recover", "main", "--tenant-id", branch.project_id]
    assert "has lost no commit" in cluster.run(*recover, check=False).stderr
    for name in "bc":
        cluster.hosts[name].crash()
    assert "most safekeepers of branch 'main' are stopped" in cluster.run(*recover, check=False).stderr
    cluster.helium(*recover, "--accept-loss")
    for name in "bc":
        cluster.reboot(cluster.hosts[name])  # they return with the WAL of the old timeline
    branch.sql("INSERT INTO t VALUES (0)")
    assert branch.sql("SELECT count(*) FROM t") == 1001
