// Adds and replaces safekeepers, for the moves of the placement controller and for the commands of the operator.
//
// The safekeepers store the memberships. The cluster's state records their addresses, and which of them are spare or
// retired. A replacement changes one timeline at a time, and repeating it resumes an interrupted one. The functions
// block, print their progress and reload the cluster. The caller must not hold the cluster lock.

#pragma once

#include <cstdint>
#include <optional>
#include <stop_token>

#include "common/base/result.h"
#include "common/wire/membership.h"
#include "control/clients/placement/member_changes.h"
#include "control/store/cluster.h"

namespace helium::control {

// Returns true if the safekeeper is a member of any timeline. Does no I/O.
bool is_safekeeper_used(const state::ClusterConfig& config, uint64_t id);

// Changes the members of one timeline at its safekeepers, or aborts the unfinished change, and returns the final
// membership. It stores nothing. Errors: kNotFound for a deleted timeline, and those of run_membership_change().
Result<wire::Membership> change_member(state::Cluster& cluster, const clients::MemberChange& change, bool is_abort,
                                       const std::function<void(const std::string&)>& report_progress,
                                       const std::stop_token& stop = {});
// Copies the result of a finished membership change to the timeline's record. Does no I/O.
void record_membership(state::TimelineConfig& timeline, const wire::Membership& membership);

struct SafekeeperAddOptions {
  std::optional<uint16_t> pg_port, http_port;  // If unset, the next free ports are used.
};
// Appends an active safekeeper with a new id to `config`. Returns kExists if the node has been removed.
Status add_safekeeper_to_node(state::ClusterConfig& config, state::NodeId node,
                              const SafekeeperAddOptions& options = {});
// Adds and starts a spare safekeeper, and returns its id.
Result<uint64_t> add_safekeeper(state::Cluster& cluster, const SafekeeperAddOptions& options);

struct SafekeeperReplaceOptions {
  uint64_t old_id = 0;
  uint64_t new_id = 0;  // If no safekeeper has this id, it is added.
  bool abort = false;   // Undo an unfinished replacement.
  std::stop_token stop{};
};
Status replace_safekeeper(state::Cluster& cluster, const SafekeeperReplaceOptions& options);

}  // namespace helium::control
