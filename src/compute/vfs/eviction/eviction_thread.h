// EvictionThread frees cache space in the background, before it is needed. It samples PostgreSQL's running transactions
// and end of WAL, and compares them with the WAL that storage has, to find the written blocks that can be evicted
// (write_clock.h). It also keeps some slots free, frees the arena memory of evicted blocks (chunk_folding.h), and logs
// when the cache exceeds its budget.
//
// Except in stress mode, the thread never waits for PostgreSQL or storage. Requests for space that can be freed
// immediately do not wait for the thread, but use DiskSpaceManager directly.
//
// Ownership: The objects passed in must outlive it.
// Threads: Call start() and stop() from one thread. The other methods are thread-safe.

#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <future>
#include <thread>

#include "compute/vfs/cache/cache_metrics.h"
#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

class EvictionThread {
 public:
  struct Options {
    // How long written blocks may wait for the write clock's horizon (write_clock.h) to pass them, which allows their
    // eviction. After that time the cache grows instead.
    std::chrono::milliseconds stall_timeout;
    // Set only in stress mode (cache_stress.h). The thread then samples the running transactions frequently, and calls
    // this function whenever more written blocks may have become evictable.
    std::function<void()> stress;
    std::function<void()> on_damaged;  // Called when the cache's contents can no longer be trusted.
  };
  EvictionThread(Arena arena, const BlocksFile& file, const Residues& residues, Evictor& evictor,
                 DiskSpaceManager& disk_space, Options options)
      : arena_(arena),
        file_(file),
        residues_(residues),
        evictor_(evictor),
        disk_space_(disk_space),
        options_(std::move(options)) {}
  ~EvictionThread() { stop(); }

  void start(PageSource* source);
  void stop();
  Lsn replayed_lsn() const { return Lsn(replayed_lsn_.load()); }
  void add_metrics(CacheMetrics& metrics) const;

 private:
  using Clock = std::chrono::steady_clock;

  void run();
  std::chrono::milliseconds sample_interval(Clock::time_point now);
  void request_sample(Clock::time_point now);
  void collect_sample();
  void advance_horizon(Clock::time_point now);
  void check_files_in_storage();
  void run_maintenance(Clock::time_point now);
  void log_warnings();

  const Arena arena_;
  const BlocksFile& file_;
  const Residues& residues_;
  Evictor& evictor_;
  DiskSpaceManager& disk_space_;
  const Options options_;
  PageSource* source_ = nullptr;
  std::thread thread_;
  std::atomic<bool> stopping_ = false;
  std::atomic<uint64_t> replayed_lsn_ = 0, oldest_running_ = 0, samples_ = 0, horizons_ = 0;

  // Only the eviction thread uses the members below.
  WriteClock clock_;
  uint32_t epoch_ = 0, logged_below_ = 0;
  bool is_sample_pending_ = false, in_recovery_ = true, needs_sample_ = false, was_over_budget_ = false;
  // DiskSpaceManager::waits() and Evictor::evicted() at the previous call of sample_interval().
  uint64_t waits_ = 0, evicted_ = 0;
  std::future<std::vector<EntryRef>> storage_check_;  // The pending check of which files storage has.
  // The files that the last check found in storage. Its response arrived in the write clock's epoch stored_epoch_.
  std::vector<EntryRef> stored_files_;
  uint32_t stored_epoch_ = 0;
  uint32_t arena_warning_percent_ = 75;
  Clock::time_point sample_requested_at_, last_wait_at_, next_maintenance_, next_count_, next_fold_;
};

}  // namespace helium::vfs
