"""Destroys a cluster's machine, and restores the cluster from its object store."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal

from harness.cluster import pid_alive, wait_until


def processes_in(directory):
    """Returns the pids of the processes that run in the directory. All daemons and PostgreSQL do."""
    pids = []
    for link in pathlib.Path("/proc").glob("[0-9]*/cwd"):
        with contextlib.suppress(OSError):
            if link.readlink().is_relative_to(directory) and pid_alive(link.parent.name):
                pids.append(int(link.parent.name))
    return pids


def cut_power(cluster):
    """Kills all processes of the cluster. They are stopped first, so that none reacts to the end of another."""
    def kill_all():
        pids = processes_in(cluster.repo)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
        wait_until(lambda: not any(map(pid_alive, pids)), what="the cluster's processes to exit")
        return not pids
    wait_until(kill_all, what="the last process of the cluster")


def lose_machine(cluster, surviving_safekeepers=(), keeps_marker=False):
    """Leaves nothing of the cluster directory, except the directories of the given safekeepers. If the marker stays too,
    a restore does not wait for the original to be gone."""
    cut_power(cluster)
    cluster.check_logs()
    lost = cluster.repo.rename(cluster.dir / "lost")
    for name in surviving_safekeepers:
        (cluster.repo / "safekeepers").mkdir(parents=True, exist_ok=True)
        (lost / "safekeepers" / name).rename(cluster.repo / "safekeepers" / name)
    if keeps_marker:
        cluster.repo.mkdir(exist_ok=True)
        (lost / "marker").rename(cluster.repo / "marker")
    shutil.rmtree(lost)


def restore_command(cluster, store_options):
    """Saves the cluster key outside the cluster directory, and returns the arguments of a restore with it."""
    key_file = cluster.dir / "cluster.key"
    key_file.write_text(cluster.helium("cluster", "key"))
    return ["cluster", "restore", *store_options, "--key-file", str(key_file)]


def state_backup(cluster):
    return json.loads(cluster.helium("status", "--json"))["state_backup"]


def wait_for_state_upload(cluster):
    wait_until(lambda: state_backup(cluster)["status"] == "uploaded", 60, "the upload of the state")


def outcomes(output):
    """Returns the table that a restore has printed, as {branch: (time of the last commit, outcome)}."""
    table = output.split("OUTCOME\n")[1].split("\n\n")[0]
    rows = [re.split(r" {2,}", line.strip()) for line in table.splitlines()]
    return {branch: (time, outcome) for _, branch, time, _, outcome in rows}
