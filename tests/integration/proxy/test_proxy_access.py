"""Tests which clients the proxy admits: clients that connect before an operation has finished, clients that connect
while others send wrong passwords, and clients of a point in time."""

import json

import psycopg
import pytest

from harness.control_plane import Branch, ControlPlaneCluster, as_admin
from harness.cluster import wait_until
from harness.proxy_support import Client, Refused, metric, startup
from harness.s3_fixtures import s3_options
from test_control_failures import interrupt
from test_proxy import OWNER, client_at_challenge

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]


def early_clients(cluster, endpoint_id, role=OWNER, database="neondb", count=12):
    """Returns clients that have sent their startup packets. Twelve exceeds the limit of wrong passwords per minute."""
    return [Client(cluster.proxy_port).send(startup(user=f"{role}@{endpoint_id}", database=database))
            for _ in range(count)]


def values_of(clients, password, sql="SELECT 1"):
    for client in clients:
        client.begin_scram().send_proof(password).query(sql)
    return {client.ready().value() for client in clients}


def deferred_wake_count(cluster):
    return metric(cluster.api_port + 1, "helium_control_requests_total", 'status="423"')


# --- clients that connect early

def test_a_client_waits_for_a_branch_that_is_being_created_or_reset(s3_server, make_cluster_of, temp_dir):
    cluster = make_cluster_of(ControlPlaneCluster, init_options=s3_options(s3_server, temp_dir))
    cluster.helium("proxy", "restart", env={"HELIUM_PROXY_WAIT_SECONDS": "180"})
    api = cluster.api
    main = api.project()
    main.sql("CREATE TABLE t AS SELECT 1 AS x")

    def read_early(path, body, endpoint_id=None):
        s3_server.inject("stall", "PUT .*index", times=1000)
        try:
            response = api("POST", path, body, wait=False)
            assert response["operations"][0]["status"] == "running"
            before = deferred_wake_count(cluster)
            clients = early_clients(cluster, endpoint_id or response["endpoints"][0]["id"])
            wait_until(lambda: deferred_wake_count(cluster) > before, what="a client that waits")
        finally:
            s3_server.heal()
        assert values_of(clients, main.password, "TABLE t") == {"1"}
        api.finish(response)
        return response

    child = Branch(api, read_early(f"{main.project}/branches", main.branch_request()))
    child.sql("UPDATE t SET x = 2")
    read_early(f"{child.path}/restore", {"source_branch_id": main.id}, child.endpoint_id)


@pytest.mark.long
@pytest.mark.sanitized
def test_a_client_waits_for_a_project_or_an_endpoint_while_control_restarts(api, main):
    routes, clients = api.cluster.repo / "run/routes", []

    def create(moment, path, body):
        known = set(routes.glob("ep-*.json"))

        def connect():
            (route,) = set(routes.glob("ep-*.json")) - known
            clients[:] = early_clients(api.cluster, route.stem)
        return interrupt(api, moment, "POST", path, body, connect)

    project = Branch(api, create("before create_timeline", "/projects", {"project": {}}))
    assert values_of(clients, project.password) == {"1"}
    create("before put_endpoint", f"{project.project}/endpoints",
           {"endpoint": {"branch_id": project.id, "type": "read_only"}})
    assert values_of(clients, project.password, "SELECT pg_is_in_recovery()") == {"t"}
    api("DELETE", project.project)


def test_a_client_waits_for_its_role_password_or_database_and_others_do_not(api, main):
    main.sql("SELECT 1")
    clients = []

    def connect_as_role():
        clients[:] = early_clients(api.cluster, main.endpoint_id, "early")
        assert main.sql("TABLE t") == 1

    for path, body in [("roles", {"role": {"name": "early"}}), ("roles/early/reset_password", None)]:
        response = interrupt(api, "before change_catalog", "POST", f"{main.path}/{path}", body, connect_as_role)
        assert values_of(clients, response["role"]["password"]) == {"1"}

    def connect_to_database():
        clients[:] = early_clients(api.cluster, main.endpoint_id, database="early", count=1)
        clients[0].begin_scram().send_proof(main.password)
        assert main.sql("TABLE t") == 1

    interrupt(api, "before change_catalog", "POST", f"{main.path}/databases",
              {"database": {"name": "early", "owner_name": OWNER}},
              connect_to_database)
    assert clients[0].ready().query("SELECT current_database()").value() == "early"
    api("DELETE", f"{main.path}/databases/early")


def test_a_new_password_works_at_once_on_a_standby_that_lags(api, main):
    branch = main.child()
    standby = api("POST", f"{main.project}/endpoints",
                  {"endpoint": {"branch_id": branch.id, "type": "read_only"}})["endpoint"]["id"]
    api.cluster.helium("endpoint", "set", standby, "-c", "recovery_min_apply_delay=500ms")
    standby_options = {"host": f"{standby}.helium.localhost"}
    assert branch.sql("SHOW recovery_min_apply_delay", **standby_options) == "500ms"
    password = api("POST", f"{branch.path}/roles/{OWNER}/reset_password")["role"]["password"]
    assert branch.sql("TABLE t", password=password, **standby_options) == 1
    api("DELETE", branch.path)


# --- wrong passwords

def test_wrong_passwords_of_one_role_or_many_keep_no_role_out(api, main):
    stale = api("POST", f"{main.path}/roles", {"role": {"name": "worker"}})["role"]["password"]
    password = api("POST", f"{main.path}/roles/worker/reset_password")["role"]["password"]

    def refusal(role):
        with pytest.raises(Refused) as refused:
            client_at_challenge(main, role, "127.0.0.5").send_proof(stale).ready()
        return str(refused.value)

    assert all("28P01" in refusal("worker") for _ in range(11))
    client_at_challenge(main, "worker", "127.0.0.5").send_proof(password).ready()
    assert all("28P01" in refusal(f"sprayed{number}") for number in range(21))
    assert client_at_challenge(main, OWNER, "127.0.0.5").send_proof(main.password).ready().query("TABLE t").value() == "1"


def test_salts_at_two_endpoints_of_a_project_do_not_reveal_which_roles_exist(api, main):
    child = main.child()
    for role in (OWNER, "nobody"):
        through_branch = Client(api.cluster.proxy_port).begin_login(f"{role}@{main.id}", options="neon_lsn:0/1")
        assert client_at_challenge(main, role).salt == through_branch.salt == client_at_challenge(child, role).salt, role
    api("DELETE", child.path)


# --- points in time

@pytest.fixture
def past(api):
    """A branch, and the connection options for a moment at which the role `reader` could read its table t."""
    branch = api.project()
    as_admin(branch, "CREATE USER reader PASSWORD 'pw'; CREATE USER demoted SUPERUSER PASSWORD 'pw'")
    branch.sql("CREATE TABLE t AS SELECT 1 AS x; GRANT SELECT ON t TO reader")
    branch.sql("CREATE DATABASE other")
    lsn = branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    yield branch, {"host": f"{branch.id}.helium.localhost", "options": f"neon_lsn:{lsn}"}
    api("DELETE", branch.project)


def assert_refused(branch, reason, **options):
    with pytest.raises(psycopg.OperationalError, match=reason):
        branch.connect(**options)


def test_disabling_or_deleting_the_endpoint_blocks_point_in_time_access(api, past):
    branch, past_options = past
    for method, body, reason in [("PATCH", {"endpoint": {"disabled": True}}, f"{branch.endpoint_id} is disabled"),
                                 ("DELETE", None, "password authentication failed")]:
        api("PATCH", branch.endpoint, {"endpoint": {"disabled": False}})
        with branch.connect(**past_options) as session:
            assert session.execute("TABLE t").fetchone() == (1,)
            api(method, branch.endpoint, body)
            with pytest.raises(psycopg.OperationalError):
                session.execute("TABLE t")
        assert_refused(branch, reason, **past_options)
        if method == "PATCH":
            assert "disabled" in api.expect_error(422, "GET",
                                                  f"{branch.path}/schema?db_name=neondb&lsn={past_options['options'].split(':')[1]}")


def test_point_in_time_access_needs_an_owner_and_a_currently_valid_login(api, past):
    branch, past_options = past
    reader = past_options | {"user": "reader", "password": "pw"}
    assert_refused(branch, "only the owner", **reader)
    assert not [path for path in (api.cluster.repo / "endpoints").glob("past-*/endpoint.json")
                if json.loads(path.read_text())["tenant_id"] == branch.project_id]
    as_admin(branch, f"GRANT {OWNER} TO reader")
    assert branch.sql("TABLE t", **reader) == 1
    as_admin(branch, f"REVOKE {OWNER} FROM reader")
    assert_refused(branch, "only the owner", **reader)

    allow = {"project": {"settings": {"point_in_time_access": "all_roles"}}}
    api.cluster.key("one", "--project", branch.project_id).expect_error(403, "PATCH", branch.project, allow)
    api.expect_error(400, "PATCH", branch.project, {"project": {"settings": {"point_in_time_access": "anybody"}}})
    assert api("PATCH", branch.project, allow)["project"]["settings"]["point_in_time_access"] == "all_roles"
    for change, reason, undo in [
        ("REVOKE CONNECT ON DATABASE neondb FROM PUBLIC", "permission denied for database",
         "GRANT CONNECT ON DATABASE neondb TO PUBLIC"),
        ("ALTER USER reader NOLOGIN", "not permitted to log in", "ALTER USER reader LOGIN"),
        ("ALTER USER reader VALID UNTIL '2001-01-01'", "password authentication failed",
         "ALTER USER reader VALID UNTIL 'infinity'"),
        ("ALTER USER reader CONNECTION LIMIT 0", "too many connections", "ALTER USER reader CONNECTION LIMIT 1"),
    ]:
        as_admin(branch, change)
        assert_refused(branch, reason, **reader)
        as_admin(branch, undo)
        assert branch.sql("TABLE t", **reader) == 1

    as_admin(branch, "ALTER USER demoted NOSUPERUSER")
    assert_refused(branch, "superuser", **reader | {"user": "demoted"})
    as_admin(branch, "ALTER DATABASE other ALLOW_CONNECTIONS false")
    assert_refused(branch, "not currently accepting", dbname="other", **past_options)
    as_admin(branch, "DROP DATABASE other")
    assert_refused(branch, "does not exist", dbname="other", **past_options)
    as_admin(branch, "CREATE DATABASE other OWNER reader")
    assert_refused(branch, "belonged to a different database", dbname="other", **reader)
    assert branch.sql("SELECT 1", dbname="other", **past_options) == 1

    api("PATCH", branch.project, {"project": {"settings": {"quota": {"logical_size_bytes": 1}}}})
    wait_until(lambda: branch.state() == "idle", 120, "the suspension")
    assert_refused(branch, "quota", **past_options)


def test_point_in_time_access_does_not_restore_access_to_the_machine(api, past):
    branch, past_options = past
    as_admin(branch, f"GRANT pg_execute_server_program TO {OWNER}")
    past_options["options"] = "neon_lsn:" + branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    assert branch.sql("TABLE t", **past_options) == 1
    as_admin(branch, f"REVOKE pg_execute_server_program FROM {OWNER}")
    assert_refused(branch, "files or programs", **past_options)


def test_point_in_time_access_accepts_no_replication_connection(api, past):
    branch, past_options = past
    as_admin(branch, f"ALTER USER {OWNER} REPLICATION")
    past_options["options"] = "neon_lsn:" + branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    assert branch.sql("TABLE t", replication="off", **past_options) == 1
    assert_refused(branch, "physical replication", replication="true", **past_options)
    assert_refused(branch, "replication connections to a point in time", replication="database", **past_options)
