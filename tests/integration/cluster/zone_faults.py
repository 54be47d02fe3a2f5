"""Random faults of one zone at a time, on simulated hosts. A seed determines the faults, but not their timing.

Each fault is a context manager that yields a description. When it ends, it repairs only the machine or the network.
Helium must do everything else without help.
"""

import contextlib
import time

from harness.cluster import wait_until

CLOCK_JUMPS_S = [-600, -90, -30, 30, 90, 600]  # S3 refuses requests whose time is more than 15 minutes off.


class ZoneFaults:
    def __init__(self, cluster, rng):
        self.cluster, self.network, self.rng = cluster, cluster.network, rng
        self.kinds = [self.crash, self.pause, self.partition, self.one_way_partition, self.broken_link, self.clock_jump]
        self.remaining = []

    def next(self, host):
        """Returns the next fault, for this host. Each kind occurs once before any kind is repeated."""
        self.remaining = self.remaining or self.rng.sample(self.kinds, len(self.kinds))
        return self.remaining.pop()(host)

    def others(self, host):
        return [other for other in self.cluster.hosts.values() if other is not host]

    @contextlib.contextmanager
    def crash(self, host):
        host.crash()
        yield f"crash of {host.name}"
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
        other = self.rng.choice(self.others(host))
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
