"""Random faults of one zone at a time, on simulated hosts. A seed determines the faults, but not their timing.

Each fault is a context manager that yields a description. When it ends, it repairs only the machine or the network.
Helium must do everything else without help.
"""

import contextlib
import itertools
import subprocess
import threading
import time

from harness.cluster import wait_until
from harness.nodes import virtual_hosts
from harness.zones import ThreeZones

CLOCK_JUMPS_S = [-600, -90, -30, 30, 90, 600]  # S3 refuses requests whose time is more than 15 minutes off.
PORTS = {"wal": "5454-5470", "safekeeper_api": "7676-7690", "pages": "64000-64010", "pageserver_api": "9898-9910", "broker": "7470",
         "control": "7481", "node": "7490", "relay": "7491", "etcd": "7493"}
PID_FILES = {"postmaster": "endpoints/*/pgdata/postmaster.pid", "agent": "endpoints/*/*.pid", "safekeeper": "safekeepers/*/*.pid",
             "pageserver": "pageserver_*/*.pid", "control": "control.pid", "proxy": "proxy.pid", "relay": "relay.pid",
             "etcd": "etcd/etcd.pid", "node": "node.pid"}

# A name is that of a method of ZoneFaults, and may have its argument after a colon.
WHOLE_HOST = ["power_cut", "pause", "read_only_disk", "clock_jump"]
DISK = ["full_disk", "hung_disk", "slow_disk"]
NETWORK = ["partition", "one_way_partition", "broken_link", "lossy_links", "no_store", "store_outage",
           *(f"blocked_port:{name}" for name in PORTS), *(f"blocked_outgoing_port:{name}" for name in ("wal", "pages", "relay", "control"))]
PROCESS = [f"hung:{name}" for name in PID_FILES] + [f"crash_loop:{name}" for name in PID_FILES if name != "node"]
FAULTS = WHOLE_HOST + DISK + NETWORK + PROCESS


class FaultyZones(ThreeZones):
    """Three zones with default settings, whose disks and clocks can fail."""

    placement_options = ()

    def shard_options(self):
        return []  # The test splits its projects.

    def add_host(self, name):
        self.network.host_class = virtual_hosts.HostWithDisk
        host = super().add_host(name)
        host.set_clock_offset(0)
        return host

    def wait_until_up(self):
        """Waits until all nodes work and nothing moves. A node that has returned may still get no new work."""
        def is_up():
            status = self.placement()
            return status.get("nodes") and not status["moves"] and {each["rule"] for each in status["violations"]} <= {"no_secondary"}

        self.wait_until_healthy()
        wait_until(is_up, 180, "the end of all moves", 1)


def random_pair(rng):
    """Returns two faults that can hit one host together, joined by a plus sign. A failover needs the object store."""
    network = [name for name in NETWORK if name != "store_outage"]
    return "+".join(map(rng.choice, rng.choice([(network, PROCESS), (network, DISK), (PROCESS, DISK), (network, ["power_cut", "pause"])])))


@contextlib.contextmanager
def repeating(action, pause):
    ended = threading.Event()

    def repeat():
        while not ended.is_set():
            action()
            ended.wait(pause)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


class ZoneFaults:
    def __init__(self, cluster, rng, spared=None):
        """No link of the host `spared` breaks by itself, because that would make its leader hand over and restart."""
        self.cluster, self.network, self.rng, self.spared = cluster, cluster.network, rng, spared
        self.tables = itertools.count()

    @contextlib.contextmanager
    def inject(self, names, host):
        """Holds one of FAULTS, or a pair. Commands run on another host meanwhile."""
        self.cluster.host = self.others(host)[0]
        with contextlib.ExitStack() as stack:
            faults = (getattr(self, method)(host, *arguments) for method, *arguments in (name.split(":") for name in names.split("+")))
            yield " and ".join(map(stack.enter_context, faults))

    def others(self, host):
        return [other for other in self.cluster.hosts.values() if other is not host]

    @contextlib.contextmanager
    def power_cut(self, host):
        host.crash()
        yield f"power cut of {host.name}"
        self.network.heal()
        self.cluster.reboot(host)

    @contextlib.contextmanager
    def pause(self, host):
        host.pause()
        yield f"pause of {host.name}"
        host.resume()

    @contextlib.contextmanager
    def partition(self, host):
        self.network.partition(host)
        yield f"partition of {host.name}"
        self.network.heal()

    @contextlib.contextmanager
    def one_way_partition(self, host):
        if self.rng.random() < 0.5:
            self.network.block([host], self.others(host))
            yield f"loss of all packets from {host.name}"
        else:
            self.network.block(self.others(host), [host])
            yield f"loss of all packets to {host.name}"
        self.network.heal()

    @contextlib.contextmanager
    def broken_link(self, host):
        other = self.rng.choice([each for each in self.others(host) if each is not self.spared])
        self.network.block([host, other], [host, other])
        yield f"broken link between {host.name} and {other.name}"
        self.network.heal()

    @contextlib.contextmanager
    def clock_jump(self, host):
        seconds = self.rng.choice(CLOCK_JUMPS_S)
        host.set_clock_offset(seconds)

        def is_reported():
            report = self.cluster.nodes()[host.name]["report"]
            return report and abs(report["clock_ms"] / 1000 - time.time() - seconds) < 15

        wait_until(is_reported, 120, "a report with the wrong time", 0.5)
        yield f"clock jump of {seconds} s on {host.name}"
        host.set_clock_offset(0)

    @contextlib.contextmanager
    def read_only_disk(self, host):
        host.make_disk_read_only()
        yield f"read-only disk of {host.name}"
        host.crash()
        self.cluster.reboot(host)

    @contextlib.contextmanager
    def full_disk(self, host):
        def fill():
            subprocess.run("fallocate -l 8G filler; cat /dev/zero >>filler.tail", shell=True, cwd=host.disk, stderr=subprocess.DEVNULL)

        with repeating(fill, 1):
            yield f"full disk of {host.name}"
        host.run("rm", "-f", "filler", "filler.tail")

    @contextlib.contextmanager
    def hung_disk(self, host):
        with host.frozen_disk():
            yield f"hung disk of {host.name}"

    @contextlib.contextmanager
    def slow_disk(self, host):
        def delay():
            with host.frozen_disk():
                time.sleep(2.8)

        with repeating(delay, 0.01):
            yield f"very slow disk of {host.name}"

    @contextlib.contextmanager
    def dropped(self, hosts, description, incoming="", outgoing=""):
        """Makes the hosts drop the packets that match these expressions of nftables."""
        table = f"ip fault{next(self.tables)}"
        # A packet that is dropped before it is sent gives its sender an error, so the other hosts drop the outgoing ones.
        rules = [(host, incoming) for host in hosts if incoming]
        rules += [(other, f"ip saddr {host.address} {outgoing}") for host in hosts if outgoing for other in self.others(host)]
        for host, match in rules:
            host.run("nft", f"add table {table}; add chain {table} c {{ type filter hook input priority 0; }}; add rule {table} c iif eth0 {match} drop")
        yield description
        for host, _ in rules:
            host.run("nft", f"delete table {table}", check=False)

    def lossy_links(self, host):
        percent = self.rng.choice([5, 20, 50])
        some = f"numgen random mod 100 < {percent}"
        return self.dropped([host], f"loss of {percent} % of the packets of {host.name}", f"ip saddr != {self.network.address} {some}", some)

    def blocked_port(self, host, name):
        return self.dropped([host], f"blocked {name} port of {host.name}", incoming=f"tcp dport {PORTS[name]}")

    def blocked_outgoing_port(self, host, name):
        return self.dropped([host], f"blocked {name} port from {host.name}", outgoing=f"tcp dport {PORTS[name]}")

    def no_store(self, *hosts):
        match = f"ip saddr {self.network.address} tcp sport {self.cluster.s3_server.server_address[1]}"
        return self.dropped(hosts, f"no object store on {', '.join(each.name for each in hosts)}", match)

    def store_outage(self, _):
        return self.no_store(*self.cluster.hosts.values())

    def signal(self, host, name, signal):
        # After a reboot, the pid file of a retired safekeeper or a moved endpoint may name another process.
        is_current = "[ /proc/$pid/cwd -ef ${file%/*} ]" if "*" in PID_FILES[name] else "true"
        host.run("bash", "-c", f"for file in .helium/{PID_FILES[name]}; do read pid <$file; {is_current} && kill -{signal} $pid; done", check=False)

    @contextlib.contextmanager
    def hung(self, host, name):
        self.signal(host, name, "STOP")
        yield f"hung {name} on {host.name}"
        host.resume()

    @contextlib.contextmanager
    def crash_loop(self, host, name):
        with repeating(lambda: self.signal(host, name, "KILL"), 0.5):
            yield f"crash loop of the {name} on {host.name}"
