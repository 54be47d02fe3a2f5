// Evictor runs a clock sweep over the slots, and frees those that hold cold, evictable blocks (eviction.h). Its only
// I/O is reading a block's page, to save its residue or to compare it. It never waits for PostgreSQL or storage.
//
// Ownership: The objects passed in must outlive it.
// Threads: Thread-safe.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/threads/mutex.h"
#include "compute/vfs/cache/blocks_file.h"
#include "compute/vfs/eviction/eviction.h"
#include "compute/vfs/warm_start/kept_cache.h"
#include "compute/vfs/eviction/residues.h"

namespace helium::vfs {

// The present block that occupies a slot.
struct Resident {
  Arena::Named file;
  uint32_t blkno = 0;  // Within the segment file.
  SeenBlock seen;
};
// Returns nothing if the slot holds no present block.
std::optional<Resident> resident_of(const Arena& arena, uint32_t slot);

class Evictor {
 public:
  Evictor(Arena arena, const BlocksFile& file, Residues& residues, KeptCache& kept)
      : arena_(arena), file_(file), residues_(residues), kept_(kept) {}

  enum class Take : uint8_t { kCold, kAny };
  // Frees up to `slots` slots, and returns their number. A smaller number means that a full sweep found no more.
  uint32_t evict(uint32_t slots, Take take);
  bool may_leave(const Resident& block);
  bool evict(const Resident& block);  // Returns false if the block is not evictable or has changed.

  Census census() const;  // Returns the counts of the last full sweep.
  void count();           // Updates the counts with a sweep that evicts nothing.

  // --- Called by the eviction thread (CacheKeeper) ---
  void fold();
  void fold_if_due();  // See chunk_folding.h. evict() also calls it when the arena is nearly full.
  // Makes the written blocks that the new horizon covers evictable.
  void advance(const Horizon& horizon);
  // Returns whether, since the last call, a sweep has found a block that a later horizon might make evictable.
  bool wants_horizon() { return wants_horizon_.exchange(false); }
  // files_in_doubt() returns the locally created files whose existence in storage, at the horizon, must be checked.
  // note_stored() records the result.
  std::vector<Arena::Named> files_in_doubt() const;
  void note_stored(EntryRef file, bool is_stored);

  // --- Called by PageCarrier ---
  // Sets whether PageCarrier is able to send pages. If so, writers wait for it instead of growing the cache.
  void expect_carrier(bool works) { has_carrier_.store(works); }
  bool take_to_carry(const Resident& block);  // Returns true once for each write of an unreplayable block.
  // Evicts the block if it equals `stored`, the page that storage serves at `lsn`.
  void evict_if_equal(const Resident& block, ByteView stored, Lsn lsn);
  uint64_t evicted_carried() const { return evicted_carried_.load(); }

  // Returns the not_modified_since LSN for any block that was seen absent before this call.
  Lsn horizon_lsn() const { return Lsn(horizon_lsn_.load()); }
  // Returns the initial heat of a block that is being fetched. If a cache 1.5 times as large would still have had the
  // block, the coming read counts as its second one.
  Heat heat_of_return(const SeenBlock& absent) const;
  uint64_t chunks_folded() const { return chunks_folded_.load(); }
  uint64_t evicted() const { return evicted_.load(); }
  uint64_t evicted_unsettled() const { return evicted_unsettled_.load(); }

 private:
  using Clock = std::chrono::steady_clock;

  Verdict verdict_on(const Resident& block) REQUIRES(mutex_);
  Verdict try_to_evict(const Resident& block) REQUIRES(mutex_);  // Returns kNow if the block was evicted.
  void finish_eviction(const Resident& block, BlockWord evicting, uint32_t residue) REQUIRES(mutex_);
  std::optional<uint32_t> keep_residue(const Resident& block) REQUIRES(mutex_);
  bool visit(uint32_t slot, Take take) REQUIRES(mutex_);  // Returns true if it freed the slot.
  bool end_turn() REQUIRES(mutex_);  // Returns false if another sweep would find nothing new.
  void tally(Census& census, Verdict verdict, uint8_t heat) REQUIRES(mutex_);

  const Arena arena_;
  const BlocksFile& file_;
  Residues& residues_;
  KeptCache& kept_;
  std::atomic<uint64_t> horizon_lsn_ = 0, evicted_ = 0, evicted_unsettled_ = 0, evicted_carried_ = 0;
  std::atomic<bool> wants_horizon_ = false, has_carrier_ = false;
  std::atomic<uint64_t> chunks_folded_ = 0, folded_at_evicted_ = 0;

  mutable Mutex mutex_;
  Horizon horizon_ GUARDED_BY(mutex_);
  // The state of the check whether storage has a locally created file. A file that was missing is checked again
  // after the horizon has advanced.
  enum class Doubt : uint8_t { kUnasked, kDenied, kDeniedEarlier, kAskAgain };
  std::map<EntryRef, Doubt> doubts_ GUARDED_BY(mutex_);
  uint32_t hand_ GUARDED_BY(mutex_) = 0;
  Census census_ GUARDED_BY(mutex_);  // The counts of the last full sweep.
  Census counting_ GUARDED_BY(mutex_);  // The counts of the sweep in progress.
  bool has_changed_ GUARDED_BY(mutex_) = false;  // The current sweep has changed something.
  bool cools_ GUARDED_BY(mutex_) = false;  // The current sweep lowers the heat of hot blocks.
  bool ages_ GUARDED_BY(mutex_) = false;  // The current sweep makes unread blocks cold.
  Clock::time_point aged_at_ GUARDED_BY(mutex_) = Clock::now();  // When a sweep last made unread blocks cold.
  Clock::time_point rests_until_ GUARDED_BY(mutex_);  // No sweep for cold blocks starts before this time.
};

}  // namespace helium::vfs
