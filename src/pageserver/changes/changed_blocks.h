// Finds the blocks in which two states of a tenant may show different rows (docs/internals/diff.md).
//
// The result may name too many blocks, but never too few. Its cost depends on how much both states wrote after their
// fork. Thread safe.

#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "common/pg/rel.h"
#include "pageserver/changes/block_set.h"
#include "pageserver/changes/shard_requests.h"

namespace helium::pageserver {

// Deliberate bugs, each of which omits one rule. Tests use them to show that they would notice the omission.
enum class ChangedBlocksBug {
  kNone,
  kIgnoresLateTransactions,
  kIgnoresExpiredFloor,
  kScansOnlyB,
  kIgnoresSizes,
  kIgnoresZeroRanges,
  kTrustsFileNumbers,
};

struct ChangedBlocksOptions {
  Clock::time_point deadline = Clock::time_point::max();  // After it, all blocks count.
  size_t max_ranges = 500'000;                            // Above this, nearby ranges are joined.
  size_t max_files = 50'000;                              // Above this, all blocks count. At most max_ranges / 2.
  ChangedBlocksBug planted_bug = ChangedBlocksBug::kNone;
  CallShard call_shard{};  // It must lead to scan_blocks_of_shard().
};

struct ChangedFile {
  // True unless the fork and both states have this same file. Two branches hand out the same file numbers, so equal
  // numbers do not show that. `blocks` is empty if this is true.
  bool is_whole = false;
  BlockSet blocks;  // normalized
};

struct ChangedBlocks {
  struct Fork {
    TimelineState state;
    uint64_t next_full_xid = 0;
    uint32_t next_oid = 0;
    bool is_linear = false;  // One of the two states is the fork itself.
  };
  std::optional<Fork> fork;  // absent if no common ancestor is known
  // If this is not empty, every block may differ for this reason, and the fields below mean nothing.
  std::string all_blocks_reason;
  uint64_t late_transactions = 0;
  Lsn floor_lsn;           // The versions after this LSN count.
  uint64_t floor_xid = 0;  // Older transactions have the same outcome in both states.
  // The main forks that may differ. Any other file that both states have is unchanged since their fork.
  std::map<pg::RelTag, ChangedFile> files;
};

// Runs on shard 0. Errors: kLsnTooOld, kLsnInFuture or kUnavailable if a state cannot be read, kUnavailable if a shard
// does not respond or a split interferes, and those of the layer store.
Result<ChangedBlocks> find_changed_blocks(const TimelineState& a, const TimelineState& b,
                                          const ChangedBlocksOptions& options = {});
// Does the part of another shard. Throws nlohmann::json::exception for a malformed request.
Result<nlohmann::json> scan_blocks_of_shard(const TimelineState& a, const TimelineState& b,
                                            const nlohmann::json& request);

}  // namespace helium::pageserver
