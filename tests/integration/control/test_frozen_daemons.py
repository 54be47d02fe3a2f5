"""While one daemon or the object store is frozen and a command runs, a healthy project still wakes and accepts changes."""

import concurrent.futures
import contextlib
import fcntl
import json
import os
import pathlib
import select
import signal
import sqlite3
import subprocess
import types
import uuid

import pytest

from harness.cluster import link_cached_initdb_images, pid_alive, wait_until
from harness.control_plane import Branch, QuorumCluster
from harness.directories import cluster_directory
from harness.s3_fixtures import s3_options
from s3_server import S3Server

# "pageserver" is the pageserver of the project on which the commands act. The healthy project is on the other one.
FROZEN = ["pageserver", "sk3", "storage_broker", "proxy", "control", "store"]
COMMANDS = {
    "tenant_create": "tenant create --pageserver 1",
    "tenant_delete": "tenant delete --yes {spare_tenant}",
    "tenant_attach": "tenant attach {tenant}",
    "tenant_migrate": "tenant migrate {tenant} --to 2",
    "branch": "timeline branch --branch-name {branch}-child --ancestor-branch-name {branch} --tenant-id {tenant}",
    "reset": "timeline reset {branch} --tenant-id {tenant}",
    "delete": "timeline delete --yes {branch} --tenant-id {tenant}",
    "promote": "timeline promote {branch} --tenant-id {tenant}",
    "endpoint_create": "endpoint create {branch}-2 --branch-name {branch} --tenant-id {tenant} -c work_mem=8MB",
    "endpoint_start": "endpoint start {branch}",
    "endpoint_restart": "endpoint restart {branch}",
    "endpoint_destroy": "endpoint stop {branch} --destroy",
    "safekeeper_start": "safekeeper start 3",
    "start": "start",
}
DAILY = [("pageserver", "delete"), ("sk3", "endpoint_start"), ("store", "branch")]
PAIRS = [pytest.param(frozen, command, marks=[] if (frozen, command) in DAILY else [pytest.mark.long])
         for frozen in FROZEN for command in COMMANDS]


class TwoPageserverCluster(QuorumCluster):
    def port_options(self):
        self.pageserver_port, self.pageserver_http = self.first_port + 14, self.first_port + 17
        return [*super().port_options(), "--num-pageservers", "2"]


@pytest.fixture(scope="module")
def shared():
    """The logs are not checked, because a frozen daemon makes all of its clients warn of timeouts."""
    with cluster_directory() as path, S3Server() as store:
        cluster = TwoPageserverCluster.__new__(TwoPageserverCluster)
        try:
            cluster.__init__(path, init_options=[*s3_options(store, path), "--initial-shards", "1"])  # One project must avoid pageserver 1.
            link_cached_initdb_images(cluster.repo / "pageserver_2" / "initdb_cache")
            cluster.create_tenant("--pageserver", "1")
            healthy = cluster.api.project(name="healthy")
            assert pageserver_of(cluster, healthy.project_id) == 2
            healthy.sql("CREATE TABLE t AS SELECT 1 AS x")
            yield types.SimpleNamespace(cluster=cluster, store=store, healthy=healthy, tenant=cluster.tenant_id)
        finally:
            if hasattr(cluster, "repo"):
                cluster.destroy()


def pageserver_of(cluster, tenant):
    return next(each["pageserver"] for each in json.loads(cluster.helium("tenant", "list", "--json")) if each["tenant_id"] == tenant)


def is_stopped(pid):
    return all("\nState:\tT" in (task / "status").read_text() for task in pathlib.Path(f"/proc/{pid}/task").iterdir())


@contextlib.contextmanager
def freeze(shared, name):
    if name == "store":
        with shared.store.lock:  # every request waits for it
            yield
        return
    pid, repo = shared.cluster.pid(name), shared.cluster.repo
    try:
        # helium_control must not be frozen in the middle of a commit, because no process could commit after that.
        with (repo / "lock").open() as lock, contextlib.closing(sqlite3.connect(repo / "control.db", timeout=60)) as state:
            fcntl.flock(lock, fcntl.LOCK_EX)
            state.execute("BEGIN IMMEDIATE")
            os.kill(pid, signal.SIGSTOP)
            wait_until(lambda: is_stopped(pid), what=f"{name} to stop")
        yield
    finally:
        if pid_alive(pid):
            os.kill(pid, signal.SIGCONT)


def check_project_works(healthy, frozen):
    """Wakes the project and changes it, by a route that does not need the frozen daemon itself."""
    api, name = healthy.api, f"b-{uuid.uuid4()}"
    if frozen == "control":
        api.cluster.helium("endpoint", "start", healthy.endpoint_id)
        api.cluster.helium("timeline", "branch", "--branch-name", name, "--tenant-id", healthy.project_id)
    if frozen == "proxy":
        api("POST", f"{healthy.endpoint}/start")
        assert healthy.state() == "active"
    else:
        assert healthy.sql("UPDATE t SET x = 1 RETURNING x") == 1
    if frozen != "control":
        # The new branch is not ready before the object store has its index.
        api("POST", f"{healthy.project}/branches", healthy.branch_request(False, name=name), wait=frozen != "store")
        assert name in [each["name"] for each in api("GET", f"{healthy.project}/branches")["branches"]]


@pytest.mark.parametrize("frozen, command", PAIRS)
def test_a_healthy_project_works(shared, frozen, command):
    cluster, names = shared.cluster, {"tenant": shared.tenant, "branch": f"b{uuid.uuid4().hex[:8]}", "spare_tenant": uuid.uuid4().hex}
    cluster.branch(names["branch"])
    cluster.endpoint(names["branch"], start=command in ("endpoint_restart", "endpoint_destroy"))
    if command == "tenant_delete":
        cluster.helium("tenant", "create", "--pageserver", "1", "--tenant-id", names["spare_tenant"])
    shared.healthy.api("POST", f"{shared.healthy.endpoint}/suspend")
    control = cluster.pid("control")

    with contextlib.ExitStack() as cleanup:
        with freeze(shared, frozen):
            running = subprocess.Popen([cluster.bin / "helium", *COMMANDS[command].format(**names).split()],
                                       env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)},
                                       stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
            cleanup.callback(running.kill)
            select.select([running.stderr], [], [], 3)  # until the command says that it waits, or has ended
            check_project_works(shared.healthy, frozen)
        errors = running.communicate(timeout=180)[1]
    # The command may have given up on the frozen daemon, but neither it nor helium_control has aborted.
    assert running.returncode == 0 or (running.returncode == 1 and frozen != "proxy"), errors
    assert (cluster.pid("control") == control) == (frozen != "control")  # A command replaces one that hangs.
    wait_until(lambda: not cluster.status()["operations"], 120, "the end of all operations", 0.2)
    if command == "tenant_migrate":
        cluster.helium("tenant", "migrate", shared.tenant, "--to", "1")
    if command.startswith("endpoint_"):
        cluster.run("endpoint", "stop", names["branch"], "-m", "immediate", check=False)


def test_first_starts_that_wait_for_a_frozen_safekeeper_do_not_delay_each_other(shared, size):
    healthy, api = shared.healthy, shared.healthy.api
    with freeze(shared, "sk3"), concurrent.futures.ThreadPoolExecutor(20) as pool:
        # Each first start waits two seconds for the safekeeper, so 20 in a row would exceed the timeout of a wake.
        branches = [Branch(api, api("POST", f"{healthy.project}/branches", healthy.branch_request())) for _ in range(size(2, 20))]
        assert all(pool.map(lambda branch: branch.sql("TABLE t") == 1, [*branches, healthy]))
    for branch in branches:
        api("DELETE", branch.path)


def test_a_trial_of_settings_does_not_need_the_cluster_lock(shared):
    """The harness makes helium_control abort if it starts PostgreSQL under that lock."""
    healthy, api = shared.healthy, shared.healthy.api

    def change(value):
        return api.send("PATCH", healthy.endpoint, {"endpoint": {"settings": {"pg_settings": {"max_connections": value}}}})
    assert change("nonsense")[0] == 400
    status, response = change("77")
    assert status == 200
    api.finish(response)
    api("POST", f"{healthy.endpoint}/restart")
    assert healthy.sql("SHOW max_connections") == "77"
