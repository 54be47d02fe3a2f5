// NodeReports keeps the latest report that this control node has received from each node. Reports are never stored in
// the state. The class is thread safe.

#pragma once

#include <chrono>

#include "common/base/threads/mutex.h"
#include "node/daemons/node_messages.h"

namespace helium::nodes {

struct ReceivedReport {
  node::NodeReport report;
  std::chrono::steady_clock::time_point received_at;
};

// The latest report of each node that has reported in the last few seconds.
using RecentReports = std::map<state::NodeId, node::NodeReport>;
inline constexpr std::chrono::milliseconds kRecentReportAge{5000};

class NodeReports {
 public:
  void add(state::NodeId id, node::NodeReport report) {
    const MutexLock lock(mutex_);
    latest_[id] = {std::move(report), std::chrono::steady_clock::now()};
  }
  std::map<state::NodeId, ReceivedReport> latest() const {
    const MutexLock lock(mutex_);
    return latest_;
  }
  RecentReports recent(std::chrono::milliseconds age_max = kRecentReportAge) const {
    RecentReports reports;
    for (const auto& [id, each] : latest()) {
      if (std::chrono::steady_clock::now() - each.received_at < age_max) reports[id] = each.report;
    }
    return reports;
  }

 private:
  mutable Mutex mutex_;
  std::map<state::NodeId, ReceivedReport> latest_ GUARDED_BY(mutex_);
};

}  // namespace helium::nodes
