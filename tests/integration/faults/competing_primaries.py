"""Clients and rules for tests in which two computes compete for one branch.

The clients record when each response arrived and which compute sent it. Terms define the order of computes. Once a
later term has acknowledged a commit, a compute of an earlier term must not acknowledge any transaction that began after
that, and must not read pages from storage. There are no leases, so it may serve data from its own memory until it
learns that it was replaced. At that point it logs "fenced" and must serve nothing more.

These rules apply to computes on two machines, which conftest.py simulates. On one machine the new primary kills the old
one. A `compute_run` in the code is one run of PostgreSQL, from its start to its exit.
"""

import dataclasses
import json
import os
import pathlib
import threading
import time

import psycopg

SYNC, ASYNC, HOT, COLD = "commit", "asynchronous commit", "read from memory", "read from storage"
COLD_TABLES = 80
COLD_READ_INTERVAL_S = 0.1  # slow enough that a run still has unread tables when its successor starts


def create_tables(endpoint):
    endpoint.sql("CREATE TABLE writes (compute_run text, kind text, client int, n int, filler text)")
    with endpoint.connect() as connection:
        for number in range(COLD_TABLES):
            connection.execute(f"CREATE TABLE cold_{number} AS SELECT i, repeat('x', 500) AS filler FROM generate_series(1, 300) AS i")


@dataclasses.dataclass
class Event:
    """A request for which a client received a response. Times come from time.time(), as in the logs."""

    kind: str
    compute_run: tuple  # (endpoint, pid of the postmaster)
    invoked: float
    completed: float
    seen: object = None  # for a read: the runs whose rows it saw


def runs_in_logs(endpoints):
    """Parses the logs. Returns {run: term} and {run: time at which its end was logged}."""
    terms, ends = {}, {}
    for endpoint in endpoints:
        for line in (endpoint.dir / "compute.log").read_text().splitlines():
            try:
                record = json.loads(line)
            except json.JSONDecodeError:
                continue
            if record["msg"] == "PostgreSQL accepts connections":
                compute_run = (endpoint.name, record["pid"])
                terms[compute_run] = record["term"]
            elif record["msg"].startswith("fenced: another compute") and "term" in record:
                for compute_run, term in terms.items():
                    if compute_run[0] == endpoint.name and term == record["term"]:
                        ends[compute_run] = parse_time(record["ts"])
    return terms, ends


def parse_time(text):
    import datetime
    return datetime.datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp()


def violations(events, terms, ends):
    """Returns a description of each violation of the rules in the module docstring."""
    found = []
    first_commit = {}  # term -> when its first commit was acknowledged
    for event in events:
        if event.kind == SYNC:
            term = terms[event.compute_run]
            first_commit[term] = min(first_commit.get(term, event.completed), event.completed)
    for event in events:
        term = terms.get(event.compute_run)
        if term is None:
            found.append(f"{event}: its compute never logged that it was ready")
            continue
        if event.kind in (SYNC, COLD):
            later = [t for t, at in first_commit.items() if t > term and at < event.invoked]
            if later:
                found.append(f"term {term}: {event.kind} {event.invoked:.6f}..{event.completed:.6f} of {event.compute_run}, after term "
                             f"{later[0]} had committed at {first_commit[later[0]]:.6f}")
        if event.invoked > ends.get(event.compute_run, float("inf")):
            found.append(f"term {term}: {event.kind} at {event.invoked:.6f} after its end at {ends[event.compute_run]:.6f}")
        for other in event.seen or ():
            if terms.get(other, 0) > term:
                found.append(f"term {term}: {event.kind} saw rows of term {terms[other]}")
    return found


class WorkloadClient(threading.Thread):
    """A client that uses one endpoint until it is stopped. It reconnects when that endpoint restarts."""

    def __init__(self, workload, endpoint, kind, number):
        super().__init__(daemon=True, name=f"{kind} on {endpoint.name}")
        self.workload, self.endpoint, self.kind, self.number = workload, endpoint, kind, number
        self.n = 0
        self.acknowledged = 0
        self.exception = None
        self.last_error = None
        self.connection = None

    def run(self):
        try:
            while not self.workload.stopping.is_set():
                try:
                    compute_run = self.connect()
                    while not self.workload.stopping.wait(self.workload.delay_s):
                        self.run_operation(compute_run)
                except psycopg.Error as error:
                    self.last_error = error
                    if self.connection is not None:
                        self.connection.close()
                    self.workload.stopping.wait(0.02 + self.workload.delay_s)
        except Exception as error:  # noqa: BLE001: reported to the test
            self.exception = error

    def connect(self):
        self.connection = None
        self.connection = psycopg.connect(self.endpoint.dsn().replace("connect_timeout=10", "connect_timeout=3"), autocommit=True)
        backend = self.connection.info.backend_pid
        if self.kind == ASYNC:
            self.connection.execute("SET synchronous_commit = off")
        try:
            parent = int(pathlib.Path(f"/proc/{backend}/stat").read_text().rsplit(")", 1)[1].split()[1])
        except OSError as error:
            raise psycopg.OperationalError(f"the backend is gone: {error}") from error
        if parent == 1:
            raise psycopg.OperationalError("the postmaster is gone")
        return (self.endpoint.name, parent)

    def run_operation(self, compute_run):
        seen = None
        invoked = time.time()
        if self.kind in (SYNC, ASYNC):
            self.n += 1
            self.workload.record_outcome(compute_run, self.kind, self.number, self.n, "begun")
            self.connection.execute("INSERT INTO writes VALUES (%s, %s, %s, %s, %s)",
                                    [json.dumps(compute_run), self.kind, self.number, self.n, "x" * (self.n % 300)])
            self.workload.record_outcome(compute_run, self.kind, self.number, self.n, "ack")
        elif self.kind == HOT:
            rows = self.connection.execute("SELECT DISTINCT compute_run FROM writes").fetchall()
            seen = [tuple(json.loads(row[0])) for row in rows]
        else:
            table = self.workload.next_cold_table(compute_run)
            if table is None:
                self.workload.stopping.wait(COLD_READ_INTERVAL_S)
                return
            invoked = time.time()
            self.workload.attempts.append((compute_run, invoked))
            rows = self.connection.execute(f"SELECT count(*) FROM cold_{table} WHERE i > 0").fetchone()[0]
            assert rows == 300, rows
            self.workload.stopping.wait(COLD_READ_INTERVAL_S)
        self.acknowledged += 1
        self.workload.events.append(Event(self.kind, compute_run, invoked, time.time(), seen))


class Workload:
    """All clients of both endpoints. Responses are recorded in `events`, and acknowledged rows also in a synced
    file."""

    def __init__(self, endpoints, directory, delay_s):
        self.delay_s = delay_s  # the time between two requests of a client
        self.endpoints = endpoints
        self.stopping = threading.Event()
        self.events = []
        self.attempts = []  # (run, time) of each read from storage, with or without a response
        self.rows = {}  # (run, kind, client, n) -> "begun" | "ack"
        self.lock = threading.Lock()
        self.cold = {}
        self.cold_reads_paused = False
        self.journal = open(directory / "acknowledged.log", "w")  # noqa: SIM115: stays open while the clients run
        self.clients = [WorkloadClient(self, endpoint, kind, number) for endpoint in endpoints
                        for number, kind in enumerate([SYNC, SYNC, ASYNC, HOT, COLD])]

    def start(self):
        for client in self.clients:
            client.start()

    def stop(self):
        self.stopping.set()
        for client in self.clients:
            client.join(60)
            assert client.exception is None, f"{client.name}: {client.exception!r}"

    def record_outcome(self, compute_run, kind, client, n, outcome):
        with self.lock:
            self.rows[compute_run, kind, client, n] = outcome
            if outcome == "ack" and kind == SYNC:
                self.journal.write(f"{json.dumps([compute_run, kind, client, n])}\n")
                self.journal.flush()
                os.fsync(self.journal.fileno())

    def next_cold_table(self, compute_run):
        """Returns a table that this run has not read yet, or None if there is none or reading is paused."""
        with self.lock:
            if self.cold_reads_paused:
                return None
            number = self.cold.get(compute_run, 0)
            self.cold[compute_run] = number + 1
            return number if number < COLD_TABLES else None

    def commits(self, name):
        """Returns the number of commits that this endpoint has acknowledged so far."""
        return sum(client.acknowledged for client in self.clients if client.endpoint.name == name and client.kind == SYNC)

    def state(self):
        return "; ".join(f"{client.name}: {client.acknowledged}, {client.last_error}" for client in self.clients)

    def audit(self, endpoint):
        """Checks that every acknowledged row exists once, and that each run's asynchronous rows survive as a prefix."""
        with self.lock:  # clients keep running, so the query must show the rows that were acknowledged before it
            rows = dict(self.rows)
        stored = {}
        for compute_run, kind, client, n in endpoint.sql("SELECT compute_run, kind, client, n FROM writes"):
            key = (tuple(json.loads(compute_run)), kind, client, n)
            stored[key] = stored.get(key, 0) + 1
        assert not [key for key, count in stored.items() if count > 1]
        with self.lock:
            assert stored.keys() <= self.rows.keys(), [key for key in stored if key not in self.rows][:5]
        missing = [key for key, outcome in rows.items() if outcome == "ack" and key[1] == SYNC and key not in stored]
        assert not missing, f"acknowledged rows are missing: {missing[:10]}"
        last = {}
        for compute_run, kind, client, n in stored:
            last[compute_run, kind, client] = max(last.get((compute_run, kind, client), 0), n)
        gaps = [key for key, outcome in rows.items() if outcome == "ack" and key[1] == ASYNC and key not in stored
                and key[3] < last.get(key[:3], 0)]
        assert not gaps, f"an asynchronous commit is missing although later ones exist: {gaps[:10]}"
        return len(stored)
