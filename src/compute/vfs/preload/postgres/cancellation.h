// Lets a cancel, a timeout or a termination end a wait for storage where PostgreSQL does not check for interrupts.
// docs/internals/file-layer.md, "Waiting, and being ended", describes the cases.
//
// Threads: Only the process's main thread.
// Source: PostgreSQL 14 to 18, utils/elog.h; 18, storage/aio.h and storage/aio_internal.h.

#pragma once

#include <sys/epoll.h>

#include <cstdint>

namespace helium::vfs {

// Returns how many of the open critical sections belong to PostgreSQL 18's I/O subsystem, which opens them around the
// read of a block. A failed read is no PANIC there: PostgreSQL records the errno and raises an ERROR afterwards.
uint32_t critical_sections_of_aio();

// Call this before returning ECANCELED to PostgreSQL. When PostgreSQL raises its ERROR about the failed call, the
// pending interrupt is raised instead, so that the client gets SQLSTATE 57014 or 57P01 and not an I/O error.
void report_failure_as_interrupt();
// Returns true between report_failure_as_interrupt() and PostgreSQL's next error.
bool has_canceled_call();

// Does epoll_wait(). If an exiting PostgreSQL 18 backend waits here for reads that its I/O workers cannot finish, the
// backend continues its exit without them, and the call does not return.
int epoll_wait_or_finish_exit(int set, epoll_event* events, int max_count, int timeout);

}  // namespace helium::vfs
