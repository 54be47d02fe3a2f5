"""The tables and chains of branches that bench/engine and bench/fleet read directly from the pageserver."""

import collections
import random
import statistics
import time

from engine_support import PageClient, WalReplayer, new_branch, new_cluster, parse_lsn, settle

TABLE = "CREATE TABLE t WITH (fillfactor = 45) AS SELECT i AS k, 0 AS v, md5(i::text) AS x FROM generate_series(1, {rows}) i"
NO_AUTOVACUUM = {"autovacuum": "off"}
Table = collections.namedtuple("Table", "timeline relnode blocks")


def table_of(endpoint, timeline, name="t"):
    return Table(timeline, *endpoint.sql(f"SELECT pg_relation_filenode('{name}'), pg_relation_size('{name}') / 8192")[0])


def read_all(cluster, table):
    client = PageClient(cluster, table.timeline)
    return [client.microseconds(table.relnode, block) for block in random.sample(range(table.blocks), table.blocks)]


def percentiles(times):
    cut_points = statistics.quantiles(times, n=100)
    return round(cut_points[49]), round(cut_points[98])


def restart(cluster):
    cluster.restart("pageserver")
    cluster.wait_for_attach()
    time.sleep(1)  # let the pageserver check each timeline for due jobs


def record_updates(cluster, count):
    """Runs `count` updates of 100 scattered rows. Returns the table and main's LSNs before and after each one."""
    main = cluster.endpoint(settings=NO_AUTOVACUUM)
    rows = 200_000  # over 32 MB, the size from which the pageserver treats reads as a scan
    main.sql(f"{TABLE.format(rows=rows)}; CREATE INDEX ON t (k)")
    table, lsns = table_of(main, cluster.main_id), []
    with main.connect() as connection:
        for i in range(count + 1):
            connection.execute("UPDATE t SET v = v + 1 WHERE k = ANY(%s)", (list(range(i + 1, rows + 1, rows // 100)),))
            lsns.append(connection.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()[0])
    cluster.wait_for_ingest(lsns[-1])
    main.stop()
    settle(cluster)
    return table, [parse_lsn(cluster.pageserver("POST", cluster.timeline_path() + "/lsn_lease", {"lsn": lsn})["lsn"]) for lsn in lsns]


def write_chain(cluster, lsns):
    """Returns main and a chain of branches from it. Each has main's WAL between two consecutive `lsns` as its own."""
    replayer, chain = WalReplayer(cluster), [cluster.main_id]
    for start, end in zip(lsns, lsns[1:]):
        chain.append(new_branch(cluster, chain[-1], start))
        replayer.write(chain[-1], end)
        cluster.checkpoint(chain[-1])
    return chain


def show_first_reads_on_chain(depth=1024, rounds=5):
    """Reads each page once after a restart. Each round uses a new last branch, which has no images of its own yet."""
    with new_cluster() as cluster:
        table, lsns = record_updates(cluster, depth)
        parent, deep, root = write_chain(cluster, lsns[:-1])[-1], [], []
        for _ in range(rounds):
            leaf = new_branch(cluster, parent, lsns[-2])
            WalReplayer(cluster).write(leaf, lsns[-1])
            cluster.checkpoint(leaf)
            for times, timeline in ((root, cluster.main_id), (deep, leaf)):
                restart(cluster)
                times += read_all(cluster, table._replace(timeline=timeline))
        for name, average in (("median", statistics.median), ("mean", statistics.mean)):
            print(f"first reads on a chain of {depth:,} branches that all wrote, {name}: {average(deep):.0f} µs, "
                  f"{average(deep) / average(root):.1f} times the root ({average(root):.0f} µs)")
