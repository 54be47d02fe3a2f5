"""Runs the steps of the GitHub Actions workflow in docs/guides/preview-branches.md, for the life of one pull request.

The test plays the runner, and a small server plays the part of GitHub's API that lists, creates and edits comments.
"""

import http.server
import json
import os
import re
import subprocess
import threading

import pytest
import yaml

from harness.cluster import PG_BIN, ROOT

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
        self.wfile.write(json.dumps(comments).encode())

    do_GET = do_POST = do_PATCH = serve


@pytest.fixture
def github():
    with http.server.HTTPServer(("127.0.0.1", 0), CommentsHandler) as server:
        server.comments = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def run_workflow(action, checkout, values, runner_variables):
    """Runs the job for one event. `values` has the value of each expression that the workflow may use."""
    workflow = yaml.safe_load(re.search(r"```yaml\n(.*?)```", GUIDE, re.S)[1])
    assert action in workflow[True]["pull_request"]["types"]  # YAML reads the key "on" as a boolean
    job, exported = workflow["jobs"]["preview"], checkout / "exported"
    exported.write_text("")
    for step in job["steps"]:
        if "uses" in step or not {"github.event.action == 'closed'": action == "closed",
                                  "github.event.action != 'closed'": action != "closed"}[step["if"]]:
            continue
        variables = {name: values[value.strip("${ }")] for name, value in (job["env"] | step.get("env", {})).items()}
        variables |= runner_variables | {"GITHUB_ENV": str(exported)} | dict(line.split("=", 1) for line in exported.read_text().splitlines())
        subprocess.run(["bash", "-eo", "pipefail", "-c", step["run"]], cwd=checkout, env=variables, check=True, timeout=300)


def test_a_pull_request_gets_a_branch_and_one_comment_with_its_schema_changes(api, github, temp_dir):
    main = api.project()
    main.sql("CREATE TABLE product (name text); INSERT INTO product VALUES ('a secret row')")
    api("PATCH", main.path, {"branch": {"protected": True}})
    values = {"secrets.HELIUM_API_KEY": api.cluster.key("ci", "--project", main.project_id).key,
              "vars.HELIUM_API_HOST": f"http://127.0.0.1:{api.cluster.api_port}/api/v2", "vars.HELIUM_PROJECT_ID": main.project_id,
              "github.event.number": "7", "github.token": "token-of-the-job"}
    runner_variables = {"PATH": f"{temp_dir}:{PG_BIN}:{os.environ['PATH']}", "GITHUB_REPOSITORY": "team/shop",
                        "GITHUB_API_URL": f"http://127.0.0.1:{github.server_port}"}
    (temp_dir / "preview.sh").write_text(re.search(r"test: file preview.sh -->\n```sh\n(.*?)\n```\n", GUIDE, re.S)[1])
    (temp_dir / "make").write_text('#!/bin/sh\nexec psql -X -v ON_ERROR_STOP=1 "$DATABASE_URL" -f "$1.sql"\n')
    (temp_dir / "make").chmod(0o755)
    (temp_dir / "test.sql").write_text("SELECT price FROM product")
    github.comments.append({"id": 0, "user": {"type": "User"}, "body": "### Database preview, please"})

    def push(action, migration):
        (temp_dir / "migrate.sql").write_text(migration)
        run_workflow(action, temp_dir, values, runner_variables)
        return [branch["name"] for branch in api("GET", main.project + "/branches")["branches"] if branch["id"] != main.id]

    assert push("opened", "ALTER TABLE product ADD price numeric; UPDATE product SET price = 1") == ["preview/7"]
    assert re.search(r"added column public.product.price\n +\+ .*numeric", github.comments[1]["body"])
    assert "secret" not in github.comments[1]["body"]
    assert push("synchronize", "ALTER TABLE product ADD price money; CREATE INDEX by_price ON product (price)") == ["preview/7"]
    assert len(github.comments) == 2 and github.comments[0]["body"].endswith("please")
    assert "CREATE INDEX by_price" in github.comments[1]["body"] and "numeric" not in github.comments[1]["body"]
    assert push("closed", "") == []
