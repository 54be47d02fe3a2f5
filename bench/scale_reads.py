#!/usr/bin/python3
"""Measures cold reads: of layers that are only in S3, and of a database that is larger than memory. See bench/README.md."""

import argparse
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from engine_support import new_cluster
from harness import cgroups, control_plane
from harness.s3_fixtures import s3_options
from s3_server import S3Server
from servers import PG_BIN, StockServer, as_user, cpu_seconds, measure_seconds

GIGABYTE = 1 << 30
NOISE = f"encode({' || '.join(['float8send(random())'] * 5)}, 'hex')"  # 80 characters that compress to half
SCAN = "SELECT sum(abalance) FROM pgbench_accounts"


def show(what, measurement, target):
    print(f"{what:58}{measurement:66}target: {target}", flush=True)


def run(program, *arguments):
    return subprocess.run([PG_BIN / program, *arguments], check=True, capture_output=True, text=True).stdout


def psql(uri, statement):
    return run("psql", "-XAtc", statement, uri).strip()


def tps(uri, seconds, *options):
    return float(re.search(r"tps = ([\d.]+)", run("pgbench", "-nc16", "-j2", "-Mprepared", f"-T{seconds}", *options, uri))[1])


def load(uri, scale):
    run("pgbench", "-i", "-It", uri)
    psql(uri, f"""INSERT INTO pgbench_branches SELECT g, 0 FROM generate_series(1, {scale}) g;
        INSERT INTO pgbench_tellers SELECT g, (g - 1) / 10 + 1, 0 FROM generate_series(1, {scale} * 10) g;
        INSERT INTO pgbench_accounts SELECT g, (g - 1) / 100000 + 1, 0, {NOISE} FROM (SELECT generate_series(1, {scale} * 100000) g) s""")


def measure_s3(directory, scale):
    with S3Server() as store, new_cluster(*s3_options(store, directory)) as cluster:
        endpoint = cluster.endpoint(settings={"autovacuum": "off", "max_parallel_workers_per_gather": 0})
        load(endpoint.dsn(), scale)
        endpoint.sql("VACUUM pgbench_accounts")
        cluster.helium("tenant", "compact", "--images")
        endpoint.sql("UPDATE pgbench_accounts SET abalance = 1 WHERE aid % 200 = 0")
        endpoint.stop()

        def evict():
            cluster.helium("timeline", "evict", "main")
            cluster.restart("pageserver")
            cluster.wait_for_attach()
            store.slow_down()

        def measure(what, *action):
            store.take_usage()
            cpu = cpu_seconds(cluster.pid("pageserver"))
            seconds, gets = measure_seconds(*action), store.take_usage().only("GET .*/layers/")
            cpu = cpu_seconds(cluster.pid("pageserver")) - cpu
            in_flight, end = 0, 0
            for each in sorted(gets, key=lambda get: get.begin):
                in_flight += max(each.end, end) - max(each.begin, end)
                end = max(each.end, end)
            megabytes = gets.bytes() / 1e6
            show(what, f"{megabytes / seconds:.0f} MB/s (downloads {megabytes / in_flight:.0f}, one core {megabytes / cpu:.0f}), "
                       f"{len(gets)} GETs, {gets.most_at_once()} at once", "200 MB/s, or limited by the processor")

        evict()
        cluster.helium("endpoint", "start", "main", "--cold")
        endpoint.sql("EXPLAIN " + SCAN)
        measure("scan of layers that are only in S3 (30 ms)", endpoint.sql, SCAN)
        endpoint.stop()
        evict()
        measure("compaction of layers that are only in S3 (30 ms)", cluster.helium, "tenant", "compact", "--images")


@contextlib.contextmanager
def memory_limit(megabytes):
    """Puts this process, and so its new children, into a cgroup."""
    name = cgroups.unused_name() or sys.exit("This benchmark needs root and writable cgroups.")
    is_v2 = (cgroups.MOUNT / "cgroup.procs").exists()
    mount = cgroups.MOUNT / ("" if is_v2 else "memory")
    home = mount / re.search("0::/(.*)" if is_v2 else ":memory:/(.*)", pathlib.Path("/proc/self/cgroup").read_text())[1]
    group = mount / name.lstrip("/")
    group.mkdir()
    try:
        (group / ("memory.max" if is_v2 else "memory.limit_in_bytes")).write_text(str(megabytes << 20))
        (group / "cgroup.procs").write_text("0")
        yield
    finally:
        (home / "cgroup.procs").write_text("0")
        cgroups.remove(name)


def bytes_written(directory):
    """Returns what all processes have written to the directory's block device."""
    device = directory.stat().st_dev
    return 512 * int(pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6])


def disk_bytes(directory):
    return int(subprocess.run(["du", "-sB1", directory], capture_output=True, text=True).stdout.split()[0])


def workload(uri, directory, options):
    """Returns the speed of each step, and the bytes that the load has written."""
    os.sync()
    before = bytes_written(directory)
    result = {"load": 1 / measure_seconds(load, uri, options.scale), "written": bytes_written(directory) - before}
    psql(uri, "VACUUM ANALYZE pgbench_accounts, pgbench_tellers, pgbench_branches")
    run("pgbench", "-i", "-Ip", uri)
    result |= {"reads": tps(uri, options.seconds, "-S"), "tpcb": tps(uri, 3 * options.seconds), "scan": 1 / measure_seconds(psql, uri, SCAN)}
    print(f"load {1 / result['load']:.0f} s, point reads {result['reads']:.0f}/s, TPC-B {result['tpcb']:.0f}/s, scan {1 / result['scan']:.1f} s", flush=True)
    return result


def measure_large(directory, options):
    cluster = control_plane.ControlPlaneCluster(directory / "helium", init_options=["--num-safekeepers", str(options.safekeepers)])
    try:
        parent = cluster.api.project()
        buffers = psql(parent.uri, "SHOW shared_buffers")
        helium = workload(parent.uri, directory, options)
        size = psql(parent.uri, "SELECT pg_size_pretty(pg_database_size(current_database()))")
        child = parent.child().uri
        psql(child, "SELECT abalance FROM pgbench_accounts WHERE aid = 77")
        branch = {"reads": tps(child, options.seconds, "-S"), "scan": 1 / measure_seconds(psql, child, SCAN)}
        helium["disk"] = disk_bytes(cluster.dir)
    finally:
        cluster.destroy()
    subprocess.run(["rm", "-rf", cluster.dir], check=True)

    directory.chmod(0o1777)
    key, certificate = directory / "server.key", directory / "server.crt"
    subprocess.run(as_user([*"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=stock".split(),
                            "-keyout", key, "-out", certificate]), check=True, capture_output=True)
    server = StockServer(directory / "stock", cluster.endpoint_port, settings={
        "ssl": "on", "ssl_key_file": key, "ssl_cert_file": certificate, "shared_buffers": buffers, "max_wal_size": "4GB"})
    try:
        server.start()
        stock = workload(f"postgresql://cloud_admin@127.0.0.1:{server.pg_port}/postgres?sslmode=require", directory, options)
        stock["disk"] = disk_bytes(server.dir)
    finally:
        server.stop()

    print(f"{size} with {options.memory_mb} MB of memory, through the proxy, safekeepers: {options.safekeepers}")
    show("load / point reads / TPC-B ÷ stock", " / ".join(f"{helium[step] / stock[step]:.2f}" for step in ("load", "reads", "tpcb")), "0.8 / 0.9 / 0.8")
    show("on a new branch: point reads / scan ÷ stock", " / ".join(f"{branch[step] / stock[step]:.2f}" for step in branch), "0.5 / 0.7")
    for what, name, target in ("bytes written to disk by the load", "written", 30), ("disk afterwards, with one scanned branch", "disk", 18):
        show(what, f"{helium[name] / GIGABYTE:.1f} GB (stock: {stock[name] / GIGABYTE:.1f} GB)", f"{target} GB at scale 500")


def main(argv):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("s3", "large"))
    parser.add_argument("--short", action="store_true", help="only show that the benchmark runs")
    parser.add_argument("--scale", type=int, default=500, help="pgbench's scale of the large database (default: 500, which is 7.5 GB)")
    parser.add_argument("--memory-mb", type=int, default=2048, help="the memory of all processes together (default: 2048)")
    parser.add_argument("--seconds", type=int, default=20, help="the duration of the point reads (default: 20)")
    parser.add_argument("--safekeepers", type=int, default=1)
    options = parser.parse_args(argv)
    if options.short:
        options.scale, options.seconds = 3, 1
    with tempfile.TemporaryDirectory(prefix="helium-bench-") as name:
        directory = pathlib.Path(name)
        directory.chmod(0o755)
        if options.only != "large":
            measure_s3(directory, min(options.scale, 40))
        if options.only != "s3":
            with memory_limit(options.memory_mb):
                measure_large(directory, options)


if __name__ == "__main__":
    main(sys.argv[1:])
