"""Tests a control plane on three nodes: etcd, the leader's election, and forwarding (docs/formats/etcd.md)."""

import contextlib
import fcntl
import json
import re
import signal
import socket
import sqlite3
import ssl
import struct
import subprocess
import threading

import pytest

from harness.cluster import wait_until
from harness.control_nodes import ROLES, project_name, rename, rename_eventually, start_first_node, using, wait_for_leader, wait_until_spread
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.sources import Followed, servers  # noqa: F401

ETCD_PORT = 7493
ETH_P_ALL = 3


@pytest.fixture
def cluster(one_machine):
    """Three control nodes. The project `cluster.main` is older than etcd."""
    cluster = one_machine
    # These tests stop helium_control and etcd, and need them to stay stopped.
    cluster.hang_timeout = cluster.host.environment["HELIUM_HANG_TIMEOUT_SECONDS"] = "0"
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.main = cluster.api.project()
    cluster.main.sql("CREATE TABLE t AS SELECT 1 AS x")
    cluster.enable()
    cluster.helium("cluster", "placement", "--return-delay", "0s")
    assert not (cluster.host.disk / ".helium/etcd").exists()
    cluster.join("b", ROLES)
    with using(cluster, "b"):  # The token and the join go through a follower.
        cluster.join("c", ROLES)
    cluster.wait_until_healthy()
    return cluster


def stored_text(host):
    with contextlib.closing(sqlite3.connect(f"file:{host.disk}/.helium/control.db?mode=ro", uri=True)) as state:
        return "\n".join(body for body, in state.execute("SELECT body FROM documents"))


def broker_status(host):
    return json.loads(host.run("curl", "--silent", "--header", "Host: localhost", f"http://{host.address}:7471/v1/status").stdout)


def signal_control(host, number):
    host.run("bash", "-c", f"kill -{int(number)} $(cat .helium/control.pid)")


def stop_control_between_commits(host):
    """Stops helium_control and returns true, unless it holds the cluster lock or is writing to control.db."""
    signal_control(host, signal.SIGSTOP)
    wait_until(lambda: set(host.run("sh", "-c", "ps -Lo state= $(cat .helium/control.pid)").stdout.split()) == {"T"}, 60, "all threads to stop")
    with contextlib.closing(sqlite3.connect(host.disk / ".helium/control.db", timeout=0)) as state:
        with contextlib.suppress(sqlite3.OperationalError, BlockingIOError), open(host.disk / ".helium/lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            state.execute("BEGIN IMMEDIATE")
            return True
    signal_control(host, signal.SIGCONT)
    return False


@contextlib.contextmanager
def captured_between_hosts(cluster, host):
    """Yields a list that gets the ports and the payload of each TCP packet between this host and another one."""
    addresses, packets, stop = {socket.inet_aton(each.address) for each in cluster.hosts.values()}, [], threading.Event()
    with host.as_client():
        # With a protocol, it would also get the packets of the loopback interface until it is bound (packet(7)).
        capture = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)
    capture.bind(("eth0", ETH_P_ALL))
    capture.settimeout(0.1)

    def read():
        while not stop.is_set():
            with contextlib.suppress(TimeoutError):
                packet = capture.recv(1 << 17)
                if packet[0] == 0x45 and packet[9] == socket.IPPROTO_TCP and {packet[12:16], packet[16:20]} <= addresses:
                    packets.append((struct.unpack("!HH", packet[20:24]), packet[20 + 4 * (packet[32] >> 4):]))

    thread = threading.Thread(target=read)
    thread.start()
    try:
        yield packets
    finally:
        stop.set()
        thread.join()
        capture.close()


def test_followers_forward_and_take_over_from_the_first_node(cluster):
    a, b, c = cluster.hosts.values()
    assert cluster.main.sql("SELECT x FROM t") == 1
    with using(cluster, "b"), captured_between_hosts(cluster, b) as packets:
        rename_eventually(cluster, "visible-if-not-encrypted")
        assert "visible-if-not-encrypted" in cluster.helium("project", "list")
        cluster.helium("api-key", "create", "made-on-b")
        assert "made-on-b" in stored_text(b)
        assert "no API key" in cluster.expect_error("api-key", "revoke", "999")
    assert sum(len(payload) for ports, payload in packets if ETCD_PORT in ports) > 1000
    assert not [ports for ports, payload in packets if re.search(b"visible-if|made-on-b|helium/log|HTTP/1", payload)]

    wait_until_spread(cluster)
    cluster.main.sql("INSERT INTO t VALUES (2)")
    # The first node's three safekeepers are older than the broker of c. Only one of them is left.
    wait_until(lambda: broker_status(c)["subscribers"] == 6, 60, "all safekeepers and pageservers to use the last broker", 0.3)
    wait_until(lambda: broker_status(c)["entries"] >= 3, 60, "the safekeepers to publish at the last broker", 0.3)
    # The rest of the test loses the first node, whether or not it is still the leader.
    a.crash()
    with using(cluster, "c"):
        rename_eventually(cluster, "without a")
        assert wait_for_leader(cluster, other_than="a")
        # The new leader runs the controller and the operations. A branch needs the pageserver that was on a.
        child = cluster.main.child(endpoint=False, name="made without a")
        wait_until(lambda: cluster.nodes()["a"]["health"] == "down", 60, "the detection of the crash", 0.3)
        leader = cluster.hosts[wait_for_leader(cluster)]
        wait_until(lambda: "state    uploaded\n" in cluster.helium("status", on=leader), 60, "an upload of the state", 0.5)

    cluster.reboot(a)
    wait_until(lambda: child.id in stored_text(a), 60, "the first node's replica to catch up")
    assert project_name(cluster) == "without a"
    cluster.wait_until_healthy()
    assert cluster.main.sql("SELECT sum(x) FROM t") == 3


def test_an_old_leader_cannot_write_and_a_minority_refuses_changes(cluster):
    # A stopped helium_control still lends its epoch to `helium config set` on its machine, so only etcd can refuse that.
    old = cluster.hosts[wait_for_leader(cluster)]
    others = [each for each in cluster.hosts.values() if each is not old]
    wait_until(lambda: stop_control_between_commits(old), 60, "a pause between two commits")
    with using(cluster, others[0].name):
        wait_for_leader(cluster, other_than=old.name)
        rename_eventually(cluster, "second leader")
    assert "is not the leader" in cluster.error_on(old, "config", "set", "domain", "from-the-old-leader.test")
    signal_control(old, signal.SIGCONT)
    with using(cluster, old.name):
        wait_until(lambda: cluster.run("api-key", "create", "after-the-pause", check=False).returncode == 0, 90, "a command")
        cluster.wait_until_healthy()
        assert project_name(cluster) == "second leader"
    assert all("from-the-old-leader" not in stored_text(each) for each in cluster.hosts.values())

    # Without most of etcd's members, queries continue and changes fail.
    a, b, c = cluster.hosts.values()
    with cluster.main.connect() as session:
        for host in (b, c):
            host.run("bash", "-c", "kill -STOP $(cat .helium/etcd/etcd.pid)")
        wait_until(lambda: "has no leader" in cluster.helium("status"), 60, "the loss of the leader", 0.5)
        status, body = rename(cluster, "refused")
        assert status == 503 and "needs most of the control nodes" in body["message"]
        assert "has no leader" in cluster.expect_error("api-key", "create", "refused")
        session.execute("INSERT INTO t VALUES (2)")
        assert cluster.main.sql("SELECT sum(x) FROM t") == 3
    for host in (b, c):
        host.run("bash", "-c", "kill -CONT $(cat .helium/etcd/etcd.pid)")
    wait_for_leader(cluster)
    assert project_name(cluster) == "second leader"
    rename_eventually(cluster, "with a majority")


@pytest.mark.long
@pytest.mark.parametrize("fault", ["pause", "partition"])
def test_a_leader_that_is_cut_off_is_replaced_and_returns_as_a_follower(cluster, fault):
    old = cluster.hosts[wait_for_leader(cluster)]
    old.pause() if fault == "pause" else cluster.network.partition(old)
    with using(cluster, next(name for name in cluster.hosts if name != old.name)):
        rename_eventually(cluster, "new leader")
    if fault == "partition":
        with using(cluster, old.name):
            wait_until(lambda: old.run("pgrep", "helium_control", check=False).returncode == 0, 60, "the restart")
            assert rename(cluster, "old leader")[0] == 503
    old.resume() if fault == "pause" else cluster.network.heal()
    wait_until(lambda: "new leader" in stored_text(old), 90, "the old leader's replica to catch up")
    cluster.wait_until_healthy()
    assert project_name(cluster) == "new leader"


@pytest.mark.long
@pytest.mark.cold
def test_keys_change_and_all_nodes_restart(cluster):
    with using(cluster, "c"):
        cluster.helium("auth", "rotate")
        cluster.helium("node", "renew-key")
        cluster.helium("node", "renew-key", "a")
    for host in cluster.hosts.values():
        cluster.helium("stop", on=host)
        assert not host.run("pgrep", "etcd|helium_", check=False).stdout
    for host in reversed(cluster.hosts.values()):
        cluster.helium("start", on=host)
    cluster.wait_until_healthy()
    rename_eventually(cluster, "restarted")
    assert cluster.main.sql("SELECT x FROM t") == 1


@pytest.mark.long
def test_control_nodes_are_replaced(cluster):
    a, b, c = cluster.hosts.values()
    wait_until_spread(cluster)
    leader = wait_for_leader(cluster)
    assert "while it is the leader" in cluster.expect_error("node", "remove", leader)
    cluster.join("d", ROLES)
    cluster.helium("node", "drain", "a")
    with using(cluster, "b"):
        assert wait_for_leader(cluster) != "a"
        cluster.helium("node", "remove", "a")
        wait_until(lambda: not a.run("pgrep", "etcd|helium_control|storage_broker", check=False).stdout, 60, "a to stop")
        cluster.helium("stop", "-m", "immediate", on=a)
        # Three members are left, so the cluster survives another loss.
        c.crash()
        rename_eventually(cluster, "without a and c")
        wait_until(lambda: cluster.nodes()["c"]["health"] == "down", 60, "the detection of the crash", 0.3)
        follower = "b" if wait_for_leader(cluster, other_than="c") == "d" else "d"
        assert "only 1 of the 2 control nodes" in cluster.expect_error("node", "remove", follower, "--force")
        cluster.helium("node", "remove", "c", "--force")
        cluster.join("e", ROLES)
        cluster.wait_until_healthy()
        assert sorted(cluster.nodes()) == ["b", "d", "e"]


def etcd_accepts(host, certificate, key):
    """Returns whether the host's etcd member responds to a peer with this certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(certificate, key)
    with contextlib.suppress(OSError), context.wrap_socket(socket.create_connection((host.address, ETCD_PORT), 20)) as peer:
        peer.sendall(b"GET /members HTTP/1.1\r\nHost: etcd\r\n\r\n")
        return peer.recv(100).startswith(b"HTTP/1.1 200")
    return False


@pytest.mark.long
def test_a_removed_control_node_cannot_use_etcd(cluster):
    wait_until_spread(cluster)
    removed = cluster.hosts["b" if wait_for_leader(cluster) == "c" else "c"]
    others = [each for each in cluster.hosts.values() if each is not removed]
    files = removed.disk / ".helium/etcd"
    with contextlib.closing(sqlite3.connect(removed.disk / ".helium/control.db")) as state:
        (files / "ca.key").write_text(state.execute("SELECT body FROM documents WHERE kind = 'etcd' AND id = 'ca.key'").fetchone()[0])
    subprocess.run("openssl req -x509 -config /dev/null -key member.key -subj /CN=forged -CA ca.crt -CAkey ca.key -out forged.crt".split(),
                   cwd=files, check=True)

    def accept(certificate, directory=files):
        return [etcd_accepts(each, directory / certificate, directory / "member.key") for each in others]

    def refuse(certificate):  # A member that is not running does not count.
        return all(accept("member.crt", cluster.host.disk / ".helium/etcd")) and not any(accept(certificate))

    assert all(accept("member.crt")) and all(accept("forged.crt"))
    removed.crash()
    wait_until(lambda: cluster.nodes()[removed.name]["health"] == "down", 60, "the detection of the crash", 0.3)
    rename_eventually(cluster, "two nodes")
    cluster.helium("node", "remove", removed.name, "--force")
    wait_until(lambda: refuse("member.crt"), 60, "the revocation", 0.3)

    assert "etcd" in cluster.helium("auth", "rotate")
    wait_until(lambda: refuse("forged.crt"), 60, "the new CA", 0.3)
    rename_eventually(cluster, "new CA")
    cluster.join("d", ROLES)
    cluster.wait_until_healthy()
    others.append(cluster.hosts["d"])
    assert refuse("member.crt") and refuse("forged.crt") and cluster.main.sql("TABLE t") == 1


@pytest.mark.long
def test_a_source_is_followed_and_read_after_the_loss_of_the_leader(one_machine, network, servers):  # noqa: F811
    cluster = one_machine
    start_first_node(cluster)
    for name in "bc":
        cluster.join(name, ROLES + ",compute,proxy")
    cluster.wait_until_healthy()
    source = servers.primary(listen_addresses="0.0.0.0")
    source.sql("CREATE TABLE t AS SELECT 1 AS n")
    main = Followed.add(cluster.api, source.url().replace("127.0.0.1", network.address))
    read = ("branch", "psql", "--project", main.project_id, "-Atc", "SELECT sum(n) FROM t")
    assert cluster.helium(*read).strip() == "1"
    wait_until_spread(cluster)
    cluster.host.crash()
    source.sql("INSERT INTO t VALUES (2)")
    for name in "bc":
        with using(cluster, name):
            def is_current():
                result = cluster.run(*read, check=False)
                print(result.stderr)
                return result.stdout.strip() == "3"
            wait_until(is_current, 120, "the new row", 1)
