"""Fixtures that give each test a cluster in its own directory, then destroy the cluster and check its logs."""

import contextlib
import os

import pytest

from harness import directories, failpoints
from harness.api_clusters import WorkerCluster
from harness.cgroups import cgroup  # noqa: F401
from harness.cluster import PG_DISTRIB_DIR, SHARDS, Cluster
from harness.failure_logs import print_logs
from harness.s3_fixtures import make_s3_cluster, s3_server  # noqa: F401

SHARING_FILES, NEXT_TEST = pytest.StashKey(), pytest.StashKey()


# Many tests stop a process to hold the cluster in one state, and need it to stay stopped. The tests of hung processes, and
# most on several hosts, turn the detection on again.
os.environ["HELIUM_HANG_TIMEOUT_SECONDS"] = "0"


def pytest_itemcollected(item):
    if SHARDS > 1 and (mark := item.get_closest_marker("one_shard")):
        item.add_marker(pytest.mark.skip(*mark.args))


@pytest.fixture
def temp_dir():
    """A directory for one cluster."""
    with directories.cluster_directory() as path:
        yield path


@pytest.fixture
def make_cluster(make_cluster_of):
    return lambda name="cluster", **options: make_cluster_of(Cluster, name, **options)


@pytest.fixture
def make_cluster_of(temp_dir, request):
    """A factory for clusters of a given subclass of Cluster."""
    clusters = []

    def make(kind, name="cluster", **options):
        if request.node.get_closest_marker("auth_off"):
            options["auth"] = False
        cluster = kind.__new__(kind)
        clusters.append(cluster)  # before the start, so that a half-started cluster is also destroyed
        cluster.__init__(temp_dir / name, **options)
        return cluster

    yield make
    failed = getattr(request.node, "failed", False)
    for cluster in clusters:
        if not hasattr(cluster, "repo"):
            continue
        cluster.destroy()
        if failed:
            print_logs(cluster.repo, cluster.log_files())
        else:
            cluster.check_logs()


@pytest.fixture
def cluster(make_cluster):
    """Running storage with a default tenant."""
    return make_cluster()


@pytest.fixture
def cluster_of_version(make_cluster, version):
    """Like `cluster`, but with the PostgreSQL version in the test's `version` parameter."""
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    return make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant_options=["--pg-version", str(version)])


@pytest.fixture(scope="session")
def worker_cluster():
    with contextlib.closing(WorkerCluster()) as owner:
        yield owner


@pytest.fixture(scope="module")
def api(worker_cluster, request):
    """The API client of a cluster that runs all daemons. README.md explains which tests share this cluster."""
    stash, failures = request.config.stash, request.session.testsfailed
    if request.path not in stash[SHARING_FILES]:
        worker_cluster.close()
    yield worker_cluster.acquire().api
    next_test = stash.get(NEXT_TEST, None)
    is_wanted = next_test and _uses_api(next_test) and {request.path, next_test.path} <= stash[SHARING_FILES]
    worker_cluster.release(keep=is_wanted and request.session.testsfailed == failures)


@pytest.fixture(scope="module")
def main(api):
    """The first branch of a project in the shared cluster. Its table t has the single row 1, and tests must not change
    it."""
    branch = api.project(name="shared")
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    return branch


@pytest.fixture(params=["daily", pytest.param("full", marks=pytest.mark.long)])
def size(request):
    """Chooses a number of seconds, rounds or rows, as in size(10, 60).

    A test that uses this fixture has two variants. ./check uses the first number, and ./check --long uses the second.
    """
    return lambda short, full: short if request.param == "daily" else full


def _uses_api(item):
    """Returns False also for a test whose file defines its own fixture `api`."""
    return "worker_cluster" in item.fixturenames


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Sends the files that can share a cluster to one worker, so that they follow each other in the same order in every run."""
    users = list(filter(_uses_api, items))
    excluded = {item.path for item in users if item.get_closest_marker("own_cluster") or item.get_closest_marker("cold")}
    config.stash[SHARING_FILES] = {item.path for item in users} - excluded
    for item in users:
        if item.path not in excluded:
            item.add_marker(pytest.mark.xdist_group("shared_cluster"), append=False)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item, nextitem):
    item.config.stash[NEXT_TEST] = nextitem


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    outcome = yield
    if outcome.get_result().when == "call" and outcome.get_result().failed:
        item.failed = True
        if "api" in item.funcargs:
            cluster = item.funcargs["api"].cluster
            print_logs(cluster.repo, cluster.log_files())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """Applies the marks `on_disk` and `cold`. It is not a fixture, because the cluster of a whole file starts before a test's fixtures."""
    # Long tests may need much space, and files in memory count towards a cgroup's limit.
    directories.test_needs_a_disk = any(map(item.get_closest_marker, ("on_disk", "long"))) or "cgroup" in item.fixturenames
    # Most tests log in for each statement, and the iterations of SCRAM would take a twentieth of their time.
    has_default_logins = item.get_closest_marker("long") or item.path.parent.name in ("docs", "install", "proxy")
    os.environ |= failpoints.env(scram_iterations=False if has_default_logins else 16)
    mark = item.get_closest_marker("cold")
    if mark and mark.args != (False,):
        os.environ["HELIUM_COLD"] = "1"
    else:
        os.environ.pop("HELIUM_COLD", None)
