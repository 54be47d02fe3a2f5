// Housekeeper runs the control plane's periodic tasks. It expires branches, purges deleted ones, counts running time,
// and suspends computes that exceed a quota. One thread calls tick() about once a second. Everything that waits for
// an endpoint or for storage is a task of its own, so one project cannot delay another.
#pragma once

#include "common/state/endpoint.h"
#include "control/core/operations/engine.h"
#include "control/core/usage.h"
#include "control/store/tenants/tenant_watch.h"

namespace helium::control {

class Housekeeper {
 public:
  // `on_usage` is called for each running endpoint with the seconds since the last tick.
  using OnUsage = std::function<void(const Endpoint&, double seconds)>;
  Housekeeper(Engine& engine, OnUsage on_usage);
  // Runs the tasks that are due. After an error, a later call retries the remaining work.
  Status tick();

 private:
  void submit_due_tasks(state::Cluster& cluster, state::Instant now);
  void start_due_promotions(const state::TenantConfig& tenant, state::Instant now, int64_t recovery_ms);
  Status record_usage(state::Cluster& cluster, const std::vector<Endpoint>& running);
  void enforce_quotas(state::Cluster& cluster, const std::vector<Endpoint>& running);
  Status check_some_routes(state::Cluster& cluster);
  Status clean_up(state::Cluster& cluster, const std::vector<Endpoint>& running);

  Engine& engine_;
  const OnUsage on_usage_;
  uint64_t ticks_ = 0;
  std::chrono::steady_clock::time_point last_tick_ = std::chrono::steady_clock::now();
  std::map<TenantId, UsageByBranch> unstored_usage_;
  Timeout unstored_time_{0};
  std::map<TimelineId, std::chrono::steady_clock::time_point> last_promotion_attempts_;
  state::TenantFilter with_deleted_objects_, with_expiry_tasks_;
  // The routes are known to reflect the state at this revision, except for those of unchecked_routes_.
  state::Revision routes_revision_ = 0;
  std::vector<TenantId> unchecked_routes_;
};

}  // namespace helium::control
