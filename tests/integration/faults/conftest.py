import pytest

from harness import failpoints
from network import ProxiedCluster


@pytest.fixture
def make_proxied_cluster(make_cluster_of):
    return lambda **options: make_cluster_of(ProxiedCluster, **options)


@pytest.fixture(autouse=True)
def separate_machines(monkeypatch):
    """These tests check fencing by terms, so a new primary must not simply kill the old one (test_old_primary.py)."""
    failpoints.patch(monkeypatch, separate_machines=True)
