"""Builds and tests Helium on Debian 13 and for arm64, and checks the package names that scripts/deps has for others."""

import concurrent.futures
import os
import platform
import shutil
import subprocess

import pytest

from harness.cluster import ROOT
from harness.debian_machine import CACHE, one_worker_at_a_time
from runner.builds import component_of

HOURS = 3600
# qemu-user replaces vfork() with fork(), and has neither robust mutexes nor subreapers. One test needs each of them.
NOT_EMULATED = "*.Long*:WaitsForDisk.SeesAnUninterruptibleThread*:ArenaTest.TheLockOfADeadProcessIsTakenOver:EndDescendants.*"


def deps(system, *arguments, **environment):
    return subprocess.run([ROOT / "scripts" / "deps", *arguments], env=os.environ | {"HELIUM_SYSTEM": system} | environment,
                          capture_output=True, text=True)


def path_with(directory, scripts):
    """Writes {name: shell commands} as programs into `directory`, and returns a PATH in which they come first."""
    for name, script in scripts.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    return f"{directory}:{os.environ['PATH']}"


@pytest.mark.parametrize("system, postgres", [("debian-12", "postgresql-15"), ("debian-13", "postgresql-17"),
                                              ("ubuntu-24.04", "postgresql-16")])
def test_deps_lists_the_postgresql_of_each_system(system, postgres):
    assert postgres in deps(system, "--list", "build").stdout.split()


@pytest.mark.parametrize("system, query, manager, package", [("fedora-42", "rpm", "dnf", "gcc-c++"), ("arch-", "pacman", "pacman", "gcc")])
def test_deps_calls_the_package_manager_of_fedora_and_arch(system, query, manager, package, temp_dir):
    """The package manager is a stand-in that has nothing installed, so this does not show that the names exist."""
    path = path_with(temp_dir, {query: "exit 1", "sudo": '"$@"', manager: f'[ "$1" != --query ] && echo "$@" >{temp_dir}/installed'})
    assert deps(system, "build", PATH=path).returncode == 0
    assert package in (temp_dir / "installed").read_text().split()
    assert "only for Debian and Ubuntu" in deps(system, "check").stderr


def test_concurrent_calls_of_deps_wait_for_each_other(temp_dir):
    """Tests that run in parallel install their own packages. Like the stand-in, `apt-get update` fails if another one runs."""
    apt_get = f"mkdir {temp_dir}/lock || exit 100; sleep 0.2; rmdir {temp_dir}/lock"
    path = path_with(temp_dir, {"dpkg-query": "exit 1", "sudo": '"$@"', "apt-get": apt_get})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda group: deps("debian-12", group, PATH=path), ["vm", "systems", "strace"]))
    assert [(result.returncode, result.stderr) for result in results] == [(0, "")] * 3


def test_deps_refuses_an_unknown_system():
    refused = deps("plan9-4", "build")
    assert refused.returncode == 1 and "HELIUM_SYSTEM" in refused.stderr


@pytest.mark.parametrize("program, output, needed", [("g++", "15.2.0", "GCC 16"), ("cmake", "cmake version 3.31.6", "CMake 4.4"),
                                                     ("node", "v24.1.0", "Node.js 26")])
def test_an_old_tool_is_named_if_it_cannot_be_replaced(program, output, needed, temp_dir):
    new_enough = {"g++": "echo 17.1.0", "cmake": "echo cmake version 4.10.0", "node": "echo v26.0.0", "npm": "", "id": "echo 1000",
                  "micromamba": "exit 1"}

    def toolchain(scripts):
        environment = {"PATH": path_with(temp_dir, scripts), "XDG_CACHE_HOME": str(temp_dir)}
        return subprocess.run([ROOT / "scripts" / "toolchain"], env=environment, capture_output=True, text=True)

    assert toolchain(new_enough).stdout == path_with(temp_dir, {}) + "\n"
    failed = toolchain(new_enough | {program: f"echo {output}"})
    assert failed.returncode == 1 and f"could not install {needed}" in failed.stderr


@pytest.mark.long
def test_quickstart_and_the_quick_check_on_debian_13(make_machine):
    caches = {"/root/.cache/ccache": CACHE / "trixie-ccache", "/var/cache/helium": CACHE / "trixie-helium"}
    for directory in caches.values():
        directory.mkdir(parents=True, exist_ok=True)
    machine = make_machine("trixie", [(ROOT, "/srv/source"), *((host, inside) for inside, host in caches.items())])
    shutil.copy(shutil.which("micromamba"), machine.root / "usr/local/bin")  # The system's GCC, CMake and Node.js are too old.
    # The downloads come first, because the booted machine has no network.
    machine.run("apt-get -qq install --no-install-recommends git && git config --global safe.directory '*' && "
                "git clone /srv/source /srv/helium && cd /srv/helium && scripts/deps build check && scripts/build && "
                "./check test_workflows_pass_actionlint", 2 * HOURS)
    machine.boot()
    tour = machine.run("cd /srv/helium && ./quickstart && build/bin/helium stop", HOURS)
    assert "no data was lost" in tour and "Merged 'prices_1' into 'main'" in tour
    assert machine.run("cd /srv/helium && ./check --quick", HOURS).endswith(" passed, 0 failed\n")


def part_of(source):
    service = source.relative_to(ROOT / "src").parts[0]
    return "storage" if service in ("broker", "pageserver", "safekeeper") else "control" if service in ("cli", "control", "diff") else "compute"


@pytest.mark.long
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the cross compiler runs on x86-64")
@pytest.mark.parametrize("part", ["storage", "compute", "control"])
def test_the_unit_tests_pass_on_arm64(temp_dir, part):
    """It is also the only test that builds without precompiled headers, so it finds a missing #include."""
    directories = [path.parent for path in ROOT.glob("src/**/CMakeLists.txt") if part_of(path) == part]
    with one_worker_at_a_time():
        subprocess.run([ROOT / "scripts" / "arm64", "build", "base_test", "tools/all",
                        *(f"{directory.relative_to(ROOT)}/all" for directory in directories)], check=True)
    build = ROOT / "build-arm64"
    assert "crc32cx" in subprocess.check_output(["aarch64-linux-gnu-objdump", "-d", build / "tests" / "base_test"], text=True)

    def failures_of(program):
        result = subprocess.run([ROOT / "scripts" / "arm64", "run", program, f"--gtest_filter=-{NOT_EMULATED}", "--gtest_brief=1"],
                                cwd=temp_dir, capture_output=True, text=True, errors="replace", timeout=2 * HOURS)
        return "" if result.returncode == 0 else f"{program.name}:\n{result.stdout[-3000:]}{result.stderr[-1000:]}\n"

    programs = {build / "tests" / f"{component_of(source)}_test" for source in ROOT.glob("src/**/*_test.cc") if part_of(source) == part}
    assert programs
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        if failures := "".join(pool.map(failures_of, programs)):
            pytest.fail(failures, pytrace=False)  # An assertion would shorten the text.
