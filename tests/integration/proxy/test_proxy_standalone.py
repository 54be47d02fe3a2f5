"""Tests the proxy step by step, between hostile clients and a simulated compute."""

import contextlib
import os
import pathlib
import select
import ssl
import struct
import subprocess
import time

import pytest

from harness.cluster import wait_until
from harness.proxy_support import LOGIN_COMPLETE, SSL_REQUEST, Client, PgConnection, Refused, StandaloneProxy, message, metric, startup

pytestmark = pytest.mark.sanitized_long


@pytest.fixture
def proxy(temp_dir):
    with StandaloneProxy(temp_dir, "--unauthenticated", "20", "--guesses-per-minute", "3", "--login-seconds", "600") as running:
        yield running


def test_the_proxy_agrees_to_suspend_only_when_idle_and_forwards_nothing_until_reopened(proxy):
    client = Client(proxy.port).tls()
    backend = proxy.log_in(client)

    def expect_quiesce_reply(epoch, word):
        proxy.send_line(f"quiesce {epoch}")
        proxy.expect_line(f"{word} {epoch}")

    def send_ready_for_query(status):
        backend.send(message(b"Z", status))
        client.read_until(b"Z")

    for epoch, status, word in [(1, b"T", "busy"), (3, b"I", "agree")]:
        client.query("sent")
        backend.read_until(b"Q")
        expect_quiesce_reply(epoch, "busy")
        send_ready_for_query(status)
        expect_quiesce_reply(epoch + 1, word)

    client.query("in time")
    proxy.expect_line("busy 4")
    proxy.send_line("open 1 de")
    assert backend.read_until(b"Q") == b"in time\0"
    send_ready_for_query(b"I")

    expect_quiesce_reply(5, "agree")
    client.query("too late")
    proxy.expect_line("busy 5")
    proxy.link.socket.shutdown(1)
    assert proxy.link.socket.recv(1) == b""
    backend.send(message(b"E", b"SFATAL\0C57P01\0\0")).socket.shutdown(1)
    with pytest.raises(Refused, match="57P01"):
        client.value()
    assert backend.socket.recv(1) == b""


def test_a_server_that_does_not_prove_the_verifier_gets_no_client(proxy):
    with pytest.raises(Refused, match="violated the authentication protocol"):
        proxy.log_in(Client(proxy.port), password="another tenant's")
    for bad_reply in [LOGIN_COMPLETE, message(b"R", b"\0\0\0\3"), message(b"S", bytes(1000)) * 70]:
        client = Client(proxy.port)
        backend = proxy.authenticate(client).send(bad_reply)
        with pytest.raises(Refused, match="violated the authentication protocol"):
            client.query("secret").ready()
        with pytest.raises(Refused, match="closed"):
            backend.read(1)


def test_an_invalid_login_is_refused_with_a_reason(proxy):
    for data, reason in [
        (struct.pack("!I", 1 << 30), "limit is 10000 bytes"), (b"get ", "limit is"), (bytes(4), "limit is"),
        (startup(2 << 16, user="ann"), "protocol 2.0"), (startup(user="ann"), "does not specify an endpoint"),
        (startup(user="ann", options="endpoint=ep-a/../ep-a"), "invalid endpoint id"), (startup(user="ann\0@ep-a"), "08P01"),
        (startup(user="ann@ep-a", options="endpoint=ep-b"), "two different endpoints"), (startup(user="cloud_admin@ep-a"), "helium psql"),
        (startup(user="ann@ep-b") + message(b"Q", b"SELECT 1\0"), "password message"),
        (startup(user="ann@ep-b") + message(b"p", b"SCRAM-SHA-256"), "malformed"),
        (startup(user="ann@ep-b") + b"p\x7f\0\0\0", "limit is 2048"),
    ]:
        with pytest.raises(Refused, match=reason):
            Client(proxy.port).send(data).ready()
    with pytest.raises(Refused, match="already negotiated"):
        Client(proxy.port).tls().send(SSL_REQUEST).ready()
    with pytest.raises(Refused, match="ALPN"):
        Client(proxy.port).tls(direct=True).send(startup(user="ann@ep-a")).ready()
    with pytest.raises(Refused, match="ALPN"):
        Client(proxy.port).tls("http/1.1").ready()
    with pytest.raises(OSError):
        Client(proxy.port).tls("smtp", direct=True)
    injected = Client(proxy.port).send(SSL_REQUEST + startup(user="ann@ep-a"))
    assert injected.read(1) == b"S"
    with pytest.raises(Refused, match="closed"):  # the bytes count as a bad handshake: at most an alert
        injected.read(8)
    proxy.log_in(Client(proxy.port).tls("postgresql", direct=True))
    assert "\nUid:\t0" not in pathlib.Path(f"/proc/{proxy.process.pid}/status").read_text()


def test_concurrent_password_guesses_are_slowed_down_and_keep_nobody_out(proxy):
    guessers = []
    for _ in range(6):
        guessers.append(Client(proxy.port).send(startup(user="ann@ep-a")))
        proxy.send_role()
        guessers[-1].begin_scram()
    start = time.monotonic()
    for client in guessers:
        client.send_proof("guess")
    for client in guessers:
        with pytest.raises(Refused, match="28P01"):
            client.ready()
    assert time.monotonic() - start >= 1  # three are free, and the others are half a second apart
    proxy.log_in(Client(proxy.port))


def test_silent_and_non_reading_clients_block_no_others(proxy):
    non_reading = Client(proxy.port).tls()
    flood = proxy.log_in(non_reading).socket
    flood.settimeout(0.3)
    sent, data = 0, os.urandom(1 << 20) * 64
    with pytest.raises(TimeoutError):  # the proxy does not read what it cannot forward
        while sent < len(data):
            sent += flood.send(data[sent:sent + 65536])
    early = Client(proxy.port).tls()
    silent = [Client(proxy.port, "127.0.0.2").send(b"\x16\3"[number % 2:]) for number in range(100)]
    wait_until(lambda: metric(proxy.port + 1, "helium_proxy_evictions_total") == len(silent) - 19)
    proxy.log_in(early)
    assert non_reading.socket.makefile("rb").read(sent) == data[:sent]


def test_a_client_without_a_password_keeps_no_endpoint_awake(proxy):
    proxy.log_in(Client(proxy.port))
    proxy.send_line("quiesce 1")
    proxy.expect_line("agree 1")
    unauthenticated = Client(proxy.port).send(startup(user="ann@ep-a"))
    Client(proxy.port).begin_login("ann@ep-b")  # gives the proxy time to process the first client
    proxy.send_line("open 1 de")
    proxy.expect_line("ask 616e6e")
    unauthenticated.socket.close()


def test_unauthenticated_waiters_are_limited_even_after_they_disconnect(proxy):
    for _ in range(200):
        with Client(proxy.port).send(startup(user="ann@ep-a")).socket:
            Client(proxy.port).begin_login("ann@ep-b").socket.close()
    with pytest.raises(Refused, match="53300"):
        Client(proxy.port).begin_login("ann@ep-a")
    assert metric(proxy.port + 1, "helium_proxy_connections") < 30
    other = Client(proxy.port, "127.0.0.2").send(startup(user="ann@ep-a"))
    proxy.link = PgConnection(proxy.agent.accept()[0])
    proxy.send_line("open 1 de")
    while not select.select([other.socket], [], [], 0)[0]:
        if select.select([proxy.link.socket], [], [], 0.01)[0]:
            proxy.send_role()
    other.begin_scram()


def test_key_derivations_for_unauthenticated_clients_are_limited(proxy):
    command = ["openssl", "s_client", "-starttls", "postgres", "-connect", f"127.0.0.1:{proxy.port}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, bufsize=0) as client:
        try:
            with contextlib.suppress(BrokenPipeError):
                for _ in range(200):
                    client.stdin.write(b"k\n")
                    any(b"KEYUPDATE" in line for line in client.stderr)
            client.wait(30)
        finally:
            client.kill()


def test_a_non_reading_client_is_closed_when_its_backend_exits(temp_dir):
    with StandaloneProxy(temp_dir, "--wait-seconds", "3") as proxy:
        non_reading = Client(proxy.port)
        with proxy.log_in(non_reading).socket as flood, pytest.raises(TimeoutError):
            flood.settimeout(0.3)
            flood.sendall(bytes(64 << 20))
        wait_until(lambda: metric(proxy.port + 1, "helium_proxy_connections") == 0, what="the end of the session")


def test_a_silent_client_is_closed_and_a_malicious_role_list_blocks_nothing(temp_dir):
    with StandaloneProxy(temp_dir, "--login-seconds", "2", "--wait-seconds", "1") as proxy:
        silent = Client(proxy.port)
        proxy.agent.close()
        os.mkfifo(temp_dir / "endpoints/a/roles")
        with pytest.raises(Refused, match="57P03"):
            Client(proxy.port).begin_login("ann@ep-a")
        assert silent.socket.recv(1) == b""


def test_a_custom_certificate_and_the_session_limit(temp_dir):
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -sha384 -nodes -subj /CN=x -keyout key -out cert".split(),
                   cwd=temp_dir, check=True, capture_output=True)
    with StandaloneProxy(temp_dir, "--tls-cert", temp_dir / "cert", "--tls-key", temp_dir / "key", "--sessions-per-endpoint", "1") as proxy:
        first, second = Client(proxy.port).tls(), Client(proxy.port)
        assert ssl.DER_cert_to_PEM_cert(first.socket.getpeercert(True)) == (temp_dir / "cert").read_text()
        with proxy.log_in(first).socket, pytest.raises(Refused, match=r"allows at most 1\b"):
            proxy.send_proof(second).ready()
