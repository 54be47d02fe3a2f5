#include "control/limits/endpoint_groups.h"

#include <fmt/format.h>

#include <algorithm>
#include <sstream>

namespace helium::limits {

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
  const uint64_t limit = next_memory_limit(wanted, usage);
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
  HELIUM_TRY(group.set_limits(limits_for(units, capacity_)));
  return group;
}

Status EndpointGroups::resize(const std::map<std::string, wire::ComputeUnits>& wanted) const {
  MachineLoad load = measure();
  if (load.groups.empty()) return {};
  Status first_error = limit_parent(load);
  for (RunningGroup& group : load.groups) {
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
    const Status changed = group_of(group.endpoint, group.at_start).set_limits(limits);
    if (first_error) first_error = changed;
  }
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
