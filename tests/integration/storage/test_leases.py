"""Goal: no lease lets garbage collection destroy data, and a standby's lease survives every change of its timeline's
owner.

Method: the history window is zero. The standby's agent is stopped by a signal, so it cannot contact the new owner.
"""

import pytest

from harness.cluster import parse_lsn
from test_read_only import catch_up, frozen, pause, standby_of

pytestmark = pytest.mark.cold


def test_a_lease_inside_the_record_of_a_copy_keeps_its_source(cluster):
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE EXTENSION pg_walinspect")
    main.sql("CREATE DATABASE source")
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) g", database="source")
    before = main.lsn()
    main.sql("CREATE DATABASE app TEMPLATE source STRATEGY file_copy")
    inside = main.value("SELECT (start_lsn + 8)::text FROM pg_get_wal_records_info(%s::pg_lsn, pg_current_wal_flush_lsn()) "
                        "WHERE record_type = 'CREATE_FILE_COPY'", before)
    cluster.helium("tenant", "compact")
    path = cluster.timeline_path() + "/lsn_lease"
    granted = cluster.pageserver("POST", path, {"lsn": inside, "standby": "reader", "renewal": True})
    cluster.pageserver("POST", path, {"lsn": inside, "renewal": True})
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "gc")
    main.stop("immediate")
    cluster.restart("pageserver")
    main.start()
    assert main.value("SELECT count(*) FROM t", database="app") == 1000
    assert parse_lsn(granted["lsn"]) < parse_lsn(inside)


def test_a_standbys_history_survives_every_change_of_owner(cluster):
    child_id, _ = cluster.branch("kid")
    child = cluster.endpoint("kid")
    child.sql("CREATE TABLE t AS SELECT 1 AS n")
    child.sql("CHECKPOINT")
    standby = standby_of(cluster, branch="kid")
    catch_up(standby, child)
    pause(standby)
    position = parse_lsn(standby.status()["lsn"])
    child.sql("UPDATE t SET n = 2")
    child.stop()
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    tenant, timeline = f"/v1/tenant/{cluster.tenant_id}", cluster.timeline_path(child_id)

    def put_or_post(method, *paths):
        for path in paths:
            cluster.pageserver(method, path)

    def collect_garbage(after):
        cluster.wait_for_attach()
        cluster.helium("tenant", "gc", "kid")
        assert parse_lsn(cluster.pageserver("GET", timeline + "/size")["oldest_lsn"]) <= position, after

    changes = {
        "lost disk": cluster.lose_pageserver_disk,
        "restart": lambda: cluster.restart("pageserver"),
        "detach and attach": lambda: put_or_post("POST", tenant + "/detach", tenant + "/attach"),
        "archive and unarchive": lambda: put_or_post("PUT", timeline + "/archive", timeline + "/unarchive"),
        "promote": lambda: put_or_post("PUT", timeline + "/promote"),
    }
    for name, change in changes.items():
        with frozen(standby.agent_pid):
            change()
            collect_garbage(after=name)
    assert standby.value("SELECT n FROM t") == 1, "it had not read the table before"
    assert standby.status()["restarts"] == 0

    # A migration waits for running agents. The lease lasts for ten minutes after a stop.
    standby.stop("immediate")
    cluster.helium("pageserver", "add", "--port", str(cluster.first_port + 16), "--http-port", str(cluster.first_port + 17))
    cluster.helium("tenant", "migrate", "--to", "2")
    cluster.pageserver_http = cluster.first_port + 17
    collect_garbage(after="migration")
