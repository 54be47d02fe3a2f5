"""Lists the project's source files for the checks in this directory."""

import functools
import os
import pathlib
import re

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Directories that are generated, or that hold recorded data instead of source text.
IGNORED_DIRS = re.compile(r"build(-.*)?|\.git|\.helium|__pycache__|\.pytest_cache|node_modules")
DATA_DIRS = ("tests/compat/", "tests/corpus/", "tests/data/")


@functools.cache
def texts():
    """Returns {path relative to the root: text} for all text files. It does not need git, so it works in a tarball."""
    found = {}
    for directory, subdirs, names in os.walk(ROOT):
        subdirs[:] = sorted(name for name in subdirs if not IGNORED_DIRS.fullmatch(name))
        for name in sorted(names):
            path = os.path.relpath(os.path.join(directory, name), ROOT)
            if name in ("package-lock.json", ".git") or (path.startswith(DATA_DIRS) and not name.endswith((".md", ".py"))):
                continue
            try:
                found[path] = (ROOT / path).read_text()
            except (UnicodeDecodeError, OSError):
                continue
    return found


def cpp_files():
    return {path: text for path, text in texts().items() if path.endswith((".h", ".cc"))}


def scripts(suffix, interpreter):
    """Returns the paths that end in `suffix`, or whose first line names an interpreter that matches the pattern."""
    return [path for path, text in texts().items() if path.endswith(suffix) or re.match(rf"#!.*\b({interpreter})\b", text)]


def line_of(text, offset):
    return text.count("\n", 0, offset) + 1
