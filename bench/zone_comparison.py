"""Implements `bench/run --cluster`: Helium and stock PostgreSQL in three zones, on the same simulated hosts."""

import collections
import concurrent.futures
import contextlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import time

from harness import failpoints
from harness.cluster import BIN, PASSWORD, wait_until
from harness.nodes import virtual_hosts
from harness.zones import ViaProxy, three_zones
from link_delay import delayed
from servers import COMMON_SETTINGS, PG_BIN, as_user

STOCK_PORT, ENDPOINT_PORT = 6000, 6001
STOCK = f"host=127.0.0.1 port={STOCK_PORT} user=postgres dbname=postgres"
WAKES = 11


def start_stock_with_standbys(primary, standbys):
    """A commit needs the primary's disk and that of one standby. That is two zones of three, as with Helium."""
    settings = COMMON_SETTINGS | {"port": STOCK_PORT, "listen_addresses": "*", "unix_socket_directories": "",
                                  "synchronous_standby_names": f"ANY 1 ({', '.join(each.name for each in standbys)})"}
    for host in primary, *standbys:
        host.run("install", "--directory", "--owner=postgres", "--mode=700", "stock")
        if host is primary:
            host.run(*as_user([PG_BIN / "initdb", "-D", "stock", "--auth=trust", "-E", "UTF8", "--locale=C.UTF-8"]))
            with open(host.disk / "stock/postgresql.conf", "a") as config, open(host.disk / "stock/pg_hba.conf", "a") as rules:
                config.writelines(f"{name} = '{value}'\n" for name, value in settings.items())
                rules.write("host replication all all trust\n")
        else:
            host.run(*as_user([PG_BIN / "pg_basebackup", "-D", "stock", "--write-recovery-conf", "--checkpoint=fast", "-d",
                               f"host={primary.name} port={STOCK_PORT} user=postgres application_name={host.name}"]))
        host.run(*as_user([PG_BIN / "pg_ctl", "start", "-D", "stock", "-l", "stock/log"]))
    query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
    wait_until(lambda: primary.run(PG_BIN / "psql", "-XAtc", query, STOCK).stdout.strip() == str(len(standbys)), 60, "the standbys", 0.2)


def round_trip_ms(first, second):
    with second.as_client():
        server = socket.create_server((second.address, 0))
    with first.as_client():
        client = socket.create_connection(server.getsockname())
    with server, client, server.accept()[0] as accepted:
        def once():
            begin = time.perf_counter()
            for sender, receiver in (client, accepted), (accepted, client):
                sender.send(b"x")
                receiver.recv(1)
            return 1000 * (time.perf_counter() - begin)

        return statistics.median(once() for _ in range(200))


def tps(host, dsn, seconds, clients):
    output = host.run(PG_BIN / "pgbench", "-n", "-T", seconds, "-c", clients, dsn, timeout=seconds + 120).stdout
    return float(re.search(r"tps = ([\d.]+)", output).group(1))


def server_pids(cluster):
    """Returns the ids of all processes on the hosts, except for pgbench."""
    namespaces, pids = {os.readlink(f"/proc/{host.pid}/ns/pid") for host in cluster.hosts.values()}, set()
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{pid}/ns/pid") in namespaces and "pgbench" not in os.readlink(f"/proc/{pid}/exe"):
                pids.add(pid)
    return pids


def tls_share(cluster, host, dsn, seconds):
    """Runs TPC-B with 8 clients. Returns OpenSSL's share of the servers' processor time, which includes the kernel's."""
    profile = cluster.dir / "perf.data"
    with concurrent.futures.ThreadPoolExecutor() as threads:
        load = threads.submit(tps, host, dsn, seconds + 2, 8)
        time.sleep(1)  # The logins are not measured.
        pids = server_pids(cluster)
        subprocess.run(["perf", "record", "--all-cpus", "--event=cpu-clock", "--freq=999", "--quiet", "--no-buildid", "--output", profile,
                        "sleep", str(seconds)], check=True)
        load.result()
    samples = collections.Counter()
    for line in subprocess.run(["perf", "script", "--input", profile, "--fields=pid,ip,dso"], capture_output=True, text=True, check=True).stdout.splitlines():
        if line.split()[0] in pids:
            samples[bool(re.search(r"lib(ssl|crypto)\.so", line))] += 1
    return samples[True] / samples.total()


def compare_tpcb(cluster, options):
    a, b, c = cluster.hosts.values()
    branch = cluster.api.project()
    cluster.helium("endpoint", "set", branch.endpoint_id, "--pg-port", str(ENDPOINT_PORT),
                   *(f"-c{name}={value}" for name, value in COMMON_SETTINGS.items()))
    cluster.api("POST", branch.endpoint + "/restart")
    home = cluster.host_of_endpoint(branch)
    start_stock_with_standbys(home, [each for each in (a, b, c) if each is not home])
    servers = {"stock": STOCK, "helium": f"host=127.0.0.1 port={ENDPOINT_PORT} user=cloud_admin password={PASSWORD} dbname=postgres",
               "helium, proxy": ViaProxy(branch, home).dsn()}
    for dsn in servers.values():
        home.run(PG_BIN / "pgbench", "-i", "-q", "-s", options.scale, dsn, timeout=3600)
    cluster.wait_until_redundant()
    os.sync()
    results = {}
    with delayed(cluster.network, options.round_trip_ms / 1000):
        print(f"measured round trip between zones: {round_trip_ms(a, b):.2f} ms")
        print(f"{'TPC-B, tps':<12}" + "".join(f"{name:>15}" for name in servers) + "   ratios to stock (target: 1.1)")
        for clients in options.clients or (1, 8):
            turns = [{name: tps(home, dsn, options.seconds, clients) for name, dsn in servers.items()} for _ in range(options.turns)]
            rates = results[f"TPC-B, {clients}"] = {name: statistics.median(each[name] for each in turns) for name in servers}
            ratios = [statistics.median(each[name] / each["stock"] for each in turns) for name in list(servers)[1:]]
            print(f"{f'{clients} client(s)':<12}" + "".join(f"{rate:>15.0f}" for rate in rates.values()) + "".join(f"{each:>7.2f}" for each in ratios),
                  flush=True)
        for name, host in ("between nodes", home), ("with a proxy on another node", b if home is a else a):
            dsn = servers["helium"] if host is home else ViaProxy(branch, host).dsn()
            share = results[f"TLS, {name}"] = tls_share(cluster, host, dsn, options.seconds)
            print(f"OpenSSL's share of the processor time, 8 clients, {name}: {share:.1%} (target: under 8 %)", flush=True)
    return results


def compare_wakes(cluster, options):
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    home = cluster.host_of_endpoint(branch)
    other = next(each for each in cluster.hosts.values() if each is not home)
    cluster.wait_until_redundant()

    def wake_ms(host):
        cluster.api("POST", branch.endpoint + "/suspend")
        time.sleep(0.3)
        begin = time.perf_counter()
        assert ViaProxy(branch, host).sql("TABLE t") == 1
        return 1000 * (time.perf_counter() - begin)

    with delayed(cluster.network, options.round_trip_ms / 1000):
        local, remote = map(statistics.median, zip(*((wake_ms(home), wake_ms(other)) for _ in range(WAKES))))
    assert cluster.host_of_endpoint(branch) is home
    print(f"a wake through the proxy of the endpoint's node: {local:.0f} ms; of another node: {remote:.0f} ms; "
          f"ratio {remote / local:.2f} (target: at most 1.3)", flush=True)
    return {"wake": {"local ms": local, "remote ms": remote}}


def compare_in_zones(directory, options):
    if reason := virtual_hosts.unsupported_reason() or (not shutil.which("perf") and "the cost of TLS needs perf: run 'scripts/deps bench'"):
        raise SystemExit(reason)
    os.environ |= failpoints.env(check_state=False)
    with virtual_hosts.Network(directory, BIN) as network, three_zones(network) as cluster:
        return compare_tpcb(cluster, options) | compare_wakes(cluster, options)
