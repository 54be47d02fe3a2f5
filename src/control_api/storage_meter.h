// Metrics of branches: which timeline each has, to join the pageserver's with; and its logical size, which is asked for while its
// primary runs and once afterwards, so that measuring fetches nothing for a branch that sleeps. One thread; it may block.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include "control/endpoints.h"

namespace helium::control_api {

class StorageMeter {
 public:
  explicit StorageMeter(prometheus::Registry& registry);
  void measure(const cluster::Cluster& cluster);

 private:
  struct Series {
    prometheus::Gauge* info = nullptr;
    prometheus::Gauge* size = nullptr;
    bool may_have_changed = false;
    std::chrono::steady_clock::time_point due;
  };
  void forget_deleted(const cluster::ClusterConfig& config);

  prometheus::Family<prometheus::Gauge>& infos_;
  prometheus::Family<prometheus::Gauge>& sizes_;
  std::map<std::pair<std::string, TimelineId>, Series> series_;  // by branch and timeline
};

}  // namespace helium::control_api
