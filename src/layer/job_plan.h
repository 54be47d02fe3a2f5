// Which job a timeline needs next. Pure decisions over its index; the rules and what they bound: docs/engine.md.

#pragma once

#include <optional>
#include <set>
#include <vector>

#include "layer/interpreter.h"
#include "layer/store_options.h"
#include "layer/timeline_index.h"

namespace helium::layer {

// Neighbours in one column's stack: [begin, end).
struct StackPart {
  size_t column = 0;
  size_t begin = 0;
  size_t end = 0;
  friend bool operator==(const StackPart&, const StackPart&) = default;
};

struct Job {
  enum class Kind {
    kDrop,    // `parts` go: no retained LSN sees them
    kLevel0,  // the oldest `level0_files` become one delta in each column
    kImage,   // the column of the one (empty) part gets an image at compacted_lsn()
    kMerge,   // each part becomes one entry, without the versions that no retained LSN sees
  };
  Kind kind = Kind::kDrop;
  std::vector<StackPart> parts;  // ascending
  size_t level0_files = 0;
};
const char* to_string(Job::Kind kind);

// What failed a moment ago, and must not keep the rest from being done.
struct JobTrouble {
  bool level0 = false, drops = false;
  std::set<Key> columns;  // by their first key
};

struct JobFacts {
  const TimelineIndex& index;
  const JobLimits& limits;
  const JobTrouble& trouble;
  // As of compacted_lsn(); null if that cannot be told. It reads, so it is asked only where it matters.
  std::function<const LiveBlocks*()> live_blocks;
  uint64_t deep_reads = 0;  // that went through many ancestors
  Lsn compact_upto_lsn;     // by order: nothing up to here stays in level 0 …
  Lsn image_upto_lsn;       // … or without an image above it
};

std::optional<Job> plan_job(const JobFacts& facts);

std::span<const LayoutEntry> entries_of(const Layout& layout, const StackPart& part);
uint64_t weight_of(std::span<const LayoutEntry> entries);
// How many points keep stack[i], which lies under an image that the cutoff has passed; 0 for all other entries.
uint32_t points_that_keep(const Column& column, size_t i, const Retention& retention);

}  // namespace helium::layer
