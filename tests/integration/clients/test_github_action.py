"""Runs the packaged action in the workflow of docs/guides/preview-branches.md, for the life of one pull request.

The test plays the runner, and a small server plays the part of GitHub's API that lists, creates and edits comments.
"""

import http.server
import json
import pathlib
import re
import subprocess
import threading

import pytest
import yaml

from harness.cluster import ROOT

GUIDE = (ROOT / "docs" / "guides" / "preview-branches.md").read_text()


class CommentsHandler(http.server.BaseHTTPRequestHandler):
    def serve(self):
        comments = self.server.comments
        assert self.headers["Authorization"] == "Bearer token-of-the-job"
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        request = f"{self.command} {self.path.removeprefix('/repos/team/shop/issues/').split('?')[0]}"
        if request == "POST 7/comments":
            comments.append({"id": len(comments), "user": {"type": "Bot"}} | body)
        elif request != "GET 7/comments":
            comments[int(request.removeprefix("PATCH comments/"))] |= body
        self.send_response_only(200)
        self.end_headers()
        page = int(self.path.partition("&page=")[2] or 1)
        self.wfile.write(json.dumps(comments[100 * (page - 1):100 * page]).encode())

    do_GET = do_POST = do_PATCH = serve


@pytest.fixture
def github():
    with http.server.HTTPServer(("127.0.0.1", 0), CommentsHandler) as server:
        server.comments = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def run_workflow(event, checkout, values, runner_variables):
    """Runs the job for one event until a step fails. Returns the last exit status, and the log as GitHub would show it.

    `values` has the value of each expression that the workflow and the action may use.
    """
    workflow = yaml.safe_load(re.search(r"```yaml\n(.*?)```", GUIDE, re.S)[1])
    assert event in workflow[True]["pull_request"]["types"]  # YAML reads the key "on" as a boolean
    files = {name: checkout / name for name in ("GITHUB_ENV", "GITHUB_OUTPUT", "GITHUB_EVENT_PATH")}
    files["GITHUB_ENV"].write_text("")
    files["GITHUB_EVENT_PATH"].write_text(json.dumps({"action": event, "pull_request": {"number": 7, "head": {"repo": {"full_name": "team/shop"}}}}))
    log = ""
    for step in workflow["jobs"]["preview"]["steps"][1:]:  # The first is the checkout.
        if not {None: True, "github.event.action != 'closed'": event != "closed"}[step.get("if")]:
            continue
        variables = runner_variables | files | dict(line.split("=", 1) for line in files["GITHUB_ENV"].read_text().splitlines())
        command = ["bash", "-e", "-c", step.get("run")]
        if "uses" in step:
            action = yaml.safe_load((checkout / step["uses"] / "action.yml").read_text())
            assert step["with"].keys() <= action["inputs"].keys()
            inputs = {name: each["default"] for name, each in action["inputs"].items() if "default" in each} | step["with"]
            variables |= {f"INPUT_{name.upper()}": values[value.strip("${ }")] if "${{" in value else value for name, value in inputs.items()}
            variables |= runner_variables  # A test may override an input.
            command = ["node", checkout / step["uses"] / action["runs"]["main"]]
        result = subprocess.run(command, cwd=checkout, env=variables, stdout=subprocess.PIPE, text=True, timeout=300)
        log += result.stdout
        if result.returncode != 0:
            break
    for secret in re.findall("::add-mask::(.*)", log):
        log = log.replace(secret, "***")
    return result.returncode, log


def test_a_pull_request_gets_a_branch_and_one_comment_with_its_schema_changes(api, shop, github, client_packages, temp_dir):
    api("PATCH", shop.main.path, {"branch": {"protected": True}})
    values = {"secrets.HELIUM_API_KEY": shop.key.key, "vars.HELIUM_API_URL": shop.env["HELIUM_API_URL"], "github.token": "token-of-the-job"}
    runner_variables = {"PATH": f"{temp_dir}:{shop.env['PATH']}", "GITHUB_REPOSITORY": "team/shop",
                        "GITHUB_API_URL": f"http://127.0.0.1:{github.server_port}",
                        "INPUT_CA": pathlib.Path(shop.env["HELIUM_CA_FILE"]).read_text()}
    subprocess.run(f"cp {client_packages}/*.tar.gz . && " + re.search("`(mkdir .*?)`", GUIDE)[1], shell=True, cwd=temp_dir, check=True)
    (temp_dir / "make").write_text('#!/bin/bash\nenv\nexec psql -X -v ON_ERROR_STOP=1 "$DATABASE_URL" -f "$1.sql"\n')
    (temp_dir / "make").chmod(0o755)
    (temp_dir / "test.sql").write_text("SELECT price FROM product")
    github.comments += [{"id": each, "user": {"type": "User"}, "body": "### Database branch `preview/7`, please"} for each in range(100)]

    def push(event, migration, status=0):
        (temp_dir / "migrate.sql").write_text(migration)
        actual, log = run_workflow(event, temp_dir, values, runner_variables)
        assert actual == status, log
        return log

    log = push("opened", "ALTER TABLE product ADD price numeric; UPDATE product SET price = 1")
    assert "neondb_owner:***@" in log and shop.key.key not in log
    assert f"branch-id={shop.branches()['preview/7']['id']}" in (temp_dir / "GITHUB_OUTPUT").read_text()
    assert github.comments[100]["body"] == "### Database branch `preview/7`\n" + re.search(r"```text\n(.*?)\n```", GUIDE, re.S)[1]
    assert "::error::the migration failed" in push("synchronize", "SELECT 1 / 0", status=1)
    push("synchronize", "ALTER TABLE product ADD price money; CREATE INDEX by_price ON product (price)")
    assert list(shop.branches()) == ["preview/7"] and len(github.comments) == 101 and github.comments[0]["body"].endswith("please")
    assert "CREATE INDEX by_price" in github.comments[100]["body"] and "numeric" not in github.comments[100]["body"]
    preview = shop.branches()["preview/7"]["id"]
    _, log = run_workflow("synchronize", temp_dir, values, runner_variables | {"INPUT_TTL-SECONDS": str(8 * 86400)})
    assert "7 days" in log and shop.branches()["preview/7"]["id"] == preview
    push("closed", "")
    assert not shop.branches()

    shop.main.child(False, name="preview/7", ttl_seconds=600)
    values["secrets.HELIUM_API_KEY"] = api.cluster.key("project", "--project", shop.main.project_id).key
    assert "not created for team/shop#7" in push("closed", "", status=1) and shop.branches()
    runner_variables["GITHUB_REPOSITORY"] = "upstream/shop"
    assert "migration of a fork" in push("opened", "", status=1)
