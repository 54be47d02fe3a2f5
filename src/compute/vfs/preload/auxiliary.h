// Makes auxiliary files durable through WAL. These are the files of replication slots and logical decoding
// (common/pg/files/auxiliary_file.h). When PostgreSQL syncs such a file, its contents are inserted into WAL as a
// logical message, and the sync returns when the quorum has the message. Removals are logged too.
//
// The process that saves the file inserts the record itself, using XLogInsert and related functions that the server
// exports to extensions. So the record is ordered with the process's other WAL and needs no connection. It takes only
// the WAL insertion locks, which PostgreSQL itself takes wherever it saves such a file. No record is written where
// PostgreSQL may not write one: while the server is not in production, or in a walsender that is being stopped. The
// agent writes such files to WAL after PostgreSQL has exited.
//
// Errors: Like fsync, the functions return -1 and set errno (EFBIG if the file is too large for a replication slot).
// PostgreSQL's own errors exit by longjmp, so nothing may be held across calls into PostgreSQL.
// Threads: Only the process's main thread.
// Source: PostgreSQL 14 to 18 slot.c (SaveSlotToPath, CreateSlotOnDisk, ReplicationSlotDropPtr), snapbuild.c
// (SnapBuildSerialize), rewriteheap.c, xloginsert.h, postmaster.c, pg_control.h.

#pragma once

#include <initializer_list>

#include "common/base/bytes.h"

namespace helium::vfs {

// Returns whether the postmaster has begun a shutdown.
bool postmaster_is_stopping();

// may_write_wal() returns whether this process may call insert_logical_message() and flush_wal() now.
// insert_logical_message() inserts a logical message record into WAL, and returns its end LSN.
bool may_write_wal();
uint64_t insert_logical_message(std::initializer_list<ByteView> main_data);
void flush_wal(uint64_t lsn);

// Handles fsync of a file or directory that holds neither blocks nor WAL. Returns 0, or -1 with errno.
int sync_auxiliary(int fd);
// Call these after a successful rename(from, …) or unlink(name).
void on_renamed(const char* from);
void on_unlinked(const char* name);

}  // namespace helium::vfs
