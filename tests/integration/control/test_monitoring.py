"""Tests scraping, the console's charts and the support bundle on one machine."""

import json
import re
import sqlite3
import tarfile
import urllib.error
import urllib.request

import psycopg
import pytest

from harness.cluster import wait_until
from harness.console import operator_console

pytestmark = pytest.mark.own_cluster


def scrape(api, path):
    """Returns the status and the body."""
    request = urllib.request.Request(f"http://127.0.0.1:{api.cluster.api_port}{path}", headers={"Authorization": f"Bearer {api.key}"})
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def test_a_key_for_metrics_reads_all_targets_and_nothing_else(api, main):
    cluster = api.cluster
    main.sql("SELECT 1")
    key = cluster.key("prometheus", "--metrics")
    targets = json.loads(scrape(key, "/metrics/targets")[1])
    assert {address for each in targets for address in each["targets"]} == {f"127.0.0.1:{cluster.api_port}"}
    labels = {each["labels"]["instance"]: each["labels"] for each in targets}
    assert labels[main.endpoint_id]["project"] == main.project_id
    expected = {"broker": "helium_broker_", "pageserver": "pageserver_", "safekeeper": "safekeeper_", "control": "helium_control_",
                "proxy": "helium_proxy_", "node": "", "endpoint": "\nhelium_compute_up 1\n"}
    assert {each["component"] for each in labels.values()} == set(expected)
    for each in labels.values():
        status, page = scrape(key, each["__metrics_path__"])
        assert status == 200 and expected[each["component"]] in page, each
    assert scrape(key, "/metrics/nodes/local/none")[0] == scrape(key, "/metrics/nodes/none/proxy")[0] == 404

    key.expect_error(403, "GET", "/projects")
    key.expect_error(403, "POST", "/api_keys", {"key_name": "more"})
    assert scrape(cluster.key("tenant", "--project", main.project_id), "/metrics/targets")[0] == 401
    (listed,) = (each for each in json.loads(cluster.helium("api-key", "list", "--json")) if each["metrics"])
    cluster.helium("api-key", "revoke", str(listed["id"]))
    assert {scrape(key, path)[0] for path in ["/metrics/targets", *(each["__metrics_path__"] for each in labels.values())]} == {401}


@pytest.mark.long
def test_charts_count_ended_sessions_and_survive_a_restart(api, main):
    console = operator_console(api.cluster)
    idle = api.project()
    api("POST", idle.endpoint + "/suspend")

    def charts():
        return console("GET", main.endpoint + "/metrics")

    with main.connect() as session:
        wait_until(lambda: charts()["time"], 60)
        session.execute("SELECT count(md5(n::text)) FROM generate_series(1, 2000000) n")
        with open(f"/proc/{session.execute('SELECT pg_backend_pid()').fetchone()[0]}/schedstat") as file:
            used = int(file.read().split()[0]) / 1e9

    def charted_seconds():
        view = charts()
        return sum((cores or 0) * (end - begin) for cores, begin, end in zip(view["series"]["cpu_cores"][1:], view["time"], view["time"][1:]))

    wait_until(lambda: 0.8 * used < charted_seconds() < 2 * used + 1, 60, f"{used} seconds of processor time", 1)
    before = charts()
    assert 5e6 < before["series"]["memory_bytes"][-1] < 1e9 and before["series"]["physical_bytes"][-1] > 0
    path = f"/organizations/{api('GET', main.project)['project']['org_id']}/usage?sort_by=memory&limit=1"
    page = console("GET", path)
    (first,), (second,) = page["projects"], console("GET", f"{path}&cursor={page['pagination']['cursor']}")["projects"]
    assert (first["project_id"], second["project_id"]) == (main.project_id, idle.project_id)
    assert first["memory_bytes"] > 0 and second["stored_bytes"] > 0 and idle.state() == "idle"
    assert main.project_id not in json.dumps(api.cluster.key("other", "--project", idle.project_id)("GET", path))

    api.cluster.helium("control", "stop")
    api.cluster.helium("control", "start")
    assert charts()["series"]["cpu_cores"][:len(before["time"])] == before["series"]["cpu_cores"]
    assert console("GET", main.endpoint + "/metrics?since=14d")["interval_seconds"] == 3600
    console.expect_error(400, "GET", main.endpoint + "/metrics?since=15d")


def read_bundle(cluster, path):
    cluster.helium("admin", "bundle", "--output", str(path))
    assert path.stat().st_mode & 0o077 == 0 and not list(path.parent.glob(path.name + ".*"))
    with tarfile.open(path) as archive:
        return {each.name.split("/", 1)[1]: archive.extractfile(each).read().decode() for each in archive if each.isfile()}


def plant_secrets(api, main):
    """Returns the cluster's real secrets. The invented ones contain the word "planted"."""
    cluster = api.cluster
    for statement in ["ALTER ROLE nobody PASSWORD\n'planted'", "SELECT 'planted'::int", "SELECT 1 'planted\nplanted'", "SELECT 1/0 -- planted",
                      "DO $$ BEGIN RAISE 'planted' USING DETAIL = 'planted', HINT = 'planted'; END $$",
                      "CREATE TEMP TABLE u (x text UNIQUE); INSERT INTO u VALUES ('planted'), ('planted')",
                      "CREATE SUBSCRIPTION s CONNECTION 'password=planted x' PUBLICATION p"]:
        with pytest.raises(psycopg.Error):
            main.sql(statement)
    assert (main.dir / "postgres.log").read_text().count("planted") > 10
    cluster.helium("endpoint", "set", main.endpoint_id, "-c", "app.signing=planted")
    api("POST", main.project + "/branches", {"annotation_value": {"note": "planted"}})
    secrets = [api.key, main.password, cluster.helium("cluster", "key").split()[-1], cluster.helium("auth", "token").split()[-1],
               api("POST", main.path + "/roles", {"role": {"name": "app"}})["role"]["password"],
               api("POST", main.project + "/webhooks", {"webhook": {"url": "https://hooks.example.org/planted"}})["secret"],
               *re.findall(r"(?m)^(?:signer|password|verifier) (.*)", (cluster.repo / "keys/keyring").read_text())]
    # No daemon should log these, but one could have a bug.
    private_key, link = (cluster.repo / "proxy/ca.key").read_text(), re.search(r"http\S+", cluster.helium("console"))[0]
    with open(cluster.repo / "proxy.log", "a") as log:
        for text in [*secrets, private_key, link, main.uri, "AWS_SECRET_ACCESS_KEY=planted", "helium_join_planted"]:
            print(json.dumps({"ts": "", "level": "INFO", "msg": "careless", "value": text}), file=log)
    (main.dir / "compute.log.1").symlink_to(cluster.repo / "private")
    (cluster.repo / "private").write_text("planted\nplanted\n")
    with sqlite3.connect(cluster.repo / "control.db") as state:
        secrets += [digest for digest, in state.execute("SELECT id FROM documents WHERE kind IN ('api_key', 'sign_in_link')")]
    return [*secrets, private_key.splitlines()[1], link[-20:]]


def test_a_bundle_has_no_secrets_and_needs_no_control_plane(api, main, temp_dir):
    cluster = api.cluster
    secrets = plant_secrets(api, main)
    cluster.helium("control", "stop")
    files = read_bundle(cluster, temp_dir / "first.tar.gz")
    (main.dir / "compute.log.1").unlink()
    assert not (cluster.repo / "control.pid").exists() and "metrics/control.txt" in files["missing.txt"]
    assert [(name, secret) for name, text in files.items() for secret in [*secrets, "planted"] if secret in text] == []
    assert "careless" in files["logs/proxy.log"] and "app.signing" in files["state/endpoint.jsonl"]
    assert "database system is ready" in files[f"logs/endpoints/{main.endpoint_id}/postgres.log"]
    assert main.id in files["state/timeline.jsonl"] and main.project_id in files["metrics/pageserver-1.txt"]
    assert json.loads(files["status.json"]) and json.loads(files["doctor.json"])
    assert "already exists" in cluster.run("admin", "bundle", "--output", str(temp_dir / "first.tar.gz"), check=False).stderr
    cluster.helium("control", "start")
