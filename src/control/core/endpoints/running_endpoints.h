// RunningEndpoints finds the endpoints whose agent runs, for periodic tasks. It follows the launches that control.db
// records, so its cost does not depend on the number of suspended endpoints. For an endpoint on another node, it
// knows what the controller has last seen. Not thread safe.
#pragma once

#include <chrono>
#include <set>

#include "control/core/endpoints/endpoints.h"

namespace helium::control {

class RunningEndpoints {
 public:
  // Returns the running endpoints that are not frozen, sorted by name. If `stopped` is given, it receives those that
  // have run since the previous call and no longer do.
  std::vector<Endpoint> list(const state::Cluster& cluster, std::vector<Endpoint>* stopped = nullptr);

 private:
  state::Revision revision_ = 0;
  std::set<std::string> names_;  // The endpoints that were running at the previous call.
  std::chrono::steady_clock::time_point next_full_check_{};
};

// Returns the names of the endpoints that have a directory on this machine.
std::vector<std::string> endpoint_dir_names(const state::Cluster& cluster);

}  // namespace helium::control
