// What the file layer does differently for a base backup, which reads files without any lock while other processes
// truncate and remove them. docs/internals/file-layer.md, "Base backups", has the rules.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 18, basebackup.c.

#pragma once

namespace helium::vfs {

// Returns true if the read in progress is one of a base backup.
bool is_backup_read();

// Call this after each read of a block file. It acts only in a base backup of a standby, which ends at the minimum
// recovery point. It raises that point to the replay position, because pages from storage may be as new as that.
void advance_end_of_backup();

}  // namespace helium::vfs
