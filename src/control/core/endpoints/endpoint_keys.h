// Manages the credentials of endpoints (docs/operations/security.md). With authentication off, there are none. The functions
// block.

#pragma once

#include "common/auth/identity.h"
#include "control/core/endpoints/endpoints.h"

namespace helium::control {

// Prepares the launch of an agent: assigns a new start number, issues credentials and adds them to `argv`, and updates
// the user's password file. The caller must hold the cluster lock, so that start numbers follow the order of launches.
Status admit_compute(const Cluster& cluster, const Endpoint& endpoint, std::vector<std::string>& argv);
// Returns the credentials for requests to the endpoint's agent: the agent's own token, restricted to a process of the
// user who owns the endpoint's directory.
Result<auth::Pass> agent_pass(const Cluster& cluster, const std::string& name);
// Removes the endpoint's credentials and its line in the password file. Call it before removing the endpoint's
// directory.
void forget_credentials(const Cluster& cluster, const std::string& name);
// Returns true if a safekeeper has voted for a later start than this primary's last one, and so rejects its WAL.
bool is_outbid(const Cluster& cluster, const Endpoint& endpoint);

// Reads an endpoint.json. The file determines what the next token grants access to, but PostgreSQL's user owns its
// directory. With authentication on, it is therefore accepted only if the cluster's owner or this process's user owns
// it.
Result<std::string> read_registration(const Cluster& cluster, const std::filesystem::path& path);
// Rewrites all registrations so that this user owns them, because agents of earlier releases gave them to PostgreSQL's
// user. Call it before turning authentication on.
Status reclaim_registrations(const Cluster& cluster);

}  // namespace helium::control
