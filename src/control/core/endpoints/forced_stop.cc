#include "control/core/endpoints/forced_stop.h"

#include <csignal>
#include <set>

#include "common/base/threads/mutex.h"
#include "common/state/config.h"
#include "common/state/work_lock.h"
#include "control/clients/placement/choice.h"
#include "control/core/catalog/catalog.h"
#include "control/core/computes/assignments.h"
#include "control/core/computes/compute_stop.h"
#include "control/core/computes/node_calls.h"
#include "control/core/endpoints/endpoint_start.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include "node/endpoints/old_primaries.h"

namespace helium::control {
namespace {

Mutex stopped_job_computes_mutex;
std::set<std::string> stopped_job_computes GUARDED_BY(stopped_job_computes_mutex);

// Stops the computes, escalating from a fast stop to an immediate stop to SIGKILL. Without a majority of safekeepers, a
// compute cannot write its final WAL record, and it is safe to stop without it. A frozen compute must not block its
// branch.
Status stop_or_kill_computes(const state::Cluster& cluster, std::vector<Endpoint>& endpoints) {
  // Wait for launches that began before the endpoints were closed or disabled.
  for (Endpoint& endpoint : endpoints) {
    HELIUM_ASSIGN(const state::WorkLock lock, state::lock_timeline(cluster, endpoint.timeline));
    endpoint.node = find_endpoint(cluster, endpoint.name).value_or(endpoint).node;  // Such a launch may have moved it.
    HELIUM_TRY(cancel_pending_start(cluster, endpoint.name));
    if (const MutexLock names_lock(stopped_job_computes_mutex); is_job_endpoint(endpoint))
      stopped_job_computes.insert(endpoint.name);
  }
  std::set<std::vector<uint64_t>> checked;  // Each check of the same members would wait again for one that hangs.
  const bool can_commit = std::ranges::all_of(running_among(cluster, endpoints), [&](const Endpoint& each) {
    const state::TimelineConfig* const timeline = cluster.config.find_timeline({each.tenant, each.timeline});
    return (timeline != nullptr && !checked.insert(timeline->members).second) ||
           clients::check_member_majority(cluster, {each.tenant, each.timeline});
  });
  if (can_commit && stop_computes(cluster, endpoints, node::StopMode::kFast, kSuspendTimeout)) return {};
  Status stopped = stop_computes(cluster, endpoints, node::StopMode::kImmediate, kSuspendTimeout / 3);
  for (const Endpoint& endpoint : endpoints) {
    if (!stopped) node::kill_postgres_of(cluster, endpoint);
    if (!stopped) process::signal_daemon(cluster.endpoint_files(endpoint.name).pid_file, SIGKILL);
  }
  return stopped;
}

}  // namespace

Status remove_endpoints(state::Cluster& cluster, const std::vector<Endpoint>& endpoints) {
  for (const Endpoint& endpoint : endpoints) (void)save_observed_catalog(cluster, endpoint);
  // destroy_endpoint() forbids wakes. Unlike a stop, it can do that on a full disk.
  HELIUM_TRY(force_stop_computes(cluster, endpoints, NodeMayWake::kYes));
  for (const Endpoint& endpoint : endpoints) {
    HELIUM_ASSIGN(const state::WorkLock timeline_lock, state::lock_timeline(cluster, endpoint.timeline));
    HELIUM_TRY(force_stop_computes(cluster, {endpoint}, NodeMayWake::kYes));  // A client may have woken it again.
    HELIUM_TRY(destroy_endpoint(cluster, endpoint));
  }
  return {};
}

Status force_stop_computes(const state::Cluster& cluster, std::vector<Endpoint> endpoints, NodeMayWake node_may_wake) {
  const Status stopped = stop_or_kill_computes(cluster, endpoints);
  if (stopped && node_may_wake == NodeMayWake::kYes) return stopped;
  for (const Endpoint& endpoint : endpoints)
    HELIUM_TRY(stopped ? forbid_wakes_by_node(cluster, endpoint) : end_assignment(cluster, endpoint));
  return running_among(cluster, endpoints).empty() ? Status() : stopped;
}

bool take_forced_stop(const std::string& job_endpoint) {
  const MutexLock lock(stopped_job_computes_mutex);
  return stopped_job_computes.erase(job_endpoint) > 0;
}

}  // namespace helium::control
