"""Tests /sql with plain HTTP requests (docs/protocols/serverless.md). test_serverless_driver.py uses the real driver."""

import concurrent.futures
import contextlib
import http.client
import json

import pytest

from harness.cluster import wait_until
from harness.control_plane import as_admin
from harness.proxy_support import Client, tls_context
from test_pool import pool_metric, raw_pooled
from test_proxy import OWNER, proxy_with, starts, wait_for_idle_suspend

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]

RAW = {"Neon-Raw-Text-Output": "true", "Neon-Array-Mode": "true"}


@contextlib.contextmanager
def sent(branch, body, headers=None, uri=None):
    """Sends a request, and closes its connection at the end of the block."""
    connection = http.client.HTTPSConnection("127.0.0.1", branch.api.cluster.proxy_port, context=tls_context(), timeout=180)
    with contextlib.closing(connection):
        connection.request("POST", "/sql", body if isinstance(body, str) else json.dumps(body),
                           {"Neon-Connection-String": branch.uri if uri is None else uri} | (headers or {}))
        yield connection


def post(branch, body, headers=None, uri=None):
    with sent(branch, body, headers, uri) as connection:
        response = connection.getresponse()
        return response.status, json.loads(response.read())


def rows(branch, query, *params, **options):
    status, result = post(branch, {"query": query, "params": params}, **options)
    assert status == 200, result
    return result["rows"]


def error_of(branch, body, **options):
    status, error = post(branch, body, **options)
    assert status == 400, error
    return error


def batch(*queries):
    return {"queries": [{"query": each} for each in queries]}


@pytest.mark.sanitized
def test_results_are_raw_or_typed(api, main):
    status, result = post(main, {"query": "SELECT x, $1::text AS y, $2::int AS z FROM t", "params": ['é"\n\1', None]}, RAW)
    assert (status, result["command"], result["rowCount"], result["rowAsArray"], result["rows"]) == (200, "SELECT", 1, True, [["1", 'é"\n\1', None]])
    assert result["fields"][0] == {"name": "x", "dataTypeID": 23, "tableID": main.sql("SELECT 't'::regclass::oid"), "columnID": 1,
                                   "dataTypeSize": 4, "dataTypeModifier": -1, "format": "text"}
    texts = [['a"\\,}', "NULL"], [None, ""]]
    assert rows(main, "SELECT $1::bool AS a, $2::float8 AS b, 'NaN'::real AS c, 1::int8 AS d, $3::jsonb AS e, $4::text[] AS f, "
                      "'[0:1]={1,NULL}'::int[] AS g", True, 1e100, {"k": [1]}, texts) == \
        [{"a": True, "b": 1e100, "c": "NaN", "d": "1", "e": {"k": [1]}, "f": texts, "g": [1, None]}]
    results = post(main, batch("", "CREATE TEMP TABLE u (x int)", "INSERT INTO u VALUES (1), (2)"))[1]["results"]
    assert [(each["command"], each["rowCount"], each["rows"]) for each in results] == [("", None, []), ("CREATE", None, []), ("INSERT", 2, [])]
    assert post(main, batch()) == (200, {"results": []})


def test_a_batch_is_one_transaction_and_errors_keep_their_fields(api, main):
    main.sql("CREATE TABLE u (x int UNIQUE, y int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    error = error_of(main, batch("INSERT INTO u VALUES (1)", "INSERT INTO u VALUES (1)", "INSERT INTO u VALUES (2)"))
    assert error.items() >= {"code": "23505", "severity": "ERROR", "table": "u", "constraint": "u_x_key", "detail": "Key (x)=(1) already exists."}.items()
    fails_at_commit = "INSERT INTO u VALUES (1, 1), (2, 1)"
    for body, code in [({"query": fails_at_commit}, "23505"), (batch(fails_at_commit), "23505"), ({"query": "SELECT 1; SELECT 2"}, "42601"),
                       ({"query": "COPY u FROM STDIN"}, "0A000"), ({"query": "COPY u TO STDOUT"}, "0A000"),
                       (batch("INSERT INTO u VALUES (1)", "SELECT repeat('x', 11000000)"), "54000"),
                       (batch("INSERT INTO u VALUES (1)", "SELECT repeat('x', 100000) FROM generate_series(1, 1000000)"), "54000")]:
        assert error_of(main, body)["code"] == code, body
    assert error_of(main, {"query": "SELECT nothing"})["position"] == "8"
    assert main.sql("SELECT count(*) FROM u") == 0

    options = {"Neon-Batch-Isolation-Level": "Serializable", "Neon-Batch-Read-Only": "true", "Neon-Batch-Deferrable": "true"}
    results = post(main, batch(*(f"SHOW transaction_{each}" for each in ["isolation", "read_only", "deferrable"])), RAW | options)[1]["results"]
    assert [each["rows"] for each in results] == [[["serializable"]], [["on"]], [["on"]]]


def test_a_request_gets_no_state_of_an_earlier_one(api, main):
    state = ("SELECT pg_backend_pid() AS pid, current_setting('work_mem') AS memory, to_regclass('scratch') AS scratch, "
             "(SELECT count(*) FROM pg_prepared_statements) AS prepared, current_setting('transaction_isolation') AS isolation")
    with proxy_with(api.cluster, pool_size=1, threads=3):
        before = rows(main, state)
        for query in ["DO $$ BEGIN SET work_mem = '77MB'; CREATE TEMP TABLE scratch (); EXECUTE 'PREPARE p AS SELECT'; END $$",
                      "BEGIN ISOLATION LEVEL SERIALIZABLE"]:
            rows(main, query)
            assert rows(main, state) == before
        with concurrent.futures.ThreadPoolExecutor(8) as threads:
            assert list(threads.map(lambda n: rows(main, "SELECT $1::int AS n", n)[0]["n"], range(40))) == list(range(40))


def test_every_request_is_authenticated_and_only_a_correct_password_wakes_the_endpoint(api, main):
    def uri(password, user="ann"):
        return f"postgres://{user}:{password}@localhost/neondb?options=endpoint%3D{main.endpoint_id}"

    as_admin(main, "CREATE USER ann PASSWORD 'o@n/e'")
    wait_for_idle_suspend(main)
    before = starts(main)
    for wrong in [uri("wrong"), uri(""), uri("o%40n%2Fe", "nobody")]:
        assert error_of(main, batch(), uri=wrong)["code"] == "28P01"
    assert starts(main) == before
    assert rows(main, "SELECT user", uri=uri("o%40n%2Fe")) == [{"user": "ann"}]
    as_admin(main, "ALTER USER ann PASSWORD 'two'")
    assert error_of(main, batch(), uri=uri("o%40n%2Fe"))["code"] == "28P01"
    assert error_of(main, batch(), uri=uri("two").replace("neondb", "none"))["code"] == "3D000"
    as_admin(main, "ALTER USER ann NOLOGIN")
    assert "not permitted" in error_of(main, batch(), uri=uri("two"))["message"]
    assert "reserved" in error_of(main, batch(), uri=uri("x", "cloud_admin"))["message"]


def test_a_point_in_time_can_be_read(api, main):
    main.sql("CREATE TABLE past AS SELECT 1 AS x")
    lsn = main.sql("SELECT pg_current_wal_flush_lsn()::text")
    main.sql("DROP TABLE past")
    assert rows(main, "TABLE past", uri=main.uri.replace(main.endpoint_id, main.id) + f"&options=neon_lsn:{lsn}") == [{"x": 1}]


def test_bad_requests_get_a_reason_and_browsers_may_call(api, main):
    for body, options, reason in [
        ("{", {}, "not a JSON object"), ("[" * 100_000, {}, "nested too deeply"), ({"query": 1}, {}, '"query"'),
        ({"query": "\0"}, {}, "zero byte"), ({"query": "", "params": [0] * 70_000}, {}, "65535"), ({"queries": [1]}, {}, '"query"'),
        (batch(), {"headers": {"Neon-Batch-Isolation-Level": "x; DROP"}}, "invalid value"), (batch(), {"uri": ""}, "missing"),
        (batch(), {"uri": "postgres://a%00b:c@ep-a/d"}, "zero byte"), (batch(), {"uri": "postgres://a:b@localhost/c"}, "endpoint"),
    ]:
        assert reason in error_of(main, body, **options)["message"]
    assert post(main, "x" * 11_000_000)[0] == 413

    browser = http.client.HTTPConnection("127.0.0.1", api.cluster.proxy_port)
    for method, status in [("OPTIONS", 204), ("GET", 405), ("POST", 400)]:
        browser.request(method, "/sql", headers={"Access-Control-Request-Headers": "neon-array-mode"})
        response = browser.getresponse()
        response.read()
        assert (status, "*") == (response.status, response.headers["Access-Control-Allow-Origin"])
        assert method != "OPTIONS" or response.headers["Access-Control-Allow-Headers"] == "neon-array-mode"


def test_a_statement_that_runs_too_long_is_canceled(api, main):
    main.sql("SELECT 1")
    with proxy_with(api.cluster, sql_seconds=1):
        wait_until(lambda: error_of(main, {"query": "SELECT pg_sleep(600)"})["code"] == "57014")
        wait_until(lambda: not main.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))


def test_work_ends_when_its_client_closes_the_connection(api, main):
    def sleepers():
        return main.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")

    main.sql("CREATE TABLE payment (n int)")
    with proxy_with(api.cluster, pool_size=1, sql_seconds=600, pool_wait_seconds=600, threads=3):
        pooled_client = raw_pooled(main)
        with sent(main, batch("INSERT INTO payment VALUES (1)", "SELECT pg_sleep(600)")):
            wait_until(sleepers)
            with sent(main, {"query": "INSERT INTO payment VALUES (2)"}), contextlib.closing(pooled_client.socket):
                for number in range(3, 100):
                    pooled_client.query(f"INSERT INTO payment VALUES ({number})")
                wait_until(lambda: pool_metric(main, "waiting_clients") == 2)
            wait_until(lambda: pool_metric(main, "waiting_clients") == 0)
            assert sleepers() == 1
        wait_until(lambda: not sleepers())
        assert rows(main, "TABLE payment") == []


def test_a_websocket_session_can_be_pooled(api, main):
    client = Client(api.cluster.proxy_port).websocket(f"{main.endpoint_id}-pooler.helium.localhost")
    client.send_cleartext_login(main.password, user=OWNER, database="neondb").query("TABLE t")
    assert client.ready().value() == "1"
    wait_for_idle_suspend(main)
    assert client.query("TABLE t").value() == "1"
