// Derives the configuration of a drill's scratch cluster from the uploaded one. The functions do no I/O.

#pragma once

#include <array>
#include "common/state/endpoint.h"

namespace helium::verification {

using ScratchPorts = std::array<uint16_t, 6>;

// Returns a cluster on loopback that has only this tenant, which must exist. It starts from the defaults, so it has no
// address of the original's store, nodes or daemons, and a new setting is not inherited by accident.
state::ClusterConfig scratch_config(const state::ClusterConfig& original, const TenantId& id,
                                    const ScratchPorts& ports);

// Returns a primary for the branch that has no TCP port, opens no connection, and runs no job or subscription.
state::Endpoint scratch_endpoint(const TenantId& tenant, const state::TimelineConfig& timeline);

}  // namespace helium::verification
