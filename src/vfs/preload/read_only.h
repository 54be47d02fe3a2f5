// A read-only endpoint (HELIUM_VFS_READ_ONLY): PostgreSQL stays in recovery, and nothing that it writes is kept.
//
// A promoted server would acknowledge commits that reach no safekeeper. So who asks for a promotion is refused, the startup
// process sees no request for one, and a process that syncs WAL of its own nevertheless ends the compute.
// Source: PostgreSQL 14 to 18 xlogfuncs.c (pg_promote), xlogrecovery.c (CheckPromoteSignal), reinit.c.

#pragma once

namespace helium::vfs {

bool is_read_only();

// Whether this name of the data directory must seem not to exist.
bool is_hidden(const char* name);
// Before a file is opened for writing: raises PostgreSQL's ERROR, and does not return, for pg_promote() and ALTER SYSTEM.
void refuse_if_for_primary(const char* name);
// In place of a sync of WAL: what a standby receives is committed already.
int sync_received_wal();
// True in the startup process before replay: it lists every database for unlogged relations, which it has none of.
bool is_before_replay();

}  // namespace helium::vfs
