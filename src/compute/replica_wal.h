// ReplicaWal: the role of a hot standby. It takes no term, and writes no WAL.
//
// Its pages begin at X, the end of what is committed when it starts. Replay begins earlier, at the last checkpoint, since only
// that tells which transactions run and what they have locked; PostgreSQL opens when it has come to X, as after a base backup.
// From there on pages are read at P, the replay position as it was told last. P may lag: replay reads each block that it
// changes, so a block that was never here is the same at P and now. More: docs/read_only.md.
// Ownership: spec and peers outlive it. Errors, threads: as WalRole; progress() from any.

#pragma once

#include <atomic>
#include <memory>
#include <thread>

#include "compute/lease.h"
#include "compute/lsn_trail.h"
#include "compute/wal_relay.h"
#include "compute/wal_role.h"
#include "pg/wal_record.h"

namespace helium::compute {

class ReplicaWal final : public WalRole {
 public:
  ReplicaWal(const EndpointSpec& spec, Peers& peers, Events events)
      : spec_(spec), peers_(peers), events_(std::move(events)), lease_(spec, peers) {}

  Status claim() override;
  Result<wire::BootstrapReply> bootstrap(PageClient& client) override;
  std::optional<RecoveryStart> recovery() const override { return recovery_; }
  Status start(const LocalFiles& files, vfs::CacheServer& cache, PageClient& client) override;

  void cancel() override { stop_.request_stop(); }
  Lsn start_lsn() const override { return Lsn(start_lsn_.load()); }
  Lsn read_lsn() const override { return std::max(start_lsn(), replayed_lsn()); }
  Lsn in_storage(Lsn local_lsn) const override;
  bool writes_are_stored() const override { return is_started_ && replayed_lsn() >= last_removal_lsn_; }
  std::vector<StorageWait> waits() const override;
  // With hot_standby_feedback, the standby opens once the primary has its feedback or cannot be reached.
  bool is_ready() override { return has_tried_feedback_; }
  void on_ready() override { is_ready_ = true; }
  void stop() override { threads_.clear(); }

  struct Progress {
    Lsn commit_lsn, received_lsn, replayed_lsn;  // each at least the next one
    std::chrono::duration<double> lag{};         // for how long committed WAL has been known of that is not replayed
    uint64_t safekeeper_id = 0;                  // that it follows; 0: none, and more may be committed than is known
    std::string feedback;                        // "off", or where it goes, or why not
    uint64_t feedback_xmin = 0, feedback_term = 0;  // as in Peers::Feedback
  };
  Progress progress() const;
  const Lease& lease() const { return lease_; }

 private:
  Result<wire::BootstrapReply> bootstrap_at_end(PageClient& client);
  Status find_checkpoint(Lsn redo, Lsn upto);
  Result<ReplayPrologue> prepare_prologue();
  Status check_record(const pg::WalRecordView& record);
  bool is_near_pageserver(Lsn lsn, uint64_t distance_bytes, PageClient& client);
  Lsn replayed_lsn() const;
  void renew_lease();
  void feed_back();
  void start_anew(const Error& why);
  void set_step(std::optional<StorageWait> step);

  const EndpointSpec& spec_;
  Peers& peers_;
  const Events events_;
  std::stop_source stop_;
  Lease lease_;
  std::atomic<uint64_t> start_lsn_{0};
  std::atomic<bool> is_started_{false}, is_ready_{false}, is_held_back_{false};
  std::atomic<bool> has_tried_feedback_{false};
  std::atomic<uint64_t> feedback_term_{0};
  std::atomic<uint64_t> pageserver_lsn_{0};  // the furthest that it was

  // The thread that prepares writes them before is_started_.
  RecoveryStart recovery_;
  uint64_t system_identifier_ = 0;
  Lsn replay_from_lsn_;
  Lsn last_removal_lsn_;       // end of the last record up to X that drops or truncates
  Lsn synthetic_end_lsn_;      // invalid with a real checkpoint
  pg::ServerLimits limits_{};  // of our PostgreSQL
  std::optional<OpenTransactionScan> scan_;            // until start()
  Bytes first_record_;                                 // the record at the redo position, until start()
  std::optional<OpenTransactions> open_transactions_;  // what the prologue told PostgreSQL
  const vfs::CacheServer* cache_ = nullptr;
  std::unique_ptr<WalRelay> relay_;

  pg::DecodedRecord decoded_;  // of who reads WAL: the thread that prepares, then the relay's
  LsnTrail read_trail_;        // the lease's thread

  mutable std::mutex mutex_;  // guards the next three
  mutable LsnTrail commit_trail_;
  std::optional<StorageWait> step_;  // of the start
  std::string feedback_ = "off";

  std::vector<std::jthread> threads_;
};

}  // namespace helium::compute
