// Gives each project a bounded share of the request threads of the API and of the wake socket. The functions throw
// kTooManyRequests if the share is used up. Otherwise the request counts until the result is destroyed. Thread safe.
#pragma once

#include "control/api/call_context.h"
#include "control/core/shares/request_shares.h"

namespace helium::api {

inline constexpr size_t kRequestThreads = 512;  // For each server. Threads are created only when they are needed.
inline constexpr size_t kRequestsPerProject = 32;
inline constexpr uint64_t kChangesPerHour = 5000;  // For each user or key, except those of the operator.

// Call it after routing. Keys that are limited to the project have a share of their own, so that they cannot lock out
// the project's owner. A request that names no project, or one that the caller cannot see, counts toward the caller.
// One that needs no credentials counts toward its address.
control::RequestShares::Slot admit_request(CallContext& call, const Route& route);
// Returns the name of the share that admit_request() uses.
std::string share_owner(CallContext& call);
// `id` is the id of an endpoint or, for a point in time, of a branch.
control::RequestShares::Slot admit_wake(const state::Cluster& cluster, const std::string& id);

// Throws kNotAllowed if the organization of a project that has just been added or recovered now exceeds its share of
// the server's projects. If there are several organizations, each may have half of what the others leave.
void check_project_share(const state::Cluster& cluster, const state::TenantConfig& added);

}  // namespace helium::api
