// The list of the leader's recurring work.
#pragma once

#include <prometheus/registry.h>

#include "control/core/housekeeper.h"
#include "control/core/shares/reconciler_queue.h"

namespace helium::api {

// All arguments must outlive the queue.
void add_reconcilers(control::ReconcilerQueue& queue, control::Engine& engine, control::Housekeeper& housekeeper,
                     prometheus::Registry& metrics);

}  // namespace helium::api
