// Makes WAL cover every value of a sequence whose file the committing transaction has created.
//
// A sequence's log_cnt counts the further values that WAL already covers. nextval() returns them without a record.
// CREATE DATABASE (STRATEGY wal_log), SET LOGGED and ALTER SEQUENCE copy log_cnt into a new file, for which WAL covers
// no such values. Stock PostgreSQL saves them with its next checkpoint, but a checkpoint saves no page in Helium.
// See docs/decisions/0018-wal-for-new-files.md.
//
// Errors: those of PostgreSQL's buffer manager, which leave by longjmp and abort the transaction.
// Threads: the process's only thread.
// Source: PostgreSQL 14 to 18 sequence.c (nextval_internal, do_setval), bufmgr.h, xloginsert.h.

#pragma once

#include "compute/vfs/shared/path_map.h"

namespace helium::vfs {

// If the file is a logged sequence that has been used, sets log_cnt to 0 in its shared buffer and logs the page, as
// setval() to its present value would. Does nothing for other files, or for files that no longer exist.
// Precondition: the transaction created the file and is about to commit or prepare, so no other session can use it.
void log_if_sequence(const MappedPath& file);

}  // namespace helium::vfs
