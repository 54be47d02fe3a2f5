// Chooses the next compaction job of a timeline, as a pure function of its index. docs/internals/engine.md lists the
// rules and the bounds that they guarantee.

#pragma once

#include <optional>
#include <set>
#include <vector>

#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/store_options.h"
#include "pageserver/layer/format/timeline_index.h"

namespace helium::layer {

// The adjacent entries [begin, end) of KeyPartition::stack, the list of layers of one key range.
struct StackPart {
  size_t partition = 0;
  size_t begin = 0;
  size_t end = 0;
  friend bool operator==(const StackPart&, const StackPart&) = default;
};

// The description of one compaction job.
struct JobSpec {
  enum class Kind {
    kDrop,    // removes `parts`, which are not visible at any retained LSN
    kLevel0,  // Splits the oldest `level0_files` level 0 files by key, giving one delta in each key partition.
    // Creates an image layer at compacted_lsn() for one key partition. `parts` has one element, which only names that
    // partition (begin == end).
    kImage,
    kMerge,  // merges each part into one entry, dropping versions that are not visible at any retained LSN
  };
  Kind kind = Kind::kDrop;
  std::vector<StackPart> parts;  // The layout entries that the job works on, in ascending order.
  size_t level0_files = 0;
};
const char* to_string(JobSpec::Kind kind);

// The work that failed recently. pick_compaction() skips it so that it does not block other jobs.
struct FailedJobs {
  bool level0 = false, drops = false;
  std::set<Key> partitions;  // The key partitions whose job failed, each identified by its first key.
};

// Everything that the choice of the next job depends on.
struct PickerInput {
  const TimelineIndex& index;
  const CompactionLimits& limits;
  const FailedJobs& failed_jobs;
  // Returns the blocks that exist at compacted_lsn(), or null if they cannot be determined. It reads from the store, so
  // pick_compaction() calls it only when necessary.
  std::function<const LiveBlocks*()> live_blocks;
  uint64_t deep_reads = 0;  // counts reads that searched many ancestor timelines (StoreReader::deep_reads())
  Lsn compact_upto_lsn;     // If a caller requested it, level 0 is compacted up to this LSN even if that is not due.
  // If a caller requested it, deltas up to this LSN get a newer image layer even if that is not due.
  Lsn image_upto_lsn;
};

// Returns how many deltas a partition may have above its image. That is limits.max_deltas until the timeline has as
// much data as 64 level 0 jobs, and then three more for each factor of four.
size_t allowed_deltas(const Layout& layout, const CompactionLimits& limits);

// Returns the most urgent job that is due, or nullopt if there is none.
std::optional<JobSpec> pick_compaction(const PickerInput& input);

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part);
// Returns the total uncompressed size of the entries, in bytes.
uint64_t weight_of(std::span<const LayoutEntry> entries);
// Returns how many of the single LSNs retained before the GC cutoff (RetainedPoint) need partition.stack[i]. Returns 0
// unless a newer image at or before the cutoff supersedes that entry.
uint32_t count_points_needing(const KeyPartition& partition, size_t i, const Retention& retention);

}  // namespace helium::layer
