// Implements `pageserver start`, `stop`, `status`, `list`, `add` and `remove`.

#include <algorithm>
#include <nlohmann/json.hpp>

#include "cli/commands/commands.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/admin/nodes.h"
#include "control/admin/text.h"
#include "control/clients/storage_api.h"
#include "control/core/operations/migration.h"
#include "control/records/endpoint.h"
#include "control/records/endpoint_records.h"
#include "control/state/work_lock.h"
#include "node/daemons/daemons.h"

namespace helium::cli {
namespace {

Result<std::vector<node::Daemon>> pageserver_daemons(const state::Cluster& cluster, std::optional<uint64_t> only) {
  if (only) {
    HELIUM_ASSIGN(const state::PageserverConfig chosen, cluster.config.find_pageserver(*only));
    HELIUM_TRY(node::check_is_local(cluster.config, chosen.node, fmt::format("pageserver {}", *only)));
  }
  std::vector<node::Daemon> daemons;
  for (const state::PageserverConfig& pageserver : cluster.config.pageservers) {
    if (pageserver.node != cluster.config.own_node) continue;
    if (!only || pageserver.id == only) daemons.push_back(node::pageserver_daemon(cluster, pageserver));
  }
  if (daemons.empty()) return fail(ErrorCode::kNotFound, "this node has no pageserver");
  return daemons;
}

// Returns `requested` if that port is free. If `requested` is 0, returns the first free port above `last` other than
// `excluded_port`, which is about to be used.
Result<uint16_t> choose_pageserver_port(const state::Cluster& cluster, uint16_t requested, uint16_t last,
                                        uint16_t excluded_port) {
  const std::vector<control::Endpoint> endpoints = control::load_endpoints(cluster);
  const auto user_of = [&](uint16_t port) -> std::optional<std::string> {
    for (const control::Endpoint& endpoint : endpoints) {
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

Status start_pageserver(std::optional<uint64_t> id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.load());
    HELIUM_ASSIGN(const std::vector<node::Daemon> daemons, pageserver_daemons(cluster, id));
    HELIUM_TRY(node::start_daemons(daemons));
  }
  return control::clean_up_moved_tenants(cluster);
}

Status stop_pageserver(std::optional<uint64_t> id, node::StopMode mode) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const std::vector<node::Daemon> daemons, pageserver_daemons(cluster, id));
  return node::stop_daemons(daemons, mode);
}

Status pageserver_status(std::optional<uint64_t> id) {
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const std::vector<node::Daemon> daemons, pageserver_daemons(cluster, id));
  Status first_error;
  for (const node::Daemon& daemon : daemons) keep_first_error(first_error, node::print_daemon_status(daemon));
  return first_error;
}

Status list_pageservers(bool as_json) {
  using nlohmann::json;
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const state::PageserverConfig& pageserver : cluster.config.pageservers) {
    const node::Daemon daemon = node::pageserver_daemon(cluster, pageserver);
    const bool is_remote = pageserver.node != cluster.config.own_node;
    const std::optional<pid_t> pid = is_remote ? std::nullopt : node::find_daemon(daemon);
    const std::string address = to_string(cluster.config.direct_address(pageserver));
    const std::string http = to_string(cluster.config.http_address(pageserver));
    const char* status = clients::check_pageserver(cluster.config, pageserver.id) ? "running"
                         : pid || is_remote                                       ? "silent"
                                                                                  : "stopped";
    std::vector<std::string> tenants;
    for (const TenantId& tenant : cluster.config.tenants_at(pageserver.id)) tenants.push_back(to_string(tenant));
    rows.push_back({std::to_string(pageserver.id), address, http, pid ? std::to_string(*pid) : "-",
                    std::to_string(tenants.size()), status});
    list.push_back({{"id", pageserver.id},
                    {"address", address},
                    {"http_address", http},
                    {"pid", pid ? json(*pid) : json()},
                    {"tenants", tenants},
                    {"status", status}});
  }
  if (as_json)
    print_line("{}", list.dump(2));
  else
    print_to(stdout, "{}", admin::format_table({"ID", "ADDRESS", "HTTP", "PID", "TENANTS", "STATUS"}, rows));
  return {};
}

Status add_pageserver(state::PageserverConfig requested) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(admin::check_manages_daemons_by_hand(cluster.config));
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

Status remove_pageserver(uint64_t id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(admin::check_manages_daemons_by_hand(cluster.config));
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

}  // namespace helium::cli
