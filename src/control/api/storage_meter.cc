#include "control/api/storage_meter.h"

#include <set>

#include "control/clients/pageserver_call.h"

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
      jobs_(engine) {}

void StorageMeter::remove_deleted_series(const state::ClusterConfig& config) {
  auto deleted = std::exchange(series_, {});
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines)
      series_.insert(deleted.extract({timeline.branch.id, timeline.id}));
  }
  for (const auto& [key, series] : deleted) {
    infos_.Remove(series.info);
    sizes_.Remove(series.size);
  }
}

void StorageMeter::measure(const state::Cluster& cluster) {
  std::set<TimelineId> written;
  for (const control::Endpoint& endpoint : running_endpoints_.list(cluster)) {
    if (endpoint.is_primary()) written.insert(endpoint.timeline);
  }
  const auto now = std::chrono::steady_clock::now();
  const MutexLock lock(mutex_);
  remove_deleted_series(cluster.config);
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    std::vector<SeriesKey> due;
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      Series& series = series_[{timeline.branch.id, timeline.id}];
      if (!series.info) series.info = &infos_.Add(branch_labels(tenant.id, timeline.branch.id, timeline.id), 1.0);
      series.is_written = written.contains(timeline.id);
      series.may_have_changed |= series.is_written;
      if (series.may_have_changed && now >= series.due) due.emplace_back(timeline.branch.id, timeline.id);
    }
    if (due.empty()) continue;
    jobs_.start(to_string(tenant.id), [this, id = tenant.id, due](state::Cluster& own) {
      for (const SeriesKey& key : due) measure_size(own.config, id, key);
    });
  }
}

void StorageMeter::measure_size(const state::ClusterConfig& config, const TenantId& tenant, const SeriesKey& key) {
  const std::string path = clients::timeline_path({tenant, key.second}) + "/size";
  const auto size = clients::call_pageserver(config, "GET", path, nullptr, std::chrono::seconds(5));
  const MutexLock lock(mutex_);
  if (!size || !series_.contains(key)) return;
  Series& series = series_[key];
  series.size = &sizes_.Add(branch_labels(tenant, key.first, key.second));
  series.size->Set(static_cast<double>(clients::number_field(*size, "logical_bytes")));
  series.may_have_changed = series.is_written;
  series.due = std::chrono::steady_clock::now() + std::chrono::minutes(1);
}

}  // namespace helium::api
