// What the stores of a process are given, and what they share. Sizes of layers are weights: bytes before compression.

#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>

#include "layer/retention.h"

namespace helium {
class Disk;  // io/disk.h
}

namespace helium::layer {

class BlockCache;    // layer/block_cache.h
class DiskBudget;    // layer/layer_bytes.h
class Pace;          // layer/pace.h
class RemoteTenant;  // layer/remote_tenant.h
class VersionCache;  // layer/version_cache.h
struct Scheduler;    // layer/scheduler.h

// A read looks into level0_files - 1 + deltas + 1 files of a timeline at most once jobs have caught up, and into
// level0_files_max + 2 * deltas + 1 while they have not.
struct JobLimits {
  size_t level0_files = 4;           // so many go into the columns
  size_t level0_files_max = 9;       // flushes wait
  size_t deltas = 4;                 // above a column's newest image; more are merged
  uint64_t column_bytes = 64 << 20;  // an entry of twice as much splits its column; also of files. HELIUM_LAYER_COLUMN_BYTES
  uint64_t job_bytes = 256 << 20;    // of level 0 at once
  uint64_t gain_bytes = 1 << 20;     // nothing is written again for less
  uint32_t chain_records = 64;       // so many records of a block in one file end with an image of it
  size_t deep_ancestors = 8;         // a read that asks so many is deep; twice as many count twice
  uint64_t deep_reads = 1024;        // after so many, and one for each block, a branch gets images of its own
};

// Sums over all stores that share it.
struct StoreCounters {
  std::array<std::atomic<uint64_t>, 33> reads_by_files{};  // reads of one key, by files looked into; the last: or more
  std::atomic<uint64_t> flushed_bytes{0}, compacted_bytes{0}, uploaded_bytes{0};  // of files
  std::atomic<uint64_t> jobs{0}, job_errors{0}, upload_errors{0};
};

struct StoreOptions {
  uint64_t freeze_bytes = 64 << 20;  // should_freeze() from this size on; HELIUM_LAYER_FREEZE_BYTES overrides the default
  size_t max_frozen_layers = 4;      // freeze() waits while so many are not on disk yet
  uint64_t extent_bytes = 256 << 10;  // what is fetched from the object store at once
  JobLimits limits;
  std::shared_ptr<BlockCache> cache;
  std::shared_ptr<VersionCache> versions;
  std::shared_ptr<Disk> disk;
  std::shared_ptr<DiskBudget> budget;
  std::shared_ptr<Pace> job_pace;  // of the weight that jobs write; empty: no limit
  std::shared_ptr<StoreCounters> counters;
  std::function<UnixSeconds()> clock;
  std::function<uint64_t()> random;
  std::shared_ptr<Scheduler> scheduler;  // empty: nothing happens but by flush_and_wait(), run_job() and upload()
  std::shared_ptr<RemoteTenant> remote;  // empty: the local disk is the truth

  // The real disk and clock, the process's caches and scheduler, no limit of disk, no object store; the environment applied.
  static StoreOptions defaults();
};

}  // namespace helium::layer
