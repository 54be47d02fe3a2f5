"""Prints the logs of a failed test, whose cluster is about to be deleted."""

import re


def print_logs(directory, paths):
    """Prints the end of each log in `paths`, which are below `directory`. ./check repeats the warnings and errors in its report."""
    for path in paths:
        try:
            lines = path.read_text(errors="replace").splitlines()
        except FileNotFoundError:  # The endpoint of a job was removed meanwhile.
            continue
        print(f"--- {path.relative_to(directory)}, last lines")
        print("\n".join(lines[-25:]))
        for line in [line for line in lines if re.search(r'"WARN"|"ERROR"|PANIC|by signal|PostgreSQL crashed, restarting', line)][-4:]:
            print(f"warning or error: {path.relative_to(directory)}: {line[:400]}")
