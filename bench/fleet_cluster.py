"""A cluster of sleeping projects for bench/fleet. A later run can start it again and add more projects."""

import concurrent.futures
import json
import sys
import time
from unittest import mock

from harness.cluster import Cluster
from harness.control_plane import Api, Branch, ControlPlaneCluster

REMEMBERED_PROJECTS = 200
BATCH = 100


def suspend(branch):
    branch.api("POST", branch.endpoint + "/suspend")


class Fleet(ControlPlaneCluster):
    """`record` is saved in the directory. It has the number of projects, the credentials of the first ones, and measurements."""

    def __init__(self, directory, settings):
        """Creates the cluster if it does not exist, and applies `settings`. It does not start the cluster."""
        self.file = directory / "fleet.json"
        if self.file.exists():
            self.record = json.loads(self.file.read_text())
            with mock.patch("harness.cluster.free_port_block", return_value=self.record["port"]):
                Cluster.__init__(self, directory, start=False)
        else:
            Cluster.__init__(self, directory, start=False)
            self.init()
            self.record = {"port": self.first_port, "key": self.key("bench").key, "count": 0, "projects": [], "costs": {}}
            self.file.touch(0o600)
            self.save()
        self.api = Api(self, self.record["key"])
        for name, value in settings.items():
            self.helium("config", "set", name, value)

    def save(self):
        self.file.write_text(json.dumps(self.record))

    def projects(self):
        return [Branch(self.api, response) for response in self.record["projects"]]

    def create_sleeping_project(self, _):
        main = self.api.project()
        main.sql("CREATE TABLE t AS SELECT n, md5(n::text) FROM generate_series(1, 1000) n")
        suspend(main)
        return main.response

    def grow_to(self, count, clients):
        while (batch := min(BATCH, count - self.record["count"])) > 0:
            begin = time.monotonic()
            with concurrent.futures.ThreadPoolExecutor(clients) as pool:
                created = list(pool.map(self.create_sleeping_project, range(batch)))
            self.record["projects"] = (self.record["projects"] + created)[:REMEMBERED_PROJECTS]
            self.record["count"] += batch
            self.save()
            print(f"{self.record['count']} projects, {batch / (time.monotonic() - begin):.1f} a second", file=sys.stderr)
