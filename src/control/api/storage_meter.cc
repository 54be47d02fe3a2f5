#include "control/api/storage_meter.h"

#include <set>

#include "control/clients/storage_api.h"
#include "control/core/computes/assignments.h"
#include "common/state/endpoint.h"

namespace helium::api {
namespace {

std::map<std::string, std::string> branch_labels(const TenantId& tenant, const std::string& branch_id,
                                                 const TimelineId& timeline) {
  return {{"project", to_string(tenant)}, {"branch", branch_id}, {"timeline_id", to_string(timeline)}};
}

}  // namespace

StorageMeter::StorageMeter(control::Engine& engine, prometheus::Registry& registry)
    : infos_(prometheus::BuildGauge()
                 .Name("helium_control_branch_info")
                 .Help("Always 1. The labels map a branch to its timeline")
                 .Register(registry)),
      sizes_(prometheus::BuildGauge()
                 .Name("helium_control_branch_logical_bytes")
                 .Help("Total size of the branch's relations")
                 .Register(registry)),
      engine_(engine) {}

void StorageMeter::update_series(const state::Cluster& cluster) {
  const state::TenantScope changed = tenant_watch_.take_changes(cluster);
  auto deleted = state::extract_tenants(series_, changed);
  for (const state::TenantConfig* tenant : state::tenants_in(cluster.config, changed)) {
    for (const state::TimelineConfig& timeline : tenant->timelines) {
      const TenantTimelineId id{tenant->id, timeline.id};
      if (const auto old = deleted.find(id); old != deleted.end() && old->second.branch_id == timeline.branch.id) {
        series_.insert(deleted.extract(old));
        continue;
      }
      series_[id].branch_id = timeline.branch.id;
      series_[id].info = &infos_.Add(branch_labels(id.tenant, timeline.branch.id, id.timeline), 1.0);
    }
  }
  for (const auto& [id, series] : deleted) {
    infos_.Remove(series.info);
    sizes_.Remove(series.size);
    unmeasured_.erase(id);
  }
}

void StorageMeter::measure(const state::Cluster& cluster) {
  const std::vector<state::Endpoint> running = control::running_endpoints(cluster);
  const auto now = std::chrono::steady_clock::now();
  const MutexLock lock(mutex_);
  update_series(cluster);
  written_.clear();
  for (const state::Endpoint& endpoint : running) {
    const TenantTimelineId id{endpoint.tenant, endpoint.timeline};
    if (endpoint.is_primary() && series_.contains(id)) written_.insert(id);
  }
  unmeasured_.insert(written_.begin(), written_.end());
  std::map<TenantId, std::vector<TenantTimelineId>> due;
  for (const TenantTimelineId& id : unmeasured_) {
    if (now >= series_.at(id).due) due[id.tenant].push_back(id);
  }
  for (const auto& [tenant, ids] : due) {
    engine_.start_task({"storage sizes"}, to_string(tenant), [this, ids](state::Cluster& own) {
      for (const TenantTimelineId& id : ids) measure_size(own.config, id);
    });
  }
}

void StorageMeter::measure_size(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const std::string path = clients::timeline_path(id) + "/size";
  const auto size = clients::call_pageserver(config, "GET", path, nullptr, std::chrono::seconds(5));
  const MutexLock lock(mutex_);
  if (!size || !series_.contains(id)) return;
  Series& series = series_[id];
  series.size = &sizes_.Add(branch_labels(id.tenant, series.branch_id, id.timeline));
  series.size->Set(static_cast<double>(clients::number_field(*size, "logical_bytes")));
  if (!written_.contains(id)) unmeasured_.erase(id);
  series.due = std::chrono::steady_clock::now() + std::chrono::minutes(1);
}

}  // namespace helium::api
