// Decides whether an operation may be accepted: the cluster's limits on projects, branches and endpoints, and the
// project's share of unfinished operations. Engine::submit() applies these checks to the state that an operation would
// commit, so no route can avoid them. The quotas on usage are in usage.h.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/operation.h"

namespace helium::control {

inline constexpr size_t kOpenOperationsPerProject = 100;

// A deleted project or branch takes space until it is purged. With those, a count may be this many times its limit.
inline constexpr size_t kLimitFactorWithDeleted = 2;

// The objects that the limits count.
struct ObjectCounts {
  size_t projects = 0;   // In the cluster. count_objects() counts only the one project.
  size_t branches = 0;   // In one project, including snapshots.
  size_t endpoints = 0;  // In one project, without point-in-time endpoints.
  // Like `projects` and `branches`, but with the deleted ones, and with the earlier states of restored branches.
  size_t stored_projects = 0, stored_branches = 0;
};

// Counts the project `tenant` and its branches. Leaves `endpoints` at 0, because they are not part of `config`.
ObjectCounts count_objects(const state::ClusterConfig& config, const TenantId& tenant);

// Returns kNotAllowed if a count has grown and now exceeds its limit. A change that adds nothing is always allowed, so
// a project stays usable after a limit was lowered.
Status check_limits(const state::ControlConfig& limits, const ObjectCounts& before, const ObjectCounts& after);

// Checks a planned operation under the cluster lock. `cluster` already has the planned changes, `before` is the result
// of count_objects() without them, and `open` holds the project's unfinished operations. Errors: kNotAllowed,
// kObjectLocked for a conflict, kTooManyRequests.
Status admit_operation(const state::Cluster& cluster, const Operation& operation, ObjectCounts before,
                       const std::vector<Operation>& open);

// Returns kNotAllowed if the project cannot have another point-in-time endpoint. These are created by connections
// instead of operations, and are removed after kPointIdleSeconds without use.
inline constexpr int64_t kPointIdleSeconds = 60;
Status check_point_limit(const state::Cluster& cluster, const TenantId& tenant);

// Returns the operation that suspends an endpoint whose project has exceeded a quota. It locks nothing and does not
// count toward the project's shares, so the project's own operations cannot delay it.
Operation quota_suspension(const Endpoint& endpoint);
bool is_quota_suspension(const Step& step);
bool is_quota_suspension(const Operation& operation);

}  // namespace helium::control
