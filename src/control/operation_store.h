// Operations in control.db.
#pragma once

#include "cluster/cluster.h"
#include "control/operation.h"

namespace helium::control {

inline constexpr const char* kOperationKind = "operation";

std::string encode_operation(const Operation& operation);
Result<Operation> decode_operation(std::string_view text);  // kCorrupt
std::string uuid_of(std::string_view seed);

// It goes with the cluster's next store().
void stage_operation(Cluster& cluster, const Operation& operation);
Result<Operation> load_operation(const Cluster& cluster, const std::string& id);
Result<std::vector<Operation>> open_operations(const Cluster& cluster, const TenantId& tenant);

// For a command that changes a branch, or without one the whole tenant: kLocked while an operation has it. Call under the lock.
Status check_not_busy(const Cluster& cluster, const TenantId& tenant, const TimelineConfig* timeline = nullptr);

}  // namespace helium::control
