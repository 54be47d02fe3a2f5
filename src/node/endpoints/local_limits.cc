#include "node/endpoints/local_limits.h"

#include <fmt/format.h>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/quantity.h"
#include "common/state/error_codes.h"
#include "common/state/log_limiter.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/sandbox_addresses.h"

namespace helium::node {
namespace {

Result<limits::EndpointGroups> open_named_groups(const state::ComputeLimitsConfig& config, const std::string& name) {
  const Result<limits::Cgroup> root = limits::Cgroup::root();
  if (!root) return fail(cgroup_error(root.error()));
  const limits::Cgroup base = root->child(config.cgroup);
  if (const Status writable = base.check_writable(); !writable) return fail(cgroup_error(writable.error()));
  const auto memory_bytes = config.memory_bytes != 0 ? std::optional(config.memory_bytes) : std::nullopt;
  return limits::EndpointGroups(base.child(name), limits::endpoint_capacity(base.available(), memory_bytes));
}

Status resize_and_clean_up(const state::ClusterDir& cluster, const std::vector<state::Endpoint>& endpoints) {
  std::map<std::string, wire::ComputeUnits> wanted;
  for (const state::Endpoint& each : endpoints) {
    if (!state::is_temporary(each)) wanted[each.name] = {each.api_settings.min_units, each.api_settings.max_units};
  }
  HELIUM_ASSIGN(const state::WorkLock lock, lock_capacity(cluster));
  const Result<limits::EndpointGroups> groups = node::open_endpoint_groups(cluster);
  if (!groups) return {};  // This machine cannot limit endpoints. A start reports that.
  groups->remove_unused();
  return endpoints.empty() ? Status() : groups->resize(wanted);
}

}  // namespace

// Several nodes of a cluster can share a kernel, and so can a cluster and its restored copy.
Result<limits::EndpointGroups> open_endpoint_groups(const state::ClusterDir& cluster) {
  std::error_code ignored;
  const std::string identity = cluster.config.cluster_id + std::filesystem::canonical(cluster.dir(), ignored).string();
  const state::NodeId node = cluster.config.own_node;
  auto groups = open_named_groups(cluster.config.compute_limits,
                                  fmt::format("helium-{:08x}-{}", crc32c(as_bytes(identity)), node));
  if (groups) groups->set_frozen_endpoints(frozen_names(cluster));
  if (groups && cluster.config.isolation.enabled) groups->enable_memory_division();
  return groups;
}

Result<state::WorkLock> lock_capacity(const state::ClusterDir& cluster) {
  return state::WorkLock::acquire(cluster, "the capacity for endpoints");
}

Status check_limits_supported(const state::ClusterConfig& config) {
  if (!config.compute_limits.enabled) return {};
  HELIUM_ASSIGN(const limits::EndpointGroups groups,
                open_named_groups(config.compute_limits, "helium-trial-" + hex(random_id_bytes())));
  const Result<limits::Cgroup> admitted = groups.admit("trial", {wire::kUnitsMin, wire::kUnitsMin});
  groups.remove_unused();
  if (admitted) return {};
  if (admitted.error().code != ErrorCode::kUnavailable) return fail(cgroup_error(admitted.error()));
  return fail(ErrorCode::kInvalid,
              fmt::format("endpoints may use {} of this machine's memory, but the smallest one needs 1 GB",
                          format_size(groups.measure().capacity.memory_bytes)),
              "Raise the setting compute-memory, or add memory.");
}

Error no_capacity_error(std::string_view resource, double units) {
  return {kNoCapacity, fmt::format("the server has too little free {} for an endpoint of {} CU", resource, units), "",
          "Suspend another endpoint, lower this endpoint's minimum size, or try again later."};
}

void update_limits(const state::ClusterDir& cluster, const std::vector<state::Endpoint>& endpoints) {
  static LogLimiter failures(1);
  if (!cluster.config.compute_limits.enabled) return;
  if (const Status published = endpoints.empty() ? Status() : publish_sandbox_addresses(cluster);
      !published && failures.admit(""))
    log::warn("could not update the addresses for sandboxes, and will try again", {{"error", published.error()}});
  if (const Status updated = resize_and_clean_up(cluster, endpoints); !updated && failures.admit(""))
    log::warn("could not update the limits of an endpoint, and will try again", {{"error", updated.error()}});
}

Result<limits::MachineLoad> measure_own_machine(const state::ClusterDir& cluster) {
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  return groups.measure();
}

Error cgroup_error(const Error& cause) {
  return {ErrorCode::kIo, "this machine cannot limit endpoints: " + cause.description(), "",
          "Run Helium as root, with /sys/fs/cgroup mounted for writing. With cgroup v2, the setting compute-cgroup "
          "must name a cgroup without processes. To run without limits, set compute-limits to false."};
}

}  // namespace helium::node
