// WalThrottle applies the policy in backpressure.h. It polls the pageserver's progress, delays the WAL shipper, and
// logs when writers are slowed.
//
// Ownership: `client` and `proposer` must outlive it. Errors: none. WAL is not slowed if the pageserver does not
// respond.
// Threads: it has no thread. The first two methods run on the shipper's thread. Any thread may call the other methods.

#pragma once

#include <atomic>

#include "compute/agent/wal/backpressure.h"
#include "compute/agent/pages/page_client.h"
#include "common/walclient/wal_proposer.h"

namespace helium::agent {

class WalThrottle {
 public:
  WalThrottle(const ByLag<LagLimit>& limits, PageClient& client, const walclient::WalProposer& proposer)
      : limits_(limits), client_(client), proposer_(proposer) {}

  void poll_pageserver();  // Polls the pageserver. Call it at least several times a second.
  void throttle(uint64_t bytes, walclient::WalProposer::Loop& loop);  // Runs `loop` until `bytes` of WAL may be sent.
  void disable() { is_disabled_ = true; }  // Disables throttling permanently, because the compute is stopping.

  Backpressure pressure() const;
  Seconds waited() const { return Seconds(waited_seconds_.load()); }  // Total time that WAL was delayed.

 private:
  using Clock = std::chrono::steady_clock;
  void send_progress_request(Clock::time_point now, const Backpressure& current);
  std::string next_wal_source(Lsn commit_lsn);
  void log_transitions(Clock::time_point now, const Backpressure& current);

  const ByLag<LagLimit> limits_;
  PageClient& client_;
  const walclient::WalProposer& proposer_;
  std::atomic<bool> is_disabled_{false};
  std::atomic<double> waited_seconds_{0};

  // Only the shipper's thread uses the following fields.
  PendingDelay pending_delay_;
  Clock::time_point delay_updated_at_, polled_at_, requested_at_;
  Lsn received_lsn_;
  // The time from which a stall of the pageserver's WAL ingestion is measured. It is reset when the pageserver receives
  // more WAL or has all of it, and when a safekeeper is suggested to the pageserver as its WAL source.
  Clock::time_point received_at_;
  size_t sources_suggested_ = 0;
  // When writers were last slowed. Reset once the end of the slowdown is logged.
  std::optional<Clock::time_point> slowed_at_;
};

}  // namespace helium::agent
