"""The proxy rejects superusers and members of superuser roles on every access path, unless the operator allows them."""

import json

import psycopg
import pytest

from harness.control_plane import as_admin

pytestmark = pytest.mark.own_cluster


def check_refused(branch, user, reason="password authentication failed", **options):
    with pytest.raises(psycopg.OperationalError, match=reason):
        branch.connect(user=user, password="pw", **options).close()


def test_the_proxy_rejects_superusers_until_the_operator_allows_them(api, main):
    branch = main.child()
    as_admin(branch, "CREATE USER boss SUPERUSER PASSWORD 'pw'; CREATE ROLE staff NOINHERIT IN ROLE boss;"
                     "CREATE USER member IN ROLE staff PASSWORD 'pw'; CREATE USER later PASSWORD 'pw';"
                     "CREATE USER former SUPERUSER PASSWORD 'pw'; ALTER DATABASE neondb OWNER TO former")
    lsn = branch.sql("SELECT pg_current_wal_flush_lsn()::text")
    assert branch.sql("SELECT 1", user="later", password="pw") == 1
    as_admin(branch, "ALTER USER later SUPERUSER; ALTER USER former NOSUPERUSER")
    for user in ("boss", "member", "later"):
        check_refused(branch, user)
    check_refused(branch, "boss", replication="true")
    api.expect_error(400, "POST", f"{branch.path}/roles/member/reset_password")

    past = {"host": f"{branch.id}.helium.localhost", "options": f"neon_lsn:{lsn}"}
    check_refused(branch, "later", **past)
    check_refused(branch, "former", "only if the operator allows it", **past)
    assert branch.sql("SELECT 1", user="former", password="pw") == 1

    api("POST", f"{branch.endpoint}/suspend")
    check_refused(branch, "boss")
    assert branch.state() == "idle"
    copy = branch.dir / "roles"
    copy.write_text(copy.read_text().replace(" superuser\n", "\n"))  # as if the copy were outdated
    check_refused(branch, "boss", "only if the operator allows it")

    config = json.loads((api.cluster.repo / "config.json").read_text())
    config["proxy"]["allow_superusers"] = True
    (api.cluster.repo / "new.json").write_text(json.dumps(config))
    (api.cluster.repo / "new.json").rename(api.cluster.repo / "config.json")
    api.cluster.helium("proxy", "restart")
    assert branch.sql("SHOW is_superuser", user="boss", password="pw") == "on"
