// Stores sources, and keeps the latest report of each one in memory. Errors: those of the state. Thread safe.

#pragma once

#include "control/features/sources/source.h"
#include "control/store/cluster.h"

namespace helium::sources {

// Returns a record with an invalid `tenant` if the project has no source.
Result<Source> load_source(const state::Cluster& cluster, const TenantId& tenant);
Result<std::vector<Source>> list_sources(const state::Cluster& cluster);

// These functions add to the next commit, so their caller must hold the cluster lock.
void stage_source(state::Cluster& cluster, const Source& source);
Status stage_pause_of_all_sources(state::Cluster& cluster);
// Encrypts the URL, and sets all options. It needs the cluster lock too.
Status set_options(const state::Cluster& cluster, Source& source, wire::SourceOptions options);

// Reloads `source` and the cluster under the cluster lock, calls `change`, and stores both.
Status update_source(state::Cluster& cluster, Source& source, const std::function<Status()>& change);
Status forget_source(state::Cluster& cluster, const TenantId& tenant);

// Returns the source's order with its URL.
Result<wire::SourceOrder> full_order(const state::Cluster& cluster, const Source& source);

// What the leader last saw of a source.
struct Observation {
  wire::SourceReport report{};                     // Without the catalog.
  state::UnixMillis since = state::unix_millis();  // When this process began to watch the source.
  state::UnixMillis following_at = since;          // When it last followed without an error.
  state::UnixMillis next_command_at = 0;           // When helium_follower may next run a check or a removal.
  state::UnixMillis alerts_stored_at = 0;
  std::string old_server_error{};  // Why the last check after the cutover has failed.
};
// Applies `change`, which must not block, and returns the result.
Observation observe_source(const TenantId& tenant, const std::function<void(Observation&)>& change = {});

// A finding about a source. It is stored, because commands on any control node show it.
struct SourceAlert {
  std::string kind{}, message{};
  friend bool operator==(const SourceAlert&, const SourceAlert&) = default;
};
HELIUM_FIELDS(SourceAlert, kind, message)
Result<std::vector<SourceAlert>> load_alerts(const state::Cluster& cluster, const TenantId& tenant);
// Writes only if the kinds have changed, or the messages and a minute has passed.
Status store_alerts(const state::Cluster& cluster, const TenantId& tenant, const std::vector<SourceAlert>& alerts);

}  // namespace helium::sources
