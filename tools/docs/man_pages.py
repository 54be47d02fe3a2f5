"""Writes the manual pages helium(1) and helium-COMMAND(1) from the help texts of a `helium` program.

Usage: man_pages.py PROGRAM DIRECTORY. scripts/package runs it. The pages use the macros of man(7).
"""

import functools
import pathlib
import re
import subprocess
import sys

from cli_reference import argument_rows, entries

DOCS_DIR = "/usr/share/doc/helium/docs/"

CLOSING_SECTIONS = rf""".SH ENVIRONMENT
.TP
.B HELIUM_REPO_DIR
The directory of the cluster.
.TP
.B HELIUM_CONTEXT
The remote server to work with. See
.BR helium-context (1).
.SH EXIT STATUS
The status is 0 after success, 1 after an error, and 2 after wrong usage.
.SH EXAMPLES
.EX
helium init
helium start
psql "$(helium project create shop)"
.EE
.SH SEE ALSO
The tutorials, guides and reference pages are in {DOCS_DIR}.
"""


def roff(text):
    """Converts a line of help text, in which argument_rows() may have put Markdown, to roff."""
    text = re.sub(r"\[(.*?)\]\(\.\./.*?\)", DOCS_DIR + r"\1", text).replace("\\", r"\e").replace("-", r"\-")
    return r"\&" + re.sub(r"\*\*(.*?)\*\*|`(.*?)`", lambda found: rf"\fB{found[1] or found[2]}\fR", text)


@functools.cache
def output_of(*command):
    return subprocess.check_output(command, text=True)


def help_of(program, words):
    """Returns a command's description, its usage line and its whole help text."""
    text = output_of(program, *words, "--help" if words else "--help-all")
    description, usage = re.match(r"(.*?)\nUsage: (.*?)\n", text, re.S).groups()
    return " ".join(description.split()), " ".join(["helium", *words]) + usage[usage.index(" [OPTIONS]"):].upper(), text


def list_lines(rows):
    return [line for term, description in rows for line in (".TP", roff(term), roff(description))]


def command_lines(program, words):
    """Returns the description and the arguments of a command, and a subsection for each of its subcommands."""
    description, _, text = help_of(program, words)
    lines = [roff(description), *list_lines(argument_rows(text))]
    for name, _ in entries(text, "Subcommands"):
        lines += [f'.SS "{roff(help_of(program, [*words, name])[1])}"', *command_lines(program, [*words, name])]
    return lines


def write_page(program, directory, words, body):
    name = "-".join(["helium", *words])
    description, usage, _ = help_of(program, words)
    version = output_of(program, "--version").strip()
    summary = re.split(r"[.:](?: |$)", description)[0]
    head = [f'.TH {name.upper()} 1 "" "{version}" "Helium Manual"', ".SH NAME", rf"{name} \- {roff(summary)}",
            ".SH SYNOPSIS", roff(usage), ".SH DESCRIPTION"]
    (directory / f"{name}.1").write_text("\n".join(head + body) + "\n")


def write_pages(program, directory):
    directory.mkdir(parents=True, exist_ok=True)
    description, _, text = help_of(program, [])
    commands = entries(text, "Subcommands")
    overview = list_lines((f"`helium-{name}`(1)", summary) for name, summary in commands)
    write_page(program, directory, [], [roff(description), ".SH COMMANDS", *overview, CLOSING_SECTIONS.strip()])
    for name, _ in commands:
        write_page(program, directory, [name], [*command_lines(program, [name]), ".SH SEE ALSO", ".BR helium (1)"])


if __name__ == "__main__":
    write_pages(sys.argv[1], pathlib.Path(sys.argv[2]))
