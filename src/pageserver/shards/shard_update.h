// The messages with which shard 0 keeps another shard in step (docs/internals/shards.md). An update describes a state
// instead of a change, so it may be repeated or lost. These are plain values.

#pragma once

#include "common/object_store/shard_map.h"

namespace helium::pageserver {

// Faults that the model of shards must find (shard_model_test.cc).
enum class ShardBug {
  kNone,
  kNarrowsBeforeCopies,
  kSendsLocalRetention,
  kOmitsRetainedPoints,
  kPromotesWithoutPreparation,
  kIgnoresSilentShards,
  kCutoffPassesShards,
  kAnyShardRemovesWal,
};

// A timeline as an index of shard 0 in the object store has it.
struct TimelineDescription {
  TimelineId id;
  std::optional<TimelineId> ancestor_id;
  Lsn start_lsn;
  // The shards below this number store the timeline's tree. Any other shard n copies it from shard n modulo this
  // number.
  uint32_t shard_count = 1;
  Lsn cutoff_lsn;
  std::vector<uint64_t> retained_lsns;  // The branch points and leases before the cutoff.
  // For a root, its branches that begin no later than itself. A promotion has taken them over from its former ancestor.
  std::vector<std::string> early_branches;
  friend bool operator==(const TimelineDescription&, const TimelineDescription&) = default;
};
HELIUM_REQUIRED_FIELDS(TimelineDescription, id, ancestor_id, start_lsn, shard_count, cutoff_lsn, retained_lsns,
                       early_branches)

struct TimelineUpdate {
  TimelineDescription description;
  Lsn readable_lsn;                      // on shard 0
  std::vector<std::string> safekeepers;  // "HOST:PORT" of those that may have the WAL up to there
};
HELIUM_REQUIRED_FIELDS(TimelineUpdate, description, readable_lsn, safekeepers)

struct ShardUpdate {
  uint32_t generation = 0;  // of shard 0's claim
  std::string address;      // from the same claim
  uint64_t sequence = 0;    // rises within a generation
  ShardMap map;
  std::vector<TimelineUpdate> timelines;  // ancestors first; only those that have changed or lag
  std::vector<std::string> deleted;       // the ids of timelines
  bool wants_all_timelines = false;       // If true, the report has all timelines of the shard.
  // The shard must ingest and upload all that this branch inherits, because its ancestors may soon be deleted.
  std::optional<TimelineId> next_promotion;
};
HELIUM_REQUIRED_FIELDS(ShardUpdate, generation, address, sequence, map, timelines, deleted, wants_all_timelines,
                       next_promotion)

struct TimelineReport {
  TimelineId id;
  std::string error;  // Empty if the shard has the timeline as described, also in the object store.
  Lsn readable_lsn, uploaded_lsn;
  uint64_t physical_bytes = 0, resident_bytes = 0, unfiltered_bytes = 0;
  std::string ingest_error;
  friend bool operator==(const TimelineReport&, const TimelineReport&) = default;
};
HELIUM_REQUIRED_FIELDS(TimelineReport, id, error, readable_lsn, uploaded_lsn, physical_bytes, resident_bytes,
                       unfiltered_bytes, ingest_error)

struct ShardReport {
  uint32_t generation = 0;                // of the reporting shard's claim
  std::vector<TimelineReport> timelines;  // A deleted timeline is listed only if its deletion has failed.
};
HELIUM_REQUIRED_FIELDS(ShardReport, generation, timelines)

}  // namespace helium::pageserver
