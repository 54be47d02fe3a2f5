"""Searches for the words that Helium used to have in place of the standard terms (docs/internals/style.md)."""

import re

import pytest

from sources import cpp_files, line_of, texts

pytestmark = pytest.mark.quick

# Retired everywhere: in names, comments, messages and pages. Each pattern is followed by the term to use.
RETIRED = {
    "(sub)?folders?": "directory",
    "(im)?patien(ce|t)": "timeout",
    "troubles?": "error",
    "mend(s|ed|ing)?": "fix",
    "anew": "again",
    "strangers?": "unauthenticated client",
    "lobby": "limiter of unauthenticated connections",
    "rivals?": "conflicting primary",
    "chores?": "periodic task",
    "errands?": "backend task",
    "bells?": "wakeup descriptor",
    "leash": "cancel pipe",
    "census": "statistics",
    "doors?": "listener",
    "doorman": "suspend controller",
    "caretaker": "maintenance",
    "heritage": "restart state, or ancestor view",
    "offshoots?": "branch",
    "sieve": "filter",
    "news": "update",
    "tenths": "a percentage",
}

# Ordinary English in a sentence, but retired in C++ names.
RETIRED_IN_NAMES = {
    "ask(s|ed|ing)?": "request",
    "answer(s|ed|ing)?": "response",
    "tells?|told": "notify",
    "hear|heard": "receive",
    "says?|said": "print",
    "look(s|ed|ing)?": "poll, or check",
    "room": "free space",
    "kept": "saved, or retained",
    "life|lives": "run, or incarnation",
    "pace": "rate",
    "doubts?": "check",
}

# Names that users, stored files or other programs depend on, so they cannot change.
FIXED_NAMES = [
    # The standard term "look up".
    r"look_?[uU]p|Look[uU]p",
    # Command-line options.
    r"--cluster-folder\b",
    # Environment variables.
    r"\bHELIUM_VFS_BELL_FD\b",
    # The protocol parameter and HTTP header that has the cluster's directory.
    r"\bhelium-cluster-folder\b",
    # JSON keys and log fields, quoted in code or in a page.
    r'"(cluster_)?folder"|`(cluster_)?folder`',
    r'"trouble"',
]

WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")  # splits snake_case and CamelCase names too
COMMENT_OR_STRING = re.compile(r"""//.*|R"(\w*)\((?s:.*?)\)\1"|'(\\.|[^'\\\n])'|"(\\.|[^"\\\n])*\"""")


def blank(pattern, text):
    """Replaces each match with spaces, so that line numbers do not change."""
    return re.sub(pattern, lambda found: re.sub(r".", " ", found[0]), text)


def find_retired(text, retired):
    """Returns (line, word, replacement) for each retired word in `text`."""
    any_retired = re.compile("|".join(retired), re.I)
    replacements = {word: replacement for word in filter(any_retired.fullmatch, set(WORD.findall(text)))
                    for pattern, replacement in retired.items() if re.fullmatch(pattern, word.lower())}
    if not replacements:
        return []
    text = blank("|".join(FIXED_NAMES), text)
    return [(line_of(text, found.start()), found[0], replacements[found[0]])
            for found in WORD.finditer(text) if found[0] in replacements]


def check(files, retired):
    findings = [f"{path}:{line}: '{word}': use '{replacement}'"
                for path, text in files.items() for line, word, replacement in find_retired(text, retired)]
    if findings:
        pytest.fail("\n".join(findings), pytrace=False)


def test_the_search_finds_words_inside_names_but_not_inside_other_words():
    text = "kVotePatience troubleshooting recommend\ndata_folder_ HELIUM_BELL"
    assert [(line, word) for line, word, _ in find_retired(text, RETIRED)] == [(1, "Patience"), (2, "folder"), (2, "BELL")]


def test_no_file_has_a_retired_word():
    files = {path: f"{text} {path}" for path, text in texts().items() if path != "tests/lint/test_words.py"}
    check(files, RETIRED)


def test_no_cpp_name_has_a_retired_word():
    check({path: blank(COMMENT_OR_STRING, text) for path, text in cpp_files().items()}, RETIRED_IN_NAMES)
