"""Names the anomalies and defines which consistency model forbids which."""

import dataclasses

# Anomalies that are visible in single reads and writes.
UNKNOWN_ELEMENT = "unknown-element"        # an element was read but never appended
DUPLICATE_ELEMENT = "duplicate-element"    # an element appears twice in one list
INCOMPATIBLE_ORDER = "incompatible-order"  # neither of two reads of a key is a prefix of the other
LOST_APPEND = "lost-append"                # an acknowledged append is missing from a later read
G1A = "G1a"                                # a read saw an append of an aborted transaction
G1B = "G1b"                                # a read ended at an append that was not its transaction's last to that key
INTERNAL = "internal"                      # a transaction's read disagrees with what it read or appended before
LOST_UPDATE = "lost-update"                # two transactions read one version of a key, and both appended to it
# Cycles.
G0 = "G0"                      # only ww edges
G1C = "G1c"                    # ww and wr edges
G_SINGLE = "G-single"          # exactly one rw edge
G_NONADJACENT = "G-nonadjacent"  # several rw edges, no two of them adjacent
G2 = "G2-item"                 # several rw edges

PROCESS, REALTIME = "-process", "-realtime"  # suffixes: the cycle needs session order or real-time order

_READ_COMMITTED = {UNKNOWN_ELEMENT, DUPLICATE_ELEMENT, INCOMPATIBLE_ORDER, G1A, G1B, G0, G1C}
_SNAPSHOT = _READ_COMMITTED | {INTERNAL, LOST_UPDATE, G_SINGLE, G_NONADJACENT}
_SERIALIZABLE = _SNAPSHOT | {G2}


def _with_realtime_variants(names):
    return names | {LOST_APPEND} | {name + order for name in names for order in (PROCESS, REALTIME)}


FORBIDDEN = {
    "read committed": _READ_COMMITTED,
    "snapshot isolation": _SNAPSHOT,
    "serializable": _SERIALIZABLE,
    "strong snapshot isolation": _with_realtime_variants(_SNAPSHOT),  # a snapshot holds all that was acknowledged before
    "strict serializable": _with_realtime_variants(_SERIALIZABLE),    # the serial order agrees with time
}


@dataclasses.dataclass
class Anomaly:
    name: str
    text: str  # a readable explanation, transaction by transaction
    transactions: list

    def __str__(self):
        return f"{self.name}: {self.text}"


class Report:
    def __init__(self, anomalies, transactions, edges):
        self.anomalies = anomalies
        self.transactions = transactions
        self.edges = edges

    def names(self):
        return {anomaly.name for anomaly in self.anomalies}

    def violations(self, model):
        return [anomaly for anomaly in self.anomalies if anomaly.name in FORBIDDEN[model]]

    def models(self):
        """Returns the models that this history satisfies."""
        return [model for model in FORBIDDEN if not self.violations(model)]
