// Supervisor keeps the daemons of this node running, and checks their health and the node's disk. The configuration in
// the cluster directory says which daemons those are, so it needs no control plane. The class is thread safe.

#pragma once

#include "common/base/threads/backoff.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/io/net.h"
#include "common/state/cluster_dir.h"
#include "node/daemons/daemons.h"
#include "node/daemons/node_messages.h"

namespace helium::supervisor {

// Decides when a daemon that is not running is started again. It is pure. The first restart is immediate, and a daemon
// that keeps exiting waits for longer each time.
class RestartSchedule {
 public:
  using Clock = std::chrono::steady_clock;
  bool is_due(Clock::time_point now) const { return now >= next_; }
  void record_start(Clock::time_point now) {
    pause_ = now > next_ + kBackoff.max ? kBackoff.first : kBackoff.next(pause_);
    next_ = now + pause_;
  }

 private:
  static constexpr Backoff kBackoff{Timeout(250), Timeout(8000)};
  Clock::time_point next_ = Clock::time_point::min();
  Timeout pause_{0};
};

// Returns the daemons that the configuration gives this node, including helium_node and its etcd member.
std::vector<node::Daemon> configured_daemons(const state::ClusterDir& cluster);

class Supervisor {
 public:
  explicit Supervisor(state::ClusterDir cluster);

  // Returns the daemons' health and the disk's. A check that hangs counts as failed.
  node::NodeReport report() const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Watched {
    std::string error = node::kDaemonIsUnchecked;
    Clock::time_point checked_at = Clock::now();
    PeriodicTask check;
  };

  // Starts the daemons that are missing, and stops those that the node should no longer run. If the cluster's
  // directory is being deleted, it kills the daemons and the endpoints, and ends this process.
  void reconcile();
  // Runs `check` periodically on a thread of its own, so that a hung daemon delays no other check.
  void watch(const std::string& name, std::function<Status()> check);
  void watch_daemon(const node::Daemon& daemon);

  state::ClusterDir cluster_;                        // Only task_ uses it.
  std::map<std::string, RestartSchedule> restarts_;  // Only task_ uses it.
  std::map<std::string, HostPort> addresses_;        // Where each daemon is checked. Only task_ uses it.
  std::set<pid_t> stopping_;  // The unwanted daemons that have been signaled. Only task_ uses it.
  mutable Mutex mutex_;
  std::map<std::string, Watched> watched_ GUARDED_BY(mutex_);
  std::vector<std::string> outdated_daemons_ GUARDED_BY(mutex_);
  node::DiskReport disk_ GUARDED_BY(mutex_);
  std::map<std::string, int> expiring_certificates_ GUARDED_BY(mutex_);
  Clock::time_point certificates_read_at_;  // Only reconcile() uses it.
  Clock::time_point fast_sync_at_ GUARDED_BY(mutex_) = Clock::now();
  std::multimap<std::string, Clock::time_point> starts_ GUARDED_BY(mutex_),
      refusals_ GUARDED_BY(mutex_);  // Those of the last minute, by daemon.
  PeriodicTask task_;
};

}  // namespace helium::supervisor
