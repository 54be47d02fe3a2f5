// TenantAccount counts what one tenant uses in this process (docs/internals/accounts.md).
//
// An account exists while something holds it, and needs no periodic work. All functions are thread safe.

#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <memory>
#include <vector>
#include "common/base/ids.h"
#include "common/base/threads/mutex.h"
#include <map>

namespace helium {

enum class Resource {
  // Totals since the account was created.
  kProcessorMicroseconds,
  kWalBytes,
  kVersions,
  kPagesServed,
  kStoreRequests,
  kStoreBytes,
  kDelayMicroseconds,
  // Current amounts.
  kConnections,
  kLayerMemoryBytes,
  kListMemoryBytes,
  kResponseMemoryBytes,
  kDiskBytes,
  kLagBytes,
};
inline constexpr size_t kResourceCount = static_cast<size_t>(Resource::kLagBytes) + 1;

class TenantAccount : public std::enable_shared_from_this<TenantAccount> {
 public:
  using TimePoint = std::chrono::steady_clock::time_point;

  // Returns the tenant's account, and creates it if necessary. TenantId() has the work that belongs to no tenant.
  static std::shared_ptr<TenantAccount> of(const TenantId& tenant);
  ~TenantAccount();

  const TenantId& tenant() const { return tenant_; }
  uint64_t used(Resource resource) const { return used_[static_cast<size_t>(resource)]; }
  void add(Resource resource, uint64_t amount) { used_[static_cast<size_t>(resource)] += amount; }
  void subtract(Resource resource, uint64_t amount) { used_[static_cast<size_t>(resource)] -= amount; }
  void set(Resource resource, uint64_t amount) { used_[static_cast<size_t>(resource)] = amount; }
  // Adds `amount` for as long as the returned handle exists. Returns null if the sum would exceed `limit`.
  std::shared_ptr<void> reserve(Resource resource, uint64_t amount, uint64_t limit);
  // Reserves a connection of a server that could accept `free_connections` more. Returns null if the tenant already has
  // three times that many. One tenant thus gets three quarters of all connections, a second one three quarters of the
  // rest, and so on.
  std::shared_ptr<void> reserve_connection(size_t free_connections);

  // Moves paused_until() on by `pause`. Up to one second that has passed without a pause counts towards it.
  void add_pause(std::chrono::microseconds pause, TimePoint now);
  // Returns the time before which the tenant should ingest no more WAL.
  TimePoint paused_until() const { return paused_until_; }
  // A thread holds this while it waits for a rate limit, so that more threads do not give the tenant a larger share.
  Mutex& rate_limit_mutex() { return rate_limit_mutex_; }

 private:
  explicit TenantAccount(const TenantId& tenant) : tenant_(tenant) {}

  const TenantId tenant_;
  std::array<std::atomic<uint64_t>, kResourceCount> used_{};
  std::atomic<TimePoint> paused_until_{};
  Mutex rate_limit_mutex_;  // Serializes the waits for a rate limit.
};

// While an AccountScope exists, the current thread works for the account, which must outlive it. The account is charged
// with the thread's processor time, and owns what the thread adds to caches. Scopes cannot be nested.
class AccountScope {
 public:
  explicit AccountScope(TenantAccount& account);
  ~AccountScope();
  AccountScope(const AccountScope&) = delete;
  AccountScope& operator=(const AccountScope&) = delete;

  static TenantAccount* current();  // Null outside of a scope.
  // Charges the processor time so far, at every 32nd call. A thread that stays in its scope calls this after each step.
  static void count_step();
};

// Sets one resource of several accounts from a periodic measurement. Not thread safe.
class MeasuredResource {
 public:
  explicit MeasuredResource(Resource resource) : resource_(resource) {}
  // A tenant that the previous call named, and that this one omits, gets 0.
  void update(const std::map<TenantId, uint64_t>& amounts);

 private:
  const Resource resource_;
  std::map<TenantId, uint64_t> previous_;
};

struct ResourceUse {
  const char* resource;  // Such as "pages_served".
  bool is_total;         // False for a current amount.
  TenantId tenant;
  uint64_t amount;
};
// Returns the `count` largest users of each resource, without amounts of 0.
std::vector<ResourceUse> largest_users(size_t count = 10);

// Returns the most that one user may have if all together get `total`, or UINT64_MAX if all `demands` fit. What a small
// user does not need goes to the others.
uint64_t fair_share(std::vector<uint64_t> demands, uint64_t total);

}  // namespace helium
