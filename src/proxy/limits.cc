#include "proxy/limits.h"

#include <algorithm>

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

}  // namespace

bool is_loopback(const wire::IpAddress& address) {
  return is_v4(address) ? address[12] == 127 : address == wire::IpAddress{0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1};
}

Lobby::Place::Place(Lobby& lobby, const wire::IpAddress& address, std::function<void()> evict)
    : lobby_(lobby), origin_(origin_of(address)) {
  const std::lock_guard lock(lobby.mutex_);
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
  const std::lock_guard lock(lobby_.mutex_);
  lobby_.remove(origin_, number_);
}

void Lobby::remove(wire::IpAddress origin, uint64_t number) {
  taken_ -= guests_[origin].erase(number);
  if (guests_[origin].empty()) guests_.erase(origin);
}

Waiters::Place::Place(Waiters& waiters, std::string endpoint) : waiters_(waiters), endpoint_(std::move(endpoint)) {
  const std::lock_guard lock(waiters_.mutex_);
  is_one_too_many_ = ++waiters_.counts_[endpoint_] > waiters_.per_endpoint_;
}

Waiters::Place::~Place() {
  const std::lock_guard lock(waiters_.mutex_);
  if (--waiters_.counts_[endpoint_] == 0) waiters_.counts_.erase(endpoint_);
}

Guesses::Key Guesses::key_of(const wire::IpAddress& address, const std::string& endpoint) const {
  Key key(origin_of(address), endpoint);
  if (wrong_.size() >= kPairs && !wrong_.contains(key)) key.second.clear();
  return key;
}

bool Guesses::are_used_up(Time now, const wire::IpAddress& address, const std::string& endpoint) {
  const std::lock_guard lock(mutex_);
  if (wrong_.empty() || now - since_ >= std::chrono::minutes(1)) {
    wrong_.clear();
    since_ = now;
  }
  const auto found = wrong_.find(key_of(address, endpoint));
  return found != wrong_.end() && found->second >= per_minute_;
}

void Guesses::count(const wire::IpAddress& address, const std::string& endpoint) {
  const std::lock_guard lock(mutex_);
  ++wrong_[key_of(address, endpoint)];
}

}  // namespace helium::proxy
