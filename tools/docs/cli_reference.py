"""Writes docs/reference/cli.md from the help texts of the `helium` program that the first argument names.

`scripts/docs generate` runs it. It parses the help format of CLI11, in which descriptions start at a fixed column.
"""

import pathlib
import re
import subprocess
import sys

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs" / "reference" / "cli.md"
DESCRIPTION_COLUMN = 30

INTRODUCTION = """\
# Command reference

<!-- Generated from `helium --help` by `scripts/docs generate`. Do not edit. -->

This page lists all commands and options of `helium`. `helium COMMAND --help` prints the same text.

- The command works on the cluster in `.helium` in the current directory, or in `$HELIUM_REPO_DIR` if that is set.
  With the Debian package, root [otherwise uses](packages.md#the-debian-package) `/var/lib/helium/cluster`.
  [Configuration](configuration.md) lists the other environment variables.
- Commands with the option `--context` also work with a [remote server](../guides/command-line.md#use-a-remote-server).
  The others work only on the server.
- In command names, a *tenant* is a project and a *timeline* is a branch.
- Commands that work on a project take `--project` or `--tenant-id`, with the project's id or name. Without it, they
  use the default project.
- A time is relative, like `'10 minutes ago'`, or includes its time zone, like `'2026-11-22 06:00:00+00'`. An LSN looks
  like `0/16F9A00`.
- Stop a branch's endpoints before you restore, reset, archive or delete it with `helium timeline`.
- Errors go to stderr. The exit status is 1 after an error, and 2 after wrong usage. `helium doctor` and `helium verify`
  also exit with status 1 if they find a problem, and `helium stop` does after an
  [unclean stop](../concepts/scale-to-zero.md#an-unclean-stop).
"""

# For example: "-m,--mode fast|immediate=fast" or "--lsn TEXT REQUIRED Excludes: --at --hot-standby"
SIGNATURE = re.compile(r"(?P<name>[^ =]+)(?: (?P<type>.+?))??(?:=(?P<default>[^A-Z ]\S*))?(?P<repeats> \.\.\.)?"
                       r"(?P<required> REQUIRED)?(?: Needs: (?P<needs>.*?))?(?: Excludes: (?P<excludes>.*))?")


def entries(help_text, heading):
    """Returns (signature, description) for each entry under a heading such as "Options"."""
    section = re.search(rf"^{heading}:\n((?:  .*\n)*)", help_text, re.M)
    found = []
    for entry in re.findall(r"^  \S.*\n(?:   .*\n)*", section[1] if section else "", re.M):
        first, *rest = entry.splitlines()
        if rest and "  " not in first.strip():
            signature, description = first, rest  # A long signature has its own line.
        else:
            signature, description = first[:DESCRIPTION_COLUMN], [first[DESCRIPTION_COLUMN:], *rest]
        found.append((signature.strip(), " ".join(line.strip() for line in description)))
    return found


def markdown(text):
    """Formats options and quoted text as code, and the paths of pages as links."""
    text = re.sub(r"(?<!\w)'([^']+)'(?!\w)|(?<![\w-])(--[a-z][a-z0-9-]*|\S*[*<~$_]\S*[\w/)])",
                  lambda found: found[0] if "docs/" in found[0] else f"`{found[1] or found[2]}`", text)
    return re.sub(r"docs/(\S+\.md)", r"[\1](../\1)", text)


def value_text(type_name):
    if choices := re.search(r"\{(.*)\}", type_name):
        return choices[1].replace(",", "|")
    if "INT" in type_name:
        return "PORT" if "PORT" in type_name else "N"
    return "FILE" if "FILE" in type_name else type_name.split()[0]


def option_row(signature, description):
    option = SIGNATURE.fullmatch(signature)
    if not option:
        raise ValueError(f"could not parse the option '{signature}'")
    name = option["name"].replace(",", ", ")
    if not name.startswith("-"):
        name = name.upper()
    elif option["type"]:
        name += " " + value_text(option["type"])
    sentences = ["**Required.**" if option["required"] else "", markdown(description)]
    for group, text in (("default", "Default: {}."), ("needs", "Requires {}."), ("excludes", "Cannot be combined with {}.")):
        if option[group]:
            # CLI11 lists related options in the order of their addresses, which can differ between runs.
            sentences.append(text.format(", ".join(f"`{word}`" for word in sorted(option[group].split()))))
    return f"`{name}`", " ".join(filter(None, sentences))


def argument_rows(help_text):
    positionals = [option_row(*entry) for entry in entries(help_text, "Positionals")]
    options = [option_row(*entry) for entry in entries(help_text, "Options") if entry[0] != "-h,--help"]
    # CLI11 lists an argument twice if it can be given both by position and by name.
    aliases = {description: f"Another way to pass {name}." for name, description in positionals}
    return positionals + [(name, aliases.get(description, description)) for name, description in options]


def table(heading, rows):
    lines = [f"| {heading} | Description |", "| --- | --- |"]
    lines += ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in rows]
    return "\n".join(lines) if rows else ""


def command_blocks(program, words):
    """Yields the Markdown blocks for a command and its subcommands."""
    help_text = subprocess.check_output([program, *words, "--help" if words else "--help-all"], text=True)
    command = " ".join(["helium", *words])
    subcommands = entries(help_text, "Subcommands")
    if words:
        description, usage = re.match(r"(.*?)\nUsage: (.*?)\n", help_text, re.S).groups()
        full_syntax = re.search(r"^Full syntax: (.*)", help_text, re.M)
        yield f"{'#' * (len(words) + 1)} {command}"
        yield markdown(description)
        if not subcommands or "Positionals:" in help_text:
            usage = command + usage[usage.index(" [OPTIONS]"):].upper()
            yield f"```text\n{full_syntax[1] if full_syntax else usage}\n```"
        yield table("Argument", argument_rows(help_text))
    yield table("Command", [(f"[`{command} {name}`](#{command.replace(' ', '-')}-{name})", markdown(description))
                            for name, description in subcommands])
    for name, _ in subcommands:
        yield from command_blocks(program, [*words, name])


def render(program):
    return "\n\n".join(filter(None, [INTRODUCTION.strip(), *command_blocks(program, [])])) + "\n"


if __name__ == "__main__":
    PAGE.write_text(render(sys.argv[1]))
