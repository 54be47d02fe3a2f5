"""The fixture `api_of_each_mode`, for a security test that must hold with and without sandboxes."""

import pytest

from harness.sandboxes import cluster_of_superusers

MODES = ["shared", pytest.param("isolated", marks=pytest.mark.long)]


@pytest.fixture(scope="module", params=MODES)
def api_of_each_mode(request, api):
    """`api`, and as a long variant the API of a cluster that isolates tenants, where the owners are superusers."""
    if request.param == "shared":
        yield api
        return
    with cluster_of_superusers(is_isolated=True) as cluster:
        yield cluster.api
