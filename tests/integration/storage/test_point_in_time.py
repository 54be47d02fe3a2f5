"""Goal: on every route that accepts a time, the time means the end of the last commit at or before it, even if one
commit has a wrong timestamp.

Method: the tests note a time and make changes before the next commit. Each route then goes back to that time.
"""

import platform
import subprocess

import psycopg
import pytest

from harness.control_plane import as_admin
from harness.cluster import parse_lsn
from test_export import export
from test_history import moment

pytestmark = pytest.mark.cold

# Overwrites GetCurrentTimestamp in the backend that loads it.
WRONG_CLOCK = r"""
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
extern "C" int64_t GetCurrentTimestamp(void);
__attribute__((constructor)) static void jump(void) {
  int64_t wrong = GetCurrentTimestamp() + DAYS * 86400LL * 1000000;
  unsigned char code[11] = {0x48, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0xc3};  /* mov rax, wrong; ret */
  memcpy(code + 2, &wrong, 8);
  mprotect((void *)((uintptr_t)GetCurrentTimestamp & ~4095UL), 8192, PROT_READ | PROT_WRITE | PROT_EXEC);
  memcpy((void *)GetCurrentTimestamp, code, sizeof code);
}
"""
STATE = "SELECT last_value || '|' || (SELECT count(*) FROM pg_prepared_xacts) FROM number"


@pytest.mark.long
def test_a_point_in_time_shows_no_later_changes(cluster):
    settings = {"autovacuum": "off", "max_prepared_transactions": 2}
    main = cluster.endpoint(settings=settings)
    main.sql("CREATE DATABASE shop")
    main.sql("CREATE TABLE sale AS SELECT generate_series(1, 1000) id", database="shop")
    before_drop = moment(main)
    main.sql("DROP DATABASE shop")
    main.sql("CREATE SEQUENCE number; SELECT setval('number', 500)")
    before_prepare = moment(main)
    main.sql("BEGIN; SELECT setval('number', 1); PREPARE TRANSACTION 'later'")
    main.sql("CHECKPOINT")
    cluster.branch("kid")  # it begins after the time, and before the next commit
    main.sql("COMMIT PREPARED 'later'")

    cluster.helium("timeline", "branch", "--branch-name", "before", "--at", before_drop)
    for endpoint in (cluster.endpoint("before"), cluster.endpoint("past", "main", options=["--at", before_drop])):
        assert endpoint.value("SELECT count(*) FROM sale", database="shop") == 1000
    with export(cluster, "out", "--at", before_drop) as exported, psycopg.connect(exported.dsn(), dbname="shop") as shop:
        assert shop.execute("SELECT count(*) FROM sale").fetchone() == (1000,)
    assert cluster.endpoint("other", "main", options=["--at", before_prepare]).value(STATE) == "500|0"

    # On the branch the last commit is an inherited one.
    of_child = cluster.endpoint("of_kid", "kid", options=["--at", before_prepare])
    assert of_child.value(STATE) == "500|0"
    assert "use the branch's ancestor" in cluster.expect_error("timeline", "restore", "kid", "--at", before_drop)
    cluster.helium("timeline", "restore", "kid", "--at", before_prepare)
    child = cluster.endpoint("kid", settings=settings)
    assert child.value(STATE) == "500|0" and child.value("SELECT nextval('number')") == 501
    child.restart()
    assert child.value("SELECT nextval('number')") == 502

    # The read-only endpoint's lease is on the ancestor, and a promotion must preserve it.
    cluster.helium("timeline", "promote", "kid_old_1")
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "gc")
    of_child.restart()
    assert of_child.value(STATE) == "500|0"


def test_the_api_and_the_proxy_resolve_a_timestamp_equally(api):
    parent = api.project()
    parent.sql("CREATE SEQUENCE number START 500")
    parent.sql("SELECT setval('number', 500)")
    then = parent.sql("SELECT clock_timestamp()").isoformat().replace("+00:00", "Z")
    with parent.connect() as open_transaction:
        open_transaction.execute("BEGIN; SELECT setval('number', 1)")
        as_admin(parent, "CHECKPOINT")
        child = parent.child()
    value = "SELECT last_value FROM number"
    assert child.sql(value) == 1
    assert child.sql(value, host=f"{child.id}.helium.localhost", options=f"neon_timestamp:{then}") == 500
    assert child.child(parent_timestamp=then).sql(value) == 500
    snapshot = api("POST", f"{child.path}/snapshot?timestamp={then}")["snapshot"]
    assert parse_lsn(snapshot["lsn"]) < parse_lsn(child.get()["parent_lsn"])
    api("POST", f"{child.path}/restore", {"source_branch_id": child.id, "source_timestamp": then, "preserve_under_name": "old"})
    assert child.sql(value) == 500


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the wrong clock is x86-64 machine code")
@pytest.mark.long
def test_a_commit_with_a_wrong_clock_does_not_distort_timestamp_lookup(cluster):
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql("CREATE TABLE t (n int)")
    ends = {}  # time -> the LSN range in which the last commit before it ends

    def commit(days=0):
        with main.connect() as connection:
            if days:
                library = cluster.dir / f"clock{days}.so"
                subprocess.run(["g++", "-shared", "-fPIC", f"-DDAYS={days}", "-xc++", "-", "-o", library],
                               input=WRONG_CLOCK, text=True, check=True)
                with pytest.raises(psycopg.Error, match="magic block"):  # the constructor has run by then
                    connection.execute(f"LOAD '{library}'")
            before = parse_lsn(main.value("SELECT pg_current_wal_insert_lsn()::text"))
            connection.execute("INSERT INTO t VALUES (1)")
        cluster.wait_for_ingest(after := main.lsn())
        time = moment(main)
        ends[time] = (before, parse_lsn(after))
        return time

    def check(times):
        for time in times:
            assert ends[time][0] < parse_lsn(cluster.helium("timeline", "lsn-at", time)) <= ends[time][1], time

    right = [commit()]
    check([commit(days=365)])
    right += [commit(), commit()]
    commit(days=-365)
    right += [commit(), commit()]
    check(ends)
    cluster.restart("pageserver")  # it ingests all of them again, much later
    cluster.wait_for_attach()
    check(right)
    cluster.helium("timeline", "branch", "--branch-name", "now", "--at", moment(main))
    assert cluster.endpoint("now").value("SELECT count(*) FROM t") == 7

    commit(days=365)
    cluster.helium("tenant", "config", "--pitr-interval", "0")
    cluster.helium("tenant", "gc")
    cluster.helium("tenant", "config", "--pitr-interval", "7d")
    assert "older than the retained history" in cluster.expect_error("timeline", "lsn-at", right[0])
    cluster.helium("timeline", "lsn-at", moment(main))
    check([commit()])
