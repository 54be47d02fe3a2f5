// The findings about the copies of WAL and about the backup. The functions read the state, and send no requests.

#pragma once

#include "control/findings/finding.h"
#include "control/clients/health.h"
#include "control/clients/recovery_point.h"
#include "control/store/cluster.h"

namespace helium::findings {

inline constexpr const char* kUnconfirmedRestore =
    "the cluster was restored, so no branch expires and nothing deleted is purged. Check the branches, and then run "
    "'helium cluster confirm'.";

// It adds nothing if the whole cluster is stopped.
void add_branch_findings(const state::Cluster& cluster, const clients::StorageHealth& storage, Findings& findings);
void add_backup_findings(const state::Cluster& cluster, const clients::RecoveryPoint& point, Findings& findings);

// Returns the number of file systems on which the safekeepers are. Another node counts as one.
size_t count_wal_disks(const state::Cluster& cluster);

}  // namespace helium::findings
