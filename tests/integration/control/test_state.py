"""Goal: control.db is the whole state, and the other files are derived from it (docs/formats/control_db.md)."""

import contextlib
import json
import os
import pathlib
import shutil
import subprocess

import psycopg
import pytest

from harness.cluster import wait_until

pytestmark = pytest.mark.own_cluster

DERIVED_FILES = ["config.json", "keys/keyring", "keys/passwords.key", "keys/last_start", "proxy/ca.crt", "proxy/ca.key"]


def stored_settings(cluster, name):
    return "".join(body for body, in cluster.state_sql("SELECT body FROM documents WHERE kind = 'system_settings' AND id = ?", name))


def remove_derived_files(cluster):
    """Removes every file that control.db can replace. Returns the contents that must come back."""
    contents = {name: (cluster.repo / name).read_bytes() for name in DERIVED_FILES}
    (cluster.repo / "config.json").unlink()
    for name in "keys", "proxy", "endpoints", "run":
        shutil.rmtree(cluster.repo / name)
    return contents


def assert_derived_files_return(cluster):
    cluster.stop("immediate")
    contents = remove_derived_files(cluster)
    cluster.start()
    assert {name: (cluster.repo / name).read_bytes() for name in DERIVED_FILES} == contents


def test_alter_system_reaches_the_state_and_control_db_replaces_the_other_files(api):
    cluster, main = api.cluster, api.project()
    name = main.endpoint_id
    main.sql("CREATE TABLE t AS SELECT 7")

    def set_work_mem(value):
        cluster.helium("psql", name, "-c", f"ALTER SYSTEM SET work_mem = '{value}'")

    set_work_mem("11MB")
    wait_until(lambda: "11MB" in stored_settings(cluster, name), 60, "the import while the compute runs")
    cluster.helium("control", "stop")
    set_work_mem("12MB")
    cluster.helium("control", "start")
    wait_until(lambda: "12MB" in stored_settings(cluster, name), 60, "the import of what the control plane missed")

    cluster.configure(branches_max=1234)  # an edit of config.json
    assert_derived_files_return(cluster)
    assert json.loads((cluster.repo / "config.json").read_text())["control"]["branches_max"] == 1234
    assert main.sql("TABLE t", sslmode="verify-ca", sslrootcert=cluster.repo / "proxy" / "ca.crt") == 7
    assert main.sql("SHOW work_mem") == "12MB"
    assert api("GET", f"{main.path}/roles/neondb_owner/reveal_password") == {"password": main.password}

    # A new endpoint with the same name does not inherit the settings.
    cluster.helium("endpoint", "stop", name, "--destroy")
    assert stored_settings(cluster, name) == ""


def test_a_typo_in_the_configuration_is_reported_and_stops_no_wake(api):
    main = api.project()
    file = api.cluster.repo / "config.json"
    text = file.read_text()
    safekeeper = text[text.index('"safekeepers"'):].partition("}")[0]
    try:
        for right, wrong, message in [('"auth": true', '"auht": true', "auht"), ('"auth": true,', "", "auth is missing"),
                                      ('"https_port": 0', '"https_port": 70000', "proxy.https_port must be"),
                                      (safekeeper, safekeeper.replace('"id": 1', '"id": 7'), "adds and removes"),
                                      ('"memory_budget": ""', '"memory_budget": "1XB"', "memory-budget"),
                                      ('"settings": {}', '"settings": {"work_mme": "1"}', "config set"), (",", "", "line 3")]:
            file.write_text(text.replace(right, wrong, 1))
            assert message in api.cluster.expect_error("restart")
            api("GET", main.path)
        assert main.child().sql("SELECT 1") == 1
    finally:
        file.unlink()
    api.cluster.helium("config", "get")
    assert file.read_text() == text


def test_status_shows_a_reconciler_until_it_succeeds_again(api):
    def reconcilers():
        return {each["name"]: each["error"] for each in api.cluster.status()["reconcilers"] if "seconds_since_run" in each}

    # A webhook ends with the key that has created it, so this reconciler reads the keys.
    api("POST", f"{api.project().project}/webhooks", {"webhook": {"url": "https://example.invalid/", "events": ["merge_request.merged"]}})
    api.cluster.state_sql("INSERT INTO documents (kind, id, owner, body) VALUES ('api_key', 'damaged', '', '[]')")
    try:
        wait_until(lambda: "could not decode" in reconcilers().get("derived access", ""), 60, "the error", 0.5)
        assert "derived access" in api.cluster.helium("status")
    finally:
        api.cluster.state_sql("DELETE FROM documents WHERE id = 'damaged'")
    wait_until(lambda: not reconcilers()["derived access"], 60, "the next run", 0.5)


def test_a_project_keeps_its_newest_1000_finished_operations(api):
    main = api.project()
    api.cluster.state_sql("""WITH RECURSIVE copies(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copies WHERE n < 1100)
                             INSERT INTO documents (kind, id, owner, body) SELECT kind, 'copy ' || n, owner, body
                             FROM copies, (SELECT * FROM documents WHERE kind = 'operation' AND owner = ? LIMIT 1)""", main.project_id)
    newest = main.child(endpoint=False).response["operations"][0]["id"]
    ids = {each for each, in api.cluster.state_sql("SELECT id FROM documents WHERE kind = 'operation' AND owner = ?", main.project_id)}
    assert 999 <= len(ids) <= 1000 and {newest, "copy 1100"} <= ids and "copy 1" not in ids


def directory_content(root):
    """Omits what SQLite creates for any reader: the index of its log, and an empty log."""
    content = {path.relative_to(root).as_posix(): (path.stat().st_mode, path.is_file() and path.read_bytes()) for path in root.rglob("*")}
    return {name: each for name, each in content.items() if name != "control.db-shm" and (name, each[1]) != ("control.db-wal", b"")}


@pytest.mark.parametrize("old_file", ["config.json", "control.db"])
def test_a_directory_in_an_older_format_is_refused_and_left_untouched(make_cluster, old_file):
    cluster = make_cluster(start=False)
    cluster.init()
    if old_file == "control.db":
        cluster.state_sql("PRAGMA user_version = 1")
    else:
        config = cluster.repo / "config.json"
        config.write_text(json.dumps(json.loads(config.read_text()) | {"format_version": 2, "tenants": []}))
        for path in cluster.repo.glob("control.db*"):
            path.unlink()
    before = directory_content(cluster.repo)
    for command in "start", "stop", "tenant create", "pageserver start", "safekeeper start 1", "control start":
        message = cluster.expect_error(*command.split())
        assert old_file in message and "too old" in message and "pg_dump" in message, command
    cluster.expect_error("init")
    daemon = subprocess.run([cluster.bin / "helium_control", "--dir", cluster.repo], capture_output=True, text=True, timeout=60)
    assert daemon.returncode != 0 and "too old" in daemon.stdout + daemon.stderr
    assert directory_content(cluster.repo) == before


def tcp_listeners(pids):
    listening = {f"socket:[{fields[9]}]" for name in ("tcp", "tcp6") if os.path.exists(f"/proc/net/{name}")
                 for fields in map(str.split, pathlib.Path("/proc/net", name).read_text().splitlines()) if fields[3] == "0A"}
    found = []
    for descriptor in (each for pid in pids for each in pathlib.Path(f"/proc/{pid}/fd").iterdir()):
        with contextlib.suppress(FileNotFoundError):
            found += [descriptor] * (os.readlink(descriptor) in listening)
    return found


def test_the_endpoints_of_the_api_need_no_tcp_ports(api):
    cluster, main = api.cluster, api.project()
    name = main.endpoint_id
    main.sql("CREATE TABLE t AS SELECT 7 AS x")
    assert tcp_listeners([main.agent_pid(), main.agent("GET", "/v1/status")["postgres_pid"]]) == []
    assert len(tcp_listeners([cluster.pid("pageserver")])) == 2, "the check can find a listener"
    assert "helium_compute_" in main.agent("GET", "/metrics")
    assert cluster.helium("psql", name, "-d", "neondb", "-Atc", "TABLE t") == "7\n"
    with psycopg.connect(cluster.helium("connection-string", name, "-d", "neondb").strip()) as session:
        assert session.execute("TABLE t").fetchall() == [(7,)]
    assert f"endpoint {name} is running" in cluster.run("doctor", check=False).stdout
    agent = main.agent_pid()
    (main.dir / "compute_ctl.pid").unlink()
    (listed,) = json.loads(cluster.helium("endpoint", "list", "--json", "--tenant-id", main.project_id))
    assert (listed["address"], listed["status"], main.agent_pid()) == ("-", "running", agent)

    # A read replica finds the primary's agent and sends its feedback.
    replica = api("POST", f"{main.project}/endpoints", {"endpoint": {
        "branch_id": main.id, "type": "read_only", "settings": {"pg_settings": {"hot_standby_feedback": "on"}}}})["endpoint"]
    with psycopg.connect(main.uri.replace(name, replica["id"])) as reader:
        reader.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; TABLE t")
        with main.admin() as admin:
            wait_until(lambda: admin.execute("SELECT count(backend_xmin) FROM pg_stat_replication").fetchone()[0], 120)

    with psycopg.connect(host="127.0.0.1", port=main.open_port(), user="cloud_admin", dbname="neondb") as session:
        assert session.execute("TABLE t").fetchall() == [(7,)]


def test_a_size_of_0_is_refused_where_it_could_be_taken_for_no_limit(api):
    for name in "cache-budget", "memory-budget", "pageserver-memory":
        assert "must not be 0" in api.cluster.expect_error("config", "set", name, "0")
        api.cluster.helium("config", "set", name, "")
