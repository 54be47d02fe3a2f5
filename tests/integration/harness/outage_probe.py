"""Light clients at each proxy, which measure outages and detect stale reads."""

import contextlib
import itertools
import json
import threading
import time

import psycopg

from harness.zones import ViaProxy


class OutageProbe(contextlib.AbstractContextManager):
    """Writers log in again every few seconds. Readers keep their sessions, and look for the last row that any writer has committed."""

    def __init__(self, cluster, branch):
        self.cluster, self.ids, self.ended = cluster, itertools.count(), threading.Event()
        self.commits, self.stale_reads, self.reads = [], [], 0  # A commit is (time, row, host).
        self.proxies = {name: ViaProxy(branch, host) for name, host in cluster.hosts.items()}
        self.proxies["a"].sql("CREATE TABLE probe (id int PRIMARY KEY)")
        for name, work in itertools.product(self.proxies, (self._write, self._read)):
            threading.Thread(target=self._reconnect, args=(name, work), daemon=True).start()

    def __exit__(self, *_):
        self.ended.set()

    def _reconnect(self, name, work):
        while not self.ended.wait(0.3):
            with contextlib.suppress(psycopg.Error), psycopg.connect(self.proxies[name].dsn(), autocommit=True, connect_timeout=10) as session:
                work(name, session)

    def _write(self, name, session):
        for row in itertools.islice(self.ids, 10):
            session.execute("INSERT INTO probe VALUES (%s)", [row])
            self.commits.append((time.monotonic(), row, name))
            time.sleep(0.3)

    def _read(self, name, session):
        while not self.ended.wait(0.2):
            for _, row, _ in self.commits[-1:]:
                if session.execute("SELECT count(*) FROM probe WHERE id = %s", [row]).fetchone() != (1,):
                    self.stale_reads.append((time.strftime("%T"), name, row))
                self.reads += 1

    def gaps(self, since, names="abc"):
        """Returns the seconds between the commits through these proxies. The last gap is still open."""
        times = [since, *(at for at, _, name in self.commits if at > since and name in names), time.monotonic()]
        return [later - earlier for earlier, later in itertools.pairwise(times)]

    def hold(self, since, victim, seconds):
        """Waits for at least that long, and until clients of the other zones commit steadily. Returns their longest outage.

        If the clients of any proxy have failed for 30 seconds, a critical finding must name the victim."""
        others, is_checked = set(self.proxies) - {victim.name}, False
        while (now := time.monotonic()) < since + seconds or max(self.gaps(now - 4, others)) > 3.5:
            assert now < since + 180, f"commits do not resume:\n{self.cluster.run('doctor', check=False).stdout}"
            if not is_checked and (failing := [name for name in self.proxies if self.gaps(since, name)[-1] > 30]):
                found, is_checked = json.loads(self.cluster.run("doctor", "--json", check=False).stdout)["findings"], True
                critical = {each["id"] for each in found if each["is_critical"] and each["node"] == victim.name}
                assert critical or all(self.gaps(since, name)[-1] < 30 for name in failing), (failing, found)
                print(f"  clients of {failing} have failed for 30 s: {sorted(critical)}", flush=True)
            time.sleep(0.3)
        return max(self.gaps(since, others))

    def audit(self):
        acknowledged = {row for _, row, _ in self.commits}
        assert acknowledged <= set(self.proxies["a"].sql("SELECT array_agg(id) FROM probe"))
        assert self.reads > 0 and self.stale_reads == []
