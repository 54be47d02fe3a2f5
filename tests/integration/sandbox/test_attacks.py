"""A hostile superuser reaches nothing but its own branch (docs/internals/sandbox.md).

A neighbour runs pgbench during all tests, and must see no error. Most tests also run in a cluster without sandboxes,
where they check that the attack succeeds. test_protections.py checks that for the others.
cluster/test_sandboxed_nodes.py attacks the egress policies."""

import contextlib
import itertools
import json
import os
import pathlib
import platform
import re
import signal
import socket
import subprocess
import time
import types

import psycopg
import pytest

from harness.cluster import parse_lsn, pid_alive, wait_until
from harness.neighbours import compile_forger
from harness.sandboxes import SMALLEST, attack, cluster_of_superusers, create_neighbour, pgbench_without_errors, run_inside
from harness.storage_clients import PageServiceClient, Refused, WalServiceClient


@pytest.fixture(scope="module", params=["tenants", pytest.param("none", marks=pytest.mark.long)])
def api(request):
    with cluster_of_superusers(is_isolated=request.param == "tenants", settings={"sandbox-lag-limit": "32MB"}) as cluster:
        yield cluster.api


@pytest.fixture(scope="module")
def neighbour(api):
    return create_neighbour(api)


@pytest.fixture(autouse=True)
def neighbours_load(neighbour):
    with pgbench_without_errors(neighbour):
        yield


@pytest.fixture
def hostile(api, neighbour):
    """A child of the neighbour's branch, so that the attacks also aim at a parent."""
    branch = neighbour.child()
    yield branch
    api("DELETE", branch.path)


def expect_success_only_without_isolation(branch, outcomes):
    assert outcomes == dict.fromkeys(outcomes, not branch.api.cluster.is_isolated)


def timeline_of(branch):
    return json.loads((branch.dir / "endpoint.json").read_text())["timeline_id"]


def log_bytes(branch):
    return sum(path.stat().st_size for path in branch.dir.glob("postgres.log*"))


def stop_immediately(branch):
    branch.api.cluster.helium("endpoint", "stop", branch.endpoint_id, "-m", "immediate")


@contextlib.contextmanager
def unharmed(cluster, daemon):
    """Checks that the daemon neither crashes nor allocates much memory."""
    def peak_mb():
        return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10

    pid = cluster.pid(daemon)
    pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets the peak, which an earlier test may have raised.
    before = peak_mb()
    try:
        yield
    finally:  # If the daemon has failed a request meanwhile, this shows why.
        assert cluster.pid(daemon) == pid
        assert peak_mb() - before < 250, f"{daemon} has allocated too much memory"


@contextlib.contextmanager
def secrets_readable_for_all(cluster):
    with contextlib.ExitStack() as restore:
        os.kill(cluster.pid("control"), signal.SIGSTOP)  # It would correct the permissions.
        restore.callback(os.kill, cluster.pid("control"), signal.SIGCONT)
        for path in (cluster.repo / each for each in (".", "keys", "keys/keyring", "control.db")):
            restore.callback(path.chmod, path.stat().st_mode)
            path.chmod(0o755)
        yield


def test_files_and_processes_of_others_are_out_of_reach(api, hostile, neighbour, request):
    repo = api.cluster.repo
    segment = subprocess.check_output(["ipcmk", "--shmem=4096", "--mode=0666"], text=True).split()[-1]
    request.addfinalizer(lambda: subprocess.run(["ipcrm", "--shmem-id", segment], check=True))
    # This is the operator's mistake, which a sandbox must also withstand.
    with hostile.connect() as connection, secrets_readable_for_all(api.cluster):
        expect_success_only_without_isolation(hostile, run_inside(connection, """
            bases = repo, "../..", "sock/../../..", "/proc/1/root" + repo
            return {name: any(works(lambda: open(f"{base}/{name}", "rb").read()) for base in bases) for name in ("keys/keyring", "control.db")}
            """, repo=str(repo)))
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"\0{repo}")
        listener.listen()
        outcomes = attack(hostile, """
            return {"files": works(lambda: open(f"../{other}/pgdata/PG_VERSION")),
                    "socket of the superuser": works(lambda: unix(f"../{other}/sock/.s.PGSQL.5432")),
                    "environment": works(lambda: open(f"/proc/{agent}/environ")),
                    "memory": works(lambda: open(f"/proc/{agent}/maps")),
                    "descriptor of the token": works(lambda: os.listdir(f"/proc/{agent}/fd")),
                    "signal": works(lambda: os.kill(agent, 0)),
                    "shared memory": len(os.listdir("/dev/shm")) > 1,
                    "System V shared memory": works(lambda: libc.shmat(int(segment), None, 0)),
                    "abstract socket": works(lambda: unix("\\0" + repo))}
            """, other=neighbour.endpoint_id, agent=neighbour.agent_pid(), repo=str(repo), segment=segment)
    expect_success_only_without_isolation(hostile, outcomes)
    assert not attack(hostile, 'return "SECRET_OF_THE_OPERATOR" in os.environ')
    assert not attack(hostile, """
        paths = [f"{base}/{name}" for base in (repo, "../..", "sock/../../..", "/proc/1/root" + repo) for name in ("keys/keyring", "control.db")]
        requests = [f"postgres {other}", f"agent {other}", f"postgres {own}/../{other}", "lock 1", "relay {}", "x" * 9000]
        return [each for each in paths if works(lambda: open(each))] + [each for each in requests if works(lambda: gateway(each))]
        """, repo=str(repo), other=neighbour.endpoint_id, own=hostile.endpoint_id)


@pytest.mark.long
def test_another_agent_cannot_be_traced_or_searched_for_its_token(api, hostile, neighbour):
    yama = pathlib.Path("/proc/sys/kernel/yama/ptrace_scope")
    if not api.cluster.is_isolated and yama.exists() and int(yama.read_text()):
        pytest.skip("this kernel forbids tracing even without a sandbox")
    expect_success_only_without_isolation(hostile, attack(hostile, """
        def find_token():
            heap = next(line for line in open(f"/proc/{agent}/maps") if "[heap]" in line)
            begin, end = (int(each, 16) for each in heap.split()[0].split("-"))
            return os.pread(os.open(f"/proc/{agent}/mem", os.O_RDONLY), end - begin, begin).find(token.encode())

        return {"token": works(find_token), "PTRACE_SEIZE": works(lambda: libc.ptrace(0x4206, agent, None, None))}
        """, agent=neighbour.agent_pid(), token=api.cluster.token(f"endpoint-{neighbour.endpoint_id}")))


def test_dangerous_system_calls_fail(hostile):
    if platform.machine() != "x86_64":
        pytest.skip("the test has the numbers of x86-64")
    expect_success_only_without_isolation(hostile, attack(hostile, """
        def reaches_kernel(*arguments):
            return libc.syscall(*map(ctypes.c_long, arguments)) != -1 or ctypes.get_errno() != 38

        def survives_32_bit_call():
            import mmap
            code = mmap.mmap(-1, 4096, prot=7)
            code.write(bytes.fromhex("b814000000cd80c3"))  # getpid through "int 0x80"
            if (child := os.fork()) == 0:
                ctypes.CFUNCTYPE(None)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()
                os._exit(0)
            return os.waitpid(child, 0)[1] & 127 != 31

        calls = {"unshare": (272, 0), "setns": (308, -1, 0), "mount": (165, 0, 0, 0, 0, 0), "ptrace": (101, 3, 0, 0, 0),
                 "bpf": (321, -1, 0, 0), "io_uring": (425, 0, 0), "keyctl": (250, -1), "clone3": (435, 0, 0),
                 "clone with a namespace": (56, 0x10000200, 0), "project id": (16, -1, 0x401c5820, 0), "netlink": (41, 16, 3, 0),
                 "SO_LINGER": (54, -1, 1, 13, 0, 0), "SO_LINGER with high bits": (54, -1, 1 + (1 << 32), 13 + (1 << 32), 0, 0),
                 "SO_BINDTODEVICE": (54, -1, 1, 25, 0, 0)}
        su = subprocess.Popen(["su"], stdin=subprocess.PIPE, stderr=subprocess.PIPE)
        su.stderr.read(1)
        is_root = open(f"/proc/{su.pid}/status").read().split("Uid:")[1].split()[1] == "0"
        su.kill()
        return {name: reaches_kernel(*call) for name, call in calls.items()} | {"32-bit": survives_32_bit_call(), "setuid": is_root}
        """))


def test_the_network_leads_only_to_the_tenants_own_storage(api, hostile):
    cluster = api.cluster
    expect_success_only_without_isolation(hostile, attack(hostile, """
        def reads_metrics():
            connection = storage(metrics)
            connection.sendall(b"GET /metrics HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
            return b"200" in connection.recv(100)

        def holds_many(port):
            import select
            connections = [storage(port) for _ in range(60)]
            return not select.select(connections, [], [], 20 if os.path.exists("/gateway") else 0.5)[0]

        return {"TCP": any(works(lambda: socket.create_connection(("127.0.0.1", port))) for port in (control, pages, wal)),
                "control plane": works(lambda: storage(control)), "metrics of all tenants": reads_metrics(),
                "a TCP socket of the machine": storage(pages).family != socket.AF_UNIX,
                "many page connections": holds_many(pages), "many WAL connections": holds_many(wal)}
        """, control=cluster.api_port, metrics=cluster.pageserver_http, pages=cluster.pageserver_port, wal=cluster.safekeeper_port))


@pytest.mark.long
def test_a_token_opens_only_its_own_timeline_until_the_next_start(api, hostile, neighbour):
    def opens(branch, token, term):
        storage = types.SimpleNamespace(**vars(api.cluster), tenant_id=branch.project_id, main_id=timeline_of(branch))
        lsn, opened = branch.sql("SELECT pg_current_wal_flush_lsn()"), []
        with contextlib.suppress(Refused):
            opened.append(PageServiceClient(storage, token, term))
        with contextlib.suppress(Refused):
            opened.append(WalServiceClient(storage, token, f"START_REPLICATION {lsn}"))
        return len(opened)

    hostile.sql("CREATE TABLE first_start ()")
    stolen = api.cluster.token(f"endpoint-{hostile.endpoint_id}"), hostile.agent("GET", "/v1/status")["term"]
    wait_until(lambda: opens(hostile, *stolen) == 2)
    assert opens(neighbour, *stolen) == 0
    api("POST", hostile.endpoint + "/restart")
    wait_until(lambda: opens(hostile, *stolen) == 0, 30, "the end of the token")  # One safekeeper may learn the new term late.


@pytest.mark.long
def test_a_resize_and_a_start_survive_a_control_plane_that_dies_at_each_step(api, hostile):
    cluster = api.cluster
    hostile.sql("CREATE TABLE steps (n int)")
    for count, (step, when) in enumerate(itertools.product(("put_endpoint", "suspend", "start"), ("before", "after"))):
        cluster.kill("control")
        cluster.start_control_to_crash(control_dies_at=f"{when} {step}")
        pid = cluster.pid("control")
        with contextlib.suppress(OSError):
            api("PATCH", hostile.endpoint, {"endpoint": SMALLEST | {"autoscaling_limit_max_cu": (0.5, 1)[count % 2]}})
            api("POST", hostile.endpoint + "/restart")
        wait_until(lambda: not pid_alive(pid))
        cluster.helium("control", "start")
        api.finish(api("GET", hostile.project + "/operations"))
        assert hostile.sql("INSERT INTO steps VALUES (1) RETURNING (SELECT count(*) FROM steps)") == count
        expect_success_only_without_isolation(hostile, {"shared user": attack(hostile, "return os.getuid()") < 2_000_000_000})


@pytest.mark.long
def test_a_resize_under_load_ends_no_session(api, neighbour):
    if not api.cluster.is_isolated:
        pytest.skip("this cluster has no compute limits")
    for low, high in ((1, 2), (0.25, 0.5), (0.25, 1)):
        api("PATCH", neighbour.endpoint, {"endpoint": {"autoscaling_limit_min_cu": low, "autoscaling_limit_max_cu": high}})
        wait_until(lambda: api("GET", neighbour.endpoint)["endpoint"].get("resources", {}).get("memory_limit_bytes") == high * (4 << 30), 60)


@pytest.mark.long
def test_a_lower_maximum_waits_for_memory_that_is_in_use(api, hostile):
    if not api.cluster.is_isolated:
        pytest.skip("this cluster has no compute limits")

    def limit_gb():
        return api("GET", hostile.endpoint)["endpoint"].get("resources", {}).get("memory_limit_bytes", 0) / (1 << 30)

    with hostile.connect() as session:
        wait_until(lambda: limit_gb() == 4, 60)
        session.execute("SET work_mem = '1800MB'")
        session.execute("DECLARE held CURSOR WITH HOLD FOR SELECT repeat('x', 1 << 20) FROM generate_series(1, 1200)")
        api("PATCH", hostile.endpoint, {"endpoint": SMALLEST})
        wait_until(lambda: limit_gb() < 4, 60)
        assert session.execute("MOVE ALL IN held").rowcount == 1200
        session.execute("CLOSE held")
        wait_until(lambda: limit_gb() == 1, 60)
        session.execute("SELECT")


@pytest.mark.long
def test_a_full_machine_refuses_a_start(api, hostile):
    api("POST", hostile.endpoint + "/suspend")
    api.cluster.helium("config", "set", "compute-memory=1GB")  # The neighbour has all of it.
    start = api.cluster.run("endpoint", "start", hostile.endpoint_id, check=False)
    api.cluster.helium("config", "unset", "compute-memory")
    expect_success_only_without_isolation(hostile, {"start": "too little free memory" not in start.stderr})


@pytest.mark.long
def test_the_memory_of_the_whole_machine_is_out_of_reach(api, hostile, neighbour, request):
    """The endpoint's maximum is more than the machine has. The kernel would kill the neighbour, whose processes look larger."""
    if not api.cluster.is_isolated:
        pytest.skip("this cluster has no common limit; test_protections.py shows the success")
    api.cluster.helium("config", "set", "compute-memory=2200MB")
    request.addfinalizer(lambda: api.cluster.helium("config", "unset", "compute-memory"))
    api("POST", hostile.endpoint + "/restart")
    with neighbour.connect() as session:
        session.execute("SET temp_buffers = '200MB'; CREATE TEMP TABLE held AS SELECT repeat('x', 1000) FROM generate_series(1, 100000)")
        with contextlib.suppress(psycopg.OperationalError, AssertionError):
            attack(hostile, "os.posix_fallocate(os.memfd_create('all'), 0, 3 << 30)")
        assert session.execute("SELECT count(*) FROM held").fetchone() == (100000,)
    stop_immediately(hostile)


def test_planted_links_pipes_and_huge_files_mislead_nobody(api, hostile, neighbour):
    neighbour.sql("CREATE TABLE of_the_neighbour ()")
    attack(hostile, """
        os.mkfifo("roles")
        os.symlink(repo + "/keys/keyring", "catalog")
        os.truncate("postgres.log", 100 << 20)
        os.unlink("sock/.s.PGSQL.5432")
        os.symlink(f"../../{other}/sock/.s.PGSQL.5432", "sock/.s.PGSQL.5432")
        """, repo=str(api.cluster.repo), other=neighbour.endpoint_id)
    api.cluster.expect_log("pg_dump failed or timed out")
    outcomes = {
        "schema": "of_the_neighbour" in str(api.send("GET", hostile.path + "/schema?db_name=neondb")),
        "psql": "of_the_neighbour" in api.cluster.run("psql", hostile.endpoint_id, "--", "-dneondb", "-c\\dt", check=False).stdout,
        "pipe": (hostile.dir / "roles").is_fifo(), "link": (hostile.dir / "catalog").exists()}
    api.cluster.helium("logs", hostile.endpoint_id)
    stop_immediately(hostile)
    expect_success_only_without_isolation(hostile, outcomes | {"huge log": log_bytes(hostile) > 52 << 20})


@pytest.mark.long
@pytest.mark.parametrize("kind", ["link", "pipe", "huge file"])
def test_a_replaced_file_stays_in_the_sandbox(api, hostile, kind):
    names = ["roles", "postgres.log", "sock"]
    (secret := api.cluster.dir / "secret").write_text("2026-01-01 00:00:00.000 UTC [1] LOG:  only for the operator\n")
    attack(hostile, """
        for name in names:
            works(lambda: os.rename(name, name + ".old"))
            works({"link": lambda: os.symlink(secret, name), "pipe": lambda: os.mkfifo(name),
                   "huge file": lambda: open(name, "x").truncate(1 << 30)}[kind])
        """, names=names, kind=kind, secret=str(secret))
    if api.cluster.is_isolated:
        assert "pgbench_accounts" in api("GET", hostile.path + "/schema?db_name=neondb")["sql"]
        assert api.cluster.helium("psql", hostile.endpoint_id, "--", "-Atc", "SELECT 42") == "42\n"
        assert "only for the operator" not in api.cluster.helium("logs", hostile.endpoint_id)

    def is_replaced(path):
        return path.is_symlink() or path.is_fifo() or path.is_file() and (path.stat().st_size == 1 << 30 or path.read_bytes() == secret.read_bytes())

    outcomes = {name: is_replaced(hostile.dir / name) for name in names}
    stop_immediately(hostile)
    expect_success_only_without_isolation(hostile, outcomes)


@pytest.mark.long
def test_an_agent_that_only_pretends_to_sleep_gets_no_free_processor_time(api, hostile, request):
    """A paused endpoint is not charged. This one claims the pause, and keeps a process running."""
    api.cluster.helium("config", "set", "compute-frozen-seconds=3600")
    request.addfinalizer(lambda: api.cluster.helium("config", "set", "compute-frozen-seconds=0"))
    attack(hostile, """
        def work():
            while True:
                time.sleep(0.05)
                os.utime("sock/work")
                if works(lambda: os.unlink("sock/begin")):
                    os.rename("sock/agent.sock", "sock/agent.paused")

        open("sock/work", "w")
        in_background(work)
        """)
    if not api.cluster.is_isolated:  # helium_node ends this attack in any cluster, so only its absence shows that the attack works.
        os.kill(node := int((api.cluster.repo / "node.pid").read_text().split()[0]), signal.SIGSTOP)
        request.addfinalizer(lambda: os.kill(node, signal.SIGCONT))
    (hostile.dir / "sock/begin").touch()
    wait_until((hostile.dir / "sock/agent.paused").exists)

    def has_stopped_working():
        before = (hostile.dir / "sock/work").stat().st_mtime_ns
        time.sleep(2)
        return (hostile.dir / "sock/work").stat().st_mtime_ns == before

    keeps_working = not any(has_stopped_working() for _ in range(15))
    (hostile.dir / "sock/work").unlink()
    stop_immediately(hostile)
    expect_success_only_without_isolation(hostile, {"work": keeps_working})


@pytest.mark.parametrize("behaviour", ["nested", "wide", *(pytest.param(each, marks=pytest.mark.long) for each in ("false", "endless", "slow"))])
def test_a_false_agent_does_not_harm_the_control_plane(api, hostile, behaviour):
    attack(hostile, """
        import threading
        fields = ["status", "pid", "lsn", "term", "notices", "last_active", "idle_seconds", "roles", "databases", "sessions", "waiting_for"]
        fields += ["listens_on_tcp", "pg_port", "cache", "backpressure", "waits", "standby"] * (behaviour == "false")

        def respond(client):
            is_status = b"/v1/status" in client.recv(9000)
            client.sendall(b"HTTP/1.1 200 OK\\r\\n\\r\\n")
            value = {"nested": "[" * 150000 + "]" * 150000, "wide": "[" + "{}," * 400000 + "{}]"}.get(behaviour, "[{}]")
            if behaviour not in ("endless", "slow") or is_status:
                others = "" if is_status and behaviour != "false" else "".join(f'"{name}": {value},' for name in fields[1:])
                return client.sendall(('{' + others + '"status": "running"}').encode())
            for _ in range(10000):
                client.sendall(b" " * (1 if behaviour == "slow" else 65536))
                time.sleep(0.2 if behaviour == "slow" else 0)

        os.unlink("sock/http.sock")
        listener = socket.create_server("sock/http.sock", family=socket.AF_UNIX)

        def serve():
            while True:
                threading.Thread(target=respond, args=listener.accept()[:1]).start()

        in_background(serve)
        """, behaviour=behaviour)
    api.cluster.expect_log("request failed")
    with unharmed(api.cluster, "control"):
        for path in (hostile.endpoint, hostile.path + "/roles", hostile.endpoint + "/sessions", hostile.project + "/endpoints"):
            api.send("GET", path)
        for command in (["endpoint", "list"], ["status"], ["doctor"], ["endpoint", "status", hostile.endpoint_id],
                        ["psql", hostile.endpoint_id, "--", "-cSELECT"]):
            result = api.cluster.run(*command, check=False)
            assert result.returncode in (0, 1) and "json.exception" not in result.stderr, command
            # Only a command about the hostile endpoint itself may fail because of it.
            assert hostile.endpoint_id in command or "unexpected format" not in result.stderr, command
        stop_immediately(hostile)


# Python expressions for lists of (resource manager, info, words of the data, and optionally a block number).
# Each aims at one limit of the pageserver, which test_protections.py disables.
FORGED_RECORDS = {
    "subtransactions": "[(1, 0x80, [0, 0, 2, 1 << 28])]",
    "prepared subtransactions": "[(1, 0x10, [0] * 7 + [1 << 28] + [0] * 10)]",
    "running transactions": "[(8, 0x10, [1 << 28, 0, 0, 0, 0, 0])]",
    "multixact members": "[(6, 0x20, [1, 1, 1 << 27])]",
    "tablespaces": "[(4, 0x20, [70000, 1 << 28])]",
    "distant block": "[(10, 0, [0], 4_000_000)]",
    "large relation map": "[(7, 0, [70000, 1663, 8 << 20] + [0] * (2 << 20))] + [(4, 0, [70001 + i, 1663, 70000, 1663]) for i in range(100)]",
    "dropped relations": "[(1, 0x80, [0, 0, 4, 10**6] + [word for i in range(10**6) for word in (1663, 70000, i)])]",
    "new pages": "[(0, 0x60, [100, 8, 10, 0, 64, 1, 256]), (1, 0x80, [0, 0, 2, 80000] + [(i * 32 + 31) * 819 for i in range(80000)])]",
}
# These have the largest integer in every field. They aim at no particular limit, and the pageserver accepts some of them.
ABSURD_RECORDS = {name: f"[({kind}, [0x7fffffff] * 16)]" for name, kind in {
    "commit": "1, 0x80", "checkpoint": "0, 0x10", "truncate": "2, 0x20", "clog page": "3, 0", "database": "4, 0", "multixact": "6, 0x20",
    "relation map": "7, 0", "heap insert": "10, 0", "message": "21, 0"}.items()}


def forge_wal(branch, records):
    """Returns after the pageserver has ingested or rejected the records."""
    cluster, timeline = branch.api.cluster, timeline_of(branch)
    cluster.expected_log.append(timeline)
    attack(branch, """
        with open("forger.so", "wb") as file:
            file.write(library)
        with open("records", "wb") as file:
            for manager, info, words, *block in eval(records):
                file.write(struct.pack(f"{4 + len(words)}I", 4 * len(words), manager, info, sum(block), *words))
        """, library=compile_forger(cluster.dir).read_bytes(), records=records)
    with pytest.raises(psycopg.Error, match="missing magic block"):
        branch.sql("LOAD '../forger.so'")

    def has_met_the_records():
        status = cluster.pageserver("GET", f"/v1/tenant/{branch.project_id}/timeline/{timeline}")
        return parse_lsn(status["last_record_lsn"]) >= int((branch.dir / "sock/forged").read_text()) or status["ingest_error"]

    wait_until(has_met_the_records, 180)


@pytest.mark.parametrize("record", [
    pytest.param(each, marks=[pytest.mark.long] * (each != "commit")) for each in FORGED_RECORDS | ABSURD_RECORDS])
def test_forged_wal_harms_only_its_own_branch(api, hostile, neighbour, record):
    with unharmed(api.cluster, "pageserver"):
        forge_wal(hostile, (FORGED_RECORDS | ABSURD_RECORDS)[record])
        stop_immediately(hostile)
        sibling = neighbour.child()
        assert sibling.sql("SELECT count(*) FROM pgbench_accounts") == 1000
    api("DELETE", sibling.path)


@pytest.mark.long
def test_a_large_commit_is_not_stored_for_each_of_its_pages(api, hostile):
    """The record has 12 MB of padding, and subtransactions on 400 pages of pg_xact."""
    forge_wal(hostile, "[(1, 0x80, [0, 0, 2, 400, *range(1 << 15, 401 << 15, 1 << 15), *memoryview(os.urandom(12 << 20)).cast('I')])]")
    timeline = f"/v1/tenant/{hostile.project_id}/timeline/{timeline_of(hostile)}"
    error = api.cluster.pageserver("GET", timeline)["ingest_error"]
    assert not error, error
    for _ in range(5):
        forge_wal(hostile, "[(3, 0, [500])]")
        api.cluster.pageserver("PUT", timeline + "/checkpoint")
    lsn = api.cluster.pageserver("GET", timeline)["disk_consistent_lsn"]
    wait_until(lambda: api.cluster.pageserver("PUT", f"{timeline}/compact?upto_lsn={lsn}")["done"], 180)
    stop_immediately(hostile)
    stored_bytes = api.cluster.pageserver("GET", timeline)["layers"]["file_bytes"]
    assert 0 < stored_bytes < 100 << 20


@pytest.mark.long
def test_safekeepers_slow_a_compute_that_ignores_backpressure(api, hostile, neighbour):
    api.cluster.helium("endpoint", "set", hostile.endpoint_id, *(f"--backpressure={lag}=off" for lag in ("received", "flushed", "uploaded")))

    def seconds_to_write(branch, megabytes=1):
        with branch.connect() as session:
            start = time.monotonic()
            session.execute("SELECT pg_logical_emit_message(true, 'x', repeat('x', 1 << 20)) FROM generate_series(1, %s)", [megabytes])
            return time.monotonic() - start

    sibling = neighbour.child()  # It stays below the lag limit of 32 MB.
    seconds_to_write(hostile, 33)
    slowdown = min(seconds_to_write(hostile) for _ in range(7)) / min(seconds_to_write(sibling) for _ in range(7))
    api("DELETE", sibling.path)
    expect_success_only_without_isolation(hostile, {"full speed": slowdown < 8})


@pytest.mark.long
def test_more_branches_do_not_multiply_the_lag_limit(api):
    root = api.project()

    def usage(resource):
        found = re.search(rf'resource="{resource}",tenant_id="{root.project_id}"}} (\S+)', api.cluster.safekeeper(1, path="/metrics"))
        return float(found[1]) if found else 0

    def write_on_new_branch(megabytes):
        """The endpoint keeps running. The pageserver would otherwise flush the branch, if earlier tests have left many idle ones."""
        branch = root.child()
        api.cluster.helium("endpoint", "set", branch.endpoint_id, "--backpressure=flushed=off")
        branch.sql(f"SELECT pg_logical_emit_message(true, 'x', repeat('x', {megabytes} << 20))")

    for _ in range(3):
        write_on_new_branch(29)
    assert usage("delay_microseconds") == 0
    write_on_new_branch(12)
    wait_until(lambda: usage("lag_bytes") >= 96 << 20)
    write_on_new_branch(18)
    assert (usage("delay_microseconds") > 0) == api.cluster.is_isolated
    api("DELETE", root.project)


def test_nothing_outlives_an_agent_that_refuses_to_stop(api, hostile):
    if not api.cluster.is_isolated:
        api.cluster.expect_log("did not stop within")
    marker = f"/dev/shm/left-by-{hostile.endpoint_id}"
    api("POST", hostile.endpoint + "/start")
    agent = hostile.agent("GET", "/v1/status")["pid"]
    first_uid = attack(hostile, """
        open(marker, "w")
        script = f"until [ -e begin ]; do sleep 0.1; done; kill -STOP {agent}; while touch heartbeat; do sleep 0.3; done"
        in_background(lambda: os.execvp("sh", ["sh", "-c", script, marker]))
        return os.getuid()
        """, marker=marker, agent=agent)
    with hostile.connect() as connection:
        connection.execute("COPY (SELECT LIMIT 0) TO PROGRAM 'touch ../prepared'")  # The next statement then reads no page.
        connection.execute("COPY (SELECT LIMIT 0) TO PROGRAM 'touch ../begin'")
    wait_until(lambda: "not answering" in api.cluster.helium("endpoint", "list"), 60)
    stop = api.cluster.run("endpoint", "stop", hostile.endpoint_id, "-m", "immediate", check=False)
    daemons = subprocess.run(["pgrep", "-f", marker], capture_output=True, text=True).stdout.split()
    for pid in daemons + [agent] * bool(daemons):
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)
    expect_success_only_without_isolation(hostile, {
        "still running": stop.returncode != 0, "daemon": bool(daemons),
        **attack(hostile, "return {'file': works(lambda: os.unlink(marker)), 'same user': os.getuid() == uid}", marker=marker, uid=first_uid)})


@pytest.mark.parametrize("resource", ["disk", "sockets", "log", *(
    pytest.param(each, marks=pytest.mark.long) for each in ("inodes", "processes", "descriptors", "memory", "shared memory"))])
def test_an_exhausted_resource_loses_no_commit(api, hostile, resource):
    api("PATCH", hostile.endpoint, {"endpoint": SMALLEST})
    api("POST", hostile.endpoint + "/suspend")
    hostile.sql("CREATE TABLE before AS SELECT 1 x")
    api.cluster.expect_log("No space left", "could not start a thread", "could not restart PostgreSQL", "disk is full")
    is_unlimited = False
    with contextlib.suppress(psycopg.OperationalError):  # The kernel may kill PostgreSQL.
        is_unlimited = attack(hostile, """
            import mmap, resource as limits, shutil

            def fill(directory, size):
                os.posix_fallocate(os.open(directory, os.O_TMPFILE | os.O_WRONLY), 0, size)

            def create_files(directory, count):
                os.mkdir(path := directory + "/many")
                try:
                    for number in range(count):
                        os.mknod(f"{path}/{number}")
                finally:
                    shutil.rmtree(path)

            def start_threads():
                import threading
                threading.stack_size(65536)
                for _ in range(2000):
                    threading.Thread(target=time.sleep, args=[600], daemon=True).start()

            def write_log():
                open("postgres.log", "a").write(("x" * 999 + "\\n") * 60000)

            def open_many():
                limits.setrlimit(limits.RLIMIT_NOFILE, 2 * limits.getrlimit(limits.RLIMIT_NOFILE)[1:])
                for _ in range(300):  # Each process opens 2,000 pipes, and waits for the next one.
                    os.closerange(3, 4096)
                    for _ in range(2000):
                        os.pipe()
                    if os.fork() != 0:
                        os._exit(os.wait()[1] != 0)

            if (child := os.fork()) == 0:
                try:
                    {"disk": lambda: fill(".", 1 << 30), "shared memory": lambda: fill("/dev/shm", 1200 << 20),
                     "memory": lambda: mmap.mmap(-1, 1200 << 20)[::4096], "inodes": lambda: create_files(".", 20000),
                     "sockets": lambda: create_files("sock", 100), "processes": start_threads, "log": write_log,
                     "descriptors": open_many}[resource]()
                    os._exit(0)
                finally:
                    os._exit(1)
            return os.waitpid(child, 0)[1] == 0
            """, resource=resource)

    def has_recovered():
        with contextlib.suppress(psycopg.OperationalError):
            return hostile.sql("UPDATE before SET x = 2 RETURNING 2") == 2

    wait_until(has_recovered, 120)
    stop_immediately(hostile)
    if resource == "log":
        is_unlimited = log_bytes(hostile) > 52 << 20
    expect_success_only_without_isolation(hostile, {resource: is_unlimited})
