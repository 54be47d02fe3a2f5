// SqlTickets holds the tickets with which the console opens SQL sessions, so that the browser needs no password. The
// proxy exchanges a ticket for its login once, within 30 seconds (docs/protocols/proxy.md).
//
// Tickets exist only in memory, because a login contains a password. Thread safe.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>

#include "common/base/threads/mutex.h"
#include "common/state/error_codes.h"
#include "control/features/people/records.h"

namespace helium::people {

struct SqlLogin {
  std::string id;              // The id of an endpoint, or of a branch if `lsn` or `timestamp` is set.
  std::string lsn, timestamp;  // At most one is set.
  std::string role, database, password;
  std::string grant;  // Says who got the ticket and for what, so that the session can be checked while it is open.
  bool hides_secrets = false;  // True if the session must not read the passwords of subscriptions and user mappings.
};
HELIUM_FIELDS(SqlLogin, id, lsn, timestamp, role, database, password, grant)

class SqlTickets {
 public:
  using Clock = std::chrono::steady_clock;
  static constexpr std::chrono::seconds kLifetime{30};
  static constexpr size_t kTicketsMax = 10'000, kTicketsPerHolder = 100;

  // `holder` names the user or the key that requests the ticket. Errors: kTooManyRequests at one of the limits.
  Result<std::string> issue(const std::string& holder, SqlLogin login, Clock::time_point now = Clock::now()) {
    const std::string ticket = random_secret();
    const MutexLock lock(mutex_);
    std::erase_if(tickets_, [&](const auto& each) { return now >= each.second.expires_at; });
    size_t count = 0;
    for (const auto& [digest, entry] : tickets_) count += entry.holder == holder;
    if (count >= kTicketsPerHolder || count >= kTicketsMax - tickets_.size())
      return fail(kTooManyRequests, "too many SQL tickets are unused", "Try again in 30 seconds.");
    tickets_[digest_of(ticket)] = {holder, std::move(login), now + kLifetime};
    return ticket;
  }
  // Returns nullopt if the ticket is unknown, used or expired.
  std::optional<SqlLogin> redeem(const std::string& ticket, Clock::time_point now = Clock::now()) {
    const MutexLock lock(mutex_);
    const auto node = tickets_.extract(digest_of(ticket));
    if (!node || now >= node.mapped().expires_at) return std::nullopt;
    return node.mapped().login;
  }

 private:
  struct Entry {
    std::string holder;
    SqlLogin login;
    Clock::time_point expires_at;
  };
  Mutex mutex_;
  std::map<std::string, Entry> tickets_ GUARDED_BY(mutex_);
};

}  // namespace helium::people
