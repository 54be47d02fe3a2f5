// A scrub reads and verifies the objects of a running cluster at a limited rate, and has damaged ones repaired.
//
// The daemon that owns an object repairs it, under the same fencing as an upload. The functions block, print their
// progress, and may run at the same time. They return the errors of the state and of an unreachable store.

#pragma once

#include "control/features/backup/verification.h"

namespace helium::verification {

// Scrubs the state's copy and all tenants, or only `only_tenant` if that is valid. Returns kCorrupt if damage remains.
Status scrub_now(state::Cluster& cluster, const TenantId& only_tenant);
// Continues the scheduled scrub with whole tenants for about a minute, and stores its position.
Status continue_scheduled_scrub(state::Cluster& cluster);

}  // namespace helium::verification
