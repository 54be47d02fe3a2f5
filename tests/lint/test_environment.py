"""Checks that an environment variable is either documented for operators or a failpoint, which packages do not have."""

import re

import pytest

from sources import cpp_files, texts

pytestmark = pytest.mark.quick

FAILPOINTS = "src/common/failpoints/enabled.cc"
TEST_CODE = re.compile(r"_(test|fuzz|bench)\.cc$|/(testing|sim)/")


def test_the_reference_has_every_variable_that_product_code_names():
    documented = set(re.findall(r"`(HELIUM_\w+)`", texts()["docs/reference/configuration.md"]))
    found = {(path, name) for path, text in cpp_files().items() if path.startswith("src/") and not TEST_CODE.search(path)
             for name in re.findall(r'"(HELIUM_\w+)["=]', text)}
    assert {(path, name) for path, name in found if name not in documented} == {(FAILPOINTS, "HELIUM_FAILPOINTS")}


def test_the_list_of_failpoints_is_complete():
    names = re.findall(r'\{Failpoint::\w+, "(\w+)"', texts()[FAILPOINTS])
    assert names and names == re.findall(r"^\| `(\w+)", texts()["docs/internals/failpoints.md"], re.M)
