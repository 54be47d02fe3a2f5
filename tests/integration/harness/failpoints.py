"""Sets the failpoints of the programs that a test starts. docs/internals/failpoints.md lists them."""

import os

VARIABLE = "HELIUM_FAILPOINTS"


def env(**changes):
    """Returns {VARIABLE: list}, with the failpoints of this process's environment and the changes.

    True sets a failpoint that takes no value, and False removes a failpoint."""
    items = [item for item in os.environ.get(VARIABLE, "").split(",") if item and item.partition("=")[0] not in changes]
    items += [name if value is True else f"{name}={value}" for name, value in changes.items() if value is not False]
    return {VARIABLE: ",".join(items)}


def assignment(**changes):
    """Returns the same as env(), as an argument for the program `env`."""
    return f"{VARIABLE}={env(**changes)[VARIABLE]}"


def patch(monkeypatch, **changes):
    """Applies the changes to all programs that start from now until the end of the test."""
    monkeypatch.setenv(VARIABLE, env(**changes)[VARIABLE])
