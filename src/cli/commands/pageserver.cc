// Implements `pageserver start`, `stop`, `status`, `list`, `add`, `remove` and `drain`, and `tenant migrate`.

#include <algorithm>
#include <nlohmann/json.hpp>

#include "cli/commands/commands.h"
#include "cli/text.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/core/endpoints/endpoints.h"
#include "control/core/operations/migration.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

Result<std::vector<Daemon>> pageserver_daemons(const Cluster& cluster, std::optional<uint64_t> only) {
  if (only) HELIUM_TRY(cluster.config.find_pageserver(*only));
  std::vector<Daemon> daemons;
  for (const PageserverConfig& pageserver : cluster.config.pageservers) {
    if (!only || pageserver.id == only) daemons.push_back(pageserver_daemon(cluster, pageserver));
  }
  return daemons;
}

// Returns `wanted` if that port is free. If `wanted` is 0, returns the first free port above `last` other than
// `besides`, which is about to be used.
Result<uint16_t> choose_pageserver_port(const Cluster& cluster, uint16_t wanted, uint16_t last, uint16_t besides) {
  const std::vector<Endpoint> endpoints = load_endpoints(cluster);
  const auto user_of = [&](uint16_t port) -> std::optional<std::string> {
    for (const Endpoint& endpoint : endpoints) {
      if (port == endpoint.pg_port || port == endpoint.http_port) return "endpoint " + endpoint.name;
    }
    if (auto owner = port_owner(cluster.config, port)) return owner;
    return is_port_free({cluster.config.host, port}) ? std::nullopt : std::optional(describe(find_port_user(port)));
  };
  if (wanted != 0) {
    const std::optional<std::string> user = user_of(wanted);
    if (user) return fail(ErrorCode::kExists,
                        fmt::format("port {} is taken by {}", wanted, *user),
                        "Choose another port.");
    return wanted;
  }
  for (uint16_t port = last + 1; port != 0; ++port) {
    if (port != besides && port != cluster.config.endpoint_port && !user_of(port)) return port;
  }
  return fail(ErrorCode::kNotFound,
              fmt::format("there is no free port above {}", last),
              "Pass --port and --http-port.");
}

// Migrates a tenant off the pageserver `drained`. Without `to`, an interrupted migration continues to its original
// target if that pageserver responds.
Status move_away(Cluster& cluster, const TenantConfig& tenant, uint64_t drained, std::optional<uint64_t> to) {
  const uint64_t heading = tenant.moving_to.value_or(drained) != drained ? *tenant.moving_to : tenant.pageserver;
  if (!to && heading != drained && check_pageserver(cluster.config, heading)) to = heading;
  HELIUM_ASSIGN(const uint64_t target, to ? *to : choose_pageserver(cluster.config, drained));
  return migrate_tenant(cluster, tenant.id, target);
}

}  // namespace

Status start_pageserver(std::optional<uint64_t> id) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const std::vector<Daemon> daemons, pageserver_daemons(cluster, id));
  HELIUM_TRY(start_daemons(daemons));
  return forget_moved_tenants(cluster);
}

Status stop_pageserver(std::optional<uint64_t> id, StopMode mode) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const std::vector<Daemon> daemons, pageserver_daemons(cluster, id));
  return stop_daemons(daemons, mode);
}

Status pageserver_status(std::optional<uint64_t> id) {
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const std::vector<Daemon> daemons, pageserver_daemons(cluster, id));
  Status first;
  for (const Daemon& daemon : daemons) keep_first(first, print_daemon_status(daemon));
  return first;
}

Status list_pageservers(bool as_json) {
  using nlohmann::json;
  HELIUM_ASSIGN(const Cluster cluster, Cluster::open());
  json list = json::array();
  std::vector<std::vector<std::string>> rows;
  for (const PageserverConfig& pageserver : cluster.config.pageservers) {
    const Daemon daemon = pageserver_daemon(cluster, pageserver);
    const std::optional<pid_t> pid = find_daemon(daemon);
    const std::string address = to_string(daemon.ports.front().first), http = to_string(daemon.status);
    const char* status = check_pageserver(cluster.config, pageserver.id) ? "running" : pid ? "silent" : "stopped";
    std::vector<std::string> tenants;
    for (const TenantId& tenant : cluster.config.tenants_at(pageserver.id)) tenants.push_back(to_string(tenant));
    rows.push_back(
        {std::to_string(pageserver.id), address, http, pid ? std::to_string(*pid) : "-", std::to_string(tenants.size()), status});
    list.push_back({{"id", pageserver.id},
                    {"address", address},
                    {"http_address", http},
                    {"pid", pid ? json(*pid) : json()},
                    {"tenants", tenants},
                    {"status", status}});
  }
  if (as_json) say("{}", list.dump(2));
  else fmt::print("{}", format_table({"ID", "ADDRESS", "HTTP", "PID", "TENANTS", "STATUS"}, rows));
  return {};
}

Status add_pageserver(PageserverConfig wanted) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  const PageserverConfig last = cluster.config.pageservers.back();
  HELIUM_ASSIGN(wanted.port, choose_pageserver_port(cluster, wanted.port, last.port, wanted.http_port));
  HELIUM_ASSIGN(wanted.http_port, choose_pageserver_port(cluster, wanted.http_port, last.http_port, wanted.port));
  if (wanted.disk_budget.empty()) wanted.disk_budget = last.disk_budget;
  if (wanted.memory_budget.empty()) wanted.memory_budget = last.memory_budget;
  if (wanted.job_budget.empty()) wanted.job_budget = last.job_budget;
  HELIUM_TRY(cluster.config.add_pageserver(std::move(wanted)));
  HELIUM_TRY(check_ports_differ(cluster.config));
  HELIUM_TRY(cluster.store());
  return start_daemons({pageserver_daemon(cluster, cluster.config.pageservers.back())});
}

Status remove_pageserver(uint64_t id) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const PageserverConfig pageserver, cluster.config.find_pageserver(id));
  if (cluster.config.pageservers.size() == 1)
    return fail(ErrorCode::kInvalid,
                "cannot remove the cluster's only pageserver",
                "Add another one first with 'helium pageserver add'.");
  for (TenantConfig& tenant : cluster.config.tenants) {
    if (tenant.needs_pageserver(id)) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("pageserver {} still has tenant {}", id, to_string(tenant.id)),
                  fmt::format("Run 'helium pageserver drain {}' to move its tenants.", id));
    }
    tenant.left_at.erase(id);
  }
  const Daemon daemon = pageserver_daemon(cluster, pageserver);
  HELIUM_TRY(stop_daemons({daemon}, StopMode::kImmediate));
  std::erase(cluster.config.pageservers, pageserver);
  HELIUM_TRY(cluster.store());
  say("pageserver {} was removed from the cluster; its directory '{}' can be deleted", id, daemon.files.folder.string());
  return {};
}

Status drain_pageserver(uint64_t id, std::optional<uint64_t> to) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_TRY(cluster.config.find_pageserver(id));
  if (to == id) return fail(ErrorCode::kInvalid,
                        fmt::format("cannot drain pageserver {} to itself", id),
                        "Pass another pageserver to --to.");
  if (to) HELIUM_TRY(check_pageserver(cluster.config, *to));
  else HELIUM_TRY(choose_pageserver(cluster.config, id));
  Status first;
  for (const TenantConfig& tenant : std::vector(cluster.config.tenants)) {
    if (tenant.needs_pageserver(id)) keep_first(first, move_away(cluster, tenant, id, to));
  }
  if (first) say("pageserver {0} has no tenants. Run 'helium pageserver remove {0}' to remove it from the cluster.", id);
  return first;
}

Status migrate_tenant_command(const std::string& tenant_id, uint64_t to) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  return migrate_tenant(cluster, tenant->id, to);
}

}  // namespace helium::cli
