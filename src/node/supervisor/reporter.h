// Reporter sends this node's report to every control node once a second, and applies the orders in the responses. A
// control node has the whole state itself, so it applies no orders.
//
// Each control node has a thread of its own, so that one which is unreachable delays no other. These threads write no
// files, because a node that reports late counts as failed. One further thread saves the orders and renews the key.
// The class is thread safe, and lives until the process exits.

#pragma once

#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/state/cluster_dir.h"
#include "node/daemons/node_messages.h"
#include "node/supervisor/key_renewal.h"

namespace helium::supervisor {

class Reporter {
 public:
  // `make_report` is called from several threads.
  Reporter(state::ClusterDir cluster, std::function<node::NodeReport()> make_report);

  // Reports to all control nodes at once, and waits until all responses are applied or `timeout` has passed.
  void report_now(Timeout timeout);
  // Returns why the latest report has failed, or an empty string if any control node has accepted its latest one.
  std::string last_error() const;

 private:
  // The result of one report.
  struct Reply {
    HostPort control;
    uint64_t round = 0;
    Result<node::ReportResponse> response;
  };

  // These run on the thread of each control node.
  void report_repeatedly(const HostPort& control);
  Result<node::ReportResponse> report_to(const HostPort& control) const;

  // These run on the thread of `task_`.
  void apply_replies();
  Status apply(const node::ReportResponse& response);
  void describe_own_files();
  void follow_control_nodes();

  const std::function<node::NodeReport()> make_report_;

  // Only the thread of `task_` uses these.
  state::ClusterDir cluster_;
  KeyRenewal renewal_;
  std::string renewal_error_;
  std::string applied_digest_;

  mutable Mutex mutex_;
  CondVar changed_;
  node::NodeReport own_files_ GUARDED_BY(mutex_);  // Only `node`, `orders_digest`, `key` and `next_key` are set.
  std::vector<Reply> replies_ GUARDED_BY(mutex_);  // The latest unapplied one of each control node, the oldest first.
  std::map<HostPort, std::string> errors_ GUARDED_BY(mutex_);  // The error of the latest report to each control node.
  uint64_t requested_round_ GUARDED_BY(mutex_) = 0;            // The number of calls of report_now().
  std::set<HostPort> control_nodes_ GUARDED_BY(mutex_);
  std::map<HostPort, uint64_t> finished_rounds_ GUARDED_BY(mutex_);  // It has an entry for each running thread.
  PeriodicTask task_;
};

}  // namespace helium::supervisor
