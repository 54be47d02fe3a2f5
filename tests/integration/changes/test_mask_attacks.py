"""Goal: someone who has an anonymized branch, and knows the values of a serial key, cannot find other original values.
Method: one copy in each isolation mode, which the tests attack with SQL. masking_plan_test.cc attacks each kind of mask.
"""

import pytest

from harness.isolation_modes import api_of_each_mode  # noqa: F401
from masking_support import Copy, rule, store_rules
from request_support import rows, run

SCHEMA = """
CREATE TABLE customers (id serial PRIMARY KEY, position int);
INSERT INTO customers (position) SELECT generate_series(1, 9999);
CREATE TABLE staff (desk int, salary int CHECK (salary <> 77), pin int, bonus int, customer int);
INSERT INTO staff SELECT i, 1000 + i * 37, 9999 - i * 11, 1000000, i FROM generate_series(1, 200) i;
CREATE TABLE visits (position int, customer int REFERENCES customers) PARTITION BY RANGE (customer);
CREATE TABLE early_visits PARTITION OF visits FOR VALUES FROM (1) TO (5000);
CREATE TABLE late_visits PARTITION OF visits DEFAULT;
INSERT INTO visits SELECT position, id FROM customers WHERE id >= 1000;
CREATE TABLE devices AS SELECT n, md5(n::text)::uuid AS id FROM generate_series(1, 20) n;
CREATE FUNCTION spellings(id text) RETURNS text[] RETURN ARRAY[id, upper(id), '{' || id || '}', replace(id, '-', ''),
  rtrim(regexp_replace(id, '(....)-?', '\\1-', 'g'), '-')];
CREATE TABLE readings (n int, spelling int, device text, padded char(50));
INSERT INTO readings SELECT n, i, s, s FROM devices, unnest(spellings(id::text)) WITH ORDINALITY u (s, i);
CREATE TABLE plain AS SELECT generate_series(1, 2000) AS position;
CREATE TABLE sessions (id int PRIMARY KEY, token text); CREATE TABLE old_sessions () INHERITS (sessions);
CREATE TABLE clicks (session int REFERENCES sessions, page text);
INSERT INTO sessions VALUES (1, 'a'); INSERT INTO old_sessions VALUES (2, 'b'); INSERT INTO clicks VALUES (1, 'home')"""


@pytest.fixture(scope="module")
def source(api_of_each_mode):  # noqa: F811
    branch = api_of_each_mode.project()
    branch.sql(SCHEMA)
    store_rules(branch, rule("customers.id", "number") | {"join_group": "ids"}, rule("staff.salary", "number"),
                rule("staff.pin", "number"), rule("staff.bonus", "expression", "anon.noise(bonus, 0.5)"),
                *(rule(each, "uuid") | {"join_group": "devices"} for each in ("devices.id", "readings.device", "readings.padded")),
                rule("visits.*", "keep"), rule("sessions.*", "keep"), rule("clicks.*", "keep"), rule("clicks.session", "null"))
    run(branch, "masking", "set", "sessions.*", "empty")
    run(branch, "masking", "set", "staff.customer", "number", "--join-group", "ids")
    return branch


@pytest.fixture(scope="module")
def copy(source):
    return Copy(source)


def test_a_serial_key_reveals_only_the_columns_that_join_it(source, copy):
    masked = copy.branch()
    # The kept column `position` gives the attacker each original key. Chance alone is right for 1 in 9,000 values.
    for column, least, most in (("salary", 0, 5), ("pin", 0, 5), ("customer", 200, 200)):
        guessed = rows(masked, f"SELECT desk, position FROM staff JOIN customers ON id = {column}")
        right = set(guessed) & set(rows(source, f"SELECT desk, {column} FROM staff"))
        assert len(guessed) == 200 and least <= len(right) <= most, column
    assert masked.sql("SELECT count(*) FROM visits JOIN customers USING (position) WHERE customer = id") == 9000
    assert masked.sql("SELECT min(bonus) BETWEEN 500000 AND 700000 AND max(bonus) BETWEEN 1300000 AND 1500000 FROM staff")


def test_a_uuid_in_text_joins_in_each_spelling(source, copy):
    joined = """SELECT count(*) FROM devices JOIN readings USING (n)
                WHERE device::uuid = id AND device = (spellings(id::text))[spelling] AND padded::text = device"""
    assert copy.branch().sql(joined) == source.sql(joined) == 100
    assert copy.branch().sql("SELECT count(*) FROM devices WHERE id = md5(n::text)::uuid") == 0


def test_the_order_of_the_rows_is_lost(source, copy):
    # The bound is 9 standard deviations for the smallest table.
    for table in ("customers", "early_visits", "plain"):
        query = f"SELECT abs(corr(position, stored)) FROM (SELECT position, row_number() OVER (ORDER BY ctid) AS stored FROM {table}) t"
        assert copy.branch().sql(query) < 0.2 and source.sql(query) > 0.99, table


def test_a_table_can_be_kept_or_emptied(source, copy):
    assert rows(copy.branch(), "TABLE sessions") == [] and rows(copy.branch(), "TABLE clicks") == [(None, "home")]
    listing = " ".join(run(source, "masking", "columns").stdout.split())
    for line in ("visits.position integer keep (whole table)", "visits.customer integer number (from public.customers.id)",
                 "public.sessions.token text empty (whole table)", "old_sessions.token text empty (from the parent table)"):
        assert line in listing
    assert "keep, empty" in run(source, "masking", "set", "sessions.*", "null", check=False).stderr


def test_original_values_in_the_schema_are_reported_or_refused(source, copy):
    (warning,) = [each for each in copy.wait("finished")["report"]["warnings"] if "check constraints" in each]
    assert warning.endswith(": neondb.public.staff.salary.")
    source.sql("CREATE TABLE by_customer (customer int REFERENCES customers) PARTITION BY LIST (customer)")
    (problem,) = source.api("GET", f"{source.path}/masking_columns")["problems"]
    assert "by_customer.customer" in problem and "list partitions" in problem
