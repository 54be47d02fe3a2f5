"""Minimal clients for the storage protocols that can present any token.

The protocols are described in docs/protocols/page_service.md and wal_commit.md.
"""

import http.client
import socket
import struct

PROPOSER = bytes(range(16))


class Refused(Exception):
    def __init__(self, response):
        super().__init__(response.decode("latin-1"))


def encode_string(value):
    return struct.pack("<I", len(value)) + value.encode()


def http_status(port, method, path, token):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request(method, path, headers={"Authorization": f"Bearer {token}"} if token else {})
    with connection.getresponse() as response:
        return response.status


class RawConnection:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.input = self.socket.makefile("rb")

    def __del__(self):
        self.input.close()
        self.socket.close()

    def read_to_end(self):
        """Returns all bytes received until the server closes the connection."""
        return self.input.read()


class PageServiceClient(RawConnection):
    def __init__(self, cluster, token, term=0):
        super().__init__(cluster.pageserver_port)
        if token:
            self.send(4, encode_string("") + encode_string("") + encode_string(token))
        self.request(1, b"HLM1\6\0" + bytes.fromhex(cluster.tenant_id + cluster.main_id) + struct.pack("<8xQ?", term, term > 0))

    def send(self, kind, payload):
        self.socket.sendall(struct.pack("<IB", len(payload) + 1, kind) + payload)

    def request(self, kind, payload):
        self.send(kind, payload)
        response = self.input.read(int.from_bytes(self.input.read(4), "little"))
        if response[0] != kind + 1:
            raise Refused(response)
        return response


class WalServiceClient(RawConnection):
    def __init__(self, cluster, token, command=None, safekeeper=1):
        super().__init__(cluster.safekeeper_port + safekeeper - 1)
        self.send(b"", f"\0\3\0\0user\0test\0options\0-c tenant_id={cluster.tenant_id} -c timeline_id={cluster.main_id}\0\0".encode())
        if self.read_until(b"R") != bytes(4):
            self.send(b"p", token.encode() + b"\0")
        self.read_until(b"Z")
        if command:
            self.send(b"Q", command.encode() + b"\0")
            self.read_until(b"WH")

    def send(self, kind, payload):
        self.socket.sendall(kind + struct.pack("!I", len(payload) + 4) + payload)

    def read_until(self, kinds):
        while True:
            kind, size = struct.unpack("!cI", self.input.read(5))
            payload = self.input.read(size - 4)
            if kind == b"E":
                raise Refused(payload)
            if kind in kinds:
                return payload


class ProposerConnection(WalServiceClient):
    """A proposer connection that has sent its greeting."""

    def __init__(self, cluster, token, safekeeper=1):
        super().__init__(cluster, token, "START_WAL_PUSH", safekeeper)
        timeline = bytes.fromhex(cluster.tenant_id + cluster.main_id)
        self.generation = self.exchange(b"g" + struct.pack("<II", 2, 0) + PROPOSER + timeline + struct.pack("<IQ", 15, 0))[5:9]

    def exchange(self, message):
        self.send(b"d", message)
        response = self.read_until(b"d")
        if response[:1] == b"R":
            raise Refused(response)
        return response

    def vote(self, term):
        """Requests a vote for the term. Returns whether the safekeeper granted it."""
        return self.exchange(b"v" + self.generation + struct.pack("<Q", term) + PROPOSER)[13] == 1

    def send_elected(self, term):
        self.exchange(b"e" + self.generation + struct.pack("<Q", term) + PROPOSER + struct.pack("<IQQ", 1, term, 1 << 32))

    def append(self, term):
        self.exchange(b"a" + self.generation + struct.pack("<Q?QQ", term, True, 1 << 32, 0) + b"forged")

    def send_membership(self, generation, ports):
        members = b"".join(struct.pack("<Q", n) + encode_string("127.0.0.1") + struct.pack("<HH", port, port) for n, port in enumerate(ports, 1))
        self.exchange(b"m" + struct.pack("<II", generation, len(ports)) + members + bytes(8))
