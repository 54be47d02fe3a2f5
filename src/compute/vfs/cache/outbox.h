// Outbox lets the agent write to the WAL of a running primary. PostgreSQL's WAL writer executes each task
// (preload/outbox.h). The WAL writer exits before the shutdown checkpoint begins, so no record is inserted after that
// point, which would cause a PANIC.
//
// Ownership: The header and the cache directory's descriptor must outlive it.
// Errors: kUnavailable if there is no WAL writer, the task failed, or there was no response within 60 seconds. Also
// kCanceled, kIo and kNoSpace. An abandoned task may still be executed, but always before any later task.
// Threads: Thread-safe. Tasks run one at a time.

#pragma once

#include <span>
#include <stop_token>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/arena.h"

namespace helium::vfs {

class Outbox {
 public:
  Outbox(ArenaHeader& header, int cache_dir_fd) : header_(header), cache_dir_fd_(cache_dir_fd) {}

  // Inserts one logical message record for each element, which is the record's main data. Returns a committed LSN after
  // the last record.
  Result<Lsn> insert_messages(std::span<const Bytes> messages, const std::stop_token& stop) {
    return run(OutboxTask::kDeliver, messages, stop);
  }
  // Returns the current end of WAL, after it has been committed. Page messages for pages that are read from the cache
  // after this call carry it as their copied_lsn (common/pg/page/page_message.h).
  Result<Lsn> copy_position(const std::stop_token& stop);
  // Makes PostgreSQL write its statistics to files (preload/postgres/statistics.h).
  Result<Lsn> write_statistics(const std::stop_token& stop) { return run(OutboxTask::kWriteStatistics, {}, stop); }

 private:
  Result<Lsn> run(OutboxTask task, std::span<const Bytes> messages, const std::stop_token& stop);
  Status write(std::span<const Bytes> messages);
  Status wait_for_completion(const std::stop_token& stop);

  ArenaHeader& header_;
  const int cache_dir_fd_;
  Mutex mutex_;  // Serializes the tasks, because the arena has fields for only one.
};

}  // namespace helium::vfs
