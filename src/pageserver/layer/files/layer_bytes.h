// LayerBytes manages where the content of one layer file is: on the local disk, in the object store, or in both.
//
//   whole    <dir>/NAME has the complete file
//   partial  <dir>/NAME.N.part is a sparse file with the extents (fixed-size pieces) that were downloaded so far
//   remote   the local disk has nothing
//
// Data is evicted from the disk only if it is known to be in the object store. Partial files are not reused after a
// restart. A read succeeds even if the disk has no space for the fetched extent. Reads that move from one extent to the
// next make it prefetch those that follow. All functions are safe from any thread. A thread that needs an extent that
// is being fetched waits for it. Other threads continue.

#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/base/threads/mutex.h"
#include "common/io/disk.h"
#include "common/object_store/object_store.h"
#include <array>
#include "pageserver/layer/files/prefetch_threads.h"

namespace helium::layer {

class BlockCache;
class LayerBytes;

// Tracks and limits the local disk space that the layers of a process use. Over the limit, layers are evicted,
// provided that the object store has them: first those that were not used for a day, and then the least recently used
// ones of the tenants that have more than their share. Layers that are not uploaded yet can exceed the limit. Safe from
// any thread.
class DiskBudget {
 public:
  explicit DiskBudget(uint64_t limit_bytes = UINT64_MAX) : limit_bytes_(limit_bytes) {}

  // If the limit is exceeded, evicts layers until 90 % of it is in use.
  void enforce();
  void evict_bytes(uint64_t bytes);  // Tries to evict `bytes` regardless of the limit. Called when the disk is full.
  // Records the space that the secondaries use. It counts towards the limit, but is not part of used_bytes().
  void set_secondary_bytes(uint64_t bytes);

  uint64_t limit_bytes() const { return limit_bytes_; }
  uint64_t used_bytes() const { return used_bytes_; }
  uint64_t fetched_bytes() const { return fetched_bytes_; }
  uint64_t evictions() const { return evictions_; }

 private:
  friend class LayerBytes;
  enum class Victims { kAboveShare, kAny };
  void shrink_to(uint64_t bytes, Victims victims);

  const uint64_t limit_bytes_;
  std::atomic<uint64_t> used_bytes_{0}, fetched_bytes_{0}, evictions_{0}, use_counter_{0}, secondary_bytes_{0};
  std::atomic<bool> store_is_unavailable_{false};  // the last fetch found the object store unavailable
  Mutex probe_mutex_;                              // Serializes fetches while the object store is unavailable.
  Mutex mutex_;                                    // lock it before the mutex of a layer
  std::set<LayerBytes*> layers_ GUARDED_BY(mutex_);
  PrefetchThreads prefetch_threads_;  // It comes last, because its threads use the other members.
};

// The context that all layers of one timeline share.
struct LayerContext {
  std::shared_ptr<Disk> disk;
  std::string dir;
  std::shared_ptr<BlockCache> cache;
  std::shared_ptr<DiskBudget> budget = std::make_shared<DiskBudget>();
  std::shared_ptr<ObjectStore> store;  // may be null
  std::string key_prefix;              // prefix of the layers' object keys
  uint64_t extent_bytes = 256 << 10;
  std::function<uint64_t()> random;  // generates the ids of new layers
  std::string tenant{};              // any text that is equal for the timelines of one tenant
  bool is_single_threaded = true;    // if set, transfers take turns, so that a simulation is deterministic
};

class LayerBytes {
 public:
  static constexpr std::string_view kPartSuffix = ".part";
  // Validates the bytes that were read, and may replace them with their decoded form.
  using Decode = std::function<Status(Bytes&)>;

  LayerBytes(std::shared_ptr<const LayerContext> layer_context, std::string name, uint64_t size, bool is_complete);
  ~LayerBytes();

  const std::string& name() const { return name_; }
  std::string path() const { return layer_context_->dir + "/" + name_; }
  uint64_t local_bytes() const { return local_bytes_; }
  std::vector<bool> local_extents();  // Returns one flag per extent, which is true if the local disk has it.
  // Returns the Unix time of the latest read, or of the construction if there was none.
  int64_t used_at() const { return used_at_; }

  // Reads a byte range and passes it through `decode`. If the local bytes cannot be read or `decode` rejects them, they
  // are fetched from the object store. If the fetched bytes are valid, the local copy is removed.
  // Errors: those of `decode`, the disk and the object store, and kCorrupt if the file exists nowhere.
  Result<Bytes> read(uint64_t offset, size_t size, const Decode& decode);
  // Starts to download the missing extents of a byte range, as far as the limits allow, and does not wait for them.
  // Returns true if any extent is not local yet. Errors are ignored, because read() fetches whatever is missing.
  bool prefetch(uint64_t offset, uint64_t size, PrefetchThreads::Limits limits);
  bool is_local() const { return local_bytes_ == size_; }

  // Uploads the whole local file to the object store. Errors: kCorrupt if the local file cannot be read, and kCanceled.
  Status upload(const std::atomic<bool>& canceled) const;
  // Gives another timeline this file under `name`: as a hard link if the whole file is on the local disk, and as a copy
  // in the object store if it is uploaded. Does not sync the other timeline's directory.
  Status link_or_copy_to(const LayerContext& other, const std::string& name) const;
  // Downloads the whole file to the local disk. The disk budget may evict it again.
  Status download(const std::atomic<bool>& canceled);

  // Moves `file`, which has the given extents of this layer, into place as the local copy. The object store must have
  // the whole layer. Returns false and changes nothing if there is a local copy already, or if the file is not usable.
  bool adopt(const std::string& file, const std::vector<bool>& extents);

  // True if the object store is known to have the whole file.
  bool is_uploaded() const { return is_uploaded_; }
  void mark_uploaded() { is_uploaded_ = true; }
  // Removes the local copy. If the local file is complete and mark_uploaded() has not been called, it does nothing,
  // because that may be the only copy. Returns the bytes that it has freed.
  uint64_t evict();
  void retire() { is_retired_ = true; }  // Marks the file as referenced by no index, so that the destructor removes it.

 private:
  friend class DiskBudget;
  struct Extents {
    size_t first, end;
  };

  void link_from_store();
  std::string part_path() const REQUIRES(mutex_);
  Extents extents_of(uint64_t offset, size_t size) const;
  bool is_being_fetched(Extents extents) const REQUIRES(mutex_);
  bool has_extent(size_t number) const REQUIRES(mutex_) {
    return is_complete_ || (!has_extent_.empty() && has_extent_[number]);
  }
  void read_ahead_if_sequential(Extents extents);
  bool start_prefetch(Extents extents, PrefetchThreads::Limits limits);
  void finish_fetch(Extents extents, const Bytes* bytes);  // `bytes` is null if there is nothing to save.
  void rename_if_complete();
  Result<Bytes> fetch(uint64_t offset, size_t size) const;
  // Clang's thread-safety analysis is off because it cannot follow a lock that is passed by reference.
  Result<Bytes> fetch_and_save(uint64_t offset, size_t size, MutexLock& lock) REQUIRES(mutex_)
  NO_THREAD_SAFETY_ANALYSIS;
  Status save_extents_locked(Extents extents, ByteView bytes) REQUIRES(mutex_);
  void remove_local_copy_locked() REQUIRES(mutex_);

  const std::shared_ptr<const LayerContext> layer_context_;
  const std::string name_;
  const uint64_t size_;
  std::atomic<bool> is_uploaded_{false}, is_retired_{false};
  std::atomic<uint64_t> last_use_, local_bytes_{0};
  std::atomic<int64_t> used_at_;

  // This mutex is held while extents are written, but never during an object store request.
  Mutex mutex_;
  CondVar fetched_;
  bool is_complete_ GUARDED_BY(mutex_);
  uint64_t local_copy_id_ GUARDED_BY(mutex_) = 0;    // changes whenever the local file is removed or renamed
  std::vector<bool> has_extent_ GUARDED_BY(mutex_);  // one flag per extent; empty if there is no partial file
  // The numbers of the extents that are being downloaded.
  std::multiset<size_t> fetches_in_progress_ GUARDED_BY(mutex_);
  // The latest runs of consecutive extents that were read, newest first.
  std::array<Extents, 4> runs_ GUARDED_BY(mutex_){};

  // Prefetches find this object through a handle, so that the destructor need not wait for the object store.
  struct Handle {
    Mutex mutex;
    LayerBytes* layer GUARDED_BY(mutex) = nullptr;
  };
  const std::shared_ptr<Handle> handle_ = std::make_shared<Handle>();
  std::atomic<uint64_t> evict_calls_{0};  // A prefetch that began before an eviction is discarded.
};

}  // namespace helium::layer
