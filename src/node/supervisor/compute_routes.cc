#include "node/supervisor/compute_routes.h"

#include <chrono>
#include <memory>

#include "common/base/threads/mutex.h"
#include "common/state/work_lock.h"
#include "node/daemons/node_marker.h"
#include "node/daemons/node_messages.h"
#include "node/daemons/node_orders.h"
#include "node/daemons/relay_messages.h"
#include "node/endpoints/cache_budget.h"
#include "node/endpoints/compute_host.h"
#include "node/endpoints/compute_maintenance.h"
#include "node/endpoints/compute_messages.h"
#include "node/endpoints/leader_epochs.h"
#include "node/endpoints/saved_assignments.h"
#include "node/daemons/lease_grantor.h"

namespace helium::supervisor {
namespace {

// The leader lists the node's computes twice a second. After this long without that, the node wakes them itself.
constexpr auto kLeaderSilence = std::chrono::seconds(3);

class ComputeService {
 public:
  explicit ComputeService(state::ClusterDir cluster) : cluster_(std::move(cluster)) {}

  Result<node::ComputeReply> execute(const std::string& body) {
    HELIUM_ASSIGN(const auto order, node::decode_message<node::ComputeOrder>(body));
    {
      const MutexLock lock(mutex_);
      if (order.epoch && !epochs_.admit(*order.epoch, Clock::now()))
        return fail(ErrorCode::kUnavailable, "another control node has become the leader", "Try again.");
      if (order.action == node::ComputeAction::kList) listed_at_ = Clock::now();
    }
    HELIUM_ASSIGN(const state::ClusterDir cluster, current_cluster());
    if (order.action != node::ComputeAction::kStart && order.action != node::ComputeAction::kThaw)
      return node::execute_compute_order(cluster, order);
    HELIUM_TRY(check_may_launch(cluster));
    HELIUM_ASSIGN(const state::WorkLock launches, state::lock_launches(cluster, state::WorkLock::Mode::kShared));
    return node::execute_compute_order(cluster, order);
  }

  Status wake(const http::Request& request) {
    {
      const MutexLock lock(mutex_);
      // The leader knows the current settings and quotas.
      if (Clock::now() - listed_at_ < kLeaderSilence) return fail(ErrorCode::kExists, "the leader wakes endpoints");
    }
    HELIUM_ASSIGN(const state::ClusterDir cluster, current_cluster());
    HELIUM_TRY(check_may_launch(cluster));
    // This node's relay has checked the lease and the route.
    HELIUM_ASSIGN(const auth::Caller caller, http::authenticate_request(request));
    if (!caller.claims || caller.claims->node != cluster.config.own_node)
      return fail(ErrorCode::kInvalid, "only this node's relay may wake its endpoints");
    return node::wake_assigned_compute(cluster, request.params.at("name"));
  }

  Result<state::ClusterDir> current_cluster() {
    const MutexLock lock(cluster_mutex_);
    HELIUM_TRY(cluster_.refresh());
    return cluster_;
  }

 private:
  using Clock = std::chrono::steady_clock;

  static Status check_may_launch(const state::ClusterDir& cluster) {
    HELIUM_TRY(node::check_not_removed(cluster));
    return node::check_not_fenced(cluster);
  }

  Mutex mutex_;
  Clock::time_point listed_at_ GUARDED_BY(mutex_) = Clock::now();
  node::LeaderEpochs epochs_ GUARDED_BY(mutex_);
  Mutex cluster_mutex_;
  state::ClusterDir cluster_ GUARDED_BY(cluster_mutex_);
};

}  // namespace

std::vector<PeriodicTask> add_compute_routes(http::Server& server, state::ClusterDir opened) {
  const auto service = std::make_shared<ComputeService>(std::move(opened));

  const auto execute = [service](const http::Request& request) {
    return http::Response{200, node::encode_compute_reply(service->execute(request.body)), "application/octet-stream"};
  };
  server.route("POST", node::kComputeOrderPath, execute, auth::Action::kOperate);
  const auto wake = [service](const http::Request& request) {
    const Status woken = service->wake(request);
    return woken ? http::Response{200, "{}"} : http::error_response(woken.error());
  };
  server.route("POST", "/v1/endpoint/:name/wake", wake, auth::Action::kCallAsNode);

  const auto grant = [service, grantor = std::make_shared<node::LeaseGrantor>()](const http::Request& request) {
    const Result<node::LeaseRequest> lease = node::decode_message<node::LeaseRequest>(request.body);
    const Result<state::ClusterDir> cluster = lease ? service->current_cluster() : fail(lease.error());
    if (!cluster) return http::error_response(cluster.error());
    return http::Response{200, node::encode_message(grantor->respond(*lease, cluster->config.nodes))};
  };
  server.route("POST", node::kLeasePath, grant, auth::Action::kCallAsNode);
  server.route("POST", node::kLeaseEndPath, grant);

  std::vector<PeriodicTask> tasks;
  const auto budget = std::make_shared<node::CacheBudget>();
  tasks.emplace_back(std::chrono::seconds(5), PeriodicTask::FirstRun::kAfterInterval, [service, budget] {
    if (const auto cluster = service->current_cluster()) budget->enforce(*cluster);
  });
  tasks.emplace_back(std::chrono::seconds(1), PeriodicTask::FirstRun::kImmediately,
                     [service, budget, maintenance = std::make_shared<node::ComputeMaintenance>(*budget)] {
                       if (const auto cluster = service->current_cluster()) maintenance->tick(*cluster);
                     });
  tasks.emplace_back(std::chrono::seconds(2), PeriodicTask::FirstRun::kImmediately, [service] {
    if (const auto cluster = service->current_cluster()) node::delete_removed_endpoints(*cluster);
  });
  tasks.emplace_back(std::chrono::seconds(1), PeriodicTask::FirstRun::kAfterInterval, [service] {
    if (const auto cluster = service->current_cluster()) node::read_heartbeats(*cluster);
  });
  return tasks;
}

}  // namespace helium::supervisor
