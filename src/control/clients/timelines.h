// Looks up tenants and branches from user input, and creates and deletes timelines on the storage daemons.

#pragma once

#include <set>
#include <string>

#include "common/base/ids.h"
#include "common/base/result.h"
#include "control/store/cluster.h"

namespace helium::clients {

// Returns the tenant that `text` names, or the default tenant if `text` is empty. A kNotFound error explains how to
// choose or create one.
Result<state::TenantConfig*> find_tenant(state::ClusterConfig& config, const std::string& text);

// Returns the project's name, or the first digits of its id if it has no name. find_tenant() accepts both.
std::string project_label(const state::ClusterConfig& config, const TenantId& id);

// Returns the branch with that name. A kNotFound error lists the existing branches.
Result<const state::TimelineConfig*> find_branch(const state::TenantConfig& tenant, const std::string& branch_name);

// Parses the id that the user chose, or generates one if `text` is empty. Returns kExists if the id is already used.
Result<TimelineId> choose_timeline_id(const state::ClusterConfig& config, const std::string& text);

// Returns kExists if the tenant has a branch with that name, and kInvalid for a malformed name.
Status check_new_branch_name(const state::TenantConfig& tenant, const std::string& branch_name);

// Returns the addresses of the safekeepers that have the timeline's WAL.
std::vector<HostPort> wal_addresses(const state::ClusterConfig& config, const state::TimelineConfig& timeline);

// Makes a timeline independent of its ancestor. Returns the ids of the children that it has afterwards. It is safe to
// repeat, and then returns quickly.
Result<std::set<std::string>> promote_at_pageserver(const state::ClusterConfig& config, const TenantTimelineId& id);

// The caller of the following functions must not hold the cluster lock. They reload the cluster, which invalidates
// references into its configuration.

// Creates a timeline on each member that has not confirmed it yet, and records the confirmations. A member that has
// confirmed never gets the request again. The first call makes the cluster's active safekeepers the members. Returns
// kUnavailable if no majority has confirmed.
Status create_at_safekeepers(state::Cluster& cluster, TenantTimelineId id);

// Creates a timeline whose `creation` field is set at the pageserver, and a root timeline at the safekeepers too.
// Returns its start LSN. It is safe to repeat, and leaves it to the caller to clear `creation`.
Result<Lsn> create_in_storage(state::Cluster& cluster, TenantTimelineId id);

// Deletes the timelines listed in ClusterConfig::deletions on all safekeepers. They stay in that list while a
// safekeeper does not respond.
Status finish_deletions(state::Cluster& cluster);

// Sends a safekeeper that has just started the timeline creations and deletions that it missed. Continues after a
// rejected timeline, and returns the first error.
Status create_missed_timelines(state::Cluster& cluster, uint64_t safekeeper_id);

// Creates one timeline on a member, unless that member has already confirmed it.
Status create_missed_timeline(state::Cluster& cluster, const TenantTimelineId& id, uint64_t member);

}  // namespace helium::clients
