// EndpointGroups manages the cgroups of the endpoints that one cluster runs on this machine.
//
// The groups share a parent, which limits their memory together. Each is named "ENDPOINT@MIN@MAX" after the units with
// which the endpoint started. The caller must serialize admit(), readmit(), resize() and
// remove_unused() among all processes, and the other functions may run at any time.

#pragma once

#include <map>
#include <string>
#include <vector>

#include "node/limits/cgroup.h"

namespace helium::limits {

struct RunningGroup {
  std::string endpoint;
  wire::ComputeUnits at_start;
  GroupUsage usage;
};

struct MachineLoad {
  Capacity capacity;
  std::vector<RunningGroup> groups;

  // Returns the sum of the guarantees in units, without that of the endpoint `except`.
  double guaranteed_units(const std::string& except = "") const;
  // Returns the resource that the machine lacks to guarantee `units` to the endpoint, or nullopt.
  std::optional<std::string_view> missing_for(const std::string& endpoint, double units) const {
    return missing_resource(capacity, guaranteed_units(endpoint) + units);
  }
};

class EndpointGroups {
 public:
  EndpointGroups(Cgroup parent, Capacity capacity) : parent_(std::move(parent)), capacity_(capacity) {}

  // Makes the other functions treat these endpoints as stopped, so that their guarantees are available to others.
  void set_frozen_endpoints(std::set<std::string> names) { frozen_ = std::move(names); }
  // Makes the memory limits add up to no more than the capacity (memory_division.h). An endpoint then cannot cause the
  // kernel to kill another's process, but it can be killed itself when it holds memory that a new guarantee needs.
  void enable_memory_division() { divides_memory_ = true; }
  // Returns the groups by endpoint, including those of frozen endpoints.
  std::map<std::string, Cgroup> by_endpoint() const;

  // Measures the groups that have processes.
  MachineLoad measure() const;
  // Creates the endpoint's group. A process must join it before the next call of a serialized function. Returns
  // kUnavailable, with the missing resource as its message, if the guarantee does not fit.
  Result<Cgroup> admit(const std::string& endpoint, wire::ComputeUnits units) const;
  // Gives a frozen endpoint its memory back. The caller has checked that its guarantee fits. Returns kNotFound if the
  // endpoint has no group that started with these units.
  Status readmit(const std::string& endpoint, wire::ComputeUnits units) const;
  // Moves the limits of running endpoints towards their units, which `wanted` has by name. Repeat the call regularly,
  // because a higher guarantee waits for free capacity, and a lower memory limit waits until memory is freed.
  Status resize(const std::map<std::string, wire::ComputeUnits>& wanted) const;
  // Removes the groups without processes, and the parent if none is left.
  void remove_unused() const;

 private:
  Cgroup group_of(const std::string& endpoint, wire::ComputeUnits at_start) const;
  void remove_empty_children() const;
  Status limit_parent(const MachineLoad& load) const;
  // `max_bytes` has the running or starting endpoints whose limit may rise. The others keep theirs or get a lower one.
  Status apply_memory_division(const std::map<std::string, uint64_t>& max_bytes) const;

  Cgroup parent_;
  Capacity capacity_;
  std::set<std::string> frozen_;
  bool divides_memory_ = false;
};

}  // namespace helium::limits
