"""Tests the commands and jobs that work with a tenant's files, for a tenant whose pageserver is on another node."""

import json
import pathlib

import pytest

from harness.cluster import PG_DISTRIB_DIR
from harness.expected_logs import STORAGE_UNAVAILABLE

pytestmark = [pytest.mark.cold, pytest.mark.long]


@pytest.fixture
def two_nodes(one_machine):
    """New projects go to the pageserver of node b, because that of the first node has one."""
    cluster = one_machine
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    cluster.helium("config", "set", "pg-distrib-dir", PG_DISTRIB_DIR)
    cluster.api.project(pg_version=15)
    cluster.enable()
    cluster.helium("cluster", "placement", "--pause")
    cluster.join("b", "safekeeper,pageserver")
    cluster.wait_until_healthy()
    return cluster


def remote_tenants(cluster):
    return json.loads(cluster.helium("pageserver", "list", "--json"))[1]["tenants"]


def test_imports_copies_and_checks_work_with_a_remote_pageserver(two_nodes):
    cluster = two_nodes
    a, b = cluster.hosts["a"], cluster.hosts["b"]
    main = cluster.api.project(pg_version=15)
    tenant = ["--tenant-id", main.project_id]
    main.sql("CREATE TABLE t (x int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 200000)")

    def value(branch, query):
        return cluster.helium("psql", branch, *tenant, "-d", "neondb", "-Atc", query).splitlines()[-1]

    cluster.helium("timeline", "export", "--branch-name", "main", "--to", "export", *tenant)
    cluster.helium("timeline", "import", "--branch-name", "imported", "--from", "export", *tenant)
    assert value("imported", "SELECT sum(x) FROM t") == str(sum(range(200001)))
    cluster.helium("branch", "create", "empty", "--schema-only", *tenant)
    assert value("empty", "SELECT count(*) FROM t") == "0"

    child = main.child(name="child")
    child.sql("INSERT INTO t VALUES (-424242)")
    assert "-424242" in cluster.helium("diff", "child", *tenant)
    cluster.helium("merge", "child", "--yes", *tenant)
    assert main.sql("SELECT min(x) FROM t") == -424242

    cluster.helium("verify", "child", "--records", *tenant)
    cluster.api("POST", child.endpoint + "/suspend")
    cluster.helium("timeline", "rebuild", "child", *tenant)
    assert "problems: 0" in cluster.helium("fsck", *tenant)

    assert remote_tenants(cluster) == [main.project_id]
    assert not list(b.disk.glob(".helium/pageserver_2/uploaded_imports/*")) and not list(a.disk.glob(".helium/imports/*"))


def test_a_project_on_a_remote_pageserver_is_upgraded(two_nodes):
    cluster = two_nodes
    main = cluster.api.project(pg_version=15)
    main.sql("CREATE TABLE t AS SELECT generate_series(1, 1000) AS x")
    assert remote_tenants(cluster) == [main.project_id]
    cluster.helium("project", "upgrade", main.project_id, "--to", "17")
    assert main.sql("SELECT count(*) || ' ' || current_setting('server_version_num')::int / 10000 FROM t") == "1000 17"


def test_a_project_is_refused_if_the_pageservers_postgres_does_not_match(two_nodes):
    cluster = two_nodes
    b = cluster.hosts["b"]
    record = b.disk / ".helium/postgresql/15"
    program = pathlib.Path(record.read_text().strip(), "postgres").read_bytes()
    (b.disk / "other/bin").mkdir(parents=True)
    (b.disk / "other/bin/postgres").write_bytes(program.replace(b"PG_15_2", b"PG_15_1"))
    (b.disk / "other/bin/postgres").chmod(0o755)
    record.write_text(b.run("realpath", "other/bin").stdout)
    result = cluster.run("tenant", "create", "--pg-version", "15", check=False)
    assert result.returncode == 1 and "PostgreSQL 15 on node 'b' (catalog 1" in result.stderr, result
