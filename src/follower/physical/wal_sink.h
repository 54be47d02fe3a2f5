// WalSink commits a follower's WAL on the safekeepers, and says how fast it may come. The process exits if another
// writer takes the timeline over. One thread may use it, and any thread may call update_routes().

#pragma once

#include "compute/agent/endpoint_spec.h"
#include "compute/agent/wal/wal_throttle.h"
#include "follower/physical/wal_tail.h"

namespace helium::follower {

class WalSink {
 public:
  explicit WalSink(const agent::EndpointSpec& spec) : spec_(spec) {}

  // Wins a term unless it has one, and waits until all WAL is committed. Call it before each stream.
  Status prepare();
  // Applies backpressure from now on. The pageserver must have the timeline.
  void watch_pageserver();
  Status update_routes(const agent::ShardRoutes& routes);  // Errors: those of ShardRoutes::update().

  // `wal` has whole records, and begins at end_lsn().
  void append(ByteView wal);
  // Returns false while storage lags. Call it several times a second.
  bool accepts_more();
  Result<WalTail> read_tail() const;

  Lsn end_lsn() const { return end_lsn_; }
  Lsn commit_lsn() const { return std::max(proposer_->commit_lsn(), elected_.start_lsn); }
  void wait_for_commit(Timeout timeout) { (void)proposer_->wait_commit(end_lsn_, timeout); }
  uint64_t system_id() const { return elected_.system_id; }

 private:
  const agent::EndpointSpec& spec_;
  std::unique_ptr<walclient::WalProposer> proposer_;
  walclient::WalProposer::Elected elected_;
  Lsn end_lsn_;
  Mutex mutex_;
  agent::ShardRoutes routes_ GUARDED_BY(mutex_) = spec_.shard_routes;
  std::unique_ptr<agent::PageClient> pageserver_ GUARDED_BY(mutex_);
  std::unique_ptr<agent::WalThrottle> throttle_;
  agent::PendingDelay delay_;
  std::chrono::steady_clock::time_point delay_updated_at_;
};

}  // namespace helium::follower
