#include "control/core/units/local_limits.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/crc32c.h"
#include "common/base/log.h"
#include "common/base/quantity.h"
#include "control/core/computes/assignments.h"
#include "control/core/error_codes.h"
#include "control/core/log_limiter.h"
#include "control/core/endpoints/inherited_settings.h"
#include "control/core/endpoints/shared_memory_estimate.h"
#include "control/core/frozen/freezer.h"
#include "control/core/frozen/frozen_records.h"
#include "control/core/units/isolation.h"

namespace helium::control {
namespace {

Error cgroup_error(const Error& cause) {
  return {ErrorCode::kIo, "this machine cannot limit endpoints: " + cause.description(), "",
          "Run Helium as root, with /sys/fs/cgroup mounted for writing. With cgroup v2, the setting compute-cgroup "
          "must name a cgroup without processes. To run without limits, set compute-limits to false."};
}

Result<limits::EndpointGroups> open_endpoint_groups(const state::ComputeLimitsConfig& config, const std::string& name) {
  const Result<limits::Cgroup> root = limits::Cgroup::root();
  if (!root) return fail(cgroup_error(root.error()));
  const limits::Cgroup base = root->child(config.cgroup);
  if (const Status writable = base.check_writable(); !writable) return fail(cgroup_error(writable.error()));
  const auto memory_bytes = config.memory_bytes != 0 ? std::optional(config.memory_bytes) : std::nullopt;
  return limits::EndpointGroups(base.child(name), limits::endpoint_capacity(base.available(), memory_bytes));
}

Status resize_and_clean_up(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  std::map<std::string, wire::ComputeUnits> wanted;
  for (const Endpoint& each : endpoints) {
    if (!is_temporary(each)) wanted[each.name] = {each.api_settings.min_units, each.api_settings.max_units};
  }
  HELIUM_ASSIGN(const state::WorkLock lock, lock_capacity(cluster));
  const Result<limits::EndpointGroups> groups = control::open_endpoint_groups(cluster);
  if (!groups) return {};  // This machine cannot limit endpoints. A start reports that.
  groups->remove_unused();
  return endpoints.empty() ? Status() : groups->resize(wanted);
}

}  // namespace

// Several nodes of a cluster can share a kernel, and so can a cluster and its restored copy.
Result<limits::EndpointGroups> open_endpoint_groups(const state::Cluster& cluster) {
  std::error_code ignored;
  const std::string identity = cluster.config.cluster_id + std::filesystem::canonical(cluster.dir(), ignored).string();
  // A single machine becomes node 1 when the cluster grows.
  const state::NodeId node = cluster.config.own_node;
  auto groups = open_endpoint_groups(cluster.config.compute_limits,
                                     fmt::format("helium-{:08x}-{}", crc32c(as_bytes(identity)), node));
  if (groups) groups->set_frozen_endpoints(frozen_names(cluster));
  if (groups && cluster.config.isolation.enabled) groups->enable_memory_division();
  return groups;
}

Result<state::WorkLock> lock_capacity(const state::Cluster& cluster) {
  return state::WorkLock::acquire(cluster, "the capacity for endpoints");
}

wire::ComputeUnits units_for_launch(const state::Cluster& cluster, const Endpoint& endpoint) {
  if (!is_temporary(endpoint)) return {endpoint.api_settings.min_units, endpoint.api_settings.max_units};
  wire::ComputeUnits units{wire::kUnitsMin, wire::kUnitsMin};
  for (const Endpoint& other : endpoints_on(cluster, {endpoint.tenant, {}})) {
    if (!is_temporary(other)) units.max = std::max(units.max, other.api_settings.max_units);
  }
  return units;
}

Status check_limits_supported(const state::ClusterConfig& config) {
  if (!config.compute_limits.enabled) return {};
  HELIUM_ASSIGN(const limits::EndpointGroups groups,
                open_endpoint_groups(config.compute_limits, "helium-trial-" + hex(random_id_bytes())));
  const Result<limits::Cgroup> admitted = groups.admit("trial", {wire::kUnitsMin, wire::kUnitsMin});
  groups.remove_unused();
  if (admitted) return {};
  if (admitted.error().code != ErrorCode::kUnavailable) return fail(cgroup_error(admitted.error()));
  return fail(ErrorCode::kInvalid,
              fmt::format("endpoints may use {} of this machine's memory, but the smallest one needs 1 GB",
                          format_size(groups.measure().capacity.memory_bytes)),
              "Raise the setting compute-memory, or add memory.");
}

Status check_settings_fit_size(const state::ClusterConfig& config, const Endpoint& endpoint) {
  if (!config.compute_limits.enabled) return {};
  const double needed = estimate_shared_memory(effective_pg_settings(config, endpoint.tenant, endpoint.settings));
  const uint64_t allowed = wire::memory_of_units(endpoint.api_settings.max_units) / 2;
  if (needed <= static_cast<double>(allowed)) return {};
  return fail(kInvalidRequest,
              fmt::format("the settings need more than the {} of shared memory that an endpoint of {} CU may have",
                          format_size(allowed), endpoint.api_settings.max_units),
              "Lower shared_buffers or max_connections, or raise the endpoint's maximum size.");
}

Status check_size_is_allowed(const state::ClusterConfig& config, const ApiSettings& before, const ApiSettings& after) {
  const double highest = config.compute_limits.units_max;
  if (!config.compute_limits.enabled || (after.min_units <= std::max(highest, before.min_units) &&
                                         after.max_units <= std::max(highest, before.max_units)))
    return {};
  return fail(kNotAllowed, fmt::format("an endpoint can have at most {} CU on this server", highest),
              "The server's operator can raise the setting compute-units-max.");
}

bool Reservation::enter() const {
  if (cgroup_files.empty()) return true;
  // If the whole machine runs out of memory, the kernel then kills endpoints before storage. The write can fail only
  // if the inherited score is already higher.
  const Fd score(::open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC));
  [[maybe_unused]] const ssize_t written = ::write(score.get(), "500", 3);
  return limits::Cgroup::join(cgroup_files);
}

Error no_capacity_error(std::string_view resource, double units) {
  return {kNoCapacity, fmt::format("the server has too little free {} for an endpoint of {} CU", resource, units), "",
          "Suspend another endpoint, lower this endpoint's minimum size, or try again later."};
}

Result<Reservation> reserve_capacity(const state::Cluster& cluster, const Endpoint& endpoint) {
  {
    HELIUM_ASSIGN(const state::WorkLock freezer_lock, lock_freezer(cluster, endpoint.name));
    forget_earlier_pause(cluster, endpoint.name);
  }
  if (!cluster.config.compute_limits.enabled) return Reservation();
  const wire::ComputeUnits units = units_for_launch(cluster, endpoint);
  HELIUM_ASSIGN(state::WorkLock lock, lock_capacity(cluster));
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  const Result<limits::Cgroup> group = groups.admit(endpoint.name, units);
  if (!group && group.error().code == ErrorCode::kUnavailable)
    return fail(no_capacity_error(group.error().message, units.min));
  if (!group) return fail(cgroup_error(group.error()));
  HELIUM_ASSIGN(std::vector<Fd> files, group->open_for_join());
  free_frozen_memory(cluster, groups, units.min);
  Reservation reservation{std::move(lock),
                          std::move(files),
                          {fmt::format("--min-cu={}", units.min), fmt::format("--max-cu={}", units.max),
                           "--memory-limit-file=" + group->memory_limit_file().string()}};
  if (const auto flag = pause_flag(cluster, endpoint, *group)) reservation.agent_flags.push_back(*flag);
  return reservation;
}

void update_limits(const state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  static LogLimiter failures(1);
  if (!cluster.config.compute_limits.enabled) return;
  if (const Status published = endpoints.empty() ? Status() : publish_sandbox_addresses(cluster);
      !published && failures.admit(""))
    log::warn("could not update the addresses for sandboxes, and will try again", {{"error", published.error()}});
  if (const Status updated = resize_and_clean_up(cluster, endpoints); !updated && failures.admit(""))
    log::warn("could not update the limits of an endpoint, and will try again", {{"error", updated.error()}});
}

Result<limits::MachineLoad> measure_own_machine(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  return groups.measure();
}

}  // namespace helium::control
