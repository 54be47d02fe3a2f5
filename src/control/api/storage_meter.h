// StorageMeter publishes two metrics for each branch: its timeline id, for joins with the pageserver's metrics, and its
// logical size. The size is requested only while the primary runs and once afterwards, so measuring fetches no data for
// a suspended branch. One thread calls measure(). Each project's sizes are requested in the background.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include "control/core/operations/engine.h"
#include "control/store/tenants/tenant_watch.h"

namespace helium::api {

class StorageMeter {
 public:
  StorageMeter(control::Engine& engine, prometheus::Registry& registry);
  void measure(const state::Cluster& cluster);

 private:
  struct Series {
    prometheus::Gauge* info = nullptr;
    prometheus::Gauge* size = nullptr;
    std::string branch_id;
    std::chrono::steady_clock::time_point due;
  };
  void update_series(const state::Cluster& cluster) REQUIRES(mutex_);
  void measure_size(const state::ClusterConfig& config, const TenantTimelineId& id);

  prometheus::Family<prometheus::Gauge>& infos_;
  prometheus::Family<prometheus::Gauge>& sizes_;
  Mutex mutex_;
  std::map<TenantTimelineId, Series> series_ GUARDED_BY(mutex_);
  std::set<TenantTimelineId> written_ GUARDED_BY(mutex_);     // The branches whose primary is running.
  std::set<TenantTimelineId> unmeasured_ GUARDED_BY(mutex_);  // The branches whose size may have changed.
  state::TenantWatch tenant_watch_ GUARDED_BY(mutex_);
  control::Engine& engine_;
};

}  // namespace helium::api
