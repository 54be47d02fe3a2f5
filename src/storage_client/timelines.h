// Finding tenants and branches by what the user typed, and bringing timelines into being at the safekeepers.

#pragma once

#include <string>

#include "base/ids.h"
#include "base/result.h"
#include "cluster/cluster.h"
#include "storage_client/storage_api.h"

namespace helium::storage_client {

// The tenant of `text`, or the default one when it is empty. kNotFound says how to choose or create one.
Result<TenantConfig*> find_tenant(ClusterConfig& config, const std::string& text);

// Returns the project's name, or the first digits of its id if it has no name. find_tenant() accepts both.
std::string project_label(const ClusterConfig& config, const TenantId& id);

// kNotFound names the branches that there are.
Result<const TimelineConfig*> find_branch(const TenantConfig& tenant, const std::string& branch_name);

// The id that the user wants, or a new one when `text` is empty. kExists when a timeline has it.
Result<TimelineId> choose_timeline_id(const ClusterConfig& config, const std::string& text);

// kExists when the tenant has a branch of that name; kInvalid for a bad name.
Status check_new_branch_name(const TenantConfig& tenant, const std::string& branch_name);

// Of the safekeepers that have its WAL.
std::vector<HostPort> wal_addresses(const ClusterConfig& config, const TimelineConfig& timeline);

// Makes a timeline known to all safekeepers that have not confirmed it yet and answer now; notes who confirmed: who did is
// never told again. On the first call the cluster's safekeepers become its members. kUnavailable when a majority has not
// confirmed. Call under the cluster's lock, with a `timeline` of its configuration, which is stored.
Status create_at_safekeepers(Cluster& cluster, const TenantId& tenant, TimelineConfig& timeline);

// A timeline is written into the configuration before it is made anywhere, with its `creation`; this makes it, or goes on
// where an interrupted command stopped. Nothing to do for one that is finished. An answer that refuses it takes it out of the
// configuration again; after any other error it stays, and the next command that needs it tries again.
// Call under the cluster's lock; the cluster is stored.
Status finish_creation(Cluster& cluster, const TenantId& tenant, const TimelineId& timeline);
// Its first part, which changes nothing here and needs no lock.
Result<PageserverTimeline> create_at_pageserver(const ClusterConfig& config, const TenantConfig& tenant,
                                                const TimelineConfig& timeline);
// All that commands left unfinished; says what it does. Takes the lock.
Status finish_all_creations(Cluster& cluster);

// Tells the safekeepers of deleted timelines. What a silent one misses stays written down. Call under the cluster's lock.
Status finish_deletions(Cluster& cluster);

// Tells a safekeeper that just came up about the timelines whose creation or deletion it missed; goes on behind one that it
// refuses, and returns the first error.
Status create_missed_timelines(Cluster& cluster, uint64_t safekeeper_id);

}  // namespace helium::storage_client
