#include "pageserver/ingest/ingest_turns.h"

#include <thread>

namespace helium::pageserver {
namespace {

bool may_ingest(const TenantAccount& account, const StepLimits& limits) {
  return account.paused_until() <= std::chrono::steady_clock::now() &&
         account.used(Resource::kLayerMemoryBytes) <= limits.budget_bytes;
}

std::unexpected<Error> ingest_canceled() { return fail(ErrorCode::kCanceled, "ingest is stopping"); }

}  // namespace

void charge_ingest(TenantAccount& account, uint64_t wal_bytes, uint64_t versions) {
  account.add(Resource::kWalBytes, wal_bytes);
  account.add(Resource::kVersions, versions);
  if (versions > wal_bytes / 8)
    account.add_pause(std::chrono::microseconds(10 * (versions - wal_bytes / 8)), std::chrono::steady_clock::now());
}

Status wait_until_may_ingest(TenantAccount& account, const StepLimits& limits,
                             const std::function<bool()>& is_canceled) {
  constexpr std::chrono::microseconds kPoll{10'000};
  while (!may_ingest(account, limits)) {
    if (is_canceled()) return ingest_canceled();
    std::this_thread::sleep_for(kPoll);
    account.add(Resource::kDelayMicroseconds, kPoll.count());
  }
  return {};
}

Result<FairSemaphore::Slot> wait_for_turn(LargeRecord kind, TenantAccount& account, const StepLimits& limits,
                                          const std::function<bool()>& is_canceled) {
  static FairSemaphore turns[] = {{2, 1}, {2, 1}};
  while (true) {
    HELIUM_TRY(wait_until_may_ingest(account, limits, is_canceled));
    FairSemaphore::Slot slot = turns[static_cast<int>(kind)].acquire(account.tenant(), is_canceled);
    if (!slot) return ingest_canceled();
    // The previous turn may have paused the tenant, which must not hold the slot while it waits.
    if (may_ingest(account, limits)) return slot;
  }
}

}  // namespace helium::pageserver
