"""Changes a tree of branches by random steps and keeps a model of what each branch must contain.

The storm has one client, so after each step it knows exactly which rows and sequence values were acknowledged. Only a
few endpoints run at a time: to start another one, the storm destroys the least recently used with all its local files.
"""

import collections
import dataclasses
import json
import re
import shutil

from harness.cluster import PORTS_PER_CLUSTER, SHARDS, Cluster, free_port_block, http

RUNNING_ENDPOINTS = 3
SAVED_STATES_PER_BRANCH = 4
MAX_BRANCHES = 14
MAX_DATABASES = 3
MAX_SHARDS = 8
SETTINGS = {"autovacuum": "off", "shared_buffers": "16MB", "max_wal_size": "64MB"}


class StormCluster(Cluster):
    """Has two pageservers. The name "pageserver" and the harness's HTTP calls mean the one that owns shard 0."""

    owner = 1

    def port_options(self):
        self.pageserver_port, self.pageserver_http = self.first_port + 14, self.first_port + 17
        return [*super().port_options(), "--num-pageservers", "2"]

    def pid_file(self, daemon):
        if daemon == "pageserver":
            return self.repo / f"pageserver_{self.owner}" / "pageserver.pid"
        return super().pid_file(daemon)

    def pageserver(self, method, path, body=None, **options):
        return http(method, self.pageserver_http + self.owner - 1, path, body, **options)

    def migrate(self):
        self.helium("tenant", "migrate", self.tenant_id, "--shard", "0", "--to", str(3 - self.owner))
        self.owner = 3 - self.owner


@dataclasses.dataclass
class Database:
    tables: dict = dataclasses.field(default_factory=dict)     # name -> {k: (v, length of the padding)}
    sequences: dict = dataclasses.field(default_factory=dict)  # name -> the highest value that it has returned

    def clone(self):
        return Database({name: dict(rows) for name, rows in self.tables.items()}, dict(self.sequences))


def clone(databases):
    return {name: database.clone() for name, database in databases.items()}


@dataclasses.dataclass(eq=False)
class Branch:
    name: str
    timeline_id: str
    databases: dict                                               # name -> Database
    saved_states: list = dataclasses.field(default_factory=list)  # (LSN, databases at that LSN)


class Storm:
    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.rng = rng
        self.branches = [Branch("main", cluster.main_id, {"postgres": Database()})]
        self.running = {}  # Branch -> Endpoint, the most recently used last
        self.safekeepers = [1, 2, 3]
        self.spare_ports = []
        self.name_count = 0
        self.versions = 0
        self.shards = SHARDS
        cluster.helium("config", "set", "stripe-blocks", "2")
        self.weights = {
            self.write: 30, self.change_tables: 6, self.vacuum: 4, self.use_sequence: 10, self.copy_database: 6,
            self.checkpoint: 10, self.save_state: 8, self.create_branch: 8, self.restore: 4, self.reset: 3, self.promote: 4,
            self.delete_branch: 2, self.compact: 8, self.collect_garbage: 4, self.migrate: 3, self.kill: 12,
            self.lose_compute: 4, self.lose_pageserver_disk: 3, self.lose_safekeeper_disk: 1,
            self.crash_with_child_ahead: 6, self.split: 2,
        }
        self.drawn = collections.Counter()

    def step(self):
        """Takes one step. Returns its description and a branch that should be checked."""
        branch = self.rng.choice(self.branches)
        # Steps that have not run yet are more likely, so that a short storm draws all kinds.
        weights = [weight if self.drawn[step.__name__] else 10 * max(weight, 10) for step, weight in self.weights.items()]
        chosen = self.rng.choices(list(self.weights), weights)[0]
        self.drawn[chosen.__name__] += 1
        description = f"{branch.name}: {chosen(branch)}"
        return description, branch if branch in self.branches else self.rng.choice(self.branches)

    def has_drawn_every_step(self):
        return all(self.drawn[step.__name__] for step in self.weights)

    # --- Steps in SQL. Each step returns a description of what it did.

    def write(self, branch, large=False):
        name, database = self.pick_database(branch)
        if not database.tables:
            self.create_table(branch, name)
        table = self.rng.choice(sorted(database.tables))
        rows = database.tables[table]
        self.versions += 1
        kind = self.rng.choice(("insert", "insert", "insert", "update", "delete"))
        if kind == "insert" or large:
            first, count, pad = self.rng.randrange(100_000), self.rng.choice((1, 20, 500, 3000)), self.rng.choice((0, 30, 400))
            if large:
                count, pad = 3000, 400
            self.sql(branch, name, f"INSERT INTO {table} SELECT g, {self.versions}, repeat('x', {pad}) "
                                   f"FROM generate_series({first}, {first + count - 1}) g ON CONFLICT (k) DO NOTHING")
            for k in range(first, first + count):
                rows.setdefault(k, (self.versions, pad))
            return f"{count} rows into {name}.{table}"
        modulus, remainder = self.rng.choice((2, 7, 50)), self.rng.randrange(2)
        if kind == "update":
            self.sql(branch, name, f"UPDATE {table} SET v = {self.versions} WHERE k % {modulus} = {remainder}")
            rows |= {k: (self.versions, pad) for k, (_, pad) in rows.items() if k % modulus == remainder}
        else:
            self.sql(branch, name, f"DELETE FROM {table} WHERE k % {modulus} = {remainder}")
            database.tables[table] = {k: row for k, row in rows.items() if k % modulus != remainder}
        return f"{kind} of one row in {modulus} in {name}.{table}"

    def create_table(self, branch, database_name):
        table = self.new_name("t")
        self.sql(branch, database_name, f"CREATE TABLE {table} (k int PRIMARY KEY, v int, pad text)")
        branch.databases[database_name].tables[table] = {}
        return f"create {database_name}.{table}"

    def change_tables(self, branch):
        name, database = self.pick_database(branch)
        kind = self.rng.choice(("create", "create", "truncate", "drop", "index")) if database.tables else "create"
        if kind == "create":
            return self.create_table(branch, name)
        table = self.rng.choice(sorted(database.tables))
        if kind == "truncate":
            self.sql(branch, name, f"TRUNCATE {table}")
            database.tables[table] = {}
        elif kind == "drop":
            self.sql(branch, name, f"DROP TABLE {table}")
            del database.tables[table]
        else:
            self.sql(branch, name, f"CREATE INDEX ON {table} (v)")
        return f"{kind} {name}.{table}"

    def vacuum(self, branch):
        statement = self.rng.choice(("VACUUM", "VACUUM FREEZE", "VACUUM FULL", "CHECKPOINT"))
        self.sql(branch, self.pick_database(branch)[0], statement)
        return statement

    def use_sequence(self, branch):
        """Draws values, often after a statement that logs the sequence while it has values that were logged ahead."""
        name, database = self.pick_database(branch)
        if len(database.sequences) < 3:
            sequence = self.new_name("s")
            self.sql(branch, name, f"CREATE SEQUENCE {sequence}")
            database.sequences[sequence] = 0
        sequence = self.rng.choice(sorted(database.sequences))
        self.draw_values(branch, name, sequence, self.rng.choice((1, 3, 40)))
        change = self.rng.choice(("", "START WITH 1", "SET UNLOGGED; ALTER SEQUENCE {0} SET LOGGED", "CACHE 1"))
        if change:
            self.sql(branch, name, f"ALTER SEQUENCE {sequence} {change.format(sequence)}")
        self.draw_values(branch, name, sequence, self.rng.choice((1, 3, 10)))
        return f"values of {name}.{sequence} {change.format(sequence)}"

    def draw_values(self, branch, database_name, sequence, count):
        sequences = branch.databases[database_name].sequences
        # The transaction id makes the commit wait for the WAL, as it does for a transaction that stores the values.
        lowest, highest, _ = self.sql(branch, database_name, f"SELECT min(v), max(v), pg_current_xact_id() FROM "
                                      f"(SELECT nextval('{sequence}') v FROM generate_series(1, {count})) drawn")[0]
        assert lowest > sequences[sequence], (f"{branch.name}: {database_name}.{sequence} returned {lowest} although it "
                                              f"had already returned {sequences[sequence]}")
        sequences[sequence] = highest

    def copy_database(self, branch):
        """Copies a database from a template, or replaces a copy by a copy of itself as tools for tests do."""
        source, database = self.pick_database(branch)
        strategy = self.rng.choice(("file_copy", "file_copy", "wal_log"))
        target = self.new_name("d")
        self.sql(branch, "template1", f"CREATE DATABASE {target} TEMPLATE {source} STRATEGY {strategy}")
        branch.databases[target] = database.clone()
        for sequence in database.sequences:
            self.draw_values(branch, target, sequence, 3)
        if len(branch.databases) > MAX_DATABASES or (source != "postgres" and self.rng.random() < 0.5):
            dropped = source if source != "postgres" else min(branch.databases.keys() - {"postgres", target})
            self.sql(branch, "postgres", f"DROP DATABASE {dropped}")
            del branch.databases[dropped]
        return f"{target} is a {strategy} copy of {source}"

    # --- Steps on branches

    def save_state(self, branch):
        # An LSN is rounded down to the end of a transaction, so the storm commits one.
        self.sql(branch, "postgres", "SELECT pg_current_xact_id(), pg_logical_emit_message(true, 'storm', '')")
        lsn = self.endpoint(branch).lsn()
        branch.saved_states = branch.saved_states[1 - SAVED_STATES_PER_BRANCH:] + [(lsn, clone(branch.databases))]
        return f"state saved at {lsn}"

    def create_branch(self, branch, now=False):
        self.limit_branches(branch)
        in_the_past = not now and branch.saved_states and self.rng.random() < 0.5
        lsn, databases = self.rng.choice(branch.saved_states) if in_the_past else (None, branch.databases)
        name = self.new_name("b")
        timeline_id, at = self.cluster.branch(name, branch.name, lsn)
        self.branches.append(Branch(name, timeline_id, clone(databases)))
        self.check(self.branches[-1])
        return f"{name} branches off at {at}{' in the past' if lsn else ''}"

    def restore(self, branch):
        if not branch.saved_states:
            self.save_state(branch)
            self.write(branch)
        lsn, databases = self.rng.choice(branch.saved_states)
        output = self.replace_timeline(branch, "restore", "--lsn", lsn)
        branch.databases = clone(databases)
        return output

    def reset(self, branch):
        """The first branch and a branch whose parent was deleted cannot be reset, so they take another one's state."""
        result = self.replace_timeline(branch, "reset", may_be_refused="has no parent|which no longer exists")
        if result is None:
            result = self.replace_timeline(branch, "restore", "--from", self.rng.choice(self.branches).name, limit=False)
        source, backup_name = re.search(r"now has the state of '(\S+)' at .* kept as '(\S+)'", result).groups()
        branch.databases = clone(self.named(backup_name if source == branch.name else source).databases)
        return result

    def replace_timeline(self, branch, command, *options, may_be_refused=None, limit=True):
        """Runs a restore or reset. The old timeline stays in the model under the name that the command gave it."""
        if limit:
            self.limit_branches(branch)
        self.destroy(branch, self.rng.choice(("fast", "immediate")))
        result = self.cluster.run("timeline", command, branch.name, *options, check=may_be_refused is None)
        if result.returncode != 0:
            assert re.search(may_be_refused, result.stderr), result.stderr
            return None
        backup_name = re.search(r"kept as '(\S+)'", result.stdout).group(1)
        self.branches.append(Branch(backup_name, branch.timeline_id, branch.databases, branch.saved_states))
        branch.timeline_id = next(each["timeline_id"] for each in self.timelines() if each["branch_name"] == branch.name)
        branch.saved_states = []
        return " ".join(result.stdout.split())

    def promote(self, branch):
        if not any(each["timeline_id"] == branch.timeline_id and each["ancestor_timeline_id"] for each in self.timelines()):
            self.create_branch(branch)
            branch = self.branches[-1]
        output = self.cluster.helium("timeline", "promote", branch.name)
        self.check_from_storage(self.rng.choice(self.branches))
        return " ".join(output.split())

    def delete_branch(self, branch):
        if not (description := self.delete_leaf(branch)):
            self.create_branch(branch)
            description = self.delete_leaf(branch)
        return description

    def delete_leaf(self, protected):
        """Returns None if no branch can be deleted."""
        ancestors = {each["ancestor_timeline_id"] for each in self.timelines()}
        leaves = [each for each in self.branches
                  if each.timeline_id not in ancestors and each is not protected and each.name != "main"]
        if not leaves:
            return None
        leaf = self.rng.choice(leaves)
        self.destroy(leaf, "immediate")
        self.cluster.helium("timeline", "delete", "--yes", leaf.name)
        self.branches.remove(leaf)
        return f"{leaf.name} is deleted"

    def limit_branches(self, protected):
        if len(self.branches) >= MAX_BRANCHES:
            self.delete_leaf(protected)

    # --- Steps in storage

    def checkpoint(self, branch):
        self.cluster.checkpoint(branch.timeline_id)
        return "its state is on the pageserver's disk"

    def compact(self, branch):
        command = self.rng.choice(("tenant compact", "tenant compact --images", "timeline evict"))
        self.cluster.helium(*command.split(), branch.name)
        return command

    def collect_garbage(self, branch):
        """Collects all history of one branch or of all. The pageserver may also collect by itself meanwhile."""
        for each in self.branches:
            each.saved_states = []
        self.cluster.helium("tenant", "config", "--pitr-interval", "0")
        self.write(branch)
        self.cluster.helium("tenant", "gc", *self.rng.choice(([], [branch.name])))
        self.cluster.helium("tenant", "config", "--pitr-interval", "7d")
        self.check_from_storage(self.rng.choice(self.branches))
        return "garbage collection with a retention period of zero"

    def migrate(self, _branch):
        if shard := self.rng.choice((0, self.rng.randrange(self.shards))):
            target = self.rng.choice("12")
            self.cluster.helium("tenant", "migrate", self.cluster.tenant_id, "--shard", str(shard), "--to", target)
            return f"(shard {shard} moves to pageserver {target})"
        self.cluster.migrate()
        return f"(shard 0 moves to pageserver {self.cluster.owner})"

    def split(self, branch):
        """Takes another step while the shards double. A cancellation may come too late."""
        if self.shards >= MAX_SHARDS:
            return self.migrate(branch)
        command, count = ("project", "split", self.cluster.tenant_id), 2 * self.shards
        self.cluster.wait_for_attach()
        self.cluster.helium(*command, "--shards", str(count), "--no-wait")
        meanwhile = self.rng.choice((self.write, self.create_branch, self.delete_branch, self.kill, self.collect_garbage))(branch)
        if self.rng.random() < 0.3 and self.cluster.run(*command, "--cancel", check=False).returncode == 0:
            return f"a split is canceled after: {meanwhile}"
        result = self.cluster.run(*command, "--shards", str(count), check=False, timeout=600)
        assert f"has {count} shards" in result.stdout + result.stderr, result
        self.shards = count
        self.check_from_storage(self.rng.choice(self.branches))
        return f"a split into {count} shards during: {meanwhile}"

    # --- Faults

    def kill(self, _branch):
        daemon = self.rng.choice(["pageserver"] * 3 + [f"sk{number}" for number in self.safekeepers] + ["storage_broker"])
        self.cluster.restart(daemon)
        return f"(kill -9 of {daemon})"

    def lose_compute(self, branch):
        self.destroy(branch, "immediate")
        return "its compute is lost"

    def lose_pageserver_disk(self, _branch):
        self.cluster.lose_pageserver_disk()
        return "(the pageserver's disk is lost)"

    def lose_safekeeper_disk(self, branch):
        lost, replacement = self.rng.choice(self.safekeepers), max(self.safekeepers) + 1
        self.cluster.kill(f"sk{lost}")
        shutil.rmtree(self.cluster.repo / "safekeepers" / f"sk{lost}")
        self.write(branch)
        if not self.spare_ports:
            first = free_port_block()
            self.spare_ports = list(range(first, first + PORTS_PER_CLUSTER))
        self.cluster.helium("safekeeper", "add", "--pg-port", str(self.spare_ports.pop()),
                            "--http-port", str(self.spare_ports.pop()))
        self.cluster.helium("safekeeper", "replace", str(lost), str(replacement))
        self.safekeepers = [number for number in self.safekeepers if number != lost] + [replacement]
        return f"(the disk of safekeeper {lost} is lost, and {replacement} replaces it)"

    def crash_with_child_ahead(self, branch):
        """Kills the pageserver when a child is on its disk but the parent is not yet up to the branch point, and the
        child has WAL that depends on the parent's relation sizes. Single random steps rarely produce this order."""
        self.write(branch)
        self.checkpoint(branch)
        self.write(branch, large=True)
        description = self.create_branch(branch, now=True)
        child = self.branches[-1]
        self.write(child)
        self.checkpoint(child)
        self.write(child, large=True)
        self.cluster.restart("pageserver")
        self.check_from_storage(child)
        return f"{description}, and the pageserver dies before its parent is on disk"

    # --- Checks

    def check(self, branch):
        """The branch has exactly the databases, tables and rows of the model, and no sequence returns a value again."""
        names = self.sql(branch, "postgres", "SELECT datname FROM pg_database WHERE NOT datistemplate")
        assert {name for name, in names} == set(branch.databases), f"{branch.name} has the databases {names}"
        for name, database in branch.databases.items():
            with self.endpoint(branch).connect(name) as connection:
                self.check_tables(f"{branch.name}: {name}", connection, database.tables)
            if database.sequences:
                self.draw_values(branch, name, self.rng.choice(sorted(database.sequences)), 1)

    @staticmethod
    def check_tables(where, connection, tables):
        found = {name for name, in connection.execute("SELECT relname FROM pg_class WHERE relkind = 'r' AND "
                                                      "relnamespace = 'public'::regnamespace").fetchall()}
        assert found == set(tables), f"{where} has the tables {sorted(found)}, not {sorted(tables)}"
        for table, rows in tables.items():
            actual = {k: (v, pad) for k, v, pad in connection.execute(f"SELECT k, v, length(pad) FROM {table}")}
            missing, unexpected = rows.keys() - actual.keys(), actual.keys() - rows.keys()
            assert not missing and not unexpected, (f"{where}.{table} has {len(actual)} rows, {len(missing)} of {len(rows)} "
                                                    f"are missing, {len(unexpected)} are unexpected")
            assert actual == rows, f"{where}.{table} has other values than were written"

    def check_from_storage(self, branch):
        """Checks the branch with a new compute that has no cache."""
        self.destroy(branch, "immediate")
        self.check(branch)

    def check_all(self):
        for branch in self.branches:
            self.check_from_storage(branch)
            self.endpoint(branch).amcheck()

    # --- Endpoints and names

    def sql(self, branch, database_name, statement):
        return self.endpoint(branch).sql(statement, database=database_name)

    def endpoint(self, branch):
        endpoint = self.running.pop(branch, None)
        if endpoint is None:
            while len(self.running) >= RUNNING_ENDPOINTS:
                self.destroy(next(iter(self.running)), self.rng.choice(("fast", "immediate")))
            endpoint = self.cluster.endpoint(branch.name, settings=SETTINGS)
        self.running[branch] = endpoint
        return endpoint

    def destroy(self, branch, mode):
        endpoint = self.running.pop(branch, None)
        if endpoint is not None:
            endpoint.stop(mode, destroy=True)

    def pick_database(self, branch):
        name = self.rng.choice(sorted(branch.databases))
        return name, branch.databases[name]

    def timelines(self):
        return json.loads(self.cluster.helium("timeline", "list", "--json"))

    def named(self, name):
        return next(each for each in self.branches if each.name == name)

    def new_name(self, prefix):
        self.name_count += 1
        return f"{prefix}{self.name_count}"
