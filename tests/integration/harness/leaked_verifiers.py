"""Searches the bytes that a role with REPLICATION can read from a branch for password verifiers."""

import pathlib
import subprocess
import tempfile

import psycopg

from harness.cluster import PG_BIN

VERIFIERS = "SELECT array_agg(DISTINCT rolpassword) FROM pg_authid WHERE rolpassword <> '' AND rolname <> 'cloud_admin'"


def current_wal_segment(uri):
    with psycopg.connect(uri) as session, tempfile.TemporaryDirectory() as directory:
        [end] = session.execute("SELECT (pg_current_wal_flush_lsn() - 1)::text").fetchone()
        subprocess.run([PG_BIN / "pg_receivewal", "-d", uri, "-D", directory, "--no-loop", "--no-sync", "--endpos", end], check=True)
        return b"".join(path.read_bytes() for path in pathlib.Path(directory).iterdir())


def leaked_secrets(branch, content, secrets):
    """Returns those of `secrets` that are in `content`. It must have the owner's new verifier, which shows that the search works."""
    assert branch.sql("SELECT rolpassword FROM pg_authid WHERE rolname = user")[-40:].encode() in content
    return [each for each in secrets if each[-40:].encode() in content]
