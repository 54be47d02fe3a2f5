#include "common/base/accounts/tenant_account.h"

#include <algorithm>
#include <ctime>
#include <utility>

namespace helium {
namespace {

constexpr const char* kResourceNames[] = {"processor_microseconds",
                                          "wal_bytes",
                                          "versions",
                                          "pages_served",
                                          "store_requests",
                                          "store_bytes",
                                          "delay_microseconds",
                                          "connections",
                                          "layer_memory_bytes",
                                          "list_memory_bytes",
                                          "response_memory_bytes",
                                          "disk_bytes",
                                          "lag_bytes"};
static_assert(std::size(kResourceNames) == kResourceCount);

struct AccountTable {
  Mutex mutex;
  std::map<TenantId, std::weak_ptr<TenantAccount>> accounts GUARDED_BY(mutex);
};

// The table is never destroyed, because static objects may hold accounts.
AccountTable& account_table() {
  static auto* const table = new AccountTable;
  return *table;
}

thread_local TenantAccount* scope_account = nullptr;
thread_local uint64_t charged_microseconds = 0, scope_steps = 0;

uint64_t thread_microseconds() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<uint64_t>(time.tv_sec * 1'000'000 + time.tv_nsec / 1000);
}

void charge_processor_time() {
  if (scope_account == nullptr) return;
  const uint64_t now = thread_microseconds();
  scope_account->add(Resource::kProcessorMicroseconds, now - std::exchange(charged_microseconds, now));
}

}  // namespace

std::shared_ptr<TenantAccount> TenantAccount::of(const TenantId& tenant) {
  AccountTable& table = account_table();
  const MutexLock lock(table.mutex);
  std::weak_ptr<TenantAccount>& known = table.accounts[tenant];
  std::shared_ptr<TenantAccount> account = known.lock();
  if (!account) known = account = std::shared_ptr<TenantAccount>(new TenantAccount(tenant));
  return account;
}

TenantAccount::~TenantAccount() {
  AccountTable& table = account_table();
  const MutexLock lock(table.mutex);
  if (table.accounts[tenant_].expired()) table.accounts.erase(tenant_);  // of() may have replaced this account.
}

std::shared_ptr<void> TenantAccount::reserve(Resource resource, uint64_t amount, uint64_t limit) {
  std::atomic<uint64_t>& used = used_[static_cast<size_t>(resource)];
  for (uint64_t before = used; before + amount <= limit;) {
    if (used.compare_exchange_weak(before, before + amount))
      return {this, [self = shared_from_this(), resource, amount](void*) { self->subtract(resource, amount); }};
  }
  return nullptr;
}

std::shared_ptr<void> TenantAccount::reserve_connection(size_t free_connections) {
  return reserve(Resource::kConnections, 1, std::max<size_t>(1, 3 * free_connections));
}

void TenantAccount::add_pause(std::chrono::microseconds pause, TimePoint now) {
  TimePoint before = paused_until_;
  while (!paused_until_.compare_exchange_weak(before, std::max(before, now - std::chrono::seconds(1)) + pause)) {
  }
}

AccountScope::AccountScope(TenantAccount& account) {
  scope_account = &account;
  charged_microseconds = thread_microseconds();
}

AccountScope::~AccountScope() {
  charge_processor_time();
  scope_account = nullptr;
}

TenantAccount* AccountScope::current() { return scope_account; }

void AccountScope::count_step() {
  if (++scope_steps % 32 == 0) charge_processor_time();
}

void MeasuredResource::update(const std::map<TenantId, uint64_t>& amounts) {
  for (const auto& [tenant, amount] : std::exchange(previous_, amounts))
    if (!amounts.contains(tenant)) TenantAccount::of(tenant)->set(resource_, 0);
  for (const auto& [tenant, amount] : amounts) TenantAccount::of(tenant)->set(resource_, amount);
}

std::vector<ResourceUse> largest_users(size_t count) {
  std::vector<std::shared_ptr<TenantAccount>> accounts;  // Their destructors lock the table.
  {
    AccountTable& table = account_table();
    const MutexLock lock(table.mutex);
    for (const auto& [tenant, account] : table.accounts)
      if (tenant.is_valid()) accounts.push_back(account.lock());
  }
  std::vector<ResourceUse> largest;
  for (size_t i = 0; i < kResourceCount; ++i) {
    const auto resource = static_cast<Resource>(i);
    std::vector<ResourceUse> uses;
    for (const auto& account : accounts)
      if (const uint64_t amount = account ? account->used(resource) : 0)
        uses.push_back({kResourceNames[i], resource < Resource::kConnections, account->tenant(), amount});
    std::ranges::sort(uses, std::greater(), &ResourceUse::amount);
    std::copy_n(uses.begin(), std::min(count, uses.size()), std::back_inserter(largest));
  }
  return largest;
}

uint64_t fair_share(std::vector<uint64_t> demands, uint64_t total) {
  std::ranges::sort(demands);
  for (size_t left = demands.size(); const uint64_t demand : demands) {
    if (demand > total / left) return total / left;
    total -= demand;
    --left;
  }
  return UINT64_MAX;
}

}  // namespace helium
