"""Tests the commands for scripts, `branch run` and `branch create --if-not-exists` or `--replace`, and the children of expiring branches."""

import contextlib
import os
import pty
import signal
import subprocess
import sys

import pytest

from harness.cluster import pid_alive, wait_until
from harness.control_plane import Branch
from test_api import is_refused
from test_project_commands import sql

RUN = ["helium", "branch", "run"]


def call(env, *command, **options):
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=180, **options)


def start(env, *command):
    return subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


@pytest.fixture
def local(shop):
    return shop.env | {"HELIUM_REPO_DIR": str(shop.api.cluster.repo), "HELIUM_PROJECT": shop.main.project_id}


@pytest.fixture
def remote(shop):
    call(shop.env, "helium", "context", "add", "ci", shop.env["HELIUM_API_URL"], "--ca-file", shop.env["HELIUM_CA_FILE"], check=True)
    return shop.env


def test_the_command_gets_a_branch_and_all_else_passes_through(shop, local, remote):
    script = """psql -X "$DATABASE_URL"; umask; printf '<%s>' "$@"
                helium branch run -- sh -c 'psql -XAt "$DATABASE_URL" -c "SELECT count(*) FROM product"'; exit 42"""
    for env in (local, remote):
        result = call(env | {"DATABASE_URL": shop.main.uri}, *RUN, "--", "sh", "-c", script, "sh", "[1,2]", "", "--", "--help",
                      input="DELETE FROM product", umask=0o002)
        assert (result.returncode, result.stdout) == (42, "DELETE 1\n0002\n<[1,2]><><--><--help>0\n"), result.stderr
    assert "after '--'" in call(local, "helium", "branch", "run", "psql", "-c", "x").stderr
    for status, *arguments in ((127, "--", "no-such-command"), (2, "--"), (1, "-d", "missing", "--", "true"), (1, "--ttl", "0", "--", "true")):
        assert call(remote, *RUN, *arguments).returncode == status
    assert not shop.branches(include_deleted=True) and shop.main.sql("SELECT count(*) FROM product") == 1


@pytest.mark.long
def test_signals_reach_the_command(shop, local):
    for trap, status in (("", -signal.SIGTERM), ("trap 'exit 7' TERM;", 7)):
        with start(local, *RUN, "--", "sh", "-c", f"{trap} echo; while :; do sleep 0.1; done") as process:
            process.stdout.readline()
            process.terminate()
            assert process.wait(60) == status
    assert call(local, "nohup", *RUN, "--", "sh", "-c", "kill -HUP $$").returncode == 0
    assert not shop.branches(include_deleted=True)


@pytest.mark.long
def test_a_signal_during_the_creation_deletes_the_branch_and_starts_no_command(shop, temp_dir):
    def delivers(method):
        if method == "POST":
            process.terminate()
        return True

    with shop.api_proxy(delivers) as url:
        call(shop.env, "helium", "context", "add", "ci", url, check=True)
        process = start(shop.env, *RUN, "--", "touch", temp_dir / "started")
        with process:
            assert process.wait(60) == -signal.SIGTERM
    assert not shop.branches(include_deleted=True) and not (temp_dir / "started").exists()


@pytest.mark.long
def test_a_signal_ends_a_creation_that_hangs(shop):
    def delivers(method):
        if method == "POST":
            process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                statuses.append(process.wait(60))
        return method != "POST"

    statuses = []
    with shop.api_proxy(delivers) as url:
        call(shop.env, "helium", "context", "add", "ci", url, check=True)
        process = start(shop.env, *RUN, "--", "true")
        with process:
            process.wait(120)
    assert statuses == [-signal.SIGTERM]
    assert [bool(each["expires_at"]) for each in shop.branches().values()] == [True]


@pytest.mark.long
def test_ctrl_c_arrives_once_and_a_hangup_ends_the_command(shop, local):
    program = """from signal import *
pthread_sigmask(SIG_BLOCK, [SIGINT]); print(flush=True); sigwait([SIGINT]); print(sigtimedwait([SIGINT], 1), flush=True); pause()"""
    terminal, device = pty.openpty()
    on_terminal = ["env", "--default-signal=HUP", "setsid", "--ctty"]  # Under nohup, the command would inherit that it ignores a hangup.
    with subprocess.Popen([*on_terminal, *RUN, "--", sys.executable, "-c", program], env=local, stdin=device, stdout=subprocess.PIPE) as process:
        os.close(device)
        process.stdout.readline()
        os.write(terminal, b"\x03")
        second_signal = process.stdout.readline()
        os.close(terminal)
        assert (second_signal, process.wait(60)) == (b"None\n", -signal.SIGHUP)
    assert not shop.branches(include_deleted=True)


@pytest.mark.long
def test_the_branch_lasts_until_helium_is_killed(shop, remote):
    with start(remote, *RUN, "--ttl", "8s", "--", "sh", "-c", "echo $$; read line") as process:
        command = int(process.stdout.readline())
        shop.check_branch_lasts_until_kill(process, process.kill)
        assert not pid_alive(command)


@pytest.mark.long
def test_a_key_for_another_parent_and_a_command_that_leaves_a_child(api, shop):
    staging = shop.main.child(False, name="staging")
    env = shop.env | {"HELIUM_API_KEY": api.cluster.key("staging", "--project", staging.project_id, "--branches-of", staging.id).key}
    call(env, "helium", "context", "add", "ci", f"http://127.0.0.1:{api.cluster.api_port}", check=True)
    call(env, *RUN, "--", "sh", "-c", "helium branch create child --from $HELIUM_BRANCH", check=True)
    assert {name: each.get("parent_id") for name, each in shop.branches().items()} == {"staging": shop.main.id, "child": None}


@pytest.mark.long
@pytest.mark.parametrize("expiry", ["never", "in 2 days"])
def test_a_branch_that_someone_keeps_stays(shop, local, expiry):
    result = call(local, *RUN, "--name", "failure", "--ttl", "20s", "--", "sh", "-c", f"helium branch expire failure '{expiry}'; sleep 3", check=True)
    assert "so the branch stays" in result.stderr and list(shop.branches()) == ["failure"]


def test_children_do_not_extend_the_limits_of_a_restricted_key(shop):
    branches, last = shop.main.project + "/branches", shop.main
    for _ in range(5):
        parent, last = last, Branch(shop.key, shop.key("POST", branches, last.branch_request(False)))
        if parent is not shop.main:
            shop.key("DELETE", parent.path)
    assert "5 deep" in shop.key.expect_error(422, "POST", branches, last.branch_request(False))
    first = Branch(shop.key, shop.key("POST", branches, shop.main.branch_request(False, ttl_seconds=7 * 86400)))
    assert "7 days" in shop.key.expect_error(403, "POST", branches, first.branch_request(False, ttl_seconds=7 * 86400))


def test_create_can_be_repeated(shop, local, remote):
    create = ["helium", "branch", "create"]
    racing = [start(remote, *create, "dev", "--if-not-exists") for _ in range(3)]
    (url,) = {each.communicate()[0].strip() for each in racing}
    sql(url, "DELETE FROM product")
    assert call(remote, *create, "dev", "--if-not-exists").stdout.strip() == url
    assert "--replace or --if-not-exists" in call(remote, *create, "dev").stderr
    refused = call(local, *create, "dev", "--if-not-exists")
    assert "belongs to a restricted API key" in refused.stderr and (refused.returncode, refused.stdout) == (1, "")
    assert "not an ordinary child" in call(local, *create, "main", "--if-not-exists").stderr
    for reason, *arguments in (("default branch", "main", "--from", "dev"), ("parent", "dev", "--from", "dev"), ("passed", "dev", "--expires", "1 day ago")):
        assert reason in call(local, *create, *arguments, "--replace").stderr
    assert list(shop.branches()) == ["dev"] and sql(url, "SELECT count(*) FROM product") == 0
    url = call(remote, *create, "dev", "--replace", check=True).stdout.strip()
    assert list(shop.branches()) == ["dev"] and sql(url, "SELECT count(*) FROM product") == 1
    assert "dev" in call(local, "helium", "branch", "list", "--deleted").stdout


def test_a_replacement_needs_the_right_to_delete(api, shop):
    def replacement(branch, query="", **options):
        return "POST", f"{shop.main.project}/branches{query}", {"branch": {"replaces": branch.id, **options}}

    parent = shop.main.child(False, name="parent")
    child = parent.child(False, name="child")
    shop.key.expect_error(403, *replacement(child))
    api.expect_error(400, *replacement(child, name="other"))
    api.expect_error(409, *replacement(child, "?if_expires_within=600"))
    assert "child branches" in api.expect_error(422, *replacement(parent))
    api("PATCH", child.path, {"branch": {"protected": True}})
    assert "is protected" in api.expect_error(422, *replacement(child))
    assert shop.branches(include_deleted=True).keys() == {"parent", "child"}


@pytest.mark.long
def test_a_replacement_that_fails_or_is_interrupted_leaves_one_branch(api, shop, local):
    old = shop.main.child(name="dev")
    old.sql("UPDATE product SET name = 'old'")
    replace = "helium", "branch", "create", "dev", "--replace"
    assert "rule" in call(local, *replace, "--anonymized").stderr
    assert "failed" in call(local, "helium", "masking", "status", "dev", check=True).stdout
    assert list(shop.branches()) == ["dev"] and old.sql("TABLE product") == "old"

    with start(local, *replace, "--schema-only") as process:
        wait_until(lambda: [each["id"] for each in shop.branches().values()] != [old.id], 60, "the new branch")
        process.kill()
    assert "schema_only" in call(local, "helium", "masking", "status", "dev", check=True).stdout
    wait_until(lambda: list(shop.branches()) == ["dev"] and not api.cluster.status()["operations"], 120, "the replacement")
    assert sql(call(local, "helium", "branch", "connection-string", "dev", check=True).stdout.strip(), "SELECT count(*) FROM product") == 0
    call(local, "helium", "branch", "recover", old.id, check=True)
    assert old.sql("TABLE product") == "old"


def test_a_child_outlasts_its_expired_parent(api, shop):
    parent = Branch(shop.key, shop.key("POST", shop.main.project + "/branches", shop.main.branch_request(ttl_seconds=600)))
    parent.sql("UPDATE product SET name = 'migrated'")
    child = Branch(api, api("POST", parent.project + "/branches", parent.branch_request(name="child")))
    shop.key.expect_error(403, "POST", parent.project + "/branches", child.branch_request())
    shop.key.expect_error(422, "DELETE", parent.path + "?hard_delete=true")
    shop.key.expect_error(403, "PATCH", parent.path, {"branch": {"ttl_seconds": 8 * 86400}})
    api.expect_error(400, "PATCH", parent.path, {"branch": {"ttl_seconds": 1, "expires_at": None}})
    shop.key("PATCH", parent.path, {"branch": {"ttl_seconds": 1}})
    wait_until(lambda: list(shop.branches()) == ["child"], 60, "the expiry")
    assert child.sql("TABLE product") == "migrated" and "parent_id" not in child.get()
    assert "no parent" in api.expect_error(400, "POST", child.project + "/merge_requests", {"source_branch_id": child.id})
    assert is_refused(child, password=parent.password)
