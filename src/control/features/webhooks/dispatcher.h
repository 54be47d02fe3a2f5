// Sends the pending deliveries of all webhooks.
//
// Each webhook has at most one request in progress, on a thread of its own, so a slow receiver delays no other. The
// outcome is stored after the request. If helium_control stops in between, the event is sent again.
#pragma once

#include "control/core/operations/engine.h"
#include "control/core/events/records.h"

namespace helium::control {

// Starts sending for each idle webhook that has a delivery due. Does not wait for receivers.
Status start_due_deliveries(Engine& engine, const state::Cluster& cluster);

// Encrypts a signing secret for storage in `webhook`. The caller must hold the cluster lock.
Result<std::string> seal_webhook_secret(const state::Cluster& cluster, const Webhook& webhook,
                                        const std::string& secret);

}  // namespace helium::control
