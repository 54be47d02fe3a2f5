// The settings and shared resources of the stores in a process. Layer sizes here are weights, which are bytes before
// compression.

#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>

#include "pageserver/layer/compaction/retention.h"
#include "common/base/accounts/tenant_account.h"

namespace helium {
class Disk;  // common/io/disk.h
}

namespace helium::layer {

class BlockCache;    // pageserver/layer/files/block_cache.h
class DiskBudget;    // pageserver/layer/files/layer_bytes.h
class RateLimiter;   // pageserver/layer/compaction/rate_limiter.h
class RemoteTenant;  // pageserver/layer/remote/remote_tenant.h
class VersionCache;  // pageserver/layer/files/version_cache.h
struct Scheduler;    // pageserver/layer/compaction/scheduler.h

// Thresholds for compaction jobs. Flushes write "level 0" files, and compaction moves their data into key partitions,
// each of which has delta and image layers. When no compaction is pending, a read searches at most level0_files - 1 +
// max_deltas + 1 files of a timeline. While compaction lags, it searches at most level0_files_max + 2 * max_deltas + 1.
// A large timeline may have further deltas (allowed_deltas() in compaction/compaction_rules.h).
struct CompactionLimits {
  size_t level0_files = 4;       // level 0 is compacted into the partitions when it has this many files
  size_t level0_files_slow = 8;  // writers are slowed by each file that level 0 has beyond this
  size_t level0_files_max = 20;  // flushes wait while level 0 has this many files
  size_t max_deltas = 4;         // more deltas than this above a partition's newest image are merged
  // The target size of a key partition and of a layer file. A partition is split when its share of one layer (a
  // LayoutEntry) reaches twice this size.
  uint64_t partition_bytes = 64 << 20;
  uint64_t job_bytes = 256 << 20;     // the amount of level 0 data that one compaction job takes as input
  uint64_t min_gain_bytes = 1 << 20;  // no job rewrites data to save fewer bytes than this
  uint32_t max_chain_records = 64;    // a block with this many consecutive records in one file gets a page image
  // A read that searches this many ancestor timelines counts as one "deep read", and one that searches twice as many
  // counts as two.
  size_t deep_ancestors = 8;
  // A branch gets its own image layers, so that reads no longer search its ancestors, once the number of deep reads
  // reaches both this value and the branch's number of blocks.
  uint64_t deep_reads = 1024;
  size_t parallel_jobs = 16;  // the most background jobs of one timeline at a time
  // An idle timeline with fewer partitions and forks than this frees what it knows about due jobs, and computes it
  // again later.
  size_t remembered_items = 4096;
};

// Totals over all stores that share this object.
struct StoreCounters {
  // Histogram of single-key reads by the number of files searched. The last bucket includes all higher counts.
  std::array<std::atomic<uint64_t>, 33> reads_by_files{};
  // The total sizes of the layer files that were written by flushes, written by compaction, and uploaded.
  std::atomic<uint64_t> flushed_bytes{0}, compacted_bytes{0}, uploaded_bytes{0};
  std::atomic<uint64_t> index_bytes{0};  // The total size of the indexes and edit files that changes wrote to the disk.
  std::atomic<uint64_t> examined_partitions{0};  // How often a partition was examined in order to choose a job.
  std::atomic<uint64_t> jobs{0}, job_errors{0}, upload_errors{0};
};

// Stores copy these options, and share the objects that they point to.
struct StoreOptions {
  // The size of the open in-memory layer at which StoreWriter::should_freeze() becomes true.
  uint64_t freeze_bytes = 64 << 20;
  size_t max_frozen_layers = 4;  // freeze() waits while this many layers are not flushed yet
  // Layer files are downloaded from the object store in pieces of this size.
  uint64_t extent_bytes = 256 << 10;
  uint64_t inline_index_bytes = 128 << 10;  // Partitions or edits beyond this size move from the index to an edit file.
  CompactionLimits limits;
  size_t ancestors_per_group = 32;  // the size of an AncestorGroup, from 1 to 32
  std::shared_ptr<BlockCache> block_cache;
  std::shared_ptr<VersionCache> version_cache;
  std::shared_ptr<Disk> disk;
  std::shared_ptr<DiskBudget> disk_budget;
  std::shared_ptr<RateLimiter> job_rate_limiter;  // limits the write rate of compaction jobs; null means no limit
  std::shared_ptr<StoreCounters> counters;
  std::shared_ptr<TenantAccount> account = TenantAccount::of({});  // the tenant to which background work is charged
  std::function<UnixSeconds()> clock;
  std::function<uint64_t()> random;
  // If null, there is no background work. Only flush_and_wait(), run_job() and upload() make progress.
  std::shared_ptr<Scheduler> scheduler;
  std::shared_ptr<RemoteTenant> remote;  // null if there is no object store; the local disk is then authoritative

  // Returns options with the real disk and clock, the process-wide caches and scheduler, no disk limit and no object
  // store. Overrides from the environment are applied.
  static StoreOptions defaults();
};

}  // namespace helium::layer
