// Evictor runs a clock sweep over the slots, and frees those that hold cold, evictable blocks (eviction.h). Its only
// I/O is reading a block's page, to save the part that redo would not restore (residues.h) or to compare it with
// storage's page. It never waits for PostgreSQL or storage.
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
#include "compute/vfs/warm_start/saved_cache.h"
#include "compute/vfs/eviction/residues.h"

namespace helium::vfs {

// The cached block that occupies a slot of the blocks file.
struct ResidentBlock {
  Arena::KeyedEntry file;
  uint32_t blkno = 0;  // Within the segment file.
  BlockSnapshot snapshot;
};
// Returns nothing if the slot holds no present block.
std::optional<ResidentBlock> resident_block_in(const Arena& arena, uint32_t slot);

class Evictor {
 public:
  Evictor(Arena arena, const BlocksFile& file, Residues& residues, SavedCache& saved_cache)
      : arena_(arena), file_(file), residues_(residues), saved_cache_(saved_cache) {}

  enum class Mode : uint8_t { kCold, kAny };
  // Frees up to `slots` slots, and returns their number. A smaller number means that a full sweep found no more.
  uint32_t evict(uint32_t slots, Mode mode);
  bool is_evictable(const ResidentBlock& block);
  bool evict(const ResidentBlock& block);             // Returns false if the block is not evictable or has changed.
  bool evict_after_scan(const ResidentBlock& block);  // Like evict(), for ScanEviction.

  SweepStats sweep_stats() const;  // Returns the counts of the last full sweep.
  void recount();                  // Updates the counts with a sweep that evicts nothing.

  // --- Called by the eviction thread (EvictionThread) ---
  void fold();
  // Frees the arena memory of evicted blocks (chunk_folding.h) if enough were evicted since the last time. evict() also
  // calls it when the arena is nearly full.
  void fold_if_due();
  // Allows the eviction of the written blocks that storage can now return according to `horizon` (write_clock.h).
  void advance(const Horizon& horizon);
  // Returns whether, since the last call, a sweep has found a block that a later horizon might make evictable.
  bool needs_newer_horizon() { return needs_newer_horizon_.exchange(false); }
  // files_to_check() returns the files created by this compute whose blocks cannot be evicted until storage is known to
  // have the file. The caller looks each one up in storage, and reports the result with record_storage_check().
  std::vector<Arena::KeyedEntry> files_to_check() const;
  void record_storage_check(EntryRef file, bool is_stored);

  // --- Called by IndexPageSender ---
  // Sets whether IndexPageSender is able to send pages. If so, writers wait for it instead of growing the cache.
  void set_sender_active(bool is_active) { is_sender_active_.store(is_active); }
  // Returns true if the block must be sent to storage through WAL before it can be evicted, and IndexPageSender has not
  // tried that since the block's last write. Marks the block as tried.
  bool claim_for_sending(const ResidentBlock& block);
  // Evicts the block if it equals `stored`, the page that storage serves at `lsn`.
  void evict_if_equal(const ResidentBlock& block, ByteView stored, Lsn lsn);
  uint64_t evicted_after_send() const { return evicted_after_send_.load(); }

  // Returns the not_modified_since LSN with which to fetch an evicted block again. Read the block's state before this
  // call.
  Lsn horizon_lsn() const { return Lsn(horizon_lsn_.load()); }
  // Returns the initial read count (Heat) of a block that is being fetched. If the block was evicted so recently that a
  // cache 1.5 times as large would still have it, the coming read counts as its second one.
  Heat heat_on_refetch(const BlockSnapshot& absent) const;
  uint64_t chunks_folded() const { return chunks_folded_.load(); }
  uint64_t evicted() const { return evicted_.load(); }
  uint64_t evicted_for_space() const;  // Leaves out the evictions after scans.
  uint64_t evicted_unsettled() const { return evicted_unsettled_.load(); }

 private:
  using Clock = std::chrono::steady_clock;

  Verdict verdict_for(const ResidentBlock& block) REQUIRES(mutex_);
  Verdict try_to_evict(const ResidentBlock& block) REQUIRES(mutex_);  // Returns kNow if the block was evicted.
  void finish_eviction(const ResidentBlock& block, BlockWord evicting, uint32_t residue) REQUIRES(mutex_);
  std::optional<uint32_t> save_residue(const ResidentBlock& block) REQUIRES(mutex_);
  bool visit(uint32_t slot, Mode mode) REQUIRES(mutex_);  // Returns true if it freed the slot.
  bool finish_sweep() REQUIRES(mutex_);                   // Returns false if another sweep would find nothing new.
  void tally(SweepStats& stats, Verdict verdict, uint8_t heat) REQUIRES(mutex_);

  const Arena arena_;
  const BlocksFile& file_;
  Residues& residues_;
  SavedCache& saved_cache_;
  std::atomic<uint64_t> horizon_lsn_ = 0, evicted_ = 0, evicted_unsettled_ = 0, evicted_after_send_ = 0;
  std::atomic<bool> needs_newer_horizon_ = false, is_sender_active_ = false;
  std::atomic<uint64_t> chunks_folded_ = 0, folded_at_evicted_ = 0;

  mutable Mutex mutex_;
  Horizon horizon_ GUARDED_BY(mutex_);
  // The state of the check whether storage has a locally created file. A file that was missing is checked again
  // after the horizon has advanced.
  enum class StorageCheck : uint8_t { kPending, kMissing, kMissingAtEarlierHorizon, kRecheck };
  std::map<EntryRef, StorageCheck> storage_checks_ GUARDED_BY(mutex_);
  uint64_t evicted_after_scan_ GUARDED_BY(mutex_) = 0;
  uint32_t clock_hand_ GUARDED_BY(mutex_) = 0;
  SweepStats last_sweep_ GUARDED_BY(mutex_);     // The counts of the last full sweep.
  SweepStats current_sweep_ GUARDED_BY(mutex_);  // The counts of the sweep in progress.
  // The current sweep has changed a slot, so another sweep may find more to evict.
  bool has_changed_ GUARDED_BY(mutex_) = false;
  bool is_cooling_ GUARDED_BY(mutex_) = false;  // The current sweep lowers the heat of hot blocks.
  bool is_aging_ GUARDED_BY(mutex_) = false;    // The current sweep makes fetched but unread blocks evictable.
  Clock::time_point aged_at_ GUARDED_BY(mutex_) = Clock::now();  // When a sweep last made unread blocks cold.
  Clock::time_point backoff_until_ GUARDED_BY(mutex_);           // No sweep for cold blocks starts before this time.
};

}  // namespace helium::vfs
