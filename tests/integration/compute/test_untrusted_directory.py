"""PostgreSQL's user owns an endpoint's directory. Nothing that it puts there makes root act on its behalf."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import threading

import pytest

pytestmark = [pytest.mark.own_cluster, pytest.mark.skipif(os.geteuid() != 0, reason="needs a second user")]
CANARY = "canary-of-root\n"


@pytest.fixture
def stopped(api, main):
    """A branch whose endpoint has run and is stopped, so that its directory belongs to PostgreSQL's user."""
    branch = main.child()
    branch.sql("SELECT 1")
    api("POST", f"{branch.endpoint}/suspend")
    assert branch.dir.stat().st_uid != 0
    return branch


@pytest.fixture
def canary(api):
    path = api.cluster.repo / "keys" / "canary"
    path.unlink(missing_ok=True)
    path.write_text(CANARY)
    path.chmod(0o600)
    return path


def test_a_failed_start_does_not_quote_a_symlink_target(api, stopped, canary):
    """The log is replaced after the agent has opened it, and before the command reads why the agent exited."""
    log, link = stopped.dir / "compute.log", stopped.dir / "next"
    (stopped.dir / "postgres.log").chmod(0)  # the agent cannot open this log, and exits
    done = threading.Event()

    def exchange():
        while not done.wait(0.0005):
            with contextlib.suppress(FileNotFoundError):
                if (stopped.dir / "compute_ctl.pid").read_text():
                    link.symlink_to(canary)
                    link.rename(log)
                    return

    for _ in range(10):
        log.unlink()
        log.touch()
        (stopped.dir / "compute_ctl.pid").unlink(missing_ok=True)
        done.clear()
        thread = threading.Thread(target=exchange)
        thread.start()
        result = api.cluster.run("endpoint", "start", stopped.endpoint_id, check=False)
        done.set()
        thread.join()
        assert result.returncode == 1 and "canary" not in result.stdout + result.stderr


def test_hard_links_are_not_read_written_or_chowned(api, stopped, canary):
    cluster, name = api.cluster, stopped.endpoint_id
    for file in ("compute.log", "compute_ctl.pid", "compute_ctl.lock"):
        (stopped.dir / file).unlink(missing_ok=True)
        os.link(canary, stopped.dir / file)
        assert "canary" not in cluster.helium("logs", name)
        cluster.expect_error("endpoint", "start", name)
        (stopped.dir / file).unlink(missing_ok=True)
    os.link(canary, stopped.dir / "anything")
    cluster.helium("endpoint", "start", name)
    assert (canary.read_text(), canary.stat().st_uid) == (CANARY, 0)


def test_a_forged_pid_file_does_not_make_root_signal_a_process(api, stopped):
    with subprocess.Popen(["sleep", "600"], cwd=stopped.dir) as victim:
        try:
            started = pathlib.Path(f"/proc/{victim.pid}/stat").read_text().split()[21]
            boot = pathlib.Path("/proc/sys/kernel/random/boot_id").read_text()
            (stopped.dir / "compute_ctl.pid").write_text(f"{victim.pid}\n")
            (stopped.dir / "compute_ctl.pid.identity").write_text(f"{victim.pid} started {started} boot {boot}")
            api("POST", f"{stopped.endpoint}/suspend")
            assert victim.poll() is None
        finally:
            victim.kill()


def test_fifos_and_huge_files_block_no_command(api, stopped):
    cluster = api.cluster
    is_sanitized = re.search(rb"__[at]san_init", (cluster.bin / "helium").read_bytes())
    limited = [] if is_sanitized else ["prlimit", f"--as={4 << 30}", "--"]  # a failure must not exhaust the machine
    registration = (stopped.dir / "endpoint.json").read_text()

    def huge(path):
        with path.open("w") as file:
            file.truncate(1 << 40)

    for make in (os.mkfifo, huge):
        for names in (["compute_ctl.pid", "compute.log", "postgres.log", "roles"], ["compute_ctl.pid.identity"],
                      ["endpoint.json"]):
            (stopped.dir / "compute_ctl.pid").write_text(f"{api.cluster.pid('storage_broker')}\n")
            for name in names:
                (stopped.dir / name).unlink(missing_ok=True)
                make(stopped.dir / name)
            try:
                for command in (["status", "--json"], ["logs"]):
                    subprocess.run([*limited, cluster.bin / "helium", *command], cwd=cluster.dir, check=True,
                                   timeout=60,
                                   stdout=subprocess.DEVNULL)
                api("GET", f"{stopped.project}/endpoints")
            finally:
                for name in names:
                    (stopped.dir / name).unlink(missing_ok=True)
        (stopped.dir / "endpoint.json").write_text(registration)
    assert json.loads(registration)["name"] in cluster.helium("endpoint", "list", "--tenant-id", stopped.project_id)
