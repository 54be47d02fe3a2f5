// Checks that concern the cluster's object store as a whole: who may write to it, and where it is.
//
// The functions block, and return the store's errors.

#pragma once

#include "common/base/result.h"
#include "control/store/cluster.h"

namespace helium::clients {

// Returns kFenced if the marker names another cluster directory, and no other error.
Status check_store_is_not_foreign(const state::Cluster& cluster);

// Makes this cluster directory the owner of its object store if the marker (common/object_store/marker.h) names
// another one or is damaged. The other directory then stops uploading. Returns true if the owner changed.
Result<bool> take_over_store(const state::Cluster& cluster);

// Returns true if the object store is a directory on the same file system as the cluster directory.
bool is_store_on_same_disk(const state::Cluster& cluster);

}  // namespace helium::clients
