"""The list-append workload: clients append to lists and read them in transactions, and record what they saw.

tests/elle checks the recorded history. Keys are spread over several tables and are retired after a while, so lists stay
short. A read uses either the index or a sequential scan.
"""

import collections
import random
import threading
import time

import psycopg
from psycopg.errors import DeadlockDetected, SerializationFailure

import history
from ledger import PauseControl

TABLES = 3
ACTIVE_KEYS = 6
APPENDS_PER_KEY = 40
OPS_MAX = 4


def create_tables(endpoint):
    for number in range(TABLES):
        endpoint.sql(f"CREATE TABLE lists_{number} (k int PRIMARY KEY, v int[] NOT NULL)")


class Generator:
    """Generates the next transaction. Elements are unique within a key. Thread safe."""

    def __init__(self, rng):
        self.rng = rng
        self.lock = threading.Lock()
        self.keys = list(range(ACTIVE_KEYS))
        self.elements = collections.Counter()

    def next(self):
        with self.lock:
            return [self._op() for _ in range(self.rng.randint(1, OPS_MAX))]

    def _op(self):
        place = self.rng.randrange(len(self.keys))
        key = self.keys[place]
        if self.rng.random() < 0.5:
            return ("r", key, None)
        self.elements[key] += 1
        if self.elements[key] == APPENDS_PER_KEY:
            self.keys[place] = max(self.keys) + 1
        return ("append", key, self.elements[key])

    def all_keys(self):
        with self.lock:
            return sorted({*self.elements, *self.keys})


class Client(threading.Thread):
    def __init__(self, number, workload):
        super().__init__(daemon=True, name=f"client {number}")
        self.workload = workload
        self.endpoints = workload.endpoints
        self.rng = random.Random(f"{workload.seed} client {number}")
        self.process = number
        self.connection = None
        self.compute_run = None
        self.endpoint_index = 0
        self.exception = None
        self.last_error = None

    def run(self):
        try:
            while self.workload.control.should_continue(self):
                if self.connect():
                    self.transact(self.workload.generator.next())
        except Exception as error:  # noqa: BLE001: reported to the test
            self.exception = error
        finally:
            self.workload.control.done(self)

    def connect(self):
        if self.connection is not None and not self.connection.closed:
            return True
        endpoint = self.endpoints[self.endpoint_index % len(self.endpoints)]
        try:
            self.connection = psycopg.connect(endpoint.dsn().replace("connect_timeout=10", "connect_timeout=3"), autocommit=True)
            started = self.connection.execute("SELECT pg_postmaster_start_time()::text").fetchone()[0]
        except psycopg.Error as error:
            self.last_error = error
            self.endpoint_index += 1
            self.disconnect()
            self.workload.control.back_off()
            return False
        self.compute_run = (endpoint.name, started)
        return True

    def disconnect(self):
        if self.connection is not None:
            self.connection.close()
        self.connection = None

    def transact(self, ops):
        """Runs one attempt, and records it. Nothing is committed before COMMIT was sent."""
        done, committing, outcome = [], False, history.FAIL
        invoked = time.monotonic_ns()
        try:
            self.connection.execute(f"BEGIN ISOLATION LEVEL {self.workload.level}")
            for kind, key, element in ops:
                done.append((kind, key, self.apply(kind, key, element)))
            committing = True
            tag = self.connection.execute("COMMIT").statusmessage
            outcome = history.OK if tag == "COMMIT" else history.FAIL
        except (SerializationFailure, DeadlockDetected) as error:
            self.last_error = error
            try:
                self.connection.execute("ROLLBACK")
            except psycopg.Error:
                self.disconnect()
        except psycopg.Error as error:
            self.last_error = error
            outcome = history.INFO if committing else history.FAIL
            self.disconnect()
        completed = time.monotonic_ns()
        done += ops[len(done):]
        self.workload.record(history.Transaction(
            self.process, outcome, invoked, None if outcome == history.INFO else completed, done), self.compute_run)
        if outcome == history.INFO:
            self.process = self.workload.new_process()

    def apply(self, kind, key, element):
        """Runs one operation. Returns the list for a read and the element for an append."""
        table = f"lists_{key % TABLES}"
        if kind == "append":
            self.connection.execute(f"INSERT INTO {table} AS l VALUES (%s, ARRAY[%s::int]) "
                                    "ON CONFLICT (k) DO UPDATE SET v = l.v || excluded.v", [key, element])
            return element
        condition = "k = %s" if self.rng.random() < 0.7 else "k + 0 = %s"  # the second one reads the whole table
        rows = self.connection.execute(f"SELECT v FROM {table} WHERE {condition}", [key]).fetchall()
        assert len(rows) <= 1, f"key {key} twice: {rows}"
        return rows[0][0] if rows else []


class ListAppend:
    def __init__(self, endpoints, level, seed, clients=8):
        self.endpoints = endpoints
        self.level = level
        self.seed = seed
        self.control = PauseControl()
        self.generator = Generator(random.Random(f"{seed} generator"))
        self.lock = threading.Lock()
        self.recorded = []  # (transaction, run of PostgreSQL)
        self.processes = clients
        self.acknowledged_count = 0
        self.clients = [Client(number, self) for number in range(clients)]

    def start(self):
        for client in self.clients:
            client.start()

    def stop(self):
        with self.control.changed:
            self.control.stopping = True
            self.control.changed.notify_all()
        for client in self.clients:
            client.join(60)
            assert client.exception is None, f"{client.name}: {client.exception!r}"

    def record(self, transaction, compute_run):
        with self.lock:
            self.recorded.append((transaction, compute_run))
            self.acknowledged_count += transaction.outcome == history.OK

    def new_process(self):
        with self.lock:
            self.processes += 1
            return self.processes

    def acknowledged(self):
        return self.acknowledged_count

    def state(self):
        return "; ".join(f"{client.name}: {client.last_error}" for client in self.clients)

    def read_everything(self, endpoint):
        """Records a final read of all lists after the workload has ended."""
        reader = Client(self.new_process(), self)
        reader.connection = endpoint.connect()
        reader.compute_run = (endpoint.name, reader.connection.execute("SELECT pg_postmaster_start_time()::text").fetchone()[0])
        for key in self.generator.all_keys():
            reader.transact([("r", key, None)])
        reader.disconnect()

    def history(self):
        """Returns the transactions by start time. Marks reads that a replaced compute may have served from its
        cache."""
        first_write, last_write = {}, {}
        for transaction, compute_run in self.recorded:
            if transaction.outcome == history.OK and transaction.appends():
                first_write[compute_run] = min(first_write.get(compute_run, transaction.completed), transaction.completed)
                last_write[compute_run] = max(last_write.get(compute_run, transaction.completed), transaction.completed)
        for transaction, compute_run in self.recorded:
            if transaction.outcome == history.OK and not transaction.appends():
                successors = [first for other, first in first_write.items() if other != compute_run and first > last_write.get(compute_run, 0)]
                transaction.may_be_stale = any(first < transaction.completed for first in successors)
        return sorted((transaction for transaction, _ in self.recorded), key=lambda each: each.invoked)
