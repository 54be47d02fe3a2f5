// Distinguishes a fully stopped cluster from one whose running endpoints have lost all of their storage.
#pragma once

#include <algorithm>

#include "control/core/computes/node_calls.h"
#include "common/state/endpoint.h"
#include "control/core/computes/assignments.h"

namespace helium::cli {

inline bool is_any_compute_running(const state::Cluster& cluster) {
  return std::ranges::any_of(control::local_endpoints(cluster), [&](const state::Endpoint& each) {
    return control::find_compute(cluster, each).has_value();
  });
}

}  // namespace helium::cli
