// Follows a branch across the timelines that it had before a recovery.
//
// If most safekeepers of a branch are lost, the branch continues on a new timeline, its *successor*. The old one
// becomes a *history timeline*: it never gets a primary again, the API does not list it, and it is purged when nothing
// depends on it. Its Branch::id is "hist-" followed by the successor's timeline id. The functions do no I/O.
#pragma once

#include <algorithm>
#include <string>

#include "common/state/config.h"

namespace helium::state {

inline std::string history_id(const TimelineId& successor) {
  return std::string(kHistoryPrefix) + to_string(successor);
}

// Returns the history timeline that has the branch's data before timeline.start_lsn, or null if there is none.
inline const TimelineConfig* predecessor_of(const TenantConfig& tenant, const TimelineConfig& timeline) {
  const TimelineConfig* ancestor = timeline.ancestor_id ? tenant.find_timeline(*timeline.ancestor_id) : nullptr;
  const bool is_predecessor =
      ancestor && ancestor->branch.is_history() && ancestor->branch.id == history_id(timeline.id);
  return is_predecessor ? ancestor : nullptr;
}

// Returns the timeline with which the branch began. Its start_lsn is the branch point that users know.
inline const TimelineConfig& first_timeline_of(const TenantConfig& tenant, const TimelineConfig& timeline) {
  const TimelineConfig* earlier = predecessor_of(tenant, timeline);
  return earlier != nullptr ? first_timeline_of(tenant, *earlier) : timeline;
}

// Returns the timeline that has the branch of a history timeline now. Returns `timeline` itself if it is not a history
// timeline, or if the branch was purged.
inline const TimelineConfig& current_timeline_of(const TenantConfig& tenant, const TimelineConfig& timeline) {
  if (!timeline.branch.is_history()) return timeline;
  const TimelineConfig* successor =
      tenant.find_timeline(parse_timeline_id(timeline.branch.id.substr(kHistoryPrefix.size())).value_or(TimelineId()));
  return successor != nullptr ? current_timeline_of(tenant, *successor) : timeline;
}

// Returns false if the timeline is permanently deleted and no other timeline descends from it.
inline bool has_needed_data(const TenantConfig& tenant, const TimelineConfig& timeline) {
  const auto is_child = [&](const TimelineConfig& each) { return each.ancestor_id == timeline.id; };
  return !timeline.branch.is_purging || std::ranges::any_of(tenant.timelines, is_child);
}

}  // namespace helium::state
