"""A proxy without a cluster, a fake agent that the test controls, and a client that speaks the raw protocol."""

import base64
import contextlib
import functools
import hashlib
import hmac
import json
import re
import socket
import ssl
import struct
import subprocess

from harness.cluster import BIN, free_port_block, http, wait_until

SSL_REQUEST = struct.pack("!II", 8, 80877103)


def message(kind, payload):
    return kind + struct.pack("!I", len(payload) + 4) + payload


def startup(version=3 << 16, **parameters):
    return message(b"", struct.pack("!I", version) + "".join(f"{name}\0{value}\0" for name, value in parameters.items()).encode() + b"\0")


def mac(key, text):
    return hmac.digest(key, text, "sha256")


@functools.cache
def scram_keys(password, salt, iterations=4096):
    """Returns the SCRAM client key, stored key and server key."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)
    return mac(salted, b"Client Key"), hashlib.sha256(mac(salted, b"Client Key")).digest(), mac(salted, b"Server Key")


@functools.cache
def tls_context(*protocols):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if protocols:
        context.set_alpn_protocols(protocols)
    return context


def metric(port, name, label=""):
    """Returns the sum of the metric's series that have `label` among their labels."""
    return sum(float(value) for labels, value in re.findall(rf"^{name}({{.*}})? (\S+)$", http("GET", port, "/metrics"), re.M) if label in labels)


class Refused(Exception):
    """Raised when the peer sends an ErrorResponse, or with "closed" when it closes the connection."""


class PgConnection:
    """One end of a connection."""

    def __init__(self, connection):
        self.socket = connection
        connection.settimeout(180)

    def read(self, size):
        data = b""
        with contextlib.suppress(ConnectionError):
            while len(data) < size and (more := self.socket.recv(size - len(data))):
                data += more
        if len(data) < size:
            raise Refused("closed")
        return data

    def read_packet(self):
        return self.read(struct.unpack("!I", self.read(4))[0] - 4)

    def read_until(self, wanted):
        """Returns the payload of the next message of the kind `wanted`."""
        while True:
            kind, payload = self.read(1), self.read_packet()
            if kind == b"E":
                raise Refused(payload.decode().replace("\0", " "))
            if kind == wanted:
                return payload

    def send(self, data):
        self.socket.sendall(data)
        return self


def frame(payload, first_byte=0x82):
    """Returns a masked WebSocket frame, by default a final binary one."""
    mask = b"mask"
    length = bytes([0x80 | len(payload)]) if len(payload) < 126 else b"\xff" + struct.pack("!Q", len(payload))
    return bytes([first_byte]) + length + mask + bytes(byte ^ mask[at % 4] for at, byte in enumerate(payload))


class WebSocket:
    """Makes a WebSocket look like a socket. `control_frames` collects the Pong and Close frames that it receives."""

    def __init__(self, connection):
        self.raw, self.received, self.control_frames = PgConnection(connection), b"", []

    def sendall(self, data):
        self.raw.send(frame(data))

    def recv(self, size):
        while not self.received:
            first_byte, length = self.raw.read(2)
            payload = self.raw.read(int.from_bytes(self.raw.read({126: 2, 127: 8}[length])) if length >= 126 else length)
            if first_byte == 0x82:
                self.received = payload
            else:
                self.control_frames.append((first_byte, payload))
        data, self.received = self.received[:size], self.received[size:]
        return data


class Client(PgConnection):
    """A protocol client whose steps can be chained. A step does not wait for a response that a later step can read."""

    def __init__(self, port, source="127.0.0.1"):
        super().__init__(socket.create_connection(("127.0.0.1", port), source_address=(source, 0)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def tls(self, *protocols, direct=False):
        assert direct or self.send(SSL_REQUEST).read(1) == b"S"
        self.socket = tls_context(*protocols).wrap_socket(self.socket)
        return self

    def websocket(self, host="localhost", target="/v2"):
        self.send(f"GET {target} HTTP/1.1\r\nHost: {host}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                  "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode())
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += self.read(1)
        assert head.startswith(b"HTTP/1.1 101") and b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in head  # the example of RFC 6455
        self.socket = WebSocket(self.socket)
        return self

    def send_cleartext_login(self, password, **parameters):
        return self.send(startup(**parameters) + message(b"p", password.encode() + b"\0"))

    def begin_login(self, user, database="neondb", **more):
        return self.send(startup(user=user, database=database, **more)).begin_scram()

    def begin_scram(self):
        self.read_until(b"R")
        return self.set_challenge(self.send(message(b"p", b"SCRAM-SHA-256\0\0\0\0\x09n,,n=,r=x")).read_until(b"R")[4:])

    def set_challenge(self, challenge):
        self.challenge = challenge
        self.salt = base64.b64decode(self.challenge.split(b",")[1][2:])
        return self

    def send_proof(self, password):
        client_key, stored_key, _ = scram_keys(password, self.salt, int(self.challenge.rpartition(b"i=")[2]))
        last = b"c=biws," + self.challenge.split(b",")[0]
        proof = bytes(x ^ y for x, y in zip(client_key, mac(stored_key, b"n=,r=x," + self.challenge + b"," + last)))
        return self.send(message(b"p", last + b",p=" + base64.b64encode(proof)))

    def ready(self):
        self.key = self.read_until(b"K")
        self.read_until(b"Z")
        return self

    def query(self, sql):
        return self.send(message(b"Q", sql.encode() + b"\0"))

    def value(self):
        row = self.read_until(b"D")
        self.read_until(b"Z")
        return row[6:].decode()


class StandaloneProxy:
    """A proxy with one route, ep-a, whose agent and PostgreSQL the caller simulates. Role ann has password "secret"."""

    SALT = b"0123456789abcdef"

    def __init__(self, directory, *options):
        self.dir, self.port, self.link = directory, free_port_block(), None
        route = {"folder": "a", "project": "p", "branch": "br-a", "timeline": "de", "roles_from": "ep-a", "allowed_ips": [],
                 "disabled": False, "gated": False}
        for name in ["run/routes", "endpoints/a/sock"]:
            (directory / name).mkdir(parents=True)
        (directory / "run/routes/ep-a.json").write_text(json.dumps(route))
        self.agent, self.postgres = (socket.create_server(str(directory / "endpoints/a/sock" / name), family=socket.AF_UNIX)
                                     for name in ["agent.sock", ".s.PGSQL.1"])
        for each in [self.agent, self.postgres]:
            each.settimeout(180)
        for path in directory.rglob("*"):
            path.chmod(0o777)
        self.process = subprocess.Popen([BIN / "helium_proxy", "--dir", directory, "--threads", "1", "--listen", f"127.0.0.1:{self.port}",
                                         "--listen-http", f"127.0.0.1:{self.port + 1}", *options], stderr=(directory / "log").open("w"))

    def __enter__(self):
        wait_until(lambda: (self.dir / "log").read_text(), what="the proxy's first log line")
        return self

    def __exit__(self, *_):
        self.process.terminate()
        assert self.process.wait(60) == 0, (self.dir / "log").read_text()

    def send_line(self, line):
        self.link.send(line.encode() + b"\n")

    def expect_line(self, line):
        assert self.link.read(len(line) + 1).decode() == line + "\n"

    def listen_as_control(self, name):
        listener = socket.create_server(str(self.dir / "run/routes" / name), family=socket.AF_UNIX)
        (self.dir / "run/routes" / name).chmod(0o777)
        listener.settimeout(180)
        return listener

    def send_role(self):
        """Responds to the proxy's request for the role ann."""
        if not self.link:
            self.link = PgConnection(self.agent.accept()[0])
            self.send_line("open 1 de")
        self.expect_line("ask 616e6e")
        parts = (base64.b64encode(each).decode() for each in [self.SALT, *scram_keys("secret", self.SALT)[1:]])
        self.send_line("role 616e6e 10 99999999999 SCRAM-SHA-256$4096:{}${}:{}".format(*parts))

    def send_proof(self, client):
        client.send(startup(user="ann@ep-a"))
        self.send_role()
        return client.begin_scram().send_proof("secret")

    def authenticate(self, client):
        """Authenticates the client. Returns PostgreSQL's end of the connection, positioned after the startup packet."""
        self.send_proof(client)
        return self.accept_backend()

    def accept_backend(self):
        backend = PgConnection(self.postgres.accept()[0])
        backend.startup = backend.read_packet()
        return backend

    def log_in(self, client, password="secret"):
        """Like authenticate(), but completes the login. `password` is the password that PostgreSQL has."""
        return self.complete_login(client, self.authenticate(client), password)

    def complete_login(self, client, backend, password="secret"):
        first = backend.send(message(b"R", b"\0\0\0\x0aSCRAM-SHA-256\0\0")).read_until(b"p").split(b"n,,", 1)[1]
        challenge = first[3:] + b"y,s=" + base64.b64encode(self.SALT) + b",i=4096"
        last = backend.send(message(b"R", b"\0\0\0\x0b" + challenge)).read_until(b"p").split(b",p=")[0]
        signature = base64.b64encode(mac(scram_keys(password, self.SALT)[2], b",".join([first, challenge, last])))
        backend.send(message(b"R", b"\0\0\0\x0cv=" + signature) + LOGIN_COMPLETE)
        client.ready()
        return backend


LOGIN_COMPLETE = message(b"R", bytes(4)) + message(b"K", bytes(8)) + message(b"Z", b"I")
