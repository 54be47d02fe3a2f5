"""Goal: in the logical mode, the followed branch gets the source's schema and rows, whatever the source's owner does.
Method: change a stock server as an ordinary role, and compare the output of pg_dump. A new copy would hide a mistake, so the
tests also check which tables the follower has copied."""

import contextlib
import os
import random
import re
import subprocess
import sys

import psycopg
import pytest

from changes import schema_history
from harness import conda
from harness.stock_server import each_version_with_default
from logical_support import ACCOUNTS, PASSWORD, check_balance, follow, in_background, pay, service, version  # noqa: F401

pytestmark = pytest.mark.long

LARGE = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 400) i)"
SCHEMA = f"""
CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE doc (id int PRIMARY KEY, rank int UNIQUE, body text, mood mood, twice int GENERATED ALWAYS AS (id * 2) STORED);
INSERT INTO doc SELECT i, i, {LARGE}, 'sad' FROM generate_series(1, 9) i;
CREATE TABLE "Odd name" (t citext, v ltree, "k0" char(3), at timestamptz, data bytea, list text[], f float8, b bit(3), PRIMARY KEY (v, t, k0));
CREATE TABLE bag (x int, j json, body text, b bool); ALTER TABLE bag REPLICA IDENTITY FULL;
INSERT INTO bag SELECT i / 3, '{{"a": 1}}', {LARGE}, true FROM generate_series(0, 8) i;
CREATE TABLE part (id int PRIMARY KEY, x varchar(5)) PARTITION BY RANGE (id); CREATE TABLE low PARTITION OF part FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF part DEFAULT; INSERT INTO part VALUES (1, 'a'), (2, 'b'), (11, 'c');
CREATE TABLE audit (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, note text);
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audit (note) VALUES (TG_OP); RETURN NULL; END';
CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON doc FOR EACH ROW EXECUTE FUNCTION audit(); ALTER TABLE doc ENABLE ALWAYS TRIGGER audit;
ALTER DATABASE shop SET DateStyle = 'SQL, DMY'; ALTER DATABASE shop SET extra_float_digits = -5;
"""
# Each step has the tables that the follower must copy for it.
STEPS = [
    (r"""UPDATE doc SET mood = 'glad' WHERE id = 1; UPDATE doc SET id = 20 WHERE id = 2; DELETE FROM doc WHERE id = 3;
         UPDATE doc SET rank = 0 WHERE id = 4; UPDATE doc SET rank = 4 WHERE id = 5; UPDATE doc SET rank = 5 WHERE id = 4;
         INSERT INTO "Odd name" VALUES ('A"\', 'a.b', 'x', '2020-02-01'), ('NULL', 'c', '', NULL);
         DELETE FROM bag WHERE ctid = '(0,1)'; UPDATE bag SET x = NULL WHERE x = 1; UPDATE part SET id = 12 WHERE id = 2""", []),
    (r"""UPDATE "Odd name" SET data = '\x00ff', list = ARRAY[E'a\t"''', NULL, 'ü'], f = pi(), b = '101'; UPDATE audit SET note = '';
         DELETE FROM bag WHERE x IS NULL; SELECT setval('audit_id_seq', 500, false)""", []),
    ("UPDATE doc SET rank = rank + 100; ALTER TABLE doc ADD at timestamptz DEFAULT now(); INSERT INTO doc VALUES (30)", []),
    ("ALTER TABLE doc DROP body; ALTER TABLE doc ADD body text; ALTER TABLE doc DROP CONSTRAINT doc_rank_key; UPDATE doc SET rank = 1 WHERE id < 6", []),
    ("ALTER TYPE mood RENAME VALUE 'sad' TO 'calm'; ALTER TYPE mood ADD VALUE 'new'; COMMIT; UPDATE doc SET mood = 'new' WHERE id = 1", []),
    ("ALTER TABLE part ALTER x TYPE text, ADD y int DEFAULT 7; ALTER TABLE low RENAME TO lower; INSERT INTO part VALUES (3, 'a longer one')", []),
    ("ALTER TABLE doc ADD luck float DEFAULT random(); CREATE TABLE fresh (id int PRIMARY KEY); INSERT INTO fresh VALUES (1)", ["doc", "fresh"]),
    ("ALTER TABLE doc ALTER rank TYPE int USING rank + 1; TRUNCATE fresh; INSERT INTO fresh VALUES (2)", ["doc", "fresh"]),
    ("DROP TABLE fresh; CREATE TABLE fresh (x text, id int PRIMARY KEY); INSERT INTO fresh VALUES ('x', 3)", ["fresh"]),
]


@each_version_with_default(15)
def test_only_new_and_rewritten_tables_are_copied(service, follow):
    service.sql(SCHEMA + ACCOUNTS)
    with in_background(service, pay):
        copy = follow()
    copy.take_copied_tables()
    for statements, copied in STEPS:
        with in_background(service, pay), in_background(copy, check_balance):
            service.sql(statements)
            copy.catch_up()
        copy.check()
        assert copy.take_copied_tables() == copied, statements


@pytest.mark.parametrize("seed", range(*map(int, os.environ.get("HELIUM_SCHEMA_SEEDS", "0,2").split(","))))
def test_200_random_migrations_under_load(service, follow, seed):
    """With an odd seed, the follower has an event trigger, and no write may fail for want of a replica identity."""
    service.sql(schema_history.FORK + "ALTER TABLE t3 REPLICA IDENTITY FULL")
    copy = follow(service.admin if seed % 2 else service, risks=["stale_tables"])
    generator, templates = random.Random(seed), re.split(r"[|\n]", schema_history.ROW_CHANGES.strip())

    def change_rows(connection):
        try:
            connection.execute(schema_history.fill_in(connection, generator, generator.choice(templates)) or "")
        except (psycopg.DatabaseError, TypeError) as error:
            assert not (seed % 2 and "replica identity" in str(error))

    for round_number in range(20):
        with in_background(service, change_rows):
            for step in range(2):
                print(schema_history.run_history(service, f"{seed} {round_number} {step}", 5, share_of_row_changes=0))
                copy.catch_up()
        service.sql(f"COMMENT ON FUNCTION public.keep IS '{round_number}'")  # Tables without a key are copied at a change of the schema.
        copy.check()


def test_the_migrations_of_django_under_load(service, follow, temp_dir):
    pytest.importorskip("django")
    service.sql(ACCOUNTS)
    copy = follow()
    (temp_dir / "shop.py").write_text(f"""
SECRET_KEY = "x"
INSTALLED_APPS = ["django.contrib." + name for name in "admin auth contenttypes sessions sites flatpages redirects".split()]
DATABASES = {{"default": dict(ENGINE="django.db.backends.postgresql", HOST="127.0.0.1", PORT={service.server.pg_port}, NAME="shop",
                              USER="app", PASSWORD="{PASSWORD}")}}
""")

    def migrate(*target):
        subprocess.run([sys.executable, "-m", "django", "migrate", "--skip-checks", "--settings=shop", *target], cwd=temp_dir, check=True)

    def add_user(connection):
        with contextlib.suppress(psycopg.errors.DeadlockDetected):
            connection.execute("INSERT INTO auth_user VALUES (DEFAULT, '', now(), false, left(random()::text, 20), '', '', '', false, true, now())")

    migrate("auth", "0001")
    for target in (["auth", "0004"], ["auth", "0008"], [], ["auth", "0002"], ["flatpages", "zero"], []):
        with in_background(service, pay), in_background(service, add_user), in_background(copy, check_balance):
            migrate(*target)
        copy.check()


def test_the_migrations_of_gitea_under_load(service, follow, temp_dir):
    """An old release creates the tables, and the newest one upgrades them."""
    service.sql(ACCOUNTS)
    copy = follow()
    (temp_dir / "app.ini").write_text(f"[database]\nDB_TYPE = postgres\nHOST = 127.0.0.1:{service.server.pg_port}\nNAME = shop\nUSER = app\n"
                                      f"PASSWD = {PASSWORD}\n[security]\nINSTALL_LOCK = true\n")
    for name, package in (("old-gitea", "gitea=1.25.4"), ("gitea", "gitea")):
        programs = conda.install(name, package)
        with in_background(service, pay), in_background(copy, check_balance):
            for command in ("migrate", f"admin user create --username {name} --password Change-me-1234 --email {name}@example.com"):
                subprocess.run([programs / "gitea", "--config", temp_dir / "app.ini", "--work-path", temp_dir, *command.split()], check=True,
                               env=os.environ | {"GITEA_I_AM_BEING_UNSAFE_RUNNING_AS_ROOT": "true", "PATH": f"{programs}:{os.environ['PATH']}"})
        copy.check()
    assert copy.value('SELECT count(*) FROM "user"') == 2
