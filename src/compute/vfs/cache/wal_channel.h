// WalChannel is the agent's side of the arena fields through which PostgreSQL reports WAL writes and waits for the
// safekeeper quorum. docs/internals/file-layer.md, "WAL", describes the protocol.
//
// Threads: Thread-safe.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>

#include "common/base/lsn.h"
#include "common/io/fd.h"

namespace helium::vfs {

struct ArenaHeader;

class WalChannel {
 public:
  explicit WalChannel(ArenaHeader& header);

  // Returns the wakeup eventfd, which PostgreSQL inherits. It is signaled during sleep() when a process syncs WAL, or
  // when much WAL was written without a sync.
  int wakeup_fd() const { return wakeup_fd_.get(); }

  // `seq` counts the writes to files in pg_wal. `written_upto` is the end of the highest byte ever written.
  // `insert_upto` is PostgreSQL's insert position just before write `seq`, or a later position.
  struct WriteState {
    uint64_t seq = 0;
    Lsn written_upto;
    Lsn insert_upto;
  };
  WriteState write_state() const;
  // Calls `wait_for_wakeup`, which should block until the eventfd is signaled, and returns true. Returns false without
  // calling it if the sequence number is already above `after_seq`.
  bool sleep(uint64_t after_seq, const std::function<void()>& wait_for_wakeup);
  // Like sleep(), for callers without an event loop. Returns the current values.
  WriteState wait(uint64_t after_seq, std::chrono::milliseconds timeout);
  // Completes every fdatasync that started when the sequence number was at most `seq`. The published value never
  // decreases. Costs one store, plus one wakeup if a process is waiting.
  void publish_flushed(uint64_t seq);
  // Reports that write `seq` left a record incomplete which the flush may need. The process that waits in fdatasync
  // then writes the last WAL page again, with a new sequence number, until the record is complete. `seq` must not have
  // been published as flushed.
  void publish_incomplete(uint64_t seq);
  // Returns the highest sequence number that a process has waited for in fdatasync, or 0 if none has. It is a hint for
  // batching.
  uint64_t requested_flush_seq() const;
  // Sets how long a sync spins before it sleeps. Initially it does not spin.
  void set_spin_limit(std::chrono::microseconds limit);
  struct Counts {
    uint64_t syncs = 0;
    uint64_t spins = 0;          // Syncs that spun.
    uint64_t spin_timeouts = 0;  // Spins that timed out.
  };
  Counts counts() const;
  // Signals the eventfd to interrupt a sleeping thread.
  void wake_waiter();

 private:
  ArenaHeader& header_;
  const Fd wakeup_fd_;
  std::atomic<bool> interrupted_ = false;
};

}  // namespace helium::vfs
