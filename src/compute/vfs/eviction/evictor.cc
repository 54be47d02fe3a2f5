#include "compute/vfs/eviction/evictor.h"

#include <utility>

#include "common/base/threads/mutex.h"
#include "compute/vfs/eviction/chunk_folding.h"

namespace helium::vfs {
namespace {

constexpr int kMaxSweeps = 6;  // Sweeps per call. They suffice to evict the hottest block, unless it is read meanwhile.
// Blocks that were fetched but not read yet become candidates for eviction at most this often. Otherwise fast sweeps
// would evict a block just before its read.
constexpr std::chrono::milliseconds kUnreadGrace{500};
constexpr int kBackoffFactor = 4;  // After sweeps that freed too little, back off for this multiple of their duration.

// Up to PostgreSQL 16, a sorted GiST build logs a page after writing it, and does not update the page in the file.
// Storage's page has the record's LSN, so the LSN and checksum of GiST pages are not compared.
bool equals_stored_page(ByteView page, ByteView stored) {
  const size_t from = pg::page_kind(page, 0) == pg::PageKind::kGist ? pg::kPdFlagsAt : 0;
  return as_text(page.subspan(from)) == as_text(stored.subspan(from));
}

}  // namespace

std::optional<ResidentBlock> resident_block_in(const Arena& arena, uint32_t slot) {
  const BlockSlots::Owner owner = arena.block_slots().owner(slot);
  if (owner.entry == 0 || owner.entry >= arena.header().entries_used.load()) return {};
  const Arena::KeyedEntry file = arena.keyed_entry(owner.entry);
  if (!file.ref) return {};
  const BlockSnapshot snapshot = arena.read_state(arena.entry(owner.entry), owner.blkno);
  if (snapshot.word.state() != BlockState::kPresent || snapshot.slot != slot || !arena.is_alive(file.ref)) return {};
  return ResidentBlock{file, owner.blkno, snapshot};
}

Verdict Evictor::verdict_for(const ResidentBlock& block) {
  const BlockWord word = block.snapshot.word;
  const Verdict verdict = eviction_verdict(block.file.key, word.written() && arena_.is_unlogged(block.file.key), word,
                                           block.snapshot.cell->stamp.load(), horizon_);
  const bool was_tried = arena_.block_slots().heat(block.snapshot.slot).load(std::memory_order_relaxed) & kTriedMark;
  if (verdict == Verdict::kUnreplayable && is_sender_active_.load() && block.file.key.sub == 0 && !was_tried)
    return Verdict::kAfterPageMessage;
  if (verdict != Verdict::kWithResidue) return verdict;
  if (was_tried) return Verdict::kHeldByTransaction;
  if ((arena_.entry(block.file.ref.index).flags.load() & (kFlagLocal | kFlagInStorage)) != kFlagLocal) return verdict;
  StorageCheck& check = storage_checks_[block.file.ref];
  if (check == StorageCheck::kMissingAtEarlierHorizon) check = StorageCheck::kRecheck;
  return check == StorageCheck::kPending ? Verdict::kSoon : Verdict::kHeldByTransaction;
}

std::optional<uint32_t> Evictor::save_residue(const ResidentBlock& block) {
  std::byte page[kBlockSize];
  if (!file_.read(block.snapshot.slot, page)) return {};
  auto residue = pg::extract_residue(page, first_blkno(block.file.key) + block.blkno, horizon_.oldest_xid);
  return residue ? residues_.add(std::move(*residue), block.snapshot.cell->stamp.load()) : std::nullopt;
}

Verdict Evictor::try_to_evict(const ResidentBlock& block) {
  const std::optional<BlockWord> evicting = begin_evict(block.snapshot.word);
  if (!evicting || !block.snapshot.compare_and_swap(*evicting)) return Verdict::kSoon;
  BlockCell& cell = *block.snapshot.cell;
  // Decide again now that writers are locked out. The caller's verdict may be outdated, because a write to a cached
  // block can leave its state word as it was.
  Verdict verdict = verdict_for(block);
  std::optional<uint32_t> residue = 0;
  if (verdict == Verdict::kWithResidue) {
    residue = save_residue(block);
    verdict = residue ? Verdict::kNow : Verdict::kHeldByTransaction;
    if (residue)
      ++evicted_unsettled_;
    else
      arena_.block_slots().heat(block.snapshot.slot).fetch_or(kTriedMark);
  }
  if (verdict != Verdict::kNow) {
    cell.word.store(cancel_evict(*evicting).raw);
    return verdict;
  }
  finish_eviction(block, *evicting, *residue);
  return verdict;
}

void Evictor::finish_eviction(const ResidentBlock& block, BlockWord evicting, uint32_t residue) {
  BlockCell& cell = *block.snapshot.cell;
  // While a block is evicted, its `stamp` field holds the number of its saved residue (residues.h) instead of the epoch
  // of its last write. If the block was not written since its fetch, the field still holds the right number.
  if (evicting.written()) cell.stamp.store(residue);
  cell.slot.store(static_cast<uint32_t>(++evicted_));
  cell.word.store(end_evict(evicting).raw);
  arena_.block_slots().release(block.snapshot.slot);
}

bool Evictor::claim_for_sending(const ResidentBlock& block) {
  const MutexLock lock(mutex_);
  if (verdict_for(block) != Verdict::kAfterPageMessage) return false;
  arena_.block_slots().heat(block.snapshot.slot).fetch_or(kTriedMark);
  return true;
}

void Evictor::evict_if_equal(const ResidentBlock& block, ByteView stored, Lsn lsn) {
  const MutexLock lock(mutex_);
  const std::optional<BlockWord> evicting = begin_evict(block.snapshot.word);
  if (!evicting || !block.snapshot.compare_and_swap(*evicting)) return;
  std::byte page[kBlockSize];
  if (!file_.read(block.snapshot.slot, page) || !equals_stored_page(page, stored))
    return block.snapshot.cell->word.store(cancel_evict(*evicting).raw);
  horizon_lsn_.store(std::max(horizon_lsn_.load(), lsn.bytes()));
  ++evicted_after_send_;
  finish_eviction(block, *evicting, 0);
}

void Evictor::tally(SweepStats& stats, Verdict verdict, uint8_t heat) {
  if (verdict == Verdict::kAfterPageMessage) {
    ++stats.to_send;
    verdict = Verdict::kSoon;
  }
  if (verdict == Verdict::kSoon || verdict == Verdict::kHeldByTransaction)
    needs_newer_horizon_.store(true, std::memory_order_relaxed);
  if (verdict < Verdict::kSoon)
    ++stats.unevictable_by_reason[static_cast<size_t>(verdict)];
  else if (verdict == Verdict::kSoon)
    ++stats.evictable_soon;
  else if (heat == kUnread)
    ++stats.unread;
  if (verdict >= Verdict::kSoon && heat >= kHot) ++stats.hot;
}

bool Evictor::visit(uint32_t slot, Mode mode) {
  const std::optional<ResidentBlock> block = resident_block_in(arena_, slot);
  if (!block) return false;
  std::atomic<uint8_t>& byte = arena_.block_slots().heat(slot);
  const uint8_t before = byte.load(std::memory_order_relaxed);
  uint8_t heat = before & kHeatMask;
  Verdict verdict = verdict_for(*block);
  if (verdict > Verdict::kSoon && (heat == kCold || mode == Mode::kAny)) {
    verdict = try_to_evict(*block);
    if (verdict == Verdict::kNow) return has_changed_ = true;
  } else if (heat == kUnread ? is_aging_ || block->snapshot.word.written() : heat >= kHot && is_cooling_) {
    heat = heat == kHottest ? kHot : kCold;
    byte.store(static_cast<uint8_t>((before & ~kHeatMask) | heat), std::memory_order_relaxed);
    has_changed_ = true;
  }
  tally(current_sweep_, verdict, heat);
  return false;
}

bool Evictor::finish_sweep() {
  clock_hand_ = 0;
  last_sweep_ = std::exchange(current_sweep_, {});
  last_sweep_.unevictable_by_reason[static_cast<size_t>(Verdict::kUnlogged)] += saved_cache_.unlogged_slots();
  is_cooling_ = last_sweep_.is_too_hot(
      file_.size() - std::min(file_.size(), kTargetMargins * arena_.block_slots().head().margin.load()));
  const Clock::time_point now = Clock::now();
  is_aging_ = now - aged_at_ >= kUnreadGrace || last_sweep_.unread > file_.size() / 2;
  if (is_aging_) aged_at_ = now;
  return std::exchange(has_changed_, false) || is_cooling_ || (is_aging_ && last_sweep_.unread > 0);
}

// Frees the arena memory of evicted blocks once twice the cache's size has been evicted, or sooner if the arena is
// filling up.
void Evictor::fold_if_due() {
  constexpr uint64_t kFewestEvicted = 1 << 16;
  const uint64_t due = arena_.percent_used() < 50 ? std::max(uint64_t{2} * file_.size(), kFewestEvicted)
                                                  : arena_.header().unit_count / 16;
  if (evicted_.load() >= folded_at_evicted_.load() + due) fold();
}

void Evictor::fold() {
  chunks_folded_ += fold_chunks(arena_, residues_);
  folded_at_evicted_.store(evicted_.load());
}

uint32_t Evictor::evict(uint32_t slots, Mode mode) {
  if (arena_.percent_used() >= 70) fold_if_due();
  const MutexLock lock(mutex_);
  const Clock::time_point start_time = Clock::now();
  if (mode == Mode::kCold && start_time < backoff_until_) return 0;
  // If an earlier call left a sweep unfinished, the slots that it has already visited may have changed since.
  has_changed_ |= clock_hand_ != 0;
  // First evict the blocks from the previous run's saved cache that this run has not used, because they are the
  // coldest.
  uint32_t freed = saved_cache_.evict(slots);
  evicted_ += freed;
  for (int sweeps = 0; freed < slots;) {
    if (clock_hand_ < file_.end()) {
      freed += visit(clock_hand_++, mode);
    } else if (!finish_sweep() || ++sweeps == kMaxSweeps) {
      backoff_until_ = Clock::now() + kBackoffFactor * (Clock::now() - start_time);
      break;
    }
  }
  return freed;
}

bool Evictor::is_evictable(const ResidentBlock& block) {
  const MutexLock lock(mutex_);
  return verdict_for(block) > Verdict::kSoon;
}

bool Evictor::evict(const ResidentBlock& block) {
  const MutexLock lock(mutex_);
  return try_to_evict(block) == Verdict::kNow;
}

bool Evictor::evict_after_scan(const ResidentBlock& block) {
  const MutexLock lock(mutex_);
  const Verdict verdict = try_to_evict(block);
  if (verdict == Verdict::kSoon) needs_newer_horizon_.store(true, std::memory_order_relaxed);
  evicted_after_scan_ += verdict == Verdict::kNow;
  return verdict == Verdict::kNow;
}

uint64_t Evictor::evicted_for_space() const {
  const MutexLock lock(mutex_);
  return evicted_.load() - evicted_after_scan_;
}

SweepStats Evictor::sweep_stats() const {
  const MutexLock lock(mutex_);
  return last_sweep_;
}

void Evictor::recount() {
  constexpr uint32_t kSlotsPerLock = 4096;
  SweepStats counted;
  for (uint32_t slot = 0; slot < file_.end();) {
    const MutexLock lock(mutex_);
    for (const uint32_t end = std::min(file_.end(), slot + kSlotsPerLock); slot < end; ++slot)
      if (const auto block = resident_block_in(arena_, slot))
        tally(counted, verdict_for(*block), arena_.block_slots().heat(slot).load() & kHeatMask);
  }
  const MutexLock lock(mutex_);
  last_sweep_ = counted;
  last_sweep_.unevictable_by_reason[static_cast<size_t>(Verdict::kUnlogged)] += saved_cache_.unlogged_slots();
  for (size_t i = 0; i < counted.unevictable_by_reason.size(); ++i)
    // The unfinished eviction sweep may have counted its blocks long ago, so cap its counts at those just computed.
    current_sweep_.unevictable_by_reason[i] =
        std::min(current_sweep_.unevictable_by_reason[i], counted.unevictable_by_reason[i]);
}

void Evictor::advance(const Horizon& horizon) {
  const MutexLock lock(mutex_);
  // Raise the LSN at which evicted blocks are fetched again before the new horizon allows more evictions. Otherwise a
  // newly evicted block could be fetched in a version from before its last write.
  horizon_lsn_.store(std::max(horizon_lsn_.load(), horizon.lsn.bytes()));
  if (horizon.settled_below != horizon_.settled_below) {
    residues_.drop_settled(horizon);
    std::erase_if(storage_checks_,
                  [](const auto& check) { return check.second == StorageCheck::kMissingAtEarlierHorizon; });
  }
  std::erase_if(storage_checks_, [this](const auto& check) { return !arena_.is_alive(check.first); });
  for (auto& [file, check] : storage_checks_)
    if (check == StorageCheck::kMissing) check = StorageCheck::kMissingAtEarlierHorizon;
  horizon_ = horizon;
  backoff_until_ = {};
}

std::vector<Arena::KeyedEntry> Evictor::files_to_check() const {
  const MutexLock lock(mutex_);
  std::vector<Arena::KeyedEntry> files;
  for (const auto& [ref, check] : storage_checks_)
    if (const Arena::KeyedEntry file = arena_.keyed_entry(ref.index);
        file.ref == ref && (check == StorageCheck::kPending || check == StorageCheck::kRecheck))
      files.push_back(file);
  return files;
}

void Evictor::record_storage_check(EntryRef file, bool is_stored) {
  const MutexLock lock(mutex_);
  backoff_until_ = {};
  if (!is_stored) {
    storage_checks_[file] = StorageCheck::kMissing;
  } else if (const TryResizeLock resize_lock(arena_, file); resize_lock) {
    arena_.entry(file.index).flags.fetch_or(kFlagInStorage);
    storage_checks_.erase(file);
  }
}

Heat Evictor::heat_on_refetch(const BlockSnapshot& absent) const {
  const bool was_evicted = absent.word.state() == BlockState::kAbsent && absent.slot != 0;
  return was_evicted && static_cast<uint32_t>(evicted_.load()) - absent.slot < file_.size() / 2 ? kCold : kUnread;
}

}  // namespace helium::vfs
