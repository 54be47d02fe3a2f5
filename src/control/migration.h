// Moving a tenant from pageserver A to B while its computes run (docs/pageservers.md).
//
//   1  A flushes and uploads, if it can; where it has the only copy of something, nothing moves
//   2  `moving_to` is written down; computes are told to go to B should A fail them
//   3  B claims and attaches; it is written down as the tenant's pageserver, and A in `left_at`
//   4  B reads WAL up to where A is, which still serves
//   5  computes are told to use B alone; `moving_to` goes
//   6  A forgets the tenant, and leaves `left_at`
//
// Every step may be repeated, and a migration to anywhere else replaces one that is unfinished. The cluster's lock is taken
// here, but not over 1 and 4, which may be long. Blocking; says what it does.

#pragma once

#include "control/endpoints.h"

namespace helium::control {

Status migrate_tenant(Cluster& cluster, TenantId tenant, uint64_t to);

// Goes on with those that were interrupted.
Status finish_migrations(Cluster& cluster);

// Step 6, at all pageservers that answer. What one refuses is said, and tried again next time. Call under the cluster's lock.
Status forget_moved_tenants(Cluster& cluster);

}  // namespace helium::control
