"""The Data API gives PostgREST's responses, and a request that gets an error has no effect.

The expectations follow PostgREST's documentation, version 14. The tests share one schema, and leave its rows unchanged.
"""

import collections
import http.client
import json
import urllib.parse

import pytest

SCHEMA = r"""
CREATE SCHEMA store;
CREATE TABLE store.shelf (id int PRIMARY KEY, place text DEFAULT 'hall', width int);
CREATE TABLE store.jar (id int PRIMARY KEY, shelf_id int REFERENCES store.shelf, label text, notes jsonb);
CREATE TABLE store.spice (id int PRIMARY KEY, name text);
CREATE TABLE store.filling (jar_id int REFERENCES store.jar, spice_id int REFERENCES store.spice, PRIMARY KEY (jar_id, spice_id));
INSERT INTO store.shelf VALUES (1, 'cellar', 80), (2, 'attic', 60);
INSERT INTO store.jar VALUES (5, 1, 'Alte Häuser', '["old"]'), (6, 1, 'a,b', NULL), (7, NULL, NULL, NULL);
INSERT INTO store.spice VALUES (1, 'salt'), (2, 'dill');
INSERT INTO store.filling VALUES (5, 1), (5, 2);

CREATE SCHEMA api;
CREATE VIEW api.shelves AS TABLE store.shelf;
-- The subqueries and the braces must not hide where the view's own columns come from.
CREATE VIEW store.known_jar AS SELECT (SELECT min(id) FROM store.spice) AS "{first", * FROM store.jar;
CREATE VIEW api.jars AS SELECT id AS number, shelf_id AS shelf, label, notes FROM store.known_jar
    LIMIT (SELECT id + 99 FROM store.shelf WHERE id = (SELECT id FROM store.spice WHERE name = 'salt'));
CREATE VIEW api.spices AS TABLE store.spice;
CREATE VIEW api.fillings AS TABLE store.filling;
CREATE DOMAIN api.cents AS int;
CREATE FUNCTION store.show(api.cents) RETURNS json LANGUAGE sql RETURN to_json(round($1 / 100.0, 2)::text);
CREATE FUNCTION store.read(text) RETURNS api.cents LANGUAGE sql RETURN $1::numeric * 100;
CREATE FUNCTION store.read(json) RETURNS api.cents LANGUAGE sql RETURN store.read($1 #>> '{}');
CREATE CAST (api.cents AS json) WITH FUNCTION store.show AS IMPLICIT;
CREATE CAST (text AS api.cents) WITH FUNCTION store.read(text) AS IMPLICIT;
CREATE CAST (json AS api.cents) WITH FUNCTION store.read(json) AS IMPLICIT;
CREATE TABLE api.sale (id serial PRIMARY KEY, price api.cents DEFAULT 50, day timestamptz, shelf_id int REFERENCES store.shelf,
                       refund_of int REFERENCES api.sale DEFERRABLE INITIALLY DEFERRED);
INSERT INTO api.sale VALUES (100, 250, '2020-01-01 00:00Z', 1), (101, 100, NULL, 1);
CREATE TABLE api.receipt (sale_id int CONSTRAINT paid REFERENCES api.sale);
INSERT INTO api.receipt VALUES (100);
CREATE TABLE api.parcel AS SELECT generate_series(1, 3000) AS id;
ALTER TABLE api.parcel ADD PRIMARY KEY (id);
ANALYZE api.parcel;

CREATE FUNCTION api.jar_count() RETURNS int LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT count(*) FROM jars); END';
CREATE FUNCTION api.sign(api.shelves) RETURNS text LANGUAGE sql STABLE RETURN upper($1.place);
CREATE FUNCTION api.wider(api.shelves) RETURNS SETOF api.shelves LANGUAGE sql STABLE
    AS 'SELECT * FROM api.shelves WHERE width > $1.width';
CREATE FUNCTION api.setting(name text) RETURNS json LANGUAGE sql STABLE RETURN current_setting(name)::json;
CREATE FUNCTION api.clear(setting text, value text) RETURNS text LANGUAGE sql
    AS $$ DELETE FROM api.receipt WHERE setting = 'response.headers'; SELECT set_config(setting, value, true) $$;
CREATE FUNCTION api.total(VARIADIC numbers int[]) RETURNS bigint LANGUAGE sql IMMUTABLE RETURN (SELECT sum(n) FROM unnest(numbers) n);
CREATE FUNCTION api.isolation() RETURNS text LANGUAGE sql SET default_transaction_isolation = 'serializable'
    RETURN current_setting('transaction_isolation');
CREATE DOMAIN api."text/html" AS text;
CREATE FUNCTION api.page(text) RETURNS api."text/html" LANGUAGE sql RETURN '<p>' || $1;
CREATE FUNCTION store.append(text, api.spices) RETURNS api."text/html" LANGUAGE sql RETURN $1 || '<li>' || $2.name;
CREATE AGGREGATE api.list(api.spices) (sfunc = store.append, stype = api."text/html", initcond = '');
-- This function fails if it reads a row before the last ten, so a call succeeds only if it uses the index.
CREATE FUNCTION store.check_recent(id int) RETURNS boolean LANGUAGE plpgsql STABLE COST 1000
    AS $$ BEGIN ASSERT id > 2990, 'an old row was read'; RETURN true; END $$;
CREATE FUNCTION api.parcels(least_id int) RETURNS SETOF api.parcel LANGUAGE sql STABLE
    AS 'SELECT * FROM api.parcel WHERE store.check_recent(id + least_id)';

GRANT USAGE ON SCHEMA api, store TO anonymous;
GRANT ALL ON ALL TABLES IN SCHEMA api TO anonymous;
GRANT ALL ON ALL SEQUENCES IN SCHEMA api TO anonymous;
"""
ROWS = """SELECT concat(ARRAY(SELECT s::text FROM store.shelf s ORDER BY id), ARRAY(SELECT s::text FROM api.sale s ORDER BY id),
                        ARRAY(TABLE api.receipt))"""
TRY = "return=representation, tx=rollback"

Response = collections.namedtuple("Response", "status body headers")


@pytest.fixture(scope="module")
def shop(api):
    branch = api.project()
    settings = {"db_schemas": ["api"], "db_anon_role": "anonymous", "db_aggregates_enabled": True}
    branch.rest_path = urllib.parse.urlsplit(api("POST", f"{branch.path}/data-api/neondb", {"settings": settings})["url"]).path
    branch.sql(SCHEMA)
    return branch


@pytest.fixture
def rest(shop):
    """Returns a function that sends a request. Afterwards, it checks that the rows are unchanged."""
    connection = http.client.HTTPConnection("127.0.0.1", shop.api.cluster.proxy_port, timeout=180)

    def send(line, body=None, **headers):
        method, target = line.split(" ", 1)
        connection.request(method, shop.rest_path + urllib.parse.quote(target, safe="/?&="),
                           body if body is None or isinstance(body, str) else json.dumps(body),
                           {name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        text = response.read().decode()
        is_json = text and "json" in response.headers["content-type"]
        return Response(response.status, json.loads(text) if is_json else text, response.headers)

    before = shop.sql(ROWS)
    yield send
    connection.close()
    assert shop.sql(ROWS) == before


def test_a_request_that_gets_an_error_has_no_effect(rest):
    def error(*arguments, **headers):
        response = rest(*arguments, **headers)
        return response.status, response.body["code"]

    plan = 'application/vnd.pgrst.plan+text; for="application/json"; options=;'
    assert error("DELETE /receipt", accept=plan) == (406, "PGRST107")
    assert error("PATCH /shelves", {"width": 0}, accept=plan) == (406, "PGRST107")
    uneven = [{"id": 1, "place": "shed"}, {"id": 2, "width": 1}]
    assert error("POST /shelves", uneven, prefer="resolution=merge-duplicates") == (400, "PGRST102")
    assert error("PATCH /shelves", {"width": 0}, accept="application/vnd.pgrst.object+json") == (406, "PGRST116")
    assert error("PATCH /shelves", {"width": 0}, prefer="handling=strict, max-affected=1") == (400, "PGRST124")
    assert error("PATCH /shelves", {"width": 0}, prefer="handling=strict, unknown") == (400, "PGRST122")
    assert error("PATCH /shelves", {"depth": 0}) == (400, "PGRST204")
    assert error("PUT /shelves?id=eq.1", {"id": 2, "width": 0}) == (400, "PGRST115")
    assert error("POST /rpc/clear", {"setting": "response.headers", "value": "[1]"}) == (500, "PGRST111")
    assert error("POST /sale", {"refund_of": 999}, prefer=TRY) == (409, "23503")
    assert error("GET /shelves?offset=9", prefer="count=exact") == (416, "PGRST103")
    assert error("GET /shelf") == (404, "PGRST205")


def test_views_have_the_keys_of_their_tables(rest):
    assert rest("GET /shelves?select=sign,jars(number)&order=id&jars.order=number.desc").body == [
        {"sign": "CELLAR", "jars": [{"number": 6}, {"number": 5}]}, {"sign": "ATTIC", "jars": []}]
    assert rest("GET /jars?select=number,...shelves(place),...spices(name)&spices.order=name&order=number").body == [
        {"number": 5, "place": "cellar", "name": ["dill", "salt"]}, {"number": 6, "place": "cellar", "name": []},
        {"number": 7, "place": None, "name": []}]
    unshelved = rest("GET /jars?select=number,shelves()&shelves=is.null", prefer="count=exact")
    assert (unshelved.body, unshelved.headers["content-range"]) == ([{"number": 7}], "0-0/1")
    assert rest("HEAD /jars?select=shelves()&shelves=not.is.null", prefer="count=exact").headers["content-range"] == "0-1/2"
    assert rest("GET /jars?select=number,shelves()&order=shelves(place).nullsfirst&limit=1").body == [{"number": 7}]
    assert rest("GET /receipt?select=paid(id,shelves(place))").body == [{"paid": {"id": 100, "shelves": {"place": "cellar"}}}]
    assert rest("PATCH /shelves?id=eq.2&select=sign,wider(id)", {"place": "loft"}, prefer=TRY).body == [
        {"sign": "LOFT", "wider": [{"id": 1}]}]
    upsert = f"{TRY}, resolution=merge-duplicates"
    assert rest("POST /shelves", {"id": 2, "place": "loft"}, prefer=upsert)[:2] == (200, [{"id": 2, "place": "loft", "width": 60}])
    assert rest("POST /shelves", [{"id": 2}, {"id": 3}], prefer=upsert).status == 201
    assert rest("PUT /shelves?id=eq.2", {"id": 2, "width": 1}, prefer=TRY).status == 200
    assert rest("PUT /shelves?id=eq.3", {"id": 3, "width": 1}, prefer=TRY)[:2] == (201, [{"id": 3, "place": "hall", "width": 1}])


def test_values_formats_and_preferences(rest):
    assert rest("GET /jars?select=notes->>0&label=plfts(german).Häuser").body == [{"notes": "old"}]
    assert rest("GET /sale?select=price&price=in.(2.5,3)").body == [{"price": "2.50"}]
    assert rest("GET /jars?select=...shelves(place,width.sum()),count()&shelf=eq.1").body == [{"place": "cellar", "sum": 160, "count": 2}]
    assert rest("GET /jars?select=number,label&number=gt.5&order=number", accept="text/csv").body == 'number,label\n6,"a,b"\n7,'
    assert rest("POST /shelves?select=place", "id,place\n3,shed\n4,NULL", content_type="text/csv", prefer=TRY).body == [
        {"place": "shed"}, {"place": None}]
    assert rest("POST /sale?columns=id,price&select=price", [{"id": 9}, {"price": "3"}], prefer=f"{TRY}, missing=default").body == [
        {"price": "0.50"}, {"price": "3.00"}]
    assert rest("POST /shelves", {"id": 3}, prefer="return=headers-only, tx=rollback").headers["location"] == "/shelves?id=eq.3"
    local = rest("GET /sale?select=day&id=eq.100", prefer="timezone=Asia/Tokyo, unknown")
    assert (local.body, local.headers["preference-applied"]) == ([{"day": "2020-01-01T09:00:00+09:00"}], "timezone=Asia/Tokyo")
    planned = rest("HEAD /parcel?limit=2", prefer="count=planned")
    assert (planned.status, planned.headers["content-range"], planned.headers["content-length"]) == (206, "0-1/3000", None)
    assert rest("GET /spices?order=id", accept="text/html").body == "<li>salt<li>dill"


def test_functions_see_the_request_and_shape_the_response(rest):
    assert rest("GET /rpc/jar_count").body == 3
    assert rest("GET /rpc/total?numbers=1&numbers=2").body == rest("POST /rpc/total", {"numbers": [1, 2]}).body == 3
    assert rest("GET /rpc/setting?name=request.headers", x_firm="acme").body["x-firm"] == "acme"
    assert rest("GET /rpc/setting?name=request.cookies", cookie="a=1; b=2").body == {"a": "1", "b": "2"}
    assert rest("POST /rpc/clear", {"setting": "response.status", "value": "403"})[:2] == (403, "403")
    assert rest("POST /rpc/isolation")[:2] == (200, "serializable")
    page = rest("POST /rpc/page", "text", content_type="text/plain", accept="text/html")
    assert (page.body, page.headers["content-type"], page.headers["content-security-policy"]) == ("<p>text", "text/html", "sandbox")
    assert rest("GET /rpc/jar_count", host="console.helium.localhost").body != 3


def test_the_filters_and_the_order_of_a_call_use_indexes(rest):
    assert rest("GET /rpc/parcels?least_id=0").body["message"] == "an old row was read"
    for query in ("id=eq.3000", "order=id.desc&limit=1"):
        assert rest(f"GET /rpc/parcels?least_id=0&{query}").body == [{"id": 3000}]
        assert rest(f"POST /rpc/parcels?{query}", {"least_id": 0}).body == [{"id": 3000}]
