#include "node/endpoints/freezer.h"

#include <fmt/format.h>
#include <unistd.h>

#include <csignal>

#include "common/base/output.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/http/client.h"
#include "common/state/config.h"
#include "common/wire/proxy_link.h"
#include "node/endpoints/agents.h"
#include "node/endpoints/frozen_records.h"
#include "node/endpoints/hung_agents.h"
#include "node/endpoints/local_limits.h"
#include "node/limits/frozen_memory.h"

namespace helium::node {
namespace {

constexpr Timeout kResumeTimeout = std::chrono::seconds(8), kStopBeforeStartTimeout = std::chrono::seconds(5);
// A stopping endpoint has no guarantee, so it must not run for ever. An agent may save its cache for ten minutes.
constexpr auto kFrozenStopTimeout = std::chrono::minutes(15);
constexpr uint64_t kTicksPerMemoryCheck = 10;

// Returns a digest of those parts of a registration that only a start applies.
std::string spec_digest(const std::string& registration) {
  nlohmann::json spec = try_parse_json(registration);
  if (!spec.is_object()) return "invalid";
  if (nlohmann::json service = spec["service"]; service.is_object())
    spec["service"] = {service["min_units"], service["max_units"]};
  for (const char* field : {"wanted", "branch_name", "suspend_timeout_seconds", "node", "cluster_id", "cluster_folder",
                            "will_clear_secrets"})
    spec.erase(field);
  return wire::hex_name(as_text(Sha256().add(as_bytes(spec.dump())).finish()));
}

std::chrono::seconds frozen_lifetime(const state::ClusterDir& cluster) {
  const state::ComputeLimitsConfig& config = cluster.config.compute_limits;
  return std::chrono::seconds(config.enabled ? config.frozen_seconds : 0);
}

void stop_paused(const state::ClusterDir& cluster, const std::string& name, std::string_view reason) {
  print_line("stopping frozen endpoint {}: {}", name, reason);
  signal_agent(cluster, name, SIGTERM);
}

// Stops the oldest frozen endpoints until the others fit. It skips one that a client is waking.
void stop_over_budget(const state::ClusterDir& cluster, const limits::EndpointGroups& groups, uint64_t budget_bytes) {
  std::vector<FrozenRecord> records = list_frozen(cluster);
  const std::map<std::string, limits::Cgroup> cgroups = groups.by_endpoint();
  std::erase_if(records, [&](const FrozenRecord& each) { return each.is_stopping || !cgroups.contains(each.name); });
  std::vector<uint64_t> used_bytes;
  for (const FrozenRecord& each : records)
    used_bytes.push_back(cgroups.at(each.name).usage().value_or(limits::GroupUsage()).used_bytes);
  for (const size_t index : limits::frozen_over_budget(used_bytes, budget_bytes))
    stop_frozen(cluster, records[index].name, "its memory is needed");
}

void free_memory_beside(const state::ClusterDir& cluster, const limits::EndpointGroups& groups,
                        const limits::MachineLoad& load, double units) {
  // The Freezer keeps the frozen endpoints within the budget of an empty machine, so they are rarely measured here.
  const uint64_t budget_bytes = limits::frozen_budget_bytes(load.capacity, load.guaranteed_units() + units);
  if (budget_bytes < limits::frozen_budget_bytes(load.capacity, 0)) stop_over_budget(cluster, groups, budget_bytes);
}

// Records the endpoint as frozen, which makes its guarantee available to others.
Status release_guarantee(const state::ClusterDir& cluster, const std::string& name) {
  HELIUM_ASSIGN(const state::WorkLock lock, lock_capacity(cluster));
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  const std::map<std::string, limits::Cgroup> cgroups = groups.by_endpoint();
  const auto group = cgroups.find(name);
  if (group == cgroups.end() || ::access(group->second.freezer_file().c_str(), W_OK) != 0)
    return fail(ErrorCode::kNotFound, "its cgroup has no freezer");
  HELIUM_TRY(record_frozen(cluster, name, group->second.freezer_file()));
  return group->second.protect_memory(0);
}

Status restore_guarantee(const state::ClusterDir& cluster, const state::Endpoint& endpoint) {
  const double units = endpoint.api_settings.min_units;
  HELIUM_ASSIGN(const state::WorkLock lock, lock_capacity(cluster));
  HELIUM_ASSIGN(const limits::EndpointGroups groups, open_endpoint_groups(cluster));
  const limits::MachineLoad load = groups.measure();
  if (const auto missing = load.missing_for(endpoint.name, units)) return fail(no_capacity_error(*missing, units));
  HELIUM_TRY(groups.readmit(endpoint.name, endpoint.units()));
  remove_frozen_record(cluster, endpoint.name);
  free_memory_beside(cluster, groups, load, units);
  return {};
}

// Advances a recorded endpoint by one step. The caller holds its lock.
void freeze_or_stop(const state::ClusterDir& cluster, const FrozenRecord& record) {
  if (!is_frozen(cluster, record.name)) {
    // The signal is repeated, because the process that has recorded the stop may have died.
    if (record.is_stopping && frozen_names(cluster).contains(record.name))
      signal_agent(cluster, record.name, record.age < kFrozenStopTimeout ? SIGTERM : SIGKILL);
  } else if (record.age >= frozen_lifetime(cluster)) {
    stop_paused(cluster, record.name, "it has been frozen for the longest time allowed");
  } else if (!requests_freeze(cluster, record.name)) {
    stop_paused(cluster, record.name, "its agent has ended the pause");
  } else if (const Status frozen = freeze_processes(cluster, record.name); !frozen) {
    stop_paused(cluster, record.name, frozen.error().message);
  }
}

}  // namespace

std::optional<std::string> pause_flag(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                                      const limits::Cgroup& group) {
  // The clients of a TCP port would wait for ever, and the lease of a read-only endpoint would expire.
  if (frozen_lifetime(cluster).count() == 0 || group.freezer_file().empty() || !endpoint.is_primary() ||
      endpoint.pg_port != 0 || endpoint.http_port != 0 || state::is_temporary(endpoint))
    return std::nullopt;
  const auto registration = read_registration(cluster, cluster.endpoint_files(endpoint.name).dir / "endpoint.json");
  return registration ? std::optional("--spec-digest=" + spec_digest(*registration)) : std::nullopt;
}

void free_frozen_memory(const state::ClusterDir& cluster, const limits::EndpointGroups& groups, double units) {
  if (!frozen_names(cluster).empty()) free_memory_beside(cluster, groups, groups.measure(), units);
}

void stop_frozen(const state::ClusterDir& cluster, const std::string& name, std::string_view reason) {
  if (const auto lock = lock_freezer(cluster, name, Timeout(0)); lock && is_frozen(cluster, name))
    stop_paused(cluster, name, reason);
}

Result<bool> resume_or_stop(const state::ClusterDir& cluster, const state::Endpoint& endpoint,
                            const std::string& registration) {
  const std::string& name = endpoint.name;
  HELIUM_ASSIGN(const state::WorkLock lock, lock_freezer(cluster, name));
  if (!is_paused(cluster, name)) return false;
  Status resumed = is_frozen(cluster, name) ? restore_guarantee(cluster, endpoint) : Status();
  if (resumed) {
    const Result<http::Response> response =
        call_local_agent(cluster, endpoint, "POST", "/v1/resume/" + spec_digest(registration), "", kResumeTimeout);
    const Result<std::string> body = http::expect_ok(response);
    if (body) return true;
    // A stop would need the safekeepers too, and would lose the unlogged tables without them.
    if (response && response->status == 503)
      return fail(Error{ErrorCode::kUnavailable, fmt::format("endpoint '{}' cannot reach its safekeepers", name),
                        body.error().message, "Try again later."});
    resumed = fail(body.error());
  }
  stop_paused(cluster, name, resumed.error().message);
  if (wait_for_stop_or_kill(cluster, endpoint, kStopBeforeStartTimeout)) return false;
  return fail(ErrorCode::kTimeout, fmt::format("timed out waiting for endpoint '{}' to stop", name), "Try again.");
}

// An endpoint is frozen one tick after it has been recorded, so that the requests on their way to its agent can finish.
void Freezer::tick(const state::ClusterDir& cluster, const std::vector<state::Endpoint>& running) {
  const std::vector<FrozenRecord> records = list_frozen(cluster);
  for (const FrozenRecord& record : records) {
    if (const auto lock = lock_freezer(cluster, record.name, Timeout(0))) freeze_or_stop(cluster, record);
  }
  bool checks_memory = ++ticks_ % kTicksPerMemoryCheck == 0 && !records.empty();
  for (const state::Endpoint& endpoint : running) {
    if (!requests_freeze(cluster, endpoint.name)) continue;
    const auto lock = lock_freezer(cluster, endpoint.name, Timeout(0));
    if (!lock || !requests_freeze(cluster, endpoint.name)) continue;
    if (const Status released = release_guarantee(cluster, endpoint.name); !released)
      stop_paused(cluster, endpoint.name, released.error().message);
    checks_memory = true;
  }
  if (!checks_memory) return;
  if (const Result<limits::EndpointGroups> groups = open_endpoint_groups(cluster)) {
    const limits::MachineLoad load = groups->measure();
    stop_over_budget(cluster, *groups, limits::frozen_budget_bytes(load.capacity, load.guaranteed_units()));
  }
}

}  // namespace helium::node
