// Decides when a tenant may ingest, so that its WAL costs the others little (docs/internals/accounts.md).
//
// All functions are thread safe. Those that wait must be called without a lock, and fail with kCanceled once
// `is_canceled` returns true.

#pragma once

#include "common/base/accounts/fair_semaphore.h"
#include "common/base/accounts/tenant_account.h"
#include "pageserver/read/step_limits.h"

namespace helium::pageserver {

// Charges the account with ingested WAL and the key versions that it has produced. If there is more than one version
// for each 8 bytes of WAL, the excess pauses the tenant's ingest for one second per 100,000 versions.
void charge_ingest(TenantAccount& account, uint64_t wal_bytes, uint64_t versions);

// Waits while the tenant is paused, or while its in-memory layers alone exceed the budget.
Status wait_until_may_ingest(TenantAccount& account, const StepLimits& limits,
                             const std::function<bool()>& is_canceled);

// The kinds of records that can need much memory. A record of both kinds takes its turns in this order.
enum class LargeRecord { kLong, kListsFiles };
// Waits until the tenant may ingest such a record. For each kind, two tenants may do so at a time, with one record
// each.
Result<FairSemaphore::Slot> wait_for_turn(LargeRecord kind, TenantAccount& account, const StepLimits& limits,
                                          const std::function<bool()>& is_canceled);

}  // namespace helium::pageserver
