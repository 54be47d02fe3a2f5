// Tracks the relation files and database directories that a transaction creates or removes, and writes the WAL that
// PostgreSQL omits for them because it relies on its own disk. docs/internals/files-without-wal.md lists all such
// places.
//
// The file layer reports the calls below. The first one in a process registers a transaction callback with PostgreSQL.
// The callback logs new sequences before the commit (new_sequences.h), and flushes WAL after a transaction that
// removed files, so that storage has removed them too when the client gets its response.
//
// All functions do nothing outside a transaction, and therefore in the startup process and in other programs.
// Ownership: the list of files is in PostgreSQL's TopTransactionContext.
// Errors: those of PostgreSQL (out of memory, out of transaction ids), which leave by longjmp. Callers hold nothing.
// Threads: the process's only thread.
// Source: PostgreSQL 14 to 18 xact.c (RecordTransactionAbort), catalog.c (GetNewRelFileNumber), copydir.c,
// dbcommands.c (movedb, movedb_failure_callback, dbase_redo).

#pragma once

#include "compute/vfs/shared/path_map.h"

namespace helium::vfs {

// Called after access() found no file of this name, which is how PostgreSQL picks the number of a new relation file.
// Assigns an id to the current (sub)transaction: without an id, a rollback removes the file and writes no record.
// `caller` is the return address of access(); only calls from PostgreSQL's own program count.
void note_unused_file_name(const MappedPath& file, const void* caller);

// Called before a block file is opened with O_CREAT.
void note_creating_file(const MappedPath& file);

// Called before a database's directory is created, and before one is listed.
void note_creating_database(const MappedPath& directory);
void note_listing_database(const MappedPath& directory);

// Called after a database's directory was removed. Logs the removal if the directory is the target of a failed
// ALTER DATABASE SET TABLESPACE whose copy is already in WAL. Otherwise PostgreSQL logs it.
void note_removed_database(const MappedPath& directory);

}  // namespace helium::vfs
