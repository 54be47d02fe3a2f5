// Tells how close the control plane is to losing its majority. The function is pure.

#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "control/nodes/releases.h"

namespace helium::nodes {

struct ControlHealth {
  size_t count = 0;                 // The number of control nodes.
  std::vector<std::string> failed;  // Those that do not report, or whose helium_control or etcd member has failed.

  size_t working() const { return count - failed.size(); }
  // Returns true if a control node has failed, and the loss of one more would end the majority.
  bool is_majority_at_risk() const { return !failed.empty() && working() <= count / 2 + 1; }
};

ControlHealth check_control_nodes(const state::ClusterConfig& config, const RecentReports& reports);

}  // namespace helium::nodes
