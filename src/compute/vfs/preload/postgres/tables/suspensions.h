// Lets a merge switch off what would change or refuse its rows, without blocking the table's readers and writers.
//
// ALTER TABLE locks a table so that no other session works with its old definition. A merge restores the definition
// before it commits, so it needs no such lock. It sends these statements, which have no effect on stock PostgreSQL:
//
//   SET LOCAL helium_merge.suspend = 'triggers OID'    the triggers, rules and forced row security of a table
//   SET LOCAL helium_merge.suspend = 'identities OID'  GENERATED ALWAYS of a table's identity columns
//   SET LOCAL helium_merge.suspend = 'index OID'       the check after each row; it moves to the end of the statement
//   SET LOCAL helium_merge.suspend = 'nothing'         restores all of them
//
// This code then updates the catalog under a ROW EXCLUSIVE lock. It does nothing unless the role owns the table, and it
// never disables a constraint. While an index is deferred, ON UPDATE CASCADE of its foreign keys acts as NO ACTION,
// because the merge writes the referring rows itself.
//
// Errors: PostgreSQL's ERROR inside a savepoint, above READ COMMITTED, for DDL while an index is deferred, and at the
// commit of a transaction that has not restored everything. Threads: Only the process's main thread. Source: PostgreSQL
// 14 to 19 constraint.c, pg_trigger.h, inval.h, xact.h.

#pragma once

namespace helium::vfs {

// Call this once in the postmaster, after it has initialized its settings.
void install_suspension_hook();

}  // namespace helium::vfs
