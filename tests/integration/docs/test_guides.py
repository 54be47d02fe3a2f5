"""Runs the commands of every tutorial and guide, and compares their output with the output that the page shows.

Each page becomes one bash script, which runs against its own cluster. docs/internals/testing.md describes how a page
marks hidden set-up, files, and blocks that cannot be run.
"""

import contextlib
import dataclasses
import os
import re
import shlex
import shutil
import signal
import subprocess

import pytest

from harness.agent_clients import agent_modules
from harness.cluster import BIN, PG_BIN, PG_DISTRIB_DIR, ROOT, cache_initdb_images, initdb_images_are_reachable, readable_initdb_images
from harness.control_plane import node_modules
from harness.expected_logs import STORAGE_UNAVAILABLE, TAKE_OVER
from harness.sandboxes import isolation_options

DOCS = ROOT / "docs"
PAGES = [page for section in ("get-started", "guides", "operations") for page in sorted((DOCS / section).glob("*.md"))]
SHELL_SETUP = DOCS / "guides" / "shell-setup.md"
SEVERAL_MACHINES = DOCS / "operations" / "several-machines.md"  # cluster/test_guide.py runs it on several hosts
KUBERNETES = DOCS / "operations" / "kubernetes.md"  # cluster/test_kubernetes.py runs it
LONG = "<!-- test: long "
LONG_WITH_CLIENTS = "<!-- test: long with clients -->"

ELEMENT = re.compile(r"^ *<!-- test: (?P<directive>\w+)\s(?P<argument>.*?)-->$"
                     r"|^(?P<indent> *)```(?P<language>\w*)\n(?P<code>.*?)^(?P=indent)```$", re.M | re.S)

# Stand-ins for commands that need root or the network, and functions for a page's hidden commands.
PRELUDE = r"""
set -euo pipefail
sudo() { [ "$1" = apt-get ] && "$@"; }
apt-get() { [ "$1" = install ] && dpkg -s "${@:2}" >/dev/null; }
npm() { [ "$1" = install ] && (cd node_modules && ls -d "${@:2}" >/dev/null); }
as_postgres() {
  if [ "$(id -u)" = 0 ]; then setpriv --reuid=postgres --regid=postgres --clear-groups "$@"; else command "$@"; fi
}
pg_ctl() { as_postgres pg_ctl "$@"; }
eventually() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; return 1; }
returns() { [ "$(psql "$1" -Atc "$2")" = "$3" ]; }
no_operation_runs() { api GET "/projects/$PROJECT_ID/operations" | jq -e 'all(.operations[]; .status != "running")'; }
wait_for_operations() { eventually no_operation_runs; }
start_stock_server() {
  as_postgres initdb -D stock -U postgres -A trust -E UTF8 --locale=C --no-sync
  pg_ctl -D stock -l stock/log -o "-p 5500 -k '' -h 127.0.0.1 -c fsync=off -c wal_level=logical" start
}
stop_stock_servers() {
  for file in ~/*/postmaster.pid; do [ ! -e "$file" ] || pg_ctl -D "${file%/*}" -m immediate stop || true; done
}
trap stop_stock_servers EXIT
"""


@dataclasses.dataclass
class Step:
    line: int
    script: str
    output: str | None = None  # the standard output that the page shows


def here_document(command, text):
    return f"{command} <<'END_OF_BLOCK'\n{text}END_OF_BLOCK\n"


def parse(text):
    """Returns the steps of a page. Raises ValueError for a block that is neither run nor marked."""
    if re.search("<!-- *test|```", ELEMENT.sub("", text)):
        raise ValueError("a mark or a block is malformed")
    steps, mark, previous_end, may_have_output = [], None, 0, False
    for element in ELEMENT.finditer(text):
        line = text.count("\n", 0, element.start()) + 1
        adjacent = not text[previous_end:element.start()].strip()
        follows_command, may_have_output, previous_end = may_have_output and adjacent, False, element.end()
        if mark and (element["directive"] or not adjacent):
            raise ValueError(f"line {line}: '{mark[0]}' must stand directly before a block")
        if element["directive"]:
            directive, argument = element["directive"], element["argument"].strip()
            if directive == "run":
                steps.append(Step(line, argument + "\n"))
            elif directive in ("skip", "file") and argument:
                mark = directive, argument
            elif directive != "long":
                raise ValueError(f"line {line}: '{directive}' is unknown or lacks its argument")
            continue
        language, code = element["language"], re.sub(f"(?m)^{element['indent']}", "", element["code"])
        if mark:
            if mark[0] == "file":
                steps.append(Step(line, here_document(f"mkdir -p $(dirname {mark[1]}) && cat >{mark[1]}", code)))
            mark = None
        elif language in ("sh", "sql"):
            psql = 'psql -X -v ON_ERROR_STOP=1 "$DATABASE_URL"'
            steps.append(Step(line, code if language == "sh" else here_document(psql, code)))
            may_have_output = True
        elif language != "text":
            raise ValueError(f"line {line}: the '{language}' block is neither run nor marked with 'file' or 'skip'")
        elif follows_command:
            steps[-1].output = code
    return steps


def matches(shown, actual):
    """Ignores the amount of white space. "…" in the shown output stands for any text."""
    pattern = ".*".join(re.escape(" ".join(part.split())) for part in shown.split("…"))
    return re.fullmatch(pattern, " ".join(actual.split())) is not None


def localize(script, cluster):
    """Replaces the default ports and the machine-wide paths with those of the test's cluster."""
    replacements = {
        "7480": cluster.api_port, "7481": cluster.api_port + 1, "4432": cluster.proxy_port,
        "5454": cluster.safekeeper_port, "55432": cluster.endpoint_port, "5500": cluster.first_port + 19,
        "0.0.0.0": "127.0.0.1", "/var/lib/helium/cluster": cluster.repo, "/var/lib/helium": cluster.dir,
        "/opt/postgresql": PG_DISTRIB_DIR,
    }
    pattern = "|".join(rf"(?<!\w){re.escape(old)}\b" for old in replacements)
    return re.sub(pattern, lambda found: str(replacements[found[0]]), script)


def write_helium_wrapper(path, cluster):
    """Writes a `helium` whose `init` takes the cluster's ports and reuses the cached results of initdb."""
    helium, cache = shlex.quote(str(BIN / "helium")), cluster.repo / "pageserver_1" / "initdb_cache"
    images = shlex.join(str(image) for image in readable_initdb_images() if initdb_images_are_reachable())
    path.write_text(f"""#!/bin/sh -e
[ "$1" = init ] || exec {helium} "$@"
{helium} "$@" {shlex.join(cluster.port_options())}
mkdir -p -m 700 {cache}
for image in {images}; do ln -s "$image" {cache}; done
""")
    path.chmod(0o755)


def install_clients():
    """Installs the drivers and frameworks that some long pages use. Returns their node_modules."""
    subprocess.run([ROOT / "scripts" / "deps", "guides"], check=True)
    return subprocess.check_output([ROOT / "scripts" / "npm_packages", "tests/guide_clients"], text=True).strip()


def run_steps(steps, cluster, work_dir, variables, timeout=300):
    """Runs the steps in one shell, in the cluster's directory. Fails at the first step that differs from the page."""
    write_helium_wrapper(work_dir / "helium", cluster)
    # /usr/bin comes early in the PATH for Debian's Python, but it may also contain an older Node.js than the default one.
    for program in ("node", "npx"):
        (work_dir / program).unlink(missing_ok=True)
        (work_dir / program).symlink_to(shutil.which(program))
    script = PRELUDE + "shell_setup() {\n" + "".join(step.script for step in parse(SHELL_SETUP.read_text())) + "}\n"
    for number, step in enumerate(steps):
        script += f"{{\n{step.script}}} >{work_dir}/{number}.out 2>{work_dir}/{number}.err\n"
    (work_dir / "page.sh").write_text(localize(script, cluster))
    env = variables | {"PATH": f"{work_dir}:{PG_BIN}:/usr/bin:{os.environ['PATH']}", "HOME": str(cluster.dir),
                       "LANG": "C.UTF-8", "CI": "true", "HELIUM_POSTGRES_DIR": str(cluster.dir / "downloads")}
    shell = subprocess.Popen(["bash", work_dir / "page.sh"], cwd=cluster.dir, env=env, stdin=subprocess.DEVNULL,
                             start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(timeout)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGTERM)
    for number, step in enumerate(steps):
        stdout, stderr = ((work_dir / f"{number}.{kind}").read_text() for kind in ("out", "err"))
        report = f"line {step.line}:\n{step.script}--- stdout\n{stdout[-3000:]}--- stderr\n{stderr[-3000:]}"
        print(report)
        if shell.returncode != 0 and not (work_dir / f"{number + 1}.out").exists():
            pytest.fail(f"exit status {shell.returncode or 'missing (timeout)'} at {report}", pytrace=False)
        if step.output is not None and not matches(step.output, stdout):
            pytest.fail(f"other output at {report}--- the page shows\n{step.output}", pytrace=False)


def page_id(page):
    return f"{page.parent.name}/{page.stem}"


def page_marks(text):
    """A page that uses a cgroup runs on disk, because files in memory would count against its memory limits."""
    if LONG in text:
        return [pytest.mark.long]
    return [pytest.mark.on_disk] if re.search("TEST_CGROUP|--isolation tenants", text) else []


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_every_block_is_run_or_marked(page):
    parse(page.read_text())


@pytest.mark.parametrize("page", [
    pytest.param(page, id=page_id(page), marks=page_marks(page.read_text()))
    for page in PAGES if page not in (SHELL_SETUP, SEVERAL_MACHINES, KUBERNETES) and re.search("```(sh|sql)", page.read_text())])
def test_the_commands_of_a_page(page, s3_server, make_cluster, temp_dir, request, is_isolated=False):
    text = page.read_text()
    if "/opt/postgresql" in text and not (PG_DISTRIB_DIR / "v17").exists():
        pytest.skip("no PostgreSQL 17: see scripts/pg_versions")
    steps = parse(text)
    downloads = any(re.search("micromamba create|helium postgres install", step.script) for step in steps)
    if downloads and not shutil.which("micromamba"):
        pytest.skip("micromamba is not installed")
    if not any("helium init" in step.script for step in steps):
        steps.insert(0, Step(0, "helium init\nhelium start\nshell_setup\n"))
    cluster = make_cluster(start=False)
    cluster.expect_log(*STORAGE_UNAVAILABLE, *TAKE_OVER)
    cluster.dir.chmod(0o777)  # stock servers create their data directories here, as another user than root
    modules = agent_modules if "standardwebhooks" in text else install_clients if LONG_WITH_CLIENTS in text else node_modules
    (cluster.dir / "node_modules").symlink_to(modules())
    variables = {"TEST_S3_ENDPOINT": s3_server.endpoint, "TEST_S3_KEY_ID": s3_server.key_id, "TEST_S3_SECRET": s3_server.secret}
    if "TEST_PORT_OFFSET" in text:  # the page runs a second cluster, in the directory "drill"
        variables["TEST_PORT_OFFSET"] = str(make_cluster("cluster/drill", start=False).first_port - cluster.first_port)
    if is_isolated or any("--isolation tenants" in step.script for step in steps):
        init = "helium init " + shlex.join(isolation_options(request.getfixturevalue("cgroup")))
        for step in steps:
            step.script = re.sub("helium init( --isolation tenants)?", init, step.script)
        steps.append(Step(0, "helium stop\n"))
    if "TEST_CGROUP" in text:
        variables["TEST_CGROUP"] = request.getfixturevalue("cgroup")
        steps.append(Step(0, "helium stop\n"))  # The cgroup is removed before the cluster.
    if downloads:  # micromamba needs the machine's settings for the network
        variables |= {name: value for name, value in os.environ.items() if re.search("CONDA|MAMBA|SSL|_CA_|PROXY$", name, re.I)}
    run_steps(steps, cluster, temp_dir, variables, 1200 if downloads else 300)
    cache_initdb_images(cluster.repo / "pageserver_1" / "initdb_cache")


@pytest.mark.long
@pytest.mark.parametrize("page", ["get-started/first-project", "get-started/team-server", "guides/anonymized-branches", "guides/data-api",
                                  "guides/merge", "guides/pooling", "guides/undo-a-mistake", "operations/backup"])
def test_the_commands_of_a_page_with_isolation(page, s3_server, make_cluster, temp_dir, request):
    test_the_commands_of_a_page(DOCS / f"{page}.md", s3_server, make_cluster, temp_dir, request, is_isolated=True)


@pytest.mark.long
def test_the_story_of_the_readme(make_cluster, temp_dir):
    story = re.search(r"^## Branch, merge and undo$(.*?)^## ", (ROOT / "README.md").read_text(), re.M | re.S)[1]
    session = "".join(re.findall(r"```console\n(.*?)```", story, re.S))
    steps = [Step(0, command, output) for command, output in re.findall(r"^\$ ((?:.*\\\n)*.*\n)((?:[^$].*\n|\n)*?)(?=\$ |\Z)", session, re.M)]
    assert len(steps) == session.count("\n$ ") + 1
    run_steps([Step(0, "helium init\nhelium start\n"), *steps], make_cluster(start=False), temp_dir, {})


@pytest.mark.parametrize("text", ["```js\nrun()\n```", "```\nls\n```", "<!-- test: skip -->\n```sh\nls\n```",
                                  "<!-- test: skip needs DNS -->\nText.\n\n```sh\nls\n```",
                                  "<!--test: skip needs DNS -->\n```sh\nls\n```"])
def test_an_unmarked_block_is_refused(text):
    with pytest.raises(ValueError):
        parse(text)


def test_a_skipped_block_is_not_run_even_in_a_list():
    assert parse("1. Text.\n\n   <!-- test: skip needs root -->\n   ```sh\n   ls\n   ```") == []


@pytest.mark.parametrize("text, message", [("```sh\nfalse\ntrue\n```", "exit status 1"),
                                           ("```sh\necho 1 2\n```\n\n```text\n… 3\n```", "other output")],
                         ids=["status", "output"])
def test_a_wrong_page_fails(text, message, make_cluster, temp_dir):
    with pytest.raises(pytest.fail.Exception, match=message):
        run_steps(parse(text), make_cluster(start=False), temp_dir, {})


def test_the_index_lists_every_page():
    listed = set(re.findall(r"^- \[.*\]\((.*)\)$", (DOCS / "README.md").read_text(), re.M))
    assert {str(page.relative_to(DOCS)) for page in DOCS.glob("*/*.md")} <= listed
