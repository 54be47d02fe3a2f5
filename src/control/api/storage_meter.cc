#include "control/api/storage_meter.h"

#include <set>

#include "control/clients/pageserver_call.h"

namespace helium::api {

StorageMeter::StorageMeter(prometheus::Registry& registry)
    : infos_(prometheus::BuildGauge()
                 .Name("helium_control_branch_info")
                 .Help("Always 1. The labels map a branch to its timeline")
                 .Register(registry)),
      sizes_(prometheus::BuildGauge()
                 .Name("helium_control_branch_logical_bytes")
                 .Help("Total size of the branch's relations")
                 .Register(registry)) {}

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
  remove_deleted_series(cluster.config);
  std::set<TimelineId> written;
  for (const control::Endpoint& endpoint : control::load_endpoints(cluster)) {
    if (endpoint.is_primary() && process::running_pid(cluster.endpoint_files(endpoint.name).pid_file))
      written.insert(endpoint.timeline);
  }
  const auto now = std::chrono::steady_clock::now();
  for (const state::TenantConfig& tenant : cluster.config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      const auto labels = [&]() -> std::map<std::string, std::string> {
        return {
            {"project", to_string(tenant.id)}, {"branch", timeline.branch.id}, {"timeline_id", to_string(timeline.id)}};
      };
      Series& series = series_[{timeline.branch.id, timeline.id}];
      if (series.info == nullptr) series.info = &infos_.Add(labels(), 1.0);
      series.may_have_changed |= written.contains(timeline.id);
      if (!series.may_have_changed || now < series.due) continue;
      const std::string path = clients::timeline_path({tenant.id, timeline.id}) + "/size";
      const auto size = clients::call_pageserver(cluster.config, "GET", path, nullptr, std::chrono::seconds(5));
      if (!size) continue;
      series = {series.info, &sizes_.Add(labels()), written.contains(timeline.id), now + std::chrono::minutes(1)};
      series.size->Set(static_cast<double>(clients::number_field(*size, "logical_bytes")));
    }
  }
}

}  // namespace helium::api
