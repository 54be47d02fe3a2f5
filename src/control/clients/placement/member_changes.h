// Reads the changes of safekeepers that the placement controller has begun and not finished.

#pragma once

#include <cstdint>
#include <vector>

#include "control/store/cluster.h"

namespace helium::clients {

// The kind of the documents with the controller's moves (controller/records.h).
inline constexpr const char* kPlacementMoveKind = "placement_move";

// The safekeepers may already use the new members, although the state still lists the old ones.
struct MemberChange {
  TenantTimelineId id;
  uint64_t from = 0, to = 0;  // The member that leaves, and the one that joins. Either may be 0.
};

// Errors: kCorrupt, and those of the state.
Result<std::vector<MemberChange>> load_member_changes(const state::Cluster& cluster);

}  // namespace helium::clients
