// Finds out what the safekeepers and the object store have left of timelines, and creates their successors.
//
// The functions send blocking requests, so the caller must not hold the cluster lock. They can be repeated, and only
// stage_recoveries() changes the state. They are thread safe for different tenants.
#pragma once

#include <cstdint>
#include <vector>

#include "common/wire/membership.h"
#include "control/restore/recovery.h"
#include "control/store/cluster.h"

namespace helium::restore {

// What the safekeepers have of one timeline.
struct WalCopies {
  std::vector<uint64_t> holders;
  wire::Membership membership{};  // The newest one that a holder knows.
  Lsn commit_lsn{}, flush_lsn{};  // The highest positions among the holders.
  bool is_complete = false;       // True if an election among the holders would find every acknowledged commit.
};
enum class IfStopped { kFail, kCountAsLost };
// Queries every safekeeper. One that runs on this machine but does not respond is always an error.
Result<WalCopies> find_wal_copies(const state::Cluster& cluster, const TenantId& tenant,
                                  const state::TimelineConfig& timeline, IfStopped if_stopped);

// Makes the holders upload their committed WAL.
Status upload_surviving_wal(const state::ClusterConfig& config, const TenantTimelineId& id, const WalCopies& copies);

struct RecoveryOptions {
  std::string purpose;        // See Recovery::successor_id().
  bool accepts_loss = false;  // If false, a timeline that may have lost commits is a kInvalid error.
  bool skips_damaged = false;
  bool skips_wal = false;  // If true, a timeline ends where the pageserver is, and no stored WAL is replayed.
};
// Makes the pageserver replay the timeline's WAL from the object store. Returns a kContinued or kMovedBack recovery,
// whose successor does not exist yet. It also replays the ancestors as far as necessary. It skips the timelines in
// `excluded`. List every timeline that may keep its safekeepers there, because only they know the terms of its WAL.
Result<Recovery> replay_stored_wal(const state::ClusterConfig& config, const TenantTimelineId& id,
                                   const std::vector<TimelineId>& excluded, const RecoveryOptions& options);
Status create_successor(const state::ClusterConfig& config, const TenantId& tenant, const Recovery& recovery);

// Recovers all timelines of an attached tenant, except history timelines and those that are being purged.
Result<std::vector<Recovery>> recover_tenant(const state::Cluster& cluster, const state::TenantConfig& tenant,
                                             const RecoveryOptions& options);

// Applies recoveries of one tenant to `cluster`, for its next store(). The caller must hold the cluster lock.
Status stage_recoveries(state::Cluster& cluster, const TenantId& tenant, const std::vector<Recovery>& recoveries);

}  // namespace helium::restore
