// The control plane's side of docs/protocols/follower.md. The functions block, and the caller must not hold the cluster
// lock. Errors about the source have public codes.

#pragma once

#include "control/features/sources/records.h"

namespace helium::sources {

inline std::string follower_name(const TimelineId& timeline) { return "follower-" + to_string(timeline); }

// Examines a source, and compares it with this installation. It changes nothing.
Result<wire::SourceCheck> check_source(const state::Cluster& cluster, const wire::SourceOrder& order);

struct Removal {
  std::string error{};          // Empty if nothing of Helium is left on any host.
  bool accepts_writes = false;  // One of the hosts runs as a primary.
  std::string check_error{};    // Why `accepts_writes` is unknown for a host that may be running.
};
HELIUM_FIELDS(Removal, error, accepts_writes, check_error)
Result<Removal> remove_from_source(const state::Cluster& cluster, const Source& source);

// Sends the order to the timeline's follower, which it creates and starts if necessary. It stores what the report says
// of the source's history, catalog and lasting problems, and may reload `source` and the cluster.
Result<wire::SourceReport> exchange_with_follower(state::Cluster& cluster, Source& source, TimelineId timeline);

// Stops and removes the project's followers and target primaries.
Status remove_source_endpoints(state::Cluster& cluster, const TenantId& tenant);
// Removes the followers, but only stops the target primaries, so that their caches serve the backlog after the pause.
Status pause_source_endpoints(state::Cluster& cluster, const TenantId& tenant);

// Gives a timeline the source's roles and databases. The caller of this one must hold the cluster lock.
Status stage_catalog_of_source(state::Cluster& cluster, const Source& source, TimelineId timeline);

}  // namespace helium::sources
