// Decides how the outcome of a step changes the state and its operation. It is pure.

#pragma once

#include "common/state/config.h"
#include "control/core/operations/operation.h"

namespace helium::control {

// Applies the outcome of the side effect of step `operation.next_step` to `config` and `operation`. If that step
// created a timeline, `outcome` holds the timeline's start LSN.
void apply_step_outcome(state::ClusterConfig& config, Operation& operation, const Result<Lsn>& outcome,
                        state::Instant now);

}  // namespace helium::control
