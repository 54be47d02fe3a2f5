#include "proxy/limits.h"

#include <algorithm>

#include "common/base/threads/mutex.h"

namespace helium::proxy {
namespace {

bool is_v4(const wire::IpAddress& address) {
  constexpr uint8_t kPrefix[] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  return std::equal(std::begin(kPrefix), std::end(kPrefix), address.begin());
}

PasswordThrottle::Attempt key_of(const PasswordThrottle::Attempt& attempt) {
  return {network_of(attempt.address), attempt.endpoint, attempt.role};
}

}  // namespace

wire::IpAddress network_of(wire::IpAddress address) {
  if (!is_v4(address)) std::fill(address.begin() + 8, address.end(), 0);
  return address;
}

std::string network_key(const wire::IpAddress& address) {
  const wire::IpAddress network = network_of(address);
  return {network.begin(), network.end()};
}

bool is_in_any(const std::vector<wire::IpRange>& ranges, const wire::IpAddress& address) {
  return std::ranges::any_of(
      ranges, [&address](const wire::IpRange& range) { return range.first <= address && address <= range.last; });
}

bool is_loopback(const wire::IpAddress& address) {
  return is_v4(address) ? address[12] == 127
                        : address == wire::IpAddress{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1};
}

PendingAuthLimiter::Slot::Slot(PendingAuthLimiter& limiter, const wire::IpAddress& address, std::function<void()> evict)
    : limiter_(limiter), network_(network_of(address)) {
  const MutexLock lock(limiter.mutex_);
  if (limiter.connection_count_ == limiter.max_connections_) {
    const auto busiest_address = std::ranges::max_element(limiter.connections_, {}, [](const auto& each) {
      return std::pair(each.second.size(), ~each.second.begin()->first);
    });
    busiest_address->second.begin()->second();
    limiter.remove(busiest_address->first, busiest_address->second.begin()->first);
  }
  id_ = ++limiter.last_id_;
  limiter.connections_[network_][id_] = std::move(evict);
  ++limiter.connection_count_;
}

PendingAuthLimiter::Slot::~Slot() {
  const MutexLock lock(limiter_.mutex_);
  limiter_.remove(network_, id_);
}

void PendingAuthLimiter::remove(wire::IpAddress network, uint64_t id) {
  connection_count_ -= connections_[network].erase(id);
  if (connections_[network].empty()) connections_.erase(network);
}

SharedLimit::Slot::Slot(SharedLimit& limit, std::string owner) : limit_(limit), owner_(std::move(owner)) {
  const MutexLock lock(limit_.mutex_);
  const auto found = limit_.counts_.find(owner_);
  exceeds_limit_ = (found == limit_.counts_.end() ? 0 : found->second) >= std::min(limit_.per_owner_, limit_.free_);
  if (exceeds_limit_) return;
  ++limit_.counts_[owner_];
  --limit_.free_;
}

SharedLimit::Slot::~Slot() {
  if (exceeds_limit_) return;
  const MutexLock lock(limit_.mutex_);
  ++limit_.free_;
  if (--limit_.counts_[owner_] == 0) limit_.counts_.erase(owner_);
}

void PasswordThrottle::expire(Time now) {
  if (!counts_.empty() && now - window_start_ < std::chrono::minutes(1) && counts_.size() < kEntriesMax) return;
  counts_.clear();
  window_start_ = now;
}

PasswordThrottle::Count* PasswordThrottle::throttling_count(const Attempt& key) {
  const auto at_limit = [this](const Attempt& scope, uint64_t factor) REQUIRES(mutex_) -> Count* {
    const auto found = counts_.find(scope);
    return found != counts_.end() && found->second.failures >= factor * per_minute_ ? &found->second : nullptr;
  };
  if (!authenticated_.contains(key)) {
    if (Count* const count = at_limit({key.address, "", ""}, kAddressFactor)) return count;
    if (Count* const count = at_limit({key.address, key.endpoint, ""}, kEndpointFactor)) return count;
  }
  return at_limit(key, 1);
}

PasswordThrottle::Time PasswordThrottle::reserve_check(Time now, const Attempt& attempt, Time since) {
  const MutexLock lock(mutex_);
  expire(now);
  Count* const count = throttling_count(key_of(attempt));
  if (count == nullptr || now - since >= kWaitMax) return now;
  count->oldest_waiter = std::min(count->oldest_waiter, since);
  if (now < count->next_check) return count->next_check;
  // The next password check is reserved for the client that has waited longest. The reservation expires after half of
  // kCheckInterval, because that client may have disconnected.
  const Time reserved_until = count->next_check + kCheckInterval / 2;
  if (since > count->oldest_waiter && now < reserved_until) return reserved_until;
  count->oldest_waiter = Time::max();
  count->next_check = now + kCheckInterval;
  return now;
}

void PasswordThrottle::record_failure(Time now, const Attempt& attempt) {
  const MutexLock lock(mutex_);
  expire(now);
  const Attempt key = key_of(attempt);
  ++counts_[key].failures;
  ++counts_[{key.address, key.endpoint, ""}].failures;
  ++counts_[{key.address, "", ""}].failures;
}

void PasswordThrottle::record_success(Time now, const Attempt& attempt) {
  const MutexLock lock(mutex_);
  const Attempt key = key_of(attempt);
  // A correct password does not delay the address's next check.
  if (Count* const count = throttling_count(key)) count->next_check = now;
  if (authenticated_.size() >= kEntriesMax) authenticated_.clear();
  authenticated_.insert(key);
}

size_t PasswordThrottle::entry_count() {
  const MutexLock lock(mutex_);
  return counts_.size() + authenticated_.size();
}

void MemoryBudget::Share::shrink(size_t bytes) {
  size_ -= bytes;
  const size_t freed = std::min(bytes, counted_);
  if (freed == 0) return;
  counted_ -= freed;
  const MutexLock lock(budget_.mutex_);
  budget_.used_ -= freed;
  if ((budget_.used_by_owner_[owner_] -= freed) == 0) budget_.used_by_owner_.erase(owner_);
}

bool MemoryBudget::Share::resize(size_t bytes) {
  if (bytes > size_) return grow(bytes - size_);
  shrink(size_ - bytes);
  return true;
}

bool MemoryBudget::Share::grow(size_t bytes) {
  if (size_ + bytes > kFreeBytes) {
    const size_t more = size_ + bytes - kFreeBytes - counted_;
    const MutexLock lock(budget_.mutex_);
    const auto found = budget_.used_by_owner_.find(owner_);
    const size_t owned = found == budget_.used_by_owner_.end() ? 0 : found->second;
    if (budget_.used_ + more > budget_.limit_ || owned + more > budget_.limit_ / 4) return false;
    budget_.used_ += more;
    budget_.used_by_owner_[owner_] += more;
    counted_ += more;
  }
  size_ += bytes;
  return true;
}

}  // namespace helium::proxy
