"""Builds the documentation site, and checks that scripts/docs finds dead links."""

import os
import re
import shutil
import subprocess

import pytest

from harness.cluster import ROOT


def run_docs(root, *arguments):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HELIUM_DOCS_")}
    return subprocess.run([root / "scripts" / "docs", *arguments], env=environment, text=True, capture_output=True)


def test_the_pages_have_no_dead_links():
    result = run_docs(ROOT, "check")
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.long
def test_the_site_builds_and_has_no_dead_links(tmp_path):
    result = run_docs(ROOT, "build", tmp_path)
    assert result.returncode == 0, result.stdout + result.stderr

    # scripts/docs has checked the links in the Markdown files. This checks what they were translated to.
    pages = {page: page.read_text() for page in tmp_path.resolve().rglob("*.html")}
    assert tmp_path / "project" / "changelog.html" in pages
    dead = []
    for page, html in pages.items():
        for path, anchor in set(re.findall(r'<(?:a|img) [^>]*?(?:href|src)="(?![a-z]+:)([^"#]*)#?([^"]*)"', html)):
            target = ((tmp_path if path.startswith("/") else page.parent) / path.lstrip("/")).resolve() if path else page
            if target.is_dir():
                target /= "index.html"
            if not target.exists() or (anchor and f'id="{anchor}"' not in pages[target]):
                dead.append(f"{page.relative_to(tmp_path)}: {path}#{anchor}")
    assert dead == []


@pytest.fixture
def small_repository(tmp_path):
    """A repository with the site's tools, an empty home page and an index that lists one page."""
    for directory in ("scripts", "tools/docs"):
        shutil.copytree(ROOT / directory, tmp_path / directory, ignore=shutil.ignore_patterns("*.md"))
    for directory in ("docs", "src"):
        (tmp_path / directory).mkdir()
    (tmp_path / "tools/docs/site/home.md").touch()
    (tmp_path / "docs/README.md").write_text("## Guides\n\n- [Page](page.md)\n")
    return tmp_path


def test_dead_links_dead_anchors_and_unlisted_pages_are_errors(small_repository):
    files = {
        "docs/page.md": "# A `b_c` (d's)\n\n[ok](#a-b_c-ds) [ok](../src) [x](gone.md) [x](#gone) [x](../src/gone.cc)\n"
                        "`[code](is-no-link.md)`\n",
        "docs/unlisted.md": "# Unlisted\n",
        "src/README.md": "[ok](../docs/page.md#a-b_c-ds) [x](../docs/page.md#gone)\n",
        "tools/docs/site/home.md": "link: /page\nlink: /gone\n",
    }
    for path, text in files.items():
        (small_repository / path).write_text(text)
    result = run_docs(small_repository)
    assert result.returncode == 1
    assert re.findall("error: .*", result.stderr) == [
        "error: docs/page.md: dead link gone.md",
        "error: docs/page.md: dead anchor #gone",
        "error: docs/page.md: dead link ../src/gone.cc",
        "error: src/README.md: dead anchor ../docs/page.md#gone",
        "error: docs/unlisted.md: not listed in docs/README.md",
        "error: tools/docs/site/home.md: dead link /gone",
    ]
