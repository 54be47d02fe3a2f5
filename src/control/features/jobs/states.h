// A state is the content of a project's databases at one LSN of one timeline. These functions resolve what a user names
// to a state. They block on requests to storage, and any thread may call them with a Cluster of its own. Errors about
// the user's input have public codes (error_codes.h).
#pragma once

#include <optional>
#include <string>

#include "common/base/text/fields.h"
#include "control/clients/branch_point.h"
#include "control/store/cluster.h"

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

struct Transaction {
  uint64_t xid = 0;    // With its epoch, as pg_current_xact_id() returns it.
  std::string status;  // "committed", "aborted", "in_progress", "too_old" or "unknown".
  // The following are set only for "committed". The states have no lease.
  State after{};               // The first state that shows the transaction.
  State before{};              // The last state that does not.
  std::string committed_at{};  // RFC 3339

  bool is_committed() const { return status == "committed"; }
};

// Asks the pageserver where in the state's history a transaction has committed.
// `xid` has 32 bits, as in the column xmin, or 64. A subtransaction has the commit of its top-level transaction.
Result<Transaction> find_transaction(const state::Cluster& cluster, const State& state, uint64_t xid);

// Like find_transaction(), but returns kInvalidRequest unless the transaction has committed on the state's own
// timeline, or on one that its branch had before a recovery.
Result<Transaction> find_transaction_to_undo(const state::Cluster& cluster, const State& state, uint64_t xid);

}  // namespace helium::jobs
