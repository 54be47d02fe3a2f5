"""Helpers for the tests of merge requests."""

import json
import subprocess

from harness import openapi
from harness.cluster import PG_BIN, wait_until


class Request:
    """A merge request. Each method waits for the work that it starts. `fields` is the latest response."""

    def __init__(self, api, project, wait=True, planted_bug="", **body):
        self.api = api
        self.fields = self.send("POST", f"{project}/merge_requests" + (planted_bug and f"?planted_bug={planted_bug}"), body)["merge_request"]
        self.path = f"{project}/merge_requests/{self['id']}"
        if wait:
            self.wait()

    def __getitem__(self, name):
        return self.fields[name]

    def send(self, method, path, body=None, api=None):
        status, response = (api or self.api).send(method, path, body)
        assert status < 300, response
        openapi.validate(method, path, status, response, closed=True)
        return response

    def wait(self):
        def has_ended():
            self.fields = self.send("GET", self.path + "?wait=5")["merge_request"]
            return self["status"] not in ("preparing", "merging")

        wait_until(has_ended, 240, f"the end of the work of {self.path}")
        return self

    def post(self, action, api=None, wait=True):
        self.fields = self.send("POST", f"{self.path}/{action}", {"revision": self["revision"]}, api)["merge_request"]
        return self.wait() if wait else self

    def patch(self, **body):
        self.send("PATCH", self.path, body)
        return self.wait()

    def conflicts(self, query=""):
        return self.send("GET", f"{self.path}/conflicts{query}")

    def expect(self, status, error=""):
        assert self["status"] == status and error in self.fields.get("error", {}).get("message", ""), self.fields
        return self


def open_merge(source, target, api=None, **body):
    return Request(api or source.api, source.project, source_branch_id=source.id, target_branch_id=target.id, **body)


def merge_all(source, target, **choices):
    open_merge(source, target, **choices).expect("ready").post("merge").expect("merged")


def run(branch, *arguments, check=True):
    """Runs a `helium` command in the branch's project."""
    return branch.api.cluster.run(*arguments, "--project", branch.project_id, check=check)


def merge(source, target, *options):
    """Merges with the command line, and returns the merge request."""
    request = json.loads(run(source, "merge", source.id, "--into", target.id, "--yes", "--json", *options).stdout)
    assert request["status"] == "merged", request
    return request


def rows(branch, query):
    with branch.connect() as connection:
        return connection.execute(query).fetchall()


def hidden_timelines(branch):
    """Returns the timelines that the pageserver has, but that `helium timeline list` does not show."""
    cluster = branch.api.cluster
    stored = {each["timeline_id"] for each in cluster.pageserver("GET", f"/v1/tenant/{branch.project_id}/timeline")}
    listed = json.loads(cluster.helium("timeline", "list", "--json", "--tenant-id", branch.project_id))
    return stored - {each["timeline_id"] for each in listed}


def wait_for_clean_up(branch, snapshots):
    """Waits until the project has this many hidden timelines, and the cluster has no compute of a job."""
    endpoints = branch.api.cluster.repo / "endpoints"
    wait_until(lambda: len(hidden_timelines(branch)) == snapshots and not [*endpoints.glob("rehearsal-*"), *endpoints.glob("job-*")],
               120, f"{snapshots} hidden timelines and no temporary endpoint")


class Pgbench:
    """Runs pgbench's TPC-B transactions through the proxy, and checks afterwards that none failed or was lost."""

    def __init__(self, branch):
        self.branch = branch

    def initialize(self):
        subprocess.run([PG_BIN / "pgbench", "-i", "-q", "-I", "dtGp", self.branch.uri], check=True, capture_output=True)
        return self

    def __enter__(self):
        self.process = subprocess.Popen([PG_BIN / "pgbench", "-n", "-c2", "-R15", "-T3600", self.branch.uri],
                                        stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        self.wait_for_progress()
        return self

    def wait_for_progress(self):
        before = self.branch.sql("SELECT count(*) FROM pgbench_history")
        wait_until(lambda: self.branch.sql("SELECT count(*) FROM pgbench_history") > before, 60, "transactions of pgbench")

    def __exit__(self, error, *_):
        try:
            if not error:
                self.wait_for_progress()
        finally:
            self.process.terminate()
            messages = self.process.communicate()[1]
        assert error or "abort" not in messages, messages
        assert error or self.branch.sql("""
            SELECT (SELECT sum(abalance) FROM pgbench_accounts) = sum(delta) AND (SELECT sum(bbalance) FROM pgbench_branches) = sum(delta)
            FROM pgbench_history""")
