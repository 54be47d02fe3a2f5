// What `helium status`, `helium project get` and the console show about the shards of a project.

#pragma once

#include "control/clients/shards.h"

namespace helium::clients {

// docs/reference/openapi.yaml describes the states and the sizes.
BOOST_DEFINE_ENUM_CLASS(ShardState, kServing, kCopying, kCopied, kMoving, kDelayed, kUnavailable, kUnknown)

struct ShardOverview {
  uint32_t number = 0;
  ShardState state = ShardState::kUnknown;
  std::optional<ShardStatus> status{};  // Absent if shard 0 has no report of it.

  nlohmann::json public_fields() const;  // Leaves out the error, which only the operator may see.
};

// `reported` is from shard 0, and may be empty or of another map than the tenant's. Does no I/O.
std::vector<ShardOverview> summarize_shards(const state::TenantConfig& tenant, const std::vector<ShardStatus>& reported,
                                            const std::map<uint64_t, bool>& pageservers_up);
// Queries shard 0, and the pageservers that `pageservers_up` does not list. It never fails, and blocks for a few
// seconds for each that hangs. Thread safe.
std::vector<ShardOverview> fetch_shard_overview(const state::ClusterConfig& config, const state::TenantConfig& tenant,
                                                std::map<uint64_t, bool> pageservers_up = {});

}  // namespace helium::clients
