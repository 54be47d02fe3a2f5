"""Tests what a package relies on, without building one: the installed files, the default cluster and the upgrade."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys

import psycopg
import pytest

from harness import failpoints
from harness.cluster import BIN, ROOT, pid_alive, wait_until
from harness.expected_logs import STORAGE_UNAVAILABLE

VERSION = (ROOT / "VERSION").read_text().strip()


def install(prefix):
    """Installs the programs, and returns their directory. Existing files are replaced and not overwritten, as by dpkg."""
    staged = prefix.with_name("staged")
    subprocess.run(["cmake", "--install", BIN.resolve().parent, "--prefix", staged], check=True, capture_output=True)
    for path in [path for path in staged.rglob("*") if not path.is_dir()]:
        os.renames(path, prefix / path.relative_to(staged))
    shutil.rmtree(staged, ignore_errors=True)
    return prefix / "lib" / "helium"


def test_every_installed_program_prints_the_version(temp_dir):
    programs = [path for path in install(temp_dir / "usr").iterdir() if path.is_file() and path.suffix != ".so"]
    assert {program.name for program in programs} == {
        "compute_ctl", "helium", "helium_control", "helium_diff", "helium_follower", "helium_node", "helium_proxy", "helium_transfer", "layer_dump",
        "pageserver", "safekeeper", "storage_broker", "wal_dump"}
    for program in [*programs, temp_dir / "usr/bin/helium"]:
        assert subprocess.check_output([program, "--version"], text=True) == f"{program.name} {VERSION}\n"


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The directory of the installed programs, for tests that do not change it."""
    directory = tmp_path_factory.mktemp("installed")
    yield install(directory / "usr")
    shutil.rmtree(directory)


def test_installed_programs_have_no_failpoints(installed, make_cluster):
    variable = failpoints.VARIABLE.encode()
    assert variable in (BIN / "helium").read_bytes()
    assert [path.name for path in installed.iterdir() if path.is_file() and variable in path.read_bytes()] == []
    cluster = make_cluster(start=False)
    cluster.init()
    environment = os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)} | failpoints.env(cli_dies_at_step=1)
    for programs, status in [(BIN, -signal.SIGKILL), (installed, 0)]:
        assert subprocess.run([programs / "helium", "config", "set", "endpoints-max", "7"], env=environment).returncode == status


def test_installed_programs_load_their_own_standard_library(installed):
    """That of the system can be older than the compiler."""
    for program in (path for path in installed.iterdir() if path.is_file() and path.suffix != ".so"):
        loaded = re.search(r"libstdc\+\+\.so\.6 => (\S+)", subprocess.check_output(["ldd", program], text=True))[1]
        assert os.path.samefile(loaded, installed / "libraries/libstdc++.so.6"), program.name


def test_a_job_loads_its_standard_library_from_a_directory_that_its_user_cannot_enter(make_cluster, temp_dir):
    """The library gets another name, so that the system's own cannot take its place."""
    (temp_dir / "private").mkdir(0o700)
    programs = install(temp_dir / "private/usr")
    diff = programs / "helium_diff"
    diff.write_bytes(diff.read_bytes().replace(b"libstdc++.so.6\0", b"libstdc++.so.X\0"))
    (programs / "libraries/libstdc++.so.X").symlink_to("libstdc++.so.6")
    cluster = make_cluster(tenant=False, bin_dir=programs)
    cluster.helium("project", "create", "shop")
    cluster.helium("branch", "create", "dev", "--project", "shop")
    cluster.helium("diff", "dev", "--project", "shop")


def test_installed_programs_are_hardened(installed):
    descriptions = {path.name: subprocess.check_output(["readelf", "--wide", "--segments", "--dynamic", "--dyn-syms", path], text=True)
                    for path in installed.iterdir() if path.is_file()}
    for name, description in descriptions.items():
        required = ["BIND_NOW", "GNU_RELRO", "__stack_chk_fail"] + ([] if name.endswith(".so") else [r"FLAGS_1.*\bPIE\b"])
        assert [pattern for pattern in required if not re.search(pattern, description)] == [], name
        segments = [(kind, int(start, 16), int(start, 16) + int(size, 16))
                    for kind, start, size in re.findall(r"(LOAD|GNU_RELRO) +\w+ (\w+) \w+ \w+ (\w+)", description)]
        [(start, end)] = [(start, end) for kind, start, end in segments if kind == "GNU_RELRO"]
        assert any(first <= start < last for kind, first, last in segments if kind == "LOAD"), f"{name} protects unmapped memory"
        assert end % 4096 == 0, f"the last relocated page of {name} stays writable"
    assert re.search(r"\b__\w+_chk@", descriptions["pageserver"]), "the pageserver has no fortified calls"


def test_every_command_has_a_manual_page(temp_dir):
    subprocess.run([sys.executable, ROOT / "tools/docs/man_pages.py", BIN / "helium", temp_dir], check=True)
    assert r"helium\-project" in (temp_dir / "helium.1").read_text()
    assert r"\-\-keep\-endpoints" in (temp_dir / "helium-restart.1").read_text()
    assert r"helium service install" in (temp_dir / "helium-service.1").read_text()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root uses the package's cluster")
def test_root_finds_the_packages_cluster_from_any_directory(make_cluster, temp_dir):
    cluster = make_cluster(start=False)
    cluster.init()
    programs = install(temp_dir / "usr")
    (programs / "cluster").symlink_to(cluster.repo)

    def helium(*arguments, env={}, **options):
        return subprocess.run([temp_dir / "usr/bin/helium", *arguments], cwd=temp_dir, env=env, capture_output=True, text=True, **options)

    get_domain = ("config", "get", "domain")
    assert helium(*get_domain).stdout == "helium.localhost\n"
    assert "already installed" in helium("service", "install", "--dir", temp_dir).stderr
    assert f"'{cluster.repo}', run helium with sudo" in helium(*get_domain, user="nobody").stderr
    assert "no cluster in 'other'" in helium(*get_domain, env={"HELIUM_REPO_DIR": "other"}).stderr
    (temp_dir / ".helium").mkdir()
    assert "no cluster in '.helium'" in helium(*get_domain).stderr
    shutil.chown(temp_dir / ".helium", "nobody")
    assert "belongs to another user" in helium("postgres", "list").stderr


def test_an_upgrade_replaces_the_daemons_and_the_service_but_keeps_sessions(make_cluster, temp_dir):
    cluster = make_cluster(start=False)
    cluster.init()
    cluster.expect_log(*STORAGE_UNAVAILABLE)
    program = install(temp_dir / "usr") / "helium"
    environment = os.environ | {"HELIUM_REPO_DIR": str(cluster.repo)}

    def helium(*arguments):
        return subprocess.check_output([program, *arguments], env=environment, text=True)

    def daemons():
        return {int(path.read_text().split()[0]) for path in cluster.repo.rglob("*.pid") if "endpoints" not in path.parts}

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(temp_dir / "notify"))
        systemd.settimeout(120)
        service = subprocess.Popen([program, "service", "run"], env=environment | {"NOTIFY_SOCKET": str(temp_dir / "notify")})
        try:
            assert systemd.recv(100) == b"READY=1"
            with psycopg.connect(helium("project", "create", "shop").strip()) as session:
                session.execute("CREATE TABLE t AS SELECT 1 AS x")  # The transaction stays open.
                before = daemons()
                install(temp_dir / "usr")
                helium("restart", "--keep-endpoints")
                session.commit()
                assert session.execute("TABLE t").fetchall() == [(1,)]
            assert len(daemons()) == len(before) == 8
            wait_until(lambda: not any(map(pid_alive, before)), 60)
            wait_until(lambda: os.readlink(f"/proc/{service.pid}/exe") == str(program), 60)
            after = daemons()
            service.terminate()
            assert service.wait(120) == 0 and not any(map(pid_alive, after))
            assert helium("restart", "--keep-endpoints") == "", "a stopped cluster stays stopped"
        finally:
            service.kill()
