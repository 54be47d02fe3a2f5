"""Goal: no process that a tenant can reach has the variables of the operator's shell, unless the operator passes them."""

import os
import pathlib

import pytest

SHELL = {"DEPLOY_TOKEN": "secret", "HELIUM_API_KEY": "secret", "AWS_ROLE_ARN": "secret",
         "WANTED": "passed", "HELIUM_PASS_VARIABLES": "WANTED"}


def environment_of(pid):
    return dict(entry.split("=", 1) for entry in pathlib.Path(f"/proc/{pid}/environ").read_text().split("\0") if entry)


def test_an_endpoint_inherits_only_listed_variables(api):
    branch = api.project()
    branch.sql("SELECT 1")
    api.cluster.helium("control", "stop")
    api.cluster.helium("control", "start", env=SHELL)
    api.cluster.helium("endpoint", "restart", branch.endpoint_id)
    with branch.admin() as admin:
        admin.execute("CREATE TEMP TABLE variables (line text); COPY variables FROM PROGRAM 'env'")
        of_postgres = dict(line.split("=", 1) for (line,) in admin.execute("TABLE variables"))
    for environment in (of_postgres, environment_of(branch.agent_pid())):
        assert environment["WANTED"] == "passed" and "secret" not in environment.values()
        assert not {"HOME", "PGPASSFILE", "PGPASSWORD"} & set(environment)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read the proxy's environment")
def test_the_proxy_inherits_only_listed_variables(api):
    assert "PGPASSFILE" in environment_of(api.cluster.pid("control"))  # The same command has started both daemons.
    assert "PGPASSFILE" not in environment_of(api.cluster.pid("proxy"))
