// Resolves "now" on a timeline, which is the end of all acknowledged WAL, by querying its safekeepers.
//
// No single member knows that position. The newest acknowledged WAL may be on any majority, and each member's
// commit_lsn may lag. The client therefore queries a majority, and takes the highest flush_lsn of the highest log term
// as its target. The target is the result once a majority holds it in that log term. Lagging members are asked to catch
// up from the leading one. The target stays fixed as long as the log term does, because otherwise it would never be
// reached on a busy timeline.
//
// The responses also determine the membership. The highest reported generation applies, and a joint membership needs a
// majority of both halves. WAL positions from members of another generation, and from new members that are still
// copying the existing WAL, are ignored.
//
// A member counts as holding the target only if it has promised no term later than its log term. That matters once a
// member was replaced. After an election that did not complete, only the next election may determine the end.

#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "common/base/ids.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/wire/membership.h"
#include "control/clients/storage_api.h"

namespace helium::clients {

struct NowTarget {
  uint64_t log_term = 0;
  Lsn lsn;
  friend auto operator<=>(const NowTarget&, const NowTarget&) = default;
};

struct NowDecision {
  enum class Kind { kNoMajority, kResolved, kWait };
  Kind kind = Kind::kNoMajority;
  NowTarget target;                // The result for kResolved. For kWait, the position that a majority must reach.
  uint64_t donor_id = 0;           // For kWait, a safekeeper that has the WAL up to `target`.
  std::vector<uint64_t> laggards;  // For kWait, the members that could catch up.
};

// Evaluates the responses of one round, without any I/O. `previous_target` is the previous round's target, if any.
NowDecision decide_now(const wire::Membership& membership, std::span<const SafekeeperTimeline> responses,
                       std::optional<NowTarget> previous_target);

// Returns the end of all acknowledged WAL of the timeline. Polls the safekeepers, and makes lagging ones catch up,
// until a majority has that WAL. Returns kUnavailable if no majority responds, and kTimeout if no majority catches up.
// Both errors explain what to do.
Result<Lsn> resolve_now(const state::ClusterConfig& config, const TenantId& tenant,
                        const state::TimelineConfig& timeline);

}  // namespace helium::clients
