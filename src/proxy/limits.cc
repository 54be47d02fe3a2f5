#include "proxy/limits.h"

#include <algorithm>

#include "common/base/threads/mutex.h"

namespace helium::proxy {
namespace {

bool is_v4(const wire::IpAddress& address) {
  constexpr uint8_t kPrefix[] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};
  return std::equal(std::begin(kPrefix), std::end(kPrefix), address.begin());
}

wire::IpAddress origin_of(wire::IpAddress address) {
  if (!is_v4(address)) std::fill(address.begin() + 8, address.end(), 0);
  return address;
}

Guesses::Attempt key_of(const Guesses::Attempt& attempt) {
  return {origin_of(attempt.address), attempt.endpoint, attempt.role};
}

}  // namespace

bool is_loopback(const wire::IpAddress& address) {
  return is_v4(address) ? address[12] == 127 : address == wire::IpAddress{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1};
}

Lobby::Place::Place(Lobby& lobby, const wire::IpAddress& address, std::function<void()> evict)
    : lobby_(lobby), origin_(origin_of(address)) {
  const MutexLock lock(lobby.mutex_);
  if (lobby.taken_ == lobby.places_) {
    const auto crowd = std::ranges::max_element(lobby.guests_, {}, [](const auto& each) {
      return std::pair(each.second.size(), ~each.second.begin()->first);
    });
    crowd->second.begin()->second();
    lobby.remove(crowd->first, crowd->second.begin()->first);
  }
  number_ = ++lobby.entered_;
  lobby.guests_[origin_][number_] = std::move(evict);
  ++lobby.taken_;
}

Lobby::Place::~Place() {
  const MutexLock lock(lobby_.mutex_);
  lobby_.remove(origin_, number_);
}

void Lobby::remove(wire::IpAddress origin, uint64_t number) {
  taken_ -= guests_[origin].erase(number);
  if (guests_[origin].empty()) guests_.erase(origin);
}

Waiters::Place::Place(Waiters& waiters, std::string endpoint) : waiters_(waiters), endpoint_(std::move(endpoint)) {
  const MutexLock lock(waiters_.mutex_);
  is_one_too_many_ = ++waiters_.counts_[endpoint_] > waiters_.per_endpoint_;
}

Waiters::Place::~Place() {
  const MutexLock lock(waiters_.mutex_);
  if (--waiters_.counts_[endpoint_] == 0) waiters_.counts_.erase(endpoint_);
}

void Guesses::expire(Time now) {
  if (!counts_.empty() && now - since_ < std::chrono::minutes(1) && counts_.size() < kEntriesMax) return;
  counts_.clear();
  since_ = now;
}

Guesses::Count* Guesses::slowing_count(const Attempt& key) {
  if (proved_.contains(key)) return nullptr;
  const auto address = counts_.find({key.address, "", ""}), endpoint = counts_.find({key.address, key.endpoint, ""});
  if (address != counts_.end() && address->second.wrong >= kAddressFactor * per_minute_) return &address->second;
  if (endpoint != counts_.end() && endpoint->second.wrong >= kEndpointFactor * per_minute_) return &endpoint->second;
  return nullptr;
}

bool Guesses::are_used_up(Time now, const Attempt& attempt) {
  const MutexLock lock(mutex_);
  expire(now);
  const auto found = counts_.find(key_of(attempt));
  return found != counts_.end() && found->second.wrong >= per_minute_;
}

Guesses::Time Guesses::take_turn(Time now, const Attempt& attempt, Time since) {
  const MutexLock lock(mutex_);
  expire(now);
  Count* const count = slowing_count(key_of(attempt));
  if (count == nullptr) return now;
  count->oldest_waiter = std::min(count->oldest_waiter, since);
  if (now < count->next_check) return count->next_check;
  // The oldest waiter may have disconnected, so the next check is reserved for it only for a limited time.
  const Time held_until = count->next_check + kPause / 2;
  if (since > count->oldest_waiter && now < held_until) return held_until;
  count->oldest_waiter = Time::max();
  count->next_check = now + kPause;
  return now;
}

void Guesses::count_wrong(Time now, const Attempt& attempt) {
  const MutexLock lock(mutex_);
  expire(now);
  const Attempt key = key_of(attempt);
  ++counts_[key].wrong;
  ++counts_[{key.address, key.endpoint, ""}].wrong;
  ++counts_[{key.address, "", ""}].wrong;
}

void Guesses::count_right(Time now, const Attempt& attempt) {
  const MutexLock lock(mutex_);
  const Attempt key = key_of(attempt);
  if (Count* const count = slowing_count(key)) count->next_check = now;  // a correct password causes no delay
  if (proved_.size() >= kEntriesMax) proved_.clear();
  proved_.insert(key);
}

size_t Guesses::entries() {
  const MutexLock lock(mutex_);
  return counts_.size() + proved_.size();
}

}  // namespace helium::proxy
