// Evictor: a hand that goes round the slots and frees those of cold blocks that may leave (eviction.h). Memory only, but for
// reading the page of a block that leaves with a residue. It waits for nobody.
//
// Ownership: what it is given outlives it. Threads: any.

#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <vector>

#include "vfs/blocks_file.h"
#include "vfs/eviction.h"
#include "vfs/kept_cache.h"
#include "vfs/residues.h"

namespace helium::vfs {

// The present block in a slot.
struct Resident {
  Arena::Named file;
  uint32_t blkno = 0;  // in the file
  SeenBlock seen;
};
std::optional<Resident> resident_of(const Arena& arena, uint32_t slot);

class Evictor {
 public:
  Evictor(Arena arena, const BlocksFile& file, Residues& residues, KeptCache& kept)
      : arena_(arena), file_(file), residues_(residues), kept_(kept) {}

  enum class Take : uint8_t { kCold, kAny };
  // Frees up to so many slots, and says how many. Fewer: a whole turn found no more.
  uint32_t evict(uint32_t slots, Take take);
  bool may_leave(const Resident& block);
  bool evict(const Resident& block);  // false: it may not, or is not as it was seen

  Census census() const;  // of the last whole turn
  void count();           // a turn that takes nothing

  // --- from the keeper ---
  void fold();
  void fold_if_due();  // chunk_folding.h; in an arena that is nearly full, evict() does not wait for the keeper
  void advance(const Horizon& horizon);
  // Whether a block was met since the last question that a later horizon might let go.
  bool wants_horizon() { return wants_horizon_.exchange(false); }
  // Files made here of which storage is to be asked whether it has them, at the horizon; and its answer.
  std::vector<Arena::Named> files_in_doubt() const;
  void note_stored(EntryRef file, bool is_stored);

  // --- from the carrier ---
  void expect_carrier(bool works) { has_carrier_.store(works); }  // then writers wait for it, and the cache does not grow
  bool take_to_carry(const Resident& block);                      // true once for each write of a kept block
  void evict_if_equal(const Resident& block, ByteView stored, Lsn lsn);  // to what storage has there, and serves
  uint64_t evicted_carried() const { return evicted_carried_.load(); }

  // not_modified_since of a block that was seen absent before this call.
  Lsn horizon_lsn() const { return Lsn(horizon_lsn_.load()); }
  // The heat with which such a block comes back: one that a cache half as large again had kept is read for the second time.
  Heat heat_of_return(const SeenBlock& absent) const;
  uint64_t chunks_folded() const { return chunks_folded_.load(); }
  uint64_t evicted() const { return evicted_.load(); }
  uint64_t evicted_unsettled() const { return evicted_unsettled_.load(); }

 private:
  using Clock = std::chrono::steady_clock;

  // Under mutex_, all of them.
  Verdict verdict_on(const Resident& block);
  Verdict try_to_evict(const Resident& block);  // kNow: it has left
  void finish_eviction(const Resident& block, BlockWord evicting, uint32_t residue);
  std::optional<uint32_t> keep_residue(const Resident& block);
  bool visit(uint32_t slot, Take take);  // true: it is free now
  bool end_turn();                       // false: the next one would find nothing new
  void tally(Census& census, Verdict verdict, uint8_t heat);

  const Arena arena_;
  const BlocksFile& file_;
  Residues& residues_;
  KeptCache& kept_;
  std::atomic<uint64_t> horizon_lsn_ = 0, evicted_ = 0, evicted_unsettled_ = 0, evicted_carried_ = 0;
  std::atomic<bool> wants_horizon_ = false, has_carrier_ = false;
  std::atomic<uint64_t> chunks_folded_ = 0, folded_at_evicted_ = 0;

  mutable std::mutex mutex_;  // guards what follows
  Horizon horizon_;
  enum class Doubt : uint8_t { kUnasked, kDenied, kDeniedEarlier, kAskAgain };
  std::map<EntryRef, Doubt> doubts_;
  uint32_t hand_ = 0;
  Census census_, counting_;
  bool has_changed_ = false;  // this turn: something,
  bool cools_ = false;        // hot blocks,
  bool ages_ = false;         // unread ones
  Clock::time_point aged_at_ = Clock::now(), rests_until_;
};

}  // namespace helium::vfs
