"""Tests `helium cluster enable --etcd`, with an etcd cluster that the test runs."""

import base64
import json
import shutil
import subprocess

import pytest

from harness.cluster import wait_until
from harness.control_nodes import ROLES, join_control_nodes, project_name, rename_eventually, send_eventually, start_first_node, using, wait_for_leader

CLIENT_FILES = ["--etcd-ca-file", "ca.crt", "--etcd-cert-file", "client.crt", "--etcd-key-file", "client.key"]


class Etcd:
    """Three members at the test's own address. They require a client certificate."""

    def __init__(self, directory, address):
        self.dir, self.urls = directory, [f"https://{address}:{2379 + 10 * each}" for each in range(3)]
        directory.mkdir()
        for name in ("ca", "other-ca"):
            self.create_certificate(name)
        for name in ("server", "client"):
            self.create_certificate(name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName=IP:{address}")
        peers = [f"http://127.0.0.1:{2380 + 10 * each}" for each in range(3)]
        members = ",".join(f"m{index}={peer}" for index, peer in enumerate(peers))
        # Linux divides the processor among sessions. A member needs its own, like each daemon, to renew leases in time.
        self.members = [
            subprocess.Popen(["etcd", f"--name=m{index}", f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                              f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster={members}",
                              "--client-cert-auth", "--trusted-ca-file=ca.crt", "--cert-file=server.crt", "--key-file=server.key"],
                             cwd=directory, stderr=subprocess.DEVNULL, start_new_session=True)
            for index, (url, peer) in enumerate(zip(self.urls, peers))]

    def create_certificate(self, name, *options):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
                        "-keyout", f"{name}.key", "-out", f"{name}.crt", *options], cwd=self.dir, check=True, capture_output=True)

    def copy_files_to(self, host):
        for name in ("ca.crt", "other-ca.crt", "client.crt", "client.key"):
            shutil.copy(self.dir / name, host.disk)

    def call(self, method, request):
        """Sends a request to the last member. Returns an empty response after an error."""
        result = subprocess.run(["curl", "--silent", "--fail", "--noproxy", "*", "--cacert", "ca.crt", "--cert", "client.crt", "--key", "client.key",
                                 "--data", json.dumps(request), f"{self.urls[-1]}/v3/{method}"], cwd=self.dir, capture_output=True)
        return json.loads(result.stdout or "{}")

    def keys(self):
        found = self.call("kv/range", {"key": "AA==", "range_end": "AA==", "keys_only": True})
        return [base64.b64decode(each["key"]).decode() for each in found.get("kvs", [])]


@pytest.fixture
def etcd(network, temp_dir):
    result = Etcd(temp_dir / "existing-etcd", network.address)
    try:
        wait_until(lambda: result.call("kv/range", {"key": "AA=="}), 90, "etcd", 0.2)
        yield result
    finally:
        for member in result.members:
            member.kill()
            member.wait()


@pytest.mark.long
def test_control_nodes_use_an_existing_etcd(etcd, one_machine):
    cluster = one_machine
    a, b, c = cluster.host, cluster.add_host("b"), cluster.add_host("c")
    etcd.copy_files_to(a)
    urls = ",".join(etcd.urls)

    def refused_enable(*options):
        return cluster.expect_error("cluster", "enable", "--address", "a", "--etcd", *options)

    assert "must use TLS" in refused_enable(urls.replace("https", "http"))
    assert "certificate verify failed" in refused_enable(urls, "--etcd-ca-file", "other-ca.crt", *CLIENT_FILES[2:])
    assert "etcd" in refused_enable(urls, *CLIENT_FILES[:2])
    assert "has no nodes" in cluster.expect_error("node", "list")
    start_first_node(cluster, "--etcd", urls, *CLIENT_FILES, "--etcd-prefix", "/shared/db")

    cluster.give_token(b, "--roles", ROLES)
    assert "could not load the CA" in cluster.error_on(b, "node", "join", "a", "--token-file", "token", "--address", "b")
    assert list(cluster.nodes()) == ["a"]
    for host in (b, c):
        etcd.copy_files_to(host)
    join_control_nodes(cluster)
    assert not [host.name for host in (a, b, c) if host.run("pgrep", "etcd", check=False).stdout]
    keys = etcd.keys()
    assert [key for key in keys if key.endswith("/helium/head")] and all(key.startswith("/shared/db/") for key in keys)

    # All nodes have begun with the first member.
    etcd.members[0].kill()
    rename_eventually(cluster, "without a member")
    leader = wait_for_leader(cluster)
    cluster.hosts[leader].crash()
    with using(cluster, next(name for name in cluster.hosts if name != leader)):
        wait_for_leader(cluster, other_than=leader)
        send_eventually(cluster, "GET", cluster.main.project)
        assert project_name(cluster) == "without a member"
        rename_eventually(cluster, "without the leader")
    assert len(etcd.call("cluster/member/list", {})["members"]) == 3
