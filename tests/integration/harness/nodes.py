"""A cluster of several nodes, each on its own simulated host (scripts/virtual_hosts.py), with an S3 store."""

import http.client
import json
import ssl
import subprocess
import sys

from harness.cluster import INITDB_IMAGES, PG_VERSION, ROOT, Cluster, HeliumError, wait_until
from harness.control_plane import Api

sys.path.append(str(ROOT / "scripts"))
import virtual_hosts  # noqa: E402


class NodeCluster(Cluster):
    """It begins as one machine on host "a". `host` is where commands run, and where the API and the proxy are used."""

    api_port = 7480
    has_quorum = True
    hang_timeout = ""  # This selects the default.

    def __init__(self, network, s3_server, init_options=()):
        self.network, self.s3_server, self.hosts = network, s3_server, network.hosts
        self.dir = self.repo = network.dir  # the logs of all hosts are below it
        self.expected_log, self.init_options = [], list(init_options)
        # Joins, drains and migrations move projects. The old pageserver logs this if it uploads before it is told to drop the project.
        self.expect_log("tenant no longer belongs to this pageserver, stopping")
        self.host = self.add_host("a")
        everywhere = "::" if network.ipv6 else "0.0.0.0"
        self.helium("init", "--no-pgpass", "--object-store", f"s3://{s3_server.bucket}/cluster", "--s3-endpoint", s3_server.endpoint,
                    "--api-host", everywhere, "--proxy-host", everywhere, *self.quorum_options(), *self.shard_options(), *init_options)
        self.copy_initdb_images(self.host, 1)
        self.helium("start")
        self.api = Api(self, self.helium("api-key", "create", "tests").splitlines()[-1])

    @property
    def proxy_address(self):
        return self.host.address

    def add_host(self, name):
        host = self.network.add_host(name)
        host.environment |= {"AWS_ACCESS_KEY_ID": self.s3_server.key_id, "AWS_SECRET_ACCESS_KEY": self.s3_server.secret}
        host.environment["HELIUM_HANG_TIMEOUT_SECONDS"] = self.hang_timeout
        return host

    def copy_initdb_images(self, host, pageserver):
        cache = host.disk / ".helium" / f"pageserver_{pageserver}" / "initdb_cache"
        cache.mkdir(mode=0o700, parents=True, exist_ok=True)
        for image in INITDB_IMAGES.glob(f"initdb_PostgreSQL_{PG_VERSION}.*"):
            subprocess.run(["cp", "--archive", "--no-clobber", image, cache], check=True)

    def run(self, *arguments, check=True, timeout=180, on=None):
        result = (on or self.host).run(virtual_hosts.PROGRAMS / "helium", *arguments, check=False, timeout=timeout)
        if check and result.returncode != 0:
            raise HeliumError(list(map(str, arguments)), result)
        return result

    def enable(self):
        self.helium("cluster", "enable", "--address", "a")

    def give_token(self, host, *options):
        """Saves a new join token in the file "token" on the host."""
        (host.disk / "token").write_text(self.helium("node", "token", *options))

    def join(self, name, roles="safekeeper,pageserver", zone=None):
        """Adds a host, and makes it a node."""
        host = self.hosts.get(name) or self.add_host(name)
        self.give_token(host, "--roles", roles)
        self.helium("node", "join", self.host.name, "--token-file", "token", "--address", name, "--zone", zone or name, on=host)
        return host

    def reboot(self, host):
        """Starts a crashed host and its node."""
        host.boot()
        self.helium("start", on=host)

    def nodes(self):
        return {each["name"]: each for each in json.loads(self.helium("node", "list", "--json"))}

    def wait_until_healthy(self):
        def is_healthy(node):
            return node["health"] == "up" and node["report"] and all(each["is_healthy"] for each in node["report"]["daemons"])

        wait_until(lambda: all(map(is_healthy, self.nodes().values())), 90, "healthy nodes", 0.3)

    def error_on(self, host, *arguments):
        """Runs a command that must fail on the host. Returns its error and hint."""
        result = self.run(*arguments, on=host, check=False)
        assert result.returncode == 1 and "error: " in result.stderr, result
        return result.stderr[result.stderr.index("error: "):]

    def connect_to_api(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return http.client.HTTPSConnection(self.host.address, self.api_port, timeout=180, context=context)

    def destroy(self):
        for host in self.hosts.values():
            if host.pid:
                host.crash()
