"""Runs Prometheus with the configuration of the guide, on a machine that is not a node, while the leader is lost."""

import contextlib
import json
import re
import shutil
import subprocess
import tarfile
import urllib.parse
import urllib.request

import pytest
import yaml

from harness.cluster import ROOT, wait_until
from harness.control_nodes import join_control_nodes, send_eventually, start_first_node, wait_for_leader, wait_until_spread

pytestmark = pytest.mark.long


@contextlib.contextmanager
def run_prometheus(cluster):
    """Yields a function that returns the labels of the series that a query finds."""
    host = cluster.network.add_host("monitor")
    with open(cluster.network.dir / "hosts", "a") as names:
        names.writelines(f"{cluster.hosts[name].address} api.db.example.org\n" for name in "abc")
    guide = (ROOT / "docs/operations/monitoring.md").read_text()
    config = yaml.safe_load(re.search(r"```yaml\n(scrape_configs:.*?)```", guide, re.S)[1])
    config["global"] = {"scrape_interval": "5s"}
    (host.disk / "prometheus.yml").write_text(json.dumps(config))
    (host.disk / "helium.key").write_text(cluster.helium("api-key", "create", "prometheus", "--metrics").splitlines()[-1])
    (host.disk / "helium-ca.crt").write_text(cluster.helium("ca"))

    def query(expression):
        with contextlib.suppress(OSError):
            with urllib.request.urlopen(f"http://{host.address}:9090/api/v1/query?query={urllib.parse.quote(expression)}", timeout=30) as response:
                return [each["metric"] for each in json.load(response)["data"]["result"]]
        return []

    process = subprocess.Popen(host.command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"))
    try:
        yield query
    finally:
        print("down:", [each["instance"] for each in query("up == 0")], "up:", [each["instance"] for each in query("up == 1")])
        host.crash()
        process.wait()


def test_metrics_and_charts_survive_the_loss_of_the_leader(one_machine):
    if not shutil.which("prometheus"):
        pytest.skip("prometheus is not installed: run scripts/deps clients")
    cluster = one_machine
    start_first_node(cluster)
    main = cluster.main
    cluster.helium("config", "set", "domain", "db.example.org")
    join_control_nodes(cluster)
    wait_until_spread(cluster)
    worker = cluster.join("d", "compute,proxy")
    cluster.wait_until_healthy()
    cluster.helium("endpoint", "move", main.endpoint_id, "d")
    cluster.api("POST", main.endpoint + "/start")
    first_point = wait_until(lambda: cluster.api("GET", main.endpoint + "/metrics")["time"], 60)[0]
    daemons = {f"{name}/{each}" for name, node in cluster.nodes().items()
               for each in {"node", *(daemon["name"] for daemon in node["report"]["daemons"])} - {"etcd"}}
    assert {"d/proxy", "d/relay", "b/control"} <= daemons

    cluster.helium("admin", "bundle", "--output", "bundle.tar.gz", on=worker)
    with tarfile.open(worker.disk / "bundle.tar.gz") as archive:
        assert {f"logs/endpoints/{main.endpoint_id}/postgres.log", "metrics/proxy.txt"} <= {name.partition("/")[2] for name in archive.getnames()}

    with run_prometheus(cluster) as query:
        def wait_for(expression, instances):
            wait_until(lambda: {each["instance"] for each in query(expression)} == instances, 120, f"{expression} for {instances}", 1)

        wait_for("up == 1", daemons | {main.endpoint_id})
        wait_for('helium_compute_up{instance_node="d"} == 1', {main.endpoint_id})
        assert not {label for each in query('{job="helium"}') for label in each if label.startswith("exported_")}
        wait_until(lambda: any("/charts/" in key for key in cluster.s3_server.keys()), 120, "the upload of the charts", 1)

        old = wait_for_leader(cluster)
        cluster.hosts[old].crash()
        cluster.host = cluster.hosts[next(name for name in "abc" if name != old)]
        new = wait_for_leader(cluster, other_than=old)
        wait_for(f'helium_control_node_up{{node="{old}"}} == 0 and on (instance) helium_control_is_leader == 1', {f"{new}/control"})
        wait_for("up == 0", {each for each in daemons if each.startswith(old + "/")})
        assert send_eventually(cluster, "GET", main.endpoint + "/metrics")["time"][0] == first_point
        send_eventually(cluster, "POST", main.endpoint + "/suspend")
        wait_for('up{component="endpoint"}', set())

        cluster.hosts[new].crash()
        (last,) = set("abc") - {old, new}
        wait_for("helium_control_has_leader == 0", {f"{last}/control"})
        wait_for("up == 1", {each for each in daemons if each[0] in (last, "d")})
