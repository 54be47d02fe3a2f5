// Removes the documents that belong to a branch when the branch is purged.
#pragma once

#include <string>

#include "control/store/cluster.h"

namespace helium::control {

// Documents of these kinds have a branch's id. See replaced_primaries.h and reserved_ids.h.
inline constexpr const char* kReplacedPrimariesKind = "replaced_primaries";
inline constexpr const char* kIdReservationKind = "id_reservation";

// Adds the removal of the branch's documents to the next commit, unless a timeline of `tenant` still has the branch's
// id. The caller must hold the cluster lock. Errors: kCorrupt, and those of StateStore.
Status stage_removal_of_branch_documents(state::Cluster& cluster, const state::TenantConfig& tenant,
                                         const std::string& branch_id);

}  // namespace helium::control
