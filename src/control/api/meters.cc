#include "control/api/meters.h"

#include <utility>

#include "common/state/endpoint.h"
#include "control/clients/recovery_point.h"
#include "control/clients/storage_api.h"
#include "control/core/computes/assignments.h"
#include "control/features/backup/state_upload.h"

namespace helium::api {
namespace {

std::map<std::string, std::string> branch_labels(const TenantTimelineId& id, const std::string& branch_id) {
  return {{"project", to_string(id.tenant)}, {"branch", branch_id}, {"timeline_id", to_string(id.timeline)}};
}

}  // namespace

Gauges& add_gauges(prometheus::Registry& registry, const std::string& name, const char* help) {
  return prometheus::BuildGauge().Name("helium_control_" + name).Help(help).Register(registry);
}

HealthMeter::HealthMeter(prometheus::Registry& registry)
    : daemon_up_(add_gauges(registry, "storage_daemon_up", "1 if the safekeeper or pageserver responds")),
      wal_copies_(add_gauges(registry, "branch_wal_copies", "Number of safekeepers that have the branch's WAL")),
      wal_quorum_(add_gauges(registry, "branch_wal_quorum", "1 if a majority of safekeepers can accept WAL")),
      ingest_stalled_(add_gauges(registry, "branch_ingest_stalled", "1 if the pageserver is down or stalled")),
      recovery_point_lag_(add_gauges(registry, "recovery_point_lag_seconds",
                                     "Age of the oldest commit that is not in the object store, or 0")),
      recovery_point_late_(add_gauges(registry, "recovery_point_late", "1 if WAL is not uploaded in time")),
      branch_upload_lag_(add_gauges(registry, "branch_upload_lag_seconds",
                                    "Age of the branch's oldest commit that is not in the object store, or 0")),
      state_upload_lag_(add_gauges(registry, "state_upload_lag_seconds",
                                   "Age of the oldest change of control.db that is not in the object store, or 0")) {}

findings::Observations HealthMeter::measure(const state::Cluster& cluster) {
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
    const auto labels = branch_labels(branch.id, branch.branch_id);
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
  return {std::move(storage), recovery_point};
}

StorageMeter::StorageMeter(control::Engine& engine, prometheus::Registry& registry)
    : infos_(add_gauges(registry, "branch_info", "Always 1. The labels map a branch to its timeline")),
      sizes_(add_gauges(registry, "branch_logical_bytes", "Total size of the branch's relations")),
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
      series_[id].info = &infos_.Add(branch_labels(id, timeline.branch.id), 1.0);
    }
  }
  for (const auto& [id, series] : deleted) {
    infos_.Remove(series.info);
    sizes_.Remove(series.size);
    unmeasured_.erase(id);
  }
}

Status StorageMeter::measure(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const std::vector<state::Endpoint> running, control::running_endpoints(cluster));
  const auto now = std::chrono::steady_clock::now();
  const MutexLock lock(mutex_);
  update_series(cluster);
  written_.clear();
  for (const state::Endpoint& endpoint : running) {
    const TenantTimelineId id{endpoint.tenant, endpoint.timeline};
    if (endpoint.may_write_wal() && series_.contains(id)) written_.insert(id);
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
  return {};
}

void StorageMeter::measure_size(const state::ClusterConfig& config, const TenantTimelineId& id) {
  const std::string path = clients::timeline_path(id) + "/size";
  const auto size = clients::call_pageserver(config, "GET", path, nullptr, std::chrono::seconds(5));
  const MutexLock lock(mutex_);
  if (!size || !series_.contains(id)) return;
  Series& series = series_[id];
  series.size = &sizes_.Add(branch_labels(id, series.branch_id));
  series.size->Set(static_cast<double>(clients::number_field(*size, "logical_bytes")));
  if (!written_.contains(id)) unmeasured_.erase(id);
  series.due = std::chrono::steady_clock::now() + std::chrono::minutes(1);
}

}  // namespace helium::api
