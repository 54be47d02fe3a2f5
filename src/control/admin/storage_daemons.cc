// Adds, removes and replaces the pageservers and safekeepers of one machine.

#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/admin/commands.h"
#include "control/admin/nodes.h"
#include "control/core/safekeeper_change.h"
#include "control/store/endpoint_records.h"
#include "common/state/work_lock.h"

namespace helium::admin {
namespace {

// Returns `requested` if that port is free. If `requested` is 0, returns the first free port above `last` other than
// `excluded_port`, which is about to be used.
Result<uint16_t> choose_pageserver_port(const state::Cluster& cluster, uint16_t requested, uint16_t last,
                                        uint16_t excluded_port) {
  const std::vector<state::Endpoint> endpoints = control::load_endpoints(cluster);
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
    if (!tenant.needs_pageserver(id)) continue;
    return fail(ErrorCode::kInvalid, fmt::format("pageserver {} still has tenant {}", id, to_string(tenant.id)),
                fmt::format("Run 'helium admin pageserver drain {}' to move its tenants.", id));
  }
  return {};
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
    for (state::TenantConfig& tenant : config.tenants.change_all()) tenant.left_at.erase(id);
    std::erase(config.pageservers, pageserver);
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
  return control::replace_safekeeper(cluster, {old_id, new_id, aborts});
}

}  // namespace helium::admin
