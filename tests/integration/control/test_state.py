"""Goal: control.db is the whole state, and the other files are derived from it (docs/formats/control_db.md)."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import urllib.request

import psycopg

from harness.cluster import ROOT, wait_until
from harness.control_plane import ControlPlaneCluster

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


def test_a_project_keeps_its_newest_1000_finished_operations(api):
    main = api.project()
    api.cluster.state_sql("""WITH RECURSIVE copies(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copies WHERE n < 1100)
                             INSERT INTO documents (kind, id, owner, body) SELECT kind, 'copy ' || n, owner, body
                             FROM copies, (SELECT * FROM documents WHERE kind = 'operation' AND owner = ? LIMIT 1)""", main.project_id)
    newest = main.child(endpoint=False).response["operations"][0]["id"]
    ids = {each for each, in api.cluster.state_sql("SELECT id FROM documents WHERE kind = 'operation' AND owner = ?", main.project_id)}
    assert 999 <= len(ids) <= 1000 and {newest, "copy 1100"} <= ids and "copy 1" not in ids


def convert_to_format_1(cluster):
    """Replaces control.db with what the previous release would have written. The other files already have its layout."""
    documents = cluster.state_sql("SELECT number, kind, id, owner, body FROM documents ORDER BY number")
    for path in cluster.repo.glob("control.db*"):
        path.unlink()
    for statement in ["PRAGMA journal_mode = WAL", *(ROOT / "tests/compat/control_db_v1.sql").read_text().splitlines()]:
        if not statement.startswith("INSERT"):
            cluster.state_sql(statement)
    cluster.state_sql("INSERT INTO cluster VALUES (1, 0, '', '')")
    for number, kind, key, owner, body in documents:
        if kind in ("tenant", "timeline"):
            fields = {"revision": 1, "tenant": owner} | dict(line.split(" ", 1) for line in body.splitlines())
            fields.pop("assignment", None)
            cluster.state_sql(f"INSERT INTO {kind}s ({', '.join(fields)}) VALUES ({', '.join('?' * len(fields))})", *fields.values())
        elif kind not in ("cluster", "endpoint", "system_settings", "launch", "file"):
            cluster.state_sql("INSERT INTO documents VALUES (?, ?, ?, ?, ?)", number, kind, key, owner, body)


def test_an_earlier_layout_is_upgraded_by_any_command_even_if_it_is_killed(make_cluster_of):
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--num-safekeepers", "1"])
    main = cluster.api.project()
    main.sql("CREATE TABLE t (x int)")
    session = psycopg.connect(cluster.helium("connection-string", main.endpoint_id, "-d", "neondb").strip(), autocommit=True)
    session.execute("ALTER SYSTEM SET work_mem = '13MB'")
    cluster.helium("control", "stop")
    command = ["endpoint", "list", "--json"]
    listed = [(each["name"], each["timeline_id"], "running") for each in json.loads(cluster.helium(*command))]
    convert_to_format_1(cluster)
    old_database = cluster.dir / "old"
    old_database.mkdir()
    subprocess.run(["cp", "-a", *cluster.repo.glob("control.db*"), old_database], check=True)
    for step in range(1, 30):
        for path in cluster.repo.glob("control.db*"):
            path.unlink()
        subprocess.run(["cp", "-a", *old_database.iterdir(), cluster.repo], check=True)
        first = cluster.run("tenant", "list", check=False, env={"HELIUM_CLI_DIES_AT_STEP": str(step)})
        assert first.returncode in (0, -signal.SIGKILL), first
        assert [(each["name"], each["timeline_id"], each["status"]) for each in json.loads(cluster.helium(*command))] == listed
        assert "13MB" in stored_settings(cluster, main.endpoint_id)
        assert {key for key, in cluster.state_sql("SELECT id FROM documents WHERE kind = 'file'")} >= set(DERIVED_FILES)
        if first.returncode == 0:
            break
    assert step > 5 and first.returncode == 0
    session.execute("INSERT INTO t VALUES (7)")  # the compute ran all the time
    assert_derived_files_return(cluster)
    assert (main.sql("TABLE t"), main.sql("SHOW work_mem")) == (7, "13MB")
    assert main.get()["id"] == main.id


def tcp_listeners(pids):
    listening = {f"socket:[{fields[9]}]" for name in ("tcp", "tcp6") if os.path.exists(f"/proc/net/{name}")
                 for fields in map(str.split, pathlib.Path("/proc/net", name).read_text().splitlines()) if fields[3] == "0A"}
    found = []
    for descriptor in (each for pid in pids for each in pathlib.Path(f"/proc/{pid}/fd").iterdir()):
        with contextlib.suppress(FileNotFoundError):
            found += [descriptor] * (os.readlink(descriptor) in listening)
    return found


def scrape(cluster, path):
    """Requests a path from the control plane's metrics port, without a token."""
    with urllib.request.urlopen(f"http://127.0.0.1:{cluster.api_port + 1}{path}", timeout=60) as response:
        return response.read().decode()


def test_the_endpoints_of_the_api_need_no_tcp_ports(api):
    cluster, main = api.cluster, api.project()
    name = main.endpoint_id
    main.sql("CREATE TABLE t AS SELECT 7 AS x")
    assert tcp_listeners([main.agent_pid(), main.agent("GET", "/v1/status")["postgres_pid"]]) == []
    assert len(tcp_listeners([cluster.pid("pageserver")])) == 2, "the check can find a listener"
    assert "helium_compute_" in main.agent("GET", "/metrics")
    (target,) = (each for each in json.loads(scrape(cluster, "/metrics/endpoints")) if each["labels"]["endpoint"] == name)
    assert target["targets"] == [f"127.0.0.1:{cluster.api_port + 1}"] and target["labels"]["project"] == main.project_id
    assert "\nhelium_compute_up 1\n" in scrape(cluster, target["labels"]["__metrics_path__"])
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
