"""A table of any size that needs little space. Each page has one row, whose column n is the page's number."""

import json
import random

from harness import failpoints
from harness.control_plane import Branch
from harness.memory import peak_megabytes
from harness.stock_server import StockServer

BLOCKS_PER_GIGABYTE = 131072


class LargeTable:
    """Imports the table into a new project of a ControlPlaneCluster, which is restarted for that."""

    def __init__(self, cluster, gigabytes):
        self.cluster, self.blocks = cluster, gigabytes * BLOCKS_PER_GIGABYTE
        cluster.helium("config", "set", "pageserver-memory", "2GB")
        cluster.helium("stop")
        cluster.helium("start", env=failpoints.env(import_repeats_page=self.blocks))
        with StockServer(cluster.dir.parent / f"source{gigabytes}", cluster.first_port + 36).initdb() as source:
            source.sql(f"""CREATE ROLE app LOGIN; CREATE TABLE large (n bigint) WITH (autovacuum_enabled = off); ALTER TABLE large OWNER TO app;
                           INSERT INTO large VALUES ({int.from_bytes(b"repeatme", "little")})""")
            source.sql("VACUUM FREEZE large")
            source.stop()
        first = cluster.api.project()
        cluster.api("POST", first.endpoint + "/suspend")
        cluster.helium("timeline", "import", "--from", str(source.data), "--project", first.project_id, timeout=7200)
        [imported] = [each for each in cluster.api("GET", first.project + "/branches")["branches"] if each["name"] == "imported"]
        self.root = Branch(cluster.api, {"branch": imported, "endpoints": []})

    def connect(self, branch):
        self.cluster.api("POST", branch.endpoint + "/start")
        return branch.admin("postgres")

    def read_and_update(self, count=1000):
        """Checks scattered rows, a scan, updates and their diff on a new branch."""
        branch = self.root.child()
        chosen = sorted({0, self.blocks - 1, *random.Random(1).sample(range(self.blocks), count)})
        where = "WHERE ctid = ANY('{" + ",".join(f'"({n},1)","({n},2)"' for n in chosen) + "}')"
        scanned = range(self.blocks - BLOCKS_PER_GIGABYTE, self.blocks)
        with self.connect(branch) as session:
            assert session.execute("SELECT pg_relation_size('large')").fetchone()[0] == self.blocks * 8192
            assert [n for n, in session.execute(f"SELECT n FROM large {where} ORDER BY n")] == chosen
            assert session.execute(f"SELECT sum(n) FROM large WHERE ctid >= '({scanned[0]},0)'").fetchone()[0] == sum(scanned)
            session.execute(f"UPDATE large SET n = -1 - n {where}")
        with self.connect(branch.child()) as session:
            assert [-1 - n for n, in session.execute(f"SELECT n FROM large {where} ORDER BY n DESC")] == chosen
        diff = self.cluster.helium("diff", branch.id, "--project", branch.project_id, "--database", "postgres", "--role", "app", "--json", "--summary")
        [totals] = json.loads(diff)["tables"]
        assert (totals["rows_added"], totals["rows_removed"]) == (len(chosen), len(chosen)), diff

    def pageserver_peak_megabytes(self):
        return peak_megabytes(self.cluster.pid("pageserver"))
