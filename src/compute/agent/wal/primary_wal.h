// PrimaryWal is the WAL role of a compute that writes. It wins an election at the safekeepers, and starts at the end of
// WAL that they agree on. It first sends them a checkpoint record that the agent has built, and then the WAL that
// PostgreSQL writes. Pages are read at the end of the WAL that it has sent.
//
// Ownership: it owns the proposer, the shipper, the throttle, OldWal and StateSaver.
// Errors and threads: see WalRole. Any thread may call the getters.

#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "common/base/threads/mutex.h"
#include "compute/agent/endpoint_spec.h"
#include "compute/agent/standby/feedback_handover.h"
#include "compute/agent/pages/spin_policy.h"
#include "compute/agent/saved_state/state_saver.h"
#include "compute/agent/wal/wal_role.h"
#include "compute/agent/wal/wal_shipper.h"
#include "compute/agent/wal/wal_throttle.h"
#include "common/walclient/wal_proposer.h"

namespace helium::agent {

// The state that one run of a primary passes to the next run.
struct RestartState {
  std::vector<walclient::Safekeeper> wal_service;  // The safekeepers' addresses. If empty, those of the spec are used.
  // The terms that earlier runs of this primary have used. Once one run has won an election, a later run never takes
  // the timeline back from another compute that took over in the meantime. claim() returns kFenced instead.
  walclient::EarlierTerms terms;
  // This agent has seen WAL committed up to here, so no later election may choose an earlier end of WAL.
  Lsn commit_lsn{};
};

class PrimaryWal final : public WalRole {
 public:
  PrimaryWal(const EndpointSpec& spec, const Peers& peers, RestartState restart_state, Events events);

  Status claim() override;
  Result<wire::BootstrapReply> bootstrap(PageClient& client) override;
  Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) override;

  void cancel() override;
  uint64_t term() const override { return term_.load(); }
  TermHistory term_history() const override { return elected_proposer().term_history(); }
  Lsn start_lsn() const override { return Lsn(start_lsn_.load()); }
  Lsn read_lsn() const override { return shipped_lsn(); }
  std::vector<StorageWait> waits() const override;

  // Ends this run, so that the next one holds a new election, if commits have been blocked for too long by safekeepers
  // that have promised a later term which no compute has won.
  void run_periodic_checks(std::chrono::steady_clock::time_point now) override;
  bool is_ready() override { return feedback_.is_ready(commit_lsn()) && state_saver_->is_ready(); }
  Status adoption_status() const { return state_saver_->adoption_status(); }
  void on_stop_requested() override { throttle_->disable(); }
  // Appends the state that can no longer be logged through SQL (statistics, the final state of slots, the actual values
  // of sequences) to the WAL after the shutdown checkpoint. Waits a few seconds for the quorum. Failures are logged.
  void on_stopped() override;
  std::optional<vfs::CacheSeal> seal() const override { return seal_; }
  // Stops the role's threads. WAL that is not committed by this time may or may not become committed.
  void stop() override;

  Lsn shipped_lsn() const;
  // Returns a number that grows unless the shipping thread hangs, or nullopt while no commit waits for that thread.
  std::optional<uint64_t> shipping_progress() const;
  Lsn commit_lsn() const;
  std::vector<walclient::WalProposer::SafekeeperState> safekeepers() const;
  // Returns the state for the next run, as the safekeepers last reported it. Before the election starts, this is the
  // inherited state.
  RestartState restart_state() const;

  // throttle() and proposer() return null until start() has succeeded.
  WalThrottle* throttle() const { return started_ ? throttle_.get() : nullptr; }
  walclient::WalProposer* proposer() const { return started_ ? &elected_proposer() : nullptr; }
  // See StateSaver::take_connection().
  std::optional<PgConnection> take_connection() const {
    return started_ ? state_saver_->take_connection() : std::nullopt;
  }

 private:
  // Call it only after claim() has succeeded. It needs no lock, because proposer_ does not change after the election.
  walclient::WalProposer& elected_proposer() const NO_THREAD_SAFETY_ANALYSIS { return *proposer_; }
  Result<walclient::WalProposer::Elected> elect();
  Status start_state_saver(const LocalFiles& files, PageClient& client);
  void ship();
  void update_spin_time();
  void stop_shipping();
  Result<Bytes> fetch_old_wal(Lsn from, Lsn upto) const;
  std::string describe_missing_safekeepers(std::optional<Lsn> upto) const;
  bool canceled() const { return canceled_.load(); }
  bool fenced() const { return events_.is_fenced(); }

  const EndpointSpec& spec_;
  const Events events_;
  FeedbackHandover feedback_;

  std::atomic<bool> canceled_{false};
  std::atomic<bool> electing_{false};
  std::atomic<bool> started_{false};
  std::atomic<uint64_t> term_{0};
  std::atomic<uint64_t> start_lsn_{0};

  // Used only by the thread that prepares the run.
  walclient::WalProposer::Elected elected_;

  // Used only by the main thread.
  std::optional<vfs::CacheSeal> seal_;
  // The commit LSN at the last periodic check. While it does not advance and WalProposer::is_abandoned() is true,
  // abandoned_since_ is the time since which commits have been blocked.
  Lsn abandoned_at_;
  std::chrono::steady_clock::time_point abandoned_since_;

  mutable Mutex mutex_;
  RestartState restart_state_ GUARDED_BY(mutex_);  // The state from before the current proposer was created.
  std::shared_ptr<walclient::WalProposer> proposer_ GUARDED_BY(mutex_);

  vfs::CacheServer* cache_ = nullptr;
  std::unique_ptr<OldWal> old_wal_;
  const vfs::WalRequestHandler wal_handler_ = [this](vfs::WalRequest request) {
    old_wal_->handle_request(std::move(request));
  };
  std::unique_ptr<StateSaver> state_saver_;
  std::unique_ptr<WalThrottle> throttle_;
  std::unique_ptr<WalShipper> shipper_;
  // Points to shipper_, so that the proposer's on_commit callback can reach it without waiting for mutex_.
  std::atomic<WalShipper*> shipping_{nullptr};
  std::atomic<bool> stop_shipping_{false};
  std::atomic<uint64_t> shipped_seq_{0};  // The last of PostgreSQL's writes that the shipper has handled.

  // Used only by the shipping thread.
  std::optional<walclient::WalProposer::Loop> loop_;
  SpinPolicy spin_policy_;
  std::chrono::steady_clock::time_point spins_decided_at_;
  std::thread shipping_thread_;
};

}  // namespace helium::agent
