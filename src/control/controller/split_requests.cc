#include "control/controller/split_requests.h"

#include "common/base/log.h"
#include "control/clients/placement/choice.h"
#include "control/clients/store_ownership.h"
#include "control/clients/timelines.h"
#include "control/controller/node_overview.h"
#include "control/controller/split_rules.h"
#include "control/core/operations/migration.h"
#include "node/daemons/disk_reserve.h"

namespace helium::controller {
namespace {

SpaceForSplit measure_space_for_split(const state::Cluster& cluster, const nodes::RecentReports& reports) {
  const auto above = [](uint64_t bytes, uint64_t reserve) { return bytes - std::min(bytes, reserve); };
  const auto measure = [&](const std::filesystem::path& dir) -> uint64_t {
    std::error_code error;
    const uint64_t bytes = std::filesystem::space(dir, error).available;
    return error ? UINT64_MAX : above(bytes, node::disk_reserve_at(cluster, dir));
  };
  SpaceForSplit space;
  for (const auto& [id, report] : reports) {
    if (report.disk.total_bytes != 0) space.nodes[id] = above(report.disk.free_bytes, report.disk.reserve_bytes);
  }
  for (const state::PageserverConfig& each : cluster.config.pageservers) {
    if (each.node == cluster.config.own_node) space.nodes[each.node] = measure(cluster.pageserver_files(each.id).dir);
  }
  if (const auto store = cluster.object_store(); store->is_directory()) space.store = measure(store->text);
  return space;
}

// Checks the daemons and the computes, and chooses the pageservers.
Status prepare_split(state::Cluster& cluster, const state::TenantConfig& tenant, control::Split& split) {
  const state::ClusterConfig& config = cluster.config;
  HELIUM_TRY(clients::check_store_is_not_foreign(cluster));
  const nodes::RecentReports reports = fetch_recent_reports(config).value_or(nodes::RecentReports());
  HELIUM_TRY(check_one_release(config, reports));
  HELIUM_ASSIGN(const clients::TenantShards reported, clients::get_shards(config, tenant.id, std::chrono::seconds(10)));
  split.pageservers = clients::responding_pageservers_for_new_shards(cluster);
  if (split.pageservers.empty()) split.pageservers = {tenant.shards[0].pageserver};
  uint64_t total_bytes = 0;
  for (const clients::ShardStatus& each : reported.shards) total_bytes += each.physical_bytes;
  HELIUM_TRY(check_space_for_split(config, tenant, split, total_bytes, measure_space_for_split(cluster, reports)));
  // An agent that refuses the current routes, such as one of an earlier release, would also refuse the new ones.
  return control::notify_computes(cluster, tenant.id);
}

}  // namespace

Status request_split(state::Cluster& cluster, const TenantId& id, int64_t count, bool is_automatic) {
  HELIUM_ASSIGN(const control::Split latest, control::load_split(cluster, id));
  if (latest.is_running() && latest.shards == count && !latest.is_canceling) return {};
  if (latest.status == control::SplitStatus::kFinished && latest.shards == count) return {};
  if (latest.is_running())
    return fail(kObjectConflict, fmt::format("the project is being split into {} shards", latest.shards),
                "Wait for that split, or cancel it.");
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  HELIUM_TRY(check_shard_count(tenant->shard_map.count(), count));
  if (!cluster.object_store())
    return fail(kNotAllowed, "a project cannot be split, because this cluster has no object store");
  control::Split split{.status = control::SplitStatus::kRunning,
                       .former_shards = tenant->shard_map.count(),
                       .shards = static_cast<uint32_t>(count),
                       .is_automatic = is_automatic};
  if (Status prepared = prepare_split(cluster, state::TenantConfig(*tenant), split); !prepared) {
    // Only the operator requests a split, and may read any error.
    prepared.error().code = is_retryable(prepared.error()) ? kTemporarilyUnavailable : kNotAllowed;
    return prepared;
  }
  HELIUM_TRY(control::store_new_split(cluster, id, split));
  log::info("a split has begun", {{"tenant", id}, {"shards", count}});
  return {};
}

Status review_shards(state::Cluster& cluster, const TenantId& id) {
  if (!cluster.object_store()) return {};
  HELIUM_ASSIGN(const clients::TenantShards reported, clients::get_shards(cluster.config, id));
  HELIUM_ASSIGN(const control::Split latest, control::load_split(cluster, id));
  HELIUM_TRY(cluster.refresh());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, to_string(id)));
  if (latest.is_running() || reported.map.epoch < tenant->shard_map.epoch) return {};
  if (reported.map.splits != tenant->shard_map.splits || tenant->is_splitting())
    return control::resume_unknown_split(cluster, id, reported.map);
  if (tenant->project.deleted ||
      !is_automatic_split_due(reported, cluster.config.control.split_size_bytes, latest, state::unix_millis()))
    return {};
  const uint32_t count = reported.map.count();
  const Status requested = request_split(cluster, id, 2 * count, /*is_automatic=*/true);
  if (requested || requested.error().code != kNotAllowed) return requested;
  log::warn("a large project could not be split", {{"tenant", id}, {"error", requested.error()}});
  return control::store_new_split(cluster, id,
                                  {.status = control::SplitStatus::kFailed,
                                   .former_shards = count,
                                   .shards = 2 * count,
                                   .is_automatic = true,
                                   .error = requested.error().full_text()});
}

void continue_split(control::Engine& engine, const TenantId& tenant) {
  engine.start_task({"splits"}, to_string(tenant),
                    [tenant](state::Cluster& cluster) { (void)control::advance_split(cluster, tenant); });
}

void add_split_reconciler(control::Engine& engine) {
  engine.add_reconciler("splits", std::chrono::seconds(1), [&engine](state::Cluster& cluster) -> Status {
    HELIUM_ASSIGN(const std::vector<TenantId> tenants, control::tenants_with_running_splits(cluster));
    for (const TenantId& each : tenants) continue_split(engine, each);
    return {};
  });
}

}  // namespace helium::controller
