// The files in which a node saves the assignments of its endpoints: `assignments/NAME.json`, which PostgreSQL's user
// cannot change (docs/protocols/computes.md). The functions block, and return the errors of file I/O.

#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "common/auth/credentials.h"
#include "control/records/endpoint.h"
#include "control/state/cluster.h"
#include "control/state/work_lock.h"
#include "node/endpoints/endpoint_machine.h"

namespace helium::node {

std::filesystem::path saved_assignment_file(const state::Cluster& cluster, const std::string& name);
// Returns the directory to which the directories of endpoints are moved before they are deleted.
std::filesystem::path removed_endpoints_dir(const state::Cluster& cluster);
// Held while an assignment is changed, and while its agent is launched or killed.
Result<state::WorkLock> lock_saved_assignment(const state::Cluster& cluster, const std::string& name);
// Returns an ended assignment with the start number 0 if there is no file.
Result<SavedAssignment> read_saved_assignment(const state::Cluster& cluster, const std::string& name);
Status save_assignment(const state::Cluster& cluster, const std::string& name, const SavedAssignment& saved);
std::vector<std::string> saved_assignment_names(const state::Cluster& cluster);

// Returns the endpoint that a registration describes, as an endpoint of this node.
control::Endpoint saved_endpoint(const state::Cluster& cluster, const std::string& name,
                                 const std::string& registration);
// Returns the endpoints whose directory or processes may be on this machine.
std::vector<control::Endpoint> local_endpoints(const state::Cluster& cluster);

Result<auth::Credentials> read_compute_credentials(const state::Cluster& cluster, const std::string& name);
Status save_compute_credentials(const state::Cluster& cluster, const std::string& name,
                                const auth::Credentials& credentials);
// Gives the endpoint's credentials the node's current list of trusted keys and nodes.
Status update_compute_trust(const state::Cluster& cluster, const std::string& name);

// Deletes the directories of the endpoints that have left this node. That can take minutes.
void delete_removed_endpoints(const state::Cluster& cluster);

}  // namespace helium::node
