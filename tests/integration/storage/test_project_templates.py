"""Projects start from a template and share its layer. They share no secret, and none depends on another."""

import json
import shutil

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR, link_cached_initdb_images, parse_lsn, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.expected_logs import STORAGE_UNAVAILABLE
from harness.machine_loss import lose_machine, restore_command
from harness.s3_fixtures import s3_options

pytestmark = pytest.mark.cold

USER_OBJECTS = """SELECT ARRAY(SELECT datname || ' of ' || pg_get_userbyid(datdba) FROM pg_database WHERE oid >= 16384)
                      || ARRAY(SELECT rolname::text FROM pg_roles WHERE oid >= 16384 ORDER BY oid)"""


def template_layer(cluster, project, place="pageserver_1"):
    paths = (cluster.repo / place / "tenants" / project.project_id).rglob("*__*")
    return max(paths, key=lambda path: path.stat().st_size)


def assert_usable(project):
    project.sql("DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT * FROM pg_description")
    assert project.sql("SELECT count(*) FROM t") > 1000


def assert_started_from_template(project, database, role):
    (timeline,) = project.api.cluster.pageserver("GET", f"/v1/tenant/{project.project_id}/timeline")
    assert project.sql(USER_OBJECTS) == [f"{database} of {role}", role, "helium_owner"]
    assert project.sql("SELECT pg_has_role('helium_owner', 'MEMBER WITH ADMIN OPTION') AND rolcreatedb AND NOT rolsuper AND "
                       "rolcreaterole = (current_setting('server_version_num') >= '16') FROM pg_roles WHERE rolname = user")
    wal_bytes = parse_lsn(project.sql("SELECT pg_current_wal_lsn()::text")) - parse_lsn(timeline["initdb_lsn"])
    assert wal_bytes < 500_000, "CREATE DATABASE writes 4 MB"
    assert_usable(project)


@pytest.mark.one_shard("shards rewrite the template's layer")
def test_projects_share_a_layer_but_no_identity_and_no_password(api):
    first, second = projects = api.project(), api.project()
    assert_started_from_template(first, "neondb", "neondb_owner")
    for place in ("pageserver_1", "object_store"):
        assert template_layer(api.cluster, first, place).samefile(template_layer(api.cluster, second, place))
    local = template_layer(api.cluster, first)
    assert not local.samefile(template_layer(api.cluster, first, "object_store"))
    assert local.stat().st_size < 2 << 20, "the four databases store their equal pages once"
    assert second.sql("SELECT to_regclass('t')") is None
    assert len({each.sql("SELECT system_identifier FROM pg_control_system()") for each in projects}) == 2
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        second.connect(password=first.password)


@pytest.mark.parametrize("database, role", [("my \"shop\"", "O'Brien"), pytest.param("neondb", "alice", marks=pytest.mark.long),
                                            pytest.param("shop", "neondb_owner", marks=pytest.mark.long)])
def test_the_database_and_its_owner_get_the_requested_names(api, database, role):
    project = api.project(branch={"database_name": database, "role_name": role})
    assert_started_from_template(project, database, role)
    assert [each["name"] for each in api("GET", project.path + "/databases")["databases"]] == [database]


def test_a_later_first_start_renames_nothing(api):
    """A restore sends such a request when it has lost the WAL that created a role and its database."""
    project = api.project()
    project.sql("SELECT 1")
    changes = [{"op": "put_role", "name": "alice"}, {"op": "put_database", "name": "shop", "owner": "alice"}]
    project.agent("POST", "/v1/catalog", {"changes": changes, "id": "again", "is_first_start": True})
    assert {"neondb of neondb_owner", "shop of alice"} < set(project.sql(USER_OBJECTS))


def test_a_damaged_or_removed_template_harms_no_project(api):
    cluster = api.cluster
    cluster.expect_log("project template is damaged", "local layer file is damaged")
    old = api.project()
    (layer,) = cluster.repo.glob("pageserver_1/templates/*/layers/*")
    layer.write_bytes(bytes(layer.stat().st_size))
    rebuilt = api.project()
    assert any(template_layer(cluster, rebuilt).read_bytes())
    shutil.rmtree(cluster.repo / "object_store" / "templates")
    for project in (old, rebuilt, api.project(), api.project()):
        assert_usable(project)
        assert "problems: 0" in cluster.helium("fsck", "--tenant-id", project.project_id)
    assert any((cluster.repo / "object_store" / "templates").iterdir())

    (stored,) = (cluster.repo / "object_store" / "templates").iterdir()
    content = stored.read_bytes()
    stored.unlink()
    stored.write_bytes(bytes(len(content)))
    api.project()
    assert stored.read_bytes() == content


class TwoPageserverCluster(ControlPlaneCluster):
    def port_options(self):
        self.pageserver_port, self.pageserver_http = self.first_port + 14, self.first_port + 17
        return [*super().port_options(), "--num-pageservers", "2"]


@pytest.mark.parametrize("kind", ["s3", pytest.param("directory", marks=pytest.mark.long)])
@pytest.mark.long
def test_projects_are_deleted_moved_and_restored_independently(s3_server, make_cluster_of, temp_dir, kind):
    store = s3_options(s3_server, temp_dir) if kind == "s3" else ["--object-store", str(temp_dir / "store")]
    cluster = make_cluster_of(TwoPageserverCluster, init_options=store)
    cluster.expect_log(*STORAGE_UNAVAILABLE, "no longer belongs to this pageserver")
    link_cached_initdb_images(cluster.repo / "pageserver_2" / "initdb_cache")
    restore = restore_command(cluster, store)
    deleted, moved, *others = [cluster.api.project() for _ in range(4)]
    placed = {each["tenant_id"]: each["pageserver"] for each in json.loads(cluster.helium("tenant", "list", "--json"))}
    assert {placed[each.project_id] for each in others} == {1, 2}
    cluster.api("POST", deleted.endpoint + "/suspend")
    cluster.helium("endpoint", "stop", deleted.endpoint_id, "--destroy")
    cluster.helium("tenant", "delete", "--yes", deleted.project_id)
    wait_until(lambda: not any(cluster.repo.glob(f"pageserver_*/tenants/{deleted.project_id}*")), what="the deletion")
    cluster.helium("tenant", "migrate", moved.project_id, "--to", str(3 - placed[moved.project_id]))
    for project in (moved, *others):
        assert_usable(project)
    cluster.helium("verify", moved.endpoint_id)
    cluster.stop()
    lose_machine(cluster, keeps_marker=True)
    cluster.helium(*restore, "--accept-loss")
    cluster.start()
    for project in (moved, *others):
        assert project.sql("SELECT count(*) FROM t JOIN pg_proc ON oid = objoid") > 1000
        assert "problems: 0" in cluster.helium("fsck", "--tenant-id", project.project_id)


@pytest.mark.long
@pytest.mark.parametrize("version", range(14, 20))
def test_each_version_has_a_template(make_cluster_of, version):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    cluster = make_cluster_of(ControlPlaneCluster, init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)])
    project = cluster.api.project(pg_version=version, branch={"database_name": "shop"})
    assert_started_from_template(project, "shop", "shop_owner")
