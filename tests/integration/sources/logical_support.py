"""A stock server that stands in for a managed service, and the comparison of its dump with that of a copy."""

import contextlib
import difflib
import random
import re
import subprocess
import threading

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, free_port_block
from harness.sources import Followed
from harness.stock_server import StockServer

PASSWORD = "production-secret-7319"


class Database:
    def __init__(self, url, version):
        self.url, self.version = url, version

    def connect(self):
        return psycopg.connect(self.url, autocommit=True, prepare_threshold=None)

    def sql(self, statement):
        with self.connect() as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def value(self, query):
        return self.sql(query)[0][0]

    def tool(self, name, *arguments):
        return subprocess.run([PG_DISTRIB_DIR / f"v{self.version}" / "bin" / name, *arguments, self.url], capture_output=True, text=True)

    def dump(self):
        """Returns the sorted lines of each entry of pg_dump. Only the order of rows and of grants is ignored."""
        result = self.tool("pg_dump", "--no-publications", "--exclude-schema=helium*")
        assert result.returncode == 0, result.stderr
        # PostgreSQL 14 has this grant from the start, and pg_dump prints it only for a schema that was created again.
        entries, ignored = [], ("", "--", "GRANT ALL ON SCHEMA public TO PUBLIC;" if self.version == 14 else "")
        for entry in re.sub(r"(?m)^(\\(un)?restrict|SET |-- Dumped|-- PostgreSQL).*", "", result.stdout).split("\n--\n-- "):
            lines = [line for line in entry.splitlines() if line not in ignored and "SET (pg_attver=" not in line]  # PostgreSQL 19 sets it.
            if lines and not re.match(r"Name: helium\w*; Type: EVENT TRIGGER", lines[0]):
                entries.append(lines[:1] + sorted(lines[1:]) if re.search("Type: (TABLE DATA|ACL|DEFAULT ACL)", lines[0]) else lines)
        return [line for entry in sorted(entries) for line in entry]


class Service(Database):
    """The database shop, as its ordinary owner app. `admin` is the same database as the provider's superuser."""

    def __init__(self, directory, port, version=15):
        super().__init__(f"postgresql://app:{PASSWORD}@127.0.0.1:{port}/shop?sslmode=disable", version)
        self.admin = Database(f"postgresql://postgres@127.0.0.1:{port}/shop?sslmode=disable", version)
        self.server = StockServer(directory, port, version, "postgres", wal_level="logical", max_slot_wal_keep_size="1GB",
                                  max_prepared_transactions=2).initdb()

    def __enter__(self):
        # Like a managed service, it refuses physical replication.
        (self.server.data / "pg_hba.conf").write_text("host all postgres all trust\nhost all all all scram-sha-256\n")
        self.server.start()
        self.server.sql(f"CREATE ROLE reader; CREATE ROLE team; CREATE ROLE app LOGIN REPLICATION PASSWORD '{PASSWORD}' IN ROLE team")
        self.server.sql("CREATE DATABASE shop OWNER app")
        self.admin.sql("GRANT ALL ON SCHEMA public TO team")
        return self

    def __exit__(self, *_):
        self.server.stop("immediate")


def check_equal_dumps(one, other):
    difference = list(difflib.unified_diff(one.dump(), other.dump(), lineterm=""))
    assert not difference, "\n".join(line[:200] for line in difference[:60])


class Target(Database):
    """The database on the hidden primary of the followed branch `main`."""

    def __init__(self, service, main):
        self.service, self.main, self.version, self.copies_seen = service, main, service.version, 0

    def endpoint_dir(self, prefix):
        [found] = [each.parent for each in self.main.cluster.repo.glob(f"endpoints/{prefix}-*/endpoint.json") if self.main.project_id in each.read_text()]
        return found

    def pid(self, prefix):
        return int((self.endpoint_dir(prefix) / "compute_ctl.pid").read_text())

    @property
    def url(self):
        [socket] = self.endpoint_dir("target").glob("sock/.s.PGSQL.*[0-9]")
        return f"host=/proc/{self.pid('target')}/cwd/sock port={socket.suffix[1:]} user=cloud_admin dbname=shop"

    def catch_up(self):
        self.main.catch_up(self.service)

    def check(self):
        self.catch_up()
        check_equal_dumps(self.service.admin, self)
        assert not {"different_objects", "omitted_objects"} & self.problems().keys(), self.problems()

    def problems(self):
        return {each["id"]: each["message"] for each in self.main.status()["problems"]}

    def take_copied_tables(self):
        """Returns the names of the tables that were copied since the last call."""
        copies = re.findall(r'"copying a table","table":"\w+\.(.*?)"}', (self.endpoint_dir("follower") / "compute.log").read_text())
        new, self.copies_seen = copies[self.copies_seen:], len(copies)
        return sorted(set(new))


@pytest.fixture
def version():
    return 15


@pytest.fixture
def service(temp_dir, version):
    with Service(temp_dir / "service", free_port_block(), version) as started:
        yield started


@pytest.fixture
def follow(service, own_api):
    def add(login=service, risks=(), **options):
        return Target(service, Followed.add(own_api, login.url, accepted_risks=["dropped_key", "superuser_role", *risks], **options))
    return add


ACCOUNTS = """CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL); INSERT INTO account SELECT generate_series(1, 50), 0;
              CREATE TABLE payment (id bigserial PRIMARY KEY, account int REFERENCES account, amount int)"""
IS_BALANCED = "SELECT (SELECT sum(balance) FROM account) = (SELECT coalesce(sum(amount), 0) FROM payment)"


@contextlib.contextmanager
def in_background(database, step):
    """Repeats step(connection) in a thread. An exception fails the test."""
    stop, errors, connection = threading.Event(), [], database.connect()

    def run():
        try:
            with connection:
                while not stop.wait(0.02):
                    step(connection)
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        assert not errors


def pay(connection):
    account, amount = random.randint(1, 50), random.randint(1, 99)
    connection.execute(f"UPDATE account SET balance = balance + {amount} WHERE id = {account};"
                       f"INSERT INTO payment (account, amount) VALUES ({account}, {amount})")


def check_balance(connection):
    assert connection.execute(IS_BALANCED).fetchone()[0]
