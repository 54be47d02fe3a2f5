"""Builds the targets that tests need."""

import re
import subprocess

from runner import report
from runner.report import ROOT

_built = set()  # (preset, target)


class BuildError(Exception):
    pass


def build_dir(preset):
    return ROOT / ("build" if preset == "release" else f"build-{preset}")


def component_of(source):
    """Returns the name of the library that a source file belongs to. It can differ from the name of the directory."""
    cmake_file = next(parent / "CMakeLists.txt" for parent in source.parents if (parent / "CMakeLists.txt").exists())
    return re.search(r"^add_component\((\w+)", cmake_file.read_text(), re.MULTILINE)[1]


def build(preset, targets):
    """Builds the targets as a step of its own, unless this run has built them already. Raises BuildError."""
    if missing := [target for target in targets if (preset, target) not in _built]:
        with report.step(f"build, {preset}"):
            if subprocess.run([ROOT / "scripts" / "build", preset, *missing]).returncode != 0:
                raise BuildError(f"the build of preset {preset}")
        _built.update((preset, target) for target in missing)


def wrapper_of(preset):
    # ThreadSanitizer's memory layout is incompatible with kernels that use many bits of address randomization.
    return ["setarch", "-R"] if preset == "tsan" else []
