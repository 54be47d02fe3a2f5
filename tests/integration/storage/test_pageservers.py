"""With several pageservers, tenants are placed, migrate under load, and move off a dead pageserver.

If a tenant has two owners, the older one cannot change anything.
"""

import concurrent.futures
import itertools
import json
import os
import signal
import socket
import urllib.error

import pytest

from harness.cluster import freeze, frozen, link_cached_initdb_images, parse_lsn, wait_until
from harness.pageservers import PAGES, TwoPageservers, cold_endpoint, load
from harness.s3_fixtures import s3_options

pytestmark = pytest.mark.cold
needs_empty_second = pytest.mark.one_shard("pageserver 2 must be empty at first")


@pytest.fixture
def two(make_cluster_of):
    return make_cluster_of(TwoPageservers)


@pytest.mark.long
def test_a_tenant_moves_under_load_wherever_the_command_is_killed(two, size):
    main = cold_endpoint(two)
    two.branch("kid")
    at = 1
    with load(main) as wait_for_progress:
        for step, recovery in zip(itertools.count(1, size(2, 1)), itertools.cycle(["again", "back", "start"])):
            has_crashed = two.crashes_during("tenant", "migrate", two.tenant_id, "--to", str(3 - at), command_dies_at_step=step)
            wait_for_progress()
            if recovery == "start":
                two.start()
                at = 2 - two.placement()[1]
            else:
                at = at if recovery == "back" else 3 - at
                two.migrate(at)
            two.check_only_at(at)
            if not has_crashed:
                break
        assert step > 12
        two.migrate(1)
        two.helium("storage_broker", "stop")
        two.migrate(2)
        two.helium("pageserver", "stop", "1")
    assert two.endpoint("kid").sql("SELECT count(*), sum(seen) FROM t") == [(PAGES, 0)]
    assert "problems: 0" in two.helium("fsck")


@pytest.mark.one_shard("the shards that have not begun to move would need the killed pageserver")
def test_a_compute_finds_the_new_pageserver_by_itself_after_an_interrupted_move(two):
    with load(cold_endpoint(two)) as wait_for_progress:
        two.interrupt_move(2, once=lambda: two.states(2))
        two.kill("ps1")
        wait_for_progress()
        assert "is moving" in two.helium("tenant", "list") and "is moving" in two.expect_error("tenant", "attach")
        assert "has tenant" in two.expect_error("pageserver", "remove", "2")


@needs_empty_second
def test_a_compute_leaves_the_old_pageserver_when_the_new_one_has_removed_its_layers(two):
    two.expect_log("the file is missing")
    cold_endpoint(two).stop()
    two.branch("kid")
    child = two.endpoint("kid", settings={"autovacuum": "off"})
    two.interrupt_move(2, once=lambda: two.placement()[2])
    two.helium("timeline", "promote", "kid")
    two.helium("timeline", "delete", "--yes", "main")
    for layer in two.repo.glob(f"pageserver_1/tenants/*/timelines/{two.main_id}/layers/*"):
        layer.unlink()  # as if evicted
    two.helium("pageserver", "stop")  # this empties its caches
    two.helium("pageserver", "start", "1")
    wait_until(lambda: child.status()["pageserver"]["connected"] and two.states(1) == ["Stale"], what="the old one")
    two.helium("pageserver", "start", "2")
    assert child.value("SELECT count(*) FROM t") == PAGES and child.status()["restarts"] == 0


@pytest.mark.parametrize("kind", ["layers", "index"])
def test_a_tenant_does_not_move_while_its_pageserver_has_the_only_copy_of_data(two, kind):
    # After a split, the job that removes the blocks of other shards would upload new layers and a new index.
    wait_until(lambda: not two.request(1, "GET", f"/v1/tenant/{two.tenant_id}/shards")["shards"][0]["unfiltered_bytes"], 120, "the filter job")
    two.helium("pageserver", "restart", "1")  # The status shows the result of a job before its index is written.
    two.wait_for_attach()
    two.request(1, "PUT", f"/v1/tenant/{two.tenant_id}/upload")
    for path in two.stored(kind, two.main_id):
        path.unlink()
    assert "only on" in two.expect_error("tenant", "migrate", "--to", "2") and "only on" in two.expect_error("tenant", "detach")
    two.check_only_at(1)
    two.helium("pageserver", "restart", "1")
    two.wait_for_attach()
    two.migrate(2)
    two.check_only_at(2)
    assert "problems: 0" in two.helium("fsck")


def test_a_pageserver_that_comes_back_keeps_a_layer_that_the_store_has_lost(two):
    two.expect_log("is missing")
    two.kill("ps1")
    two.helium("pageserver", "drain", "1")
    for path in [*two.stored("layers", two.main_id), *two.repo.glob(f"pageserver_2/tenants/{two.tenant_id}/**/layers/*")]:  # The latter are hard links.
        path.unlink()
    assert "keeps its files" in two.run("pageserver", "start", "1").stderr
    two.migrate(1)
    two.check_only_at(1)
    assert "problems: 0" in two.helium("fsck")


def test_a_branch_that_is_broken_everywhere_does_not_block_a_move(two):
    two.expect_log("could not load timeline", "could not delete old history")
    child, _ = two.branch("kid")
    two.helium("pageserver", "stop", "1")
    for path in [*two.stored("index", child), *two.repo.glob(f"pageserver_1/tenants/*/timelines/{child}/index")]:
        path.write_bytes(path.read_bytes()[:-1])
    two.helium("pageserver", "start", "1")
    assert "'kid' is broken" in two.migrate(2).stderr
    two.check_only_at(2)


@pytest.mark.long
def test_a_concurrently_deleted_branch_does_not_block_a_move(two):
    two.branch("kid")
    freeze(two.pid("ps1"))  # the move waits for it before it lists the branches
    with concurrent.futures.ThreadPoolExecutor() as pool:
        move = pool.submit(two.migrate, 2)
        wait_until(lambda: two.states(2), what="the attach")
        two.helium("timeline", "delete", "--yes", "kid")
        move.result()


@pytest.mark.long
def test_an_attach_that_arrives_after_its_move_was_canceled_is_undone(two):
    two.interrupt_move(2, once=lambda: "is moving" in two.helium("tenant", "list"))
    freeze(two.pid("ps2"))
    two.migrate(1)
    os.kill(two.pid("ps2"), signal.SIGCONT)
    two.request(2, "POST", f"/v1/tenant/{two.tenant_id}/attach")
    two.start()
    two.check_only_at(1)
    two.branch("kid")


@pytest.mark.long
@needs_empty_second
def test_a_target_that_hangs_during_the_attach_does_not_block_the_project(s3_server, make_cluster_of, temp_dir):
    two = make_cluster_of(TwoPageservers, init_options=s3_options(s3_server, temp_dir))
    s3_server.inject("stall", "PUT .*/claims/")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        move = pool.submit(two.migrate, 2, check=False)
        wait_until(lambda: s3_server.injected, what="the target's claim")
        with frozen(two.pid("ps2")):
            assert "The migration is unfinished" in move.result().stderr
            two.migrate(1)
            two.branch("kid")
    s3_server.heal()
    two.start()
    two.check_only_at(1)


@pytest.mark.long
def test_a_move_is_critical_only_if_no_pageserver_serves_the_tenant(two):
    def findings():
        return [each["id"] for each in json.loads(two.run("doctor", "--json", check=False).stdout)["findings"] if "is moving" in str(each)]

    two.interrupt_move(2, once=lambda: two.states(2))
    assert findings() == ["unfinished_change"]
    two.kill("ps1")
    two.kill("ps2")
    assert findings() == ["project_broken"]


def test_a_tenant_that_is_deleted_during_a_move_leaves_both_disks(two):
    two.interrupt_move(2, once=lambda: two.placement()[2])
    two.kill("sk3")  # prevents a second sweep of the pageservers
    two.helium("tenant", "delete", "--yes", two.tenant_id)
    assert not list(two.repo.glob("pageserver_*/tenants/*"))


def test_a_deletion_ends_although_its_pageserver_has_died(two):
    two.request(1, "DELETE", f"/v1/tenant/{two.tenant_id}")
    two.kill("ps1")
    assert "has no tenant" in two.expect_error("pageserver", "drain", "1")
    two.helium("tenant", "delete", "--yes", two.tenant_id)
    two.helium("pageserver", "remove", "1")


@needs_empty_second
def test_a_dead_pageserver_is_replaced_and_does_not_reclaim_its_tenants(two):
    main = cold_endpoint(two)
    link_cached_initdb_images(two.repo / "pageserver_2" / "initdb_cache")
    assert "created on pageserver 2" in two.helium("tenant", "create")
    two.helium("tenant", "create", "--pageserver", "1")
    assert "has 1 and 2" in two.expect_error("tenant", "create", "--pageserver", "7")
    assert "has 1 and 2" in two.expect_error("tenant", "migrate", "--to", "7")
    with load(main):
        two.kill("ps1")
        assert "pageserver drain 1" in two.expect_error("pageserver", "remove", "1")
        two.helium("pageserver", "add")
        two.helium("pageserver", "drain", "1")
    assert two.placement() == {1: 0, 2: 2, 3: 1}
    assert "does not respond" in two.expect_error("tenant", "migrate", "--to", "1")
    two.branch("kid")
    two.helium("pageserver", "stop")
    before = two.objects()
    two.helium("pageserver", "start", "1")
    assert two.states(1) == [] and two.objects() == before
    two.helium("pageserver", "remove", "1")
    two.helium("pageserver", "restart")
    two.wait_for_attach()
    two.check_only_at(3)
    assert two.placement() == {2: 2, 3: 1}


@needs_empty_second
def test_fencing_of_two_pageservers_that_both_believe_to_own_a_tenant(two):
    two.expect_log("no longer belongs to this pageserver")
    tenant, timeline = f"/v1/tenant/{two.tenant_id}", two.timeline_path()
    main = two.endpoint()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    child, _ = two.branch("kid")
    two.helium("tenant", "config", "--pitr-interval", "0")
    with pytest.raises(urllib.error.HTTPError, match="409"):
        two.request(1, "POST", tenant + "/forget")
    two.request(2, "POST", tenant + "/attach")
    assert two.states(1) == two.states(2) == ["Active"]
    uploaded = parse_lsn(two.request(2, "GET", timeline)["remote_consistent_lsn"])
    two.kill("ps2")  # so that any further change comes from the older owner
    before = two.objects()

    main.sql("UPDATE t SET x = 2 * x")
    two.wait_for_ingest(main.lsn())
    flushed = two.checkpoint()["disk_consistent_lsn"]
    branch = {"new_timeline_id": "1" * 32, "ancestor_timeline_id": two.main_id}
    for request in [("PUT", tenant + "/upload"), ("PUT", timeline + "/gc"), ("PUT", timeline + "/evict"),
                    ("POST", tenant + "/timeline", branch), ("POST", timeline + "/lsn_lease", {"lsn": flushed}),
                    ("PUT", tenant + "/config", {"pitr_interval_seconds": 5}), ("DELETE", two.timeline_path(child)), ("DELETE", tenant)]:
        with pytest.raises(urllib.error.HTTPError, match="503"):
            two.request(1, *request)
    wait_until(lambda: (lags := main.status()["backpressure"])["received"]["lsn"] and not lags["uploaded"]["lsn"],
               what="the upload backpressure to be disabled")
    two.helium("pageserver", "restart", "1")
    wait_until(lambda: two.states(1) == ["Stale"], what="the same state after the restart")
    assert two.objects() == before
    assert max(parse_lsn(two.safekeeper(n)["remote_consistent_lsn"]) for n in (1, 2, 3)) <= uploaded < parse_lsn(flushed)

    # Simulate a late upload by the dead process: its last index, which names layers that never reached the store.
    local = two.repo / "pageserver_1" / "tenants" / two.tenant_id / "timelines" / two.main_id / "index"
    (two.repo / "object_store" / "tenants" / two.tenant_id / "index" / two.main_id / f"{1:08x}-{999:016x}").write_bytes(local.read_bytes())
    two.helium("pageserver", "start", "2")
    two.migrate(2)
    main.restart()
    assert main.value("SELECT sum(x) FROM t") == 2 * 500_500
    assert two.endpoint("kid").value("SELECT sum(x) FROM t") == 500_500
    two.check_only_at(2)
    assert "problems: 0" in two.helium("fsck")


@pytest.mark.parametrize("obstacle", ["directory", pytest.param("port", marks=pytest.mark.long)])
@needs_empty_second
def test_a_pageserver_that_cannot_start_does_not_affect_other_tenants(two, obstacle):
    main = two.endpoint()
    two.stop()
    with socket.create_server(("127.0.0.1", two.pageserver_port + 1 if obstacle == "port" else 0)):
        if obstacle == "directory":
            (two.repo / "pageserver_2" / "tenants").rmdir()
            (two.repo / "pageserver_2" / "tenants").touch()
        result = two.run("start", check=False)
    assert result.returncode == 1 and "pageserver 2" in result.stderr, result.stderr
    assert main.value("SELECT 1") == 1


def test_safekeepers_learn_of_an_upload_while_no_wal_is_streamed(cluster):
    cluster.endpoint().stop()
    end = cluster.branch("end")[1]
    cluster.wait_for_ingest(end)
    for name in ("sk1", "sk2", "sk3"):
        cluster.restart(name)
    wait_until(lambda: cluster.timeline()["wal_source"] == "", what="the end of the stream")
    cluster.checkpoint()
    wait_until(lambda: all(cluster.safekeeper(n).get("remote_consistent_lsn") == end for n in (1, 2, 3)), 60, "all safekeepers to learn of the upload")


@pytest.mark.long
def test_a_tenant_moves_back_and_forth_under_pgbench_and_off_a_hung_pageserver(make_cluster_of):
    two = make_cluster_of(TwoPageservers, init_options=["--disk-budget", "8MB", "--memory-budget", "16MB"])
    main = two.endpoint()
    main.pgbench_init(10)
    two.helium("tenant", "config", "--pitr-interval", "0")
    main.restart()
    run = main.start_pgbench(30, 4, "-R", "300")
    for to in (2, 1) * 5:
        two.migrate(to)
        two.helium("tenant", "gc")
    freeze(two.pid("ps1"))
    two.helium("pageserver", "drain", "1")
    two.helium("tenant", "compact", "--images")
    os.kill(two.pid("ps1"), signal.SIGCONT)
    transactions = run.finish()
    assert main.status()["restarts"] == 0
    two.start()
    two.check_only_at(2)
    main.restart()
    assert main.check_pgbench_sums() == transactions
    main.amcheck()
    assert "problems: 0" in two.helium("fsck")
