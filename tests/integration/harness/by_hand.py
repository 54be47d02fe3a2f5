"""Minimal clients for the storage protocols that can present any token.

The protocols are described in docs/protocols/page_service.md and wal_commit.md.
"""

import http.client
import socket
import struct

PROPOSER = bytes(range(16))


class Refused(Exception):
    def __init__(self, answer):
        super().__init__(answer.decode("latin-1"))


def text(value):
    return struct.pack("<I", len(value)) + value.encode()


def http_status(port, method, path, token):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.request(method, path, headers={"Authorization": f"Bearer {token}"} if token else {})
    with connection.getresponse() as answer:
        return answer.status


class Speaker:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.input = self.socket.makefile("rb")

    def __del__(self):
        self.input.close()
        self.socket.close()

    def rest(self):
        """Returns all bytes received until the server closes the connection."""
        return self.input.read()


class PageService(Speaker):
    def __init__(self, cluster, token, term=0):
        super().__init__(cluster.pageserver_port)
        if token:
            self.send(4, text("") + text("") + text(token))
        self.ask(1, b"HLM1\3\0" + bytes.fromhex(cluster.tenant_id + cluster.main_id) + struct.pack("<Q?", term, term > 0))

    def send(self, kind, payload):
        self.socket.sendall(struct.pack("<IB", len(payload) + 1, kind) + payload)

    def ask(self, kind, payload):
        self.send(kind, payload)
        answer = self.input.read(int.from_bytes(self.input.read(4), "little"))
        if answer[0] != kind + 1:
            raise Refused(answer)


class WalService(Speaker):
    def __init__(self, cluster, token, command=None, safekeeper=1):
        super().__init__(cluster.safekeeper_port + safekeeper - 1)
        self.send(b"", f"\0\3\0\0user\0test\0options\0-c tenant_id={cluster.tenant_id} -c timeline_id={cluster.main_id}\0\0".encode())
        if self.until(b"R") != bytes(4):
            self.send(b"p", token.encode() + b"\0")
        self.until(b"Z")
        if command:
            self.send(b"Q", command.encode() + b"\0")
            self.until(b"WH")

    def send(self, kind, payload):
        self.socket.sendall(kind + struct.pack("!I", len(payload) + 4) + payload)

    def until(self, kinds):
        while True:
            kind, size = struct.unpack("!cI", self.input.read(5))
            payload = self.input.read(size - 4)
            if kind == b"E":
                raise Refused(payload)
            if kind in kinds:
                return payload


class Push(WalService):
    """A proposer connection that has sent its greeting."""

    def __init__(self, cluster, token, safekeeper=1):
        super().__init__(cluster, token, "START_WAL_PUSH", safekeeper)
        timeline = bytes.fromhex(cluster.tenant_id + cluster.main_id)
        self.generation = self.say(b"g" + struct.pack("<II", 2, 0) + PROPOSER + timeline + struct.pack("<IQ", 15, 0))[5:9]

    def say(self, message):
        self.send(b"d", message)
        answer = self.until(b"d")
        if answer[:1] == b"R":
            raise Refused(answer)
        return answer

    def vote(self, term):
        """Requests a vote for the term. Returns whether the safekeeper granted it."""
        return self.say(b"v" + self.generation + struct.pack("<Q", term) + PROPOSER)[13] == 1

    def elected(self, term):
        self.say(b"e" + self.generation + struct.pack("<Q", term) + PROPOSER + struct.pack("<IQQ", 1, term, 1 << 32))

    def append(self, term):
        self.say(b"a" + self.generation + struct.pack("<Q?QQ", term, True, 1 << 32, 0) + b"forged")

    def tell_membership(self, generation, ports):
        members = b"".join(struct.pack("<Q", n) + text("127.0.0.1") + struct.pack("<HH", port, port) for n, port in enumerate(ports, 1))
        self.say(b"m" + struct.pack("<II", generation, len(ports)) + members + bytes(8))
