// What the file layer does differently for a base backup, which reads files without any lock while other processes
// truncate and remove them. docs/internals/file-layer.md, "Base backups", has the rules.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 18, basebackup.c.

#pragma once

namespace helium::vfs {

// Returns true if the read in progress is one of a base backup.
bool is_backup_read();

// Call this before lstat(name). A backup of a standby ends at the minimum recovery point in pg_control, which it sends
// last. This raises that point to the replay position, because pages from storage may be as new as that.
void before_backup_of_control_file(const char* name);

}  // namespace helium::vfs
