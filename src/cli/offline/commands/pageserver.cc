// Implements `pageserver start`, `stop`, `status`, `list`, `add` and `remove`.

#include <algorithm>
#include <nlohmann/json.hpp>

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "control/admin/nodes.h"
#include "control/admin/text.h"
#include "control/clients/storage_api.h"
#include "control/core/operations/migration.h"
#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"
#include "common/state/work_lock.h"
#include "node/daemons/daemons.h"
#include "common/state/table.h"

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

}  // namespace

Status start_pageserver(std::optional<uint64_t> id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_daemons(cluster));
    HELIUM_TRY(cluster.load());
    HELIUM_ASSIGN(const std::vector<node::Daemon> daemons, pageserver_daemons(cluster, id));
    HELIUM_TRY(node::start_daemons(daemons));
  }
  return report_storage_start(cluster, std::nullopt);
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
    print_to(stdout, "{}", state::format_table({"ID", "ADDRESS", "HTTP", "PID", "TENANTS", "STATUS"}, rows));
  return {};
}

}  // namespace helium::cli
