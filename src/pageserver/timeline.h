// Timeline: one branch. It owns its store, reader, ingest and waiters, and routes between them.
//
// WAL comes record by record from one thread (wal_receiver.h); readers come from any. What a reader may see ends at
// readable_lsn(): last_record_lsn, but on a branch whose ancestor is not as far as the branch point yet, the
// ancestor's (rule 22). A branch may be made at a position that its ancestor has not reached: the ancestor then keeps
// a WAL position for exactly that record end. After a crash, too, an ancestor may stand before the branch point, while
// the branch's own state lies behind it: until inherits_all(), the branch takes no WAL, and nothing above what the
// ancestor has is read through it. Once true, that stays true as long as the process lives.
// Positions come by either of PostgreSQL's names for one at a page's end (pg/wal_position.h).
// Durability: everything up to disk_consistent_lsn() survives; WAL behind it is taken again from a safekeeper.
// Ownership: shared_ptr; a branch holds its ancestor. Threads: safe from any, except where noted.

#pragma once

#include <atomic>
#include <condition_variable>
#include <filesystem>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>

#include "base/ids.h"
#include "layer/store.h"
#include "pageserver/fence.h"
#include "pageserver/ingest.h"
#include "pageserver/lsn_waiters.h"
#include "pageserver/oracle.h"
#include "pageserver/page_interpreter.h"
#include "pageserver/page_reader.h"
#include "pageserver/recent_records.h"
#include "wire/term_history.h"

namespace helium::pageserver {

class Metrics;

struct TimelineOptions {
  uint64_t checkpoint_distance_bytes = 64 << 20;               // freeze when the open layer is this big …
  std::chrono::milliseconds checkpoint_timeout{10 * 60'000};   // … or this old
  bool check_redo = false;
  std::shared_ptr<Metrics> metrics;
  // The pageserver's clock, against which the times of commits are checked.
  std::function<Timestamp()> clock = [] {
    return std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now());
  };
};

class Timeline : public std::enable_shared_from_this<Timeline> {
 public:
  // Over a store that was created or opened; its metadata says the rest. `ancestor` is the store's ancestor's timeline.
  static Result<std::shared_ptr<Timeline>> attach(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store,
                                                  std::shared_ptr<Timeline> ancestor, TimelineOptions options);
  ~Timeline();

  const TenantTimelineId& id() const { return id_; }
  int pg_version() const { return metadata_.pg_version; }
  uint64_t system_identifier() const { return metadata_.system_identifier; }
  const std::shared_ptr<Timeline>& ancestor() const { return ancestor_; }
  Lsn ancestor_lsn() const { return store_->ancestor_lsn(); }
  Lsn start_lsn() const { return store_->start_lsn(); }
  // Slots, origins and subscriptions from before it are another timeline's, also after a promotion; 0: it never was a branch.
  Lsn birth_lsn() const { return store_->birth_lsn(); }
  bool is_archived() const;  // until it takes WAL again
  const std::shared_ptr<layer::TimelineStore>& store() const { return store_; }
  const PageReader& reader() const { return reader_; }
  // Of the cluster, for ever: pages get a checksum when they leave storage.
  Result<bool> data_checksums() const;

  Lsn last_record_lsn() const { return Lsn(last_record_lsn_.load(std::memory_order_acquire)); }
  Lsn wanted_lsn() const { return waiters_.wanted(); }  // a reader waits for WAL up to there
  void hurry() { waiters_.hurry(); }
  bool wait_for_demand(Clock::time_point deadline) { return waiters_.wait_for_demand(deadline); }
  Lsn disk_consistent_lsn() const { return store_->disk_consistent_lsn(); }
  Lsn oldest_lsn() const { return std::max(store_->first_lsn(), store_->gc_cutoff_lsn()); }  // of the window of history
  Lsn readable_lsn() const;
  Timestamp now() const { return options_.clock(); }
  // Every ancestor has what this timeline inherits from it; always true of a root. While it is not, this and readable_lsn()
  // walk over the ancestors: call them without locks that others need.
  bool inherits_all() const;
  // Why not: kUnavailable. Precondition: it has an ancestor.
  Error waits_for_ancestor() const;

  // Calls back once readable_lsn() >= lsn; see LsnWaiters for how and on which thread.
  void when_readable(Lsn lsn, Clock::time_point deadline, LsnWaiters::Callback callback);

  // What a compute needs to start at exactly `lsn`, or a branch to begin there.
  struct StartPoint {
    Lsn lsn;
    Lsn record_start;           // of the record that ends at lsn
    pg::Checkpoint checkpoint;  // the counters there
  };
  // Precondition: readable_lsn() >= lsn. Errors: kInvalid: no record that we know of ends there.
  Result<StartPoint> start_point(Lsn lsn) const;

  enum class Rounding { kDown, kExact };
  // Where a branch that was asked for at `lsn` begins: with kDown the last WAL position at or before it, with kExact
  // `lsn` itself (or, if that lies in the past and no record ends there, as kDown). A position ahead of
  // last_record_lsn is remembered, and its StartPoint stays empty. Errors: kLsnTooOld: before the timeline's window;
  // kLsnInFuture: kDown, and it lies ahead; kUnavailable: not inherits_all() yet.
  // Of the LSNs before a branch's start only one is accepted: the end of the last commit that the branch inherited.
  struct BranchPoint {
    Lsn lsn;
    std::optional<StartPoint> start;
  };
  Result<BranchPoint> branch_point(Lsn lsn, Rounding rounding);
  // Somebody will want to start at exactly this record end, which lies ahead. Waits for the batch that is being ingested.
  void want_position(Lsn lsn);
  // Takes one want_position() back.
  void forget_position(Lsn lsn);

  // --- WAL; one thread at a time ---

  // Where the WAL that is needed next starts. Errors: kUnavailable: not inherits_all() yet.
  Result<Lsn> start_ingest();
  Status ingest(const pg::WalRecordView& record);
  // All records that the decoder has, in batches: readers see a batch at once, and freeze_if_due() follows each. After an error
  // the records before it count.
  Status ingest_all(pg::WalStreamDecoder& decoder);
  // Rule 6: a stream that disagrees with what we have is refused. False: its safekeeper lags behind what we have, and its
  // WAL must not be taken before a history comes that agrees. Errors: kCorrupt.
  // `commit_lsn` is the safekeeper's; without it, the whole history counts as committed.
  Result<bool> announce_history(const TermHistory& history, Lsn commit_lsn = Lsn::max());
  // For readers of stored WAL: is what they read before `upto` what was ingested? Errors: kCorrupt. Any thread.
  Status check_history(const TermHistory& history, Lsn upto) const;
  TermHistory term_history() const;  // as announced last. Any thread

  // Records that the timeline's WAL was committed up to `lsn`, which the pageserver may not have ingested. Any thread.
  void note_committed(Lsn lsn);
  // The highest position that is known to be committed: by ingest, a branch point, or WAL in the object store.
  Lsn known_commit_lsn() const;
  // Checks that a primary that was elected at `start_lsn` lacks no committed WAL. Errors: kExists, with the way out.
  Status check_primary_start(Lsn start_lsn) const;
  // Checks that all ingested WAL is part of the log of a primary with the history `elected` (wire/primary_history.h).
  // Returns true if the answer is final. Errors: kExists, with the way out. Any thread; never waits for ingest.
  Result<bool> check_primary_history(const TermHistory& elected) const;

  void set_ingest_error(std::string why);  // empty: it goes well again
  std::string ingest_error() const;

  // Freezes when the open layer is big or old enough. May wait for the disk: that is the back-pressure on ingest.
  // Whoever waits for the disk, here and in checkpoint(), holds no lock that others need.
  Status freeze_if_due(Clock::time_point now);
  // Everything up to last_record_lsn is on disk when it returns. The error of the first write that fails meanwhile.
  Status checkpoint();

  // No WAL has come for a while: it is frozen, and what ingest had in memory goes until the next start_ingest().
  void rest();
  // It is frozen soon, and ingest waits until all is on disk. Any thread.
  void give_memory_back() { owes_memory_ = true; }

  // As the store has it; kUnavailable while anybody keeps the history: as long as the result of keep_history() lives.
  Status forget_before(Lsn cutoff_lsn, layer::UnixSeconds now);
  std::shared_ptr<void> keep_history();
  // Keeps the cutoff at or before the lease's LSN, in place of what that standby asked for before. The LSN must be the
  // end of a record. The index gets a copy of the lease about once a minute, which protects the standby under the next
  // owner of the timeline. Returns true if the index in the object store does not protect it yet: then the caller
  // should upload. Errors: kLsnTooOld; kUnavailable: try again.
  Result<bool> lease_to_standby(const std::string& name, layer::LsnAndTime lease);
  std::optional<std::string> standby_at_cutoff() const;  // one that keeps it from rising

  Fence& fence() const { return fence_; }

  const Oracle* oracle() const { return options_.check_redo ? &oracle_ : nullptr; }

  // From time to time: expires waiters, freezes by age.
  void housekeep(Clock::time_point now);
  // Waiters get kCanceled; flushing stops. Reads go on until the last reference is gone.
  void close();
  void stop_waiting();  // the first half of it: checkpoint() still works
  bool is_closed() const { return closing_; }

 private:
  Timeline(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store, std::shared_ptr<Timeline> ancestor,
           TimelineMetadata metadata, TimelineOptions options);

  Error history_conflict(const std::string& what) const;
  Lsn normalized(Lsn lsn) const;
  Result<bool> is_last_inherited_commit(Lsn lsn) const;
  Result<pg::Checkpoint> checkpoint_at(Lsn lsn, const WalPosition& position) const;
  using NextRecord = std::function<Result<std::optional<pg::WalRecordView>>()>;
  // False: `next` has no more. `ahead`: the WAL that its records will come from, if that is at hand.
  Result<bool> ingest_batch(const NextRecord& next, ByteView ahead = {});
  Status ingest_locked(const pg::WalRecordView& record, Lsn first_wanted_lsn);
  void publish_locked(std::span<const std::pair<Lsn, WalPosition>> records);
  bool freeze_is_due_locked(Clock::time_point now);
  // Precondition: the store's freeze would not wait. Only who holds ingest_mutex_ freezes, so that it stays so.
  Status freeze_locked();
  bool still_owes_memory();

  const TenantTimelineId id_;
  TimelineMetadata metadata_;  // constant but for `state`, which ingest_mutex_ guards, and which goes on in ingest_
  const TimelineOptions options_;
  const std::shared_ptr<layer::TimelineStore> store_;
  const std::shared_ptr<Timeline> ancestor_;
  PageReader reader_;
  const PageInterpreter interpreter_{reader_, [this] { return inherits_all(); }};
  LsnWaiters waiters_;
  Oracle oracle_;
  std::atomic<uint64_t> last_record_lsn_;
  mutable Fence fence_;
  mutable std::mutex forgetting_mutex_;
  std::map<std::string, layer::LsnAndTime> standby_leases_;  // guarded by it
  const std::shared_ptr<int> history_keepers_ = std::make_shared<int>();  // by its count of uses
  std::atomic<bool> closing_{false}, owes_memory_{false};
  mutable std::atomic<bool> inherits_all_{false};  // was seen once

  mutable std::mutex ingest_mutex_;  // guards the three below; held while WAL is applied, never while waiting for the disk
  std::unique_ptr<Ingest> ingest_;
  TermHistory history_;      // as announced, maybe longer than what we have; changed under progress_mutex_, too
  Clock::time_point last_freeze_ = Clock::now();

  mutable std::atomic<int> data_checksums_{-1};  // not looked up yet

  mutable std::mutex progress_mutex_;  // guards what follows; never held for long
  std::optional<StartPoint> newest_;   // at last_record_lsn
  RecentRecords recent_;
  std::multiset<Lsn> wanted_;
  Lsn noted_commit_lsn_;
  std::string ingest_error_;
};

}  // namespace helium::pageserver
