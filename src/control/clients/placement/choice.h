// Chooses the daemons for new timelines and tenants, and checks that a timeline's members respond.
//
// On several machines, the choice uses what the placement controller has stored about the daemons' health, so that
// commands and helium_control choose alike. docs/concepts/placement.md has the rules.

#pragma once

#include <set>

#include "control/store/cluster.h"

namespace helium::clients {

inline constexpr const char* kPlacementKind = "placement";

// The ids of the daemons that are down, have just returned, or are on a node with a wrong clock.
struct AvoidedDaemons {
  std::set<uint64_t> safekeepers{}, pageservers{};
  std::set<uint64_t> down_safekeepers{};  // A subset of `safekeepers`.
  friend bool operator==(const AvoidedDaemons&, const AvoidedDaemons&) = default;
};
state::Document avoided_daemons_document(const AvoidedDaemons& avoided);
AvoidedDaemons load_avoided_daemons(const state::Cluster& cluster);  // It is empty if it cannot be read.

// Returns the members for a new timeline, sorted. With manual placement, these are all active safekeepers. Otherwise
// they are up to three, and one that is avoided or draining is among them only if its node is needed. Does no I/O.
std::vector<uint64_t> choose_safekeepers(const state::ClusterConfig& config, const AvoidedDaemons& avoided);

// Returns the pageservers that respond and are neither avoided nor draining, those with the fewest shards first.
// Blocks.
std::vector<uint64_t> responding_pageservers_for_new_shards(const state::Cluster& cluster);
// Returns the responding pageserver with the fewest shards, preferring those that are neither avoided nor draining.
// Blocks, and returns the error of a pageserver if none responds.
Result<uint64_t> choose_pageserver_for_new_tenant(const state::Cluster& cluster);

// Returns kUnavailable unless a majority of the timeline's members responds. Blocks for up to two seconds.
Status check_member_majority(const state::Cluster& cluster, const TenantTimelineId& id);

}  // namespace helium::clients
