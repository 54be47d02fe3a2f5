"""Runs the standard linters over the source tree. `./check lint/` runs only the tests of this directory."""

import hashlib
import os
import pathlib
import shutil
import subprocess

import pytest

from sources import ROOT, cpp_files, scripts, texts

pytestmark = pytest.mark.quick

# All clones share this directory, as they share the compiler's cache.
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache", "helium")


def run(*command, advice=""):
    result = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if result.returncode != 0:
        pytest.fail(f"{result.stdout[:4000]}\n{advice}", pytrace=False)


def run_on_changed(command, config, paths, advice=""):
    """Runs a linter on those files that it has not yet accepted with the same content, options and version."""
    settings = [command, texts()[config], subprocess.check_output([*command, "--version"])]
    checksums = {path: hashlib.sha256(repr([settings, path, texts()[path]]).encode()).hexdigest() for path in paths}
    record = CACHE / f"accepted{config}"
    accepted = set(record.read_text().split()) if record.exists() else set()
    if changed := [path for path in paths if checksums[path] not in accepted]:
        run(*command, *changed, advice=advice)
    record.parent.mkdir(parents=True, exist_ok=True)
    record.write_text("\n".join(checksums.values()))


def test_cpp_is_formatted():
    run_on_changed(["clang-format-22", "--dry-run", "--Werror", "--ferror-limit=1"], ".clang-format", cpp_files(), "Run scripts/format.")


def test_shell_scripts_pass_shellcheck():
    run("shellcheck", "--format=gcc", *scripts(".sh", "sh|bash"))


def test_python_passes_flake8():
    run_on_changed(["/usr/bin/python3", "-m", "flake8"], ".flake8", scripts(".py", "python3"))


def test_workflows_pass_actionlint():
    prefix = CACHE / "actionlint"
    program = shutil.which("actionlint", path=f"{os.environ['PATH']}:{prefix}/bin")
    if program is None:
        if shutil.which("micromamba") is None:
            pytest.skip("Debian has no actionlint: install it, or install micromamba to get it from conda-forge")
        run("micromamba", "create", "--quiet", "--yes", "--prefix", prefix, "--channel", "conda-forge", "actionlint")
        program = prefix / "bin" / "actionlint"
    run(program, *[path for path in texts() if path.startswith(".github/workflows/")])


@pytest.mark.parametrize("arguments", ["types", "test", "format --check"])
def test_the_console_passes(arguments):
    inputs = ("console/", "tests/browser/", "scripts/console", "docs/reference/openapi.yaml")
    contents = [each for each in texts().items() if each[0].startswith(inputs) and each[0] != "console/openapi.d.ts"]
    contents += [(ROOT / each / "package-lock.json").read_text() for each in ("console", "console/generator")]
    checksum = hashlib.sha256(repr([subprocess.check_output(["node", "--version"]), contents]).encode()).hexdigest()
    record = CACHE / f"accepted.console-{arguments.split()[0]}"
    if arguments == "test" or not record.exists() or record.read_text() != checksum:
        run("scripts/console", *arguments.split(), advice="See console/README.md.")
        record.parent.mkdir(parents=True, exist_ok=True)
        record.write_text(checksum)
