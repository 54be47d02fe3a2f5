"""Holds a transaction between its commit record and the removal of its files, until the pageserver has that record."""

import concurrent.futures
import contextlib

from harness.cluster import wait_until

# With these settings, only a session that turns synchronous_commit on waits for a standby that never comes.
SETTINGS = {"synchronous_standby_names": "nobody", "synchronous_commit": "local", "autovacuum": "off"}


@contextlib.contextmanager
def held_commit(endpoint, statement):
    """The statement must succeed without a warning, except for the one about the canceled wait."""
    warnings = []
    with endpoint.connect() as session, endpoint.connect() as observer, concurrent.futures.ThreadPoolExecutor() as pool:
        session.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
        session.execute("SET synchronous_commit = on")
        pid = session.info.backend_pid
        running = pool.submit(session.execute, statement)
        is_held = f"SELECT count(*) FROM pg_stat_get_activity({pid}) WHERE wait_event = 'SyncRep'"
        try:
            wait_until(lambda: running.done() or observer.execute(is_held).fetchone()[0], 60, "the commit to block")
            assert not running.done(), running.result()
            endpoint.cluster.wait_for_ingest(endpoint.lsn())
            yield
        finally:
            observer.execute(f"SELECT pg_cancel_backend({pid})")
        running.result()
    assert warnings == ["canceling wait for synchronous replication due to user request"], statement
