// What strangers may take: places in the lobby, and guesses. Pure but for their locks; any thread.
// One who has an IPv6 address has its /64, so that counts as one address.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>

#include "wire/route.h"

namespace helium::proxy {

struct Limits {
  uint32_t strangers = 2000;  // connections that are not authenticated yet
  uint32_t sessions_per_endpoint = 10'000;
  uint32_t guesses_per_minute = 10;
  uint32_t login_seconds = 15;  // for a client to say who it is, and again to prove it
  uint32_t wait_seconds = 30;   // for an endpoint to start, or to have room
  bool allows_superusers = false;  // roles that are superusers, or members of one, may log in
};

bool is_loopback(const wire::IpAddress& address);

// Connections that are not authenticated yet. When it is full, the oldest one of the address that has the most must go: who fills
// it with silent connections keeps nobody else out.
class Lobby {
 public:
  explicit Lobby(size_t places) : places_(places) {}

  class Place {
   public:
    // `evict` is called on any thread, at most once, and not after the destructor.
    Place(Lobby& lobby, const wire::IpAddress& address, std::function<void()> evict);
    ~Place();
    Place(const Place&) = delete;

   private:
    Lobby& lobby_;
    const wire::IpAddress origin_;
    uint64_t number_;
  };

 private:
  void remove(wire::IpAddress origin, uint64_t number);

  const size_t places_;
  std::mutex mutex_;
  std::map<wire::IpAddress, std::map<uint64_t, std::function<void()>>> guests_;
  size_t taken_ = 0;
  uint64_t entered_ = 0;
};

// Strangers who wait for an endpoint to tell their role. They keep their descriptors meanwhile, even if the lobby has sent them away.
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
  std::mutex mutex_;
  std::map<std::string, size_t> counts_;
};

// Counts wrong passwords, and decides when the next one may be checked. All counts are reset once a minute.
//
// A role is refused at an address that has sent `per_minute` wrong passwords for it. Other roles are never refused
// for that. An address that tries many roles or endpoints is slowed down instead: its checks must be kPause apart,
// except for the roles whose password it has proved before. Memory is bounded by kEntriesMax.
class Guesses {
 public:
  using Time = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::milliseconds kPause{500};
  static constexpr size_t kEntriesMax = 100'000;  // a full table is cleared
  // Slowing down begins after this many times `per_minute` wrong passwords for one endpoint, or for all of them.
  static constexpr uint64_t kEndpointFactor = 3, kAddressFactor = 30;

  struct Attempt {
    wire::IpAddress address{};
    std::string endpoint, role;
    friend auto operator<=>(const Attempt&, const Attempt&) = default;
  };

  explicit Guesses(uint32_t per_minute) : per_minute_(per_minute) {}

  bool are_used_up(Time now, const Attempt& attempt);
  // Returns `now` if the password may be checked. Otherwise the caller asks again at the time returned.
  // `since` is when the caller first asked. A turn is held for half of kPause for the caller that has waited longest.
  Time take_turn(Time now, const Attempt& attempt, Time since);
  void count_wrong(Time now, const Attempt& attempt);
  void count_right(Time now, const Attempt& attempt);
  size_t entries();

 private:
  struct Count {
    uint64_t wrong = 0;
    Time next_check;
    Time oldest_waiter = Time::max();  // the earliest `since` of those that were put off after the last turn
  };
  void expire(Time now);
  // The count of the endpoint or the address that makes this attempt wait for its turn, or null.
  Count* slowing_count(const Attempt& key);

  const uint32_t per_minute_;
  std::mutex mutex_;
  Time since_;
  std::map<Attempt, Count> counts_;  // an empty role stands for all roles, an empty endpoint for all endpoints
  std::set<Attempt> proved_;
};

}  // namespace helium::proxy
