// The rules that say which compaction one key partition needs. docs/internals/engine.md lists them with the bounds that
// they guarantee. All functions are pure.

#pragma once

#include "pageserver/layer/format/layout.h"
#include "pageserver/layer/interpreter.h"
#include "pageserver/layer/store_options.h"

namespace helium::layer {

inline constexpr size_t kJobInputsMax = 32;  // the most entries of one stack that a job merges

// Returns the total uncompressed size of the entries, in bytes.
uint64_t weight_of(std::span<const LayoutEntry> entries);
// Returns how many of the single LSNs retained before the GC cutoff (RetainedPoint) need partition.stack[i]. Returns 0
// unless a newer image at or before the cutoff supersedes that entry.
uint32_t count_points_needing(const KeyPartition& partition, size_t i, const Retention& retention);

// Estimates the partition's live data in bytes. The result changes little when an image replaces deltas.
uint64_t data_weight(const KeyPartition& partition);
// Returns how many deltas a partition may have above its image, given the data_weight() of all partitions. That is
// limits.max_deltas until the timeline has as much data as 16 level 0 jobs, and then one more. From 64 jobs on, it is
// three more for each factor of four.
size_t allowed_deltas(uint64_t timeline_weight, const CompactionLimits& limits);

// The adjacent entries [begin, end) of a stack.
struct StackSpan {
  size_t begin = 0, end = 0;
  bool empty() const { return begin == end; }
};

struct CompactionRules {
  CompactionLimits limits;
  Retention retention;
  size_t allowed_deltas = 0;
  pg::BlockOwnership ownership{};

  // Returns the positions of the entries that are not visible at any retained LSN.
  std::vector<size_t> droppable(const KeyPartition& partition) const;
  // Returns true if the partition has so many deltas that level 0 must wait for it.
  bool is_full(const KeyPartition& partition) const;
  // Returns true if the newest image and the later deltas together are twice as large as a new image would be. That
  // happens after many changes, or after a relation is dropped.
  bool needs_image(const KeyPartition& partition, const LiveBlocks& live) const;
  // Returns the newest deltas that should be merged, if any.
  StackSpan mergeable(const KeyPartition& partition) const;
  // Returns old deltas that only branch points and leases before the GC cutoff need, and that should shrink to the
  // versions that are visible at those LSNs. A delta is pruned once, and again whenever half of those LSNs have been
  // released.
  StackSpan prunable(const KeyPartition& partition) const;

 private:
  double variation(uint64_t seed) const;
};

}  // namespace helium::layer
