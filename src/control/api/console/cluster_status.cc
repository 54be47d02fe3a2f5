// The handler for the operator's page, and the upload of the audit log.
#include "common/object_store/marker.h"
#include "common/object_store/open_store.h"
#include "control/api/call.h"
#include "control/api/console/background.h"
#include "control/api/views.h"
#include "control/clients/health_check.h"
#include "control/clients/recovery_point.h"
#include "control/controller/node_overview.h"
#include "control/core/operations/operation_store.h"
#include "control/features/backup/state_upload.h"
#include "control/features/people/audit_log.h"
#include "control/store/etcd/marker_options.h"
#include "node/daemons/daemons.h"
#include "node/daemons/front.h"
#include "control/findings/collect.h"
#include "control/findings/storage_findings.h"

namespace helium::api {
namespace {

json daemon_views(const state::Cluster& cluster, const clients::StorageHealth& health) {
  std::map<std::string, bool> responds;
  for (const auto& [id, is_up] : health.safekeepers_up) responds[fmt::format("safekeeper {}", id)] = is_up;
  for (const auto& [id, is_up] : health.pageservers_up)
    responds[health.pageservers_up.size() == 1 ? "pageserver" : fmt::format("pageserver {}", id)] = is_up;
  json views = json::array();
  for (const node::Daemon& daemon : node::all_daemons(cluster)) {
    const bool is_up =
        responds.contains(daemon.name) ? responds.at(daemon.name) : node::find_daemon(daemon).has_value();
    views.push_back({{"name", daemon.name}, {"is_up", is_up}, {"address", daemon.address()}});
  }
  return views;
}

json redundancy_view(const state::Cluster& cluster, const clients::StorageHealth& health) {
  size_t copies = std::min(clients::kTargetWalCopies, health.safekeepers_up.size());
  for (const clients::BranchHealth& each : health.branches)
    if (each.has_wal) copies = std::min(copies, each.health.wal_copies);
  return {{"target_copies", std::min(clients::kTargetWalCopies, cluster.config.active_safekeepers().size())},
          {"copies", copies},
          {"disks", std::min(copies, findings::count_wal_disks(cluster))},
          {"branches", health.branches.size()},
          {"branches_with_wal", std::ranges::count(health.branches, true, &clients::BranchHealth::has_wal)}};
}

json recovery_point_view(const state::Cluster& cluster, clients::UploadLag wal_lag) {
  const std::optional<std::chrono::milliseconds> state_lag = backup::upload_status(cluster).lag;
  return {{"has_object_store", cluster.object_store().has_value()},
          {"wal_lag_seconds", wal_lag ? json(std::chrono::duration<double>(*wal_lag).count()) : json()},
          {"state_lag_seconds", state_lag ? json(std::chrono::duration<double>(*state_lag).count()) : json()}};
}

// Returns up to 50 operations of all projects: the open ones, and then the newest.
json cluster_operation_views(const state::Cluster& cluster) {
  std::vector<control::Operation> operations;
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const control::Operation& open : or_throw(control::open_operations(cluster, tenant.id)))
      operations.push_back(open);
    for (const state::Document& each :
         or_throw(cluster.state().list(control::kOperationKind, to_string(tenant.id), 10))) {
      if (control::Operation recent = or_throw(control::decode_operation(each.body)); !recent.is_open())
        operations.push_back(std::move(recent));
    }
  }
  std::ranges::sort(operations, std::greater(),
                    [](const auto& each) { return std::pair(each.is_open(), each.created_at); });
  operations.resize(std::min<size_t>(operations.size(), 50));
  return views_of(operations, operation_view);
}

json node_view(const controller::NodeSummary& summary) {
  return {{"name", summary.config.name},
          {"address", summary.config.host},
          {"zone", summary.config.zone},
          {"roles", state::format_node_roles(summary.config.roles)},
          {"health", summary.health},
          {"is_draining", summary.config.status == state::NodeStatus::kDraining},
          {"is_leader", summary.is_leader},
          {"release", summary.release()},
          {"timelines", summary.placement.timelines},
          {"tenants", summary.placement.tenants},
          {"endpoints", summary.placement.endpoints}};
}

json describe_cluster(Call& call) {
  constexpr size_t kFindingsMax = 200;
  const findings::Observations observed = findings::observe(call.cluster);
  const auto& [health, recovery_point, overview] = observed;
  std::vector<findings::Finding> found =
      findings::collect(call.cluster, observed, findings::Scope::kRunningProjects).list;
  found.resize(std::min(found.size(), kFindingsMax));
  return {{"id", call.cluster.config.cluster_id},
          {"version", HELIUM_VERSION},
          {"daemons", daemon_views(call.cluster, health)},
          {"nodes", views_of(overview.nodes, node_view)},
          {"findings", found},
          {"redundancy", redundancy_view(call.cluster, health)},
          {"recovery_point", recovery_point_view(call.cluster, recovery_point.lag)},
          {"operations", cluster_operation_views(call.cluster)}};
}

}  // namespace

Status upload_audit_log(const state::Cluster& cluster) {
  return people::archive_audit_log(cluster, [&]() -> Result<std::shared_ptr<ObjectStore>> {
    const std::optional<StoreLocation> location = cluster.object_store();
    if (!location) return nullptr;
    HELIUM_ASSIGN(const std::shared_ptr<ObjectStore> store, open_store(*location));
    return fenced_store(store, std::make_shared<Marker>(store, state::control_marker_options(cluster, *location)));
  });
}

Routes cluster_routes() {
  using enum Permission;
  return {
      {"GET", "cluster", kOperator, describe_cluster},
  };
}

}  // namespace helium::api
