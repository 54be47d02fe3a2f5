"""PostgreSQL versions are found, installed and removed while a cluster runs, and projects keep their build.

The daily tests replace micromamba with a script that links to a build on this machine. The long test uses conda-forge.
"""

import json
import os
import shutil
import signal
import subprocess

import pytest

from harness.cluster import BIN, PG_BIN, PG_DISTRIB_DIR, PG_VERSION, wait_until
from harness.control_plane import ControlPlaneCluster, as_admin

NEWER = 18
needs_newer = pytest.mark.skipif(PG_VERSION >= NEWER or not (PG_DISTRIB_DIR / f"v{NEWER}").exists(),
                                 reason=f"needs a PostgreSQL {NEWER} that is newer than the system's: see scripts/pg_versions")

# It has no PostGIS and no version 14. With the file "hang" beside it, it stops after it has created the programs.
FAKE_MICROMAMBA = f"""#!/usr/bin/python3
import json, os, pathlib, sys, time
arguments, here = sys.argv[1:], pathlib.Path(sys.argv[0]).parent
assert arguments[arguments.index("--channel") + 1] == "conda-forge" and "--override-channels" in arguments
version = int(next(each for each in arguments if each.startswith("postgresql=")).split("=")[-1].split(".")[0])
if (here / "offline").exists():
    sys.exit("could not download")
if version == 14 or "postgis" in arguments:
    print(json.dumps({{"success": False, "solver_problems": ["nothing provides it"]}}))
    sys.exit(1)
if "--dry-run" in arguments:
    print(json.dumps({{"actions": {{"LINK": [{{"name": "postgresql", "version": f"{{version}}.1"}}]}}}}))
    sys.exit(0)
prefix = pathlib.Path(arguments[arguments.index("--prefix") + 1])
(prefix / "bin").mkdir(parents=True)
for program in pathlib.Path("{PG_BIN}" if version == {PG_VERSION} else f"{PG_DISTRIB_DIR}/v{{version}}/bin").iterdir():
    (prefix / "bin" / program.name).symlink_to(program)
if (here / "hang").exists():
    (here / "hanging").write_text(str(os.getpid()))
    time.sleep(600)
"""


@pytest.fixture
def downloads(temp_dir, monkeypatch):
    monkeypatch.setenv("HELIUM_POSTGRES_DIR", str(temp_dir / "downloads"))
    return temp_dir / "downloads"


@pytest.fixture
def fake_micromamba(temp_dir, downloads, monkeypatch):
    """Puts the script first on the PATH, and returns its directory."""
    tools = temp_dir / "tools"
    tools.mkdir()
    (tools / "micromamba").write_text(FAKE_MICROMAMBA)
    (tools / "micromamba").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tools}:{os.environ['PATH']}")
    return tools


def builds(cluster, **wanted):
    listed = json.loads(cluster.helium("postgres", "list", "--json"))
    return [each for each in listed if wanted.items() <= each.items()]


def version_of(branch):
    return int(branch.sql("SHOW server_version_num")) // 10000


def bin_dir_after_restart(branch):
    branch.api("POST", branch.endpoint + "/suspend")
    assert branch.sql("SELECT 1") == 1
    return json.loads((branch.dir / "endpoint.json").read_text())["pg_bin_dir"]


@needs_newer
def test_a_second_version_needs_no_restart_and_does_not_hide_the_first(make_cluster_of, temp_dir):
    cluster = make_cluster_of(ControlPlaneCluster)
    old = cluster.api.project()
    assert version_of(old) == PG_VERSION
    error = cluster.expect_error("tenant", "create", "--pg-version", str(NEWER))
    assert f"there is no PostgreSQL {NEWER}" in error and f"{PG_VERSION})" in error and f"postgres install {NEWER}" in error
    assert "14 to " in cluster.expect_error("tenant", "create", "--pg-version", "13")
    assert f"{PG_VERSION})" in cluster.expect_error("timeline", "create", "--tenant-id", old.project_id, "--branch-name", "b",
                                                    "--pg-version", str(NEWER))

    (temp_dir / "versions").mkdir()
    (temp_dir / "versions" / f"v{NEWER}").symlink_to(PG_DISTRIB_DIR / f"v{NEWER}")
    assert "restart" not in cluster.helium("config", "set", "pg-distrib-dir", str(temp_dir / "versions"))
    assert bin_dir_after_restart(old) == str(PG_BIN)
    assert version_of(cluster.api.project()) == NEWER
    cluster.create_tenant()
    assert json.loads(cluster.helium("timeline", "list", "--json"))[0]["pg_version"] == NEWER
    assert [each["pg_version"] for each in builds(cluster, is_default=True)] == [NEWER]


def test_projects_keep_their_build_until_the_operator_switches(make_cluster_of, make_cluster, fake_micromamba, downloads):
    cluster, version = make_cluster_of(ControlPlaneCluster), str(PG_VERSION)
    shop = cluster.api.project(name="shop")
    assert shop.sql("SELECT 1") == 1
    shutil.rmtree(cluster.repo / "postgresql")  # the records of the builds are lost
    installed = cluster.run("postgres", "install", version)
    assert f"keeps using the build in '{PG_BIN}'" in installed.stdout and "has no postgis" in installed.stderr
    assert bin_dir_after_restart(shop) == str(PG_BIN)
    assert builds(cluster, source="conda-forge", is_selected=False, projects=[])

    downloaded = downloads / f"v{version}"
    assert "no PostgreSQL server" in cluster.expect_error("postgres", "use", version, str(downloads))
    assert f"not {PG_VERSION - 1}" in cluster.expect_error("postgres", "use", str(PG_VERSION - 1), str(downloaded))
    cluster.helium("postgres", "use", version, str(downloaded))
    assert bin_dir_after_restart(shop) == str(downloaded / "bin")
    for asking in (cluster, make_cluster("other", start=False)):
        assert "in use by project 'shop'" in asking.expect_error("postgres", "remove", version)

    downloaded.rename(downloads / "away")
    assert "helium postgres use" in cluster.expect_error("tenant", "create", "--pg-version", version)
    assert builds(cluster, release="", projects=["shop"])


@needs_newer
def test_an_interrupted_installation_is_never_found(make_cluster, fake_micromamba, downloads):
    cluster = make_cluster(start=False)
    (fake_micromamba / "hang").touch()
    with subprocess.Popen([BIN / "helium", "postgres", "install", str(NEWER)], cwd=cluster.dir) as install:
        try:
            wait_until((fake_micromamba / "hanging").exists, what="micromamba to create the programs")
            assert not builds(cluster, pg_version=NEWER)
        finally:
            install.send_signal(signal.SIGKILL)
    assert not builds(cluster, pg_version=NEWER)
    (fake_micromamba / "hang").unlink()
    assert "New projects use this version" in cluster.helium("postgres", "install", str(NEWER))
    assert builds(cluster, pg_version=NEWER, source="conda-forge", is_default=True)
    assert not cluster.repo.exists()


def test_a_failed_installation_says_what_to_do(make_cluster, fake_micromamba, downloads, temp_dir):
    cluster = make_cluster(start=False)
    assert "conda-forge has no PostgreSQL 14" in cluster.expect_error("postgres", "install", "14")
    assert "not supported" in cluster.expect_error("postgres", "install", "13")
    assert "package manager" in cluster.expect_error("postgres", "remove", str(PG_VERSION))
    (fake_micromamba / "offline").touch()
    assert "network" in cluster.expect_error("postgres", "install", "16")
    without_path = cluster.run("postgres", "install", "14", check=False, env={"PATH": "/nonexistent"})
    assert "https://mamba.readthedocs.io" in without_path.stderr and "postgresql-14" in without_path.stderr
    shutil.copy(BIN / "helium", fake_micromamba)
    (fake_micromamba / "libraries").symlink_to(BIN / "libraries")
    beside = subprocess.run([fake_micromamba / "helium", "postgres", "install", "14"], cwd=cluster.dir, text=True,
                            env=os.environ | {"PATH": "/nonexistent"}, capture_output=True)
    assert "could not read the list" in beside.stderr
    assert not builds(cluster, source="conda-forge")


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not installed")
def test_a_download_from_conda_forge_has_pgvector_and_postgis(make_cluster_of, downloads):
    cluster = make_cluster_of(ControlPlaneCluster)
    assert "with vector and postgis" in cluster.helium("postgres", "install", str(NEWER), timeout=900)
    branch = cluster.api.project(name="maps")
    assert version_of(branch) == NEWER
    as_admin(branch, "CREATE EXTENSION vector; CREATE EXTENSION postgis")
    assert branch.sql("SELECT '[3,4]'::vector <-> '[0,0]'") == 5
    assert branch.sql("SELECT ST_X(ST_Transform(ST_Point(1, 1, 4326), 3857))::int") == 111319
    assert "in use by project 'maps'" in cluster.expect_error("postgres", "remove", str(NEWER))
    cluster.configure(recovery_seconds=0)
    cluster.api("DELETE", branch.project)
    wait_until(lambda: not builds(cluster, projects=["maps"]), 120, "the purge of the project", 0.5)
    cluster.helium("postgres", "remove", str(NEWER))
    assert not builds(cluster, source="conda-forge") and not list(downloads.glob("conda-*"))
