// Does the work that follows the start of daemons.

#include "common/base/output.h"
#include "control/admin/commands.h"
#include "control/clients/history_check.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/command_operations.h"
#include "control/core/operations/migration.h"
#include "control/store/endpoint_records.h"

namespace helium::admin {

Status update_started_storage(state::Cluster& cluster, std::optional<uint64_t> safekeeper) {
  if (safekeeper && !cluster.config.find_safekeeper(*safekeeper))
    return fail(ErrorCode::kNotFound, "there is no such safekeeper");
  return safekeeper ? clients::create_missed_timelines(cluster, *safekeeper) : control::clean_up_moved_tenants(cluster);
}

Status finish_start(state::Cluster& cluster, bool with_endpoints) {
  Status first_error;
  keep_first_error(first_error, control::clean_up_moved_tenants(cluster));
  const std::vector<state::SafekeeperConfig> safekeepers = cluster.config.safekeepers;
  for (const state::SafekeeperConfig& safekeeper : safekeepers) {
    if (safekeeper.role == state::SafekeeperRole::kRetired || safekeeper.node != cluster.config.own_node) continue;
    keep_first_error(first_error, clients::create_missed_timelines(cluster, safekeeper.id));
  }
  keep_first_error(first_error, control::finish_migrations(cluster));
  keep_first_error(first_error, control::finish_interrupted_commands(cluster));
  for (const auto& [id, problem] : clients::find_tenant_problems(cluster.config)) {
    if (problem.state != "detached")
      print_progress("tenant {} is {}: {}", to_string(id), problem.state, problem.reason);
  }
  for (const std::string& message : clients::find_unmatched_timelines(cluster.config))
    print_progress("warning: {}", message);
  if (!with_endpoints) return first_error;
  std::vector<std::string> autostart_names;
  for (const state::Endpoint& endpoint : control::load_endpoints(cluster)) {
    if (!state::is_local(cluster.config, endpoint)) continue;  // The controller starts it when its node is up.
    // Skip an endpoint that suspends itself when idle, because its next client connection starts it. Also skip one that
    // is not allowed to start, for example because it is disabled.
    if (endpoint.api_settings.effective_suspend_timeout_seconds() > 0 || !control::check_may_start(cluster, endpoint))
      continue;
    if (endpoint.autostart && !control::find_compute(cluster, endpoint)) autostart_names.push_back(endpoint.name);
  }
  keep_first_error(first_error, control::start_endpoints(cluster, autostart_names));
  return first_error;
}

Status start_endpoints(state::Cluster& cluster, const std::vector<std::string>& names) {
  return control::start_endpoints(cluster, names);
}

}  // namespace helium::admin
