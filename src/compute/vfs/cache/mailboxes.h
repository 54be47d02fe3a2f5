// Mailboxes is the agent's side of the per-process mailboxes in shared memory, through which PostgreSQL sends requests.
// It takes requests and prefetch hints, sends responses, and tracks what each process is waiting for and since when.
//
// A response of EAGAIN makes the process retry, and the retry counts as the same wait. A response is dropped if the
// process has exited or no longer waits for it.
//
// Ownership: It is a view of the arena.
// Threads: Thread-safe.
// The format is described in docs/formats/compute_shared_memory.md.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/arena.h"
#include "compute/vfs/cache/cache_metrics.h"

namespace helium::vfs {

struct Waiter {
  uint32_t slot = 0;
  uint16_t ticket = 0;
  bool is_backup = false;  // The request was kFetchForBackup.
};

// A request as a PostgreSQL process wrote it. Its fields must be validated before use.
struct MailRequest {
  Waiter from;
  MailKind kind{};
  EntryRef entry;
  uint32_t blkno = 0;
};

class Mailboxes {
 public:
  explicit Mailboxes(Arena arena) : arena_(arena) {}

  // Claims one posted request, if there is any. The caller must reply() to it.
  std::optional<MailRequest> take();
  std::map<uint32_t, std::vector<BlockRange>> take_hints();  // Keyed by entry index.
  // Wakes the waiter with 0 or an errno.
  void reply(const Waiter& waiter, int error);
  static int errno_of(const Error& error);

  // Frees the process slots of processes that no longer exist.
  void reap_dead_processes();
  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Wait {
    MailRequest request;
    uint32_t pid = 0;
    Clock::time_point since;
    Clock::time_point retry_deadline;  // After EAGAIN, a retry before this time continues the same wait.
  };
  void record_wait(const MailRequest& request);
  ProcessWait describe(const Wait& wait, Clock::time_point now) const;

  const Arena arena_;

  mutable Mutex mutex_;
  std::vector<Wait> waits_ GUARDED_BY(mutex_);  // The latest wait of each process slot.
  uint64_t requests_ GUARDED_BY(mutex_) = 0;
  LatencyHistogram fetches_ GUARDED_BY(mutex_);
};

}  // namespace helium::vfs
