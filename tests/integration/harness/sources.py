"""A stock server that plays production, and a project that follows it."""

import contextlib
import json
import subprocess

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, free_port_block, parse_lsn, wait_until
from harness.control_plane import Branch, ControlPlaneCluster
from harness.stock_server import StockServer

SOURCE_PASSWORD = "password-of-the-follower"
# A branch renames the first superuser, and a column of the type aclitem or regrole shows that name.
DIGEST = "hashtextextended(replace((r.*)::text, 'cloud_admin', 'postgres'), 0)"


class Production(StockServer):
    """Has the superuser postgres, and the role follower with the rights that the guide asks for."""

    def url(self, *others):
        hosts = ",".join(f"127.0.0.1:{each.pg_port}" for each in (self, *others))
        return f"postgresql://follower:{SOURCE_PASSWORD}@{hosts}/postgres?sslmode=disable"

    def configure(self, **settings):
        for name, value in settings.items():
            self.sql(f"ALTER SYSTEM SET {name} = '{value}'")
        self.sql("SELECT pg_reload_conf()")

    def slots(self):
        return [name for name, in self.sql("SELECT slot_name FROM pg_replication_slots")]

    def remove_wal(self):
        """Makes the server remove the WAL that it has written so far, even if a slot needs it."""
        self.configure(max_slot_wal_keep_size="1MB")
        for _ in range(3):
            self.sql("SELECT pg_create_restore_point('x'), pg_switch_wal()")
            self.sql("CHECKPOINT")
        self.configure(max_slot_wal_keep_size="1GB")

    def wait_for_replay(self, primary):
        end = primary.lsn()
        wait_until(lambda: self.value("SELECT pg_last_wal_replay_lsn() >= %s", end), 60, "the standby's replay")


class Servers:
    """Creates servers, and stops them at the end of the test."""

    def __init__(self, directory, stack):
        self.directory, self.stack, self.port = directory, stack, free_port_block()

    def unstarted(self, version, **settings):
        self.port += 1
        server = Production(self.directory / f"server{self.port}", self.port, version, "postgres", **{"shared_buffers": "16MB"} | settings)
        self.stack.callback(server.stop, "immediate")
        return server

    def primary(self, version=15, initdb=(), **settings):
        server = self.unstarted(version, **settings).initdb(*initdb)
        (server.data / "pg_hba.conf").write_text("host all,replication postgres all trust\nhost all,replication all all scram-sha-256\n")
        server.start().configure(max_slot_wal_keep_size="1GB")
        server.sql(f"CREATE ROLE follower LOGIN REPLICATION PASSWORD '{SOURCE_PASSWORD}'")
        return server

    def standby(self, primary):
        server = self.unstarted(primary.version, **primary.settings)
        server.run("pg_basebackup", "-d", primary.dsn(), "-D", server.data, "-R", "-c", "fast", "--no-sync")
        return server.start()

    def snapshot(self, stopped):
        server = self.unstarted(stopped.version, **stopped.settings)
        subprocess.run(["cp", "-aT", stopped.data, server.data], check=True)
        return server


@pytest.fixture
def servers(temp_dir):
    with contextlib.ExitStack() as stack:
        yield Servers(temp_dir, stack)


@pytest.fixture
def own_api(make_cluster_of):
    """The API of a new cluster that has all installed versions of PostgreSQL."""
    return make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)]).api


class Followed(Branch):
    """The branch main of a project that follows a source."""

    def __init__(self, api, added):
        """`added` is the response to POST /sources."""
        super().__init__(api, {"branch": {"id": added["source"]["branch_id"], "project_id": added["project"]["id"]}, "endpoints": []})
        self.added, self.cluster = added, api.cluster

    @classmethod
    def add(cls, api, url, wait=True, **options):
        return cls(api, api("POST", "/sources", {"source": {"url": url} | options, "project": {}}, wait=wait))

    def command(self, *arguments):
        return self.cluster.helium("source", *arguments, "--project", self.project_id)

    def status(self):
        return self.api("GET", self.project + "/source")["source"]

    def wait_for(self, condition, what, timeout=120):
        try:
            wait_until(lambda: condition(self.status()), timeout, what)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.status()}") from None

    def catch_up(self, primary, timeout=120):
        with primary.connect() as session:  # Only a commit makes sure that the end of a record is flushed.
            end = parse_lsn(session.execute("SELECT pg_logical_emit_message(true, 'test', '')::text").fetchone()[0])
        self.wait_for(lambda status: status["state"] == "following" and parse_lsn(status["lsn"]) >= end, "the follower to catch up", timeout)

    def follower_pid(self):
        [path] = self.cluster.repo.glob("endpoints/follower-*/compute_ctl.pid")
        return int(path.read_text())

    def branches(self):
        return {each["name"]: each["id"] for each in self.api("GET", self.project + "/branches")["branches"]}

    def findings(self):
        output = self.cluster.run("doctor", "--json", check=False).stdout
        return {each["id"] for each in json.loads(output)["findings"] if each["project_id"] == self.project_id}

    @contextlib.contextmanager
    def opened(self, **options):
        """Yields a function that connects to a database of a new child as its superuser."""
        child = self.child(**options)
        self.api("POST", child.endpoint + "/start")
        yield child.admin
        self.api("DELETE", child.path)

    def value(self, query, **options):
        """Runs a query on a new child."""
        with self.opened(**options) as connect, connect("postgres") as session:
            return session.execute(query).fetchone()[0]


def contents(connect):
    """Returns the row count and a digest of each logged table of each database."""
    with connect("postgres") as session:
        databases = [name for name, in session.execute("SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2")]
    found = {}
    for database in databases:
        with connect(database) as session:
            session.execute("SET search_path = pg_catalog; SET timezone = UTC; SET datestyle = ISO; SET intervalstyle = postgres; SET lc_monetary = 'C';"
                            "SET extra_float_digits = 3; SET bytea_output = hex; SET jit = off; SET max_parallel_workers_per_gather = 0")
            for name, in session.execute("SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'm') AND relispopulated AND relpersistence = 'p' "
                                         "AND (oid >= 16384 OR relname = 'pg_largeobject')").fetchall():
                session.execute("SET search_path = pg_catalog, public")  # The planner inlines the functions of indexes, which may need it.
                try:
                    found[database, name] = session.execute(f"SELECT count(*), sum({DIGEST}) FROM ONLY {name} r").fetchone()
                except psycopg.errors.UndefinedFile:  # The type's library belongs to a test suite.
                    found[database, name] = session.execute(f"SELECT count(*) FROM ONLY {name}").fetchone()
    return found


def check_integrity(session):
    """Runs amcheck on each B-tree with its table, and checks the visibility maps."""
    session.execute("SET search_path = public; SET session_replication_role = replica; CREATE EXTENSION amcheck; CREATE EXTENSION pg_visibility")
    session.execute("SELECT bt_index_check(c.oid, indexprs IS NULL AND indpred IS NULL) FROM pg_class c JOIN pg_index ON indexrelid = c.oid "
                    "WHERE relam = 403 AND relkind = 'i' AND indisvalid AND relpersistence = 'p'")
    assert session.execute("SELECT relname FROM (SELECT * FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p' OFFSET 0) c, "
                           "pg_check_visible(c.oid)").fetchall() == []
