"""Debian's Patroni on three simulated hosts, which bench/failover compares Helium with.

Each host runs etcd, Patroni and PostgreSQL. All timeouts are Patroni's defaults, and replication is synchronous.
"""

import json
import shutil
import subprocess

from harness.cluster import wait_until
from harness.nodes import virtual_hosts
from servers import PG_BIN, as_user

NAMES = "abc"


class PatroniCluster:
    def __init__(self, network):
        if not shutil.which("patroni") or not shutil.which("etcd"):
            raise SystemExit("The comparison needs Patroni and etcd: run 'scripts/deps check clients'.")
        self.hosts = [network.add_host(name) for name in NAMES]
        for host in self.hosts:
            shutil.chown(host.disk, "postgres", "postgres")
            (host.disk / "patroni.yml").write_text(json.dumps(self.settings(host)))  # JSON is valid YAML.
            self.start(host, self.etcd_command(host))
        for host in self.hosts:
            self.start(host, ["patroni", "patroni.yml"])
        wait_until(lambda: sorted(self.roles().values()) == ["leader", "replica", "sync_standby"], 300, "Patroni's standbys", 1)

    @staticmethod
    def start(host, command):
        with open(host.disk / f"{command[0]}.log", "w") as log:
            subprocess.run(host.command("setsid", "--fork", *as_user(command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=True)

    def etcd_command(self, host):
        client, peer = f"http://{host.address}:2379", f"http://{host.address}:2380"
        return ["etcd", "--name", host.name, "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--initial-cluster", ",".join(f"{each.name}=http://{each.address}:2380" for each in self.hosts)]

    def settings(self, host):
        return {
            "scope": "bench", "name": host.name,
            "restapi": {"listen": f"{host.address}:8008", "connect_address": f"{host.address}:8008"},
            "etcd3": {"hosts": [f"{each.address}:2379" for each in self.hosts]},
            "bootstrap": {"dcs": {"synchronous_mode": True}, "pg_hba": ["host all all all trust", "host replication all all trust"]},
            "postgresql": {
                "listen": f"{host.address}:5432", "connect_address": f"{host.address}:5432", "bin_dir": str(PG_BIN),
                "data_dir": str(virtual_hosts.HOME / "data"), "parameters": {"unix_socket_directories": "/tmp"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator", "password": "unused"}},
            },
        }

    def roles(self):
        """Returns the role of each running member by its host, or nothing if Patroni does not respond yet."""
        output = self.hosts[0].run("curl", "--silent", "--noproxy", "*", f"http://{self.hosts[0].address}:8008/cluster", check=False).stdout
        members = json.loads(output or "{}").get("members", [])
        return {self.hosts[NAMES.index(each["name"])]: each["role"] for each in members if each["state"] in ("running", "streaming")}

    def primary(self):
        return next(host for host, role in self.roles().items() if role == "leader")

    @staticmethod
    def dsn(host):
        return f"host={host.address} user=postgres dbname=postgres target_session_attrs=read-write"
