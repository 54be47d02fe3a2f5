// Publishes the health of storage and the recovery point as Prometheus gauges (docs/reference/metrics.md).
// One thread calls measure(), which may block for some seconds.
#pragma once

#include <prometheus/gauge.h>
#include <prometheus/registry.h>

#include <map>

#include "control/clients/health_check.h"
#include "control/store/cluster.h"
#include "control/store/tenants/tenant_watch.h"

namespace helium::api {

class HealthMeter {
 public:
  // The registry must outlive the meter.
  explicit HealthMeter(prometheus::Registry& registry);

  // Updates all gauges, and removes those of branches and daemons that no longer exist.
  void measure(const state::Cluster& cluster);

 private:
  using Gauges = prometheus::Family<prometheus::Gauge>;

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

}  // namespace helium::api
