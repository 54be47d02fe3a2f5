"""Connection strings work as printed in six stock clients, and renewed certificates are loaded while sessions stay open.

The clients run with an empty environment, and get nothing but the printed string.
"""

import contextlib
import os
import pathlib
import socket
import ssl
import subprocess
import sys
import threading
import urllib.error
import urllib.request

import psycopg
import pytest

from harness import client_machine
from harness.cluster import PG_BIN, pid_alive, wait_until
from harness.control_plane import ControlPlaneCluster, node_modules

pytestmark = pytest.mark.own_cluster

JDBC_DRIVER = pathlib.Path("/usr/share/java/postgresql.jar")
QUERY = "SELECT current_user"
COMMANDS = {
    "psql": [PG_BIN / "psql", "-XAtc", QUERY],
    "psycopg": [sys.executable, "-c", f"import psycopg, sys; print(psycopg.connect(sys.argv[1]).execute('{QUERY}').fetchone()[0])"],
    "asyncpg": [sys.executable, "-c", f"""import asyncio, asyncpg, sys
async def main(): print(await (await asyncpg.connect(sys.argv[1])).fetchval('{QUERY}'))
asyncio.run(main())"""],
    "node-postgres": ["node", "-e", f"""const pool = new (require('pg').Pool)({{ connectionString: process.argv[1] }});
        pool.query('{QUERY}').then(({{ rows }}) => {{ console.log(rows[0].current_user); pool.end(); }})"""],
    "postgres.js": ["node", "--input-type=module", "-e", f"""import postgres from 'postgres';
        const sql = postgres(process.argv[1]); console.log((await sql`{QUERY}`)[0].current_user); await sql.end()"""],
    "jdbc": ["java", "-cp", JDBC_DRIVER, "Ask.java"],
}
each_client = pytest.mark.parametrize("client", [
    pytest.param(name, marks=[pytest.mark.long] if name == "jdbc" else []) for name in COMMANDS])


def client_command(client, cluster, directory, *options):
    """Returns the command that runs QUERY with the string that `helium` prints. It must run in `directory`."""
    if client == "jdbc":
        if not JDBC_DRIVER.exists():
            pytest.skip(f"no {JDBC_DRIVER}: scripts/deps clients")
        (directory / "Ask.java").write_text(f"""class Ask {{ public static void main(String[] a) throws Exception {{
            var rows = java.sql.DriverManager.getConnection(a[0]).createStatement().executeQuery("{QUERY}");
            rows.next(); System.out.println(rows.getString(1)); }} }}""")
        options += ("--jdbc",)
    elif COMMANDS[client][0] == "node" and not (directory / "node_modules").exists():
        (directory / "node_modules").symlink_to(node_modules())
    return [*COMMANDS[client], cluster.helium("branch", "connection-string", *options).strip()]


def run_client(command, directory):
    return subprocess.run(command, cwd=directory, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True, timeout=180)


@contextlib.contextmanager
def settings(cluster, **values):
    names = [name.replace("_", "-") for name in values]
    cluster.helium("config", "set", *(f"{name}={value}" for name, value in zip(names, values.values())))
    try:
        yield
    finally:
        cluster.helium("config", "unset", *names)


@each_client
def test_the_first_string_works_as_printed(api, main, temp_dir, client):
    for options in ([], ["--pooled"]):
        command = client_command(client, api.cluster, temp_dir, *options)
        assert "localhost" not in command[-1] and ("-pooler" in command[-1]) == bool(options)
        result = run_client(command, temp_dir)
        assert result.stdout == "neondb_owner\n", result.stderr


def test_the_api_and_the_command_print_the_same_strings(api, main):
    (created,) = main.response["connection_uris"]
    assert created["connection_uri"] == api.cluster.helium("branch", "connection-string").strip()
    assert created["jdbc_url"] == api.cluster.helium("branch", "connection-string", "--jdbc").strip()


@contextlib.contextmanager
def published_port(cluster, source):
    """Yields a port whose connections reach the proxy from the address `source`, as those to a container do."""
    def relay(listener):
        with contextlib.suppress(OSError):
            while True:
                ends = listener.accept()[0], socket.create_connection(("127.0.0.1", cluster.proxy_port), source_address=("127.0.9.1", 0))
                ends[1].sendall(f"PROXY TCP4 {source} 172.17.0.2 40000 4432\r\n".encode())
                for direction in (ends, ends[::-1]):
                    threading.Thread(target=client_machine.copy, args=direction, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=(listener,), daemon=True).start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)


@each_client
def test_the_string_of_a_container_works_at_its_published_port(api, main, temp_dir, client):
    with published_port(api.cluster, "172.17.0.1") as port, settings(
            api.cluster, load_balancers="127.0.9.1", local_networks="172.17.0.1", public_address=f"127.0.0.1:{port}"):
        command = client_command(client, api.cluster, temp_dir)
        assert f"127.0.0.1:{port}/" in command[-1]
        result = run_client(command, temp_dir)
        assert result.stdout == "neondb_owner\n", result.stderr


def test_a_local_network_never_sends_a_password_in_the_clear_and_others_need_tls(api, main):
    def login(port, **options):
        psycopg.connect(main.uri, port=port, sslmode="disable", **options).close()

    with published_port(api.cluster, "172.17.0.1") as local, published_port(api.cluster, "172.17.0.9") as other, settings(
            api.cluster, load_balancers="127.0.9.1", local_networks="172.17.0.1"):
        login(local, options=f"endpoint={main.endpoint_id}")
        with pytest.raises(psycopg.OperationalError, match="TLS is required"):
            login(other, options=f"endpoint={main.endpoint_id}")
        with pytest.raises(psycopg.OperationalError, match="does not specify an endpoint"):
            login(local, password=f"endpoint={main.endpoint_id};{main.password}")
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{local}/sql", b'{"query": "SELECT 1"}',
                                                          {"Neon-Connection-String": main.uri}))
        assert b"TLS" in refusal.value.read()


@pytest.mark.skipif(not client_machine.is_supported(), reason="needs user namespaces")
@pytest.mark.parametrize("setting", [pytest.param("domain", marks=pytest.mark.long), "public_address"])
@each_client
def test_a_string_for_other_machines_uses_tls_and_needs_only_the_ca(api, main, temp_dir, client, setting):
    cluster, environment = api.cluster, {"PATH": os.environ["PATH"]}
    if client == "node-postgres":  # It is the only one that verifies the certificate with sslmode=require.
        (temp_dir / "ca.crt").write_text(cluster.helium("ca"))
        environment["NODE_EXTRA_CA_CERTS"] = str(temp_dir / "ca.crt")
    with settings(cluster, **{setting: "db.example.org"}):
        command = client_command(client, cluster, temp_dir)
        assert "sslmode=require" in command[-1]
        with client_machine.on_client_machine(
                command, temp_dir, ["db.example.org", f"{main.endpoint_id}.db.example.org"], {cluster.proxy_port: cluster.proxy_port},
                cwd=temp_dir, env=environment, stdout=subprocess.PIPE, text=True) as process:
            assert process.communicate(timeout=180)[0] == "neondb_owner\n"


def test_the_ca_exists_before_the_first_start_and_the_api_serves_it_without_a_key(make_cluster, temp_dir):
    cluster = make_cluster(start=False)
    assert "helium start" in cluster.init()
    certificate = cluster.helium("ca")
    assert "PRIVATE" not in certificate
    assert "helium project create NAME" in cluster.helium("start")
    trust = ssl.create_default_context(cadata=certificate)
    with urllib.request.urlopen(f"https://127.0.0.1:{cluster.api_port}/api/v2/ca.crt", context=trust) as response:
        assert response.read().decode() == certificate
    trust.wrap_socket(socket.create_connection(("127.0.0.1", cluster.proxy_port)), server_hostname="127.0.0.1").close()
    for address in ("a b", "host:", "host:0", "user@host"):
        assert "HOST:PORT" in cluster.expect_error("config", "set", "public-address", address)


def served_certificate(port):
    return ssl.get_server_certificate(("127.0.0.1", port), timeout=30)


def test_a_renewed_certificate_is_loaded_without_ending_sessions(make_cluster_of, temp_dir):
    """The files are symbolic links into a private directory, as certbot keeps them."""
    archive, live = temp_dir / "archive", {name: temp_dir / name for name in ("chain", "key")}
    archive.mkdir(mode=0o700)
    for number, algorithm in ((1, ["ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]), (2, ["rsa:2048", "-sha384"])):
        subprocess.run(["openssl", "req", "-x509", "-newkey", *algorithm, "-nodes", "-subj", f"/CN=test{number}", "-addext",
                        "subjectAltName=DNS:*.helium.localhost", "-keyout", archive / f"key{number}", "-out", archive / f"chain{number}"],
                       check=True, capture_output=True)
    old, new = ((archive / name).read_text() for name in ("chain1", "chain2"))
    (archive / "cut").write_text(new + old[:200])
    (archive / "whole").write_text(new + old)

    def link(name, target):
        (temp_dir / "new").symlink_to(archive / target)
        (temp_dir / "new").rename(live[name])

    link("chain", "chain1")
    link("key", "key1")
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--tls-cert", str(live["chain"]), "--tls-key", str(live["key"])])
    cluster.expect_log("could not load the .* TLS certificate")
    branch, proxy, ports = cluster.api.project(), cluster.pid("proxy"), (cluster.proxy_port, cluster.api_port)

    def warnings():
        return [(cluster.repo / log).read_text().count("could not load the") for log in ("proxy.log", "control.log")]

    with branch.connect(channel_binding="require") as session:
        for steps in ([("chain", "chain2")], [("chain", "cut"), ("key", "key2")]):
            before = warnings()
            for step in steps:
                link(*step)
            wait_until(lambda: all(now > then for now, then in zip(warnings(), before)), what="both daemons to reject the pair")
            assert [served_certificate(port) for port in ports] == [old, old]
        link("chain", "whole")
        wait_until(lambda: [served_certificate(port) for port in ports] == [new, new], what="the new certificate")
        assert branch.sql("SELECT 1", sslmode="verify-full", sslrootcert=archive / "chain2", channel_binding="require") == 1
        assert session.execute("SELECT 1").fetchone() == (1,) and cluster.pid("proxy") == proxy
    shown = subprocess.run(["openssl", "s_client", "-showcerts", "-connect", f"127.0.0.1:{cluster.proxy_port}"],
                           stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert new in shown.stdout and old in shown.stdout

    readers = pathlib.Path(f"/proc/{proxy}/task/{proxy}/children").read_text().split()
    assert len(readers) == (os.geteuid() == 0)
    cluster.kill("proxy")
    wait_until(lambda: not any(map(pid_alive, readers)), what="the process that reads the files to exit")
    cluster.helium("proxy", "start")
