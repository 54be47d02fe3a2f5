"""Checks that the simulated hosts share nothing but their network, and that each fault has its effect."""

import socket
import subprocess

import pytest

from harness.cluster import wait_until

ECHO_SERVER = """
import socket, sys
server = socket.create_server((sys.argv[1], 7000), family=socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET)
print("listening", flush=True)
client = server.accept()[0]
while data := client.recv(10):
    client.send(data)
"""


@pytest.mark.parametrize("network", ["ipv4", "ipv6"], indirect=True)
def test_hosts_are_separate_and_fail_as_machines_do(network):
    a, b = network.add_host("a"), network.add_host("b")
    a.run("touch", "kept", "/tmp/file", "/dev/shm/file", "/run/file")
    assert b.run("find", ".", "/tmp", "/dev/shm", "/run", "-type", "f").stdout == ""
    assert b.run("getent", "ahosts", "a").stdout.split()[0] == a.address
    assert b.run("helium", "--version").stdout.startswith("helium")

    def arrives(source, target):
        family = socket.AF_INET6 if network.ipv6 else socket.AF_INET
        with target.as_client():
            receiver = socket.socket(family, socket.SOCK_DGRAM)
        with receiver, source.as_client(), socket.socket(family, socket.SOCK_DGRAM) as sender:
            receiver.bind((target.address, 7001))
            receiver.settimeout(0.2)
            sender.sendto(b"x", (target.address, 7001))
            try:
                return receiver.recv(1)
            except TimeoutError:
                return None

    wait_until(lambda: arrives(a, b))
    network.block([a], [b])
    wait_until(lambda: arrives(b, a))
    assert not arrives(a, b)
    network.heal()
    wait_until(lambda: arrives(a, b))

    with subprocess.Popen(a.command("/usr/bin/python3", "-c", ECHO_SERVER, a.address), stdout=subprocess.PIPE) as server:
        server.stdout.readline()
        assert "python" not in b.run("ps", "-e").stdout
        with socket.create_connection((a.address, 7000), 60) as client:
            a.pause()
            client.send(b"1")
            client.settimeout(0.2)
            pytest.raises(TimeoutError, client.recv, 1)
            a.resume()
            client.settimeout(60)
            assert client.recv(1) == b"1"
            a.crash()
            client.settimeout(0.2)
            pytest.raises(TimeoutError, client.recv, 1)  # a machine without power does not close its connections
    a.boot()
    assert a.run("find", ".", "/dev/shm", "-type", "f").stdout == "./kept\n"
    wait_until(lambda: arrives(b, a))
