// AttemptLimiter decides in which order, and how fast, attempts to sign in are checked. Failed attempts slow down their
// address and their account, but block neither. So an attacker with a few addresses cannot lock a user out.
//
// After a number of attempts within 15 minutes that did not succeed, the attempts of an address or an account are
// kInterval apart. Of those that may start, the one whose address has the fewest attempts goes first. An attempt counts
// from its arrival, so concurrent ones cannot avoid that. Memory is bounded: when there are too many sources, the one
// with the fewest attempts is forgotten. Thread safe.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <string>
#include <tuple>

#include "common/base/result.h"
#include "common/base/threads/mutex.h"

namespace helium::people {

// Returns an IPv4 address unchanged, and the /64 network of an IPv6 one, because a client normally controls all of it.
std::string client_network(const std::string& address);

class AttemptLimiter {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::minutes kWindow{15};
  static constexpr std::chrono::seconds kInterval{2};
  static constexpr size_t kSourcesMax = 10'000;
  static constexpr size_t kWaitingMax = 48;  // Each occupies a thread. Beyond this, the last in line is refused.
  static constexpr int kWaitingPerAddressMax = 16;
  static constexpr std::chrono::seconds kWaitMax{60};

  struct Limits {
    size_t concurrent;             // attempts that are checked at the same time
    int per_address, per_account;  // attempts before the source is slowed down
  };
  struct Attempt {
    std::string address, account;  // `account` may be empty
  };
  explicit AttemptLimiter(Limits limits) : limits_(limits) {}

  // Waits until the attempt may be checked. The check counts as running until the result is destroyed.
  // Errors: kTooManyRequests if it is the last in a full line, its address has too many in line, or after kWaitMax.
  using Turn = std::shared_ptr<void>;
  Result<Turn> wait_for_turn(const Attempt& attempt);
  // Takes back the count of one attempt that succeeded. Earlier failures stay.
  void succeed(const Attempt& attempt);

  // The steps of wait_for_turn(), which do not wait. Call finish() after kStarted.
  enum class State { kWaiting, kStarted, kRefused };
  uint64_t arrive(const Attempt& attempt, Clock::time_point now);
  State poll(uint64_t id, Clock::time_point now);
  void finish();

 private:
  struct Source {
    Clock::time_point window_end{}, next_start{};
    int count = 0;
  };
  struct Waiting : Attempt {  // The base is a result of source_names().
    Clock::time_point deadline;
  };
  static Attempt source_names(const Attempt& attempt);
  Source find(const std::string& name) const REQUIRES(mutex_);
  std::tuple<int, int, uint64_t> rank(uint64_t id) const REQUIRES(mutex_);  // The lowest goes first.
  bool is_due(const Attempt& names, Clock::time_point now) const REQUIRES(mutex_);

  const Limits limits_;
  Mutex mutex_;
  std::map<std::string, Source> sources_ GUARDED_BY(mutex_);
  std::map<uint64_t, Waiting> waiting_ GUARDED_BY(mutex_);
  uint64_t last_id_ GUARDED_BY(mutex_) = 0;
  size_t running_ GUARDED_BY(mutex_) = 0;
};

}  // namespace helium::people
