"""Fixtures for tests on several hosts, which scripts/virtual_hosts.py simulates."""

import sys

import pytest

from harness.cluster import BIN, ROOT

sys.path.append(str(ROOT / "scripts"))
import virtual_hosts  # noqa: E402


@pytest.fixture
def network(temp_dir, request):
    """An empty network that the test is connected to. An indirect parameter "ipv6" selects that protocol."""
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    with virtual_hosts.Network(temp_dir, BIN, ipv6=getattr(request, "param", None) == "ipv6") as result:
        yield result
