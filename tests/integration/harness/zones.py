"""A cluster with one node in each of three zones, on simulated hosts. Each node has all roles."""

import contextlib
import json

import psycopg

from harness.cluster import wait_until
from harness.control_plane import connect_when_ready
from harness.nodes import NodeCluster
from s3_server import S3Server


class ThreeZones(NodeCluster):
    """The nodes are "a", "b" and "c". At first, "a" is the leader and has the first project's pageserver."""

    placement_options = ("--return-delay", "0s")

    def grow(self):
        self.enable()
        self.helium("cluster", "placement", *self.placement_options)
        for name in "bc":
            self.join(name, "all")
        self.wait_until_redundant()

    def placement(self):
        """Returns the output of `helium cluster placement --json`, or an empty dict while there is no leader."""
        return json.loads(self.run("cluster", "placement", "--json", check=False).stdout or "{}")

    def wait_until_redundant(self):
        """Waits until all nodes are up, no rule is violated and nothing moves. Returns the placement."""
        last = {}

        def check():
            last.update(status := self.placement())
            is_up = all(each["health"] == "up" for each in status.get("nodes", [])) and len(status.get("nodes", [])) == len(self.hosts)
            return is_up and status["is_settled"] and not status["violations"] and status

        try:
            return wait_until(check, 180, "full redundancy", 0.5)
        except AssertionError as error:
            raise AssertionError(f"{error}: {json.dumps(last)}") from None

    def leader(self):
        """Returns the leader's host."""
        return self.hosts[wait_until(lambda: next((name for name, each in self.nodes().items() if each["is_leader"]), None), 90, "a leader", 0.2)]

    def host_of_endpoint(self, branch):
        """Returns the host on which the branch's running endpoint is, according to its route."""
        route = json.loads((self.host.disk / f".helium/run/routes/{branch.endpoint_id}.json").read_text())
        return next(self.hosts[name] for name, each in self.nodes().items() if each["id"] == route["node"])


@contextlib.contextmanager
def three_zones(network, kind=ThreeZones):
    """Yields a running cluster of the class `kind`, with its own S3 server."""
    with S3Server(host=network.address) as s3_server:
        cluster = kind(network, s3_server)
        try:
            cluster.grow()
            yield cluster
        finally:
            cluster.destroy()


class ViaProxy:
    """A branch that is used through the proxy of one host."""

    def __init__(self, branch, host):
        self.name = branch.endpoint_id
        # The keepalives let a client notice that the proxy's machine is gone.
        self._dsn = psycopg.conninfo.make_conninfo(branch.uri, hostaddr=host.address, connect_timeout=20, tcp_user_timeout=8000,
                                                   keepalives_idle=2, keepalives_interval=2)

    def dsn(self):
        return self._dsn

    def connect(self, autocommit=True):
        return connect_when_ready(self._dsn, autocommit=autocommit, connect_timeout=120)

    def sql(self, query):
        """Runs a query. Returns the first value of the result, if there is one."""
        with self.connect() as connection:
            cursor = connection.execute(query)
            return cursor.fetchone()[0] if cursor.description else None
