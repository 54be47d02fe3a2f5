#include "node/limits/endpoint_groups.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>
#include <utility>

#include "node/limits/memory_division.h"

namespace helium::limits {
namespace {

// If memory is divided, the common limit is a quarter higher. That margin is for frozen endpoints that are stopping.
constexpr uint64_t kDividedPerMargin = 4;

}  // namespace

double MachineLoad::guaranteed_units(const std::string& except) const {
  uint64_t bytes = 0;
  for (const RunningGroup& group : groups) {
    if (group.endpoint != except) bytes += group.usage.guaranteed_bytes;
  }
  return wire::units_of_memory(bytes);
}

Cgroup EndpointGroups::group_of(const std::string& endpoint, wire::ComputeUnits at_start) const {
  return parent_.child(fmt::format("{}@{}@{}", endpoint, at_start.min, at_start.max));
}

std::map<std::string, Cgroup> EndpointGroups::by_endpoint() const {
  std::map<std::string, Cgroup> groups;
  for (const std::string& name : parent_.child_names()) groups[name.substr(0, name.find('@'))] = parent_.child(name);
  return groups;
}

MachineLoad EndpointGroups::measure() const {
  MachineLoad load{capacity_, {}};
  for (std::string name : parent_.child_names()) {
    const Cgroup cgroup = parent_.child(name);
    std::ranges::replace(name, '@', ' ');
    RunningGroup group;
    if (!(std::istringstream(name) >> group.endpoint >> group.at_start.min >> group.at_start.max)) continue;
    if (frozen_.contains(group.endpoint) || !cgroup.has_processes()) continue;
    const Result<GroupUsage> usage = cgroup.usage();
    if (!usage) continue;  // The group has just been removed.
    group.usage = *usage;
    load.groups.push_back(std::move(group));
  }
  return load;
}

// If the operator lowers the capacity, the running endpoints keep their guarantees and the memory that they hold.
Status EndpointGroups::limit_parent(const MachineLoad& load) const {
  HELIUM_ASSIGN(const GroupUsage usage, parent_.usage());
  const uint64_t wanted = std::max(capacity_.memory_bytes, wire::memory_of_units(load.guaranteed_units()));
  const uint64_t limit = next_memory_limit(divides_memory_ ? wanted + wanted / kDividedPerMargin : wanted, usage);
  // With v2, a group's memory is protected only as far as that of its parent is.
  return limit == usage.limit_bytes ? Status() : parent_.set_memory(limit, limit);
}

Result<Cgroup> EndpointGroups::admit(const std::string& endpoint, wire::ComputeUnits units) const {
  remove_empty_children();
  const MachineLoad load = measure();
  if (const auto missing = load.missing_for(endpoint, units.min))
    return fail(ErrorCode::kUnavailable, std::string(*missing));
  const Cgroup group = group_of(endpoint, units);
  HELIUM_TRY(group.create());
  HELIUM_TRY(limit_parent(load));
  const GroupLimits limits = limits_for(units, capacity_);
  HELIUM_TRY(group.set_limits(limits));
  HELIUM_TRY(apply_memory_division({{endpoint, limits.limit_bytes}}));
  return group;
}

Status EndpointGroups::readmit(const std::string& endpoint, wire::ComputeUnits units) const {
  const Cgroup group = group_of(endpoint, units);
  const Result<GroupUsage> usage = group.usage();
  if (!usage) return fail(ErrorCode::kNotFound, "its size or the setting compute-cgroup has changed");
  GroupLimits limits = limits_for(units, capacity_);
  const uint64_t max_bytes = next_memory_limit(std::exchange(limits.limit_bytes, usage->limit_bytes), *usage);
  HELIUM_TRY(group.set_limits(limits));
  return apply_memory_division({{endpoint, max_bytes}});
}

Status EndpointGroups::apply_memory_division(const std::map<std::string, uint64_t>& max_bytes) const {
  if (!divides_memory_) return {};
  HELIUM_ASSIGN(const GroupUsage machine, parent_.usage());
  const uint64_t divided_bytes = machine.limit_bytes / (kDividedPerMargin + 1) * kDividedPerMargin;
  std::vector<std::pair<Cgroup, uint64_t>> old_limits;
  std::vector<MemoryClaim> claims;
  for (const std::string& name : parent_.child_names()) {
    const std::string endpoint = name.substr(0, name.find('@'));
    const Cgroup group = parent_.child(name);
    const bool may_rise = max_bytes.contains(endpoint), is_frozen = !may_rise && frozen_.contains(endpoint);
    if (!may_rise && !group.has_processes()) continue;
    HELIUM_ASSIGN(const GroupUsage usage, group.usage());
    // The addition is for kernel memory and dirty pages, which `used_bytes` lacks.
    const uint64_t held_bytes = std::min(usage.limit_bytes, usage.used_bytes + (is_frozen ? 0 : usage.used_bytes / 8));
    claims.push_back({is_frozen ? 0 : usage.guaranteed_bytes, held_bytes,
                      may_rise ? max_bytes.at(endpoint) : usage.limit_bytes, is_frozen});
    old_limits.emplace_back(group, usage.limit_bytes);
  }
  const std::vector<uint64_t> limits = divide_memory(divided_bytes, claims);
  // Limits are lowered first, so that their sum also fits after an error or a crash.
  for (const bool lowers : {true, false}) {
    for (size_t i = 0; i < limits.size(); ++i) {
      const auto& [group, old_limit] = old_limits[i];
      if (lowers ? limits[i] < old_limit : limits[i] > old_limit) HELIUM_TRY(group.force_memory_limit(limits[i]));
    }
  }
  return {};
}

Status EndpointGroups::resize(const std::map<std::string, wire::ComputeUnits>& wanted) const {
  MachineLoad load = measure();
  if (load.groups.empty()) return {};
  Status first_error = limit_parent(load);
  std::map<std::string, uint64_t> max_bytes;
  for (RunningGroup& group : load.groups) {
    max_bytes[group.endpoint] = next_memory_limit(limits_for(group.at_start, capacity_).limit_bytes, group.usage);
    const auto found = wanted.find(group.endpoint);
    if (found == wanted.end()) continue;
    wire::ComputeUnits units = found->second;
    if (load.missing_for(group.endpoint, units.min))
      units.min = std::min(units.min, wire::units_of_memory(group.usage.guaranteed_bytes));
    GroupLimits limits = limits_for(units, capacity_);
    // PostgreSQL keeps the shared_buffers and the max_connections with which it has started.
    limits.guaranteed_bytes = std::max(limits.guaranteed_bytes, wire::memory_of_units(group.at_start.min / 2));
    limits.tasks = std::max(limits.tasks, limits_for(group.at_start, capacity_).tasks);
    // Guaranteed memory is given to other endpoints only after it has been freed.
    limits.guaranteed_bytes =
        std::max(limits.guaranteed_bytes, std::min(group.usage.guaranteed_bytes, group.usage.used_bytes));
    limits.cpu_weight = wire::units_of_memory(limits.guaranteed_bytes);
    limits.limit_bytes = next_memory_limit(std::max(limits.limit_bytes, limits.guaranteed_bytes), group.usage);
    group.usage.guaranteed_bytes = limits.guaranteed_bytes;
    if (divides_memory_) max_bytes[group.endpoint] = std::exchange(limits.limit_bytes, group.usage.limit_bytes);
    const Status changed = group_of(group.endpoint, group.at_start).set_limits(limits);
    if (first_error) first_error = changed;
  }
  // A division also measures the frozen endpoints, so it is skipped while each running one has its maximum.
  uint64_t total_bytes = 0;
  const bool have_maximums = std::ranges::all_of(load.groups, [&](const RunningGroup& each) {
    total_bytes += each.usage.limit_bytes;
    return each.usage.limit_bytes >> 20 == max_bytes[each.endpoint] >> 20 && total_bytes <= capacity_.memory_bytes;
  });
  if (!have_maximums) HELIUM_TRY(apply_memory_division(max_bytes));
  return first_error;
}

void EndpointGroups::remove_empty_children() const {
  for (const std::string& name : parent_.child_names()) parent_.child(name).remove();
}

void EndpointGroups::remove_unused() const {
  remove_empty_children();
  parent_.remove();
}

}  // namespace helium::limits
