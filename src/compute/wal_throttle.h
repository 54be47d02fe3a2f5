// WalThrottle: the host of backpressure.h. It asks the pageserver how far it is, makes the WAL shipper wait, and tells the log.
//
// Ownership: client and proposer outlive it. Errors: none; without an answer nothing is slowed.
// Threads: none of its own; look() and pace() on the shipper's, the rest from any.

#pragma once

#include <atomic>

#include "compute/backpressure.h"
#include "compute/page_client.h"
#include "walclient/wal_proposer.h"

namespace helium::compute {

class WalThrottle {
 public:
  WalThrottle(const ByLag<LagLimit>& limits, PageClient& client, const walclient::WalProposer& proposer)
      : limits_(limits), client_(client), proposer_(proposer) {}

  void look();  // several times a second, at least
  void pace(uint64_t bytes, walclient::WalProposer::Loop& loop);  // turns it until so much WAL may leave
  void lift() { is_lifted_ = true; }  // for good: the compute stops

  Pressure pressure() const;
  Seconds waited() const { return Seconds(waited_seconds_.load()); }  // in all

 private:
  using Clock = std::chrono::steady_clock;
  void ask(Clock::time_point now, const Pressure& present);
  std::string next_wal_source(Lsn commit_lsn);
  void tell_log(Clock::time_point now, const Pressure& present);

  const ByLag<LagLimit> limits_;
  PageClient& client_;
  const walclient::WalProposer& proposer_;
  std::atomic<bool> is_lifted_{false};
  std::atomic<double> waited_seconds_{0};

  // The shipper's thread.
  WalDebt debt_;
  Clock::time_point paid_at_, looked_at_, asked_at_;
  Lsn received_lsn_;
  Clock::time_point received_at_;  // when that moved, had no reason to, or was helped
  size_t sources_named_ = 0;
  std::optional<Clock::time_point> slowed_at_;  // last; while the log says so
};

}  // namespace helium::compute
