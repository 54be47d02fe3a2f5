// StoreState holds the current state of a store, both in memory (the snapshot) and on disk (<dir>/index).
//
// Flushes, jobs, cutoffs and leases all take effect through publish(), and not before. Safe from any thread. Readers
// wait at most for the copy of one pointer.

#pragma once

#include <atomic>

#include "common/base/threads/mutex.h"
#include "pageserver/layer/files/layer_map.h"
#include "pageserver/layer/files/mem_layer.h"
#include "pageserver/layer/ownership.h"
#include "pageserver/layer/store_options.h"
#include "pageserver/layer/files/local_index.h"
#include <unordered_map>

namespace helium::layer {

// The state that a read works on. It is immutable except for the open layer, which only grows.
struct StoreSnapshot {
  std::shared_ptr<MemLayer> open;
  std::vector<std::shared_ptr<MemLayer>> frozen;  // newest first
  std::shared_ptr<const LayerMap> map;
};

// Returns true for Key::wal_position(). It is the only key that may still be written at an LSN whose writes were
// declared complete (StoreWriter::settle()), which happens just before a freeze. For that reason it is never cached.
inline bool is_writable_after_settle(const Key& key) { return key.kind() == KeyKind::kWalPosition; }

class StoreState {
 public:
  // While a Pin exists, the current thread sees `map` as the whole store, including its retention. It must read only
  // flushed LSNs, and must not publish. Pins cannot be nested.
  class Pin {
   public:
    Pin(const StoreState& state, std::shared_ptr<const LayerMap> map);
    ~Pin();
    Pin(const Pin&) = delete;

   private:
    friend class StoreState;
    const StoreState& state_;
    const std::shared_ptr<const StoreSnapshot> snapshot_;
  };

  // Compares the directory with the index. Logs missing files, and removes crash leftovers that cannot be needed.
  static Result<std::unique_ptr<StoreState>> open(const std::filesystem::path& dir, const StoreOptions& options,
                                                  TimelineIndex index, std::shared_ptr<TreeOwnership> tree_ownership);

  const std::shared_ptr<TreeOwnership>& tree_ownership() const { return tree_ownership_; }
  pg::BlockOwnership ownership() const { return tree_ownership_->get(); }
  const std::shared_ptr<const LayerContext>& layer_context() const { return layer_context_; }
  std::shared_ptr<const StoreSnapshot> snapshot() const;  // pins its layers, so do not hold it for long
  std::shared_ptr<const LayerMap> map() const { return snapshot()->map; }
  void freeze_open_layer();  // makes the open layer the newest frozen one, and starts an empty open layer

  // All versions up to this LSN have been written, so reads up to it may be cached. Only the writer may advance it.
  Lsn settled_lsn() const { return settled_lsn_; }
  void advance_settled_lsn(Lsn lsn) {
    if (lsn > settled_lsn_.load()) settled_lsn_.store(lsn, std::memory_order_release);
  }
  // The store's id in the version cache. invalidate_cached_versions() assigns a new id, so that no old entry is found.
  uint64_t cache_id() const { return cache_id_; }
  void invalidate_cached_versions() { cache_id_ = BlockCache::new_file_id(); }

  // Applies `change` to a copy of the current index and writes it durably. Any new layers must already be durable.
  // Readers then atomically get the new index and stop seeing `flushed`, which must be the oldest frozen layer. Files
  // that the new index no longer lists are removed when their last reader finishes.
  // Errors: those of the disk, and kCorrupt if the new layout is invalid.
  Status publish(const std::function<void(TimelineIndex&)>& change, const MemLayer* flushed = nullptr);
  // Returns true if publish() may have written the index, in which case the new layers must be kept.
  static bool may_be_on_disk(const Status& published);
  void remove_leftovers_before_flush(Lsn upto);  // removes leftover files of an earlier run that hold WAL up to `upto`
  // Removes the layers of a failed publish() once a later index, which does not list them, is durable.
  void remove_after_next_index(const std::vector<LayerDesc>& layers);
  // Lets the index version advance, under the tenant ownership generation `generation`. Call this once the local index
  // has been compared with the one in the object store. With an object store, the version stays fixed until then.
  // Otherwise a stale local index could get a higher version than the remote one while the object store is unavailable.
  void begin_generation(uint32_t generation);
  void close();  // Makes publish() fail with kCanceled, because another store may use the directory from now on.

  std::function<void()> on_published;  // must be set before the first publish()

 private:
  StoreState(const std::filesystem::path& dir, const StoreOptions& options, const TimelineId& timeline);
  Result<LayerFiles> open_files(const TimelineIndex& index) REQUIRES(publish_mutex_);
  Status write_next_index(const TimelineIndex& index) REQUIRES(publish_mutex_);
  // Opens the layers that `next` has gained since `previous`, and retires those that it has lost.
  void update_files(const LayerMap& previous, LayerMap& next) REQUIRES(publish_mutex_);
  void change_snapshot(const std::function<void(StoreSnapshot&)>& change);
  void remove_leftovers(Lsn upto) REQUIRES(publish_mutex_);

  const std::string dir_;
  const uint64_t inline_index_bytes_;
  const std::shared_ptr<StoreCounters> counters_;
  const std::function<UnixSeconds()> clock_;
  const std::shared_ptr<const LayerContext> layer_context_;
  std::shared_ptr<TreeOwnership> tree_ownership_;
  std::atomic<uint64_t> cache_id_{BlockCache::new_file_id()};
  std::atomic<Lsn> settled_lsn_{Lsn()};

  Mutex publish_mutex_;
  IndexEncoder encoder_ GUARDED_BY(publish_mutex_);
  bool may_have_unlisted_edit_files_ GUARDED_BY(publish_mutex_) = true;
  std::unordered_map<uint64_t, int64_t> entry_counts_ GUARDED_BY(publish_mutex_);  // by LayerDesc::identity()
  // Layer files that an earlier run of the process left in the directory, and that the index does not list.
  std::vector<LayerDesc> leftovers_ GUARDED_BY(publish_mutex_);
  std::vector<LayerDesc> maybe_referenced_
      GUARDED_BY(publish_mutex_);  // layers that an index whose write failed may reference
  // The timeline's branch point. A file in leftovers_ that starts at or before it was taken from an ancestor by an
  // interrupted promotion, so it is removed regardless of its end LSN.
  Lsn branch_point_lsn_ GUARDED_BY(publish_mutex_);
  bool is_closed_ GUARDED_BY(publish_mutex_) = false;
  uint32_t generation_ GUARDED_BY(publish_mutex_) = 0;

  mutable Mutex snapshot_mutex_;
  std::shared_ptr<const StoreSnapshot> snapshot_ GUARDED_BY(snapshot_mutex_);
};

}  // namespace helium::layer
