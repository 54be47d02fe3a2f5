// TimelineState holds what one timeline knows in memory: the Acceptor, where the WAL is stored, and how far the other
// members, the object store and the pageserver have advanced.
//
// It does no I/O and notifies nobody. All calls are thread safe, and each one is atomic. Its mutex is the last in the
// timeline's lock order and is held only briefly, so any call may be made while other locks are held.

#pragma once

#include <atomic>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string_view>
#include <vector>

#include "common/base/threads/mutex.h"
#include "safekeeper/consensus/acceptor.h"
#include "safekeeper/consensus/control_file.h"
#include "safekeeper/timeline/timeline_context.h"
#include "safekeeper/wal/retention.h"

namespace helium::safekeeper {

// Where a timeline's WAL is, and whether its files are open.
enum class Residency {
  kRecovering,  // The timeline was open during a crash, so the end of its WAL must be found first.
  kOpen,
  kClosed,   // WAL is on the local disk, and no files are open.
  kEvicted,  // No segment file is on the local disk, only a compressed copy of the last one.
};
std::string_view residency_name(Residency residency);

// A consistent snapshot of the timeline's public state. It is accurate in every residency except kRecovering.
struct TimelineView {
  wire::Membership membership;
  bool filling = false;  // True for a new member that does not count toward a quorum yet.
  uint64_t term = 0;
  uint64_t log_term = 0;
  Lsn start_lsn, flush_lsn, commit_lsn;
  TermHistory history;            // The start LSN of each term, including uncommitted terms.
  TermHistory committed_history;  // The entries that start at or before commit_lsn.
  Residency residency = Residency::kOpen;
  Lsn local_start_lsn;        // Earlier WAL is not on the local disk.
  Lsn backup_lsn;             // WAL up to here is in the object store. Invalid if there is none.
  Lsn remote_consistent_lsn;  // A pageserver has reported WAL up to here as durable. Invalid if unknown.
};

// A snapshot of the inputs for the decisions in retention.h.
struct RetentionInputs {
  Residency residency = Residency::kOpen;
  Lsn start_lsn, local_start_lsn, backup_lsn, remote_consistent_lsn;
  Lsn verify_lsn;  // Where crash recovery starts reading WAL, according to the control file.
  Lsn flush_lsn, commit_lsn;
  std::vector<UploaderCandidate> peers;  // The other members. The caller must fill in their silent_for field.
  // LSNs from which readers, other members or a restarted pageserver may still request WAL.
  std::vector<Lsn> needed_lsns;
  bool has_writers = false;
  bool is_filling = false;
  Age idle_for{0};
};

// The last report of another member, and its age.
struct PeerStatus {
  MemberProgress progress;
  Age age;
};

class TimelineState {
 public:
  TimelineState(const TimelineContext& context, const ControlFile& control);

  // -- reading --------------------------------------------------------------------------------------------------------
  TimelineView view() const;
  // Returns the inputs for WAL retention decisions. The caller must add the values that depend on the timeline's
  // readers and writers.
  RetentionInputs retention_inputs() const;
  // These two values are read without the lock, so a listener may call them.
  uint64_t current_term() const { return current_term_; }
  uint32_t current_generation() const { return current_generation_; }
  Lsn flush_lsn() const;

  // Returns function(acceptor), which runs under the lock and must not call this object.
  template <typename Function>
  auto with_acceptor(Function function) const {
    const MutexLock lock(mutex_);
    return function(acceptor_);
  }
  AcceptorState acceptor_state() const;

  // Where the WAL is stored.
  struct WalLocation {
    Residency residency = Residency::kOpen;
    // The start of local WAL and the start of crash recovery, as saved in the control file.
    Lsn local_start_lsn, verify_lsn;
    Lsn backup_lsn, remote_consistent_lsn;
  };
  WalLocation wal_location() const;

  // The values from which a control file is written.
  struct Snapshot {
    AcceptorState acceptor;
    Lsn flush_lsn;
    WalLocation location;
  };
  Snapshot snapshot() const;
  // Like snapshot(), but without the start of the term history if nobody needs that any more.
  Snapshot snapshot_with_trimmed_history() const;

  // -- appending; the caller holds TimelineWal::write_mutex -----------------------------------------------------------
  // Calls Acceptor::on_append(). If the append is accepted, also remembers the commit_lsn that it carries.
  Result<Acceptor::AppendDecision> on_append(const wire::Append& append, Lsn end_of_bytes);
  void on_written(Lsn record_end);
  // Advances commit_lsn to the value that the proposer last sent, but not past flush_lsn. Returns true if commit_lsn
  // advanced.
  bool apply_proposer_commit();

  struct FlushResult {
    wire::AppendReply reply;
    bool flush_advanced = false;
    bool commit_advanced = false;
  };
  // Records that WAL up to `record_end` is synced, if it is set, and then advances commit_lsn like
  // apply_proposer_commit().
  FlushResult on_flushed(std::optional<Lsn> record_end);

  // -- changes that are already durable; the caller holds ControlFileWriter::mutex ------------------------------------
  // Adopts an acceptor state that was just saved in the control file. The second form also moves the end of WAL back to
  // `truncated_to`, and returns the acknowledgement for the proposer.
  void install(AcceptorState persisted);
  wire::AppendReply install(AcceptorState persisted, Lsn truncated_to);
  void on_control_file_saved(const ControlFile& control);
  // Restarts the acceptor from its saved state and the end of WAL that recovery found. Returns its new state.
  AcceptorState on_recovered(const AcceptorState& persisted, Lsn flush_lsn);
  // Raises flush_lsn if opening the files found more complete records than were known.
  void on_opened(Lsn flush_lsn);
  // Replaces the acceptor after WalEvictor::skip_expired() has moved the end of the log past expired WAL. No segment
  // file exists for the new end yet, so the residency becomes kEvicted.
  void on_skipped(const Acceptor& acceptor, Lsn backup_lsn);

  // -- residency; the caller holds TimelineWal::write_mutex -----------------------------------------------------------
  void set_residency(Residency residency);
  // Sets the residency to kClosed, and frees the memory that only an open timeline needs.
  void on_closed();

  // -- the progress of other members, the object store and the pageserver ---------------------------------------------
  // Records another member's report (rule 7). Returns true if commit_lsn advanced.
  bool on_peer_progress(const MemberProgress& progress);
  std::vector<PeerStatus> peers() const;
  // Calls Acceptor::choose_donor() with the reports of all peers except `excluded`.
  std::optional<MemberProgress> choose_donor(const std::set<uint64_t>& excluded) const;
  // These calls record how much WAL is in the object store (backup_lsn) or durable at a pageserver
  // (remote_consistent_lsn). Both LSNs only increase, and are capped at commit_lsn. Each call returns true if its LSN
  // increased.
  bool advance_backup_lsn(Lsn lsn);
  bool advance_remote_consistent_lsn(Lsn lsn);

  // -- shutdown -------------------------------------------------------------------------------------------------------
  void set_stopping() { stopping_ = true; }
  bool stopping() const { return stopping_; }
  // Returns kCanceled once set_stopping() was called.
  Status check_running() const;

 private:
  using TimePoint = TimeSource::TimePoint;
  Age age_of(TimePoint time) const { return std::chrono::duration_cast<Age>(context_.now() - time); }
  Acceptor make_acceptor(const AcceptorState& state, Lsn flush_lsn) const;
  std::vector<MemberProgress> peer_progress() const REQUIRES(mutex_);
  bool apply_proposer_commit_locked() REQUIRES(mutex_);
  void observe_commit_latency() REQUIRES(mutex_);

  const TimelineContext& context_;
  std::atomic<uint64_t> current_term_;
  std::atomic<uint32_t> current_generation_;
  std::atomic<bool> stopping_ = false;

  mutable Mutex mutex_;
  Acceptor acceptor_ GUARDED_BY(mutex_);
  WalLocation location_ GUARDED_BY(mutex_);

  // The term and value of the latest commit_lsn received from a proposer, which may be after our flush_lsn.
  uint64_t proposer_commit_term_ GUARDED_BY(mutex_) = 0;
  Lsn proposer_commit_lsn_ GUARDED_BY(mutex_);

  struct PeerReport {
    MemberProgress progress;
    TimePoint received_at;
    Lsn own_commit_lsn;  // Our commit_lsn when the report arrived.
  };
  std::map<uint64_t, PeerReport> peers_ GUARDED_BY(mutex_);  // By safekeeper id.

  struct SyncedBatch {
    Lsn end_lsn;
    TimePoint synced_at;
  };
  // Batches of WAL that are synced but not committed yet, for the commit latency metric. The queue's length is limited.
  std::list<SyncedBatch> uncommitted_batches_ GUARDED_BY(mutex_);  // An empty std::deque would take 600 bytes.
};

}  // namespace helium::safekeeper
