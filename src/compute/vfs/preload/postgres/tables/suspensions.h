// Lets a merge switch off a table's triggers and forced row security without blocking its readers and writers.
//
// ALTER TABLE locks the table so that no other session works with its old definition. A merge restores the definition
// before it commits, so it needs no such lock. It says so with a comment that repeats the statement in numbers:
//
//   /* helium: without blocking: TABLE TRIGGER STATE */ ALTER TABLE ONLY t DISABLE TRIGGER audit
//
// TABLE and TRIGGER are OIDs, and STATE is the new pg_trigger.tgenabled. If TRIGGER is 0, STATE is the new
// pg_class.relforcerowsecurity. This code then updates the catalog under a ROW EXCLUSIVE lock, instead of running the
// statement. As for the statement, the role must own the table. It cannot change the triggers of constraints.
//
// Threads: Only the process's main thread. Source: PostgreSQL 14 to 19 trigger.c, tablecmds.c, inval.h, lmgr.h.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster, after it has initialized its settings.
void install_suspension_hook();

}  // namespace helium::vfs
