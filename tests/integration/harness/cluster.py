"""Starts, kills, inspects and cleans up a Helium cluster under test.

The harness uses the same interfaces as users do. It ends processes by the pids in their pid files. Each cluster gets a
block of ports from a range below the kernel's ephemeral ports.
"""

import contextlib
import fcntl
import hashlib
import itertools
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import socket
import sqlite3
import subprocess
import time
import urllib.error
import urllib.request
from http.client import HTTPConnection

import psycopg

from harness import failpoints

ROOT = pathlib.Path(__file__).resolve().parents[3]
# Every program aborts if it waits for the network, a child process or another lock while it holds the cluster lock.
os.environ |= failpoints.env(check_blocking=True, check_state=True)
os.environ["HELIUM_CONTEXT"] = "local"  # never use the remote server that the developer may have selected
BIN = pathlib.Path(os.environ.get("HELIUM_TEST_BIN", ROOT / "build" / "bin"))
# The system's PostgreSQL, which tests use unless they choose a version. It is 15 on Debian 12, and 17 on Debian 13.
PG_BIN = pathlib.Path(subprocess.check_output([ROOT / "scripts" / "system_postgres"], text=True).strip())
PG_VERSION = int(subprocess.check_output([ROOT / "scripts" / "system_postgres", "--version"], text=True).strip())
os.environ["HELIUM_POSTGRES_DIR"] = "/nonexistent"  # never use the builds that the developer may have downloaded
USER = "cloud_admin"
# All clusters and clients of this process use this password. The user's password file is never touched.
PASSWORD = secrets.token_hex(12)
os.environ |= {"HELIUM_ADMIN_PASSWORD": PASSWORD, "PGPASSWORD": PASSWORD, "PGPASSFILE": "/dev/null/pgpass"}

# The directory with stock servers of other versions, as vNN/bin/postgres.
PG_DISTRIB_DIR = pathlib.Path(subprocess.run([ROOT / "scripts" / "pg_versions", "--dir"], capture_output=True, text=True,
                                             check=True).stdout.strip())

# A cache of the images that pageservers made with initdb. Reusing one saves a cluster a second of CPU time.
INITDB_IMAGES = BIN.parent / "initdb_images"

# HELIUM_TEST_SHARDS=4 gives each project of a cluster with an object store that many shards. The stripes are so small that
# even the catalogs are on all of them.
# Many tests read or damage the objects of their store, so by default not even a bucket is encrypted.
os.environ["HELIUM_STORE_ENCRYPTION"] = "on" if os.environ.get("HELIUM_TEST_ENCRYPT") == "1" else "off"
SHARDS = int(os.environ.get("HELIUM_TEST_SHARDS", 1))

PORTS_PER_CLUSTER = 44
_port_blocks = itertools.count()


def _is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


_reserved = {}  # first port of a block -> the UDP socket that reserves the block


def _reserve(first):
    """Reserves a block of ports until this process exits, so that concurrent test runs skip it."""
    if first in _reserved:
        return True
    reservation = socket.socket(type=socket.SOCK_DGRAM)
    try:
        reservation.bind(("127.0.0.1", first))
    except OSError:
        reservation.close()
        return False
    _reserved[first] = reservation
    return True


def free_port_block():
    """Returns the first of PORTS_PER_CLUSTER consecutive free ports. Each worker tries its own range first."""
    worker = int(re.sub(r"\D", "", os.environ.get("PYTEST_XDIST_WORKER", "gw0")) or 0)
    # Two test runs on one machine rarely start in the same block.
    shift = os.getppid() % 20
    for attempt in range(8 * 59):
        first = 10000 + (worker + attempt // 59) % 8 * 2600 + (next(_port_blocks) + shift) % 59 * PORTS_PER_CLUSTER
        if _reserve(first) and all(_is_free(port) for port in range(first, first + PORTS_PER_CLUSTER)):
            return first
    raise RuntimeError("no free ports for a cluster")


def wait_until(condition, timeout=30, what="the condition", interval=None):
    """Polls until condition() is true and returns its value. Fails after `timeout` seconds.

    Without an `interval` in seconds, the pauses grow, because a poll often starts a process."""
    deadline, pause = time.monotonic() + timeout, 0.03
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {timeout} s waiting for {what}")
        time.sleep(pause if interval is None else interval)
        pause = min(1.4 * pause, 0.3)


def freeze(pid):
    """Sends SIGSTOP, and waits until all threads have stopped. On a busy machine, a thread can serve a request before that."""
    def is_stopped(thread):
        try:
            return (thread / "stat").read_text().rpartition(")")[2].split()[0] in "TZX"
        except OSError:  # the thread has exited
            return True

    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: all(map(is_stopped, pathlib.Path(f"/proc/{pid}/task").iterdir())), 120, f"process {pid} to stop", 0.002)


@contextlib.contextmanager
def frozen(pid):
    """Stops a process for a while. Its kernel still accepts connections and acknowledges data."""
    freeze(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


_cluster_by_port = {}  # port -> the cluster that used it last


def http(method, port, path, body=None, timeout=60):
    """Sends a request with the control plane's token. Returns the JSON of a 2xx response, or raises HTTPError."""
    data = json.dumps(body).encode() if body is not None else None
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data=data, method=method,
                                     headers={"Content-Type": "application/json"})
    if port in _cluster_by_port and (token := _cluster_by_port[port].token()):
        request.add_header("Authorization", f"Bearer {token}")
    with urllib.request.urlopen(request, timeout=timeout) as response:
        text = response.read().decode()
    try:
        return json.loads(text) if text else None
    except json.JSONDecodeError:
        return text


def agent_http(method, endpoint_dir, path, body=None, timeout=60):
    """Like http(), for the agent of an endpoint. It uses the agent's Unix socket if the endpoint has no HTTP port."""
    if port := json.loads((endpoint_dir / "endpoint.json").read_text())["http_port"]:
        return http(method, port, path, body, timeout)
    headers = {"Content-Type": "application/json"}
    with contextlib.suppress(FileNotFoundError):
        credentials = (endpoint_dir.parent.parent / "keys" / "holders" / "control").read_text()
        headers["Authorization"] = "Bearer " + re.search(r"^token (\S+)$", credentials, re.M).group(1)
    with contextlib.closing(HTTPConnection("localhost")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(timeout)
        directory = os.open(endpoint_dir / "sock", os.O_PATH)  # the path may be too long for a socket address
        try:
            connection.sock.connect(f"/proc/self/fd/{directory}/http.sock")
        except FileNotFoundError:
            raise ConnectionRefusedError("the agent is not running") from None
        finally:
            os.close(directory)
        connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
        response = connection.getresponse()
        text = response.read().decode()
    if response.status >= 300:
        raise urllib.error.HTTPError(path, response.status, text, response.headers, None)
    try:
        return json.loads(text) if text else None
    except json.JSONDecodeError:
        return text


def parse_lsn(text):
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)


def format_lsn(lsn):
    return f"{lsn >> 32:X}/{lsn & 0xFFFFFFFF:X}"


def pid_alive(pid):
    try:
        fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except OSError:
        return False
    state, threads = fields[0], int(fields[17])
    return state not in "ZX" or threads > 1  # the first thread can be a zombie before the last one has exited


def readable_initdb_images():
    """Returns the cached initdb images, after letting the pageserver's user read them."""
    images = list(INITDB_IMAGES.glob("initdb_*"))
    for image in images:
        if not image.stat().st_mode & 0o004 and image.stat().st_uid == os.geteuid():
            for path in (*image.rglob("*"), image):  # The image is last, because its mode shows that the rest is done.
                path.chmod(0o755 if path.is_dir() else 0o644)
    return images


def initdb_images_are_reachable():
    """Returns whether a pageserver can follow a link to an image. One that root starts cannot enter /root, for example."""
    return os.geteuid() != 0 or all(each.stat().st_mode & 0o001 for each in (INITDB_IMAGES, *INITDB_IMAGES.resolve().parents))


def give_to_owner_of_parent(path):
    """Lets a running storage daemon use a file or a directory tree that the test has put into the daemon's directory."""
    parent = path.parent.stat()
    for each in (path, *path.rglob("*")):
        os.chown(each, parent.st_uid, parent.st_gid, follow_symlinks=False)


def link_cached_initdb_images(cache):
    """Puts the cached initdb images into a pageserver's cache directory. The pageserver only reads them."""
    if not cache.exists():
        cache.mkdir(mode=0o700, exist_ok=True)
        give_to_owner_of_parent(cache)
    for image in readable_initdb_images():
        with contextlib.suppress(FileExistsError):
            if initdb_images_are_reachable():
                (cache / image.name).symlink_to(image)
            else:
                shutil.copytree(image, cache / image.name)
                subprocess.run(["chmod", "-R", "go=", cache / image.name], check=True)
                give_to_owner_of_parent(cache / image.name)


def cache_initdb_images(cache):
    for image in cache.glob("initdb_*"):
        if image.is_symlink() or image.suffix == ".partial" or (INITDB_IMAGES / image.name).exists():
            continue
        with contextlib.suppress(OSError):  # another test was faster, or another user owns the build directory
            INITDB_IMAGES.mkdir(exist_ok=True)
            copy = INITDB_IMAGES / f".{os.getpid()}-{image.name}"
            shutil.copytree(image, copy)
            copy.rename(INITDB_IMAGES / image.name)


class HeliumError(Exception):
    """Raised when a `helium` command fails. Has the attributes `status` and `stderr`."""

    def __init__(self, arguments, result):
        super().__init__(f"helium {' '.join(arguments)}: exit status {result.returncode}: {result.stderr.strip()}")
        self.status = result.returncode
        self.stderr = result.stderr
        self.stdout = result.stdout


class Cluster:
    proxy_address = "127.0.0.1"
    has_quorum = True  # It has three safekeepers instead of the default, unless its options name a number.

    def __init__(self, directory, start=True, tenant=True, init_options=(), tenant_options=(), run_as=None, bin_dir=BIN,
                 auth=True, first_port=None):
        self.dir = pathlib.Path(directory)
        self.dir.mkdir(parents=True, exist_ok=True)
        self.repo = self.dir / ".helium"
        self.bin = pathlib.Path(bin_dir)
        self.run_as = list(run_as or [])  # a command prefix that changes the user
        self.expected_log = []
        self.first_port = first_port or free_port_block()
        _cluster_by_port.update(dict.fromkeys(range(self.first_port, self.first_port + PORTS_PER_CLUSTER), self))
        self.pageserver_port = self.first_port
        self.pageserver_http = self.first_port + 1
        self.broker_port = self.first_port + 2
        self.broker_http = self.first_port + 3
        self.safekeeper_port = self.first_port + 4
        self.safekeeper_http = self.first_port + 10
        self.endpoint_port = self.first_port + 20
        self.api_port = self.first_port + 40
        self.proxy_port = self.first_port + 42
        self.endpoints = {}
        self.init_options = list(init_options)
        self.auth_options = ["--no-pgpass"] if auth else ["--auth", "off"]
        if start:
            self.init()
            self.start()
        if start and tenant:
            self.create_tenant(*tenant_options)

    # --- the command line

    def run(self, *arguments, check=True, timeout=180, env=None):
        environment = {key: value for key, value in os.environ.items() if key != "HELIUM_REPO_DIR"}
        environment |= env or {}
        if arguments[:2] in (("endpoint", "start"), ("endpoint", "restart")) and not self.pid_file("node").exists():
            self._stop_control_with_other_variables(environment)
        result = subprocess.run([*self.run_as, self.bin / "helium", *arguments], cwd=self.dir, env=environment,
                                stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout)
        if check and result.returncode != 0:
            raise HeliumError(arguments, result)
        return result

    def _stop_control_with_other_variables(self, wanted):
        """An agent inherits its variables from the control plane, which inherits them from the command that starts it."""
        with contextlib.suppress(OSError, ValueError):
            text = pathlib.Path(f"/proc/{self.pid('control')}/environ").read_text()
            current = dict(each.split("=", 1) for each in text.split("\0") if each)
            if any(set(current.get(name, "").split(",")) != set(wanted.get(name, "").split(","))
                   for name in (failpoints.VARIABLE, "HELIUM_COLD", "HELIUM_STATE_SECONDS")):
                self.run("control", "stop")

    def crashes_during(self, *command, **crash):
        """Runs a command in a control plane with these failpoints, which is down afterwards. Returns False if it finished."""
        self.run("control", "stop")
        if self.pid_file("node").exists():  # Otherwise the command starts it.
            self.start_control_to_crash(**crash)
        result = self.run(*command, check=False, env=failpoints.env(**crash))
        assert result.returncode == 0 or "may have taken effect" in result.stderr, result
        self.run("control", "stop", "-m", "immediate")
        return result.returncode != 0

    def helium(self, *arguments, **options):
        return self.run(*arguments, **options).stdout

    def expect_error(self, *arguments, status=1):
        """Runs a command that must fail with a one-line error message and an optional hint. Returns both."""
        result = self.run(*arguments, check=False)
        assert result.returncode == status, f"helium {arguments}: status {result.returncode}, {result.stderr}"
        lines = result.stderr.rstrip("\n").split("\n")
        while lines and lines[0].endswith(" ..."):  # skip progress lines, of which a slow machine prints more
            lines.pop(0)
        first, *rest = lines or [""]
        assert first.startswith("error: "), result.stderr
        if rest and rest[-1].startswith("hint: "):
            rest.pop()
        assert not rest or "last lines of" in first, result.stderr
        return "\n".join(lines) + "\n"

    def port_options(self):
        return ["--pageserver-port", str(self.pageserver_port), "--pageserver-http-port", str(self.pageserver_http),
                "--storage-broker-port", str(self.broker_port), "--storage-broker-http-port", str(self.broker_http),
                "--safekeeper-port", str(self.safekeeper_port), "--safekeeper-http-port", str(self.safekeeper_http),
                "--api-port", str(self.api_port), "--proxy-port", str(self.proxy_port),
                "--endpoint-port", str(self.endpoint_port)]

    def init(self):
        return self.helium("init", *self.port_options(), *self.auth_options, *self.quorum_options(), *self.shard_options(), *self.init_options)

    def shard_options(self):
        is_chosen = "--initial-shards" in self.init_options
        return [] if SHARDS == 1 or is_chosen else ["--initial-shards", str(SHARDS), "--stripe-blocks", "2"]

    def quorum_options(self):
        return ["--num-safekeepers", "3"] if self.has_quorum and "--num-safekeepers" not in self.init_options else []

    def start(self):
        """Starts only storage and the control plane. Tests start their endpoints themselves."""
        return self.helium("start", "--no-endpoints")

    def stop(self, mode="fast"):
        return self.helium("stop", "-m", mode)

    def version_for_tests(self):
        """Returns the version that the harness must ask for to get the system's, or None if that is the default."""
        return PG_VERSION if str(PG_DISTRIB_DIR) in map(str, self.init_options) else None

    def create_tenant(self, *options):
        cache = self.repo / "pageserver_1" / "initdb_cache"
        if not self.run_as:
            link_cached_initdb_images(cache)
        if (version := self.version_for_tests()) and not any(option.startswith("--pg-version") for option in options):
            options += ("--pg-version", str(version))
        output = self.helium("tenant", "create", "--set-default", *options)
        if not self.run_as:
            cache_initdb_images(cache)
        self.tenant_id = re.search(r"tenant ([0-9a-f]{32}) successfully created", output).group(1)
        self.main_id = re.search(r"initial timeline '([0-9a-f]{32})' at Lsn", output).group(1)
        self.initdb_lsn = re.search(r"at Lsn ([0-9A-F]+/[0-9A-F]+)", output).group(1)

    def branch(self, name, ancestor="main", lsn=None):
        """Creates a branch; returns (timeline id, LSN of the branch point)."""
        arguments = ["timeline", "branch", "--branch-name", name, "--ancestor-branch-name", ancestor]
        if lsn:
            arguments += ["--ancestor-start-lsn", lsn]
        output = self.helium(*arguments)
        found = re.search(r"Created timeline '([0-9a-f]{32})' at Lsn (\S+) for tenant", output)
        return found.group(1), found.group(2)

    def endpoint(self, name="main", branch=None, settings=None, start=True, take_over=False, options=()):
        """Creates an endpoint and by default starts it. `branch` defaults to the endpoint's name."""
        endpoint = Endpoint(self, name, branch or name, settings or {})
        endpoint.options = options
        endpoint.create()
        self.endpoints[name] = endpoint
        if start:
            endpoint.start(take_over)
        return endpoint

    # --- daemons as processes

    def pid_file(self, daemon):
        if daemon == "pageserver":
            return self.repo / "pageserver_1" / "pageserver.pid"
        if daemon in ("storage_broker", "control", "proxy", "node"):
            return self.repo / f"{daemon}.pid"
        return self.repo / "safekeepers" / daemon / "safekeeper.pid"

    def pid(self, daemon):
        return int(self.pid_file(daemon).read_text())

    def hold_down(self, daemon):
        """Keeps helium_node from restarting the daemon after its next exit. A command that starts it ends this."""
        pathlib.Path(f"{self.pid_file(daemon)}.stopped").touch()

    @contextlib.contextmanager
    def hold_work_lock(self, name):
        """Holds one of the locks of common/state/work_lock.cc, so that commands which need it wait."""
        with (self.repo / "work_locks").open("r+") as locks:
            fcntl.lockf(locks, fcntl.LOCK_EX, 1, int.from_bytes(hashlib.sha256(name.encode()).digest()[:8], "little") >> 2)
            yield

    def start_control_to_crash(self, **crash):
        """Starts the control plane with these failpoints. It stays down after its crash."""
        self.helium("control", "start", env=failpoints.env(**crash))
        self.hold_down("control")

    def kill(self, daemon):
        """Sends SIGKILL to a daemon such as "pageserver", "storage_broker" or "skN". It stays down."""
        self.hold_down(daemon)
        self.crash(daemon)

    def crash(self, daemon):
        """Like kill(), but helium_node restarts the daemon if it runs."""
        pid = self.pid(daemon)
        os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not pid_alive(pid), what=f"{daemon} to exit", interval=0.01)

    def start_daemon(self, daemon):
        if daemon.startswith("sk"):
            return self.helium("safekeeper", "start", daemon.removeprefix("sk"))
        return self.helium(daemon, "start")

    def restart(self, daemon, pause=0.0):
        self.kill(daemon)
        time.sleep(pause)
        self.start_daemon(daemon)

    def wait_for_attach(self):
        wait_until(lambda: self.run("tenant", "config", check=False).returncode == 0, 60, "the tenant to attach")

    def lose_pageserver_disk(self):
        self.kill("pageserver")
        shutil.rmtree(self.pid_file("pageserver").parent / "tenants")
        self.start_daemon("pageserver")
        self.wait_for_attach()

    # --- HTTP

    def connect_to_api(self):
        return HTTPConnection("127.0.0.1", self.api_port, timeout=180)

    def state_sql(self, statement, *values):
        """Runs a statement on control.db (docs/formats/control_db.md), and returns its rows."""
        with contextlib.closing(sqlite3.connect(self.repo / "control.db", timeout=60)) as state, state:
            return state.execute(statement, values).fetchall()

    def edit_endpoint_record(self, name, **fields):
        """Changes an endpoint in control.db, which bypasses the checks of the commands."""
        assert self.state_sql("UPDATE documents SET body = json_patch(body, ?) WHERE kind = 'endpoint' AND id = ? RETURNING id",
                              json.dumps(fields), name)

    def token(self, holder="control"):
        """Returns the token of a holder such as "endpoint-main" or "safekeeper-1", or None if authentication is off."""
        with contextlib.suppress(FileNotFoundError):
            return re.search(r"^token (\S+)$", (self.repo / "keys" / "holders" / holder).read_text(), re.M).group(1)

    def pageserver(self, method, path, body=None, **options):
        return http(method, self.pageserver_http, path, body, **options)

    def timeline_path(self, timeline_id=None):
        return f"/v1/tenant/{self.tenant_id}/timeline/{timeline_id or self.main_id}"

    def timeline(self, timeline_id=None):
        return self.pageserver("GET", self.timeline_path(timeline_id))

    def checkpoint(self, timeline_id=None):
        return self.pageserver("PUT", self.timeline_path(timeline_id) + "/checkpoint", timeout=300)

    def safekeeper(self, number, method="GET", path=None, body=None):
        return http(method, self.safekeeper_http + number - 1, path or self.timeline_path(), body)

    def wait_for_ingest(self, lsn, timeline_id=None, timeout=60):
        """Waits until the pageserver has ingested the WAL up to `lsn`. Fails if it ingests nothing for `timeout` seconds."""
        def ingested():
            return self.timeline(timeline_id)["last_record_lsn"]

        while parse_lsn(reached := ingested()) < parse_lsn(lsn):
            wait_until(lambda: parse_lsn(ingested()) > parse_lsn(reached), timeout, f"ingest to advance from {reached} towards {lsn}")

    # --- logs

    def files_ending_with(self, suffix):
        """Returns the matching files outside of data directories.

        Unlike Path.rglob(), it skips a directory that is deleted meanwhile, such as that of a temporary compute.
        """
        paths = []
        for directory, subdirectories, names in os.walk(self.repo):
            subdirectories[:] = [name for name in subdirectories if name != "pgdata"]
            paths += [pathlib.Path(directory, name) for name in names if name.endswith(suffix)]
        return paths

    def log_files(self):
        return self.files_ending_with(".log")

    def expect_log(self, *patterns):
        """Allows WARN and ERROR lines that match one of these regular expressions. Any other such line fails the test.

        Each pattern must quote at least two words of a message, because a shorter one would allow unrelated lines.
        """
        for pattern in patterns:
            assert all(re.search(r"\w\W? \W?\w", part) for part in pattern.split("|")), f"{pattern!r} allows too many log lines"
        self.expected_log += patterns

    def unexpected_log_lines(self):
        lines = []
        for path in self.log_files():
            try:
                text = path.read_text(errors="replace")
            except FileNotFoundError:  # its compute has just been deleted
                continue
            for line in text.splitlines():
                try:
                    record = json.loads(line)
                except json.JSONDecodeError:
                    continue
                if not isinstance(record, dict) or record.get("level") not in ("WARN", "ERROR"):
                    continue
                if not any(re.search(pattern, line) for pattern in self.expected_log):
                    lines.append(f"{path.relative_to(self.repo)}: {line}")
        return lines

    def check_logs(self):
        unexpected = self.unexpected_log_lines()
        assert not unexpected, "log lines that no expect_log() allowed:\n" + "\n".join(unexpected[:20])

    # --- cleanup

    def destroy(self):
        """Ends every process of the cluster, whatever state a test left it in."""
        if not self.repo.exists():
            return
        with contextlib.suppress(Exception):
            self.run("stop", "-m", "immediate", check=False, timeout=60)
        for path in self.files_ending_with(".pid"):
            with contextlib.suppress(OSError, ValueError):
                pid = int(path.read_text())
                command = pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()
                if os.fsencode(self.repo) in command:
                    os.kill(pid, signal.SIGKILL)


class Endpoint:
    user = USER
    options = ()  # extra options for `helium endpoint create`

    def __init__(self, cluster, name, branch, settings):
        self.cluster = cluster
        self.name = name
        self.branch = branch
        self.settings = settings

    @property
    def dir(self):
        return self.cluster.repo / "endpoints" / self.name

    def create(self):
        arguments = ["endpoint", "create", self.name, "--branch-name", self.branch, *self.options]
        for setting, value in self.settings.items():
            arguments += ["-c", f"{setting}={value}"]
        self.cluster.helium(*arguments)
        self.read_registration()

    def read_registration(self):
        registration = json.loads((self.dir / "endpoint.json").read_text())
        self.pg_port = registration["pg_port"]
        self.http_port = registration["http_port"]
        self.timeline_id = registration["timeline_id"]

    def start(self, take_over=False):
        return self.cluster.helium("endpoint", "start", self.name, *(["--take-over"] if take_over else []))

    def stop(self, mode="fast", destroy=False):
        return self.cluster.helium("endpoint", "stop", self.name, "-m", mode, *(["--destroy"] if destroy else []))

    def restart(self, mode="fast"):
        self.stop(mode)
        self.start()

    def wipe(self):
        """Deletes all local files of the stopped endpoint and creates the endpoint again."""
        shutil.rmtree(self.dir)
        self.stop("immediate", destroy=True)
        self.create()

    def edit_record(self, **fields):
        self.cluster.edit_endpoint_record(self.name, **fields)

    def kill(self):
        """Kills the agent, and with it every PostgreSQL process."""
        pids = [self.agent_pid, *self.postgres_pids()]
        os.kill(pids[0], signal.SIGKILL)
        wait_until(lambda: not any(map(pid_alive, pids)), what="the compute to exit")

    def replace_machine(self):
        """Simulates the loss of the endpoint's machine and its replacement by a new one."""
        self.kill()
        self.wipe()
        self.start()

    @property
    def agent_pid(self):
        return int((self.dir / "compute_ctl.pid").read_text())

    def postgres_pids(self):
        """Returns the pids of the postmaster and its children."""
        return [pid for pid in _descendants(self.agent_pid) if pid != self.agent_pid]

    def status(self):
        return http("GET", self.http_port, "/v1/status")

    def metric(self, name):
        """Returns the value of the agent's metric helium_compute_NAME."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.http_port}/metrics") as response:
            return float(re.search(rf"^helium_compute_{name} (\S+)$", response.read().decode(), re.M).group(1))

    # --- SQL

    def dsn(self, database="postgres"):
        return f"host=127.0.0.1 port={self.pg_port} user={self.user} password={PASSWORD} dbname={database} connect_timeout=10"

    def connect(self, database="postgres", autocommit=True):
        return psycopg.connect(self.dsn(database), autocommit=autocommit)

    def sql(self, query, *parameters, database="postgres"):
        """Runs one statement and returns its rows, if it has any."""
        with self.connect(database) as connection:
            cursor = connection.execute(query, parameters or None)
            return cursor.fetchall() if cursor.description else None

    def value(self, query, *parameters, database="postgres"):
        return self.sql(query, *parameters, database=database)[0][0]

    def lsn(self):
        """Returns the LSN up to which all WAL is acknowledged."""
        return self.value("SELECT pg_current_wal_flush_lsn()::text")

    def wait_for_sql(self, timeout=60):
        def accepts_queries():
            try:
                return self.value("SELECT 1") == 1
            except psycopg.Error:
                return False
        wait_until(accepts_queries, timeout, f"endpoint {self.name} to accept connections")

    # --- PostgreSQL's own tools

    def tool(self, name, *arguments, check=True, timeout=300, database="postgres"):
        env = os.environ | {"PGHOST": "127.0.0.1", "PGPORT": str(self.pg_port), "PGUSER": self.user, "PGDATABASE": database}
        result = subprocess.run([PG_BIN / name, *arguments], env=env, stdin=subprocess.DEVNULL, capture_output=True,
                                text=True, timeout=timeout)
        if check:
            assert result.returncode == 0, f"{name} {arguments}: {result.stdout[-2000:]}{result.stderr[-2000:]}"
        return result

    def pgbench_init(self, scale=1, *options):
        self.tool("pgbench", "-i", "-q", "-s", str(scale), *options)

    def pgbench(self, seconds=5, clients=4, *options):
        """Runs pgbench to completion and returns the number of transactions."""
        result = self.tool("pgbench", "-n", "-T", str(seconds), "-c", str(clients), "-j", "2", *options,
                           timeout=seconds + 120)
        return int(re.search(r"transactions actually processed: (\d+)", result.stdout).group(1))

    def start_pgbench(self, seconds, clients=4, *options):
        return PgbenchRun(self, seconds, clients, options)

    def check_pgbench_sums(self):
        """Checks the TPC-B invariant and returns the number of history rows."""
        with self.connect(autocommit=False) as connection:
            connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")

            def scalar(query):
                return connection.execute(query).fetchone()[0]
            accounts = scalar("SELECT coalesce(sum(abalance), 0) FROM pgbench_accounts")
            tellers = scalar("SELECT coalesce(sum(tbalance), 0) FROM pgbench_tellers")
            branches = scalar("SELECT coalesce(sum(bbalance), 0) FROM pgbench_branches")
            history = scalar("SELECT coalesce(sum(delta), 0) FROM pgbench_history")
            assert accounts == tellers == branches == history, (accounts, tellers, branches, history)
            return scalar("SELECT count(*) FROM pgbench_history")

    def amcheck(self):
        self.sql("CREATE EXTENSION IF NOT EXISTS amcheck")
        result = self.tool("pg_amcheck", "--heapallindexed", "--parent-check", "--no-dependent-toast", "--all",
                           "--install-missing", check=False)
        assert result.returncode == 0, result.stdout + result.stderr


class PgbenchRun:
    """Runs pgbench in the background. Its log counts the transactions that clients saw committed."""

    def __init__(self, endpoint, seconds, clients, options):
        self.endpoint = endpoint
        env = os.environ | {"PGHOST": "127.0.0.1", "PGPORT": str(endpoint.pg_port), "PGUSER": endpoint.user,
                            "PGDATABASE": "postgres"}
        self.process = subprocess.Popen(
            [PG_BIN / "pgbench", "-n", "-T", str(seconds), "-c", str(clients), "-j", "2", "-P", "1", *options], env=env,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.timeout = seconds + 120

    def finish(self):
        """Waits for pgbench to exit and returns the number of transactions. Fails if a client was aborted."""
        stdout, stderr = self.process.communicate(timeout=self.timeout)
        assert self.process.returncode == 0, stdout[-2000:] + stderr[-3000:]
        return int(re.search(r"transactions actually processed: (\d+)", stdout).group(1))

    def stop(self):
        """Terminates pgbench early."""
        self.process.terminate()
        self.wait_after_server_loss()

    def wait_after_server_loss(self):
        """Waits for pgbench to exit after its server has gone away."""
        stdout, _ = self.process.communicate(timeout=self.timeout)
        found = re.search(r"transactions actually processed: (\d+)", stdout)
        return int(found.group(1)) if found else 0


def _descendants(pid):
    children = {}
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError, IndexError):
            fields = path.read_text().rsplit(")", 1)[1].split()
            if fields[0] not in "ZX":
                children.setdefault(int(fields[1]), []).append(int(path.parent.name))
    found, todo = [], [pid]
    while todo:
        current = todo.pop()
        found.append(current)
        todo += children.get(current, [])
    return found
