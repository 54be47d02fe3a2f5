// The files in which a node saves the assignments of its endpoints: `assignments/NAME.json`, which PostgreSQL's user
// cannot change (docs/protocols/computes.md). The functions block, and return the errors of file I/O.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/auth/credentials.h"
#include "common/state/cluster_dir.h"
#include "common/state/endpoint.h"
#include "common/state/work_lock.h"
#include "node/endpoints/endpoint_machine.h"

namespace helium::node {

std::filesystem::path saved_assignment_file(const state::ClusterDir& cluster, const std::string& name);
// Returns the directory to which the directories of endpoints are moved before they are deleted.
std::filesystem::path removed_endpoints_dir(const state::ClusterDir& cluster);
// Held while an assignment is changed, and while its agent is launched or killed.
Result<state::WorkLock> lock_saved_assignment(const state::ClusterDir& cluster, const std::string& name);
// Returns an ended assignment with the start number 0 if there is no file.
Result<SavedAssignment> read_saved_assignment(const state::ClusterDir& cluster, const std::string& name);
Status save_assignment(const state::ClusterDir& cluster, const std::string& name, const SavedAssignment& saved);
std::vector<std::string> saved_assignment_names(const state::ClusterDir& cluster);

// Returns the endpoint that a registration describes, as an endpoint of this node.
state::Endpoint saved_endpoint(const state::ClusterDir& cluster, const std::string& name,
                               const std::string& registration);

Result<auth::Credentials> read_compute_credentials(const state::ClusterDir& cluster, const std::string& name);
Status save_compute_credentials(const state::ClusterDir& cluster, const std::string& name,
                                const auth::Credentials& credentials);
// Gives the endpoint's credentials the node's current list of trusted keys and nodes.
Status update_compute_trust(const state::ClusterDir& cluster, const std::string& name);

// Deletes the directories of the endpoints that have left this node. That can take minutes.
void delete_removed_endpoints(const state::ClusterDir& cluster);

// Returns the name of an endpoint's credentials file.
inline std::string compute_credentials_name(const std::string& name) { return "endpoint-" + name; }

}  // namespace helium::node
