// Limits for unauthenticated clients: the number of their connections and of their password guesses. The classes do no
// I/O and are safe from any thread.
// An IPv6 /64 network counts as one address, because a client normally controls all of it.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/wire/route.h"

namespace helium::proxy {

struct Limits {
  uint32_t strangers = 2000;  // connections that are not authenticated yet
  uint32_t sessions_per_endpoint = 10'000;
  uint32_t guesses_per_minute = 10;
  uint32_t login_seconds = 15;  // timeout for the startup packet, and again for the password exchange
  uint32_t wait_seconds = 30;   // how long a client waits for an endpoint to start or to have a free connection
  bool allows_superusers = false;  // roles that are superusers, or members of one, may log in
};

bool is_loopback(const wire::IpAddress& address);

// Limits the number of unauthenticated connections. At the limit, it evicts the oldest connection of the address that
// has the most. An attacker who opens many idle connections therefore cannot lock other clients out.
class Lobby {
 public:
  explicit Lobby(size_t places) : places_(places) {}

  class Place {
   public:
    // Registers a connection. `evict` may be called on any thread, at most once, and never after the destructor.
    Place(Lobby& lobby, const wire::IpAddress& address, std::function<void()> evict);
    ~Place();
    Place(const Place&) = delete;

   private:
    Lobby& lobby_;
    const wire::IpAddress origin_;
    uint64_t number_;
  };

 private:
  void remove(wire::IpAddress origin, uint64_t number) REQUIRES(mutex_);

  const size_t places_;
  Mutex mutex_;
  // The eviction callbacks, by address and then by order of arrival.
  std::map<wire::IpAddress, std::map<uint64_t, std::function<void()>>> guests_ GUARDED_BY(mutex_);
  size_t taken_ GUARDED_BY(mutex_) = 0;
  uint64_t entered_ GUARDED_BY(mutex_) = 0;
};

// Limits the unauthenticated clients that wait for a role lookup, per endpoint. This separate limit is needed because
// they keep their descriptors while they wait, even if the Lobby has evicted them.
class Waiters {
 public:
  explicit Waiters(size_t per_endpoint) : per_endpoint_(per_endpoint) {}

  class Place {
   public:
    Place(Waiters& waiters, std::string endpoint);
    ~Place();
    Place(const Place&) = delete;
    bool is_one_too_many() const { return is_one_too_many_; }

   private:
    Waiters& waiters_;
    const std::string endpoint_;
    bool is_one_too_many_;
  };

 private:
  const size_t per_endpoint_;
  Mutex mutex_;
  std::map<std::string, size_t> counts_ GUARDED_BY(mutex_);
};

// Counts wrong passwords, and decides when the next password may be checked. All counts are reset once a minute.
//
// A role is refused at an address that has sent `per_minute` wrong passwords for it. This never locks out other roles.
// An address that tries many roles or endpoints is throttled instead. Its checks must then be kPause apart, except for
// roles that it has authenticated as before. Memory is bounded by kEntriesMax.
class Guesses {
 public:
  using Time = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::milliseconds kPause{500};
  static constexpr size_t kEntriesMax = 100'000;  // a full table is cleared
  // Throttling begins after this many times `per_minute` wrong passwords for one endpoint, or for all endpoints.
  static constexpr uint64_t kEndpointFactor = 3, kAddressFactor = 30;

  struct Attempt {
    wire::IpAddress address{};
    std::string endpoint, role;
    friend auto operator<=>(const Attempt&, const Attempt&) = default;
  };

  explicit Guesses(uint32_t per_minute) : per_minute_(per_minute) {}

  // Returns true if this address has reached the limit of wrong passwords for this role.
  bool are_used_up(Time now, const Attempt& attempt);
  // Returns `now` if the password may be checked. Otherwise the caller must retry at the returned time. `since` is the
  // time of the caller's first attempt. Each check is reserved for half of kPause for the caller that has waited
  // longest.
  Time take_turn(Time now, const Attempt& attempt, Time since);
  void count_wrong(Time now, const Attempt& attempt);
  void count_right(Time now, const Attempt& attempt);
  size_t entries();  // returns the number of entries in memory, for tests

 private:
  struct Count {
    uint64_t wrong = 0;
    Time next_check;
    Time oldest_waiter = Time::max();  // the earliest `since` of the callers deferred since the last check
  };
  void expire(Time now) REQUIRES(mutex_);
  // Returns the count that throttles this attempt, or null. That is the client address's count at this endpoint, or
  // its count over all endpoints.
  Count* slowing_count(const Attempt& key) REQUIRES(mutex_);

  const uint32_t per_minute_;
  Mutex mutex_;
  Time since_ GUARDED_BY(mutex_);  // when the counts were last reset
  // In a key, an empty role stands for all roles, and an empty endpoint for all endpoints.
  std::map<Attempt, Count> counts_ GUARDED_BY(mutex_);
  std::set<Attempt> proved_ GUARDED_BY(mutex_);
};

}  // namespace helium::proxy
