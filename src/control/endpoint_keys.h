// What authentication adds to an endpoint's life (docs/security.md). With authentication off: nothing. Blocking.

#pragma once

#include "auth/identity.h"
#include "control/endpoints.h"

namespace helium::control {

// For an agent that is about to be launched: a new start number, its credentials, which are added to its arguments, and its
// line in the user's password file. Call under the cluster's lock, so that starts are numbered in the order of their launches.
Status admit_compute(const Cluster& cluster, const Endpoint& endpoint, std::vector<std::string>& argv);
// What its agent is called with: its own token, for the user whose its folder is.
Result<auth::Pass> agent_pass(const Cluster& cluster, const std::string& name);
// Before its folder goes.
void forget_credentials(const Cluster& cluster, const std::string& name);
// A safekeeper has promised a later start than this primary's last, and so takes no WAL of it.
bool is_outbid(const Cluster& cluster, const Endpoint& endpoint);

// An endpoint.json decides what the next token opens, and lies in a folder of PostgreSQL's user: it counts only as our own file.
Result<std::string> read_registration(const Cluster& cluster, const std::filesystem::path& path);
// Before authentication is turned on: agents of earlier releases gave theirs away.
Status reclaim_registrations(const Cluster& cluster);

}  // namespace helium::control
