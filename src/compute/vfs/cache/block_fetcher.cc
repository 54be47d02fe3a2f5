#include "compute/vfs/cache/block_fetcher.h"

#include <errno.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

// Blocks per request. Storage works on several requests in parallel, while PostgreSQL reads the blocks of the first.
constexpr uint32_t kFlightBlocks = 64;
constexpr uint32_t kWindowBlocksMax = 512;
constexpr uint32_t kAheadInFlightMax = 1024;
constexpr uint32_t kAheadBlocksMax = 4096;  // Limit on prefetched blocks that are in flight or unread.
constexpr size_t kStreamFilesMax = 4096;
// After this time, a prefetched block no longer counts as unread.
constexpr std::chrono::milliseconds kUnreadCounts{500};
constexpr std::chrono::milliseconds kCrampedPause{100};

}  // namespace

// --- Limits ---

// Returns whether slots are so scarce that a prefetch would find none, or would take one that is needed.
bool BlockFetcher::is_cramped() const { return arena_.header().disk_full.load() != 0 || Clock::now() < cramped_until_; }

uint32_t BlockFetcher::ahead_max() const { return is_cramped() ? 0 : std::min(room_.budget() / 8, kAheadBlocksMax); }

uint32_t BlockFetcher::room_ahead() {
  const uint32_t most = ahead_max();
  const auto taken = [this]() REQUIRES(mutex_) { return ahead_in_flight_ + static_cast<uint32_t>(unread_.size()); };
  if (taken() + kWindowBlocksMax > most) {
    std::erase_if(unread_, [slots = arena_.block_slots(), now = Clock::now()](const Unread& each) {
      const BlockSlots::Owner owner = slots.owner(each.slot);
      return (slots.heat(each.slot).load(std::memory_order_relaxed) & kFetchedMark) == 0 ||
             block_id(owner.entry, owner.blkno) != each.block || now - each.since > kUnreadCounts;
    });
  }
  return std::min(most - std::min(most, taken()), kAheadInFlightMax - ahead_in_flight_);
}

// A window gets half of the remaining prefetch allowance, so that some is always left for another stream.
uint32_t BlockFetcher::window_max() { return std::min(room_ahead() / 2, kWindowBlocksMax); }

// --- Requests ---

ReadStreams& BlockFetcher::streams_of(const Arena::Named& file) {
  if (streams_.size() >= kStreamFilesMax) streams_.clear();
  return streams_[file.ref.index];
}

bool BlockFetcher::board(Flights& flights, const Arena::Named& file, uint32_t blkno, Priority priority) {
  const BlockId id = block_id(file.ref.index, blkno);
  if (uint64_t{blkno} * kBlockSize >= arena_.size(file.ref)) return false;
  if (const auto other = flights_.find(id); other != flights_.end())
    if (priority == Priority::kAhead || !other->second->is_overdue()) return false;
  const SeenBlock seen = arena_.touch(arena_.entry(file.ref.index), blkno);
  if (seen.cell == nullptr || seen.plan() != ReadPlan::kFetch) return false;
  if (!arena_.is_alive(file.ref)) return false;  // Checked after reading the word, to be sure that it was this file's.
  if (flights.empty() || flights.back()->priority != priority || flights.back()->tickets.size() == kFlightBlocks)
    flights.emplace_back(std::make_shared<Flight>())->priority = priority;
  flights.back()->tickets.push_back({file, blkno, seen});
  flights_[id] = flights.back().get();
  ++(priority == Priority::kAhead ? ahead_ : wanted_);
  if (priority == Priority::kAhead) ++ahead_in_flight_;
  return true;
}

void BlockFetcher::board_window(Flights& flights, const Arena::Named& file, BlockRange window) {
  bool has_middle = false;
  for (uint32_t blkno = window.first; blkno < window.end(); ++blkno)
    if (board(flights, file, blkno, Priority::kAhead) && blkno >= window.middle() && !std::exchange(has_middle, true))
      flights.back()->middles.push_back(blkno);
}

void BlockFetcher::fetch(const Waiter& waiter, const Arena::Named& file, BlockRange read) {
  const BlockId id = block_id(file.ref.index, read.first);
  Flights flights;
  MutexLock lock(mutex_);
  const bool was_asked_for = flights_.contains(id) && arena_.look(arena_.entry(file.ref.index), read.first).plan() != ReadPlan::kRead;
  read.count = std::max(1u, std::min({read.count, kFlightBlocks, ahead_max() / 2}));
  if (board(flights, file, read.first, Priority::kAwaited)) {
    for (uint32_t blkno = read.first + 1; blkno < read.end(); ++blkno) board(flights, file, blkno, Priority::kAwaited);
  } else if (!was_asked_for) {
    lock.unlock();
    // The block is no longer absent, or is being filled or evicted. The process checks it again.
    const bool is_full = arena_.touch_cell(arena_.entry(file.ref.index), read.first) == nullptr && arena_.is_alive(file.ref);
    return mail_.reply(waiter, is_full ? ENOSPC : 0);
  }
  waiters_.emplace(id, waiter);
  ReadStreams& streams = streams_of(file);
  board_window(flights, file, was_asked_for ? streams.on_reached(read.first, window_max()) : streams.on_miss(read, window_max()));
  lock.unlock();
  send(flights);
}

void BlockFetcher::take_hints(const Arena::Named& file, std::vector<BlockRange> hints) {
  std::ranges::sort(hints, {}, &BlockRange::first);
  Flights flights;
  {
    const MutexLock lock(mutex_);
    for (const BlockRange hint : hints)
      if (hint.count == 0) board_window(flights, file, streams_of(file).on_reached(hint.first, window_max()));
    uint32_t room = room_ahead();
    for (const BlockRange hint : hints)
      for (uint32_t blkno = hint.first; blkno < hint.end() && room > 0; ++blkno)
        room -= board(flights, file, blkno, Priority::kAhead);
  }
  send(flights);
}

void BlockFetcher::release_overdue() {
  const MutexLock lock(mutex_);
  std::erase_if(waiters_, [this](const auto& waiting) REQUIRES(mutex_) {
    const bool is_overdue = flights_.at(waiting.first)->is_overdue();
    if (is_overdue) mail_.reply(waiting.second, EAGAIN);
    return is_overdue;
  });
}

void BlockFetcher::send(const Flights& flights) {
  for (const std::shared_ptr<Flight>& flight : flights) {
    const EntryKey& key = flight->tickets.front().file.key;
    std::vector<uint32_t> blknos;
    Lsn not_modified_since;
    for (const FillTicket& ticket : flight->tickets) {
      blknos.push_back(first_blkno(key) + ticket.blkno);
      not_modified_since = std::max(not_modified_since, files_.not_modified_since(ticket));
    }
    owed_ += blknos.size();
    source_->ask_pages(block_file(key), std::move(blknos), not_modified_since, flight->priority,
                       [this, flight](std::span<const FetchedPage> pages) {
                         land(*flight, pages);
                         owed_ -= pages.size();
                       });
  }
}

// --- Responses ---

std::vector<Fill> BlockFetcher::fills_of(const Flight& flight, std::span<const FetchedPage> pages) {
  const uint32_t base = first_blkno(flight.tickets.front().file.key);
  std::vector<Fill> fills;
  fills.reserve(pages.size());
  const MutexLock lock(mutex_);
  for (const auto& [blkno, page] : pages) {
    const auto ticket = std::ranges::find(flight.tickets, blkno - base, &FillTicket::blkno);
    CHECK(ticket != flight.tickets.end());
    Fill& fill = fills.emplace_back();
    fill.ticket = &*ticket;
    fill.need = waiters_.contains(block_id(*ticket)) ? Need::kUrgent : Need::kPassing;
    fill.marks = kFetchedMark;
    if (std::ranges::count(flight.middles, ticket->blkno) != 0) fill.marks |= kMiddleMark;
    if (!page) fill.outcome = fail(page.error());
    else if (page->size() == kBlockSize) fill.page = *page;
    else fill.outcome = fail(ErrorCode::kCorrupt, "storage returned a page with an invalid size of " + std::to_string(page->size()) + " bytes");
  }
  return fills;
}

void BlockFetcher::land(const Flight& flight, std::span<const FetchedPage> pages) {
  std::vector<Fill> fills = fills_of(flight, pages);
  files_.fill_all(fills);
  Replies replies;
  {
    const MutexLock lock(mutex_);
    for (const Fill& fill : fills) settle(flight, fill, replies);
  }
  for (const auto& [waiter, error] : replies) mail_.reply(waiter, error);
}

void BlockFetcher::settle(const Flight& flight, const Fill& fill, Replies& replies) {
  const FillTicket& ticket = *fill.ticket;
  const BlockId id = block_id(ticket);
  const bool is_ahead = flight.priority == Priority::kAhead;
  const bool is_unchanged = ticket.seen.cell->word.load() == ticket.seen.word.raw;
  // A failure for a block that has been removed or changed is not an error. Its waiters check the block again, because
  // they may be waiting for a newer block in the same position.
  const bool has_failed = !fill.outcome && arena_.is_alive(ticket.file.ref) && (is_unchanged || !fill.page.empty());
  if (is_ahead) --ahead_in_flight_;
  if (!fill.outcome) {
    errors_ += has_failed;
  } else if (*fill.outcome == FillOutcome::kFilled) {
    ++filled_;
    if (is_ahead) unread_.push_back({id, *fill.slot, Clock::now()});
  } else {
    ++void_;
    if (is_unchanged) cramped_until_ = Clock::now() + kCrampedPause;
  }

  const auto latest = flights_.find(id);
  if (latest == flights_.end()) return;
  if (latest->second == &flight) flights_.erase(latest);
  else if (fill.outcome != FillOutcome::kFilled) return;  // The later request replies to the waiters.
  const auto [first, end] = waiters_.equal_range(id);
  const int error = !has_failed ? 0 : is_ahead ? EAGAIN : Mailboxes::errno_of(fill.outcome.error());
  // A base backup holds no lock, so it may request a block that storage has dropped before PostgreSQL has.
  const bool is_missing = error == EIO && fill.outcome.error().code == ErrorCode::kNotFound;
  const auto expects_it = [&](const auto& waiting) { return is_missing && waiting.second.is_backup; };
  const bool is_unexpected = !std::all_of(first, end, expects_it);
  if (is_unexpected && has_failed && !is_ahead && fill.outcome.error().code != ErrorCode::kCanceled)
    log::warn("could not fetch a block from storage", {{"file", name_of(ticket.file.key)}, {"blkno", ticket.blkno}, {"error", fill.outcome.error()}});
  for (auto each = first; each != end; ++each) replies.emplace_back(each->second, expects_it(*each) ? ENOENT : error);
  waiters_.erase(first, end);
}

void BlockFetcher::add_metrics(CacheMetrics& metrics) const {
  const MutexLock lock(mutex_);
  metrics.blocks_wanted = wanted_;
  metrics.blocks_readahead = ahead_;
  metrics.blocks_filled = filled_;
  metrics.fills_void = void_;
  metrics.fetch_errors += errors_;
}

}  // namespace helium::vfs
