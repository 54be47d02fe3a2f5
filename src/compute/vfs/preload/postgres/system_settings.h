// Validates and saves the settings of ALTER SYSTEM. PostgreSQL writes postgresql.auto.conf.tmp, syncs it, renames it
// and syncs it again. The first sync refuses settings that Helium manages, and writes a copy next to the data
// directory. The second sync renames the copy to the name under which the agent finds it at the next start
// (compute/agent/saved_state/saved_settings.h).
//
// Errors: Like fsync, -1 and errno. A refusal exits through PostgreSQL's ereport(ERROR), so nothing may be held across
// it.
// Threads: Only the process's main thread.
// Source: PostgreSQL 14 to 18 guc.c (AlterSystemSetConfigFile), fd.c (durable_rename), elog.h.

#pragma once

namespace helium::vfs {

// Handles fsync if `fd` is one of the files of ALTER SYSTEM, and stores the outcome in `result`. Returns false for any
// other file.
bool sync_system_settings(int fd, int& result);

}  // namespace helium::vfs
