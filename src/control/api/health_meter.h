// Publishes the result of clients::check_storage_health() as Prometheus gauges (docs/reference/metrics.md).
// One thread calls measure(), which may block for some seconds.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include <map>

#include "control/state/config.h"

namespace helium::api {

class HealthMeter {
 public:
  // The registry must outlive the meter.
  explicit HealthMeter(prometheus::Registry& registry);

  // Updates all gauges, and removes those of branches and daemons that no longer exist.
  void measure(const state::ClusterConfig& config);

 private:
  using Gauges = prometheus::Family<prometheus::Gauge>;

  Gauges& daemon_up_;
  Gauges& wal_copies_;
  Gauges& wal_quorum_;
  Gauges& ingest_stalled_;
  std::map<prometheus::Gauge*, Gauges*> published_;
};

}  // namespace helium::api
