// Where in a branch's history a user means: its end, an LSN, or a time. Asks safekeepers and pageserver; blocking.

#pragma once

#include "storage_client/storage_api.h"

namespace helium::storage_client {

// As they were typed; at most one. Neither: everything that was acknowledged so far.
struct Moment {
  std::string lsn;
  std::string time;
};

Result<BranchPoint> choose_branch_point(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& ancestor,
                                        const Moment& moment);

// The same, retained for ten minutes.
struct LeasedPoint {
  Lsn lsn;          // to read at
  Lsn renewal_lsn;  // to renew with: another one where a branch began inside a transaction, and `lsn` is its ancestor's
};
Result<LeasedPoint> lease_moment(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& branch, const Moment& moment);
Result<LeasedPoint> lease_point(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& branch, const BranchPoint& point);

// Waits for as long as the pageserver gets on towards `upto`, and shows that. `name` is the branch's.
Status follow_ingest(const ClusterConfig& config, const TenantTimelineId& id, const std::string& name, Lsn upto);

// Returns when the pageserver has everything of the timeline that was acknowledged before.
Status wait_until_current(const ClusterConfig& config, const TenantId& tenant, const TimelineConfig& timeline);

}  // namespace helium::storage_client
