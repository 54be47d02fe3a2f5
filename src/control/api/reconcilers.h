// The list of the leader's recurring work.
#pragma once

#include <prometheus/registry.h>

#include "control/core/housekeeper.h"

namespace helium::api {

// Adds the work that also runs while the rest of the cluster is stopped.
void add_state_reconcilers(control::Engine& engine);
// Adds all other work, except that of the Controller. `metrics` must outlive the queue.
void add_reconcilers(control::Engine& engine, prometheus::Registry& metrics, control::Housekeeper::OnUsage on_usage);

}  // namespace helium::api
