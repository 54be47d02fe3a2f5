"""Goal: the object store is authoritative. The pageserver's disk is a cache that may be small, damaged or lost.

Method: after the disk is removed, a compute without local files checks pgbench's sums and runs amcheck.
"""

import re

import pytest

from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.cluster import wait_until

pytestmark = pytest.mark.cold


def metric(cluster, name):
    return float(re.search(rf"^{name} (\S+)$", cluster.pageserver("GET", "/metrics"), re.M).group(1))


@pytest.mark.parametrize("backend, scale, budget_mb", [("s3", 1, 1), pytest.param("directory", 30, 8, marks=pytest.mark.long)])
@pytest.mark.long
def test_the_pageservers_disk_is_lost_under_load(request, backend, scale, budget_mb):
    make = request.getfixturevalue("make_s3_cluster" if backend == "s3" else "make_cluster")
    cluster = make(init_options=["--disk-budget", f"{budget_mb}MB", "--memory-budget", f"{4 * budget_mb}MB"])
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.endpoint()
    main.pgbench_init(scale)
    cluster.branch("kid")
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    main.restart()
    load = main.start_pgbench(4 + scale, 2, "-R", "200")
    cluster.helium("tenant", "gc")
    cluster.lose_pageserver_disk()
    transactions = load.finish()
    main.restart()
    assert main.check_pgbench_sums() == transactions
    main.amcheck()
    assert cluster.endpoint("kid").check_pgbench_sums() == 0
    assert metric(cluster, "pageserver_fetched_bytes_total") > 0
    wait_until(lambda: metric(cluster, "pageserver_resident_bytes") <= budget_mb << 20, 60, "the disk budget")
    assert "problems: 0" in cluster.helium("fsck")


def test_missing_layers_are_downloaded_and_fsck_checks_the_store(cluster):
    cluster.expect_log("could not load timeline", "local layer file is damaged")
    main = cluster.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    assert "endpoint stop" in cluster.expect_error("tenant", "detach")
    main.stop()
    cluster.helium("tenant", "compact")
    cluster.helium("pageserver", "stop")
    local = cluster.repo / "pageserver_1" / "tenants" / cluster.tenant_id
    (local / "timelines" / cluster.main_id / "index").unlink()
    for layer in local.rglob("layers/*"):
        start = layer.read_bytes()[:200]
        layer.unlink()  # The stored object is another name of this file.
        layer.write_bytes(start)
    cluster.start_daemon("pageserver")
    cluster.wait_for_attach()
    main.start()
    assert main.value("SELECT sum(x) FROM t") == 500_500
    main.stop()

    cluster.helium("tenant", "detach")
    cluster.restart("pageserver")
    cluster.helium("tenant", "detach")
    assert not local.exists() and "is detached" in cluster.helium("tenant", "list")
    cluster.helium("tenant", "attach")
    main.start()
    assert main.value("SELECT sum(x) FROM t") == 500_500
    cluster.stop()
    layer = max((cluster.repo / "object_store").rglob("layers/*/*"), key=lambda path: path.stat().st_size)
    with layer.open("r+b") as file:
        file.seek(5000)
        file.write(b"damage")
    found = cluster.run("fsck", check=False)
    assert found.returncode == 1 and layer.name in found.stdout
    (cluster.repo / "object_store").rename(cluster.repo / "away")
    assert cluster.run("fsck", check=False).returncode == 1 and not (cluster.repo / "object_store").exists()
