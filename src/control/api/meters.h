// Publishes the health and size of branches and the recovery point as gauges (docs/reference/metrics.md).

#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include <map>

#include "control/clients/health_check.h"
#include "control/core/operations/engine.h"
#include "control/store/cluster.h"
#include "control/store/tenants/tenant_watch.h"
#include "control/findings/collect.h"

namespace helium::api {

using Gauges = prometheus::Family<prometheus::Gauge>;
// Registers the gauges helium_control_NAME.
Gauges& add_gauges(prometheus::Registry& registry, const std::string& name, const char* help);

// One thread calls measure(), which may block for some seconds.
class HealthMeter {
 public:
  // The registry must outlive the meter.
  explicit HealthMeter(prometheus::Registry& registry);

  // Updates all gauges, and removes those of branches and daemons that no longer exist. Returns what it has seen of
  // storage.
  findings::Observations measure(const state::Cluster& cluster);

 private:
  Gauges& daemon_up_;
  Gauges& wal_copies_;
  Gauges& wal_quorum_;
  Gauges& ingest_stalled_;
  Gauges& recovery_point_lag_;
  Gauges& recovery_point_late_;
  Gauges& branch_upload_lag_;
  Gauges& state_upload_lag_;
  using Published = std::vector<std::pair<prometheus::Gauge*, Gauges*>>;
  Published cluster_gauges_;
  std::map<TenantTimelineId, Published> branch_gauges_;
  state::TenantWatch tenant_watch_;
  clients::StorageHealthMonitor monitor_;
};

// StorageMeter publishes two metrics for each branch: its timeline id, for joins with the pageserver's metrics, and its
// logical size. The size is requested only while the primary runs and once afterwards, so measuring fetches no data for
// a suspended branch. One thread calls measure(). Each project's sizes are requested in the background.
class StorageMeter {
 public:
  StorageMeter(control::Engine& engine, prometheus::Registry& registry);
  // Fails if control.db cannot be read.
  Status measure(const state::Cluster& cluster);

 private:
  struct Series {
    prometheus::Gauge* info = nullptr;
    prometheus::Gauge* size = nullptr;
    std::string branch_id;
    std::chrono::steady_clock::time_point due;
  };
  void update_series(const state::Cluster& cluster) REQUIRES(mutex_);
  void measure_size(const state::ClusterConfig& config, const TenantTimelineId& id);

  Gauges& infos_;
  Gauges& sizes_;
  Mutex mutex_;
  std::map<TenantTimelineId, Series> series_ GUARDED_BY(mutex_);
  std::set<TenantTimelineId> written_ GUARDED_BY(mutex_);     // The branches whose primary is running.
  std::set<TenantTimelineId> unmeasured_ GUARDED_BY(mutex_);  // The branches whose size may have changed.
  state::TenantWatch tenant_watch_ GUARDED_BY(mutex_);
  control::Engine& engine_;
};

}  // namespace helium::api
