// Lets a start use the cache that the previous clean stop has saved (docs/operations/warm-start.md).
//
// - KeptFolder is the saved cache on disk while the endpoint is stopped: the two files `manifest` and `blocks`.
// - KeptCache holds, during the run that has adopted these files, the relations that PostgreSQL has not accessed yet.
//   Their slots are not free, and no cell points to them.
//
// Unit: Slots.
// Errors: kNotFound if no cache was saved, kCorrupt, kTooNew, kIo.

#pragma once

#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>

#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/block_slots.h"
#include "compute/vfs/warm_start/cache_manifest.h"

namespace helium::vfs {

inline constexpr const char* kManifestFileName = "manifest";

// Not thread-safe.
class KeptFolder {
 public:
  static Result<KeptFolder> open(const std::filesystem::path& folder);

  const CacheManifest& manifest() const { return manifest_; }
  // Returns the length of the blocks file. Blocks that the manifest lists beyond it are lost.
  uint32_t end() const { return end_; }
  SlotLayout layout() const;
  // Truncates the blocks file to `end`, but never removes a block of an unlogged relation.
  Status cut(uint64_t end);
  // Moves the blocks file into a cache directory. The manifest is durably removed first, so that it can be used only
  // once.
  Status move_to(int cache_dir_fd);

 private:
  std::filesystem::path folder_;
  std::shared_ptr<void> mapping_;
  CacheManifest manifest_;
  uint32_t end_ = 0;
};

// Thread-safe.
class KeptCache {
 public:
  explicit KeptCache(BlockSlots slots) : slots_(slots) {}
  void adopt(KeptFolder folder);

  // Calls `take` with the relation if it was saved. If `take` succeeds, the caller owns the relation's slots. `take`
  // must not request cache space.
  Status hand_over(const RelationId& id, const std::function<Status(const KeptRelation&)>& take);
  // Frees the slots of all relations of a database that have not been transferred. Call it after every existing
  // relation of the database has been transferred. The others were dropped and will never be requested.
  void drop_rest_of_database(uint32_t spcnode, uint32_t dbnode);
  // Frees up to `slots` slots of logged relations, and returns their number.
  uint32_t give_up(uint32_t slots);
  uint32_t unlogged_slots() const { return unlogged_slots_.load(); }
  // Returns the relations that have been neither transferred nor evicted.
  Result<std::vector<KeptRelation>> rest() const;

 private:
  Result<KeptRelation> relation(uint32_t index) const REQUIRES(mutex_);
  void mark_gone(uint32_t index, const KeptRelation& kept) REQUIRES(mutex_);

  const BlockSlots slots_;
  std::atomic<uint32_t> unlogged_slots_ = 0;
  mutable Mutex mutex_;
  KeptFolder folder_ GUARDED_BY(mutex_);
  std::vector<bool> is_gone_ GUARDED_BY(mutex_);  // Indexed like the manifest's relations.
  uint32_t hand_ GUARDED_BY(mutex_) = 0;  // The position of give_up(). It moves backward from the end, so catalogs are freed last.
  std::optional<KeptRelation> under_hand_ GUARDED_BY(mutex_);  // The remaining blocks of the relation at hand_.
};

}  // namespace helium::vfs
