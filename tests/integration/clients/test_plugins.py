"""Installs the packages for pytest and vitest with pip and npm, and runs tests with them, over TLS and with a restricted key."""

import os
import re
import shutil
import signal
import subprocess
import sys

import pytest

from harness.cluster import PG_BIN, ROOT, wait_until

pytestmark = [pytest.mark.long, pytest.mark.own_cluster]

GUIDE = (ROOT / "docs" / "guides" / "test-databases.md").read_text()
EXAMPLES = ROOT / "clients" / "examples"
# These files of a few bytes keep a late message from reviving a timeline or an endpoint.
DELETION_MARKER = re.compile(r"/safekeepers/.*\.deleted$|/index/\w+/\w+-f{16}$|/assignments/[\w-]+\.json$")


class Runner:
    """An installed test framework. `example` is a copy of its example project."""

    def run(self, directory, env, *arguments, status=0):
        with self.start(directory, env, *arguments) as process:
            output = process.communicate()[0]
        assert process.returncode == status, output[-5000:]
        return output

    def start(self, directory, env, *arguments):
        return subprocess.Popen([*self.command, *arguments], cwd=directory, env=env, text=True, start_new_session=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def guide_test(self):
        return re.search(f"```{self.language}\n(.*?)```", GUIDE, re.S)[1]


class Pytest(Runner):
    language, four_workers = "python", ["-n", "4"]
    endless_test = "import time\ndef test(database_url): time.sleep(600)"

    def __init__(self, directory, packages):
        self.example = shutil.copytree(EXAMPLES / "pytest", directory / "pytest")
        subprocess.run([sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", directory / "venv"], check=True)
        python = directory / "venv" / "bin" / "python"
        subprocess.run([python, "-m", "pip", "install", "--no-index", *packages.glob("*.whl")], check=True)
        self.command = [python, "-m", "pytest", "-q"]

    def write(self, directory, test):
        (directory / "test_one.py").write_text(test)


class Vitest(Runner):
    language, four_workers = "js", []
    endless_test = """import { test } from 'helium-vitest'; import { vi } from 'vitest';
                      vi.useFakeTimers(); test('endless', ({ databaseUrl }) => new Promise(() => {}), 600_000);"""

    def __init__(self, directory, packages):
        self.example = shutil.copytree(EXAMPLES / "vitest", directory / "vitest")
        subprocess.run(["npm", "install", "--save-dev", "--prefer-offline", "--ignore-scripts", "--no-audit", *packages.glob("*.tgz")],
                       cwd=self.example, check=True)
        self.command = ["node_modules/.bin/vitest", "run", "--testTimeout=60000"]

    def write(self, directory, test):
        (directory / "node_modules").symlink_to(self.example / "node_modules")
        (directory / "one.test.mjs").write_text(test)


@pytest.fixture(scope="module")
def runners(tmp_path_factory, client_packages):
    directory = tmp_path_factory.mktemp("runners")
    return {"pytest": Pytest(directory, client_packages), "vitest": Vitest(directory, client_packages)}


@pytest.fixture(params=["pytest", "vitest"])
def runner(runners, request):
    return runners[request.param]


def test_the_test_of_the_guide_and_wrong_settings(shop, runner, temp_dir):
    runner.write(temp_dir, runner.guide_test())
    assert "1 passed" in runner.run(temp_dir, shop.env)
    for name, value, message in (("API_KEY", "", "HELIUM_API_KEY is not set"), ("API_URL", "http://192.0.2.1", "must begin with https"),
                                 ("CA_FILE", "", "verify|self-signed"), ("BRANCH", "mai", "no branch named 'mai'. A restricted key sees only"),
                                 ("DATABASE", "x", "no database named 'x'")):
        output = runner.run(temp_dir, shop.env | {f"HELIUM_{name}": value}, status=1)
        assert re.search(f"Error: .*({message})", output) and shop.key.key not in output, output
    shop.main.sql("DELETE FROM product")
    assert "1 failed" in runner.run(temp_dir, shop.env, status=1)
    assert not shop.branches(include_deleted=True)


def test_the_branch_lasts_until_the_runner_is_killed(shop, runner, temp_dir):
    runner.write(temp_dir, runner.endless_test)
    with runner.start(temp_dir, shop.env | {"HELIUM_TTL_SECONDS": "8"}) as process:
        shop.check_branch_lasts_until_kill(process, lambda: os.killpg(process.pid, signal.SIGKILL))


def test_a_lost_response_leaves_no_second_branch(shop, runner, temp_dir):
    methods_to_lose = {"POST", "DELETE"}

    def delivers(method):
        is_lost = method in methods_to_lose
        methods_to_lose.discard(method)
        return not is_lost

    runner.write(temp_dir, runner.guide_test())
    with shop.api_proxy(delivers) as url:
        runner.run(temp_dir, shop.env | {"HELIUM_API_URL": url})
    assert not methods_to_lose and not shop.branches(include_deleted=True)


def test_the_example_projects_leave_nothing_behind(api, shop, runners):
    """Each project runs 200 tests on four workers, and each test has its own branch of 1 GB."""
    main, repo = shop.main, api.cluster.repo
    subprocess.run([PG_BIN / "pgbench", "-iq", "-s", "69", main.uri], check=True)
    assert main.sql("SELECT pg_database_size(current_database())") > 2**30

    def stored_ids():
        """Returns the ids of the timelines, branches and endpoints in the paths of all files and empty directories."""
        paths = (f"{directory}/{name}" for directory, children, files in os.walk(repo) for name in files or [""] * (not children))
        names = "\n".join(path for path in paths if not DELETION_MARKER.search(path))
        return set(re.findall(r"\b[0-9a-f]{32}\b|\b(?:br|ep)-[\w-]+", names))

    before, timelines = stored_ids(), main.timelines()
    for each in runners.values():
        output = each.run(each.example, shop.env, *each.four_workers)
        print(output[-300:])
        assert "200 passed" in output and not shop.branches(include_deleted=True)
    try:
        wait_until(lambda: stored_ids() <= before, 180, "the purge of all files", interval=2)
    finally:
        print("remaining:", sorted(stored_ids() - before)[:10])
    assert main.timelines() == timelines
    assert [each["id"] for each in api("GET", main.project + "/endpoints")["endpoints"]] == [main.endpoint_id]
    assert main.sql("SELECT abalance FROM pgbench_accounts WHERE aid = 1") == 0


@pytest.mark.parametrize("program", [
    [sys.executable, "-B", "-c", f"""import runpy
with runpy.run_path('{ROOT}/clients/pytest/pytest_helium/api.py')['Helium']().branch() as branch: print(branch.id, flush=True); input()"""],
    ["node", "--input-type=module", "-e", f"""import {{ createBranch }} from '{ROOT}/clients/vitest/branch.mjs';
const branch = await createBranch(); console.log(branch.id); process.stdin.once('data', branch.delete);"""]], ids=["pytest", "vitest"])
def test_a_branch_that_someone_keeps_stays_with_a_warning(api, shop, program):
    project_key = api.cluster.key("project", "--project", shop.main.project_id)
    for key, warning in (project_key, "so the branch stays"), (shop.key, "DELETE"):
        with subprocess.Popen(program, env=shop.env | {"HELIUM_API_KEY": key.key}, text=True,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            branch = process.stdout.readline().strip()
            api("PATCH", f"{shop.main.project}/branches/{branch}", {"branch": {"expires_at": None}})
            assert warning in process.communicate("\n", 60)[1] and process.returncode == 0
        assert branch in shop.branches()
