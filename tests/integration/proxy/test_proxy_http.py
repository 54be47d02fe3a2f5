"""Tests HTTP, WebSockets, tickets and the PROXY protocol, with a simulated control plane and a simulated compute."""

import contextlib
import http.client
import json
import socket
import struct
import subprocess

import pytest

from harness.cluster import wait_until
from harness.proxy_support import Client, Refused, StandaloneProxy, frame, message, tls_context

pytestmark = pytest.mark.sanitized_long


@pytest.fixture
def proxy(temp_dir):
    with StandaloneProxy(temp_dir, "--login-seconds", "600", "--load-balancer", "127.0.9.0/24") as running:
        yield running


def serve_one(listener, status, body, headers=""):
    """Acts as the control plane for one request. Returns the request's first line, headers and body."""
    with listener.accept()[0] as connection, connection.makefile("rb") as stream:
        line, received = stream.readline().decode().strip(), http.client.parse_headers(stream)
        content = stream.read(int(received["Content-Length"]))
        connection.sendall(f"HTTP/1.1 {status} X\r\nConnection: close\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        return line, received, content


def response_to(client):
    response = http.client.HTTPResponse(client.socket)
    response.begin()
    return response.status, response.read().decode()


def test_the_console_is_forwarded_with_the_real_address_and_scheme(proxy):
    control = proxy.listen_as_control("console.sock")
    forged = {"X-Forwarded-For": "1.2.3.4", "x-forwarded-proto": "https", "Forwarded": "for=1.2.3.4", "Cookie": "a=b"}
    for scheme, host, options in [("http", "localhost:1", {}), ("https", "console.helium.localhost", {"context": tls_context("h2", "http/1.1")})]:
        browser = (http.client.HTTPSConnection if options else http.client.HTTPConnection)(
            "127.0.0.1", proxy.port, source_address=("127.0.0.5", 0), **options)
        ports = set()
        for body in [b"x" * 100_000, iter([b"x" * 50_000] * 2)]:  # the second one is chunked
            browser.request("POST", "/api/v2/x?y=1", body, forged | {"Host": host})
            ports.add(browser.sock.getsockname())
            line, headers, content = serve_one(control, 201, "y" * 100_000, "Set-Cookie: a=1\r\nSet-Cookie: b=2\r\n")
            assert (line, content, headers["Host"], headers["Cookie"]) == ("POST /api/v2/x?y=1 HTTP/1.1", b"x" * 100_000, host, "a=b")
            assert headers.get_all("X-Forwarded-For") == ["127.0.0.5"] and headers.get_all("X-Forwarded-Proto") == [scheme]
            assert "Forwarded" not in headers and "Transfer-Encoding" not in headers
            response = browser.getresponse()
            assert (response.status, response.read(), response.headers.get_all("Set-Cookie")) == (201, b"y" * 100_000, ["a=1", "b=2"])
        assert len(ports) == 1


def test_a_bad_request_gets_a_reason(proxy):
    post = b"POST / HTTP/1.1\r\nHost: localhost\r\n"
    for request, status, reason in [
        (b"GET / HTTP/1.1\r\nHost: evil.example\r\n\r\n", 404, "console.helium.localhost"),
        (b"GET /v2 HTTP/1.1\r\nHost: localhost\r\n\r\n", 426, "WebSocket"),
        (b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", 502, "control plane"),
        (b"GET /\0 HTTP/1.1\r\n\r\n", 400, "malformed"),
        (b"GET / HTTP/1.1\r\nX: " + b"x" * 100_000, 431, "headers"),
        (post + b"Content-Length: 20000000\r\n\r\n" + bytes(1 << 20), 413, "10485760"),
        (post + b"Transfer-Encoding: chunked\r\n\r\nfffffff\r\n", 413, "10485760"),
        (post + b"Transfer-Encoding: chunked\r\n\r\n0\r\nX: " + b"x" * 100_000 + b"\r\n\r\n", 431, "headers"),
        (post + b"Transfer-Encoding: gzip\r\n\r\n", 400, "Transfer-Encoding"),
        (post + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nxx", 400, "malformed"),
    ]:
        actual_status, body = response_to(Client(proxy.port).send(request))
        assert actual_status == status and reason in json.loads(body)["message"], request[:100]


def test_slow_and_large_requests_are_refused_and_block_no_others(temp_dir):
    with StandaloneProxy(temp_dir, "--login-seconds", "2", "--wait-seconds", "2", "--http-megabytes", "1") as proxy:
        post = b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n"
        slow = [Client(proxy.port).send(b"GET / HT"), Client(proxy.port).tls(direct=True).send(post + b"x")]
        assert response_to(Client(proxy.port).send(post + bytes(1_000_000)))[0] == 429
        assert response_to(Client(proxy.port).send(b"GET / HTTP/1.1\r\n\r\n"))[0] == 404
        assert [response_to(client)[0] for client in slow] == [408, 408]


def test_a_websocket_carries_a_session_whatever_its_frames_are(proxy):
    for host, target in [("ep-a.helium.localhost", "/v2"), ("localhost", "/v2?address=ep-a.helium.localhost:5432")]:
        client = Client(proxy.port).tls(direct=True).websocket(host, target).send_cleartext_login("secret", user="ann")
        proxy.send_role()
        backend = proxy.complete_login(client, proxy.accept_backend())
        query = message(b"Q", b"x" * 100_000)
        client.socket.raw.send(frame(query[:3], 0x02) + frame(b"hello", 0x89) + frame(b"", 0x00) + frame(query[3:], 0x80))
        assert backend.read_until(b"Q") == query[5:]
        backend.send(message(b"D", b"y" * 100_000))
        assert client.read_until(b"D") == b"y" * 100_000

        client.socket.raw.send(frame(b"text", 0x81))
        assert backend.socket.recv(1) == b""
        backend.socket.close()
        with pytest.raises(Refused, match="closed"):
            client.read(1)
        assert client.socket.control_frames == [(0x8a, b"hello"), (0x88, struct.pack("!H", 1003))]


def test_a_ticket_decides_the_role_and_the_database_and_its_session_can_be_canceled(proxy):
    control = proxy.listen_as_control("wake.sock")
    grant = {"id": "ep-a", "lsn": "", "timestamp": "", "role": "ann", "database": "shop", "password": "secret"}

    def send_ticket(ticket="T0"):
        return Client(proxy.port).websocket().send_cleartext_login(f"ticket={ticket}", user="bob", database="other",
                                                                   replication="true", application_name="console")

    client = send_ticket()
    line, _, content = serve_one(control, 200, json.dumps(grant))
    assert (line, json.loads(content)) == ("POST /redeem HTTP/1.1", {"ticket": "T0", "address": "127.0.0.1"})
    proxy.send_role()
    backend = proxy.complete_login(client, proxy.accept_backend())
    words = backend.startup[4:-2].decode().split("\0")
    assert sorted(zip(words[::2], words[1::2])) == [("application_name", "console"), ("database", "shop"),
                                                    ("idle_in_transaction_session_timeout", "5min"), ("user", "ann")]
    Client(proxy.port).websocket().send(struct.pack("!II", 16, 80877102) + client.key)
    assert proxy.accept_backend().startup == struct.pack("!I", 80877102) + bytes(8)
    proxy.send_line("quiesce 1")
    proxy.expect_line("agree 1")
    proxy.send_line("open 1 de")

    for status, body, reason in [(404, {"message": "expired"}, "28000.*expired"), (200, grant | {"role": "cloud_admin"}, "reserved"),
                                 (200, grant | {"password": "old"}, "28P01")]:
        refused = send_ticket()
        serve_one(control, status, json.dumps(body))
        if reason == "28P01":
            proxy.send_role()
        with pytest.raises(Refused, match=reason):
            refused.ready()
    with pytest.raises(Refused, match="malformed ticket"):
        send_ticket('x","address":"1.2.3.4').ready()


def test_only_a_load_balancer_can_name_the_address_of_a_client(proxy):
    control = proxy.listen_as_control("console.sock")
    request, signature = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", b"\r\n\r\n\0\r\nQUIT\n"
    text = b"PROXY TCP4 192.0.2.7 192.0.2.1 1234 443\r\n"
    binary = signature + b"\x21\x21\0\x28" + socket.inet_pton(socket.AF_INET6, "2001:db8::7") + bytes(24)
    for header, address in [(text, "192.0.2.7"), (binary, "2001:db8::7"), (signature + b"\x20\0\0\0", "127.0.9.1")]:
        client = Client(proxy.port, "127.0.9.1").send(header).tls(direct=True).send(request)
        assert serve_one(control, 200, "")[1]["X-Forwarded-For"] == address and response_to(client)[0] == 200
    proxy.log_in(Client(proxy.port, "127.0.9.1").send(text).tls())

    assert response_to(Client(proxy.port, "127.0.9.1").send(text + request))[0] == 403
    browser = Client(proxy.port, "127.0.9.1").send(text + b"GET /sign-in HTTP/1.1\r\nHost: localhost:1\r\nAccept: text/html\r\n\r\n")
    redirect = http.client.HTTPResponse(browser.socket)
    redirect.begin()
    assert (redirect.status, redirect.getheader("Location")) == (307, "https://localhost:1/sign-in")
    with pytest.raises(Refused, match="TLS is required"):
        Client(proxy.port, "127.0.9.1").send(text).begin_login("ann@ep-a")
    with pytest.raises(Refused, match="PROXY header"):
        Client(proxy.port, "127.0.9.1").begin_login("ann@ep-a")
    assert response_to(Client(proxy.port).send(text + request))[0] == 400


def test_the_https_port_is_handed_over(temp_dir):
    with StandaloneProxy(temp_dir) as proxy, contextlib.ExitStack() as cleanup:
        predecessor, port = proxy.process, proxy.port + 2
        for _ in range(2):  # the first successor opens the port, and the second one could not
            successor = subprocess.Popen([*proxy.process.args, "--take-over", "--https-port", str(port)], stderr=subprocess.DEVNULL)
            cleanup.callback(successor.wait)
            cleanup.callback(successor.terminate)
            wait_until(lambda: predecessor.poll() == 0 or successor.poll(), 120, "the end of the replaced proxy")
            assert response_to(Client(port).tls(direct=True).send(b"GET / HTTP/1.1\r\n\r\n"))[0] == 404
            predecessor = successor
