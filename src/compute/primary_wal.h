// PrimaryWal: the role of the compute that writes. It wins a term, starts at the agreed end of WAL (X), ships the synthetic
// checkpoint as the first WAL of the term and then what PostgreSQL writes, and reads at what it has shipped.
//
// Ownership: owns the proposer, the shipper, the throttle, OldWal and StateKeeper.
// Errors, threads: as WalRole; the getters from any.

#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "compute/endpoint_spec.h"
#include "compute/feedback_handover.h"
#include "compute/spin_policy.h"
#include "compute/state_keeper.h"
#include "compute/wal_role.h"
#include "compute/wal_shipper.h"
#include "compute/wal_throttle.h"
#include "walclient/wal_proposer.h"

namespace helium::compute {

// What a primary's life leaves to the next one.
struct Heritage {
  std::vector<walclient::Safekeeper> wal_service;  // where the safekeepers are; empty: as the spec says
  // A life after one that was elected never takes the timeline back from a compute that came meanwhile: claim() says kFenced.
  walclient::EarlierTerms terms;
  Lsn commit_lsn{};  // this agent has seen WAL committed up to here, so no later election may end before it
};

class PrimaryWal final : public WalRole {
 public:
  PrimaryWal(const EndpointSpec& spec, const Peers& peers, Heritage heritage, Events events);

  Status claim() override;
  Result<wire::BootstrapReply> bootstrap(PageClient& client) override;
  Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) override;

  void cancel() override;
  uint64_t term() const override { return term_.load(); }
  TermHistory term_history() const override { return proposer_->term_history(); }
  Lsn start_lsn() const override { return Lsn(start_lsn_.load()); }
  Lsn read_lsn() const override { return shipped_lsn(); }
  std::vector<StorageWait> waits() const override;

  // Ends a life whose term is not followed any more, and nobody else's is.
  void look_after(std::chrono::steady_clock::time_point now) override;
  bool is_ready() override { return feedback_.is_ready(commit_lsn()) && keeper_->is_ready(); }
  void on_stop_asked() override { throttle_->lift(); }
  // What no SQL could carry any more (statistics, the last state of slots, where sequences really are) goes into WAL behind
  // the shutdown checkpoint. Waits a few seconds for the quorum; what fails is logged.
  void on_stopped() override;
  std::optional<vfs::CacheSeal> seal() const override { return seal_; }
  // WAL that is not committed by then may or may not be.
  void stop() override;

  Lsn shipped_lsn() const;
  Lsn commit_lsn() const;
  std::vector<walclient::WalProposer::SafekeeperState> safekeepers() const;
  // As the members told last; before that, as it was inherited.
  Heritage heritage() const;

  // Null before start() has succeeded.
  WalThrottle* throttle() const { return started_ ? throttle_.get() : nullptr; }
  walclient::WalProposer* proposer() const { return started_ ? proposer_.get() : nullptr; }

 private:
  Result<walclient::WalProposer::Elected> elect();
  Status start_keeping(const LocalFiles& files, PageClient& client);
  void ship();
  void decide_on_spins();
  void stop_shipping();
  Result<Bytes> fetch_old_wal(Lsn from, Lsn upto) const;
  std::string whom_the_quorum_lacks(std::optional<Lsn> upto) const;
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

  // The thread that prepares.
  walclient::WalProposer::Elected elected_;

  // The main thread.
  std::optional<vfs::CacheSeal> seal_;
  Lsn abandoned_at_;  // what was committed then
  std::chrono::steady_clock::time_point abandoned_since_;

  mutable std::mutex mutex_;  // guards the next two until the election is won
  Heritage heritage_;         // before the present proposer
  std::shared_ptr<walclient::WalProposer> proposer_;

  vfs::CacheServer* cache_ = nullptr;
  std::unique_ptr<OldWal> old_wal_;
  const vfs::WalRequestHandler wal_handler_ = [this](vfs::WalRequest request) { old_wal_->ask(std::move(request)); };
  std::unique_ptr<StateKeeper> keeper_;
  std::unique_ptr<WalThrottle> throttle_;
  std::unique_ptr<WalShipper> shipper_;
  std::atomic<WalShipper*> shipping_{nullptr};  // for on_commit, which must not wait for mutex_
  std::atomic<bool> shipping_ends_{false};

  // The shipping thread.
  std::optional<walclient::WalProposer::Loop> loop_;
  SpinPolicy spins_;
  std::chrono::steady_clock::time_point spins_decided_at_;
  std::thread shipping_thread_;
};

}  // namespace helium::compute
