// A state is the content of a project's databases at one LSN of one timeline. These functions resolve what a user names
// to a state. They block on requests to storage, and any thread may call them with a Cluster of its own. Errors about
// the user's input have public codes (error_codes.h).
#pragma once

#include <optional>
#include <string>

#include "control/clients/branch_point.h"
#include "control/store/cluster.h"
#include "common/base/text/fields.h"

namespace helium::jobs {

struct State {
  TenantId tenant;
  TimelineId timeline;
  Lsn lsn;
  friend bool operator==(const State&, const State&) = default;
};
HELIUM_REQUIRED_FIELDS(State, (tenant_id, tenant), (timeline_id, timeline), lsn)

// Resolves a branch or snapshot, and a time or LSN in it. An empty `moment` includes every commit that was acknowledged
// before the call. The state has a lease for ten minutes, and a StateCompute keeps it for as long as it runs. An LSN
// before the start of the branch is refused.
Result<State> resolve_state(const state::Cluster& cluster, const TenantId& tenant, const std::string& branch_id,
                            const clients::PointInTime& moment = {});
// Takes a new lease on a state that was resolved earlier, or that find_fork() returned. Returns the same content,
// possibly with an LSN that is rounded down. Errors: kInvalidRequest if the state is no longer retained.
Result<State> lease_state(const state::Cluster& cluster, const State& state);

// Returns the last state that both states descend from, or nullopt if they belong to different roots. Does no I/O.
std::optional<State> find_fork(const state::TenantConfig& tenant, const State& a, const State& b);
// Returns the earlier state at `lsn` that `state` descends from, which may be on an ancestor. Does no I/O.
State state_in_history(const state::TenantConfig& tenant, const State& state, Lsn lsn);

}  // namespace helium::jobs
