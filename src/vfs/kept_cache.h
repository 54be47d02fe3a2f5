// What a clean stop has kept of a cache, as the next start uses it (docs/warm_start.md).
//
//   KeptFolder   the two files, `manifest` and `blocks`, while the endpoint is stopped
//   KeptCache    in the life that has adopted them: the relations that nobody has asked for yet. Their slots are neither free
//                nor in any cell
//
// Unit: slots. Errors: kNotFound: nothing was kept; kCorrupt, kTooNew, kIo.

#pragma once

#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>

#include "vfs/block_slots.h"
#include "vfs/cache_manifest.h"

namespace helium::vfs {

inline constexpr const char* kManifestFileName = "manifest";

// Threads: one.
class KeptFolder {
 public:
  static Result<KeptFolder> open(const std::filesystem::path& folder);

  const CacheManifest& manifest() const { return manifest_; }
  // As far as the file reaches: what the manifest has behind that is gone.
  uint32_t end() const { return end_; }
  SlotLayout layout() const;
  // Shortens the file, but not by a block of an unlogged relation.
  Status cut(uint64_t end);
  // Moves the blocks into a cache's folder. The manifest is durably gone before: it counts once.
  Status move_to(int cache_dir_fd);

 private:
  std::filesystem::path folder_;
  std::shared_ptr<void> mapping_;
  CacheManifest manifest_;
  uint32_t end_ = 0;
};

// Threads: any.
class KeptCache {
 public:
  explicit KeptCache(BlockSlots slots) : slots_(slots) {}
  void adopt(KeptFolder folder);

  // Offers the relation, if it is here. Once `take` has succeeded, its slots are the taker's, who must not ask for room meanwhile.
  Status hand_over(const RelationId& id, const std::function<Status(const KeptRelation&)>& take);
  // Frees the slots of all relations of a database that have not been handed over. Call it when every relation that
  // exists there has been: the others were dropped, and nobody will ask for them.
  void drop_rest_of_database(uint32_t spcnode, uint32_t dbnode);
  // Frees up to so many slots of logged relations, and says how many.
  uint32_t give_up(uint32_t slots);
  uint32_t unlogged_slots() const { return unlogged_slots_.load(); }
  Result<std::vector<KeptRelation>> rest() const;

 private:
  Result<KeptRelation> relation(uint32_t index) const;  // under mutex_
  void mark_gone(uint32_t index, const KeptRelation& kept);  // under mutex_

  const BlockSlots slots_;
  std::atomic<uint32_t> unlogged_slots_ = 0;
  mutable std::mutex mutex_;  // guards what follows
  KeptFolder folder_;
  std::vector<bool> is_gone_;              // by the manifest's index
  uint32_t hand_ = 0;                      // give_up() goes down from the end, so catalogs go last
  std::optional<KeptRelation> under_hand_;  // what is left of that one
};

}  // namespace helium::vfs
