"""Goal: each merge and each undo gives what running the statements once each gives, or is refused and changes nothing.
Method: random writes, migrations, merges and undos on three branches of a real cluster. After each merge or undo, a stock
PostgreSQL server runs the statements that the target should now have (merge_model.py), and the two are compared.
"""

import collections
import os
import random

import psycopg
import pytest

import merge_model as model
from harness import failpoints
from harness.cluster import free_port_block, wait_until
from harness.control_plane import ControlPlaneCluster
from harness.directories import cluster_directory
from harness.stock_server import StockServer
from request_support import Request, rows

pytestmark = pytest.mark.long

UNDOS = ["undo_transaction", "undo_merge", "undo_table"]
ALL_STEPS = {"merge": 9, "migrate": 3, "undo_transaction": 2, "undo_merge": 1, "undo_table": 1.5, "insert": 4, "update": 5,
             "delete": 1.5, "decrement": 1, "withdraw": 3, "change_key": 0.7, "book": 2, "large_object": 0.2, "add_column": 1.5,
             "rename": 1.5, "index": 0.5, "replace_function": 0.7, "backfill": 0.8, "convert": 0.5}
CONTENTS = """
    SELECT 'item', to_jsonb(item)::text FROM item UNION ALL SELECT 'offer', to_jsonb(offer)::text FROM offer
    UNION ALL SELECT 'ledger', amount::text FROM ledger UNION ALL SELECT 'label', label()
    UNION ALL SELECT 'large object', oid::text FROM pg_largeobject_metadata
    UNION ALL SELECT 'index', indexdef FROM pg_indexes WHERE schemaname = 'public'
    UNION ALL SELECT table_name, concat_ws(' ', column_name, data_type, numeric_precision, column_default)
              FROM information_schema.columns WHERE table_schema = 'public'"""


class WrongResult(Exception):
    pass


class Side:
    """A branch, with the statements that it should have, and what can be undone there."""

    def __init__(self, branch, statements):
        self.branch, self.statements = branch, set(statements)
        self.transactions, self.requests, self.moments = [], [], []


class History:
    def __init__(self, api, oracle, seed, steps, bug=""):
        self.rng, self.oracle, self.steps, self.bug = random.Random(seed), oracle, steps, bug
        self.author = model.Author(self.rng, ["item", "offer"] if steps is ALL_STEPS else ["item"])
        self.log, self.counts, self.undone_on = [f"seed {seed}"], collections.Counter(), {}
        self.main = api.project()
        self.main.sql(model.SCHEMA)
        api("PUT", self.main.project + "/merge_rules", {"merge_rules": model.RULES})
        self.sides = [Side(branch, []) for branch in (self.main, self.main.child(), self.main.child())]

    def run(self, requests):
        while self.counts.total() < requests:
            step = self.rng.choices(list(self.steps), self.steps.values())[0]
            side, other = self.rng.sample(self.sides, 2)
            if step in ("merge", "migrate"):
                self.merge(side, other, step == "migrate")
            elif step in UNDOS:
                getattr(self, step)(side)
            else:
                self.execute(side, step)
        wait_until(lambda: self.main.api.send("DELETE", self.main.project)[0] != 423, 120, "the deletion of the project", 0.2)
        return self.counts

    def name(self, side):
        return "ABC"[self.sides.index(side)]

    def execute(self, side, kind):
        statement = self.author.invent(kind, side.statements, lambda table: [tag for (tag,) in rows(side.branch, f"SELECT tag FROM {table} ORDER BY 1")])
        side.moments.append((side.branch.sql("SELECT pg_current_wal_lsn()::text"), set(side.statements)))
        with side.branch.connect() as connection, connection.transaction():
            connection.execute(model.script({statement}, model.column_names(side.statements)))
            xid = int(connection.execute("SELECT pg_current_xact_id()::text").fetchone()[0])
        side.statements.add(statement)
        if kind in model.WRITES:
            side.transactions.append((xid, statement))
        self.log.append(f"{self.name(side)}: {statement}")

    def merge(self, source, target, uses_migration):
        new, body = source.statements - target.statements, {}
        if not new and self.rng.random() < 0.8:
            return
        migrations = {each for each in model.in_effect(new) if each.kind in model.MIGRATIONS}
        if migrations and (uses_migration or self.rng.random() < 0.5):
            names = model.column_names(source.statements & target.statements)
            body = {"migration": model.script(migrations, names), "with_rows": self.rng.random() < 0.5}
            new = new if body["with_rows"] else migrations
        elif uses_migration:
            return
        if model.in_order(model.in_effect(target.statements | new)) is None:
            return
        if not self.request(f"merge {self.name(source)}", target, new, source_branch_id=source.branch.id, **body):
            # The refusal would repeat, so one of the two branches starts again.
            old = target if source.branch is self.main else source
            parent = self.rng.choice([each for each in self.sides if each is not old])
            self.log.append(f"{self.name(old)} is a new branch of {self.name(parent)}")
            self.sides[self.sides.index(old)] = Side(parent.branch.child(), parent.statements)

    def undo(self, side, reverted, **body):
        # If two branches undo a statement, then a merge has two undos, for which the model has no SQL.
        if any(self.undone_on.setdefault(each, side) is not side for each in reverted):
            return
        self.request("undo", side, {self.author.undo(side.statements, reverted, body.get("tables", [None])[0])}, **body)

    def undo_transaction(self, side):
        if side.transactions:
            xid, statement = self.rng.choice(side.transactions[-2:])
            self.undo(side, {statement}, kind="revert_transaction", xid=xid)

    def undo_merge(self, side):
        if side.requests:
            request_id, statements = self.rng.choice(side.requests[-2:])
            self.undo(side, statements, kind="revert_merge", merge_request_id=request_id)

    def undo_table(self, side):
        if side.moments:
            (lsn, earlier), table = self.rng.choice(side.moments[-3:]), self.rng.choice(self.author.tables)
            later = side.statements - earlier
            if all(len(tables_of(each)) <= 1 for each in later):
                self.undo(side, {each for each in later if tables_of(each) == {table}}, kind="restore_table", tables=[table], lsn=lsn)

    def request(self, what, target, new, **body):
        """Returns whether the request was merged."""
        request = Request(self.main.api, self.main.project, planted_bug=self.bug, target_branch_id=target.branch.id, **body)
        if request["status"] == "ready":
            request.post("merge")
        error, is_merged = request.fields.get("error", {}).get("message", ""), request["status"] == "merged"
        self.log.append(f"{self.name(target)}: {what} {body} {sorted(new)}: {request['status']} {error}")
        if is_merged:
            target.statements |= new
            target.requests.append((request["id"], new))
        else:
            assert request["status"] == "conflicts" or "is refused" in error, "\n".join(self.log)
            request.post("close")
        self.counts[what.split()[0], is_merged] += 1
        self.compare(target)
        return is_merged

    def compare(self, side):
        with self.oracle.transaction(force_rollback=True):
            self.oracle.execute(f"{model.SCHEMA};\n{model.script(side.statements)}")
            expected = collections.Counter(self.oracle.execute(CONTENTS))
        found = collections.Counter(rows(side.branch, CONTENTS))
        if found != expected:
            raise WrongResult("\n".join([*self.log, f"missing: {[*expected - found]}", f"unexpected: {[*found - expected]}"]))


def tables_of(statement):
    return {statement.table} if statement.kind != "undo" or statement.table else set().union(*map(tables_of, statement.reverts))


@pytest.fixture
def api(make_cluster_of, monkeypatch):
    failpoints.patch(monkeypatch, planted_bugs=True)
    return make_cluster_of(ControlPlaneCluster).api


@pytest.fixture
def oracle():
    with cluster_directory() as path, (server := StockServer(path / "data", free_port_block())).initdb():
        with psycopg.connect(host="127.0.0.1", port=server.pg_port, user=server.user, dbname="postgres", autocommit=True) as connection:
            yield connection


def test_each_result_equals_running_the_statements_once_or_is_a_refusal(api, oracle, size):
    first_seed, counts = int(os.environ.get("HELIUM_TEST_SEED", 0)), collections.Counter()
    for seed in range(first_seed, first_seed + size(4, 12)):
        counts += History(api, oracle, seed, ALL_STEPS).run(requests=14)
    print(dict(counts))
    assert counts["merge", True] >= counts["merge", False] and counts["undo", True] > 0, counts


# Each search uses only a few kinds of steps, so that it ends sooner.
@pytest.mark.parametrize("bug, steps", [
    ("skips_uncompared", ["merge", "insert", "large_object"]),
    ("ignores_data_moves", ["merge", "insert", "decrement", "backfill"]),
    ("ignores_earlier_merges", ["merge", "book", "withdraw"]),
    ("undoes_twice", ["undo_transaction", "withdraw"]),
    ("counts_equal_once", ["merge", "decrement"]),
    ("ignores_changed_keys", ["merge", "change_key"]),
    ("reverts_prerequisites", ["undo_table", "update", "replace_function"])])
def test_a_planted_bug_is_found(api, oracle, bug, steps):
    with pytest.raises(WrongResult):
        for seed in range(5):
            history = History(api, oracle, seed, dict.fromkeys(steps, 1), bug)
            history.run(requests=10)
    History(api, oracle, seed, dict.fromkeys(steps, 1)).run(requests=history.counts.total())  # Only the bug makes it fail.
