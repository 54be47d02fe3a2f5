"""Goal: five commands lead from a production URL to a masked branch that refreshes, and an undo repairs production.
Method: the commands, as a new user would run them, against a stock server."""

import json
import subprocess

import psycopg
import pytest

from harness.cluster import PG_DISTRIB_DIR
from harness.expected_logs import DELETION_DURING_IMPORT
from harness.sources import Followed

pytestmark = pytest.mark.long


@pytest.mark.parametrize("owner", ["app", "postgres"])
def test_a_followed_server_is_masked_refreshed_and_repaired(own_api, servers, owner):
    cluster, source = own_api.cluster, servers.primary()
    cluster.expect_log(*DELETION_DURING_IMPORT)
    source.sql(f"""CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO {owner}; SET ROLE {owner};
                   CREATE TABLE users (id serial PRIMARY KEY, email text, name text);
                   INSERT INTO users (email, name) VALUES ('ann@corp.test', 'Ann'); RESET ROLE""")

    def helium(*words):
        return cluster.run(*words, "--project", "shop").stdout

    def emails():
        with psycopg.connect(url) as session:
            return [email.partition("@")[2] for email, in session.execute("SELECT email FROM users")]

    cluster.helium("source", "check", source.url())
    followed = Followed(own_api, json.loads(helium("source", "add", source.url(), "--json")))
    helium("masking", "set", "users.email=email", "users.name=name")
    helium("masking", "keep-remaining")
    url = helium("branch", "create", "masked", "--anonymized", "--refresh", "manual").strip()
    assert emails() == ["example.com"]
    source.sql("INSERT INTO users (email) VALUES ('bob@corp.test')")
    followed.catch_up(source)
    helium("masking", "refresh", "masked")
    assert emails() == ["example.com"] * 2
    assert "--branch masked" in cluster.run("masking", "set", "users.name=null", "--project", "shop").stderr

    def state():
        return source.sql("SELECT users.*, relowner, relacl::text FROM users JOIN pg_class c ON c.oid = users.tableoid ORDER BY id")

    def repair(*words):
        followed.catch_up(source)
        subprocess.run([PG_DISTRIB_DIR / f"v{source.version}" / "bin" / "psql", "-Xa", source.dsn()],
                       input=helium("undo", *words, "--sql"), text=True, check=True)
        assert state() == before

    before, lsn = state(), followed.status()["lsn"]
    repair("transaction", source.value("UPDATE users SET email = NULL WHERE id = 1 RETURNING xmin::text"))
    source.sql("DROP TABLE users")
    repair("table", "users", "--to", lsn)
    assert source.value("INSERT INTO users DEFAULT VALUES RETURNING id") > 2
