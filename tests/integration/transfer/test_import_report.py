"""An import reports what will stop working or become unsafe, and the API lists its roles and databases immediately."""

import tarfile

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR
from harness.control_plane import ControlPlaneCluster
from harness.stock_server import each_version_only_15_by_default
from test_import import new_source


@each_version_only_15_by_default
def test_every_kind_of_source_gets_a_report(make_cluster_of, temp_dir, version):
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    api, main = cluster.api, cluster.api.project()

    def report(name, *source):
        return cluster.helium("timeline", "import", "--tenant-id", main.project_id, "--branch-name", name,
                              *map(str, source), timeout=900)

    with new_source(cluster, version) as source:
        source.sql("ALTER ROLE postgres PASSWORD 'postgres'; CREATE USER app PASSWORD 'app'; CREATE USER bare;"
                   "CREATE USER deputy PASSWORD 'x' IN ROLE postgres; CREATE USER copier REPLICATION PASSWORD 'x';"
                   "CREATE USER shell PASSWORD 'x' IN ROLE pg_execute_server_program;"
                   "SET password_encryption = md5; CREATE USER billing PASSWORD 'old'")
        source.sql('CREATE DATABASE "-legacy" OWNER app')
        source.sql("CREATE UNLOGGED TABLE cache (); UPDATE pg_extension SET extname = 'not_here'", database="-legacy")
        source.sql("SELECT pg_create_physical_replication_slot('standby_1')")
        source.sql("ALTER SYSTEM SET shared_preload_libraries = pg_cron")
        source.sql("ALTER SYSTEM SET primary_conninfo = 'password=secret'")
        reports = [report("live", "--from-server", source.dsn())]
        source.stop()
    reports.append(report("stopped", "--from", source.data))
    with tarfile.open(temp_dir / "data.tar", "w") as tar:
        for each in source.data.iterdir():
            tar.add(each, each.name)
    reports.append(report("tar", "--from", temp_dir / "data.tar"))
    assert "standby_1" in reports[1] and "standby_1" in reports[2]
    for report_text in reports:
        for subject, names in (("MD5", "billing"), ("no password", "bare"), ("are superusers", "deputy, postgres"),
                               ("files or programs", "shell"), ("REPLICATION", "copier"),
                               ("not installed", "not_here (database -legacy)"),
                               ("unlogged", "public.cache (database -legacy)"),
                               ("not preloaded", "shared_preload_libraries = 'pg_cron'")):
            assert [line.rsplit(": ", 1)[1] for line in report_text.splitlines() if subject in line] == [names], report_text
        assert "'local all all trust'" in report_text and "primary_conninfo" in report_text and "secret" not in report_text

    branch = api("GET", f"{main.project}/branches?search=stopped")["branches"][0]["id"]
    path = f"{main.project}/branches/{branch}"
    roles, databases = (api("GET", f"{path}/{part}")[part] for part in ("roles", "databases"))
    assert [each["name"] for each in roles] == ["app", "bare", "billing", "copier", "deputy", "shell"]
    assert [(each["name"], each["owner_name"]) for each in databases] == [("-legacy", "app")]
    made = api("POST", f"{main.project}/endpoints", {"endpoint": {"branch_id": branch, "type": "read_write"}})
    main.uri = main.uri.replace(main.endpoint_id, made["endpoint"]["id"])
    assert main.sql("SELECT 1", user="app", password="app", dbname="postgres") == 1
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        main.sql("SELECT 1", user="postgres", password="postgres", dbname="postgres")
    password = api("POST", f"{path}/roles/billing/reset_password")["role"]["password"]
    assert main.sql("SELECT 1", user="billing", password=password, dbname="postgres") == 1
