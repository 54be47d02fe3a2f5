// StorageMeter publishes two metrics for each branch: its timeline id, for joins with the pageserver's metrics, and its
// logical size. The size is requested only while the primary runs and once afterwards, so measuring fetches no data for
// a suspended branch. One thread calls measure(). Each project's sizes are requested in the background.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include "control/core/endpoints/endpoints.h"
#include "control/core/shares/background_work.h"
#include "control/core/endpoints/running_endpoints.h"

namespace helium::api {

class StorageMeter {
 public:
  StorageMeter(control::Engine& engine, prometheus::Registry& registry);
  void measure(const state::Cluster& cluster);

 private:
  struct Series {
    prometheus::Gauge* info = nullptr;
    prometheus::Gauge* size = nullptr;
    bool is_written = false;  // The branch's primary is running.
    bool may_have_changed = false;
    std::chrono::steady_clock::time_point due;
  };
  using SeriesKey = std::pair<std::string, TimelineId>;  // The branch id and the timeline.
  void remove_deleted_series(const state::ClusterConfig& config) REQUIRES(mutex_);
  void measure_size(const state::ClusterConfig& config, const TenantId& tenant, const SeriesKey& key);

  prometheus::Family<prometheus::Gauge>& infos_;
  prometheus::Family<prometheus::Gauge>& sizes_;
  Mutex mutex_;
  std::map<SeriesKey, Series> series_ GUARDED_BY(mutex_);
  control::RunningEndpoints running_endpoints_;  // Only measure() uses it.
  control::BackgroundWork jobs_;
};

}  // namespace helium::api
