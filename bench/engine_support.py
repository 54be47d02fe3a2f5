"""Fixtures for bench/engine: a cluster, a page service client, a WAL source without a compute, and plots."""

import contextlib
import pathlib
import re
import secrets
import socket
import socketserver
import struct
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "tests" / "integration"))
from harness.cluster import Cluster, format_lsn, parse_lsn, wait_until  # noqa: E402
from harness.stored_segments import decompress_segment  # noqa: E402

SEGMENT = 16 << 20


@contextlib.contextmanager
def new_cluster(*options, safekeepers=1):
    with tempfile.TemporaryDirectory(prefix="helium-bench-") as directory:
        pathlib.Path(directory).chmod(0o755)
        cluster = Cluster(directory, init_options=["--num-safekeepers", str(safekeepers), *options], auth=False)
        try:
            yield cluster
        finally:
            cluster.destroy()


def metrics(cluster):
    return {name: float(value) for name, value in re.findall(r"^(\w\S+) (\S+)$", cluster.pageserver("GET", "/metrics"), re.M)}


def process_status(cluster, field):
    return int(re.search(rf"{field}:\s+(\d+)", pathlib.Path(f"/proc/{cluster.pid('pageserver')}/status").read_text()).group(1))


def settle(cluster, timeline=None):
    """Flushes, and runs only the jobs that are due."""
    cluster.checkpoint(timeline)
    wait_until(lambda: cluster.pageserver("PUT", cluster.timeline_path(timeline) + "/compact", timeout=3600)["done"], 3600)


def new_branch(cluster, ancestor, lsn):
    body = {"new_timeline_id": secrets.token_hex(16), "ancestor_timeline_id": ancestor, "ancestor_start_lsn": format_lsn(lsn)}
    created = cluster.pageserver("POST", f"/v1/tenant/{cluster.tenant_id}/timeline", body)
    assert parse_lsn(created["ancestor_lsn"]) == lsn, created
    return created["timeline_id"]


class PageClient:
    """A page service client. See docs/protocols/page_service.md."""

    def __init__(self, cluster, timeline=None):
        self.socket = socket.create_connection(("127.0.0.1", cluster.pageserver_port))
        self.reader = self.socket.makefile("rb")
        self.request(1, b"HLM1" + struct.pack("<H", 6) + bytes.fromhex(cluster.tenant_id + (timeline or cluster.main_id)) + bytes(17))

    def request(self, kind, payload):
        self.socket.sendall(struct.pack("<IB", len(payload) + 1, kind) + payload)
        response = self.reader.read(int.from_bytes(self.reader.read(4), "little"))
        assert response[0] == kind + 1, response
        return response

    def microseconds(self, relnode, *blocks):
        begin = time.perf_counter()
        request = struct.pack(f"<QBIIIBQQI{len(blocks)}I", 1, 1, 1663, 5, relnode, 0, 2**64 - 1, 0, len(blocks), *blocks)
        assert len(self.request(14, request)) > 8192 * len(blocks)
        return (time.perf_counter() - begin) * 1e6


class WalReplayer(socketserver.ThreadingTCPServer):
    """Simulates the compute and safekeeper of branches. Each branch receives main's WAL from the same position on.
    It keeps streams open as a safekeeper does. See docs/protocols/wal_commit.md."""

    daemon_threads = True

    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), None)
        self.cluster, self.ends = cluster, {}
        pattern = f"*/{cluster.main_id}/{'[0-9A-F]' * 24}"
        self.segments = {int(path.name[16:], 16): path.read_bytes() for path in cluster.repo.glob(f"safekeepers/sk1/{pattern}")}
        for path in cluster.repo.glob(f"object_store/wal/{pattern}"):
            self.segments[int(path.name[16:], 16)] = decompress_segment(path.read_bytes())
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def write(self, timeline, end_lsn):
        """Returns once the pageserver has ingested the WAL up to `end_lsn` and built a bootstrap at that LSN."""
        self.ends[timeline] = end_lsn
        address = f"127.0.0.1:{self.server_address[1]}".encode()
        PageClient(self.cluster, timeline).request(18, struct.pack("<QQI", 1, end_lsn, len(address)) + address)

    def finish_request(self, connection, _address):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        def send(kind, payload):
            connection.sendall(kind + struct.pack(">I", len(payload) + 4) + payload)

        with contextlib.suppress(OSError):
            end = self.ends[re.search(rb"timeline_id=(\w+)", connection.recv(4096)).group(1).decode()]
            send(b"Z", b"I")
            at = parse_lsn(re.search(rb"START_WAL_FEED (\w+/\w+)", connection.recv(4096)).group(1).decode())
            send(b"W", bytes(3))
            send(b"d", b"h" + struct.pack(">IQQ", 1, 1, at))
            while at < end:
                piece = self.segments[at // SEGMENT][at % SEGMENT:at % SEGMENT + end - at]
                send(b"d", b"w" + struct.pack(">QQQ", at, end, 0) + piece)
                at += len(piece)
            while True:
                time.sleep(1)
                send(b"d", b"k" + struct.pack(">QQB", end, 0, 0))


def plot(path, x_label, x_values, lines, y_label="GetPage, µs"):
    """`lines` maps the title of each curve to its value at each of `x_values`."""
    data = "\n".join(" ".join(map(str, row)) for row in zip(x_values, *lines.values()))
    curves = ", ".join(f"$data using 0:{i}:xtic(1) with linespoints lw 2 pt 7 title '{title}'" for i, title in enumerate(lines, 2))
    subprocess.run("gnuplot", check=True, text=True, input=f"""$data << END\n{data}\nEND
        set terminal svg size 640,320 font 'sans,12' background 'white'; set output '{path}'
        set xlabel '{x_label}'; set ylabel '{y_label}'; set yrange [0:*]; set offsets 0.1, 0.1; set grid ytics; set key outside
        plot {curves}""")
