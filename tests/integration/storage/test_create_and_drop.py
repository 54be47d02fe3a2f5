"""A compute keeps working while many tables and databases are created and dropped.

Goal: their space in the compute's shared memory is reused, without damage to other data.

Method: the endpoint's shared memory holds about 8,000 files and 3,000 chunks (failpoint arena_mb). The test creates and
drops many more than that, while it changes and reads a permanent table.
"""

import pytest

from harness import failpoints

pytestmark = pytest.mark.cold

ROUNDS = 12
TABLES = 100  # per round; each has four files, three of them with blocks

CREATE = f"""DO $$ BEGIN
  FOR i IN 1..{TABLES} LOOP
    EXECUTE format('CREATE TABLE t%s (id int PRIMARY KEY, x text)', i);
    EXECUTE format('INSERT INTO t%s VALUES (%s, %L)', i, i, 'x');
  END LOOP; END $$"""
DROP = f"""DO $$ BEGIN
  FOR i IN 1..{TABLES} LOOP EXECUTE format('DROP TABLE t%s', i); END LOOP; END $$"""


@pytest.mark.long
def test_a_small_file_table_never_fills_up(cluster):
    endpoint = cluster.endpoint(start=False)
    cluster.helium("endpoint", "start", "main", env=failpoints.env(arena_mb=4))
    endpoint.sql("CREATE TABLE kept (id int PRIMARY KEY, n int)")
    endpoint.sql("INSERT INTO kept SELECT i, 0 FROM generate_series(1, 20000) i")
    for number in range(ROUNDS):
        endpoint.sql(CREATE)
        assert endpoint.value(f"SELECT x FROM t{TABLES}") == "x"
        endpoint.sql("UPDATE kept SET n = n + 1 WHERE id %% 10 = %s", number % 10)
        endpoint.sql(DROP)
        endpoint.sql("CHECKPOINT")  # PostgreSQL removes the files after the checkpoint
        if number % 10 == 0:
            endpoint.sql("CREATE DATABASE another")
            assert endpoint.value("SELECT count(*) > 0 FROM pg_class", database="another")
            endpoint.sql("DROP DATABASE another")
    expected = 20000 // 10 * ROUNDS
    assert endpoint.value("SELECT sum(n) FROM kept") == expected
    endpoint.amcheck()
    endpoint.restart()
    assert endpoint.value("SELECT sum(n) FROM kept") == expected
    assert endpoint.value("SELECT count(*) FROM pg_class WHERE relname ~ '^t[0-9]+$'") == 0
