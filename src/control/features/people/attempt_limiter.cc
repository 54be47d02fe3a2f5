#include "control/features/people/attempt_limiter.h"

#include <arpa/inet.h>

#include <algorithm>
#include <thread>

#include "common/base/ids.h"
#include "common/state/error_codes.h"

namespace helium::people {

std::string client_network(const std::string& address) {
  uint8_t bytes[16];
  if (address.contains('.') || ::inet_pton(AF_INET6, address.c_str(), bytes) != 1) return address;
  return hex({bytes, 8});
}

AttemptLimiter::Attempt AttemptLimiter::source_names(const Attempt& attempt) {
  return {"address " + client_network(attempt.address), attempt.account.empty() ? "" : "account " + attempt.account};
}

AttemptLimiter::Source AttemptLimiter::find(const std::string& name) const {
  const auto found = sources_.find(name);
  return found == sources_.end() ? Source() : found->second;
}

std::tuple<int, int, uint64_t> AttemptLimiter::rank(uint64_t id) const {
  const Attempt& names = waiting_.at(id);
  return {find(names.address).count, find(names.account).count, id};
}

bool AttemptLimiter::is_due(const Attempt& names, Clock::time_point now) const {
  const Source address = find(names.address), account = find(names.account);
  return (address.count <= limits_.per_address || now >= address.next_start) &&
         (account.count <= limits_.per_account || now >= account.next_start);
}

uint64_t AttemptLimiter::arrive(const Attempt& attempt, Clock::time_point now) {
  const Attempt names = source_names(attempt);
  const MutexLock lock(mutex_);
  for (const std::string& name : {names.address, names.account}) {
    if (name.empty()) continue;
    if (sources_.size() >= kSourcesMax && !sources_.contains(name)) {
      sources_.erase(std::ranges::min_element(
          sources_, {}, [&](const auto& each) { return now < each.second.window_end ? each.second.count : 0; }));
    }
    Source& source = sources_[name];
    if (now >= source.window_end) source = {.window_end = now + kWindow};
    ++source.count;
  }
  const auto has_same_address = [&](const auto& each) { return each.second.address == names.address; };
  if (std::ranges::count_if(waiting_, has_same_address) >= kWaitingPerAddressMax) return ++last_id_;
  waiting_[++last_id_] = {names, now + kWaitMax};
  if (waiting_.size() > kWaitingMax) {
    uint64_t last = last_id_;
    for (const auto& [id, each] : waiting_) {
      if (rank(id) > rank(last)) last = id;
    }
    waiting_.erase(last);
  }
  return last_id_;
}

AttemptLimiter::State AttemptLimiter::poll(uint64_t id, Clock::time_point now) {
  const MutexLock lock(mutex_);
  const auto own = waiting_.find(id);
  if (own == waiting_.end()) return State::kRefused;
  if (now >= own->second.deadline) {
    waiting_.erase(own);
    return State::kRefused;
  }
  if (running_ >= limits_.concurrent || !is_due(own->second, now)) return State::kWaiting;
  for (const auto& [other, names] : waiting_) {
    if (is_due(names, now) && rank(other) < rank(id)) return State::kWaiting;
  }
  for (const std::string& name : {own->second.address, own->second.account}) {
    if (const auto found = sources_.find(name); found != sources_.end()) found->second.next_start = now + kInterval;
  }
  waiting_.erase(own);
  ++running_;
  return State::kStarted;
}

void AttemptLimiter::finish() {
  const MutexLock lock(mutex_);
  --running_;
}

Result<AttemptLimiter::Turn> AttemptLimiter::wait_for_turn(const Attempt& attempt) {
  const uint64_t id = arrive(attempt, Clock::now());
  State state;
  while ((state = poll(id, Clock::now())) == State::kWaiting)
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  if (state == State::kRefused)
    return fail(kTooManyRequests, "too many sign-ins are waiting to be checked", "Try again in a moment.");
  return Turn(this, [this](void*) { finish(); });
}

void AttemptLimiter::succeed(const Attempt& attempt) {
  const Attempt names = source_names(attempt);
  const MutexLock lock(mutex_);
  for (const std::string& name : {names.address, names.account}) {
    if (const auto found = sources_.find(name); found != sources_.end() && --found->second.count <= 0)
      sources_.erase(found);
  }
}

}  // namespace helium::people
