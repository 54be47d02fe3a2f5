"""Goal: this version starts the directory, and restores the bucket, of every earlier release (docs/reference/compatibility.md).

Method: each archive of scripts/save_cluster is unpacked at a new path, and compared with its manifest. If this test fails
after a change of a format, correct the code. Never replace the archive of a release.
"""

import hashlib
import itertools
import json
import pathlib
import shutil
import subprocess

import psycopg
import pytest

from harness import saved_cluster
from harness.cluster import ROOT
from harness.console import Console
from harness.control_plane import Api, Branch
from harness.saved_cluster import ARCHIVES, FIRST_PORT, SavedCluster

pytestmark = pytest.mark.cold

RELEASES = sorted(path.name.removesuffix(".tar.xz") for path in ARCHIVES.glob("*.tar.xz"))
# The current programs write these archives during the test, with a clock that is so many years ahead.
NEW_ARCHIVES = {"new": 0, "from_the_future": 2}
CASES = [pytest.param(release, years, id=f"{release}+{years}y", marks=[] if [release] == RELEASES[:1] and not years else [pytest.mark.long])
         for release, years in (*itertools.product(RELEASES, (0, 15)), *itertools.product(NEW_ARCHIVES, [0]))]


@pytest.fixture
def saved(release, years, temp_dir, tmp_path_factory):
    """The directory of the unpacked archive. Helium's clock is ahead by `years` during the test."""
    archive = (tmp_path_factory.getbasetemp() if release in NEW_ARCHIVES else ARCHIVES) / f"{release}.tar.xz"
    if not archive.exists():
        subprocess.run([ROOT / "scripts/save_cluster", archive, f"--years-ahead={NEW_ARCHIVES[release]}"], check=True)
    (temp_dir / "unpacked").mkdir()
    subprocess.run(["tar", "--extract", "--preserve-permissions", "--no-same-owner", "--file", archive], cwd=temp_dir / "unpacked", check=True)
    with saved_cluster.environment(temp_dir, years):
        yield temp_dir / "unpacked"


def connect(cluster, branch):
    return psycopg.connect(host=f"{branch['endpoint']}.helium.localhost", hostaddr="127.0.0.1", port=cluster.proxy_port, sslmode="require",
                           user="neondb_owner", password=branch["password"], dbname="neondb", autocommit=True)


def assert_rows(session, first, last):
    expected = [(n, hashlib.md5(str(n).encode()).hexdigest()) for n in range(first, last + 1)]
    assert sorted(session.execute("TABLE item").fetchall()) == expected
    session.execute("SET enable_sort = off")  # The next query then reads the index.
    assert session.execute("TABLE item ORDER BY id").fetchall() == expected


def check_access(cluster, manifest, project):
    keys = {name: Api(cluster, key) for name, key in manifest["api_keys"].items()}
    member, guest = (Console(cluster).sign_in(email=f"{role}@example.com", password=manifest["user_password"]) for role in ("member", "guest"))
    keys["revoked"].expect_error(401, "GET", project)
    for reader in keys["read_only"], guest:
        assert reader("GET", project)["project"]["name"] == "shop"
        reader.expect_error(403, "POST", f"{project}/branches", {})
    assert [each["sql"] for each in member("GET", f"{project}/saved_queries")["saved_queries"]] == ["TABLE item"]
    assert cluster.helium("ca") == manifest["ca"]


def check_merges(cluster, manifest):
    """The open request writes one new row, and to the renamed column, only if the record of the earlier merge is intact."""
    for action in ["update"], ["apply", "--yes"]:
        cluster.helium("merge-request", *action, manifest["merge_requests"]["ready"], "--project", "shop")
    with connect(cluster, manifest["branches"]["child"]) as session:
        assert session.execute("SELECT number, n FROM note ORDER BY 1").fetchall() == [(1, None), (2, None)]


def check_cluster(cluster, saved, with_merges=True):
    manifest = json.loads((saved / "manifest.json").read_text())
    api, project, main = Api(cluster, manifest["api_keys"]["owner"]), f"/projects/{manifest['project']}", manifest["branches"]["main"]
    check_access(cluster, manifest, project)
    assert len(api("GET", f"{project}/shards")["shards"]) == manifest["shards"]
    for branch in manifest["branches"].values():
        with connect(cluster, branch) as session:
            assert_rows(session, *branch["rows"])
    for status, request_id in manifest["merge_requests"].items():
        assert api("GET", f"{project}/merge_requests/{request_id}")["merge_request"]["status"] == status
    if with_merges:
        check_merges(cluster, manifest)

    # New WAL and layers join the old ones, and garbage collection must leave the history alone.
    first, last = main["rows"]
    with connect(cluster, main) as session:
        session.execute("DELETE FROM item WHERE id = %s", [first])
    for command in "compact", "gc":
        cluster.helium("tenant", command, "--project", "shop")
    api("POST", f"{project}/endpoints/{main['endpoint']}/restart")
    with connect(cluster, main) as session:
        assert_rows(session, first + 1, last)

    # Helium refuses a time that its clock has not reached.
    is_reached = saved_cluster.now() > manifest["past"]["time"]
    point = {"parent_timestamp": manifest["past"]["time"]} if is_reached else {"parent_lsn": manifest["past"]["lsn"]}
    past = {"branch": {"parent_id": main["id"]} | point, "endpoints": [{"type": "read_write"}]}
    for name, path, body in ("past", "branches", past), ("snapshot", f"snapshots/{manifest['snapshot']['id']}/restore", {}):
        with Branch(api, api("POST", f"{project}/{path}", body)).connect() as session:
            assert_rows(session, *manifest[name]["rows"])
    cluster.helium("cluster", "scrub")


@pytest.mark.parametrize("release, years", CASES)
def test_the_directory_starts(saved, make_cluster_of, request):
    cluster = make_cluster_of(SavedCluster, saved.name, start=False, first_port=FIRST_PORT)
    cluster.helium("start")
    check_cluster(cluster, saved, with_merges=bool(request.node.get_closest_marker("long")))


@pytest.mark.long
@pytest.mark.parametrize("release, years", CASES)
def test_the_bucket_is_restored(saved, make_cluster_of):
    bucket = (saved / ".helium/object_store").rename(saved / "bucket")
    shutil.rmtree(saved / ".helium")
    assert not any(b"helium marker" in path.read_bytes() for path in filter(pathlib.Path.is_file, bucket.rglob("*"))), "it is not encrypted"
    cluster = make_cluster_of(SavedCluster, start=False)
    cluster.helium("cluster", "restore", "--object-store", str(bucket), "--key-file", str(saved / "cluster.key"), "--accept-loss",
                   f"--port-offset={cluster.first_port - FIRST_PORT}")
    cluster.helium("start")
    cluster.helium("cluster", "confirm")
    check_cluster(cluster, saved)


@pytest.mark.long
def test_this_feature_release_has_an_archive():
    assert (ROOT / "VERSION").read_text().split(".")[:2] in [each.split(".")[:2] for each in RELEASES], "run scripts/save_cluster"
