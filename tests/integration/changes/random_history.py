"""Changes a branch at random, with all kinds of statements and transactions that affect a diff."""

import collections
import contextlib

import psycopg

from diff_program import connect

# A low fillfactor spreads few rows over many blocks, so that most blocks stay unchanged and a missed block shows.
SETUP = """
    CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
    CREATE TYPE pair AS (x int, y text);
    CREATE TABLE keyed (id int PRIMARY KEY, n int, note text, seen timestamp, mood mood) WITH (fillfactor = 10);
    CREATE TABLE counted (id serial PRIMARY KEY, n int, moods mood[], pair pair) WITH (fillfactor = 10);
    CREATE TABLE indexed (id int NOT NULL UNIQUE, n int, label varchar(200)) WITH (fillfactor = 10);
    CREATE TABLE keyless (id int, n int) WITH (fillfactor = 10);
    CREATE TABLE heir (extra text) INHERITS (keyless) WITH (fillfactor = 10);
    CREATE TABLE toasted (id int PRIMARY KEY, n int, body text) WITH (fillfactor = 10);
    ALTER TABLE toasted ALTER body SET STORAGE EXTERNAL;
    CREATE TABLE parted (id int PRIMARY KEY, n int, note text) PARTITION BY RANGE (id);
    CREATE TABLE part_0 PARTITION OF parted FOR VALUES FROM (0) TO (100) WITH (fillfactor = 10);
    CREATE TABLE part_1 (note text, n int, id int PRIMARY KEY) WITH (fillfactor = 10);
    ALTER TABLE parted ATTACH PARTITION part_1 FOR VALUES FROM (100) TO (200);
    CREATE TABLE part_2 PARTITION OF parted FOR VALUES FROM (200) TO (300) PARTITION BY HASH (id);
    CREATE TABLE even PARTITION OF part_2 FOR VALUES WITH (MODULUS 2, REMAINDER 0) WITH (fillfactor = 10);
    CREATE TABLE odd PARTITION OF part_2 FOR VALUES WITH (MODULUS 2, REMAINDER 1) WITH (fillfactor = 10);
    CREATE TABLE part_3 (id int PRIMARY KEY, n int, note text) WITH (fillfactor = 10);

    INSERT INTO keyed SELECT i, i, 'note ' || i, '2026-01-01'::timestamp + i * interval '1 hour', (enum_range(NULL::mood))[i % 3 + 1]
        FROM generate_series(1, 250) i;
    INSERT INTO counted (n, moods, pair) SELECT i, '{sad,glad}', ROW(i, 'y')::pair FROM generate_series(1, 150) i;
    INSERT INTO indexed SELECT i, i, 'label' FROM generate_series(1, 200) i;
    INSERT INTO keyless SELECT i / 3, i % 2 FROM generate_series(1, 300) i;
    INSERT INTO heir SELECT i, i, 'extra' FROM generate_series(1, 60) i;
    INSERT INTO toasted SELECT i, i, repeat(md5(i::text), CASE WHEN i % 10 = 0 THEN 100 ELSE 1 END) FROM generate_series(1, 100) i;
    INSERT INTO parted SELECT i, i, 'note' FROM generate_series(1, 290) i;
    INSERT INTO part_3 SELECT i, i, 'spare' FROM generate_series(300, 350) i;
"""

TABLES = """
    SELECT relname::text, relispartition,
           array_agg(ARRAY[attname::text, atttypid::regtype::text] ORDER BY attnum) FILTER (WHERE attname NOT IN ('id', 'n'))
    FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
    WHERE c.oid >= 16384 AND relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') GROUP BY c.oid ORDER BY 1"""

# A random statement may fail in these ways. Any other error is a mistake of this test, or a bug.
EXPECTED_ERROR_CLASSES = ("0A", "22", "23", "2B", "40", "42", "55")
SYNTAX_ERROR = "42601"

TEXTS = ["NULL", "''", "'plain'", r"E'tab\there'", r"E'line\nback\\slash'", r"'\N'", "'naïve ☃'", "repeat(md5('{n}'), 120)"]


class Writer:
    """One session, and the transaction that it has open."""

    def __init__(self, endpoint):
        self.connection = connect(endpoint)
        self.connection.execute("SET lock_timeout = 1")  # Only this test's other sessions hold locks, and they do not move.
        self.is_open = self.uses_savepoints = self.has_run_ddl = False


class RandomHistory:
    def __init__(self, endpoint, random, log, counts=None):
        self.endpoint, self.random, self.log = endpoint, random, log
        self.counts = collections.Counter() if counts is None else counts  # the statements that succeeded, by kind
        self.autocommit, *self.others = [Writer(endpoint) for _ in range(3)]

    def close(self):
        """Ends the sessions, which rolls back their transactions. Prepared transactions stay."""
        for writer in (self.autocommit, *self.others):
            writer.connection.execute("ROLLBACK")
            writer.connection.close()

    def run(self, writer, statement, kind):
        session = [self.autocommit, *self.others].index(writer)
        try:
            writer.connection.execute(statement)
        except psycopg.Error as error:
            if error.sqlstate == SYNTAX_ERROR or (error.sqlstate or "")[:2] not in EXPECTED_ERROR_CLASSES:
                raise
            self.log.append(f"{self.endpoint.branch}/{session}: {statement}; -- failed with {error.sqlstate}")
            return False
        self.log.append(f"{self.endpoint.branch}/{session}: {statement};")
        self.counts[kind] += 1
        return True

    def step(self):
        writer, draw = self.random.choice(self.others), self.random.random()
        if draw < 0.35:
            self.run(self.autocommit, *self.change_rows(self.autocommit))
        elif draw < 0.47:
            self.run(self.autocommit, *self.change_schema(self.autocommit))
        elif draw < 0.55:
            kind = self.random.choice(["VACUUM", "VACUUM", "VACUUM FREEZE", "VACUUM FULL"])
            self.run(self.autocommit, f"{kind} {self.choose_table(self.autocommit)[0]}", kind)
        elif draw < 0.61:
            self.finish_prepared()
        elif draw < 0.73 and writer.is_open:
            self.end_transaction(writer)
        else:
            self.continue_transaction(writer)

    # --- transactions

    def continue_transaction(self, writer):
        if not writer.is_open:
            self.run(writer, "BEGIN", "BEGIN")
            writer.is_open, writer.has_run_ddl, writer.uses_savepoints = True, False, self.random.random() < 0.5
        is_ddl = self.random.random() < 0.1
        writer.has_run_ddl |= is_ddl
        if writer.uses_savepoints:
            self.run(writer, "SAVEPOINT s", "SAVEPOINT")
        has_succeeded = self.run(writer, *(self.change_schema if is_ddl else self.change_rows)(writer))
        if writer.uses_savepoints and (not has_succeeded or self.random.random() < 0.25):
            self.run(writer, "ROLLBACK TO s", "ROLLBACK TO")
        elif not has_succeeded:
            self.run(writer, "ROLLBACK", "ROLLBACK")
            writer.is_open = False

    def end_transaction(self, writer):
        # The exclusive lock of a prepared transaction would keep every comparison from reading the table.
        kind = self.random.choice(["COMMIT", "COMMIT", "ROLLBACK"] + ([] if writer.has_run_ddl else ["PREPARE", "PREPARE"]))
        if kind == "PREPARE" and len(self.prepared()) < 5:
            self.run(writer, f"PREPARE TRANSACTION 'p{self.random.getrandbits(40)}'", kind)
        else:
            self.run(writer, kind.replace("PREPARE", "COMMIT"), kind.replace("PREPARE", "COMMIT"))
        writer.is_open = False

    def prepared(self):
        return [gid for gid, in self.autocommit.connection.execute("SELECT gid FROM pg_prepared_xacts ORDER BY gid")]

    def finish_prepared(self):
        if prepared := self.prepared():
            kind = self.random.choice(["COMMIT PREPARED", "COMMIT PREPARED", "ROLLBACK PREPARED"])
            self.run(self.autocommit, f"{kind} '{self.random.choice(prepared)}'", kind)

    # --- statements

    def choose_table(self, writer):
        """Returns a table's name, and the names and types of its columns other than id and n."""
        tables = writer.connection.execute(TABLES).fetchall()
        name, _, columns = self.random.choices(tables, [0.2 if is_partition else 1 for _, is_partition, _ in tables])[0]
        return name, columns or [["n", "integer"]]

    def value_of(self, type_name):
        n = self.random.randrange(1000)
        if type_name in ("text", "character varying"):
            return self.random.choice(TEXTS).format(n=n)
        return {"integer": str(n), "bigint": str(n), "mood": f"(enum_range(NULL::mood))[{n % 4}]", "mood[]": "enum_range(NULL::mood)",
                "timestamp without time zone": f"'2026-02-{n % 28 + 1}'", "timestamp with time zone": f"'2026-03-{n % 28 + 1}'",
                }.get(type_name, "NULL")

    def change_rows(self, writer):
        table, columns = self.choose_table(writer)
        column, type_name = self.random.choice(columns)
        first, n = self.random.randrange(1, self.random.choice([60, 300])), self.random.randrange(1000)
        where = f"WHERE id BETWEEN {first} AND {first + self.random.choice([0, 0, 2, 20])}"
        statements = [
            (5, "UPDATE", f"UPDATE {table} SET n = {n} {where}"),
            (4, "UPDATE", f"UPDATE {table} SET {column} = {self.value_of(type_name)} {where}"),
            (1, "UPDATE without a change", f"UPDATE {table} SET n = n {where}"),
            (2, "UPDATE of the key", f"UPDATE {table} SET id = {self.random.randrange(400)} WHERE id = {first}"),
            (3, "DELETE", f"DELETE FROM {table} {where}"),
            (0.5, "DELETE of the last blocks", f"DELETE FROM {table} WHERE id > {first + 40}"),
            (4, "INSERT", f"INSERT INTO {table} (id, n) SELECT i, {n % 3} FROM generate_series({n // 3}, {n // 3 + n % 30}) i "
                          "ON CONFLICT DO NOTHING"),
            (0.5, "INSERT with a default key", f"INSERT INTO {table} (n) VALUES ({n})"),
            (1, "lock", f"SELECT FROM {table} {where} FOR {self.random.choice(['UPDATE', 'SHARE', 'KEY SHARE'])}"),
        ]
        return self.choose(statements)

    def change_schema(self, writer):
        table, columns = self.choose_table(writer)
        column, type_name = self.random.choice(columns)
        # There are few names, so that two branches often choose the same one.
        n = self.random.randrange(4)
        alter, part = f"ALTER TABLE {table}", f"part_{self.random.randrange(4)}"
        bounds = f"FOR VALUES FROM ({part[-1]}00) TO ({int(part[-1]) + 1}00)"
        new_type = {"integer": "bigint", "timestamp without time zone": "timestamptz"}.get(type_name, "text")
        statements = [
            (1, "ADD COLUMN", f"{alter} ADD c{n} text"),
            (3, "ADD COLUMN with a default", f"{alter} ADD c{n} int DEFAULT {self.random.randrange(2)}"),
            (0.5, "ADD COLUMN with a rewrite", f"{alter} ADD c{n} int DEFAULT length(clock_timestamp()::text) * 0"),
            (1, "SET DEFAULT", f"{alter} ALTER {column} SET DEFAULT {'7' if type_name == 'integer' else 'NULL'}"),
            (1, "RENAME TABLE", f"{alter} RENAME TO t{n}"),
            (2, "CREATE TABLE", f"CREATE TABLE t{n} (id int PRIMARY KEY, n int); "
                                f"INSERT INTO t{n} SELECT i, i % {self.random.randrange(1, 4)} FROM generate_series(1, 20) i"),
            (1, "TRUNCATE", f"TRUNCATE {table}; INSERT INTO {table} (id, n) SELECT i, {n} FROM generate_series(1, 30) i"),
            (0.5, "CLUSTER", "CLUSTER keyed USING keyed_pkey"),
            (1, "RENAME VALUE", "ALTER TYPE mood RENAME VALUE '{}' TO '{}'".format(*self.random.sample(["sad", "glad", "blue"], 2))),
            (0.5, "ADD VALUE", f"ALTER TYPE mood ADD VALUE 'm{n}'"),
            (0.5, "ADD ATTRIBUTE", f"ALTER TYPE pair ADD ATTRIBUTE a{n} int"),
            (1.5, "ATTACH", f"ALTER TABLE parted ATTACH PARTITION {self.random.choice([part, 'part_3'])} {bounds}"),
            (1, "DETACH", f"ALTER TABLE parted DETACH PARTITION {part}"),
            (0.5, "CREATE PARTITION", f"CREATE TABLE {part} PARTITION OF parted {bounds}"),
            (0.3, "DROP KEY", f"{alter} DROP CONSTRAINT {table}_pkey"),
            (0.5, "ADD KEY", f"{alter} ADD PRIMARY KEY (id)"),
            (0.5, "SET UNLOGGED", f"ALTER TABLE indexed SET {self.random.choice(['LOGGED', 'UNLOGGED'])}"),
        ]
        if table != "keyed":  # One table always stays.
            statements.append((0.5, "DROP TABLE", f"DROP TABLE {table}"))
        if column != "n":
            statements += [(2, "DROP COLUMN", f"{alter} DROP {column}"), (1, "RENAME COLUMN", f"{alter} RENAME {column} TO c{n}"),
                           (2, "ALTER TYPE", f"{alter} ALTER {column} TYPE {new_type}")]
        return self.choose(statements)

    def choose(self, statements):
        _, kind, statement = self.random.choices(statements, [weight for weight, _, _ in statements])[0]
        return statement, kind


def create_tables(endpoint):
    with contextlib.closing(connect(endpoint)) as connection:
        connection.execute(SETUP)
