"""Installs programs from conda-forge for the long tests."""

import fcntl
import pathlib
import shutil
import subprocess

import pytest


def install(name, *packages):
    """Installs the packages unless that has been done, and returns the directory of their programs. Skips the test without micromamba."""
    prefix = pathlib.Path("/var/cache/helium") / name
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # one worker at a time
        if not (prefix / "complete").exists():
            if not shutil.which("micromamba"):
                pytest.skip("micromamba is not installed")
            shutil.rmtree(prefix, ignore_errors=True)
            subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels", "--channel", "conda-forge",
                            *packages], check=True)
            (prefix / "complete").touch()
    return prefix / "bin"
