"""What the commands, the API and the metrics say about shards."""

import re

import pytest

from harness.cluster import wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.pageservers import TwoPageservers


class TwoPageserversWithApi(TwoPageservers, ControlPlaneCluster):
    pass


@pytest.mark.long
def test_shards_are_shown_and_a_dead_one_is_an_outage(make_cluster_of):
    cluster = make_cluster_of(TwoPageserversWithApi, init_options=["--initial-shards", "4", "--stripe-blocks", "2"])
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    main = cluster.api.project()
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 5000)")
    cluster.api("POST", main.endpoint + "/suspend")

    def states():
        return [each["state"] for each in cluster.api("GET", main.project + "/shards")["shards"]]

    wait_until(lambda: states() == ["serving"] * 4)
    shards = cluster.status()["shards"]
    assert all(each["physical_bytes"] > 0 for each in shards)
    assert re.search(r"Storage: +[1-9].*Shards: +4\n.*Shard 3: +serving, size [1-9]", cluster.helium("project", "get"), re.S)

    second = 3 - shards[0]["pageserver"]
    numbers = [str(each["number"]) for each in shards if each["pageserver"] == second]
    metrics = cluster.request(second, "GET", "/metrics")
    series = [line.rsplit(" ", 1)[0] for line in metrics.splitlines() if line.startswith("pageserver_")]
    assert len(series) == len(set(series)) and len(numbers) == 2
    assert sorted(re.findall(r'^pageserver_shard_bytes{.*shard="(\d)"', metrics, re.M)) == numbers

    cluster.kill(f"ps{second}")
    assert states() == ["unavailable" if str(number) in numbers else "serving" for number in range(4)]
    finding, = [each for each in cluster.status()["findings"] if each["id"] == "pageserver_down"]
    assert finding["is_critical"] and f"shards {', '.join(numbers)}, for which the project retains" in finding["message"]
    assert len(re.findall(r"^ *\d .* unavailable", cluster.helium("status"), re.M)) == 2
