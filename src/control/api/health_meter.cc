#include "control/api/health_meter.h"

#include <utility>

#include "control/clients/health_check.h"
#include "control/clients/recovery_point.h"
#include "control/features/backup/state_upload.h"

namespace helium::api {
namespace {

prometheus::Family<prometheus::Gauge>& health_gauges(prometheus::Registry& registry, const std::string& name,
                                                     const char* help) {
  return prometheus::BuildGauge().Name("helium_control_" + name).Help(help).Register(registry);
}

}  // namespace

HealthMeter::HealthMeter(prometheus::Registry& registry)
    : daemon_up_(health_gauges(registry, "storage_daemon_up", "1 if the safekeeper or pageserver responds")),
      wal_copies_(health_gauges(registry, "branch_wal_copies", "Number of safekeepers that have the branch's WAL")),
      wal_quorum_(health_gauges(registry, "branch_wal_quorum", "1 if a majority of safekeepers can accept WAL")),
      ingest_stalled_(health_gauges(registry, "branch_ingest_stalled", "1 if the pageserver is down or stalled")),
      recovery_point_lag_(health_gauges(registry, "recovery_point_lag_seconds",
                                        "Age of the oldest commit that is not in the object store, or 0")),
      recovery_point_late_(health_gauges(registry, "recovery_point_late", "1 if WAL is not uploaded in time")),
      branch_upload_lag_(health_gauges(registry, "branch_upload_lag_seconds",
                                       "Age of the branch's oldest commit that is not in the object store, or 0")),
      state_upload_lag_(health_gauges(registry, "state_upload_lag_seconds",
                                      "Age of the oldest change of control.db that is not in the object store, or 0")) {
}

void HealthMeter::measure(const state::Cluster& cluster) {
  using Kind = clients::HealthFinding::Kind;
  const state::TenantScope changed_tenants = tenant_watch_.take_changes(cluster);
  clients::StorageHealth storage = monitor_.check(cluster.config, changed_tenants);
  const clients::RecoveryPoint recovery_point = clients::fetch_recovery_point(cluster, /*skips_dormant=*/true);
  const auto seconds = [](std::chrono::duration<double> lag) { return lag.count(); };
  std::map<prometheus::Gauge*, Gauges*> outdated;
  const auto mark_outdated = [&](Published& gauges) {
    outdated.insert(gauges.begin(), gauges.end());
    gauges.clear();
  };
  for (auto& [id, gauges] : state::extract_tenants(branch_gauges_, changed_tenants)) mark_outdated(gauges);
  Published* published = &cluster_gauges_;
  mark_outdated(*published);
  const auto publish = [&](Gauges& family, const std::map<std::string, std::string>& labels, double value) {
    prometheus::Gauge& gauge = family.Add(labels, value);
    gauge.Set(value);
    published->emplace_back(&gauge, &family);
    outdated.erase(&gauge);
  };
  for (const auto& [id, is_up] : storage.safekeepers_up)
    publish(daemon_up_, {{"daemon", "safekeeper"}, {"id", std::to_string(id)}}, is_up);
  for (const auto& [id, is_up] : storage.pageservers_up)
    publish(daemon_up_, {{"daemon", "pageserver"}, {"id", std::to_string(id)}}, is_up);
  if (recovery_point.lag) publish(recovery_point_lag_, {}, seconds(*recovery_point.lag));
  if (const auto lag = backup::upload_status(cluster).lag) publish(state_upload_lag_, {}, seconds(*lag));
  publish(recovery_point_late_, {}, recovery_point.is_late);
  for (const clients::BranchHealth& branch : storage.branches) {
    published = &branch_gauges_[branch.id];
    mark_outdated(*published);
    if (!branch.has_wal) continue;
    const std::map<std::string, std::string> labels{{"project", to_string(branch.id.tenant)},
                                                    {"branch", branch.branch_id},
                                                    {"timeline_id", to_string(branch.id.timeline)}};
    publish(wal_copies_, labels, static_cast<double>(branch.health.wal_copies));
    publish(wal_quorum_, labels, !branch.health.has(Kind::kNoQuorum));
    publish(ingest_stalled_, labels,
            branch.health.has(Kind::kIngestStalled) || branch.health.has(Kind::kPageserverDown));
    const auto uploads = recovery_point.timelines.find(branch.id);
    if (uploads != recovery_point.timelines.end() && uploads->second.lag)
      publish(branch_upload_lag_, labels, seconds(*uploads->second.lag));
    // Safekeepers omit a dormant branch, because the object store has all its WAL.
    if (uploads == recovery_point.timelines.end() && cluster.object_store() && branch.health.wal_copies > 0)
      publish(branch_upload_lag_, labels, 0);
  }
  for (const auto& [gauge, family] : outdated) family->Remove(gauge);
}

}  // namespace helium::api
