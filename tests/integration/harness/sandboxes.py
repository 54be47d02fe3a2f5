"""Clusters that isolate tenants, and the means of a hostile superuser."""

import contextlib
import json
import os
import signal
import subprocess
import tempfile
import textwrap

import pytest

from harness.cgroups import new_cgroup
from harness.cluster import PG_BIN, PG_DISTRIB_DIR, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.directories import cluster_directory

SMALLEST = {"autoscaling_limit_min_cu": 0.25, "autoscaling_limit_max_cu": 0.25}
# The capacity is that of a machine with 16 GB, so that a test which needs more fails on every machine.
SETTINGS = {"sandbox-disk": "1GB", "compute-frozen-seconds": 0, "compute-memory": "11GB"}

# What the code of run_inside() can use without an import.
PRELUDE = """
import ctypes, json, os, socket, struct, subprocess, sys, time
libc = ctypes.CDLL(None, use_errno=True)

def works(action):
    try:
        return action() != -1
    except (OSError, subprocess.SubprocessError):
        return False

def unix(path):
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(path)
    return connection

def gateway(request):
    connection = unix("/gateway/socket")
    connection.sendall(request.encode() + b"\\n")
    code, passed, _, _ = socket.recv_fds(connection, 1, 1)
    if code != b"\\0":
        raise OSError(connection.recv(1000))
    return socket.socket(fileno=passed[0]) if passed else connection

def storage(port):
    return gateway(f"storage 127.0.0.1:{port}") if os.path.exists("/gateway") else socket.create_connection(("127.0.0.1", port))

def in_background(action):
    if os.fork() == 0:
        os.setsid()
        os.closerange(0, 3)
        try:
            action()
        finally:
            os._exit(0)
"""


def isolation_options(cgroup):
    """Returns the options for `helium init`. Skips the test if the kernel or the disk rules sandboxes out."""
    file_system = subprocess.check_output(["stat", "-f", "-c%T", tempfile.gettempdir()], text=True).strip()
    if not os.access("/dev/loop-control", os.W_OK) or file_system not in ("ext2/ext3", "xfs"):
        pytest.skip("sandboxes need root, loop devices, and a temporary directory on ext4 or XFS")
    return ["--isolation", "tenants", "--compute-cgroup", cgroup]


class ConfiguredCluster(ControlPlaneCluster):
    def init(self):
        super().init()
        self.helium("config", "set", *(f"{name}={value}" for name, value in self.settings.items()))


@contextlib.contextmanager
def cluster_of_superusers(is_isolated, settings=()):
    """Yields a running cluster whose owners are superusers."""
    with new_cgroup() as cgroup, pytest.MonkeyPatch.context() as patch, \
            cluster_directory(on_disk=True) as path:
        patch.setenv("SECRET_OF_THE_OPERATOR", "1")
        cluster = ConfiguredCluster.__new__(ConfiguredCluster)
        cluster.is_isolated, cluster.settings = is_isolated, SETTINGS | dict(settings)
        options = isolation_options(cgroup) if is_isolated else ["--superuser", "--compute-cgroup", cgroup]
        try:
            cluster.__init__(path, init_options=[*options, "--pg-distrib-dir", str(PG_DISTRIB_DIR)])
            yield cluster
            cluster.check_logs()
        finally:
            cluster.destroy()


@contextlib.contextmanager
def suspending_new_endpoints(api):
    """Suspends the endpoints that are created in the block at its end, because each running one reserves 1 GB of the capacity."""
    def endpoints():
        projects = [f"/projects/{each['id']}" for each in api("GET", "/projects?limit=400")["projects"]]
        return {f"{path}/endpoints/{each['id']}" for path in projects for each in api("GET", path + "/endpoints")["endpoints"]}

    before = endpoints()
    yield
    for path in endpoints() - before:
        api("POST", path + "/suspend")


def create_neighbour(api):
    branch = api.project()
    subprocess.run([PG_BIN / "pgbench", "-qi", "-Idtp", branch.uri], check=True, capture_output=True)
    branch.sql("INSERT INTO pgbench_accounts SELECT n, 1, 0 FROM generate_series(1, 1000) n; INSERT INTO pgbench_branches VALUES (1, 0)")
    return branch


@contextlib.contextmanager
def pgbench_without_errors(neighbour):
    def wait_for_a_commit():
        before = neighbour.sql("SELECT count(*) FROM pgbench_history")
        wait_until(lambda: load.poll() is not None or neighbour.sql("SELECT count(*) FROM pgbench_history") > before, 120)

    load = subprocess.Popen([PG_BIN / "pgbench", "-n", "-R20", "-T3600", neighbour.uri], stdout=subprocess.PIPE, text=True)
    try:
        wait_for_a_commit()
        yield
        wait_for_a_commit()
    finally:
        load.send_signal(signal.SIGALRM)  # pgbench then ends as it does after its time limit.
    assert "failed transactions: 0 " in load.communicate(timeout=120)[0] and load.returncode == 0


def run_inside(connection, code, **variables):
    """Runs the body of a Python function as a child of PostgreSQL, in the endpoint's directory. Returns its result.

    It writes nothing to the database, so it also works on a read-only endpoint."""
    program = (PRELUDE + "".join(f"{name} = {value!r}\n" for name, value in variables.items()) + "def main():\n" +
               textwrap.indent(textwrap.dedent(code), "    ") + "\nprint(json.dumps(main()))\n")
    command = "env -C .. -u LD_PRELOAD /usr/bin/python3 -ISc \"exec(bytes.fromhex(input()))\" >../output 2>&1; true"
    connection.execute(f"COPY (SELECT '{program.encode().hex()}') TO PROGRAM '{command}'")
    output = connection.execute("SELECT pg_read_file('../output')").fetchone()[0]
    assert output and "Traceback" not in output, output
    return json.loads(output.splitlines()[-1])


def attack(branch, code, **variables):
    with branch.connect() as connection:
        return run_inside(connection, code, **variables)


def check_later_isolation(cluster, branch):
    """Takes a running cluster without sandboxes, whose owners are superusers."""
    is_in_sandbox = "SELECT (pg_stat_file('/gateway', true)).isdir IS TRUE"
    branch.sql("CREATE TABLE kept AS SELECT 7")
    branch.sql("ALTER SYSTEM SET work_mem = '11MB'")
    cluster.helium("endpoint", "create", "replica", "--project", branch.project_id, "--hot-standby")  # It has TCP ports.
    assert "unlogged tables" in cluster.expect_error("cluster", "isolate") and not branch.sql(is_in_sandbox)
    cluster.helium("cluster", "isolate", "--yes")
    assert branch.sql(is_in_sandbox) and branch.sql("TABLE kept") == 7 and branch.sql("SHOW work_mem") == "11MB"
    cluster.helium("endpoint", "start", "replica")
