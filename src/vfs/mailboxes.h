// Mailboxes: the agent's side of the process slots. Takes requests and hints, answers, and knows who waits for what since when.
//
// EAGAIN tells a process to ask again: its wait goes on. An answer to a process that is gone, or has gone on, is lost.
// Ownership: a view of the arena. Threads: any. Format: docs/formats/compute_shared_memory.md.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <vector>

#include "base/result.h"
#include "vfs/arena.h"
#include "vfs/cache_metrics.h"

namespace helium::vfs {

struct Waiter {
  uint32_t slot = 0;
  uint16_t ticket = 0;
  bool is_backup = false;  // the request was kFetchForBackup
};

// As a process wrote it: not to be trusted.
struct MailRequest {
  Waiter from;
  MailKind kind{};
  EntryRef entry;
  uint32_t blkno = 0;
};

class Mailboxes {
 public:
  explicit Mailboxes(Arena arena) : arena_(arena) {}

  std::optional<MailRequest> take();
  std::map<uint32_t, std::vector<BlockRange>> take_hints();  // by entry
  void reply(const Waiter& waiter, int error);
  static int errno_of(const Error& error);

  void reap_dead_processes();
  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Wait {
    MailRequest request;
    uint32_t pid = 0;
    Clock::time_point since;
    Clock::time_point goes_on_until;  // after EAGAIN
  };
  void note_taken(const MailRequest& request);
  ProcessWait describe(const Wait& wait, Clock::time_point now) const;

  const Arena arena_;

  mutable std::mutex mutex_;  // guards what follows
  std::vector<Wait> waits_;   // by slot: the last one
  uint64_t requests_ = 0;
  LatencyHistogram fetches_;
};

}  // namespace helium::vfs
