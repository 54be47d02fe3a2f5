"""In a cluster that root starts, the storage daemons and the proxy run as users of their own."""

import os
import pathlib
import pwd
import shutil
import subprocess
import urllib.error

import pytest

from harness.cluster import http, wait_until
from harness.control_plane import ControlPlaneCluster

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="is about root's rights")
STORAGE = ("pageserver", "sk1", "storage_broker")


def status_of(task):
    return {name: value.split() for name, value in (line.split(":", 1) for line in (task / "status").read_text().splitlines())}


def succeeds(uid, *command, cwd="/"):
    gid = pwd.getpwuid(uid).pw_gid
    return subprocess.run(command, user=uid, group=gid, extra_groups=[], cwd=cwd, capture_output=True).returncode == 0


def test_storage_and_the_proxy_are_not_root_and_are_out_of_reach_of_postgresql(make_cluster_of, temp_dir):
    home, secret = temp_dir / "home", temp_dir / "secret"
    home.mkdir(mode=0o700)  # Like /root, where only root can enter.
    secret.mkdir(mode=0o700)
    (secret / "file").touch(mode=0o600)
    store = home / "store"
    store.mkdir()
    (store / "notes").touch()
    cluster = make_cluster_of(ControlPlaneCluster, "home/cluster", init_options=["--object-store", str(store)])
    branch = cluster.api.project()
    branch.sql("CREATE TABLE t AS SELECT 1 AS x")
    postgres = os.stat(f"/proc/{branch.agent_pid()}/task").st_uid
    users = {}
    for name in (*STORAGE, "proxy"):
        pid = cluster.pid(name)
        status = status_of(pathlib.Path(f"/proc/{pid}"))
        users[name] = int(status["Uid"][0])
        assert "0" not in status["Uid"] + status["Gid"] + status["Groups"] and int(status["CapPrm"][0], 16) == 0, (name, status)
        assert not succeeds(postgres, "sh", "-c", f"kill -0 {pid}") and not succeeds(postgres, "cat", f"/proc/{pid}/environ"), name
    storage = users["pageserver"]
    assert len({postgres, storage, users["proxy"]}) == 3 and {users[name] for name in STORAGE} == {storage}

    # The commands start inside each directory, so that its own permissions count and not those of its parents.
    for directory in cluster.repo / "pageserver_1", cluster.repo / "safekeepers/sk1", cluster.repo / "marker", store / "tenants":
        assert succeeds(storage, "ls", cwd=directory) and not succeeds(postgres, "ls", cwd=directory), directory
    assert not succeeds(storage, "ls", "keys", cwd=cluster.repo)
    with pytest.raises(urllib.error.HTTPError) as refusal:  # http() sends the control plane's token, which storage sees too.
        http("POST", cluster.api_port + 1, "/v1/forward", {})
    assert refusal.value.code == 403
    # The control plane writes its backup as the storage user. Files that are not Helium's keep their owner.
    wait_until(lambda: list(store.glob("control/*/*")), what="the backup of the state")
    assert (store / "control").stat().st_uid == storage and (store / "notes").stat().st_uid == 0

    # A compromised daemon plants links. Neither a restart nor a write to the store makes root follow them.
    cluster.expect_log("has no current backup")
    cluster.stop()
    (cluster.repo / "pageserver_1/link").symlink_to(secret)
    if secret.stat().st_dev == cluster.repo.stat().st_dev:
        os.link(secret / "file", cluster.repo / "pageserver_1/hard_link")
    shutil.rmtree(store / "control")
    (store / "control").symlink_to(secret)
    (copied := cluster.repo / "safekeepers/sk1/copied_by_root").touch()
    cluster.start()
    wait_until(lambda: "Permission denied" in (cluster.repo / "control.log").read_text(), what="the refused write")
    assert os.listdir(secret) == ["file"] and secret.stat().st_uid == (secret / "file").stat().st_uid == 0
    assert copied.stat().st_uid == storage and branch.sql("TABLE t") == 1
