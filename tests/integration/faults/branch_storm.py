"""A growing tree of branches, changed one step at a time, and what each of them must hold.

One client, so that after each step it is known exactly which rows were acknowledged. A branch's state is a dict of tables,
each a dict of rows; positions that the storm remembers keep a copy. Endpoints are few: another branch's is destroyed, with
all that it has locally, to start one.
"""

import copy

DAEMONS = ("pageserver", "pageserver", "pageserver", "sk1", "sk2", "sk3", "storage_broker")
RUNNING_ENDPOINTS = 3
MEMORIES_PER_BRANCH = 4
MOST_BRANCHES = 14
SETTINGS = {"autovacuum": "off", "shared_buffers": "16MB", "max_wal_size": "64MB"}


class Branch:
    def __init__(self, name, timeline_id, tables):
        self.name = name
        self.timeline_id = timeline_id
        self.tables = tables  # name → {k: (v, length of the padding)}
        self.memories = []    # (LSN, tables)


class Storm:
    def __init__(self, cluster, rng):
        self.cluster = cluster
        self.rng = rng
        self.branches = [Branch("main", cluster.main_id, {})]
        self.running = {}  # branch name → Endpoint, the one used last at the end
        self.tables_made = 0
        self.versions = 0

    # --- steps: each says what it did

    def step(self):
        branch = self.rng.choice(self.branches)
        steps = [(self.write, 34), (self.change_tables, 6), (self.vacuum, 4), (self.checkpoint, 16), (self.remember, 6),
                 (self.branch_off, 10), (self.kill, 14), (self.lose_compute, 4), (self.plot, 8), (self.tidy, 12),
                 (self.lose_disk, 4), (self.promote, 4)]
        chosen = self.rng.choices([step for step, _ in steps], [weight for _, weight in steps])[0]
        told = chosen(branch)
        return f"{branch.name}: {told}", branch

    def write(self, branch, much=False):
        if not branch.tables:
            return self.change_tables(branch)
        table = self.rng.choice(sorted(branch.tables))
        rows = branch.tables[table]
        self.versions += 1
        kind = self.rng.choice(("insert", "insert", "insert", "update", "delete"))
        if kind == "insert" or much:
            first, count, pad = self.rng.randrange(100_000), self.rng.choice((1, 20, 500, 3000)), self.rng.choice((0, 30, 400))
            if much:
                count, pad = 3000, 400
            self.sql(branch, f"INSERT INTO {table} SELECT g, {self.versions}, repeat('x', {pad}) FROM generate_series({first}, "
                             f"{first + count - 1}) g ON CONFLICT (k) DO NOTHING")
            for k in range(first, first + count):
                rows.setdefault(k, (self.versions, pad))
            return f"{count} rows into {table}"
        modulus, rest = self.rng.choice((2, 7, 50)), self.rng.randrange(2)
        if kind == "update":
            self.sql(branch, f"UPDATE {table} SET v = {self.versions} WHERE k % {modulus} = {rest}")
            rows |= {k: (self.versions, pad) for k, (_, pad) in rows.items() if k % modulus == rest}
        else:
            self.sql(branch, f"DELETE FROM {table} WHERE k % {modulus} = {rest}")
            branch.tables[table] = {k: row for k, row in rows.items() if k % modulus != rest}
        return f"{kind} of one in {modulus} in {table}"

    def change_tables(self, branch):
        kind = self.rng.choice(("create", "create", "truncate", "drop", "index")) if branch.tables else "create"
        if kind == "create":
            self.tables_made += 1
            table = f"t{self.tables_made}"
            self.sql(branch, f"CREATE TABLE {table} (k int PRIMARY KEY, v int, pad text)")
            branch.tables[table] = {}
            return f"create {table}"
        table = self.rng.choice(sorted(branch.tables))
        if kind == "truncate":
            self.sql(branch, f"TRUNCATE {table}")
            branch.tables[table] = {}
        elif kind == "drop":
            self.sql(branch, f"DROP TABLE {table}")
            del branch.tables[table]
        else:
            self.sql(branch, f"CREATE INDEX ON {table} (v)")
        return f"{kind} {table}"

    def vacuum(self, branch):
        how = self.rng.choice(("VACUUM", "VACUUM FREEZE", "VACUUM FULL", "CHECKPOINT"))
        self.sql(branch, how)
        return how

    def checkpoint(self, branch):
        self.cluster.checkpoint(branch.timeline_id)
        return "its state is on the pageserver's disk"

    def remember(self, branch):
        lsn = self.endpoint(branch).lsn()
        branch.memories = branch.memories[1 - MEMORIES_PER_BRANCH:] + [(lsn, copy.deepcopy(branch.tables))]
        return f"remembered at {lsn}"

    def branch_off(self, branch, now=False):
        if len(self.branches) >= MOST_BRANCHES:
            return self.checkpoint(branch)
        in_the_past = not now and branch.memories and self.rng.random() < 0.5
        lsn, tables = self.rng.choice(branch.memories) if in_the_past else (None, branch.tables)
        name = f"b{len(self.branches)}"
        timeline_id, at = self.cluster.branch(name, branch.name, lsn)
        child = Branch(name, timeline_id, copy.deepcopy(tables))
        self.branches.append(child)
        self.check(child)
        return f"{name} branches off at {at}{' as it was' if lsn else ''}"

    def plot(self, branch):
        """An order that chance alone finds seldom: the pageserver dies when a child is on its disk and the parent is not up to
        the branch point, and the child has WAL that its parent's sizes matter for."""
        if len(self.branches) >= MOST_BRANCHES:
            return self.kill(branch)
        self.write(branch)
        self.checkpoint(branch)
        self.write(branch, much=True)
        told = self.branch_off(branch, now=True)
        child = self.branches[-1]
        self.write(child)
        self.checkpoint(child)
        self.write(child, much=True)
        self.cluster.restart("pageserver")
        self.check_from_storage(child)
        return f"{told}, and the pageserver dies before its parent is on disk"

    def kill(self, _branch):
        daemon = self.rng.choice(DAEMONS)
        self.cluster.restart(daemon)
        return f"(kill -9 of {daemon})"

    def tidy(self, branch):
        command = self.rng.choice(("tenant compact", "tenant compact --images", "tenant gc", "timeline evict"))
        if command == "tenant gc":
            for each in self.branches:  # the pageserver may look at the window by itself meanwhile
                each.memories = []
            self.cluster.helium("tenant", "config", "--pitr-interval", "0")
        self.cluster.helium(*command.split(), branch.name)
        self.cluster.helium("tenant", "config", "--pitr-interval", "7d")
        return command

    def promote(self, branch):
        told = self.cluster.helium("timeline", "promote", branch.name)
        self.check_from_storage(self.rng.choice(self.branches))
        return " ".join(told.split())

    def lose_disk(self, _branch):
        self.cluster.lose_pageserver_disk()
        return "(the pageserver's disk is lost)"

    def lose_compute(self, branch):
        self.destroy(branch, "immediate")
        return "its compute is lost"

    # --- looking

    def check(self, branch):
        """The branch has exactly its rows."""
        endpoint = self.endpoint(branch)
        with endpoint.connect() as connection:
            found = {name for name, in connection.execute("SELECT relname FROM pg_class WHERE relkind = 'r' AND relnamespace = "
                                                          "'public'::regnamespace").fetchall()}
            assert found == set(branch.tables), f"{branch.name} has the tables {sorted(found)}, not {sorted(branch.tables)}"
            for table, rows in branch.tables.items():
                have = {k: (v, pad) for k, v, pad in connection.execute(f"SELECT k, v, length(pad) FROM {table}")}
                missing, foreign = rows.keys() - have.keys(), have.keys() - rows.keys()
                assert not missing and not foreign, (f"{branch.name}.{table} has {len(have)} rows, {len(missing)} of {len(rows)} "
                                                     f"are missing, {len(foreign)} are not its own")
                assert have == rows, f"{branch.name}.{table} has other values than were written"

    def check_from_storage(self, branch):
        """The same with a compute that has nothing."""
        self.destroy(branch, "immediate")
        self.check(branch)

    def check_all(self):
        for branch in self.branches:
            self.check_from_storage(branch)
            self.endpoint(branch).amcheck()

    # --- endpoints

    def sql(self, branch, statement):
        self.endpoint(branch).sql(statement)

    def endpoint(self, branch):
        endpoint = self.running.pop(branch.name, None)
        if endpoint is None:
            while len(self.running) >= RUNNING_ENDPOINTS:
                self.destroy(next(other for other in self.branches if other.name == next(iter(self.running))),
                             self.rng.choice(("fast", "immediate")))
            endpoint = self.cluster.endpoint(branch.name, settings=SETTINGS)
        self.running[branch.name] = endpoint
        return endpoint

    def destroy(self, branch, mode):
        endpoint = self.running.pop(branch.name, None)
        if endpoint is not None:
            endpoint.stop(mode, destroy=True)
