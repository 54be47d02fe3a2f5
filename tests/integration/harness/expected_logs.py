"""WARN and ERROR messages that a kind of fault may cause. A test passes one of these lists to `cluster.expect_log()`.

No list contains a message that reports damaged or wrong data, so such a message fails every test that did not name it.
"""

# A pageserver or a majority of the safekeepers was stopped, killed or cut off while something needed it.
STORAGE_UNAVAILABLE = [
    "the last state of statistics, slots and sequences",
    "operation will be retried",
    "housekeeping failed and will be retried",
]

# A copy of a followed branch is imported. The hidden timeline that it has read expires after 30 s, and its deletion waits for the import.
DELETION_DURING_IMPORT = ["operation will be retried.*an import is running"]

# A second primary was started on a branch, or its start was interrupted.
TAKE_OVER = [
    "promised a later term that no compute won",
    "the last state of statistics, slots and sequences",
    "could not (fetch a block|look up relations).*was superseded by term",
]

# The disk of a safekeeper is full.
SAFEKEEPER_DISK_FULL = [
    "could not prepare the next WAL segment",
    "could not save WAL positions in the control file",
    "No space left on device",
]
