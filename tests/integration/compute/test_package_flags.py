"""A package's headers must be compiled with the package's own definitions, because some change the size of its classes.

No sanitizer detects a mismatch, because the library that writes past the object is not instrumented.

Method: the test compares the headers of each object file, as ninja lists them, with its compile command.
"""

import json
import shlex
import subprocess

from harness.cluster import BIN

BUILD = BIN.parent
PACKAGES = {  # pkg-config name -> location of its headers
    "spdlog": "/usr/include/spdlog/",
    "fmt": "/usr/include/fmt/",
    "prometheus-cpp-core": "/usr/include/prometheus/",
    "grpc++": "/usr/include/grpcpp/",
    "protobuf": "/usr/include/google/protobuf/",
    "libpq": "/usr/include/postgresql/libpq",
    "liblz4": "/usr/include/lz4",
    "libzstd": "/usr/include/zstd",
}
IRRELEVANT = {"-DNOMINMAX"}  # only affects the headers of another operating system


def definitions(package):
    flags = subprocess.run(["pkg-config", "--cflags", package], capture_output=True, text=True, check=True).stdout
    return {flag for flag in shlex.split(flags) if flag.startswith("-D")} - IRRELEVANT


def includes():
    """Returns {object file: the headers that it includes}."""
    found, current = {}, None
    for line in subprocess.run(["ninja", "-C", BUILD, "-t", "deps"], capture_output=True, text=True, check=True).stdout.splitlines():
        if line and not line.startswith((" ", "ninja:")):
            current = found.setdefault(line.split(":", 1)[0], [])
        elif line.strip() and current is not None:
            current.append(line.strip())
    return found


def test_every_object_has_the_definitions_of_the_packages_whose_headers_it_includes():
    wanted = {name: definitions(name) for name in PACKAGES}
    assert "-DSPDLOG_COMPILED_LIB" in wanted["spdlog"], wanted
    headers = includes()
    users = dict.fromkeys(PACKAGES, 0)
    missing = []
    for command in json.loads((BUILD / "compile_commands.json").read_text()):
        words = command["command"].split()
        flags, output = set(words), words[words.index("-o") + 1]
        for package, place in PACKAGES.items():
            if any(header.startswith(place) for header in headers.get(output, [])):
                users[package] += 1
                if not wanted[package] <= flags:
                    missing.append((output, package, sorted(wanted[package] - flags)))
    assert not missing, missing
    assert users["spdlog"] and users["fmt"], "no object file was checked"
