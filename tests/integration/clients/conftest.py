"""Fixtures for the tests of `helium branch run` and of the packages in clients/."""

import contextlib
import http.server
import os
import subprocess
import threading

import pytest

from harness.cluster import BIN, PG_BIN, ROOT, wait_until


class Shop:
    """A project with one table, and the environment of a machine that has only a restricted key for it."""

    def __init__(self, api, home):
        self.api, self.main = api, api.project()
        self.main.sql("CREATE TABLE product (name text); INSERT INTO product VALUES ('a secret row')")
        self.key = api.cluster.key("ci", "--project", self.main.project_id, "--branches-of", self.main.id)
        self.env = {"PATH": f"{BIN}:{PG_BIN}:{os.environ['PATH']}", "HOME": str(home), "NO_COLOR": "1",
                    "HELIUM_API_URL": f"https://127.0.0.1:{api.cluster.api_port}", "HELIUM_API_KEY": self.key.key,
                    "HELIUM_CA_FILE": str(api.cluster.repo / "proxy" / "ca.crt")}

    def branches(self, include_deleted=False):
        """Returns all branches but main, by name."""
        listed = self.api("GET", f"{self.main.project}/branches?include_deleted={str(include_deleted).lower()}")["branches"]
        return {each["name"]: each for each in listed if each["id"] != self.main.id}

    @contextlib.contextmanager
    def api_proxy(self, delivers):
        """Yields the URL of a proxy for the API. It calls delivers(method) with each response, and drops the response if that returns False."""
        cluster = self.api.cluster

        class Proxy(http.server.BaseHTTPRequestHandler):
            def forward(self):
                with contextlib.closing(cluster.connect_to_api()) as connection:
                    connection.request(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))), dict(self.headers))
                    response = connection.getresponse()
                    if delivers(self.command):
                        self.send_response_only(response.status)
                        self.end_headers()
                        self.wfile.write(response.read())

            do_GET = do_POST = do_DELETE = forward

        with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            try:
                yield f"http://127.0.0.1:{server.server_port}"
            finally:
                server.shutdown()

    def check_branch_lasts_until_kill(self, process, kill):
        """`process` has one temporary branch with a short time to live, and never ends by itself."""
        try:
            ((name, first),) = wait_until(self.branches, 60, "the branch").items()
            wait_until(lambda: self.branches()[name]["updated_at"] > first["expires_at"], 60, "a renewal after the first expiry time", interval=0.5)
        finally:
            kill()
            process.wait()
        wait_until(lambda: not self.branches(), 60, "the expiry", interval=0.5)


@pytest.fixture
def shop(api, temp_dir):
    return Shop(api, temp_dir)


@pytest.fixture(scope="session")
def client_packages(tmp_path_factory):
    """The directory with the files that a release ships."""
    directory = tmp_path_factory.mktemp("packages")
    subprocess.run([ROOT / "scripts" / "package_clients", directory, (ROOT / "VERSION").read_text().strip()], check=True)
    return directory
