"""A history has one Transaction for each attempt, as the client saw it. It is stored as JSON lines.

The outcome is `ok` (acknowledged), `fail` (certainly not committed) or `info` (no response, so possibly committed).
Times are nanoseconds of one monotonic clock. Operations are ("append", key, element) and ("r", key, list). The list is
None if the read got no response. An element is appended to a key only once in a history.
"""

import dataclasses
import json

OK, FAIL, INFO = "ok", "fail", "info"


@dataclasses.dataclass
class Transaction:
    process: int  # identifies a session; after an unknown outcome the client continues as a new process
    outcome: str
    invoked: int
    completed: int | None
    ops: list
    # Set for a read-only transaction on a server that did not yet know that it was replaced. Such a transaction may see
    # an old state, so real-time order and session order are not required of it.
    may_be_stale: bool = False
    note: str = ""

    def appends(self):
        return [(key, element) for kind, key, element in self.ops if kind == "append"]

    def reads(self):
        return [(key, value) for kind, key, value in self.ops if kind == "r" and value is not None]


def to_line(transaction):
    return json.dumps(dataclasses.asdict(transaction))


def from_line(line):
    fields = json.loads(line)
    fields["ops"] = [tuple(op) for op in fields["ops"]]
    return Transaction(**fields)


def load(path):
    with open(path) as lines:
        return [from_line(line) for line in lines if line.strip()]


def store(path, history):
    with open(path, "w") as out:
        out.writelines(to_line(transaction) + "\n" for transaction in history)
