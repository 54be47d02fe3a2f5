#include "control/core/housekeeper.h"

#include <algorithm>

#include "common/base/log.h"
#include "control/state/branch_records.h"
#include "control/core/branch_rules.h"
#include "control/core/catalog/catalog.h"
#include "control/core/operations/effects.h"
#include "control/core/endpoints/endpoint_keys.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/core/endpoints/points_in_time.h"
#include "control/core/endpoints/routes.h"
#include "control/core/operations/stale_deletion.h"
#include "control/clients/timelines.h"

namespace helium::control {
namespace {

constexpr uint64_t kTicksPerAccount = 5, kTicksPerTidy = 60;
constexpr UnixMillis kOperationsKeptMs = 7 * 86'400'000;
constexpr size_t kChoresPerTick = 20;  // Per project, to leave capacity for its API requests.

bool has_deleted(const TenantConfig& tenant) {
  return tenant.project.deleted ||
         std::ranges::any_of(tenant.timelines, [](const auto& each) { return bool(each.branch.deleted); });
}

}  // namespace

Status Housekeeper::tick() {
  const auto time = std::chrono::steady_clock::now();
  const auto passed = std::chrono::duration_cast<Timeout>(time - std::exchange(last_tick_, time));
  reap_daemons();
  HELIUM_ASSIGN(const std::shared_ptr<Cluster> cluster, engine_.borrow_cluster());
  const std::vector<Endpoint> endpoints = load_endpoints(*cluster);
  std::vector<Endpoint> running = endpoints;
  std::erase_if(running, [&](const Endpoint& each) { return !running_pid(cluster->endpoint_files(each.name).pid_file); });
  for (const Endpoint& endpoint : running) {
    const double seconds = std::chrono::duration<double>(passed).count();
    unstored_usage_[endpoint.tenant][endpoint.branch_id] += {seconds, seconds * endpoint.service.min_units};
    on_usage_(endpoint, seconds);
  }
  // The running time matters only while something awaits its purge.
  if (std::ranges::any_of(cluster->config.tenants, has_deleted)) unstored_time_ += passed;
  HELIUM_ASSIGN(const Instant now, read_clocks(*cluster));
  order_due(*cluster, now);
  if (++ticks_ % kTicksPerAccount == 0) HELIUM_TRY(account(*cluster, running));
  HELIUM_TRY(remove_sleeping_points(*cluster, endpoints));
  return ticks_ % kTicksPerTidy == 0 ? tidy(*cluster, running) : Status();
}

void Housekeeper::order_due(Cluster& cluster, Instant now) {
  const int64_t recovery_ms = int64_t{1000} * cluster.config.control.recovery_seconds;
  std::map<TenantId, std::vector<Chore>> due;
  for (const TenantConfig& tenant : cluster.config.tenants) {
    due[tenant.id] = due_chores(tenant, now, recovery_ms);
    std::erase_if(due[tenant.id], [&](const Chore& each) {
      if (!each.purges) return has_outdated_expiry(cluster, tenant.find_timeline(each.timeline)->branch);
      return was_used_after_deletion(cluster, tenant, each.timeline);
    });
  }
  for (const auto& [id, chores] : due) {
    if (chores.empty()) continue;
    size_t open = open_operations(cluster, id).value_or(std::vector<Operation>()).size();
    for (const Chore& chore : chores) {
      if (open >= kChoresPerTick) break;
      // A rejected task is retried at the next tick.
      open += engine_.submit(cluster, {.tenant = id}, [&](Operation& operation, Instant) -> Status {
        TenantConfig* tenant = cluster.config.find_tenant(operation.tenant);
        if (!tenant || std::ranges::count(due_chores(*tenant, now, recovery_ms), chore) == 0)
          return fail(kLocked, "the expiry or purge is no longer due");
        if (!chore.purges) remember_endpoints(cluster, {tenant->id, chore.timeline});
        return order_chore(*tenant, operation, chore, now);
      }).has_value();
    }
  }
}

Status Housekeeper::account(Cluster& cluster, const std::vector<Endpoint>& running) {
  HELIUM_TRY(add_usage(cluster, unstored_usage_, unix_millis()));
  unstored_usage_.clear();
  if (unstored_time_.count() > 0) HELIUM_TRY(advance_running_time(cluster, std::exchange(unstored_time_, {})));
  for (const Endpoint& endpoint : running) {
    const Status within = check_quota(cluster, endpoint);
    if (within || within.error().code != kNotAllowed) continue;
    log::info("suspending an endpoint that exceeds a quota", {{"endpoint", endpoint.name}, {"why", within.error()}});
    Operation suspend{.action = "suspend_compute",
                      .tenant = endpoint.tenant,
                      .endpoint_id = endpoint.id(),
                      .holds = {endpoint.id()},
                      .steps = {{.kind = StepKind::kSuspend, .endpoint = endpoint.name}}};
    (void)engine_.submit(cluster, std::move(suspend), [](Operation&, Instant) { return Status(); });
  }
  // Skip this unless all safekeepers respond, because an unresponsive one would keep the cluster lock held. A stopped
  // safekeeper receives the deletions when it is started.
  const ClusterConfig& config = cluster.config;
  if (config.deletions.empty() || reachable_safekeepers(config).size() < config.active_safekeepers().size()) return {};
  return cluster.update([&](ClusterConfig&) { return finish_deletions(cluster); });
}

Status Housekeeper::tidy(Cluster& cluster, const std::vector<Endpoint>& running) {
  // Save the catalogs, so that a crash loses at most a minute of role changes made in SQL.
  for (const Endpoint& endpoint : running) {
    if (endpoint.writes() && endpoint.service.sleeps_after_seconds() > 0) (void)sync_catalog(cluster, endpoint);
    else (void)remember_catalog(cluster, endpoint);
  }
  // A takeover may have died after a safekeeper's vote, together with the command that started it.
  for (const Endpoint& taker : load_endpoints(cluster)) {
    const auto has_outbid = [&](const Endpoint& holder) { return holder.is_rival_of(taker) && is_outbid(cluster, holder); };
    if (std::ranges::any_of(running, has_outbid)) start_the_ended(cluster, taker);
  }
  HELIUM_TRY(cluster.state().remove_below(kOperationKind, "ended_at", unix_millis() - kOperationsKeptMs));
  HELIUM_TRY(forget_old_usage(cluster, unix_millis()));
  HELIUM_ASSIGN(const ClusterLock lock, cluster.take_lock());
  HELIUM_TRY(cluster.load());
  // Fix routes that are stale because a command was killed after its commit or the disk was full.
  return publish_all_routes(cluster);
}

}  // namespace helium::control
