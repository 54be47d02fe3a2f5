"""Writers that record each acknowledgement outside Helium, in a file that is synced before the next row is sent.

A row is (writer, n), with increasing n. A writer is one thread with one connection at a time, to any endpoint that
accepts it. The writer records a row's number before it sends the row, and records the outcome afterwards:

    begun N       the outcome is unknown: the row may exist, but not twice
    ack N         the row must exist exactly once
    failed N      the row must not exist (the server reported an error, or COMMIT was never sent)

Every third transaction also transfers an amount between two accounts, so the sums reveal a partial transaction.
"""

import collections
import os
import random
import threading
import time

import psycopg

ACCOUNTS = 20


def create_tables(endpoint):
    endpoint.sql("""CREATE TABLE ledger (writer int, n int, source int, target int, amount int, filler text);
                    CREATE INDEX ON ledger (writer, n);
                    CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL)""")
    endpoint.sql(f"INSERT INTO accounts SELECT id, 0 FROM generate_series(1, {ACCOUNTS}) AS id")


class Writer(threading.Thread):
    def __init__(self, number, endpoints, directory, seed, control):
        super().__init__(daemon=True, name=f"writer {number}")
        self.number = number
        self.endpoints = endpoints
        self.rng = random.Random(f"{seed} writer {number}")
        self.control = control
        self.journal = open(directory / f"writer-{number}.log", "w")  # noqa: SIM115: stays open while the thread runs
        self.n = 0
        self.acknowledged = 0
        self.connection = None
        self.endpoint_index = 0
        self.last_error = None
        self.exception = None

    def record_outcome(self, line, durable=False):
        self.journal.write(line + "\n")
        self.journal.flush()
        if durable:
            os.fsync(self.journal.fileno())

    def run(self):
        try:
            while self.control.should_continue(self):
                self.write_row()
        except Exception as error:  # noqa: BLE001: reported to the test
            self.exception = error
        finally:
            self.control.done(self)

    def connected(self):
        if self.connection is None or self.connection.closed:
            endpoint = self.endpoints[self.endpoint_index % len(self.endpoints)]
            self.connection = psycopg.connect(endpoint.dsn().replace("connect_timeout=10", "connect_timeout=3"), autocommit=True)
        return self.connection

    def write_row(self):
        try:
            connection = self.connected()
        except psycopg.Error as error:
            self.last_error = error
            self.endpoint_index += 1  # the other endpoint may be the primary now
            self.control.back_off()
            return
        self.n += 1
        is_transfer = self.n % 3 == 0
        source, target = self.rng.sample(range(1, ACCOUNTS + 1), 2) if is_transfer else (None, None)
        amount = self.rng.randint(1, 100) if is_transfer else None
        row = [self.number, self.n, source, target, amount, "x" * self.rng.randrange(200)]
        insert = "INSERT INTO ledger VALUES (%s, %s, %s, %s, %s, %s)"
        self.record_outcome(f"begun {self.n}")
        committing = not is_transfer
        try:
            if is_transfer:
                connection.execute("BEGIN")
                for account, change in sorted([(source, -amount), (target, amount)]):
                    connection.execute("UPDATE accounts SET balance = balance + %s WHERE id = %s", [change, account])
                connection.execute(insert, row)
                committing = True
                connection.execute("COMMIT")
            else:
                connection.execute(insert, row)
        except psycopg.Error as error:
            self.last_error = error
            if not committing:
                self.record_outcome(f"failed {self.n}")
            self.drop_connection()
            return
        self.record_outcome(f"ack {self.n}", durable=True)
        self.acknowledged += 1

    def drop_connection(self):
        if self.connection is not None:
            self.connection.close()
        self.connection = None


class PauseControl:
    """Pauses and resumes all writers."""

    def __init__(self):
        self.changed = threading.Condition()
        self.paused = False
        self.stopping = False
        self.idle_writers = set()
        self.delay_s = 0  # the time between two transactions of a writer

    def should_continue(self, writer):
        if self.delay_s:
            time.sleep(self.delay_s)
        with self.changed:
            if self.paused and not self.stopping:
                self.idle_writers.add(writer)
                self.changed.notify_all()
                self.changed.wait_for(lambda: not self.paused or self.stopping)
                self.idle_writers.discard(writer)
            return not self.stopping

    def done(self, writer):
        with self.changed:
            self.idle_writers.add(writer)
            self.changed.notify_all()

    def back_off(self):
        with self.changed:
            self.changed.wait_for(lambda: self.stopping, 0.05)


class Ledger:
    def __init__(self, endpoints, directory, seed, writers=6):
        directory.mkdir(parents=True, exist_ok=True)
        self.dir = directory
        self.control = PauseControl()
        self.writers = [Writer(number, endpoints, directory, seed, self.control) for number in range(1, writers + 1)]

    def start(self):
        for writer in self.writers:
            writer.start()

    def acknowledged(self):
        return sum(writer.acknowledged for writer in self.writers)

    def state(self):
        return "; ".join(f"{writer.name}: row {writer.n}, {writer.acknowledged} acknowledged, last error: {writer.last_error}" for writer in self.writers)

    def pause(self, timeout):
        """Pauses the writers. Returns when none of them has a transaction in progress."""
        control = self.control
        with control.changed:
            control.paused = True
            assert control.changed.wait_for(lambda: len(control.idle_writers) == len(self.writers), timeout), self.state()
        for writer in self.writers:
            assert writer.exception is None, f"{writer.name}: {writer.exception!r}"

    def resume(self):
        with self.control.changed:
            self.control.paused = False
            self.control.changed.notify_all()

    def stop(self):
        with self.control.changed:
            self.control.stopping = True
            self.control.changed.notify_all()
        for writer in self.writers:
            writer.join(30)

    # --- the audit

    def read_journals(self):
        """Reads the writers' files. Returns {(writer, n): "begun" | "ack" | "failed"}."""
        outcomes = {}
        for writer in self.writers:
            for line in (self.dir / f"writer-{writer.number}.log").read_text().splitlines():
                word, n = line.split()
                outcomes[writer.number, int(n)] = word
        return outcomes

    def audit(self, endpoint):
        """Checks all rows against the recorded outcomes. Returns the numbers of acknowledged and of unknown
        outcomes."""
        outcomes = self.read_journals()
        with endpoint.connect(autocommit=False) as connection:
            connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            rows = connection.execute("SELECT writer, n, source, target, amount FROM ledger").fetchall()
            balances = dict(connection.execute("SELECT id, balance FROM accounts").fetchall())
            connection.execute("SET LOCAL enable_seqscan = off")
            indexed = connection.execute("SELECT count(*) FROM ledger WHERE writer > 0").fetchone()[0]
        stored = collections.Counter((writer, n) for writer, n, *_ in rows)
        duplicated = sorted(row for row, count in stored.items() if count > 1)
        missing = sorted(row for row, outcome in outcomes.items() if outcome == "ack" and row not in stored)
        failed_but_present = sorted(row for row, outcome in outcomes.items() if outcome == "failed" and row in stored)
        unexpected = sorted(row for row in stored if row not in outcomes)
        assert not duplicated, f"rows (writer, n) exist twice: {duplicated[:20]}"
        assert not missing, f"acknowledged rows are missing: {missing[:20]} ({len(missing)})"
        assert not failed_but_present, f"rows of failed transactions exist: {failed_but_present[:20]}"
        assert not unexpected, f"rows exist that were never written: {unexpected[:20]}"
        assert indexed == len(rows), f"the index finds {indexed} of {len(rows)} rows"
        expected = collections.Counter({account: 0 for account in range(1, ACCOUNTS + 1)})
        for _, _, source, target, amount in rows:
            if source is not None:
                expected[source] -= amount
                expected[target] += amount
        assert balances == dict(expected), f"the balances are not those of the transfers: {balances} {dict(expected)}"
        assert sum(balances.values()) == 0
        counts = collections.Counter(outcomes.values())
        return counts["ack"], counts["begun"]
