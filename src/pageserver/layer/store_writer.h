// StoreWriter is the write path of a TimelineStore. It adds versions to the open in-memory layer, freezes that layer,
// and flushes frozen layers to level 0 files.
//
// A flush runs in the background. It writes a delta layer file and then publishes an index that lists the file. After a
// crash the store has everything up to disk_consistent_lsn(), and the caller must write the later WAL again.
//
// All functions are safe from any thread. write() and freeze() are meant for a single writer and exclude each other.
// Memory: the open layer (about freeze_bytes) and at most max_frozen_layers frozen layers. Errors: see store.h.

#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <optional>
#include <span>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/compaction/compactor.h"
#include "pageserver/layer/compaction/scheduler.h"
#include "pageserver/layer/image_import.h"
#include "pageserver/layer/store_state.h"

namespace helium::layer {

// Fails with kInvalid if a store cannot hold the put.
Status check_put(const Put& put);

class StoreWriter {
 public:
  StoreWriter(StoreState& state, const StoreOptions& options, const std::atomic<bool>& stopping,
              const Compactor& compactor);

  // Adds versions at `lsn` and copies their bytes. Several calls for one LSN are allowed. A second put of the same
  // (key, lsn) replaces the first, and the store may itself replace a record with a page image if the block has many
  // records. Never blocks and never accesses the disk.
  // Errors: kInvalid if `lsn` is before an earlier write, if it is not after start_lsn and the last freeze, or if
  // will_init is false for a kind other than kRecord.
  Status write(Lsn lsn, std::span<const Put> puts);

  // Hints that most of the keys with these hashes will be written next. It prefetches their memory, so that the cache
  // misses overlap, and changes nothing.
  void prefetch(std::span<const uint64_t> key_hashes);

  // Declares that all versions up to `lsn` have been written, so that reads up to that LSN may be cached. From then on,
  // write() accepts only Key::wal_position() at that LSN. write() implicitly settles all earlier LSNs, and freeze()
  // settles its own LSN. Call it only from the writer's thread.
  void settle(Lsn lsn) { state_.advance_settled_lsn(lsn); }

  // Returns true if the open layer has reached freeze_bytes.
  bool should_freeze() const;
  uint64_t open_bytes() const;    // 0 if nothing was written since the last freeze
  uint64_t memory_bytes() const;  // the open and the frozen layers together

  // Makes the open layer immutable and has it flushed in the background. Once it is durable, disk_consistent_lsn() is
  // at least last_record_lsn and metadata() returns `metadata`. If the open layer is empty, only the index is written.
  // If nothing would change, the call does nothing.
  // Blocks while max_frozen_layers layers wait to be flushed, which on a full disk lasts until there is free space
  // again. freeze_would_wait() returns whether it would block.
  // Errors: kInvalid if last_record_lsn is before an earlier write or freeze. kCanceled after stop().
  Status freeze(Lsn last_record_lsn, Bytes metadata);
  bool freeze_would_wait() const;
  // Returns the number of level 0 files beyond CompactionLimits::level0_files_slow. The source of the WAL should slow
  // down in proportion, so that flushes never have to wait. It is 0 if waiting would not help, for example while the
  // level 0 job fails.
  uint32_t compaction_debt() const;

  // Flushes all layers that were frozen before this call. It does not freeze the open layer. After an error, the
  // background flush keeps retrying.
  Status flush_and_wait();

  // Replaces the metadata immediately and durably, without changing disk_consistent_lsn(). An earlier freeze() that has
  // not been flushed yet will overwrite it.
  Status set_metadata(Bytes metadata);

  // Starts an import. Fails with kInvalid if the store has an ancestor, layers or writes.
  Result<std::unique_ptr<ImageImport>> begin_import();

  // The numbers of delta layers written by flushes, of failed flush attempts, and of page images created in flushes.
  uint64_t flushes() const { return flushes_; }
  uint64_t flush_errors() const { return flush_errors_; }
  uint64_t hot_images() const { return hot_images_; }

 private:
  friend class ImageImport;
  friend class TimelineStore;

  // One freeze() that waits to be flushed.
  struct FlushItem {
    std::shared_ptr<MemLayer> layer;  // null if only the index changes
    LsnRange lsns{Lsn(0), Lsn(1)};
    Lsn last_record_lsn;
    Bytes metadata;
    // The flushed layer file, once it is completely written. A retried flush reuses the file and must not rewrite it.
    std::optional<LayoutEntry> written;
  };

  void wake() { flush_task_.wake(); }
  // Makes a blocked freeze() fail, and waits for a running flush. `stopping` must already be true.
  void stop();

  Status check_importable() const;
  size_t files_awaiting_compaction() const;
  Result<NextStep> flush_step();
  Result<bool> flush_oldest();  // returns false if the queue was empty
  Status flush(FlushItem& item) REQUIRES(flush_mutex_);
  // Returns nullopt if all keys of the layer have become foreign.
  Result<std::optional<LayoutEntry>> write_level0(const FlushItem& item) REQUIRES(flush_mutex_);

  StoreState& state_;
  const StoreOptions& options_;
  const std::atomic<bool>& stopping_;
  const Compactor& compactor_;

  // Lock order: write_mutex_ or flush_mutex_, then queue_mutex_.
  Mutex write_mutex_;
  Lsn last_write_lsn_ GUARDED_BY(write_mutex_);
  MemLayer* open_layer_ GUARDED_BY(write_mutex_);
  Lsn frozen_lsn_ GUARDED_BY(write_mutex_);  // everything up to here has been frozen
  // The metadata that the index will have once the queue has been flushed, if that is known.
  std::optional<Bytes> queued_metadata_ GUARDED_BY(write_mutex_);

  Mutex flush_mutex_;  // Serializes flushes. Its holder may use the first item of queue_ without queue_mutex_.
  mutable Mutex queue_mutex_;
  CondVar queue_changed_;
  std::list<FlushItem> queue_ GUARDED_BY(queue_mutex_);

  std::atomic<uint64_t> flushes_{0}, flush_errors_{0}, hot_images_{0};
  BackgroundTask flush_task_;
};

}  // namespace helium::layer
