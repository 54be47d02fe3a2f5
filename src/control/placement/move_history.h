// What the planner remembers of its earlier moves, and what it returns. These are plain values.

#pragma once

#include <map>

#include "control/placement/cluster_view.h"

namespace helium::placement {

struct Violation {
  // The comments name the fields that identify the object.
  enum class Rule {
    kNodeDown,           // id
    kWrongClock,         // id of the node
    kSafekeeperDown,     // id. The node is not down.
    kPageserverDown,     // id. The node is not down.
    kNoQuorum,           // timeline
    kTooFewCopies,       // timeline
    kSharedZone,         // timeline
    kTenantUnavailable,  // timeline.tenant
    kNoSecondary,        // timeline.tenant
    kRepeatedFailover,   // timeline.tenant
    kDrainBlocked,       // id of the node. There is one violation for each timeline or tenant that cannot leave.
    kMassFailure,
    kPaused,
    kEndpointUnavailable,  // See plan_computes().
  };
  Rule rule = Rule::kNodeDown;
  uint64_t id = 0;
  TenantTimelineId timeline{};
};

struct Plan {
  std::vector<Move> moves;
  std::vector<Violation> violations;
};

// When the recent moves began. The brakes need it. It is not stored, so a restart of the control plane empties it.
class MoveHistory {
 public:
  // Call it for each move that has been stored.
  void record(const Move& move, Millis now, const Policy& policy);

  bool may_fail_over(const TenantId& tenant, Millis now) const;
  bool may_migrate(const TenantId& tenant, Millis now) const;
  bool may_add_safekeeper(uint64_t node, Millis now) const;
  bool delays_any_move(Millis now) const;

 private:
  std::map<TenantId, Millis> last_failover_, next_failover_, next_migration_;
  std::map<uint64_t, Millis> next_safekeeper_;
};

}  // namespace helium::placement
