// Support for read-only endpoints (HELIUM_VFS_READ_ONLY), on which PostgreSQL stays in recovery and nothing that it
// writes is saved.
//
// A promoted server would acknowledge commits that reach no safekeeper. So requests for a promotion are refused, and
// the promote signal file is hidden from the startup process. If a process syncs WAL of its own anyway, the compute is
// terminated.
// Source: PostgreSQL 14 to 18 xlogfuncs.c (pg_promote), xlogrecovery.c (CheckPromoteSignal), reinit.c.

#pragma once

namespace helium::vfs {

bool is_read_only();

// Returns whether this file of the data directory must appear not to exist.
bool is_hidden(const char* name);
// Call it before a file is opened for writing. On a read-only endpoint, it raises PostgreSQL's ERROR for the files of
// pg_promote() and ALTER SYSTEM, and then does not return.
void reject_if_primary_only(const char* name);
// Replaces a sync of WAL. There is nothing to wait for, because the WAL that a standby receives is already committed.
int sync_received_wal();
// Returns true in the startup process before replay begins. At that stage PostgreSQL lists every database directory to
// find unlogged relations to reset. A read-only endpoint has none, so these listings need no lookup in storage.
bool is_before_replay();

}  // namespace helium::vfs
