#!/usr/bin/python3
"""Measures the lag of the WAL backup, the price of requests, and the first wake after a reboot, behind a slow S3."""

import argparse
import contextlib
import os
import pathlib
import tempfile
import time

import engine_support  # noqa: F401 (it makes the tests' harness importable)
from harness.cluster import Cluster, parse_lsn
from harness.control_plane import ControlPlaneCluster
from harness.s3_fixtures import s3_options
from s3_server import S3Server

MONTH_SECONDS = 730 * 3600


@contextlib.contextmanager
def s3_cluster(kind, safekeepers, *options):
    with S3Server() as s3, tempfile.TemporaryDirectory(prefix="helium-bench-") as name:
        directory = pathlib.Path(name)
        directory.chmod(0o755)
        cluster = kind(directory, init_options=[*s3_options(s3, directory), "--num-safekeepers", str(safekeepers), *options])
        try:
            yield cluster, s3
        finally:
            s3.slow_down(0, 0)
            cluster.destroy()


def ticks(seconds, period):
    """Yields once in each period, or later if the caller is slow, until the seconds have passed."""
    due = begin = time.monotonic()
    while time.monotonic() < begin + seconds:
        yield
        due += period
        time.sleep(max(0, due - time.monotonic()))


def lag(safekeepers, arguments):
    """The WAL is random, so that compression does not help."""
    seconds, stream = arguments.seconds or (10 if arguments.short else 90), 2
    with s3_cluster(Cluster, safekeepers, "--wal-upload-interval", "30") as (cluster, s3):
        def current_lag():
            return min(cluster.safekeeper(n + 1, path="/v1/recovery_point")["lag_ms"] for n in range(safekeepers)) / 1000

        main = cluster.endpoint(settings={"autovacuum": "off"})
        s3.slow_down(30, stream)
        worst, start = 0, parse_lsn(main.lsn())
        with main.connect() as connection:
            for _ in ticks(seconds, 1 / (stream * arguments.streams)):
                connection.execute("SELECT pg_logical_emit_message(true, 'bench', %b)", [os.urandom(1 << 20)])
                worst = max(worst, current_lag())
        end = parse_lsn(main.lsn())
        while not arguments.short and (current := current_lag()):
            worst = max(worst, current)
            time.sleep(0.5)
        puts = s3.take_usage().only("PUT .*/wal/")
        return (f"WAL at {(end - start) / 2**20 / seconds / stream:.1f} times one S3 stream, interval 30 s: {worst:.0f} s behind, "
                f"{puts.bytes() / (end - start):.2f} bytes uploaded for each byte, {puts.most_at_once()} uploads at once")


def price(safekeepers, arguments):
    """A span of less than 600 seconds misses the pageserver's flush of each written branch."""
    span, pause = arguments.seconds or (5 if arguments.short else 600), 0 if arguments.short else 75
    with s3_cluster(ControlPlaneCluster, safekeepers) as (cluster, s3):
        def dollars(connections):
            for seconds in pause, span:
                s3.take_usage()
                for _ in ticks(seconds, 5):
                    for connection in connections:
                        connection.execute("INSERT INTO t VALUES (1)")
            usage = s3.take_usage()
            if arguments.verbose:
                print(dict(usage.kinds().most_common()), flush=True)
            return usage.dollars() * MONTH_SECONDS / span

        # Several branches would share their checks of the marker, so a single one is the most expensive.
        branch = cluster.api.project()
        branch.sql("CREATE TABLE t (i int)")
        cluster.api("POST", branch.endpoint + "/suspend")
        s3.slow_down()
        idle = dollars([])
        with branch.connect() as connection:
            written = dollars([connection])
        return f"S3 requests for a month: ${idle:.2f} for an idle machine, ${written - idle:.2f} for a branch with a commit every 5 s"


def wake(safekeepers, arguments):
    """Times the start of the pageserver and of one endpoint. A changed file `tenant` has the effect of a reboot."""
    projects = 3 if arguments.short else 40
    with s3_cluster(Cluster, safekeepers) as (cluster, s3):
        for tenant in (f"{n:032x}" for n in range(1, projects)):
            cluster.pageserver("POST", "/v1/tenant", {"new_tenant_id": tenant})
            cluster.pageserver("POST", f"/v1/tenant/{tenant}/timeline", {"new_timeline_id": tenant, "from_template": True})
        main = cluster.endpoint()
        s3.slow_down()
        times = []
        for _ in range(3):
            main.stop()
            cluster.helium("pageserver", "stop")
            for path in cluster.repo.glob("pageserver_1/tenants/*/tenant"):
                path.touch()
            begin = time.monotonic()
            cluster.start_daemon("pageserver")
            main.start()
            times.append(time.monotonic() - begin)
        return f"first wake after a reboot, with {projects} projects: {sorted(times)[1]:.1f} s"


def main(argv=None):
    rows = {row.__name__: row for row in (lag, price, wake)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", nargs="+", choices=rows, default=list(rows))
    parser.add_argument("--safekeepers", nargs="+", type=int, default=[1, 3])
    parser.add_argument("--seconds", type=int, help="the length of each measurement (default: 90 for lag, 600 for price)")
    parser.add_argument("--streams", type=float, default=2.5, help="the speed at which WAL is offered, in S3 streams")
    parser.add_argument("--short", action="store_true", help="only show that the benchmark runs")
    parser.add_argument("--verbose", action="store_true", help="also print the number of requests of each kind")
    arguments = parser.parse_args(argv)
    for name in arguments.rows:
        for safekeepers in arguments.safekeepers:
            print(f"{rows[name](safekeepers, arguments)} (safekeepers: {safekeepers})", flush=True)


if __name__ == "__main__":
    main()
