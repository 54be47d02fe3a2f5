// RouteMirror follows the leader's feed of routes, and writes them durably to this node's run/routes. On the leader's
// own node the files are already there, so it only syncs them. The class is thread safe, and lives until the process
// exits.

#pragma once

#include <atomic>
#include <filesystem>
#include <functional>
#include <optional>
#include <set>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "node/daemons/relay_messages.h"
#include "node/relay/known_nodes.h"

namespace helium::relay {

class RouteMirror {
 public:
  // It is called with the node of each changed route, or 0 for a removed one, before the change is confirmed to the
  // leader. Several threads may call it at the same time.
  using OnRoute = std::function<void(const std::string& id, state::NodeId node)>;
  // It is called whenever a leader has been found, which may be the same as before.
  using OnLeader = std::function<void(state::NodeId leader)>;
  // `dir` must exist.
  RouteMirror(std::filesystem::path dir, const KnownNodes& nodes, OnRoute on_route, OnLeader on_leader);

  // Returns the text of a route, or kNotFound.
  Result<std::string> read(const std::string& id) const;
  // Waits for up to a second until the files have all changes that the leader had at the time of the call.
  void catch_up();
  // Returns the control node that was last known to be the leader.
  state::NodeId leader() const { return leader_; }
  bool is_connected() const { return is_connected_; }

 private:
  Result<node::RoutesResponse> request(state::NodeId control, const node::RoutesRequest& request,
                                       Timeout timeout) const;
  void find_leader();
  void follow();
  Status apply(const node::RoutesResponse& changes, bool is_own_feed, const std::string& publisher);
  std::string read_publisher() const;
  Status store(const std::string& id, const std::string& text, const std::filesystem::path& temporary,
               bool should_sync) const;
  void remove_unlisted();

  const std::filesystem::path dir_;
  const KnownNodes& nodes_;
  const OnRoute on_route_;
  const OnLeader on_leader_;
  std::atomic<state::NodeId> leader_ = 0;
  std::atomic<bool> is_connected_ = false;
  std::optional<std::set<std::string>> listed_;  // Set during a list of all routes. Only task_ uses it.
  std::string last_error_;                       // Only task_ uses it.

  Mutex mutex_;
  CondVar changed_;
  node::RoutesRequest applied_ GUARDED_BY(mutex_);
  std::set<state::NodeId> awaited_ GUARDED_BY(mutex_);  // The nodes that have yet to respond to find_leader().
  // One request for the leader's position serves all callers of catch_up() that were waiting when it was sent.
  uint64_t probes_started_ GUARDED_BY(mutex_) = 0;
  uint64_t probes_finished_ GUARDED_BY(mutex_) = 0;
  node::RoutesResponse probed_ GUARDED_BY(mutex_);
  PeriodicTask task_;
};

}  // namespace helium::relay
