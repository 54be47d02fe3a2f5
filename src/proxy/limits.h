// Limits for unauthenticated clients: the number of their connections and of their password guesses. There are also
// limits for the sessions and the memory that clients can occupy. The classes do no I/O and are safe from any thread.
// An IPv6 /64 network counts as one address, because a client normally controls all of it.

#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/wire/route.h"

namespace helium::proxy {

struct Limits {
  uint32_t max_unauthenticated = 2000;  // connections that are not authenticated yet
  uint32_t sessions = 40'000;           // of all endpoints together, including HTTP requests
  uint32_t sessions_per_endpoint = 10'000;
  uint32_t guesses_per_minute = 10;
  uint32_t login_seconds = 15;       // timeout for the startup packet, and again for the password exchange
  uint32_t wait_seconds = 30;        // how long a client waits for an endpoint to start or to have a free connection
  bool allows_superusers = false;    // roles that are superusers, or members of one, may log in
  uint32_t pool_size = 1000;         // server connections of one endpoint's pool, unless max_connections allows fewer
  uint32_t pool_wait_seconds = 120;  // how long a pooled client waits for a server connection
  uint32_t sql_seconds = 60;         // how long a request to /sql may wait and run
  uint32_t http_megabytes = 256;     // memory for the bodies of all HTTP requests and responses
  uint32_t statement_megabytes = 1024;        // memory for the prepared statements of all pooled clients
  std::vector<wire::IpRange> load_balancers;  // peers whose connections begin with a PROXY header
  std::vector<wire::IpRange> local_networks;  // clients that may use PostgreSQL's protocol without TLS
};

bool is_loopback(const wire::IpAddress& address);
bool is_in_any(const std::vector<wire::IpRange>& ranges, const wire::IpAddress& address);
wire::IpAddress network_of(wire::IpAddress address);  // returns an IPv4 address unchanged, and the /64 of an IPv6 one
std::string network_key(const wire::IpAddress& address);  // returns the bytes of network_of(), for use as an owner

// Limits the number of unauthenticated connections. At the limit, it evicts the oldest connection of the address that
// has the most. An attacker who opens many idle connections therefore cannot lock other clients out.
class PendingAuthLimiter {
 public:
  explicit PendingAuthLimiter(size_t max_connections) : max_connections_(max_connections) {}

  class Slot {
   public:
    // Registers a connection. `evict` may be called on any thread, at most once, and never after the destructor.
    Slot(PendingAuthLimiter& limiter, const wire::IpAddress& address, std::function<void()> evict);
    ~Slot();
    Slot(const Slot&) = delete;

   private:
    PendingAuthLimiter& limiter_;
    const wire::IpAddress network_;
    uint64_t id_;
  };

 private:
  void remove(wire::IpAddress network, uint64_t id) REQUIRES(mutex_);

  const size_t max_connections_;
  Mutex mutex_;
  // Callbacks that close unauthenticated connections, by client network (IPv4 address or IPv6 /64) and order of
  // arrival.
  std::map<wire::IpAddress, std::map<uint64_t, std::function<void()>>> connections_ GUARDED_BY(mutex_);
  size_t connection_count_ GUARDED_BY(mutex_) = 0;
  uint64_t last_id_ GUARDED_BY(mutex_) = 0;
};

// Limits the number of things of one kind, such as sessions. An owner, such as a project, may have at most `per_owner`,
// and at most half of what the other owners leave. So even several owners cannot take all of them.
class SharedLimit {
 public:
  explicit SharedLimit(size_t total, size_t per_owner = SIZE_MAX) : free_(total), per_owner_(per_owner) {}

  class Slot {
   public:
    Slot(SharedLimit& limit, std::string owner);
    ~Slot();
    Slot(const Slot&) = delete;
    bool exceeds_limit() const { return exceeds_limit_; }  // if so, the slot is not counted

   private:
    SharedLimit& limit_;
    const std::string owner_;
    bool exceeds_limit_;
  };

 private:
  Mutex mutex_;
  size_t free_ GUARDED_BY(mutex_);
  const size_t per_owner_;
  std::map<std::string, size_t> counts_ GUARDED_BY(mutex_);
};

// Limits one kind of memory, such as that of HTTP bodies. One owner, which is a project or the console, can use at most
// a quarter of the budget. The first kFreeBytes of each share are not counted, so large shares never cause a small one
// to be refused. A share must not be used by two threads at once.
class MemoryBudget {
 public:
  static constexpr size_t kFreeBytes = 128 << 10;
  explicit MemoryBudget(size_t bytes) : limit_(bytes) {}

  class Share {
   public:
    Share(MemoryBudget& budget, std::string owner) : budget_(budget), owner_(std::move(owner)) {}
    ~Share() { shrink(size_); }
    Share(const Share&) = delete;
    bool grow(size_t bytes);  // returns false, and changes nothing, if that would exceed a limit
    void shrink(size_t bytes);
    bool resize(size_t bytes);  // like grow() or shrink()
    size_t size() const { return size_; }

   private:
    MemoryBudget& budget_;
    const std::string owner_;
    size_t size_ = 0, counted_ = 0;
  };

 private:
  const size_t limit_;
  Mutex mutex_;
  size_t used_ GUARDED_BY(mutex_) = 0;
  std::map<std::string, size_t> used_by_owner_ GUARDED_BY(mutex_);
};

// Counts wrong passwords, and decides when the next password may be checked. All counts are reset once a minute.
//
// An address is throttled for a role after `per_minute` wrong passwords for it, and the proxy then checks at most one
// of these passwords per kCheckInterval. An address that tries many roles or endpoints is throttled for all of them,
// except for roles that it has authenticated as before. Nobody is refused, because other clients may share the address.
// Memory is bounded by kEntriesMax.
class PasswordThrottle {
 public:
  using Time = std::chrono::steady_clock::time_point;
  static constexpr std::chrono::milliseconds kCheckInterval{500};
  // A password that has waited this long is checked out of turn, so that a long line of guesses keeps nobody out.
  static constexpr std::chrono::seconds kWaitMax{10};
  static constexpr size_t kEntriesMax = 100'000;  // a full table is cleared
  // An address is throttled after kEndpointFactor * `per_minute` wrong passwords for one endpoint, or after
  // kAddressFactor * `per_minute` wrong passwords for all endpoints together.
  static constexpr uint64_t kEndpointFactor = 3, kAddressFactor = 30;

  struct Attempt {
    wire::IpAddress address{};
    std::string endpoint, role;
    friend auto operator<=>(const Attempt&, const Attempt&) = default;
  };

  explicit PasswordThrottle(uint32_t per_minute) : per_minute_(per_minute) {}

  // Returns `now` if the password may be checked. Otherwise the caller must retry at the returned time. `since` is the
  // time of the caller's first attempt. When the next check becomes due, only the caller that has waited longest may
  // take it during the first half of kCheckInterval, so that an attacker who retries quickly cannot starve other
  // clients.
  Time reserve_check(Time now, const Attempt& attempt, Time since);
  void record_failure(Time now, const Attempt& attempt);
  void record_success(Time now, const Attempt& attempt);
  size_t entry_count();  // returns the number of entries in memory, for tests

 private:
  struct Count {
    uint64_t failures = 0;
    Time next_check;
    // When the longest-waiting client first called reserve_check(), among those deferred since the last password check.
    Time oldest_waiter = Time::max();
  };
  void expire(Time now) REQUIRES(mutex_);
  // Returns the count that throttles this attempt, or null. That is the client address's count over all endpoints, at
  // this endpoint, or for this role.
  Count* throttling_count(const Attempt& key) REQUIRES(mutex_);

  const uint32_t per_minute_;
  Mutex mutex_;
  Time window_start_ GUARDED_BY(mutex_);  // when the counts were last reset
  // In a key, an empty role stands for all roles, and an empty endpoint for all endpoints.
  std::map<Attempt, Count> counts_ GUARDED_BY(mutex_);
  std::set<Attempt> authenticated_ GUARDED_BY(mutex_);
};

}  // namespace helium::proxy
