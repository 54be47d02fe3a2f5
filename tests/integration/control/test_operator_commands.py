"""Tests psql, logs, doctor and the service commands, on one cluster that a container's first process creates and runs."""

import json
import os
import pty
import shutil
import socket
import re
import subprocess

import psycopg
import pytest
import yaml

from harness.cluster import BIN, ROOT, Cluster, pid_alive, wait_until
from harness.directories import cluster_directory


@pytest.fixture(scope="module")
def service_cluster():
    with cluster_directory() as directory:
        cluster = Cluster(f"{directory}/100% {'long' * 30}", start=False)
        cluster.environment = os.environ | {"PATH": f"{BIN}:{os.environ['PATH']}", "HELIUM_REPO_DIR": str(cluster.repo),
                                            "HELIUM_LISTEN": "127.0.0.1", "HELIUM_ADMIN_PASSWORD": "p@ss:w/rd %"}
        service = subprocess.Popen([ROOT / "packaging" / "container_start", *cluster.port_options(), *cluster.quorum_options(), "--no-pgpass"],
                                   env=cluster.environment, stdout=subprocess.PIPE, text=True)
        try:
            assert "Helium runs\n" in service.stdout
            yield cluster
            cluster.check_logs()
            pageserver = cluster.pid("pageserver")
            service.terminate()
            assert service.wait(120) == 0 and not pid_alive(pageserver)
        finally:
            service.kill()
            cluster.destroy()


def test_a_container_that_was_killed_at_its_first_start_gets_its_tenant_at_the_next(make_cluster):
    cluster = make_cluster(start=False, init_options=["--num-safekeepers", "1"])
    cluster.init()
    cluster.helium("config", "set", "local-networks=172.17.0.1", "api-allow-plain-http=true")
    environment = os.environ | {"PATH": f"{BIN}:{os.environ['PATH']}", "HELIUM_REPO_DIR": str(cluster.repo)}
    with subprocess.Popen([ROOT / "packaging" / "container_start"], env=environment, stdout=subprocess.PIPE, text=True) as service:
        try:
            assert "Helium runs\n" in service.stdout and len(json.loads(cluster.helium("tenant", "list", "--json"))) == 1
            # Without the variables of compose.yaml, the container requires TLS again.
            assert [cluster.helium("config", "get", name) for name in ("local-networks", "api-allow-plain-http")] == ["\n", "false\n"]
        finally:
            service.terminate()


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("ip"), reason="needs root and iproute2")
def test_the_compose_file_lets_only_the_host_connect_without_tls(make_cluster, temp_dir):
    """Runs the container's script in a network like Docker's, up to the start of the cluster."""
    service = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]["helium"]
    assert all(port.startswith("127.0.0.1:") for port in service["ports"])
    network = ("ip link add eth0 type veth peer name host0 && ip address add 172.18.0.2/16 dev eth0 && ip link set host0 up "
               "&& ip link set eth0 up && ip route add default via 172.18.0.1")
    if subprocess.run(["unshare", "--net", "sh", "-c", network]).returncode != 0:
        pytest.skip("needs network namespaces with veth")
    cluster = make_cluster(start=False)
    cluster.init()
    (cluster.repo / "container_ready").touch()
    (temp_dir / "helium").write_text(f'#!/bin/sh\n[ "$1" = service ] || exec "{BIN}/helium" "$@"\n')
    (temp_dir / "helium").chmod(0o755)
    environment = os.environ | service["environment"] | {"PATH": f"{temp_dir}:{os.environ['PATH']}", "HELIUM_REPO_DIR": str(cluster.repo)}
    subprocess.run(["unshare", "--net", "sh", "-c", network + ' && exec "$0"', ROOT / "packaging" / "container_start"],
                   env=environment, check=True)
    assert cluster.helium("config", "get", "local-networks") == "172.18.0.1,172.18.0.2,192.168.65.1\n"
    assert cluster.helium("config", "get", "api-allow-plain-http") == "true\n"


def test_psql_and_the_connection_string_start_an_endpoint(service_cluster):
    assert service_cluster.helium("psql", "-XAtc", "CREATE TABLE t AS SELECT 42", "-c", "TABLE t") == "SELECT 1\n42\n"
    # the cluster has no tenant role
    service_cluster.helium("psql", "-Xc", "ALTER DATABASE postgres SET search_path = app, public")
    assert service_cluster.helium("psql", "-XAtc", "SHOW search_path") == "app, public\n"
    service_cluster.helium("psql", "-Xc", "ALTER DATABASE postgres RESET search_path")
    service_cluster.branch("start")
    with psycopg.connect(service_cluster.helium("connection-string", "start").strip()) as session:
        session.execute("DELETE FROM t")
    assert [service_cluster.helium("psql", branch, "-XAt", "-c", "TABLE t") for branch in ("main", "start")] == ["42\n", ""]
    assert service_cluster.run("psql", "main", "--", "-Xc", "nonsense", check=False).returncode == 1
    tenant = json.loads(service_cluster.helium("status", "--json"))["projects"][0]["id"]
    assert service_cluster.helium("psql", "main", "--tenant-id", tenant, "-XAtc", "TABLE t") == "42\n"
    assert "branch list" in service_cluster.run("branch", "lsit", check=False).stderr
    listed = service_cluster.helium("branch", "list")
    assert "start" in listed and "lsit" not in listed
    assert "nosuch" in service_cluster.expect_error("psql", "nosuch") and "empty" in service_cluster.expect_error("psql", "")


def test_logs_are_merged_and_followed(service_cluster):
    lines = service_cluster.helium("logs", "safekeeper", "pageserver", "-n", "100000").splitlines()
    assert {line.split()[0] for line in lines} == {"pageserver", "safekeeper/1", "safekeeper/2", "safekeeper/3"}
    assert len(service_cluster.helium("logs", "-n", "3").splitlines()) == 3 and "safekeeper/1" in service_cluster.expect_error("logs", "nosuch")
    with subprocess.Popen(["timeout", "120", "helium", "logs", "-f"], env=service_cluster.environment, stdout=subprocess.PIPE, text=True) as follower:
        follower.stdout.readline()
        service_cluster.helium("psql", "-Xc", "DO $$ BEGIN RAISE LOG 'marker'; END $$")
        assert any(line.startswith("main/postgres") and line.endswith("marker\n") for line in follower.stdout)
    assert follower.returncode == 0  # it exits when its reader closes the pipe


def test_a_crashed_daemon_is_restarted_and_doctor_reports_other_problems(service_cluster):
    assert "problem" not in service_cluster.helium("doctor")
    service_cluster.helium("safekeeper", "stop", "1")
    service_cluster.crash("sk3")
    wait_until(lambda: service_cluster.run("safekeeper", "status", "3", check=False).returncode == 0, 60, interval=0.3)
    (service_cluster.repo / "keys").chmod(0o750)
    with socket.create_server(("127.0.0.1", service_cluster.safekeeper_port)):
        result = service_cluster.run("doctor", check=False, env={"TERM": "xterm"})
    (service_cluster.repo / "keys").chmod(0o700)
    service_cluster.start()
    assert result.returncode == 1 and "\033" not in result.stdout + result.stderr
    for words in ("safekeeper 1 is stopped", f"port {service_cluster.safekeeper_port} for safekeeper 1 is taken", "chmod go-rwx"):
        assert words in result.stdout


def test_bash_completes_commands_options_and_names(service_cluster):
    def completions(line):
        script = ('source <(helium completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _helium helium "${!#}";'
                  'echo "${COMPREPLY[@]}"')
        return subprocess.check_output(["bash", "-c", script, "-", *line.split(" ")], env=service_cluster.environment, text=True).split()

    assert completions("helium doc") == ["doctor"]
    assert completions("helium endpoint start x --take") == ["--take-over"]
    assert completions("helium psql ma") == completions("helium endpoint create x --branch-name m") == ["main"]
    assert completions("helium branch create x --from m") == ["main"]
    assert completions("helium init --pg-distrib-dir ") == []
    assert re.match(r"helium \d+\.\d+", service_cluster.helium("--version"))


def test_another_users_cluster_is_refused_with_a_clear_error(temp_dir):
    if os.geteuid() != 0:
        pytest.skip("needs two users")
    (temp_dir / ".helium").mkdir(0o700)
    program = shutil.copy(BIN / "helium", temp_dir)
    shutil.copytree(BIN / "libraries", temp_dir / "libraries")
    for command in ("status", "doctor"):
        result = subprocess.run([program, command], cwd=temp_dir, user="nobody", capture_output=True, text=True, env={})
        assert result.returncode == 1 and "belongs to another user" in result.stderr


def test_the_systemd_unit_is_valid_and_overwrites_no_other(service_cluster, temp_dir):
    for _ in range(2):
        assert "enable --now helium" in service_cluster.helium("service", "install", "--dir", str(temp_dir))
    assert f'Environment="HELIUM_REPO_DIR={service_cluster.repo}"'.replace("%", "%%") in (temp_dir / "helium.service").read_text()
    if shutil.which("systemd-analyze"):
        assert "helium.service:" not in subprocess.run(["systemd-analyze", "verify", temp_dir / "helium.service"], capture_output=True,
                                                       text=True).stderr
    (temp_dir / "other.service").write_text("[Unit]\n")
    assert "--name" in service_cluster.expect_error("service", "install", "--dir", str(temp_dir), "--name", "other")


@pytest.mark.parametrize("no_colour, begins", [("", b"\033[31merror:"), ("1", b"error:")])
def test_a_terminal_gets_colors(temp_dir, no_colour, begins):
    ours, terminal = pty.openpty()
    subprocess.run([BIN / "helium", "start"], cwd=temp_dir, env={"TERM": "xterm", "NO_COLOR": no_colour}, stderr=terminal)
    assert os.read(ours, 100).startswith(begins)
    os.close(ours)
    os.close(terminal)


def test_a_start_reports_the_time_of_each_step(cluster):
    cluster.endpoint().stop()
    steps = re.findall(r"^ *(\d+) ms  (.*)$", cluster.helium("endpoint", "start", "main", "--timing"), re.M)
    marks = ["compute_ctl started", "INFO elected", "starting PostgreSQL", "received the response"]
    assert [mark for _, step in steps for mark in marks if mark in step] == marks, "in order, and nothing of the start before"
    assert int(steps[0][0]) < int(steps[-1][0])
