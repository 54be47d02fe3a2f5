"""Checks the rules of docs/internals/style.md about the source tree that neither the compiler nor the linker checks."""

import collections
import graphlib
import posixpath
import re

import pytest

from sources import cpp_files, line_of, texts

pytestmark = pytest.mark.quick

FILES_PER_DIR_MAX = 44  # The guideline is 40. A directory that exceeds it by a tenth must be split.


def is_test_code(path):
    return path.endswith(("_test.cc", "_fuzz.cc")) or "/testing/" in path


def test_no_source_directory_is_too_large():
    sizes = collections.Counter(posixpath.dirname(path) for path in texts() if path.startswith(("src/", "tests/")))
    assert {directory: size for directory, size in sizes.items() if size > FILES_PER_DIR_MAX} == {}


def test_every_library_has_a_readme_and_unit_tests():
    libraries = [posixpath.dirname(path) for path in texts() if re.fullmatch(r"src/.*/CMakeLists.txt", path)]
    assert libraries
    assert [library for library in libraries if f"{library}/README.md" not in texts()] == []
    tests = [path for path in texts() if path.endswith("_test.cc")]
    assert [library for library in libraries if not any(test.startswith(library + "/") for test in tests)] == []


def test_services_include_only_their_own_and_common_headers():
    violations = []
    for path, text in cpp_files().items():
        if not path.startswith("src/") or is_test_code(path):
            continue
        service = path.split("/")[1]
        allowed = {"common", service} | ({"control", "node"} if service in ("cli", "control") else set())
        allowed |= {"compute", "diff"} if service == "follower" else set()  # It runs as an endpoint, and migrates schemas.
        violations += [f"{path} includes {header}" for header in re.findall(r'^#include "(.*)"', text, re.M)
                       if header.split("/")[0] not in allowed and not header.endswith(".pb.h")
                       and not (service in ("control", "cli") and header.startswith(("diff/file/", "diff/merge_report/", "diff/identities/")))]
    assert violations == []


def test_the_modules_of_the_control_plane_have_no_include_cycle():
    """A module is a header with its source file."""
    modules = graphlib.TopologicalSorter()
    for path, text in cpp_files().items():
        if found := re.fullmatch(r"src/((?:control|node)/.*)\.(?:h|cc)", path):
            modules.add(found[1], *set(re.findall(r'^#include "(.*)\.h"', text, re.M)) - {found[1]})
    assert list(modules.static_order())  # CycleError names the modules.


def test_no_header_opens_a_namespace_for_its_users():
    assert [path for path, text in cpp_files().items()
            if path.endswith(".h") and re.search(r"^using namespace", text, re.M)] == []


def test_mutexes_are_of_the_type_that_the_compiler_checks():
    assert [path for path, text in cpp_files().items()
            if re.search(r"std::(mutex|lock_guard)\b", text) and not path.endswith("base/threads/mutex.h")] == []


def test_every_member_mutex_says_what_it_guards():
    """A mutex appears in a GUARDED_BY, or its comment says which activity it "Serializes" or that it "protects no data"."""
    undocumented = []
    for path, text in cpp_files().items():
        if not path.startswith("src/") or is_test_code(path):
            continue
        for found in re.finditer(r"((?:^ *//.*\n)*)^ *(?:mutable )?Mutex (\w+)(.*)", text, re.M):
            comments, name = found[1] + found[3], found[2]
            is_explained = "Serializes" in comments or "protects no data" in comments
            if not is_explained and not re.search(rf"GUARDED_BY\([^()]*\b{name}\)", text):
                undocumented.append(f"{path}:{line_of(text, found.start(2))}: {name}")
    assert undocumented == []


def test_expensive_templates_are_compiled_once():
    """Use parse_json() and ProgramOptions."""
    assert [path for path, text in cpp_files().items() if re.search(r"json::parse\([^)]", text)] == ["src/common/base/text/json.cc"]
    assert [path for path, text in cpp_files().items()
            if "<CLI/" in text and not path.startswith("src/cli/")] == ["src/common/base/text/program_options.cc"]


def test_no_code_depends_on_the_level_of_optimization():
    """The precompiled header defines this macro even in units that are not optimized. Tests can use kSanitized."""
    assert [path for path, text in cpp_files().items() if "__OPTIMIZE__" in text] == []


def test_only_the_known_files_depend_on_the_network():
    """See docs/decisions/0087-what-depends-on-the-network.md before you add a file."""
    transport = """cli/offline/nodes/enable common/state/cluster_dir common/state/config common/state/endpoint control/admin/find_setting
        control/core/endpoints/registration control/core/endpoints/routes control/nodes/node_api control/nodes/node_rules
        control/nodes/route_feed node/daemons/front node/daemons/node_marker node/supervisor/key_renewal node/supervisor/marker_watch
        control/features/store_move/move_rules control/features/store_move/move_runner"""
    placement = """control/admin/storage_daemons control/clients/placement/choice control/clients/storage_api control/clients/timelines
        control/controller/node_overview control/controller/observation"""
    restore = "control/restore/cluster_restore control/restore/restored_config"
    upgrades_and_output = "control/admin/endpoint control/admin/nodes"
    found = {posixpath.splitext(path)[0].removeprefix("src/") for path, text in cpp_files().items()
             if not is_test_code(path) and re.search(r"\b(has_network|is_placement_manual)\(", text)}
    assert found == set(f"{transport} {placement} {restore} {upgrades_and_output}".split())
