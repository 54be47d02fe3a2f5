// Stores and loads operations in control.db.
#pragma once

#include "control/core/operations/operation.h"
#include "control/store/cluster.h"

namespace helium::control {

inline constexpr const char* kOperationKind = "operation";
inline constexpr const char* kOpenOperationKind = "open_operation";  // A marker document for each unfinished operation.
inline constexpr int64_t kFinishedOperationsMax = 1000;              // Per project.

std::string encode_operation(const Operation& operation);
Result<Operation> decode_operation(std::string_view text);  // Errors: kCorrupt.
// Derives a UUID deterministically from `seed`. It has the format of version 4.
std::string uuid_from_seed(std::string_view seed);

// Stages the operation for the next Cluster::store(). If it has ended, also stages the removal of the project's oldest
// finished operations beyond the limit.
void stage_operation(state::Cluster& cluster, const Operation& operation);
// Returns kNotFound if no operation has this id.
Result<Operation> load_operation(const state::Cluster& cluster, const std::string& id);
// Returns the tenant's operations that have neither finished nor failed.
Result<std::vector<Operation>> open_operations(const state::Cluster& cluster, const TenantId& tenant);

// Returns kObjectLocked if an open operation locks the branch or, if `timeline` is null, anything in the tenant.
Status check_not_busy(const state::Cluster& cluster, const TenantId& tenant,
                      const state::TimelineConfig* timeline = nullptr);

// Applies `change` to the stored operation under the cluster lock. `change` may also modify the tenant.
Status change_operation(state::Cluster& cluster, const Operation& operation,
                        const std::function<void(Operation&)>& change);

}  // namespace helium::control
