// Moves a tenant from pageserver A to pageserver B while its computes keep running (docs/operations/pageservers.md).
//
//   1  A flushes and uploads, if it can. If A has the only copy of some data, the migration is refused.
//   2  `moving_to` is stored. Computes are notified to switch to B if A fails.
//   3  B claims and attaches the tenant. B is stored as the tenant's pageserver, and A is added to `left_at`.
//   4  B ingests WAL up to A's position, while A still serves reads.
//   5  Computes are notified to use only B, and `moving_to` is cleared.
//   6  A drops the tenant and is removed from `left_at`.
//
// Every step is safe to repeat, and a migration to another target replaces an unfinished one. The functions hold the
// tenant's lock_placement(), except during steps 1 and 4, which may be slow. They block and print their progress.

#pragma once

#include <stop_token>
#include "control/store/cluster.h"

namespace helium::control {

// After a request on `stop`, a migration that has not reached step 2 returns kClosed.
Status migrate_tenant(state::Cluster& cluster, TenantId tenant, uint64_t target, std::stop_token stop = {});

// Makes `target` the tenant's pageserver with steps 2, 3 and 5. It sends no request to another pageserver, and does not
// take lock_placement(), which a migration that waits for a dead pageserver may hold. The assignment number makes that
// migration's late requests harmless. `stop` acts as above.
Status fail_over_tenant(state::Cluster& cluster, TenantId tenant, uint64_t target, std::stop_token stop);

// Performs step 6 for one tenant and pageserver. If the pageserver refuses, prints the error and returns success.
Status drop_tenant_at(state::Cluster& cluster, const TenantId& id, uint64_t pageserver);

// Resumes the interrupted migrations.
Status finish_migrations(state::Cluster& cluster);

// Removes moved tenants from the pageservers that they have left (step 6), as far as those respond. If one refuses,
// prints the error and retries on the next call.
Status clean_up_moved_tenants(state::Cluster& cluster);

}  // namespace helium::control
