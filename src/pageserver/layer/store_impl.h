// StoreImpl is the only implementation of TimelineStore. It owns the state, the history, the compactor, the uploader
// and the queue of frozen layers, and delegates to them.
//
//   store.cc          create, open, background steps, properties
//   store_write.cc    write, freeze, flush
//   store_read.cc     reads of keys
//   store_scan.cc     range scans
//   store_import.cc   the initial import
//   store_promote.cc  building an index that needs no ancestor
//
// Lock order: write_mutex_, then flush_mutex_ or job_mutex_, then the locks of the components, then mutex_.

#pragma once

#include <atomic>
#include <list>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/compactor.h"
#include "pageserver/layer/compaction/history.h"
#include "pageserver/layer/compaction/scheduler.h"
#include "pageserver/layer/store.h"
#include "pageserver/layer/remote/uploader.h"

namespace helium::layer {

struct KeyRead;  // pageserver/layer/files/vectored_read.h

Status check_put(const Put& put);
// Returns true for WAL positions, which may be written at a settled LSN just before a freeze. For that reason they are
// never cached.
inline bool may_come_late(const Key& key) { return key.kind() == KeyKind::kWalPosition; }

class StoreImpl final : public TimelineStore {
 public:
  StoreImpl(StoreOptions options, std::unique_ptr<StoreState> state, std::shared_ptr<StoreImpl> ancestor);
  ~StoreImpl() override;

  Status write(Lsn lsn, std::span<const Put> puts) override;
  void expect(std::span<const uint64_t> key_hashes) override;
  void settle(Lsn lsn) override;
  bool should_freeze() const override;
  uint64_t open_bytes() const override;
  uint64_t memory_bytes() const override;
  Status freeze(Lsn last_record_lsn, Bytes metadata) override;
  bool freeze_would_wait() const override;
  Status flush_and_wait() override;
  Lsn disk_consistent_lsn() const override { return state_->map()->index.disk_consistent_lsn; }
  Bytes metadata() const override { return state_->map()->index.metadata; }
  Status set_metadata(Bytes metadata) override;
  Result<std::unique_ptr<ImageImport>> begin_import() override;
  void set_interpreter(const Interpreter* interpreter) override;
  void stop() override;

  Result<std::vector<Version>> get_versions(const Key& key, Lsn at) const override;
  Result<std::vector<BlockHistory>> get_many(std::span<const BlockQuery> blocks, Lsn at) const override;
  void remember(const BlockHistory& history, SharedBytes page) const override;
  Result<std::optional<Version>> get_latest(const Key& key, Lsn at) const override;
  Result<std::vector<Version>> list_versions(const Key& key, Lsn after, Lsn at) const override;
  Status scan_latest(const KeyRange& range, Lsn at,
                     const std::function<bool(const Key&, const Version&)>& visit) const override;

  Status hold(const TimelineId& branch, Lsn lsn) override;
  void release(const TimelineId& branch) override;
  Status lease(LsnAndTime lease) override;
  Status forget_before(Lsn cutoff_lsn, UnixSeconds now) override;
  Status correct_samples() override;
  Lsn gc_cutoff_lsn() const override { return state_->map()->index.retention.cutoff_lsn; }
  Result<bool> run_job(const JobOrder& order) override;

  void begin_uploads(const RemoteObjects& there, UnixSeconds remove_from) override;
  Status upload() override;
  Lsn remote_consistent_lsn() const override { return options_.remote ? uploader_.confirmed_lsn() : disk_consistent_lsn(); }
  Lsn uploaded_lsn() const override { return options_.remote ? uploader_.uploaded_lsn() : disk_consistent_lsn(); }
  void evict() override;
  Status archive() override;
  Status unarchive() override;

  Result<TimelineIndex> stop_as_root() override;
  Status amend(const std::function<void(TimelineIndex&)>& change) override { return state_->publish(change); }

  const TimelineId& timeline_id() const override { return timeline_id_; }
  Lsn start_lsn() const override { return start_lsn_; }
  Lsn first_lsn() const override { return first_lsn_; }
  Lsn birth_lsn() const override { return birth_lsn_; }
  std::shared_ptr<TimelineStore> ancestor() const override { return ancestor_; }
  Lsn ancestor_lsn() const override { return ancestor_ ? start_lsn_ : Lsn(); }
  std::shared_ptr<const TimelineIndex> index() const override;
  StoreStats stats() const override;

 private:
  friend class StoreImport;

  // One freeze() that waits to be flushed.
  struct FlushItem {
    std::shared_ptr<MemLayer> layer;  // null if only the index changes
    LsnRange lsns{Lsn(0), Lsn(1)};
    Lsn last_record_lsn;
    Bytes metadata;
    std::optional<LayoutEntry> written;  // set once the file is complete; a retry must not rewrite it
  };

  const StoreImpl* find_source() const;
  Result<NextStep> flush_step();
  Result<NextStep> job_step();
  Result<NextStep> upload_step();
  bool waits_for_jobs() const;
  Result<bool> flush_oldest();  // returns false if the queue was empty
  Status flush(FlushItem& item);
  Result<LayoutEntry> write_level0(const FlushItem& item);
  Result<MutexLock> turn_for_job();
  Result<CacheTicket> read(std::span<KeyRead> keys, Lsn at, Until until, bool asks_cache, Caching caching = Caching::kKeep) const;
  Result<std::vector<Version>> read_stored(const VersionQuery& query) const;
  void count_reads(std::span<const KeyRead> keys, size_t ancestors) const;

  const StoreOptions options_;
  const std::unique_ptr<StoreState> state_;
  const TimelineId timeline_id_;
  const Lsn start_lsn_, first_lsn_, birth_lsn_;
  const std::shared_ptr<StoreImpl> ancestor_;
  // The nearest ancestor that has data at or before start_lsn_. Reads skip the ancestors in between.
  const StoreImpl* const source_;
  std::atomic<const Interpreter*> interpreter_{nullptr};
  std::atomic<bool> stopping_{false};  // written under mutex_
  History history_;
  Uploader uploader_;

  // This store's id in the version cache. Assigning a new id invalidates all of its entries.
  std::atomic<uint64_t> cache_id_{BlockCache::new_file_id()};
  std::atomic<Lsn> settled_lsn_{Lsn()};

  Mutex write_mutex_;
  Lsn last_write_lsn_;  // guarded by write_mutex_, like the next three members
  MemLayer* open_layer_ = state_->snapshot()->open.get();
  Lsn frozen_lsn_;      // everything up to here has been frozen
  std::optional<Bytes> metadata_queued_;  // the value of metadata() once the queue has been flushed, if known

  Mutex flush_mutex_;  // held while flushing the front of the queue
  mutable Mutex mutex_;
  CondVar changed_;
  std::list<FlushItem> queue_;  // guarded by mutex_

  Mutex job_mutex_;
  Compactor compactor_;               // guarded by job_mutex_
  std::atomic<int> wanting_turn_{0};  // Number of callers waiting for job_mutex_. Background jobs yield to them.

  std::atomic<uint64_t> flushes_{0}, flush_errors_{0}, hot_images_{0};
  mutable std::atomic<uint64_t> layers_visited_{0}, filter_skips_{0}, deep_reads_{0};
  mutable Task flush_task_, job_task_, upload_task_;
};

}  // namespace helium::layer
