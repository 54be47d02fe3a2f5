"""The servers that bench/run and bench/cache compare, and what their processes cost."""

import contextlib
import os
import pathlib
import pwd
import re
import subprocess
import time

ROOT = pathlib.Path(__file__).resolve().parent.parent
PG_BIN = pathlib.Path(subprocess.check_output([ROOT / "scripts" / "system_postgres"], text=True).strip())
COMMON_SETTINGS = {"shared_buffers": "256MB", "max_connections": "60", "max_wal_size": "4GB", "autovacuum": "off",
                   "checkpoint_timeout": "30min"}


def as_user(command):
    """PostgreSQL refuses to run as root."""
    if os.geteuid() != 0:
        return [str(part) for part in command]
    return ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", *(str(part) for part in command)]


class StockServer:
    """PostgreSQL on a local directory, perhaps with synchronous receivers."""

    def __init__(self, directory, port, receivers=0, settings=COMMON_SETTINGS):
        self.settings = settings
        self.dir = directory
        self.pg_port = port
        self.receivers = receivers
        self.processes = []

    def start(self):
        self.dir.mkdir()
        if os.geteuid() == 0:
            user = pwd.getpwnam("postgres")
            os.chown(self.dir, user.pw_uid, user.pw_gid)
        data = self.dir / "data"
        subprocess.run(as_user([PG_BIN / "initdb", "-D", data, "-U", "cloud_admin", "--auth=trust", "-E", "UTF8",
                                "--locale=C.UTF-8"]), check=True, stdout=subprocess.DEVNULL)
        settings = self.settings | {"port": self.pg_port, "unix_socket_directories": "", "listen_addresses": "127.0.0.1"}
        if self.receivers:
            names = ", ".join(f"r{n}" for n in range(self.receivers))
            settings["synchronous_standby_names"] = f"ANY {self.receivers // 2 + 1} ({names})"
        options = [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
        self.command = as_user([PG_BIN / "postgres", "-D", data, *options])
        self.launch()
        wait_for_sql(self)  # a receiver gives up when its first connection is refused
        for n in range(self.receivers):
            target = self.dir / f"received{n}"
            subprocess.run(as_user(["mkdir", target]), check=True)
            self.processes.append(subprocess.Popen(
                as_user([PG_BIN / "pg_receivewal", "-D", target, "--synchronous", "-d",
                         f"host=127.0.0.1 port={self.pg_port} user=cloud_admin application_name=r{n}"]),
                stderr=subprocess.DEVNULL))
        deadline = time.monotonic() + 30
        query = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        while self.receivers and tool(self, "psql", "-XAtc", query).stdout.strip() != str(self.receivers):
            if time.monotonic() > deadline:
                raise RuntimeError("the synchronous receivers did not connect")
            time.sleep(0.1)

    def launch(self):
        """Starts the server. It may be called again after stop()."""
        self.processes = [subprocess.Popen(self.command, stderr=subprocess.DEVNULL, stdout=subprocess.DEVNULL)]

    def stop(self):
        for process in reversed(self.processes):
            process.terminate()
        for process in self.processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(20)
            if process.poll() is None:
                process.kill()


def tool(server, name, *arguments, check=True):
    env = os.environ | {"PGHOST": "127.0.0.1", "PGPORT": str(server.pg_port), "PGUSER": "cloud_admin", "PGDATABASE": "postgres"}
    result = subprocess.run([PG_BIN / name, *arguments], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if check and result.returncode != 0:
        raise RuntimeError(f"{name}: {result.stderr[-1000:]}")
    return result


def wait_for_sql(server, timeout=30):
    deadline = time.monotonic() + timeout
    while tool(server, "psql", "-XAtc", "SELECT 1", check=False).returncode != 0:
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out waiting for a server on port {server.pg_port}")
        time.sleep(0.1)


def tps(server, seconds, clients, *options):
    output = tool(server, "pgbench", "-n", "-T", str(seconds), "-c", str(clients), "-j", str(min(clients, 2)), *options).stdout
    return float(re.search(r"tps = ([\d.]+)", output).group(1))


def sql(server, statement):
    return tool(server, "psql", "-XAtc", statement).stdout.strip()


def timed(action, *arguments):
    """Returns the action's result and its seconds."""
    begin = time.perf_counter()
    return action(*arguments), time.perf_counter() - begin


def measure_seconds(action, *arguments):
    return timed(action, *arguments)[1]


def processes(server):
    """Returns {kind: pids} of a Stock or of an endpoint with its cluster."""
    if isinstance(server, StockServer):
        postmaster, *receivers = (process.pid for process in server.processes)
        children = subprocess.run(["pgrep", "-P", str(postmaster)], capture_output=True, text=True).stdout.split()
        return {"postgres": [postmaster, *map(int, children)]} | ({"receivers": receivers} if receivers else {})
    pid = server.cluster.pid
    return {"postgres": server.postgres_pids(), "agent": [server.agent_pid], "safekeepers": [pid(f"sk{n}") for n in (1, 2, 3)],
            "pageserver": [pid("pageserver")], "broker": [pid("storage_broker")]}


def threads_of(pid):
    """Returns the threads of a process, or an empty list if it has exited."""
    try:
        return list(pathlib.Path(f"/proc/{pid}/task").iterdir())
    except FileNotFoundError:
        return []


def cpu_seconds(pid):
    return time.clock_gettime(~pid << 3 | 2)  # clock_getcpuclockid(3)


def usage(pids):
    """Returns {pid: (CPU seconds, context switches)} so far, for the processes that are still running."""
    found = {}
    for pid in pids:
        with contextlib.suppress(OSError):
            statuses = "".join((thread / "status").read_text() for thread in threads_of(pid))
            found[pid] = (cpu_seconds(pid), sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", statuses))))
    return found


def usage_per_second(server, seconds):
    """Returns {kind: (CPU seconds, context switches)} per second, measured over `seconds`."""
    kinds = processes(server)
    before = {kind: usage(pids) for kind, pids in kinds.items()}
    elapsed = measure_seconds(time.sleep, seconds)
    after = {kind: usage(before[kind]) for kind in kinds}
    return {kind: tuple(sum(now[i] - before[kind][pid][i] for pid, now in after[kind].items()) / elapsed for i in (0, 1))
            for kind in kinds}


def pin_to_separate_cores(servers):
    """Pins computes and clients to half of the cores, and storage and receivers to the rest. Children inherit this."""
    cores = sorted(os.sched_getaffinity(0))
    compute, storage = cores[:len(cores) // 2], cores[len(cores) // 2:]
    os.sched_setaffinity(0, compute)
    for server in servers:
        for kind, pids in processes(server).items():
            for thread in (thread for pid in pids for thread in threads_of(pid)):
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), compute if kind in ("postgres", "agent") else storage)
