"""Delays the packets between simulated hosts (virtual_hosts.py), for benchmarks. It supports only IPv4.

The hosts send their packets for each other to the bridge's address. From there they are routed into a TUN device. A
process reads them, waits, and writes them back. This works on kernels without netem, and with delays below 1 ms.
"""

import collections
import contextlib
import ctypes
import fcntl
import os
import pathlib
import select
import struct
import subprocess
import sys
import time

# From linux/if_tun.h and linux/prctl.h. With offloads, a packet of up to 64 kB passes in one piece.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
PR_SET_TIMERSLACK = 29


@contextlib.contextmanager
def delayed(network, round_trip_s):
    """Adds this time to each round trip between the existing hosts. Call it inside the network's context."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay0", IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    forwarder = subprocess.Popen([sys.executable, __file__, str(device), str(round_trip_s / 2)], pass_fds=[device], stdin=subprocess.PIPE)
    os.close(device)
    with contextlib.suppress(PermissionError):  # Otherwise a busy machine adds its own delay.
        os.sched_setscheduler(forwarder.pid, os.SCHED_FIFO, os.sched_param(1))
    settings = {"ip_forward": 1} | {f"conf/{name}/{key}": 0 for name in ("all", "bridge0", "delay0") for key in ("rp_filter", "send_redirects")}
    for name, value in settings.items():
        pathlib.Path("/proc/sys/net/ipv4", name).write_text(str(value))
    subprocess.run(["ip", "-batch", "-"], text=True, check=True,
                   input="link set delay0 txqueuelen 10000 up\nroute add default dev delay0 table 100\nrule add iif bridge0 table 100")

    def change_routes(verb):
        for host in network.hosts.values():
            host.run("ip", "-batch", "-", input="\n".join(f"route {verb} {other.address} via {network.address}"
                                                          for other in network.hosts.values() if other is not host))

    try:
        change_routes("add")
        yield
        change_routes("delete")
        subprocess.run(["ip", "rule", "delete", "iif", "bridge0", "table", "100"], check=True)
    finally:
        forwarder.communicate()


def forward(device, delay_s):
    """Runs until the standard input is closed."""
    ctypes.CDLL(None).prctl(PR_SET_TIMERSLACK, 1, 0, 0, 0)
    waiting = collections.deque()
    while True:
        readable, _, _ = select.select([device, 0], [], [], max(waiting[0][0] - time.monotonic(), 0) if waiting else None)
        if 0 in readable:
            return
        if readable:
            waiting.append((time.monotonic() + delay_s, os.read(device, 66000)))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(device, waiting.popleft()[1])


if __name__ == "__main__":
    forward(int(sys.argv[1]), float(sys.argv[2]))
