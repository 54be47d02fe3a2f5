"""Injects faults into a cluster: kills and freezes processes, breaks links, and lets computes replace each other.

heal() undoes all faults and checks that no daemon exited by itself. Processes are identified by their pid files.
"""

import contextlib
import json
import os
import random
import signal
import subprocess
import time

import psycopg

from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.cluster import HeliumError, http, pid_alive
from network import ProxiedCluster

ENDPOINTS = ("a", "b")

# A test fails after this many seconds without any progress. On an idle machine each step takes a second or two.
PROGRESS_TIMEOUT_S = 120


def fault_seed():
    """Returns HELIUM_FAULT_SEED or a new random seed. Prints the seed so that a failure can be replayed."""
    seed = int(os.environ.get("HELIUM_FAULT_SEED") or random.SystemRandom().randrange(1 << 32))
    print(f"HELIUM_FAULT_SEED={seed}", flush=True)
    return seed


def wait_for_progress(count, increase, what, describe_state=None):
    """Waits until count() has increased by `increase`. Fails if it does not increase at all for PROGRESS_TIMEOUT_S seconds."""
    first = last = count()
    deadline = time.monotonic() + PROGRESS_TIMEOUT_S
    while last - first < increase:
        time.sleep(0.01)
        current = count()
        if current > last:
            last, deadline = current, time.monotonic() + PROGRESS_TIMEOUT_S
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: no progress for {PROGRESS_TIMEOUT_S} s, {last - first} of {increase}"
                                 + (f"; {describe_state()}" if describe_state else ""))


class System:
    def __init__(self, make_cluster_of, settings=None):
        self.cluster = make_cluster_of(ProxiedCluster, endpoints=ENDPOINTS)
        self.cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
        self.network = self.cluster.network
        self.endpoints = [self.cluster.proxied_endpoint(name, settings=settings) for name in ENDPOINTS]
        self.endpoints[0].start()
        self.killed = set()
        self.frozen = []  # pids
        self.starting = []  # (endpoint, process of `helium endpoint start`)
        self.replacing = None  # (arguments, process) of `helium admin safekeeper replace`

    # --- members of the cluster

    def safekeepers(self):
        """Returns the names of the active safekeepers, without those that were replaced."""
        config = json.loads((self.cluster.repo / "config.json").read_text())
        return [f"sk{each['id']}" for each in config["safekeepers"] if each.get("role", "active") == "active"]

    def daemons(self):
        return [*self.safekeepers(), "pageserver", "storage_broker"]

    # --- processes

    def pid_of(self, name):
        """Returns the pid of a daemon or agent, or None if it is not running."""
        with contextlib.suppress(OSError, ValueError):
            pid = self.cluster.endpoints[name].agent_pid if name in ENDPOINTS else self.cluster.pid(name)
            return pid if pid_alive(pid) else None
        return None

    def kill(self, name):
        """Sends SIGKILL. For an endpoint the signal goes to the agent, and PostgreSQL dies with it."""
        self.killed.add(name)
        if pid := self.pid_of(name):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def kill_postmaster(self, name):
        """Sends SIGKILL to the postmaster. The agent then restarts the compute."""
        with contextlib.suppress(OSError, ValueError, KeyError):
            os.kill(self.cluster.endpoints[name].status()["postgres_pid"], signal.SIGKILL)

    def freeze(self, name):
        """Sends SIGSTOP. For an endpoint the signal goes to the agent and to PostgreSQL."""
        pid = self.pid_of(name)
        if pid is None:
            return
        pids = [pid, *(self.cluster.endpoints[name].postgres_pids() if name in self.cluster.endpoints else [])]
        for each in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(each, signal.SIGSTOP)
                self.frozen.append(each)

    def freeze_agent(self, name):
        """Sends SIGSTOP to an endpoint's agent only. PostgreSQL keeps running, but its requests get no response."""
        if pid := self.pid_of(name):
            os.kill(pid, signal.SIGSTOP)
            self.frozen.append(pid)

    def thaw(self):
        # Resume the backends first, so that they can act before their agent learns that it was replaced.
        for pid in reversed(self.frozen):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
        self.frozen.clear()

    # --- computes

    def begin_start(self, name):
        """Starts an endpoint in the background to take over the branch. The start may fail while faults are active."""
        self.starting.append((name, self.in_background("endpoint", "start", name, "--take-over")))

    def in_background(self, *arguments):
        return subprocess.Popen([self.cluster.bin / "helium", *arguments], cwd=self.cluster.dir,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                env={key: value for key, value in os.environ.items() if key != "HELIUM_REPO_DIR"})

    def finish_starts(self):
        """Waits for the background starts. Returns (endpoint, message) for each one that failed."""
        failed = []
        for name, process in self.starting:
            _, stderr = process.communicate(timeout=2 * PROGRESS_TIMEOUT_S)
            if process.returncode != 0:
                failed.append((name, stderr))
        self.starting.clear()
        return failed

    def running_endpoints(self):
        running = []
        for endpoint in self.endpoints:
            with contextlib.suppress(OSError, ValueError):
                status = http("GET", endpoint.http_port, "/v1/status", timeout=5)
                if status["status"] == "running":
                    running.append((status["term"], endpoint))
        return [endpoint for _, endpoint in sorted(running, key=lambda each: each[0])]

    def writable_endpoint(self, rng):
        """Returns an endpoint that can commit, trying the highest term first. Starts one if none can."""
        deadline = time.monotonic() + PROGRESS_TIMEOUT_S
        reasons = []
        while time.monotonic() < deadline:
            for endpoint in reversed(self.running_endpoints()):
                try:
                    endpoint.sql("CREATE TABLE IF NOT EXISTS probes (at timestamptz); INSERT INTO probes VALUES (now())")
                    return endpoint
                except psycopg.Error as error:
                    reasons.append(f"{endpoint.name}: {error}")
            alive = [endpoint for endpoint in self.endpoints if self.pid_of(endpoint.name)]
            if not alive:
                with contextlib.suppress(HeliumError):  # a predecessor may still be exiting
                    rng.choice(self.endpoints).start()
            time.sleep(0.05)
        raise AssertionError(f"no endpoint can commit: {reasons[-3:]}")

    # --- safekeepers

    def begin_replacement(self, old):
        """Starts replacing a safekeeper by a new one with an empty disk, while faults are active."""
        config = json.loads((self.cluster.repo / "config.json").read_text())
        new = max(each["id"] for each in config["safekeepers"]) + 1
        arguments = ("safekeeper", "replace", old.removeprefix("sk"), str(new))
        self.replacing = (arguments, self.in_background(*arguments))
        return f"sk{new}"

    def finish_replacement(self, rng):
        """Completes the replacement. If the first command failed or is killed here, a second command resumes its
        work."""
        if self.replacing is None:
            return
        arguments, process = self.replacing
        self.replacing = None
        if rng.random() < 0.5:
            process.kill()
        _, message = process.communicate(timeout=2 * PROGRESS_TIMEOUT_S)
        deadline = time.monotonic() + PROGRESS_TIMEOUT_S
        while process.returncode != 0:
            process = self.in_background(*arguments)
            _, message = process.communicate(timeout=2 * PROGRESS_TIMEOUT_S)
            assert time.monotonic() < deadline or process.returncode == 0, f"{' '.join(arguments)}: {message}"

    # --- the end of a round

    def heal(self):
        """Repairs the network, resumes frozen processes and restarts killed ones. The branch's primary may have
        changed."""
        self.thaw()
        self.network.heal()
        stopped = {name for name in self.daemons() if self.pid_of(name) is None}
        assert stopped <= self.killed, f"daemons exited unexpectedly: {sorted(stopped - self.killed)}"
        self.killed.clear()
        if stopped:
            self.cluster.start()
        return self.finish_starts()
