"""Goal: whatever happened after their fork, the diff of two states by changed blocks equals the full comparison.

Method: a round grows a random tree of branches in a new tenant, and keeps some of its states. Each history is a pair of
those states, with the two paths that lead to them from their fork. Its diff is compared with `full`, and with the rows
that this test reads itself. Starting a compute takes longer than a diff, so the histories of a round share computes.
Each round also applies the SQL of one diff.

HELIUM_DIFF_HISTORIES sets the number of histories of the long test, for all versions together. A failure prints the
seed of its round, and HELIUM_DIFF_SEED makes the long test begin with that round.
"""

import collections
import itertools
import math
import os
import random
import secrets

import pytest

import diff_program
from diff_program import SETTINGS, State
from harness.cluster import PG_DISTRIB_DIR
from random_history import RandomHistory, create_tables

VERSIONS = [14, 15, 16, 17, 18, 19]


def sorted_rows(columns, rows):
    """Ignores the order of rows and of columns. A script cannot change the order of columns."""
    return sorted(sorted(zip(columns, row)) for row in rows)


class Round:
    def __init__(self, cluster, version, seed, counts):
        self.cluster, self.random, self.counts = cluster, random.Random(seed), counts
        self.log, self.histories, self.states = [], [], []
        cluster.create_tenant("--pg-version", str(version))

    def start_branch(self, name):
        endpoint = self.cluster.endpoint(name, settings=SETTINGS)
        if name == "main":
            diff_program.create_owner(endpoint)
            create_tables(endpoint)
        self.histories.append(RandomHistory(endpoint, self.random, self.log, self.counts))

    def grow(self, branch_count, static_count):
        self.start_branch("main")
        events = ["branch"] * (branch_count - 1) + ["state"] * static_count + ["gc"] * self.random.choice([0, 1, 1, 2])
        self.random.shuffle(events)
        for number, event in enumerate(events):
            self.run_steps()
            endpoint = self.random.choice(self.histories).endpoint
            self.log.append(f"-- {event} {number} of {endpoint.branch}")
            if event == "branch":
                self.cluster.branch(f"branch{number}", endpoint.branch, diff_program.lease(endpoint))
                self.start_branch(f"branch{number}")
            elif event == "state":
                self.states.append(diff_program.static_state(endpoint, f"state{number}"))
            else:
                diff_program.collect_garbage(endpoint, with_images=self.random.random() < 0.6)
                self.counts["garbage collection"] += 1
        self.run_steps()
        # A primary without sessions shows the rows of its last LSN, so it saves the start of a static compute.
        for history in self.histories:
            history.close()
            self.states.append(State(history.endpoint, diff_program.lease(history.endpoint), is_static=False))

    def run_steps(self):
        for history in self.histories:
            for _ in range(self.random.choice([2, 6, 12, 24])):
                history.step()

    def check(self, history_count):
        tables = self.tables = {state.endpoint.name: diff_program.read_tables(state.endpoint) for state in self.states}
        for pair in self.random.sample(list(itertools.combinations(self.states, 2)), history_count):
            a, b = self.random.sample(pair, 2)
            self.log.append(f"-- comparing {a} with {b}")
            blocks = diff_program.changed_blocks(a, b)
            by_blocks = diff_program.diff(a, b, blocks, full_output=str(self.cluster.dir / "full.sqlite"))
            full = diff_program.read_diff(self.cluster.dir / "full.sqlite")
            assert full.summary["is_full"] and full.summary["statistics"]["blocks_read"] == 0
            # A primary's sequences are behind those in its WAL.
            with_sequences = a.is_static and b.is_static
            assert by_blocks.content(with_sequences) == full.content(with_sequences)
            assert [each for each in full.summary["not_compared"] if each["kind"] in ("table", "sequence")
                    and "unlogged" not in each["reason"]] == []
            diff_program.check_against_rows(full, tables[a.endpoint.name], tables[b.endpoint.name])
            statistics = by_blocks.summary["statistics"]
            self.counts.update({"histories": 1, "histories with late transactions": bool(blocks.get("late_transactions")),
                                "histories with all blocks": blocks["all_blocks"], "whole tables": statistics["whole_tables"],
                                "tables by blocks": statistics["tables"] - statistics["whole_tables"],
                                "changed rows": sum(map(len, full.rows.values()))})

    def check_script(self):
        """Applies the SQL of one diff to a new branch of A, which must then have the rows of B."""
        a, b = self.random.sample(self.states, 2)
        self.log.append(f"-- applying the script from {a} to {b}")
        script = self.cluster.dir / "diff.sql"
        result = diff_program.diff(a, b)
        if any(each["kind"] == "unlogged_table" for each in result.summary["not_compared"]):
            return
        if diff_program.run_job({"job": "sql", "diff_file": result.path, "output": str(script)})["unsupported"]:
            self.counts["scripts that name an unsupported change"] += 1
            return
        expected = self.tables[b.endpoint.name]
        self.cluster.branch("copy", a.endpoint.branch, a.lsn)
        self.cluster.endpoints.pop(a.endpoint.name).stop("immediate", destroy=True)  # This frees its ports.
        copy = self.cluster.endpoint("copy", settings=SETTINGS)
        for gid, in copy.sql("SELECT gid FROM pg_prepared_xacts"):
            copy.sql(f"ROLLBACK PREPARED '{gid}'")
        applied = copy.tool("psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-U", diff_program.ROLE, "-f", script, check=False)
        assert applied.returncode == 0, f"{applied.stderr}\n{script.read_text()[:20000]}"
        actual = diff_program.read_tables(copy)
        assert actual.keys() == expected.keys()
        for name in expected:
            assert sorted_rows(*actual[name]) == sorted_rows(*expected[name]), f"{name}\n{script.read_text()[:20000]}"
        self.counts["scripts applied"] += 1

    def destroy(self):
        for endpoint in self.cluster.endpoints.values():
            endpoint.stop("immediate", destroy=True)
        self.cluster.endpoints.clear()
        self.cluster.helium("tenant", "delete", "--yes", self.cluster.tenant_id)


def run_rounds(make_cluster, version, history_count, first_seed, branch_count, static_count):
    if not (PG_DISTRIB_DIR / f"v{version}").exists():
        pytest.skip(f"no PostgreSQL {version}: see scripts/pg_versions")
    cluster = make_cluster(init_options=["--pg-distrib-dir", str(PG_DISTRIB_DIR)], tenant=False, auth=False)
    counts = collections.Counter()
    for seed in itertools.count(first_seed):
        current = Round(cluster, version, seed, counts)
        try:
            current.grow(branch_count, static_count)
            current.check(min(math.comb(len(current.states), 2), history_count - counts["histories"]))
            current.check_script()
        except BaseException:
            print("\n".join(current.log), f"\nThe round with seed {seed} failed on PostgreSQL {version}.")
            raise
        if counts["histories"] >= history_count:
            break
        current.destroy()
    print(f"PostgreSQL {version}, seeds {first_seed} to {seed}: {dict(sorted(counts.items()))}")
    assert counts["tables by blocks"] > 0 and counts["changed rows"] > 0


# The default check uses the oldest version here, and a recent one in the tests of schema changes.
@pytest.mark.parametrize("version", [each if each == 14 else pytest.param(each, marks=pytest.mark.long) for each in VERSIONS])
def test_random_histories_give_the_diff_of_the_full_comparison(make_cluster, version):
    run_rounds(make_cluster, version, math.ceil(100 / len(VERSIONS)), version, branch_count=3, static_count=4)


@pytest.mark.long
@pytest.mark.parametrize("version", VERSIONS)
def test_many_random_histories_give_the_diff_of_the_full_comparison(make_cluster, version):
    count = math.ceil(int(os.environ.get("HELIUM_DIFF_HISTORIES", 5000)) / len(VERSIONS))
    seed = int(os.environ.get("HELIUM_DIFF_SEED") or secrets.randbelow(10 ** 9))
    run_rounds(make_cluster, version, count, seed, branch_count=4, static_count=6)
