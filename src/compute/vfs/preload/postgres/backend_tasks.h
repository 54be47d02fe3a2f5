// Runs the tasks that the agent needs done inside PostgreSQL. They use no session, because a session would block DROP
// DATABASE and is not available during a shutdown. The WAL writer and the background writer run them when they are
// about to sleep.
//
// Errors: None. If the server lacks a required function, the task gets no response.
// Source: PostgreSQL 14 to 18 procarray.h, twophase.h, xlog.h.

#pragma once

#include <cstdint>

namespace helium::vfs {

// Runs pending tasks. The epoll_wait hook calls it in every process.
void run_backend_tasks();

// Takes a requested sample for the write clock (compute/vfs/eviction/write_clock.h), if this process runs no
// transactions of its own. The caller may hold a buffer lock, because no process waits for a buffer lock while it holds
// the locks that a sample takes.
void take_sample_if_requested();

// Returns the end LSN of the last inserted record. Valid only on a primary.
uint64_t end_of_last_record();

// Makes the WAL writer flush all WAL, and waits up to two seconds for that. Does nothing on a standby. It is for
// callers that must return while the safekeepers have no quorum, because XLogFlush() cannot be interrupted.
void flush_wal_with_timeout();

}  // namespace helium::vfs
