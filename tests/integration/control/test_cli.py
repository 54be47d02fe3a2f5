"""Tests the command line: JSON lists, help for every command, and one-line errors that say what to do."""

import json
import os
import pathlib
import re
import shutil
import signal
import socket
import struct
import subprocess

import pytest

from harness import failpoints
from harness.cluster import PG_BIN, PG_VERSION, pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster

COMMANDS = ["", "init", "start", "stop", "tenant", "tenant create", "tenant list", "tenant set-default", "timeline",
            "timeline create", "timeline branch", "timeline list", "endpoint", "endpoint create", "endpoint start",
            "endpoint stop", "endpoint set", "endpoint restart", "endpoint list", "pageserver", "pageserver start", "pageserver stop", "pageserver status",
            "safekeeper", "safekeeper start", "safekeeper stop", "safekeeper status", "safekeeper list", "safekeeper dump",
            "safekeeper verify", "storage_broker", "verify",
            "storage_broker start", "storage_broker stop", "storage_broker status",
            "auth", "auth token", "psql", "connection-string", "logs", "doctor", "completion", "service install",
            "status", "branch", "api-key create", "control start", "postgres install"]


@pytest.mark.quick
def test_every_command_has_help(make_cluster):
    cluster = make_cluster(start=False)
    for command in COMMANDS:
        output = cluster.helium(*command.split(), "--help")
        assert "Usage: helium" in output and "--help" in output, command
    assert not cluster.repo.exists()


@pytest.mark.quick
def test_the_overview_fits_one_screen_and_names_every_command(make_cluster):
    cluster = make_cluster(start=False)
    overview = cluster.helium("--help")
    assert len(overview.splitlines()) < 24 and max(map(len, overview.splitlines())) < 80
    daily, others = overview.split("\n\n")[1:3]
    named = re.findall(r"^  (\S+)", daily, re.M) + re.findall(r" ([a-z-]+)", others)
    assert sorted(named) == sorted(re.findall(r"^  (\w\S*)", cluster.helium("--help-all"), re.M))


@pytest.mark.quick
def test_wrong_usage_ends_with_status_2(make_cluster):
    cluster = make_cluster(start=False)
    for arguments in (["frobnicate"], [], ["endpoint", "start"], ["stop", "-m", "slow"], ["init", "--bogus"],
                      ["timeline", "branch"], ["init", "--pageserver-port", "70000"], ["safekeeper", "start", "one"]):
        error = cluster.expect_error(*arguments, status=2)
        assert "--help" in error, error


@pytest.mark.quick
def test_without_a_cluster_every_command_explains_how_to_create_one(make_cluster):
    cluster = make_cluster(start=False)
    for command in ("start", "stop", "tenant list", "tenant create", "timeline list", "endpoint list", "endpoint start x",
                    "pageserver status", "safekeeper stop 1", "storage_broker start"):
        assert "helium init" in cluster.expect_error(*command.split()), command


@pytest.mark.quick
def test_init_touches_nothing_where_a_cluster_exists(make_cluster):
    cluster = make_cluster(start=False)
    cluster.init()
    before = {path: path.read_bytes() for path in cluster.repo.rglob("*") if path.is_file()}
    assert "already exists" in cluster.expect_error("init", "--num-safekeepers", "5")
    assert before == {path: path.read_bytes() for path in cluster.repo.rglob("*") if path.is_file()}


@pytest.mark.quick
def test_init_leaves_foreign_directories_alone(make_cluster):
    cluster = make_cluster(start=False)
    cluster.repo.mkdir()
    (cluster.repo / "diary.txt").write_text("dear diary")
    assert "diary.txt" in cluster.expect_error("init")
    assert sorted(path.name for path in cluster.repo.iterdir()) == ["diary.txt"]


@pytest.mark.quick
def test_init_refuses_ports_that_collide_and_a_distribution_without_postgres(make_cluster, temp_dir):
    cluster = make_cluster(start=False)
    assert "port 7000" in cluster.expect_error("init", "--pageserver-port", "7000", "--storage-broker-port", "7000")
    assert "not an address" in cluster.expect_error("init", "--api-host", "203.0.113.9")
    assert "--branches-max" in cluster.expect_error("init", "--branches-max", "many", status=2)
    assert "vNN/bin/postgres" in cluster.expect_error("init", "--pg-distrib-dir", str(temp_dir))
    assert "--num-safekeepers" in cluster.expect_error("init", "--num-safekeepers", "0")
    assert not cluster.repo.exists()


def test_a_distribution_directory_is_used(make_cluster, temp_dir):
    distribution = temp_dir / "dist"
    (distribution / f"v{PG_VERSION}").mkdir(parents=True)
    (distribution / f"v{PG_VERSION}" / "bin").symlink_to(PG_BIN)
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(distribution)])
    endpoint = cluster.endpoint()
    registration = json.loads((endpoint.dir / "endpoint.json").read_text())
    assert registration["pg_bin_dir"] == str(distribution / f"v{PG_VERSION}" / "bin")
    assert endpoint.value("SELECT 1") == 1


@pytest.mark.quick
def test_lists_as_json(cluster):
    endpoint = cluster.endpoint()
    branch_id, lsn = cluster.branch("dev")
    tenants = json.loads(cluster.helium("tenant", "list", "--json"))
    assert tenants == [{"tenant_id": cluster.tenant_id, "timelines": 2, "pg_versions": [PG_VERSION], "pageserver": 1, "is_default": True}]
    timelines = json.loads(cluster.helium("timeline", "list", "--json"))
    assert [timeline["branch_name"] for timeline in timelines] == ["main", "dev"]
    assert timelines[1]["ancestor_timeline_id"] == cluster.main_id
    assert timelines[1]["timeline_id"] == branch_id and timelines[1]["start_lsn"] == lsn
    (listed,) = json.loads(cluster.helium("endpoint", "list", "--json"))
    assert listed["name"] == "main" and listed["status"] == "running"
    assert listed["address"] == f"127.0.0.1:{endpoint.pg_port}"
    endpoint.stop()
    assert json.loads(cluster.helium("endpoint", "list", "--json"))[0]["status"] == "stopped"


def test_names_that_do_not_exist_or_exist_already(cluster):
    endpoint = cluster.endpoint()
    refused = cluster.expect_error
    assert "endpoints: main" in refused("endpoint", "start", "nope")
    assert "Did you mean 'main'?" in refused("endpoint", "start", "mian")
    assert "Did you mean 'main'?" in refused("timeline", "branch", "--branch-name", "x", "--ancestor-branch-name", "mian")
    assert "already exists" in refused("endpoint", "create", "main")
    assert "branches: main" in refused("endpoint", "create", "other", "--branch-name", "nope")
    assert "'/'" in refused("endpoint", "create", "../evil")
    assert "already has a branch 'main'" in refused("timeline", "branch", "--branch-name", "main")
    assert "no branch 'nope'" in refused("timeline", "branch", "--branch-name", "x", "--ancestor-branch-name", "nope")
    assert "LSN" in refused("timeline", "branch", "--branch-name", "x", "--ancestor-start-lsn", "zero")
    assert "is after the end of branch" in refused("timeline", "branch", "--branch-name", "x", "--ancestor-start-lsn", "FF/0")
    refused("timeline", "branch", "--branch-name", "x", "--ancestor-start-lsn", "0/28")
    assert "tenant id" in refused("timeline", "list", "--tenant-id", "abc")
    assert "there is no tenant" in refused("timeline", "list", "--tenant-id", "0" * 31 + "1")
    assert "already exists" in refused("tenant", "create", "--tenant-id", cluster.tenant_id)
    assert "not supported" in refused("tenant", "create", "--pg-version", "9")
    assert "this cluster has 1, 2 and 3" in refused("safekeeper", "start", "4")
    assert "not a setting" in refused("endpoint", "create", "x", "-c", "work_mem")
    assert "already running" in cluster.helium("endpoint", "start", "main")
    assert "--unset" in refused("endpoint", "set", "main")
    assert "its settings: none" in refused("endpoint", "set", "main", "--unset", "work_mem")
    assert json.loads(cluster.helium("timeline", "list", "--json"))[-1]["branch_name"] == "main"
    endpoint.stop()
    assert "is not running" in cluster.helium("endpoint", "stop", "main")


def test_tenants_are_isolated_and_the_default_one_can_change(cluster):
    first = cluster.endpoint()
    first.sql("CREATE TABLE only_here ()")
    output = cluster.helium("tenant", "create")
    other = re.search(r"tenant ([0-9a-f]{32}) success", output).group(1)
    assert "Setting tenant" not in output
    cluster.helium("endpoint", "create", "other", "--tenant-id", other)
    cluster.helium("tenant", "set-default", other)
    assert json.loads(cluster.helium("timeline", "list", "--json"))[0]["tenant_id"] == other
    cluster.helium("endpoint", "start", "other")
    listed = {each["name"]: each for each in json.loads(cluster.helium("endpoint", "list", "--json"))}
    assert listed["other"]["tenant_id"] == other and listed["main"]["tenant_id"] == cluster.tenant_id


def test_settings_stay_with_the_endpoint(cluster):
    endpoint = cluster.endpoint(settings={"work_mem": "7MB", "application_name": "it's \\ here"})
    for _ in range(2):
        assert endpoint.value("SHOW work_mem") == "7MB"
        endpoint.restart()
    # Settings that PostgreSQL would reject at startup are rejected before anything is stored.
    refused = {"shared_buffers=lots": "shared_buffers", "no_such_setting=1": "no_such_setting",
               "shared_preload_libraries=nosuch": '"nosuch"', "ssl=on": "certificate", "shared_buffers=900GB": "shared memory"}
    for setting, expected_text in refused.items():
        for command in (["create", "second"], ["set", "main"]):
            message = cluster.expect_error("endpoint", *command, "-c", setting)
            assert expected_text in message and message.partition("hint: ")[0].count("\n") <= 1, message
    assert not (cluster.repo / "endpoints" / "second").exists()
    # An error that only shows at startup is detected before the take-over. The first endpoint keeps running and remains
    # the one that 'helium start' starts.
    postgres = endpoint.status()["postgres_pid"]
    gone = cluster.endpoint("gone", branch="main", settings={"work_mem": "5MB"}, start=False)
    gone.edit_record(settings={"shared_preload_libraries": "nosuch"})
    assert '"nosuch"' in cluster.expect_error("endpoint", "start", "gone", "--take-over")
    endpoint.sql("CREATE TABLE goes_on AS SELECT 1 AS x")
    assert endpoint.status()["postgres_pid"] == postgres
    assert [json.loads((each.dir / "endpoint.json").read_text())["wanted"] for each in (endpoint, gone)] == ["running", "stopped"]
    gone.stop(destroy=True)
    # Settings and ports can be changed, and take effect at a restart.
    output = cluster.helium("endpoint", "set", "main", "-c", "work_mem=9MB", "--unset", "application_name",
                            "--port", str(endpoint.pg_port + 6))
    assert "endpoint restart main" in output
    assert endpoint.value("SHOW work_mem") == "7MB"
    assert f":{endpoint.pg_port + 6}/" in cluster.helium("endpoint", "restart", "main")
    endpoint.read_registration()
    assert endpoint.value("SHOW work_mem") == "9MB" and endpoint.value("SHOW application_name") == ""
    assert "safekeeper 1" in cluster.expect_error("endpoint", "create", "x", "--pg-port", str(cluster.safekeeper_port))
    assert "endpoint 'main'" in cluster.expect_error("endpoint", "create", "x", "--pg-port", str(endpoint.pg_port))


def test_destroy_removes_the_registration_and_keeps_the_branch(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 42 AS x")
    endpoint.stop(destroy=True)
    assert not endpoint.dir.exists()
    again = cluster.endpoint("again", branch="main")
    assert again.value("SELECT x FROM t") == 42


def test_daemon_commands(make_cluster):
    cluster = make_cluster(tenant=False)
    assert f"pid: {cluster.pid('pageserver')}" in cluster.helium("pageserver", "status")
    assert "running" in cluster.helium("safekeeper", "status", "2")
    for group, which in (("pageserver", []), ("safekeeper", ["2"]), ("storage_broker", [])):
        for mode in ("fast", "immediate"):
            assert "stopped" in cluster.helium(group, "stop", *which, "-m", mode)
            assert "not running" in cluster.helium(group, "stop", *which)
            assert "not running" in cluster.expect_error(group, "status", *which)
            assert "started, pid:" in cluster.helium(group, "start", *which)
            assert "already running" in cluster.helium(group, "start", *which)


@pytest.mark.quick
def test_unknown_words_get_a_suggestion(make_cluster):
    cluster = make_cluster(start=False)
    for arguments, words in (
            (["strat"], ["unknown command 'strat'", "did you mean 'helium start'?"]),
            (["promote"], ["'helium timeline promote'"]),
            (["endpoint", "strat", "main"], ["unknown command 'endpoint strat'", "'helium endpoint start'"]),
            (["endpoint", "branch"], ["'helium timeline branch'"]),
            (["endpiont", "list"], ["'helium endpoint'"]),
            (["endpoint", "delete", "main"], ["unknown command 'endpoint delete'; expected 'create'"]),
            (["--project", "shop", "branch", "list"], ["put --project after the command"]),
            (["init", "--safekeper-port", "1"], ["did you mean '--safekeeper-port'"])):
        error = cluster.expect_error(*arguments, status=2)
        assert all(word in error for word in words), error


def startup_response(port, parameters):
    """Sends a startup packet with these parameters. Returns the response up to the first error or ReadyForQuery."""
    body = b"".join(key.encode() + b"\0" + value.encode() + b"\0" for key, value in parameters.items()) + b"\0"
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        connection.sendall(struct.pack("!ii", len(body) + 8, 196608) + body)
        connection.settimeout(30)
        return connection.recv(4096)


def test_two_clusters_on_one_set_of_ports(make_cluster):
    """Commands for the second cluster do not touch the first cluster's storage, and the errors name both clusters."""
    first = make_cluster()
    second = make_cluster("second", start=False)
    for port in ("pageserver_port", "pageserver_http", "broker_port", "broker_http", "safekeeper_port", "safekeeper_http",
                 "endpoint_port"):
        setattr(second, port, getattr(first, port))
    second.init()
    ids = [json.loads((cluster.repo / "config.json").read_text())["cluster_id"] for cluster in (first, second)]
    assert all(re.fullmatch("[0-9a-f]{32}", each) for each in ids) and ids[0] != ids[1]
    tenants = first.pageserver("GET", "/v1/tenant")
    message = second.expect_error("tenant", "create", "--set-default")
    for word in (*ids, str(first.repo), str(second.repo), "pageserver"):
        assert word in message, message
    assert first.pageserver("GET", "/v1/tenant") == tenants
    assert json.loads(second.helium("tenant", "list", "--json")) == []
    assert str(first.repo) in second.expect_error("start")
    assert str(first.repo) in second.expect_error("safekeeper", "start", "1")
    assert "not running" in second.helium("stop")
    # The first cluster's WAL service rejects the second cluster's computes. It accepts clients that name no cluster,
    # such as stock tools.
    options = f"-c tenant_id={first.tenant_id} -c timeline_id={first.main_id}"
    greeting = {"user": "cloud_admin", "replication": "true", "options": options}
    foreign = {"helium-cluster": ids[1], "helium-cluster-folder": str(second.repo)}
    refusal = startup_response(first.safekeeper_port, greeting | foreign)
    assert refusal[:1] == b"E" and ids[0].encode() in refusal and ids[1].encode() in refusal, refusal
    assert startup_response(first.safekeeper_port, greeting)[:1] == b"R"


def cluster_processes(cluster):
    """Returns the pids of the daemons, agents and PostgreSQL servers that run in the cluster's directory."""
    pids = set()
    for name in os.listdir("/proc"):
        if name.isdigit():
            try:
                where = os.readlink(f"/proc/{name}/cwd")
            except OSError:
                continue
            if where.startswith(str(cluster.repo)) and pid_alive(int(name)):
                pids.add(int(name))
    return pids


def test_processes_end_when_their_directory_is_deleted(cluster):
    endpoint = cluster.endpoint()
    logs = {path.name: path.open() for path in cluster.log_files() if path.name != "postgres.log"}
    assert len(cluster_processes(cluster)) > 6
    while cluster.repo.exists():  # PostgreSQL may create a file in the meantime
        shutil.rmtree(cluster.repo, ignore_errors=True)
    wait_until(lambda: not cluster_processes(cluster), 60, "the end of all processes")
    with pytest.raises(OSError):
        socket.create_connection(("127.0.0.1", endpoint.pg_port), timeout=5)
    for name, log in logs.items():
        with log:
            assert "was deleted or replaced" in log.read(), name
    # The directory and the ports can be reused.
    cluster.init()
    cluster.start()
    cluster.create_tenant()


def test_processes_end_when_the_deletion_of_their_directory_is_incomplete(make_cluster_of):
    """`rm -r` leaves the files that daemons have created meanwhile, and with them the directories."""
    cluster = make_cluster_of(ControlPlaneCluster)
    cluster.expect_log("directory is being deleted", "which stores the tenants")
    cluster.api.project().sql("SELECT 1")
    command = [cluster.bin / "helium", "service", "run"]
    with subprocess.Popen(command, env=os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)}, stdout=subprocess.PIPE, text=True) as service:
        try:
            assert "Helium runs\n" in service.stdout
            for name in ("control.db", "storage_broker.pid", "node.pid"):
                (cluster.repo / name).unlink()
            wait_until(lambda: not cluster_processes(cluster), 60, "the end of all processes")
            assert service.wait(60) == 1
        finally:
            service.kill()
    assert "delete the rest" in cluster.expect_error("stop")


def dies_at(cluster, step, *arguments):
    """Runs a command that kills itself with SIGKILL at this step. Returns False if it finished before that step."""
    result = cluster.run(*arguments, check=False, env=failpoints.env(cli_dies_at_step=step))
    assert result.returncode in (0, -signal.SIGKILL), result
    return result.returncode != 0


def test_commands_that_are_killed_can_be_repeated(make_cluster, size):
    cluster = make_cluster(start=False)
    cluster.init()
    # start: every running daemon is found again, at whichever step the command died.
    for step in size([4], [2, 4, 10]):
        assert dies_at(cluster, step, "start")
        assert len(re.findall("already running", cluster.start())) == step // 2
        assert len(cluster_processes(cluster)) == 6
        cluster.stop()
        assert not cluster_processes(cluster)
    # A daemon without its pid file is found by its port.
    cluster.start()
    cluster.pid_file("sk2").unlink()
    cluster.pid_file("pageserver").unlink()
    assert "is running" in cluster.helium("pageserver", "status")
    assert cluster.start().count("already running") == 5
    cluster.pid_file("sk2").unlink()
    cluster.stop()
    assert not cluster_processes(cluster)
    cluster.start()

    # tenant create: an unfinished creation is listed, and the next control plane finishes it.
    def known(json_list):
        return sorted({tenant.get("tenant_id") or tenant["id"].partition("-")[0] for tenant in json_list})
    step, created = 1, set()
    while cluster.crashes_during("tenant", "create", "--set-default", command_dies_at_step=step):
        listed = json.loads(cluster.helium("tenant", "list", "--json"))
        assert set(known(cluster.pageserver("GET", "/v1/tenant"))) <= set(known(listed)), step
        cluster.create_tenant()
        created.add(cluster.tenant_id)
        wait_until(lambda: not json.loads(cluster.helium("status", "--json", check=False))["operations"])
        assert known(cluster.pageserver("GET", "/v1/tenant")) == known(json.loads(cluster.helium("tenant", "list", "--json")))
        (main,) = json.loads(cluster.helium("timeline", "list", "--json"))
        assert main["state"] == "active"
        step += 3
    assert step > 10
    # Make one tenant the default and interrupt a branch creation at each step. If the command is not repeated, 'start'
    # finishes the creation.
    cluster.helium("tenant", "set-default", sorted(created)[0])
    step = 1
    while cluster.crashes_during("timeline", "branch", "--branch-name", f"b{step}", command_dies_at_step=step):
        if step % 2:
            cluster.start()
            assert (f": b{step} " in cluster.helium("timeline", "list")) == (step > 1)
        else:
            again = cluster.run("timeline", "branch", "--branch-name", f"b{step}", check=False)
            assert again.returncode == 0 or "already" in again.stderr, again  # it died after its last step
            assert cluster.helium("timeline", "list").count(f": b{step} ") == 1
        assert "unfinished" not in cluster.helium("timeline", "list")
        step += 1
    assert step > 5
    tenant = sorted(created)[0]
    at_pageserver = {each["timeline_id"] for each in cluster.pageserver("GET", f"/v1/tenant/{tenant}/timeline")}
    assert at_pageserver == {each["timeline_id"] for each in json.loads(cluster.helium("timeline", "list", "--json"))}


def test_start_restarts_endpoints_despite_an_unrelated_error(cluster):
    endpoint = cluster.endpoint()
    endpoint.sql("CREATE TABLE t AS SELECT 42 AS x")
    # If a restart fails because storage is down, the next 'start' starts the endpoint.
    for number in ("1", "2"):
        cluster.helium("safekeeper", "stop", number, "-m", "immediate")
    assert "helium start" in cluster.expect_error("endpoint", "restart", "main", "-m", "immediate")
    assert f":{endpoint.pg_port}/" in cluster.helium("start")
    # 'start' reports an interrupted creation that can never be finished, and still starts the endpoint.
    cluster.stop()
    cluster.state_sql("INSERT INTO documents (kind, id, owner, body) VALUES ('timeline', ?, ?, ?)",
                      f"{cluster.tenant_id}/{'ab' * 16}", cluster.tenant_id,
                      f"id {'ab' * 16}\nbranch_name lost\npg_version 13\ncreation 0/0 0\n")
    result = cluster.run("start", check=False)
    assert result.returncode == 1 and "PostgreSQL 13" in result.stderr, result
    assert endpoint.value("SELECT x FROM t") == 42


def test_start_restarts_the_endpoints_that_were_running(cluster):
    one = cluster.endpoint()
    two = cluster.endpoint("two", branch="main", start=False)
    cluster.branch("dev")
    dev = cluster.endpoint("dev")
    cluster.branch("idle")
    cluster.endpoint("idle").stop()
    one.sql("CREATE TABLE t AS SELECT 42 AS x")
    for pid in cluster_processes(cluster):  # simulates a power failure
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    wait_until(lambda: not cluster_processes(cluster), 60, "the end of all processes")
    cluster.helium("start", "--no-endpoints")

    def statuses():
        return {each["name"]: each["status"] for each in json.loads(cluster.helium("endpoint", "list", "--json"))}

    assert set(statuses().values()) == {"stopped"}
    output = cluster.helium("start")
    assert f":{one.pg_port}/" in output and f":{dev.pg_port}/" in output
    assert statuses() == {"main": "running", "two": "stopped", "dev": "running", "idle": "stopped"}
    assert one.value("SELECT x FROM t") == 42
    # 'stop' ends all processes, and 'start' restores the previous state. --all starts one endpoint per branch.
    cluster.stop()
    cluster.helium("start", "--no-endpoints")
    output = cluster.helium("endpoint", "start", "--all")
    assert "two is not started" in output
    assert statuses() == {"main": "running", "two": "stopped", "dev": "running", "idle": "running"}
    assert cluster.helium("endpoint", "start", "--all").count("already running") == 3
    # Neither these commands nor a restart end a running primary.
    postgres = one.status()["postgres_pid"]
    for endpoint, wanted in ((one, "stopped"), (two, "running")):
        endpoint.edit_record(wanted=wanted)
    for command in (["endpoint", "start", "--all"], ["start"]):
        assert "endpoint two is not started, because main serves branch 'main'" in cluster.helium(*command)
    assert "endpoint 'main' serves branch 'main'" in cluster.expect_error("endpoint", "restart", "two")
    assert one.status()["postgres_pid"] == postgres
    assert two.branch == "main"


@pytest.mark.quick
def test_held_packages_are_not_reported_as_missing(temp_dir):
    """dpkg reports an installed package that is on hold as "hi". It must not be passed to apt-get."""
    (temp_dir / "dpkg-query").write_text('#!/bin/sh\nshift 3\nfor name; do echo "hi  $name"; done\n')
    (temp_dir / "apt-get").write_text("#!/bin/sh\necho apt-get was called >&2\nexit 1\n")
    for name in ("dpkg-query", "apt-get"):
        (temp_dir / name).chmod(0o755)
    deps = pathlib.Path(__file__).resolve().parents[3] / "scripts" / "deps"
    result = subprocess.run([deps, "build"], env=os.environ | {"PATH": f"{temp_dir}:{os.environ['PATH']}"},
                            capture_output=True, text=True)
    assert result.returncode == 0 and not result.stderr and not result.stdout, result
