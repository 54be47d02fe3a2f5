// Errands: what the agent needs to have done inside PostgreSQL, without a session (one would block DROP DATABASE, and could not
// be had at a shutdown). The WAL writer and the background writer do them when they are about to sleep.
//
// Errors: none; a server that lacks a function gives no answer. Source: PostgreSQL 14 to 18 procarray.h, twophase.h, xlog.h.

#pragma once

#include <cstdint>

namespace helium::vfs {

// From epoll_wait, in every process.
void do_errands();

// The write clock's sample (vfs/write_clock.h), if this is a process without transactions of its own. It may hold a buffer's
// lock: nobody waits for one under the locks that a sample takes.
void take_sample_if_asked();

// On a primary: of all that has been inserted.
uint64_t end_of_last_record();

// Asks the WAL writer to flush all WAL and waits up to two seconds for that. Does nothing on a standby. It is for
// callers that must return while the safekeepers have no quorum, because XLogFlush() cannot be interrupted.
void flush_wal_with_timeout();

}  // namespace helium::vfs
