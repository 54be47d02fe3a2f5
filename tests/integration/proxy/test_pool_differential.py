"""Pipelines must get the same responses through the pool as on a connection of their own.

Five pooled clients share two server connections. Each has a twin that is not pooled, in a second database with the same
content. The pipelines are drawn from seeds, and use only the session state that the pool promises to keep.
"""

import random
import socket
import struct

import pytest

from harness.proxy_support import Client, message, metric
from test_proxy import OWNER, proxy_with

pytestmark = [pytest.mark.own_cluster, pytest.mark.sanitized_long]

SYNC, FLUSH = message(b"S", b""), message(b"H", b"")
NAMES = ["", "", "a", "b", "c", "n" * 63 + "1", "n" * 63 + "2"]  # PostgreSQL treats the last two as the same name
STATEMENTS = [
    "SELECT $1 + 1", "SELECT $1 + 2", "SELECT 10 / $1", *["SELECT * FROM shape"] * 4, "SELECT generate_series(1, 3)",
    "INSERT INTO log VALUES ($1) RETURNING n", "SELECT count(*), sum(n) FROM log", "SELECT * FROM missing", "SELEC", "",
    "SELECT current_setting('TimeZone'), current_setting('application_name')", "COMMIT", "ROLLBACK",
    f"SELECT length('{'x' * 70_000}'), repeat('y', 70000)",
]
COMMANDS = [
    "BEGIN", "BEGIN", "COMMIT", "ROLLBACK", "SELECT 1 / 0", "DEALLOCATE a", 'deallocate prepare "b";', "DEALLOCATE ALL",
    "SET TimeZone = 'Asia/Tokyo'", "RESET TimeZone", "SET LOCAL TimeZone = 'Europe/Rome'", "SET application_name = 'o''k'",
    "COPY (TABLE log ORDER BY n) TO STDOUT",  # vacuum makes the physical order differ between the two databases
    "DO $$ BEGIN RAISE NOTICE 'notice'; END $$",
]


def text(value):
    return value.encode() + b"\0"


def query(sql):
    return message(b"Q", text(sql))


def parse(name, sql):
    return message(b"P", text(name) + text(sql) + struct.pack("!HI", 1, 0 if "$1" in sql else 23))


def bind(name, value=1, portal=""):
    return message(b"B", text(portal) + text(name) + struct.pack("!HHI", 0, 1, 1) + b"%d" % value + bytes(2))


def execute(portal="", rows=0):
    return message(b"E", text(portal) + struct.pack("!I", rows))


def run_once(name, sql):
    """Runs a command without parameters, which even a failed transaction accepts if it is ROLLBACK."""
    return (message(b"P", text(name) + text(sql) + bytes(2)) + message(b"B", b"\0" + text(name) + bytes(6)) + execute() +
            message(b"C", b"S" + text(name)))


def draw_step(draw):
    name, portal, copy_data = draw.choice(NAMES), draw.choice(["", "", "p"]), message(b"d", b"7\n")
    # The portal is closed first. If a Bind has two faults, the pool may report another one than PostgreSQL.
    use = message(b"C", b"P" + text(portal)) + bind(name, draw.choice([0, 1, 2, 5]), portal)
    use += message(b"D", b"P" + text(portal)) + execute(portal, draw.choice([0, 0, 2]))
    # The pool checks the result type of an unnamed statement only if the client has seen it.
    sql = draw.choice(STATEMENTS)
    define = parse(name, sql) + message(b"D", b"S\0") * (name == "" and "shape" in sql)
    steps = [
        (6, define + SYNC), (3, define), (12, use + SYNC), (4, use),
        (2, message(b"D", b"S" + text(name))), (3, message(b"C", b"S" + text(name))), (4, SYNC), (1, FLUSH),
        (4, SYNC + query(draw.choice(COMMANDS))), (1, query("SELECT 1; SELECT 2")), (0.2, SYNC + query("DISCARD ALL")),
        (1.5, SYNC + query(f"ALTER TABLE shape ALTER x TYPE {draw.choice(['int', 'real', 'bigint'])}")),
        (1, run_once("", draw.choice(COMMANDS))),
        (0.5, parse("", "COPY log FROM STDIN") + bind("") + execute() + SYNC + copy_data + message(b"c", b"") + SYNC + query("")),
        (0.5, SYNC + query("COPY log FROM STDIN") + draw.choice([copy_data, message(b"d", b"bad\n")]) + copy_data +
         draw.choice([message(b"c", b""), message(b"f", b"no\0")])),
    ]
    return draw.choices([step for _, step in steps], [weight for weight, _ in steps])[0]


def without_origins(description):
    """Removes the oids of tables from a RowDescription, because they differ between the two databases."""
    columns, rest = [], description[2:]
    while rest:
        name, rest = rest.split(b"\0", 1)
        columns.append((name, rest[6:18]))
        rest = rest[18:]
    return columns


def exchange(client, pipeline, draw):
    """Sends the pipeline in parts, and returns its responses."""
    while pipeline:
        size = draw.choice([1, 7, 100, 100_000])
        client.send(pipeline[:size])
        pipeline = pipeline[size:]
    responses = []
    while responses[-3:] != [(b"C", b"SHOW\0"), (b"3", b""), (b"Z", b"I")]:
        kind, payload = client.read(1), client.read_packet()
        if kind in b"EN":
            payload = next(field for field in payload.split(b"\0") if field.startswith(b"C"))
        if kind == b"E" and responses and responses[-1][0] == b"t":
            responses.pop()  # the pool detects a changed result type before PostgreSQL describes the parameters
        responses.append((kind, without_origins(payload) if kind == b"T" else payload[:200]))
    return responses


@pytest.mark.long
@pytest.mark.sanitized
def test_pooled_pipelines_get_the_responses_of_a_direct_connection(api, main, size):
    sides = {f"direct{size(0, 1)}": main.endpoint_id, f"pooled{size(0, 1)}": main.endpoint_id + "-pooler"}
    for database in sides:
        main.sql(f"CREATE DATABASE {database}")
        # A custom plan divides by zero during Bind, and a generic one during Execute. Which one PostgreSQL chooses
        # would depend on how often the backend has run the statement.
        main.sql(f"ALTER DATABASE {database} SET plan_cache_mode = force_generic_plan")
        main.sql("CREATE TABLE shape AS SELECT 1 AS x; CREATE TABLE log (n int)", dbname=database)
    # The last request is not a Query, so that the unnamed statement survives until the client's next turn.
    finish = SYNC + run_once("rollback", "ROLLBACK") + SYNC + run_once("show", "SHOW port") + SYNC
    errors = set()
    with proxy_with(api.cluster, pool_size=2):
        for seed in range(size(4, 100)):
            draw = random.Random(seed)
            twins = [[Client(api.cluster.proxy_port).begin_login(f"{OWNER}@{endpoint}", database).send_proof(main.password).ready()
                      for database, endpoint in sides.items()] for _ in range(5)]
            for client in (client for pair in twins for client in pair):
                client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)  # the test reads only after it has sent everything
            for turn in range(100):
                pipeline = b"".join(draw_step(draw) for _ in range(draw.randint(1, 8))) + finish
                direct, pooled = (exchange(client, pipeline, draw) for client in draw.choice(twins))
                assert pooled == direct, f"seed {seed}, turn {turn}: {pipeline.replace(b'x' * 70_000, b'...')}"
                errors |= {payload for kind, payload in direct if kind == b"E"}
            for client in (client for pair in twins for client in pair):
                client.socket.close()
        assert metric(api.cluster.proxy_port + 1, "helium_proxy_pool_resets_total") > 100
    assert errors >= {b"C0A000", b"C26000", b"C42P05", b"C25P02", b"C22012"}
