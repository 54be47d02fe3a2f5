// RouteFeed is the control plane's side of the relays (docs/protocols/relay.md). It sends them the routes, grants node
// leases, and excludes a compute node that stops confirming routes.
//
// On one machine it does nothing. The class is thread safe, and lives until the process exits.

#pragma once

#include <map>
#include <optional>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/http/server.h"
#include "control/core/operations/engine.h"
#include "control/nodes/route_log.h"
#include "node/daemons/lease.h"
#include "node/daemons/lease_grantor.h"
#include "control/nodes/node_reports.h"

namespace helium::nodes {

class RouteFeed {
 public:
  RouteFeed(control::Engine& engine, const NodeReports& reports) : engine_(engine), reports_(reports) {}

  // Call it on every control node, before the server starts.
  void add_routes(http::Server& server);
  // A new leader calls these two functions before and after it has published all routes.
  static Status claim_routes(const state::Cluster& cluster);
  Status start(state::Cluster& cluster);

  // Returns the number of the latest change of a route.
  uint64_t position();
  // Waits until all nodes that respond have the leader's current routes. If a route of a silent compute node has
  // changed after position `since`, it also waits until that node has lost its lease, for at most 15 seconds.
  void wait_until_applied(uint64_t since);
  // Waits until the node has the current routes or has lost its lease. Returns false after `timeout`.
  bool wait_for_node(state::NodeId node, Timeout timeout);

 private:
  struct Follower {
    node::LeaseWatch watch;
    node::LeaseTime confirmed_at, reachable_at = confirmed_at;
    uint64_t position = 0;
    bool needs_lease = false;
  };

  Result<node::RoutesResponse> serve_routes(state::NodeId node, const node::RoutesRequest& request);
  Status update_log() REQUIRES(mutex_);
  Follower& follower(state::NodeId node) REQUIRES(mutex_);
  Status watch_leases(state::Cluster& cluster);
  void watch_lease(state::Cluster& cluster, const state::NodeConfig& node, bool has_failed, bool is_cut_off);
  void request_refusals(const state::ClusterConfig& config, const node::LeaseWatch& watch,
                        const node::LeaseRequest& request);
  void request_refusal(const HostPort& address, node::Grantor grantor, const node::LeaseRequest& request,
                       uint64_t round);

  control::Engine& engine_;
  const NodeReports& reports_;
  node::LeaseGrantor grantor_;
  Mutex mutex_;
  CondVar changed_;
  std::optional<RouteLog> log_ GUARDED_BY(mutex_);
  std::map<state::NodeId, Follower> followers_ GUARDED_BY(mutex_);
  node::LeaseTime watched_at_ GUARDED_BY(mutex_){0};
  std::set<node::Grantor> grantors_ GUARDED_BY(mutex_);
  std::map<state::NodeId, node::LeaseWatch> removed_ GUARDED_BY(mutex_);  // Those for which somebody has waited.
  PeriodicTask log_task_;
};

}  // namespace helium::nodes
