"""A stock PostgreSQL server of any version without Helium. Tests import from it or start it on an export."""

import contextlib
import hashlib
import os
import shutil
import subprocess
import tempfile

import pytest

from harness.cluster import INITDB_IMAGES, PG_DISTRIB_DIR, USER, Endpoint
from harness.stock_standby import AS_USER


def each_version_with_default(default):
    """Runs a test with each installed `version`. All versions but `default` run only in ./check --long."""
    return pytest.mark.parametrize("version", [
        pytest.param(version, marks=[] if version == default else [pytest.mark.long]) for version in range(14, 20)
        if (PG_DISTRIB_DIR / f"v{version}").exists()])


each_version_only_15_by_default = each_version_with_default(15)


class StockServer(Endpoint):
    """Has the SQL and tool methods of Endpoint. As a context manager it starts the server, and on exit it stops a
    server that is still running as if it had crashed."""

    def __init__(self, data, port, version=15, user=USER, **settings):
        self.data, self.pg_port, self.version, self.user, self.settings = data, port, version, user, settings
        self.name = data.name
        self.log = data.with_suffix(".log")
        data.parent.chmod(0o777)

    def run(self, name, *arguments):
        result = subprocess.run([*AS_USER, PG_DISTRIB_DIR / f"v{self.version}" / "bin" / name, *arguments], cwd="/",
                                stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300)
        assert result.returncode == 0, result.stdout + result.stderr + (self.log.read_text()[-3000:] if self.log.exists() else "")

    def initdb(self, *options):
        """Creates the data directory. The result is cached, so servers with equal options share a system identifier."""
        options = ("-U", self.user, "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync", *options)
        program = (PG_DISTRIB_DIR / f"v{self.version}" / "bin" / "postgres").resolve()
        key = repr((program, program.stat().st_mtime_ns, os.getuid(), options))
        image = INITDB_IMAGES / f"stock_{hashlib.sha256(key.encode()).hexdigest()[:16]}"
        if image.exists():
            _copy_directory(image, self.data)
            return self
        self.run("initdb", "-D", self.data, *options)
        if not (self.data / "pg_wal").is_symlink():
            with contextlib.suppress(OSError):  # another test was faster, or another user owns the build directory
                INITDB_IMAGES.mkdir(exist_ok=True)
                with tempfile.TemporaryDirectory(dir=INITDB_IMAGES) as partial:
                    _copy_directory(self.data, f"{partial}/data")
                    os.rename(f"{partial}/data", image)
        return self

    def start(self):
        settings = {"port": self.pg_port, "listen_addresses": "127.0.0.1", "unix_socket_directories": self.data.parent,
                    "fsync": "off"} | self.settings
        options = " ".join(f"-c {name}={value}" for name, value in settings.items())
        self.run("pg_ctl", "-D", self.data, "-l", self.log, "-o", options, "-w", "-t", "200", "start")
        return self

    def stop(self, mode="fast"):
        if (self.data / "postmaster.pid").exists():
            self.run("pg_ctl", "-D", self.data, "-m", mode, "-w", "-t", "200", "stop")

    __enter__ = start

    def __exit__(self, *_):
        self.stop("immediate")

    def trust(self):
        """Allows connections from this machine without a password."""
        (self.data / "pg_hba.conf").write_text("host all all 127.0.0.1/32 trust\n")
        return self


def _copy_directory(source, target):
    """Keeps the owners of the files, unlike shutil.copytree()."""
    subprocess.run(["cp", "-aT", source, target], check=True)


def location(path):
    """Creates an empty directory for a tablespace."""
    path.mkdir(mode=0o700)
    if os.getuid() == 0:
        shutil.chown(path, "postgres")
    return path


def fill(server, tablespace):
    """Creates every kind of state that a data directory holds besides tables.

    The server needs max_prepared_transactions and track_commit_timestamp.
    """
    with server.connect() as one, server.connect() as other:
        one.execute(f"CREATE TABLESPACE far LOCATION '{tablespace}'")
        one.execute("CREATE TABLE t (id int PRIMARY KEY, x int) TABLESPACE far; INSERT INTO t SELECT generate_series(1, 1000), 0;"
                    "CREATE UNLOGGED TABLE fleeting (id int PRIMARY KEY); INSERT INTO fleeting VALUES (1);"
                    "SELECT pg_replication_origin_create('o'); SELECT pg_replication_origin_advance('o', '1/234')")
        one.execute("BEGIN; SELECT FROM t FOR KEY SHARE")
        other.execute("UPDATE t SET x = 1 WHERE id <= 50")  # the updater's id is stored only in a multixact
        one.execute("INSERT INTO t VALUES (0, 1000); PREPARE TRANSACTION 'waits'")
        one.execute("SELECT pg_create_physical_replication_slot('kept', true)")


def check_filled(server, is_branch=False):
    assert server.sql("SELECT count(*), sum(x), count(pg_xact_commit_timestamp(xmin)) FROM t") == [(1000, 50, 1000)]
    server.sql("COMMIT PREPARED 'waits'")
    assert server.value("SELECT sum(x) FROM t") == 1050
    assert server.value("SELECT pg_replication_origin_progress('o', false) = '1/234'") == (None if is_branch else True)
    assert server.sql("SELECT 1 FROM pg_replication_slots UNION ALL SELECT 2 FROM fleeting") == []
    server.sql("INSERT INTO fleeting VALUES (1); INSERT INTO t VALUES (-1, 0)")


def amcheck(server):
    """Runs pg_amcheck on the database postgres."""
    server.tool("pg_amcheck", "--heapallindexed", "--parent-check", "--install-missing")
