"""Writers are throttled while the pageserver lags. The throttling is visible, and it ends when the lag does."""

import concurrent.futures
import json
import re

import psycopg
import pytest

from harness.cluster import freeze, http, wait_until


def limited_endpoint(cluster, *limits):
    main = cluster.endpoint(start=False)
    cluster.helium("endpoint", "set", "main", *(f"--backpressure={limit}" for limit in limits))
    main.start()
    write(main, 1, 1)  # caches the catalogs
    return main


def write(endpoint, records, size=1 << 20):
    """At the hard limit each megabyte takes ten seconds, so twenty take longer than any wait in these tests."""
    with endpoint.connect() as session:
        for _ in range(records):
            session.execute(f"SELECT pg_logical_emit_message(true, 'filler', repeat('x', {size}))")


@pytest.fixture
def writing():
    pool = concurrent.futures.ThreadPoolExecutor()
    yield lambda *arguments: pool.submit(write, *arguments)
    pool.shutdown(wait=False)


def wait_until_held(endpoint, lag):
    def is_held():
        now = endpoint.status()["backpressure"]
        return now["slowed_by"] == lag and now["delay_seconds_per_mb"] == 10 and now["waited_seconds"] > before + 0.3
    before = endpoint.status()["backpressure"]["waited_seconds"]
    wait_until(is_held, 60, f"backpressure by the {lag} lag")


@pytest.mark.long
def test_writers_wait_for_the_object_store_but_not_for_a_dead_pageserver_nor_at_a_stop(cluster, writing):
    cluster.expect_log("does not have this pageserver's ownership claim", "layer upload failed", "could not offload WAL")
    claims, moved_path = cluster.repo / "object_store" / "claims", cluster.repo / "away"
    main = limited_endpoint(cluster, "uploaded=1MB:2MB")
    for bad in ("uploaded", "applied=off", "received=2MB:1MB"):
        assert "backpressure" in cluster.expect_error("endpoint", "set", "main", "--backpressure", bad)
    assert "not slowed" in cluster.helium("endpoint", "status", "main")

    claims.rename(moved_path)  # the pageserver uploads nothing without its claims
    writer = writing(main, 20)
    wait_until_held(main, "uploaded")
    assert "the pageserver has not uploaded" in cluster.helium("endpoint", "status", "main")
    status = json.loads(cluster.helium("endpoint", "status", "main", "--json"))
    assert status["pageserver"]["id"] == 1 and status["backpressure"]["uploaded"]["lag_bytes"] < 15 << 20 and not writer.done()
    assert re.search(r"^helium_compute_backpressure_delay_seconds 10\b", http("GET", main.http_port, "/metrics"), re.M)
    assert "throttling writes" in (main.dir / "compute.log").read_text()
    cluster.kill("pageserver")
    writer.result(60)

    moved_path.rename(claims)
    cluster.start_daemon("pageserver")
    wait_until(lambda: main.status()["backpressure"]["uploaded"]["lsn"], 60, "the first upload feedback")
    writing(main, 2, 12 << 20).result(60)  # these records exceed the hard limit but fill no layer
    wait_until(lambda: not main.status()["backpressure"]["slowed_by"], 60, "an idle timeline to catch up")

    claims.rename(moved_path)
    writer = writing(main, 2, 12 << 20)
    wait_until_held(main, "uploaded")
    main.stop()
    assert isinstance(writer.exception(60), psycopg.Error | None)
    assert "the fast shutdown has stalled" not in (main.dir / "compute.log").read_text()
    assert re.search(r"state +stopped", cluster.helium("endpoint", "status", "main"))


def test_a_pageserver_without_broker_updates_is_notified_of_new_wal(cluster, writing):
    main = limited_endpoint(cluster, "received=1MB:2MB")
    cluster.wait_for_ingest(main.lsn())
    cluster.helium("storage_broker", "stop")
    cluster.helium("pageserver", "restart")
    wait_until(lambda: main.status()["backpressure"]["received"]["lsn"], 60, "the first pageserver feedback")
    writing(main, 20).result(60)
    cluster.wait_for_ingest(main.lsn())


@pytest.mark.cold
@pytest.mark.long
def test_the_last_feedback_of_a_hung_pageserver_expires(cluster, writing):
    main = limited_endpoint(cluster, "received=1MB:2MB")
    freeze(cluster.pid("pageserver"))
    writer = writing(main, 20)
    wait_until_held(main, "received")
    writer.result(60)
