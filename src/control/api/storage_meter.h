// StorageMeter publishes two metrics for each branch: its timeline id, for joins with the pageserver's metrics, and its
// logical size. The size is requested only while the primary runs and once afterwards, so measuring fetches no data for
// a suspended branch. One thread calls measure(), which may block.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include "control/core/endpoints/endpoints.h"

namespace helium::api {

class StorageMeter {
 public:
  explicit StorageMeter(prometheus::Registry& registry);
  void measure(const state::Cluster& cluster);

 private:
  struct Series {
    prometheus::Gauge* info = nullptr;
    prometheus::Gauge* size = nullptr;
    bool may_have_changed = false;
    std::chrono::steady_clock::time_point due;
  };
  void remove_deleted_series(const state::ClusterConfig& config);

  prometheus::Family<prometheus::Gauge>& infos_;
  prometheus::Family<prometheus::Gauge>& sizes_;
  std::map<std::pair<std::string, TimelineId>, Series> series_;  // Keyed by branch id and timeline.
};

}  // namespace helium::api
