"""Fixtures for tests on several hosts, which scripts/virtual_hosts.py simulates."""

import pytest

from harness.cluster import BIN
from harness.failure_logs import print_logs
from harness.nodes import NodeCluster, virtual_hosts
from s3_server import S3Server


@pytest.fixture
def network(temp_dir, request):
    """An empty network that the test is connected to. An indirect parameter "ipv6" selects that protocol."""
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    with virtual_hosts.Network(temp_dir, BIN, ipv6=getattr(request, "param", None) == "ipv6") as result:
        yield result
    if getattr(request.node, "failed", False):
        print_logs(temp_dir, sorted(temp_dir.rglob("*.log")))


@pytest.fixture
def one_machine(network, request):
    """A running NodeCluster that has no nodes yet."""
    with S3Server(host=network.address) as s3_server:
        cluster = NodeCluster(network, s3_server)
        yield cluster
        cluster.destroy()
        if not getattr(request.node, "failed", False):
            cluster.check_logs()
