#include "control/api/storage_meter.h"

#include <set>

#include "control/clients/pageserver_call.h"

namespace helium::control_api {

using namespace control;

StorageMeter::StorageMeter(prometheus::Registry& registry)
    : infos_(prometheus::BuildGauge().Name("helium_control_branch_info").Help("Always 1. The labels map a branch to its timeline").Register(registry)),
      sizes_(
          prometheus::BuildGauge().Name("helium_control_branch_logical_bytes").Help("Total size of the branch's relations").Register(registry)) {}

void StorageMeter::forget_deleted(const ClusterConfig& config) {
  auto gone = std::exchange(series_, {});
  for (const TenantConfig& tenant : config.tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) series_.insert(gone.extract({timeline.branch.id, timeline.id}));
  }
  for (const auto& [key, series] : gone) {
    infos_.Remove(series.info);
    sizes_.Remove(series.size);
  }
}

void StorageMeter::measure(const Cluster& cluster) {
  forget_deleted(cluster.config);
  std::set<TimelineId> written;
  for (const Endpoint& endpoint : load_endpoints(cluster)) {
    if (endpoint.writes() && running_pid(cluster.endpoint_files(endpoint.name).pid_file)) written.insert(endpoint.timeline);
  }
  const auto now = std::chrono::steady_clock::now();
  for (const TenantConfig& tenant : cluster.config.tenants) {
    for (const TimelineConfig& timeline : tenant.timelines) {
      const auto labels = [&]() -> std::map<std::string, std::string> {
        return {{"project", to_string(tenant.id)}, {"branch", timeline.branch.id}, {"timeline_id", to_string(timeline.id)}};
      };
      Series& series = series_[{timeline.branch.id, timeline.id}];
      if (series.info == nullptr) series.info = &infos_.Add(labels(), 1.0);
      series.may_have_changed |= written.contains(timeline.id);
      if (!series.may_have_changed || now < series.due) continue;
      const std::string path = timeline_path({tenant.id, timeline.id}) + "/size";
      const auto size = call_pageserver(cluster.config, "GET", path, nullptr, std::chrono::seconds(5));
      if (!size) continue;
      series = {series.info, &sizes_.Add(labels()), written.contains(timeline.id), now + std::chrono::minutes(1)};
      series.size->Set(static_cast<double>(number_field(*size, "logical_bytes")));
    }
  }
}

}  // namespace helium::control_api
