#include "compute/vfs/eviction/evictor.h"

#include <utility>

#include "common/base/threads/mutex.h"
#include "compute/vfs/eviction/chunk_folding.h"

namespace helium::vfs {
namespace {

constexpr int kTurnsMax = 6;  // Sweeps per call. They suffice to evict the hottest block, unless it is read meanwhile.
// Keeps fast sweeps from evicting a block that is about to be read.
constexpr std::chrono::milliseconds kUnreadGrace{500};
constexpr int kRestPerWork = 4;  // After sweeps that freed too little, back off for this multiple of their duration.

// Up to PostgreSQL 16, a sorted GiST build logs a page after writing it, and does not update the page in the file.
// Storage's page has the record's LSN, so the LSN and checksum of GiST pages are not compared.
bool is_as_stored(ByteView page, ByteView stored) {
  const size_t from = pg::page_kind(page, 0) == pg::PageKind::kGist ? pg::kPdFlagsAt : 0;
  return as_text(page.subspan(from)) == as_text(stored.subspan(from));
}

}  // namespace

std::optional<Resident> resident_of(const Arena& arena, uint32_t slot) {
  const BlockSlots::Owner owner = arena.block_slots().owner(slot);
  if (owner.entry == 0 || owner.entry >= arena.header().entries_used.load()) return {};
  const Arena::Named file = arena.named(owner.entry);
  if (!file.ref) return {};
  const SeenBlock seen = arena.look(arena.entry(owner.entry), owner.blkno);
  if (seen.word.state() != BlockState::kPresent || seen.slot != slot || !arena.is_alive(file.ref)) return {};
  return Resident{file, owner.blkno, seen};
}

Verdict Evictor::verdict_on(const Resident& block) {
  const BlockWord word = block.seen.word;
  const Verdict verdict =
      judge(block.file.key, word.written() && arena_.is_unlogged(block.file.key), word, block.seen.cell->stamp.load(), horizon_);
  const bool was_tried = arena_.block_slots().heat(block.seen.slot).load(std::memory_order_relaxed) & kTriedMark;
  if (verdict == Verdict::kKept && has_carrier_.load() && block.file.key.sub == 0 && !was_tried) return Verdict::kOnceCarried;
  if (verdict != Verdict::kWithResidue) return verdict;
  if (was_tried) return Verdict::kHeld;
  if ((arena_.entry(block.file.ref.index).flags.load() & (kFlagLocal | kFlagStored)) != kFlagLocal) return verdict;
  Doubt& doubt = doubts_[block.file.ref];
  if (doubt == Doubt::kDeniedEarlier) doubt = Doubt::kAskAgain;
  return doubt == Doubt::kUnasked ? Verdict::kSoon : Verdict::kHeld;
}

std::optional<uint32_t> Evictor::keep_residue(const Resident& block) {
  std::byte page[kBlockSize];
  if (!file_.read(block.seen.slot, page)) return {};
  auto residue = pg::residue_of(page, first_blkno(block.file.key) + block.blkno, horizon_.oldest_xid);
  return residue ? residues_.add(std::move(*residue), block.seen.cell->stamp.load()) : std::nullopt;
}

Verdict Evictor::try_to_evict(const Resident& block) {
  const std::optional<BlockWord> evicting = begin_evict(block.seen.word);
  if (!evicting || !block.seen.swap_in(*evicting)) return Verdict::kSoon;
  BlockCell& cell = *block.seen.cell;
  // Only this verdict counts, because an earlier write in place may have left the word unchanged.
  Verdict verdict = verdict_on(block);
  std::optional<uint32_t> residue = 0;
  if (verdict == Verdict::kWithResidue) {
    residue = keep_residue(block);
    verdict = residue ? Verdict::kNow : Verdict::kHeld;
    if (residue) ++evicted_unsettled_;
    else arena_.block_slots().heat(block.seen.slot).fetch_or(kTriedMark);
  }
  if (verdict != Verdict::kNow) {
    cell.word.store(cancel_evict(*evicting).raw);
    return verdict;
  }
  finish_eviction(block, *evicting, *residue);
  return verdict;
}

void Evictor::finish_eviction(const Resident& block, BlockWord evicting, uint32_t residue) {
  BlockCell& cell = *block.seen.cell;
  if (evicting.written()) cell.stamp.store(residue);  // An unwritten block keeps the residue with which it was fetched.
  cell.slot.store(static_cast<uint32_t>(++evicted_));
  cell.word.store(end_evict(evicting).raw);
  arena_.block_slots().give(block.seen.slot);
}

bool Evictor::take_to_carry(const Resident& block) {
  const MutexLock lock(mutex_);
  if (verdict_on(block) != Verdict::kOnceCarried) return false;
  arena_.block_slots().heat(block.seen.slot).fetch_or(kTriedMark);
  return true;
}

void Evictor::evict_if_equal(const Resident& block, ByteView stored, Lsn lsn) {
  const MutexLock lock(mutex_);
  const std::optional<BlockWord> evicting = begin_evict(block.seen.word);
  if (!evicting || !block.seen.swap_in(*evicting)) return;
  std::byte page[kBlockSize];
  if (!file_.read(block.seen.slot, page) || !is_as_stored(page, stored))
    return block.seen.cell->word.store(cancel_evict(*evicting).raw);
  horizon_lsn_.store(std::max(horizon_lsn_.load(), lsn.bytes()));
  ++evicted_carried_;
  finish_eviction(block, *evicting, 0);
}

void Evictor::tally(Census& census, Verdict verdict, uint8_t heat) {
  if (verdict == Verdict::kOnceCarried) {
    ++census.to_carry;
    verdict = Verdict::kSoon;
  }
  if (verdict == Verdict::kSoon || verdict == Verdict::kHeld) wants_horizon_.store(true, std::memory_order_relaxed);
  if (verdict < Verdict::kSoon) ++census.stay[static_cast<size_t>(verdict)];
  else if (verdict == Verdict::kSoon) ++census.soon;
  else if (heat == kUnread) ++census.unread;
  if (verdict >= Verdict::kSoon && heat >= kHot) ++census.hot;
}

bool Evictor::visit(uint32_t slot, Take take) {
  const std::optional<Resident> block = resident_of(arena_, slot);
  if (!block) return false;
  std::atomic<uint8_t>& byte = arena_.block_slots().heat(slot);
  const uint8_t before = byte.load(std::memory_order_relaxed);
  uint8_t heat = before & kHeatMask;
  Verdict verdict = verdict_on(*block);
  if (verdict > Verdict::kSoon && (heat == kCold || take == Take::kAny)) {
    verdict = try_to_evict(*block);
    if (verdict == Verdict::kNow) return has_changed_ = true;
  } else if (heat == kUnread ? ages_ || block->seen.word.written() : heat >= kHot && cools_) {
    heat = heat == kHottest ? kHot : kCold;
    byte.store(static_cast<uint8_t>((before & ~kHeatMask) | heat), std::memory_order_relaxed);
    has_changed_ = true;
  }
  tally(counting_, verdict, heat);
  return false;
}

bool Evictor::end_turn() {
  hand_ = 0;
  census_ = std::exchange(counting_, {});
  census_.stay[static_cast<size_t>(Verdict::kUnlogged)] += kept_.unlogged_slots();
  cools_ = census_.is_too_hot(file_.size() - std::min(file_.size(), kFullMargins * arena_.block_slots().head().margin.load()));
  const Clock::time_point now = Clock::now();
  ages_ = now - aged_at_ >= kUnreadGrace || census_.unread > file_.size() / 2;
  if (ages_) aged_at_ = now;
  return std::exchange(has_changed_, false) || cools_ || (ages_ && census_.unread > 0);
}

// Folds after the cache's contents have been replaced, or sooner if the arena is filling up.
void Evictor::fold_if_due() {
  constexpr uint64_t kFewestEvicted = 1 << 16;
  const uint64_t due =
      arena_.percent_used() < 50 ? std::max(uint64_t{2} * file_.size(), kFewestEvicted) : arena_.header().unit_count / 16;
  if (evicted_.load() >= folded_at_evicted_.load() + due) fold();
}

void Evictor::fold() {
  chunks_folded_ += fold_chunks(arena_, residues_);
  folded_at_evicted_.store(evicted_.load());
}

uint32_t Evictor::evict(uint32_t slots, Take take) {
  if (arena_.percent_used() >= 70) fold_if_due();
  const MutexLock lock(mutex_);
  const Clock::time_point began = Clock::now();
  if (take == Take::kCold && began < rests_until_) return 0;
  has_changed_ |= hand_ != 0;  // Slots that the sweep has passed may have changed since the last call.
  uint32_t freed = kept_.give_up(slots);  // Saved blocks that have not been used since the start are the coldest.
  evicted_ += freed;
  for (int turns = 0; freed < slots;) {
    if (hand_ < file_.end()) {
      freed += visit(hand_++, take);
    } else if (!end_turn() || ++turns == kTurnsMax) {
      rests_until_ = Clock::now() + kRestPerWork * (Clock::now() - began);
      break;
    }
  }
  return freed;
}

bool Evictor::may_leave(const Resident& block) {
  const MutexLock lock(mutex_);
  return verdict_on(block) > Verdict::kSoon;
}

bool Evictor::evict(const Resident& block) {
  const MutexLock lock(mutex_);
  return try_to_evict(block) == Verdict::kNow;
}

Census Evictor::census() const {
  const MutexLock lock(mutex_);
  return census_;
}

void Evictor::count() {
  constexpr uint32_t kSlotsPerLock = 4096;
  Census census;
  for (uint32_t slot = 0; slot < file_.end();) {
    const MutexLock lock(mutex_);
    for (const uint32_t end = std::min(file_.end(), slot + kSlotsPerLock); slot < end; ++slot)
      if (const auto block = resident_of(arena_, slot))
        tally(census, verdict_on(*block), arena_.block_slots().heat(slot).load() & kHeatMask);
  }
  const MutexLock lock(mutex_);
  census_ = census;
  census_.stay[static_cast<size_t>(Verdict::kUnlogged)] += kept_.unlogged_slots();
  for (size_t i = 0; i < census.stay.size(); ++i)
    // The sweep in progress may have been paused for long.
    counting_.stay[i] = std::min(counting_.stay[i], census.stay[i]);
}

void Evictor::advance(const Horizon& horizon) {
  const MutexLock lock(mutex_);
  // Must be published before any block is evicted under this horizon.
  horizon_lsn_.store(std::max(horizon_lsn_.load(), horizon.lsn.bytes()));
  if (horizon.settled_below != horizon_.settled_below) {
    residues_.drop_settled(horizon);
    std::erase_if(doubts_, [](const auto& doubt) { return doubt.second == Doubt::kDeniedEarlier; });
  }
  std::erase_if(doubts_, [this](const auto& doubt) { return !arena_.is_alive(doubt.first); });
  for (auto& [file, doubt] : doubts_)
    if (doubt == Doubt::kDenied) doubt = Doubt::kDeniedEarlier;
  horizon_ = horizon;
  rests_until_ = {};
}

std::vector<Arena::Named> Evictor::files_in_doubt() const {
  const MutexLock lock(mutex_);
  std::vector<Arena::Named> files;
  for (const auto& [ref, doubt] : doubts_)
    if (const Arena::Named file = arena_.named(ref.index);
        file.ref == ref && (doubt == Doubt::kUnasked || doubt == Doubt::kAskAgain))
      files.push_back(file);
  return files;
}

void Evictor::note_stored(EntryRef file, bool is_stored) {
  const MutexLock lock(mutex_);
  rests_until_ = {};
  if (!is_stored) {
    doubts_[file] = Doubt::kDenied;
  } else if (const TriedShapeLock shape(arena_, file); shape) {
    arena_.entry(file.index).flags.fetch_or(kFlagStored);
    doubts_.erase(file);
  }
}

Heat Evictor::heat_of_return(const SeenBlock& absent) const {
  const bool has_left = absent.word.state() == BlockState::kAbsent && absent.slot != 0;
  return has_left && static_cast<uint32_t>(evicted_.load()) - absent.slot < file_.size() / 2 ? kCold : kUnread;
}

}  // namespace helium::vfs
