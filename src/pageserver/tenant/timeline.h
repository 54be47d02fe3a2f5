// Timeline is one branch on the pageserver. It owns and coordinates the branch's layer store, page reader, ingest and
// LSN waiters.
//
// One thread ingests WAL record by record (wal_receiver.h), and any thread may read. Readers see data up to
// readable_lsn(). That is last_record_lsn, except on a branch whose ancestor has not reached the branch point, where it
// is the ancestor's readable LSN (rule 22 in docs/internals/invariants.md).
//
// An ancestor can lag behind the branch point in two cases. A branch may be created at an LSN that the ancestor has not
// ingested yet. When the ancestor ingests that record, it stores a WalPosition there, which is the state that the
// branch needs to start. Also, after a crash the ancestor may restart before the branch point while the branch restarts
// after it. Until has_inherited_data() is true, the branch ingests no WAL and serves no reads beyond the ancestor's
// readable LSN. Once true, has_inherited_data() stays true until the process exits.
//
// PostgreSQL has two LSNs for a position at the end of a WAL page, and both are accepted
// (common/pg/wal/wal_position.h).
//
// Data up to disk_consistent_lsn() survives a crash. Later WAL is fetched again from a safekeeper.
//
// Timelines are held by shared_ptr, and a branch keeps its ancestor alive. Thread safe except where noted.

#pragma once

#include <atomic>
#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "common/base/ids.h"
#include "common/base/threads/mutex.h"
#include "pageserver/layer/store.h"
#include "pageserver/tenant/fence.h"
#include "pageserver/tenant/maintenance_set.h"
#include "pageserver/ingest/ingest.h"
#include "pageserver/read/lsn_waiters.h"
#include "pageserver/read/oracle.h"
#include "pageserver/read/page_interpreter.h"
#include "pageserver/read/page_reader.h"
#include "pageserver/ingest/recent_records.h"
#include "common/wire/term_history.h"

namespace helium::pageserver {

class Metrics;

struct TimelineOptions {
  uint64_t checkpoint_distance_bytes = 64 << 20;              // The open layer is frozen at this size, or its WAL's.
  std::chrono::milliseconds checkpoint_timeout{10 * 60'000};  // The open layer is also frozen at this age.
  bool check_redo = false;
  std::shared_ptr<Metrics> metrics;
  // The pageserver's clock, against which the times of commits are checked.
  std::function<Timestamp()> clock = [] {
    return std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now());
  };
  std::shared_ptr<MaintenanceSet> maintenance_set{};  // Tenants sets it. It may be null in tests.
  StepLimits limits{};
  uint32_t shard_number = 0, shard_split = 0;  // Those of the ShardId.
  // Returns the LSN up to which all other shards have uploaded a timeline, or 0 if that is unknown.
  std::function<Lsn(const TimelineId&)> other_shards_lsn = [](const TimelineId&) { return Lsn::max(); };
};

class Timeline : public std::enable_shared_from_this<Timeline> {
 public:
  // Creates the Timeline for a created or opened store, using the store's metadata. `ancestor` is the Timeline of the
  // store's ancestor.
  static Result<std::shared_ptr<Timeline>> attach(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store,
                                                  std::shared_ptr<Timeline> ancestor, TimelineOptions options);
  ~Timeline();

  const TenantTimelineId& id() const { return id_; }
  ShardId shard_id() const { return {id_.tenant, options_.shard_number, options_.shard_split}; }
  uint32_t shard_count() const { return store_->ownership().striping.count; }  // The shards below it have all blocks.
  int pg_version() const { return metadata_.pg_version; }
  uint64_t system_identifier() const { return metadata_.system_identifier; }
  const std::shared_ptr<Timeline>& ancestor() const { return ancestor_; }
  Lsn ancestor_lsn() const { return store_->ancestor_lsn(); }
  Lsn start_lsn() const { return store_->start_lsn(); }
  // Returns the LSN at which the timeline was branched, even after a promotion, or 0 if it never was a branch. Slots,
  // origins and subscriptions from before that LSN belong to another timeline.
  Lsn branch_point_lsn() const { return store_->branch_point_lsn(); }
  bool is_archived() const;  // True from archiving until the timeline ingests WAL again.
  const std::shared_ptr<layer::TimelineStore>& store() const { return store_; }
  const PageReader& reader() const { return reader_; }
  // Returns whether the cluster uses data checksums, which never changes. If so, pages get a checksum when they are
  // served.
  Result<bool> data_checksums() const;

  Lsn last_record_lsn() const { return Lsn(last_record_lsn_.load(std::memory_order_acquire)); }
  Lsn max_awaited_lsn() const { return waiters_.max_awaited_lsn(); }  // The highest LSN that a reader waits for.
  // These two forward to the functions of LsnWaiters with the same names.
  void signal_demand() { waiters_.signal_demand(); }
  bool wait_for_demand(Clock::time_point deadline) { return waiters_.wait_for_demand(deadline); }
  Lsn disk_consistent_lsn() const { return store_->disk_consistent_lsn(); }
  Lsn other_shards_lsn() const { return options_.other_shards_lsn(id_.timeline); }
  // Returns the LSN before which no shard needs the WAL any more. Only shard 0 knows it, and the others return 0.
  Lsn remote_consistent_lsn() const {
    const Lsn own = store_->remote().remote_consistent_lsn();  // It is read first, because a split may begin meanwhile.
    return std::min(own, other_shards_lsn());
  }
  // The start of the retained history.
  Lsn oldest_lsn() const { return std::max(store_->first_lsn(), store_->gc_cutoff_lsn()); }
  // Returns the highest LSN that may be read. It is below last_record_lsn() while an ancestor lags.
  Lsn readable_lsn() const;
  Timestamp now() const { return options_.clock(); }  // The time by TimelineOptions::clock.
  // Returns true if all ancestors have ingested the data that this timeline inherits, which always holds for a root.
  // While it is false, this function and readable_lsn() walk the ancestor chain, so call them without holding contended
  // locks.
  bool has_inherited_data() const;
  // Returns a kUnavailable error that explains why has_inherited_data() is false. The timeline must have an ancestor.
  Error ancestor_lag_error() const;

  // Runs `callback` once readable_lsn() >= lsn. LsnWaiters describes how and on which thread.
  void when_readable(Lsn lsn, Clock::time_point deadline, LsnWaiters::Callback callback);

  // The state that a compute or a branch needs to start at exactly `lsn`.
  struct StartPoint {
    Lsn lsn;
    Lsn record_start;           // The start of the record that ends at `lsn`.
    pg::Checkpoint checkpoint;  // The counters at `lsn`.
  };
  // Returns the StartPoint at `lsn`, which must not exceed readable_lsn(). Returns kInvalid if no known record ends
  // there.
  Result<StartPoint> start_point(Lsn lsn) const;

  enum class Rounding { kDown, kExact };
  // branch_point() determines where a branch requested at `lsn` begins. A branch can begin only at a record end whose
  // WalPosition (read/values.h) is known. With kDown, the result is the last such record end at or before `lsn`. With
  // kExact, it is `lsn` itself, unless `lsn` is already ingested and is not a known record end, in which case it is
  // rounded down. For an LSN beyond last_record_lsn, `start` stays empty and ingest stores a WalPosition there later.
  //
  // The only accepted LSN before a branch's own start is the end of the last commit that the branch inherited. Errors:
  // - kLsnTooOld: `lsn` precedes the timeline's retained history.
  // - kLsnInFuture: the rounding is kDown and `lsn` is not ingested yet.
  // - kUnavailable: has_inherited_data() is still false.
  struct BranchPoint {
    Lsn lsn;
    std::optional<StartPoint> start;
  };
  Result<BranchPoint> branch_point(Lsn lsn, Rounding rounding);
  // Makes ingest store a WalPosition when it reaches the record that ends at `lsn`. That value has the counters that a
  // branch or compute needs to start at `lsn`, and ingest otherwise stores it for only some records. Waits for the
  // batch that is being ingested.
  void request_position(Lsn lsn);
  // Cancels one request_position() call.
  void cancel_position_request(Lsn lsn);

  // --- WAL ingest (one thread at a time) ---

  // Prepares ingest and returns the LSN from which WAL is needed. Returns kUnavailable while has_inherited_data() is
  // false.
  Result<Lsn> start_ingest();
  // Ingests one record and makes it visible to readers. start_ingest() must have succeeded.
  Status ingest(const pg::WalRecordView& record);
  // Ingests all records that the decoder has, in batches. The records of a batch become visible to readers together,
  // and freeze_if_due() runs after each batch. After an error, the earlier records remain ingested, and the decoder
  // must not be used again. It waits for the tenant's turns (ingest_turns.h), and fails with kInvalid if the decoder
  // has begun a record that exceeds StepLimits.
  // If the caller has the turn for a long record, this releases it after that record, and does not wait before.
  // It fails with kCanceled instead of waiting for a turn after `deadline`.
  Status ingest_all(pg::WalStreamDecoder& decoder, std::shared_ptr<void>* long_turn = nullptr,
                    Clock::time_point deadline = Clock::time_point::max());
  // Checks the term history that a safekeeper announced against the ingested WAL. If they agree, it adopts the history
  // and returns true. If they differ before `commit_lsn`, the safekeeper's commit LSN, it returns kCorrupt (rule 6 in
  // docs/internals/invariants.md). If they differ only later, the safekeeper merely lags and the result is false. Its
  // WAL must then not be ingested until a later call returns true. By default, the whole history counts as committed.
  Result<bool> announce_history(const TermHistory& history, Lsn commit_lsn = Lsn::max());
  // Checks that stored WAL with this term history matches the ingested WAL before `upto`. Returns kCorrupt if not.
  // Thread safe.
  Status check_history(const TermHistory& history, Lsn upto) const;
  TermHistory term_history() const;  // Returns the most recently announced history. Thread safe.

  // Records that the timeline's WAL was committed up to `lsn`, which the pageserver may not have ingested. Any thread.
  void note_committed(Lsn lsn);
  // Returns the highest LSN that is known to be committed, because it was ingested, is a branch point, or is in the WAL
  // in the object store.
  Lsn known_commit_lsn() const;
  // Checks that a primary that was elected at `start_lsn` lacks no committed WAL. Returns kExists with recovery
  // instructions if it does.
  Status check_primary_start(Lsn start_lsn) const;
  // Checks that all ingested WAL is part of the log of a primary with the history `elected`
  // (common/wire/primary_history.h). Returns true if the check need not be repeated as more WAL is ingested, and
  // kExists with recovery instructions on a conflict. It is thread safe and never waits for ingest.
  Result<bool> check_primary_history(const TermHistory& elected) const;

  void set_ingest_error(std::string reason);  // An empty string clears the error.
  std::string ingest_error() const;

  // Freezes the open layer if it is large or old enough. It may wait for the disk, which applies backpressure to
  // ingest. Neither this function nor checkpoint() holds a lock that other threads need while it waits.
  Status freeze_if_due(Clock::time_point now);
  // Flushes all data up to last_record_lsn to disk. Returns the error of the first write that fails meanwhile.
  Status checkpoint();

  // Freezes the open layer and frees the ingest state until the next start_ingest(). Call it when no WAL has arrived
  // for a while.
  void release_ingest_state();
  // Requests that the open layer be frozen soon, and that ingest wait until all data is on disk. Thread safe.
  void request_flush() { flush_requested_ = true; }

  // Advances the store's GC cutoff, but not past a standby's lease. Returns kUnavailable while a handle from
  // pin_history() exists.
  Status advance_gc_cutoff(Lsn cutoff_lsn, layer::UnixSeconds now);
  // Returns a handle that keeps the GC cutoff from advancing for as long as the handle exists.
  std::shared_ptr<void> pin_history();
  // Keeps the GC cutoff at or before the LSN that the standby `name` needs until the lease expires, replacing that
  // standby's previous lease. The LSN must be the end of a record. The index gets a copy of the lease about once a
  // minute, which protects the standby if another pageserver takes the tenant over. Returns true if the index in the
  // object store does not protect it yet, in which case the caller should upload. The errors are kLsnTooOld and
  // kUnavailable, which is retryable.
  Result<bool> lease_to_standby(const std::string& name, layer::LsnAndTime lease);
  // Returns the name of a standby whose lease keeps the GC cutoff from advancing.
  std::optional<std::string> standby_at_cutoff() const;

  Fence& fence() const { return fence_; }

  // Returns null unless TimelineOptions::check_redo is set.
  const Oracle* oracle() const { return options_.check_redo ? &oracle_ : nullptr; }

  // Expires LSN waiters and freezes the open layer if that is due. Call it periodically.
  void run_maintenance(Clock::time_point now);
  // Returns false if run_maintenance() has no work until the timeline next calls request_maintenance(). It does not
  // block.
  bool needs_maintenance() const;
  // Adds the timeline to the next round of maintenance. Call it after the change that needs the visit.
  void request_maintenance() const;
  // Cancels the waiters with kCanceled and stops flushing. Reads keep working until the last reference is dropped.
  void close();
  void cancel_waiters();  // Cancels the waiters like close(), but checkpoint() still works.
  bool is_closed() const { return closing_; }

 private:
  Timeline(TenantTimelineId id, std::shared_ptr<layer::TimelineStore> store, std::shared_ptr<Timeline> ancestor,
           TimelineMetadata metadata, TimelineOptions options);

  Error history_conflict_error(const std::string& conflict) const;
  void add_waiter(Lsn lsn, Clock::time_point deadline, LsnWaiters::Callback callback);
  Lsn normalized(Lsn lsn) const;
  Result<bool> is_last_inherited_commit(Lsn lsn) const;
  Result<pg::Checkpoint> checkpoint_at(Lsn lsn, const WalPosition& position) const;
  using NextRecord = std::function<Result<std::optional<pg::WalRecordView>>()>;
  // Ingests one batch. Returns false if `next` has no more records. `upcoming_wal` is the WAL of those records, if
  // available, for prefetching.
  Result<bool> ingest_batch(const NextRecord& next, ByteView upcoming_wal = {});
  Status ingest_locked(const pg::WalRecordView& record, Lsn first_requested_lsn) REQUIRES(ingest_mutex_);
  void publish_locked(std::span<const std::pair<Lsn, WalPosition>> records) REQUIRES(ingest_mutex_);
  bool freeze_is_due_locked(Clock::time_point now) REQUIRES(ingest_mutex_);
  // Freezes the open layer. The caller must have checked that StoreWriter::freeze_would_wait() is false. It cannot
  // become true in between, because only the holder of ingest_mutex_ freezes.
  Status freeze_locked() REQUIRES(ingest_mutex_);
  bool is_flush_pending() REQUIRES(ingest_mutex_);
  // Returns the bytes of WAL since the last freeze. The open layer may still be empty, if they concern other shards.
  uint64_t unfrozen_wal_bytes() const REQUIRES(ingest_mutex_);
  // Returns history_ without progress_mutex_. That is safe, because writers hold both locks.
  const TermHistory& history_during_ingest() const REQUIRES(ingest_mutex_) NO_THREAD_SAFETY_ANALYSIS {
    return history_;
  }

  const TenantTimelineId id_;
  // Constant except for `state`, which ingest_mutex_ guards. While ingest_ exists, `state` may be out of date, and
  // ingest_->state() is the current one.
  TimelineMetadata metadata_;
  const TimelineOptions options_;
  const std::shared_ptr<layer::TimelineStore> store_;
  const std::shared_ptr<Timeline> ancestor_;
  PageReader reader_;
  const PageInterpreter interpreter_{reader_, [this] { return has_inherited_data(); }};
  LsnWaiters waiters_;
  Oracle oracle_;
  std::atomic<uint64_t> last_record_lsn_;
  mutable Fence fence_;
  mutable Mutex gc_mutex_;  // Held while the GC cutoff advances.
  std::map<std::string, layer::LsnAndTime> standby_leases_ GUARDED_BY(gc_mutex_);
  // pin_history() returns copies of this pointer, so a use count above 1 means that the history is pinned.
  const std::shared_ptr<int> history_pins_ = std::make_shared<int>();
  std::atomic<bool> closing_{false}, flush_requested_{false};
  mutable std::atomic<bool> has_inherited_data_{false};  // Caches that has_inherited_data() has become true.

  // Held while WAL is applied, but never while waiting for the disk. Locked before progress_mutex_.
  mutable Mutex ingest_mutex_;
  std::unique_ptr<Ingest> ingest_ GUARDED_BY(ingest_mutex_);
  // The term history that a safekeeper last sent, which may extend beyond the ingested WAL. Writers also hold
  // ingest_mutex_, so either lock is enough for reading. See history_during_ingest().
  TermHistory history_ GUARDED_BY(progress_mutex_);
  Clock::time_point last_freeze_ GUARDED_BY(ingest_mutex_) = Clock::now();
  Lsn frozen_lsn_ GUARDED_BY(ingest_mutex_) = last_record_lsn();

  mutable std::atomic<int> data_checksums_{-1};  // -1 until it is first read.

  mutable Mutex progress_mutex_;                                            // Only held briefly.
  std::optional<StartPoint> last_start_point_ GUARDED_BY(progress_mutex_);  // The start point at last_record_lsn.
  RecentRecords recent_ GUARDED_BY(progress_mutex_);
  std::multiset<Lsn> requested_positions_ GUARDED_BY(progress_mutex_);
  Lsn noted_commit_lsn_ GUARDED_BY(progress_mutex_);
  std::string ingest_error_ GUARDED_BY(progress_mutex_);
};

}  // namespace helium::pageserver
