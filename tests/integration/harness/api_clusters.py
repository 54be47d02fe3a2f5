"""Provides the clusters of the fixture `api`, and passes a cluster from one test file to the next if that is safe."""

import contextlib

from harness.control_plane import ControlPlaneCluster
from harness.directories import cluster_directory
from harness.expected_logs import STORAGE_UNAVAILABLE

DAEMONS = ("control", "proxy", "pageserver", "storage_broker", "sk1")


def _state_of(cluster):
    """Returns what a file must leave unchanged. An allowed log message counts, because its cause may outlast the file."""
    paths = [cluster.repo / "config.json", *map(cluster.pid_file, DAEMONS)]
    return [path.exists() and path.read_text() for path in paths] + cluster.expected_log


def _delete_projects(api):
    """Deletes all projects, which stops their endpoints. Returns False if one is refused, for example because it is busy."""
    while projects := api("GET", "/projects")["projects"]:
        for path in (f"/projects/{each['id']}" for each in projects):
            for branch in api("GET", f"{path}/branches")["branches"]:
                if branch["protected"]:
                    api.send("PATCH", f"{path}/branches/{branch['id']}", {"branch": {"protected": False}})
            if api.send("DELETE", path)[0] != 200:
                return False
    return True


class WorkerCluster:
    """Owns at most one running cluster for a pytest worker."""

    def __init__(self):
        self._cluster, self._initial_state, self._cleanup = None, None, contextlib.ExitStack()

    def acquire(self):
        """Returns the cluster that the previous file has left, or starts one."""
        if not self._cluster:
            with contextlib.ExitStack() as cleanup:
                path = cleanup.enter_context(cluster_directory())
                cluster = ControlPlaneCluster.__new__(ControlPlaneCluster)
                cleanup.callback(lambda: hasattr(cluster, "repo") and cluster.destroy())  # also after half a start
                cluster.__init__(path)
                # Tests stop storage daemons, and an operation of an earlier test in the file may still be running then.
                cluster.expect_log(*STORAGE_UNAVAILABLE)
                self._cluster, self._initial_state, self._cleanup = cluster, _state_of(cluster), cleanup.pop_all()
        return self._cluster

    def release(self, keep):
        """Checks the logs. Destroys the cluster, unless `keep` is set and the cluster is fit for another file."""
        is_reusable = False
        try:
            self._cluster.check_logs()
            is_reusable = keep and _state_of(self._cluster) == self._initial_state and _delete_projects(self._cluster.api)
        finally:
            if not is_reusable:
                self.close()

    def close(self):
        self._cluster = None
        self._cleanup.close()
