// Adds, drains, removes and replaces pageservers and safekeepers, and does the work that follows their start.

#include "common/base/output.h"
#include "common/process/ports.h"
#include "common/state/notice.h"
#include "common/state/work_lock.h"
#include "control/admin/commands.h"
#include "control/clients/history_check.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/node_calls.h"
#include "control/core/operations/command_operations.h"
#include "control/core/operations/migration.h"
#include "control/core/safekeeper_change.h"
#include "control/store/endpoint_records.h"
#include "control/controller/records.h"

namespace helium::admin {
namespace {

// Returns `requested` if that port is free. If `requested` is 0, returns the first free port above `last` other than
// `excluded_port`, which is about to be used.
Result<uint16_t> choose_pageserver_port(const state::Cluster& cluster, uint16_t requested, uint16_t last,
                                        uint16_t excluded_port) {
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  const auto user_of = [&](uint16_t port) -> std::optional<std::string> {
    for (const state::Endpoint& endpoint : endpoints) {
      if (port == endpoint.pg_port || port == endpoint.http_port) return "endpoint " + endpoint.name;
    }
    if (auto owner = state::port_owner(cluster.config, port)) return owner;
    return process::is_port_free({cluster.config.host, port})
               ? std::nullopt
               : std::optional(process::describe(process::find_port_user(port)));
  };
  if (requested != 0) {
    const std::optional<std::string> user = user_of(requested);
    if (user)
      return fail(ErrorCode::kExists, fmt::format("port {} is taken by {}", requested, *user), "Choose another port.");
    return requested;
  }
  for (uint16_t port = last + 1; port != 0; ++port) {
    if (port != excluded_port && port != cluster.config.endpoint_port && !user_of(port)) return port;
  }
  return fail(ErrorCode::kNotFound, fmt::format("there is no free port above {}", last),
              "Pass --port and --http-port.");
}

Status check_may_remove_pageserver(const state::ClusterConfig& config, uint64_t id) {
  if (config.pageservers.size() == 1)
    return fail(ErrorCode::kInvalid, "cannot remove the cluster's only pageserver",
                "Add another one first with 'helium admin pageserver add'.");
  for (const state::TenantConfig& tenant : config.tenants) {
    if (std::ranges::none_of(tenant.shards, [&](const auto& shard) { return shard.needs_pageserver(id); })) continue;
    return fail(ErrorCode::kInvalid, fmt::format("pageserver {} still has tenant {}", id, to_string(tenant.id)),
                fmt::format("Run 'helium admin pageserver drain {}' to move its tenants.", id));
  }
  return {};
}

// Migrates a shard off the pageserver `drained`. Without `to`, an interrupted migration continues to its original
// target if that pageserver responds.
Status migrate_off_pageserver(state::Cluster& cluster, const ShardId& id, uint64_t drained,
                              std::optional<uint64_t> to) {
  const state::ShardConfig* shard = cluster.config.find_shard(id);
  if (shard == nullptr || !shard->needs_pageserver(drained)) return {};
  const uint64_t pending_target = shard->destination() != drained ? shard->destination() : shard->pageserver;
  if (!to && pending_target != drained && clients::check_pageserver(cluster.config, pending_target))
    to = pending_target;
  HELIUM_ASSIGN(const uint64_t target, to ? *to : clients::choose_pageserver(cluster.config, drained));
  return control::migrate_shard(cluster, id, target);
}

// Fails on several machines, where the control plane manages the storage daemons.
Status check_manages_daemons_by_hand(const state::ClusterConfig& config) {
  if (config.is_placement_manual()) return {};
  return fail(ErrorCode::kInvalid, "on several machines, the control plane adds and replaces the storage daemons",
              "Add a machine with 'helium node token', or move the data off one with 'helium node drain'.");
}

}  // namespace

Status add_pageserver(state::Cluster& cluster, const PageserverOptions& options) {
  state::PageserverConfig requested{
      0, options.port, options.http_port, {}, options.disk_budget, options.memory_budget, options.job_budget};
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    const state::PageserverConfig last = config.pageservers.back();
    HELIUM_ASSIGN(requested.port, choose_pageserver_port(cluster, requested.port, last.port, requested.http_port));
    HELIUM_ASSIGN(requested.http_port,
                  choose_pageserver_port(cluster, requested.http_port, last.http_port, requested.port));
    if (requested.disk_budget.empty()) requested.disk_budget = last.disk_budget;
    if (requested.memory_budget.empty()) requested.memory_budget = last.memory_budget;
    if (requested.job_budget.empty()) requested.job_budget = last.job_budget;
    requested.node = config.own_node;
    HELIUM_TRY(config.add_pageserver(std::move(requested)));
    return state::check_ports_differ(config);
  }));
  return node::start_daemons({node::pageserver_daemon(cluster, cluster.config.pageservers.back())});
}

Status remove_pageserver(state::Cluster& cluster, uint64_t id) {
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const state::PageserverConfig pageserver, cluster.config.find_pageserver(id));
  HELIUM_TRY(check_may_remove_pageserver(cluster.config, id));
  const node::Daemon daemon = node::pageserver_daemon(cluster, pageserver);
  HELIUM_TRY(node::stop_daemons({daemon}, node::StopMode::kImmediate));
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_TRY(check_may_remove_pageserver(config, id));  // It may have been given a tenant before it stopped.
    config.remove_pageserver(id);
    return {};
  }));
  print_line("pageserver {} was removed from the cluster; its directory '{}' can be deleted", id,
             daemon.files.dir.string());
  return {};
}

Status add_safekeeper(state::Cluster& cluster, std::optional<uint16_t> pg_port, std::optional<uint16_t> http_port) {
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  HELIUM_ASSIGN(const uint64_t id, control::add_safekeeper(cluster, {pg_port, http_port}));
  print_line("safekeeper {} was added as a spare. To use it, run 'helium admin safekeeper replace OLD {}'.", id, id);
  return {};
}

Status replace_safekeeper(state::Cluster& cluster, uint64_t old_id, uint64_t new_id, bool aborts) {
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  // The controller stops its attempt when the stored move is gone.
  HELIUM_TRY(cluster.update([&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(const controller::Records records, controller::load_records(cluster));
    if (aborts && records.moves.contains({}) && records.moves.at({}).from == old_id)
      controller::stage_end_of_move(cluster, {});
    return {};
  }));
  return control::replace_safekeeper(cluster, {old_id, new_id, aborts});
}

Status drain_pageserver(state::Cluster& cluster, uint64_t id, std::optional<uint64_t> to) {
  HELIUM_TRY(cluster.config.find_pageserver(id));
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  if (to == id)
    return fail(ErrorCode::kInvalid, fmt::format("cannot drain pageserver {} to itself", id),
                "Pass another pageserver to --to.");
  if (to)
    HELIUM_TRY(clients::check_pageserver(cluster.config, *to));
  else
    HELIUM_TRY(clients::choose_pageserver(cluster.config, id));
  Status first_error;
  for (const state::TenantConfig& tenant : state::SharedList(cluster.config.tenants)) {
    HELIUM_TRY(state::check_not_interrupted());
    for (const ShardId& shard : tenant.shard_ids())
      keep_first_error(first_error, migrate_off_pageserver(cluster, shard, id, to));
  }
  if (first_error)
    print_line("pageserver {0} has no tenants. Run 'helium admin pageserver remove {0}' to remove it from the cluster.",
               id);
  return first_error;
}

Status migrate_tenant(state::Cluster& cluster, const std::string& tenant_id, uint64_t to,
                      std::optional<uint64_t> shard) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  const std::vector<ShardId> shards = tenant->shard_ids();
  if (shard >= shards.size())
    return fail(ErrorCode::kNotFound, fmt::format("tenant {} has no shard {}", to_string(tenant->id), *shard),
                fmt::format("Its highest shard number is {}.", shards.size() - 1));
  for (const ShardId& each : shards) {
    if (!shard || each.number == shard) HELIUM_TRY(control::migrate_shard(cluster, each, to));
  }
  return {};
}

Status update_started_storage(state::Cluster& cluster, std::optional<uint64_t> safekeeper) {
  if (safekeeper && !cluster.config.find_safekeeper(*safekeeper))
    return fail(ErrorCode::kNotFound, "there is no such safekeeper");
  return safekeeper ? clients::create_missed_timelines(cluster, *safekeeper) : control::clean_up_moved_shards(cluster);
}

Status finish_start(state::Cluster& cluster, bool with_endpoints) {
  Status first_error;
  keep_first_error(first_error, control::clean_up_moved_shards(cluster));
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
  const Result<std::vector<state::Endpoint>> endpoints = control::load_endpoints(cluster);
  keep_first_error(first_error, without_value(endpoints));
  if (!endpoints) return first_error;
  for (const state::Endpoint& endpoint : *endpoints) {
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
