// Outbox: the agent's way into the WAL of a running primary. PostgreSQL's WAL writer does each task as an errand
// (preload/outbox.h). It has ended before the shutdown checkpoint begins, behind which a record would be a PANIC.
//
// Ownership: header and folder outlive it. Errors: kUnavailable: no WAL writer, it failed, or gave no answer in ten seconds;
// kCanceled; kIo, kNoSpace. A task that was given up may be done yet, but before any later one. Threads: any, in turn.

#pragma once

#include <mutex>
#include <span>
#include <stop_token>

#include "base/bytes.h"
#include "base/lsn.h"
#include "base/result.h"
#include "vfs/arena.h"

namespace helium::vfs {

class Outbox {
 public:
  Outbox(ArenaHeader& header, int cache_dir_fd) : header_(header), cache_dir_fd_(cache_dir_fd) {}

  // Main data of logical messages. Returns a committed position behind them.
  Result<Lsn> deliver(std::span<const Bytes> messages, const std::stop_token& stop) { return run(OutboxTask::kDeliver, messages, stop); }
  // copied_lsn (pg/page_message.h) of pages that are copied from now on; committed.
  Result<Lsn> copy_position(const std::stop_token& stop);
  // Into files: preload/statistics.h.
  Result<Lsn> write_statistics(const std::stop_token& stop) { return run(OutboxTask::kWriteStatistics, {}, stop); }

 private:
  Result<Lsn> run(OutboxTask task, std::span<const Bytes> messages, const std::stop_token& stop);
  Status write(std::span<const Bytes> messages);
  Status wait_done(const std::stop_token& stop);

  ArenaHeader& header_;
  const int cache_dir_fd_;
  std::mutex mutex_;
};

}  // namespace helium::vfs
