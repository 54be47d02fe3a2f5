"""A cluster with two pageservers on one machine, and a workload that needs uncached pages."""

import contextlib
import itertools
import json
import os
import re
import signal
import threading

from harness.cluster import Cluster, http, wait_until

PAGES = 3000


class TwoPageservers(Cluster):
    """A cluster with the pageservers "ps1" and "ps2", and ports for a third."""

    def port_options(self):
        self.pageserver_port, self.pageserver_http = self.first_port + 14, self.first_port + 17
        self.expect_log("tenant no longer belongs to this pageserver, stopping")
        return [*super().port_options(), "--num-pageservers", "2"]

    def pid_file(self, daemon):
        return self.repo / f"pageserver_{daemon[2:]}" / "pageserver.pid" if daemon.startswith("ps") else super().pid_file(daemon)

    def request(self, number, method, path, body=None):
        return http(method, self.pageserver_http + number - 1, path, body)

    def states(self, number):
        return [tenant["state"] for tenant in self.request(number, "GET", "/v1/tenant")]

    def migrate(self, to, **options):
        return self.run("tenant", "migrate", self.tenant_id, "--to", str(to), **options)

    def interrupt_move(self, to, once):
        for step in itertools.count(1):
            assert self.crashes_during("tenant", "migrate", self.tenant_id, "--to", str(to), command_dies_at_step=step)
            if once():
                return

    def stored(self, kind, timeline_id):
        return list((self.repo / "object_store" / "tenants" / self.tenant_id / kind / timeline_id).iterdir())

    def placement(self):
        return {each["id"]: len(each["tenants"]) for each in json.loads(self.helium("pageserver", "list", "--json"))}

    def check_only_at(self, number):
        """Checks that commands, disks and running endpoints all place the tenant on this pageserver only."""
        tenant = json.loads(self.helium("tenant", "list", "--json"))[0]
        assert tenant["pageserver"] == number and not {"moving", "unattached", "detached"} & tenant.keys()
        assert [path.parts[-3] for path in self.repo.glob(f"pageserver_*/tenants/{self.tenant_id}")] == [f"pageserver_{number}"]
        wanted = {"address": f"127.0.0.1:{self.pageserver_port + number - 1}", "connected": True}
        wait_until(lambda: all(each.status()["pageserver"] == wanted for each in self.endpoints.values()), what="the switch to the new pageserver")

    def objects(self):
        return {path: path.stat().st_mtime_ns for directory in ("claims", "tenants")
                for path in (self.repo / "object_store" / directory).rglob("*") if path.is_file()}


def cold_endpoint(cluster):
    """Returns an endpoint with an uncached table that has one row per page."""
    main = cluster.endpoint(settings={"autovacuum": "off"})
    main.sql(f"CREATE TABLE t WITH (fillfactor = 10) AS SELECT n, 0 AS seen, repeat('x', 500) FROM generate_series(0, {PAGES - 1}) n")
    main.restart()
    return main


@contextlib.contextmanager
def load(endpoint):
    """Runs a session that reads and updates uncached pages. Yields a function that waits for further progress."""
    done, errors, stop_event = [], [], threading.Event()

    def work():
        try:
            with endpoint.connect() as session:
                while not stop_event.wait(0.02):
                    n = len(done) * 997 % PAGES  # this order defeats read-ahead
                    where = f"ctid >= '({n},0)' AND ctid < '({n + 1},0)'"
                    assert session.execute(f"UPDATE t SET seen = seen + 1 WHERE {where} RETURNING n").fetchall() == [(n,)]
                    done.append(n)
        except Exception as error:
            errors.append(error)

    def wait_for_progress():
        wanted = len(done) + 3
        wait_until(lambda: errors or len(done) >= wanted, 60, "reads and commits")
        assert not errors

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    try:
        wait_for_progress()
        yield wait_for_progress
        wait_for_progress()
    finally:
        stop_event.set()
    thread.join()
    assert not errors and endpoint.status()["restarts"] == 0
    metrics = dict(re.findall(r"^helium_compute_(\w+) (\S+)$", http("GET", endpoint.http_port, "/metrics"), re.M))
    assert float(metrics["page_errors_total"]) == 0 and float(metrics["cache_blocks_wanted_total"]) >= min(len(done), PAGES)
    # After a restart, PostgreSQL reads from the same pageserver.
    os.kill(endpoint.status()["postgres_pid"], signal.SIGKILL)
    wait_until(lambda: (status := endpoint.status())["restarts"] == 1 and status["status"] == "running", 60, "the restart")
    assert endpoint.sql("SELECT count(*), sum(seen) FROM t") == [(PAGES, len(done))]
