"""Helpers for a NodeCluster with several control nodes."""

import contextlib
import http.client
import json

from harness.cluster import wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE

ROLES = "control,safekeeper,pageserver"


def start_first_node(cluster, *options):
    """Creates the project `cluster.main` with a table t, and makes host a the first node."""
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    # These tests stop helium_control and etcd, and need them to stay stopped.
    cluster.hang_timeout = cluster.host.environment["HELIUM_HANG_TIMEOUT_SECONDS"] = "0"
    cluster.main = cluster.api.project()
    cluster.main.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.helium("cluster", "enable", "--address", "a", *options)
    cluster.helium("cluster", "placement", "--return-delay", "0s")


def join_control_nodes(cluster):
    for name in "bc":
        cluster.join(name, ROLES)
    cluster.wait_until_healthy()


@contextlib.contextmanager
def using(cluster, name):
    """Sends commands and API requests to this node."""
    previous, cluster.host = cluster.host, cluster.hosts[name]
    try:
        yield
    finally:
        cluster.host = previous


def wait_for_leader(cluster, other_than=None):
    def leader():
        return next((name for name, each in cluster.nodes().items() if each["is_leader"] and name != other_than), None)

    return wait_until(leader, 90, "a leader", 0.2)


def placement(cluster):
    return json.loads(cluster.run("cluster", "placement", "--json", check=False).stdout or "{}")


def wait_until_spread(cluster):
    def is_spread():
        status = placement(cluster)
        return status.get("is_settled") and all(each["timelines"] for each in status["nodes"])

    wait_until(is_spread, 120, "a safekeeper on each node", 0.5)


def rename(cluster, name):
    """Returns the status and the body of the response."""
    return cluster.api.send("PATCH", cluster.main.project, {"project": {"name": name}})


def send_eventually(cluster, method, path, body=None):
    """Repeats a request until it succeeds, and returns the body. A leader that loses its lease restarts, and so closes its connections."""
    def succeeds():
        try:
            status, response = cluster.api.send(method, path, body)
            return status == 200 and response
        except (OSError, http.client.HTTPException):
            return False

    return wait_until(succeeds, 90, f"the success of {method} {path} on {cluster.host.name}", 0.2)


def rename_eventually(cluster, name):
    send_eventually(cluster, "PATCH", cluster.main.project, {"project": {"name": name}})


def project_name(cluster):
    return send_eventually(cluster, "GET", cluster.main.project)["project"]["name"]
