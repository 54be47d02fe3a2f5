#include "compute/vfs/cache/block_fetcher.h"

#include <errno.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "compute/vfs/shared/file_names.h"
#include "compute/vfs/shared/index_order.h"

namespace helium::vfs {
namespace {

// Blocks per request. Storage works on several requests in parallel, while PostgreSQL reads the blocks of the first.
constexpr uint32_t kBlocksPerRequest = 64;
// The next three limits are for each shard, so that one scan keeps all shards busy.
constexpr uint32_t kWindowBlocksMax = 512;
constexpr uint32_t kMaxPrefetchInFlight = 1024;
constexpr uint32_t kMaxPrefetchedBlocks = 4096;  // Limit on prefetched blocks that are in flight or unread.
constexpr size_t kStreamFilesMax = 4096;
// A prefetched block that nobody has read for this long no longer counts against kMaxPrefetchedBlocks.
constexpr std::chrono::milliseconds kUnreadExpiry{500};
constexpr std::chrono::milliseconds kPrefetchPause{100};

}  // namespace

// --- Limits ---

// Returns whether the cache has so few free slots that a prefetched block would get none, or would take one that a
// waiting read or write needs.
bool BlockFetcher::is_short_of_slots() const {
  return arena_.header().disk_full.load() != 0 || Clock::now() < prefetch_paused_until_;
}

uint32_t BlockFetcher::prefetch_limit() const {
  return is_short_of_slots() ? 0 : std::min(disk_space_.budget() / 8, kMaxPrefetchedBlocks * source_->shard_count());
}

uint32_t BlockFetcher::prefetch_allowance() {
  const uint32_t limit = prefetch_limit(), shards = source_->shard_count();
  const auto used = [this]() REQUIRES(mutex_) { return prefetch_in_flight_ + static_cast<uint32_t>(unread_.size()); };
  if (used() + kWindowBlocksMax * shards > limit) {
    std::erase_if(unread_, [slots = arena_.block_slots(), now = Clock::now()](const UnreadBlock& each) {
      const BlockSlots::Owner owner = slots.owner(each.slot);
      return (slots.heat(each.slot).load(std::memory_order_relaxed) & kFetchedMark) == 0 ||
             block_id(owner.entry, owner.blkno) != each.block || now - each.since > kUnreadExpiry;
    });
  }
  return std::min(limit - std::min(limit, used()), kMaxPrefetchInFlight * shards - prefetch_in_flight_);
}

// Returns the largest allowed readahead window, in blocks. It is half of what may still be prefetched, so that one
// sequential scan always leaves some for another.
uint32_t BlockFetcher::max_window_size() {
  return std::min(prefetch_allowance() / 2, kWindowBlocksMax * source_->shard_count());
}

// --- Requests ---

ReadStreams& BlockFetcher::streams_of(const Arena::KeyedEntry& file) {
  if (streams_.size() >= kStreamFilesMax) streams_.clear();
  return streams_[file.ref.index];
}

bool BlockFetcher::add_block(Requests& requests, const Arena::KeyedEntry& file, uint32_t blkno, Priority priority) {
  const BlockId id = block_id(file.ref.index, blkno);
  if (uint64_t{blkno} * kBlockSize >= arena_.size(file.ref)) return false;
  if (const auto other = in_flight_.find(id); other != in_flight_.end())
    if (priority == Priority::kPrefetch || !other->second->is_overdue()) return false;
  const BlockSnapshot snapshot = arena_.touch_state(arena_.entry(file.ref.index), blkno);
  if (snapshot.cell == nullptr || snapshot.plan() != ReadPlan::kFetch) return false;
  // The memory for a removed file's block states is reused for other files. So `snapshot` is known to describe this
  // file's block only if the file still exists now, after the snapshot was taken.
  if (!arena_.is_alive(file.ref)) return false;
  if (requests.empty() || requests.back()->priority != priority || requests.back()->tickets.size() == kBlocksPerRequest)
    requests.emplace_back(std::make_shared<Request>())->priority = priority;
  requests.back()->tickets.push_back({file, blkno, snapshot});
  in_flight_[id] = requests.back().get();
  ++(priority == Priority::kPrefetch ? blocks_prefetched_ : blocks_awaited_);
  if (priority == Priority::kPrefetch) ++prefetch_in_flight_;
  return true;
}

void BlockFetcher::add_window(Requests& requests, const Arena::KeyedEntry& file, BlockRange window) {
  bool has_trigger = false;
  for (uint32_t blkno = window.first; blkno < window.end(); ++blkno) {
    if (!add_block(requests, file, blkno, Priority::kPrefetch)) continue;
    requests.back()->is_readahead = true;
    if (blkno >= window.middle() && !std::exchange(has_trigger, true))
      requests.back()->readahead_triggers.push_back(blkno);
  }
}

// These blocks may never be read, so they get only space that nothing else needs.
void BlockFetcher::add_neighbors(Requests& requests, const Arena::KeyedEntry& file, BlockRange neighbors) {
  if (neighbors.count == 0 || !disk_space_.is_below_half_of_budget() || max_window_size() < 8 * neighbors.count) return;
  for (uint32_t blkno = neighbors.first; blkno < neighbors.end(); ++blkno)
    if (add_block(requests, file, blkno, Priority::kPrefetch)) requests.back()->is_for_neighbors = true;
}

void BlockFetcher::fetch(const Waiter& waiter, const Arena::KeyedEntry& file, BlockRange read) {
  const BlockId id = block_id(file.ref.index, read.first);
  Requests requests;
  MutexLock lock(mutex_);
  const bool was_requested =
      in_flight_.contains(id) && arena_.read_state(arena_.entry(file.ref.index), read.first).plan() != ReadPlan::kRead;
  read.count = std::max(1u, std::min({read.count, kBlocksPerRequest, prefetch_limit() / 2}));
  if (add_block(requests, file, read.first, Priority::kAwaited)) {
    for (uint32_t blkno = read.first + 1; blkno < read.end(); ++blkno)
      add_block(requests, file, blkno, Priority::kAwaited);
  } else if (!was_requested) {
    lock.unlock();
    // No fetch was started. Either the arena has no space for the block's state (ENOSPC), or the block is no longer
    // absent or is being filled or evicted. In the latter cases, the reply 0 makes the process check the block again.
    const bool is_full =
        arena_.touch_cell(arena_.entry(file.ref.index), read.first) == nullptr && arena_.is_alive(file.ref);
    return mailboxes_.reply(waiter, is_full ? ENOSPC : 0);
  }
  waiters_.emplace(id, waiter);
  ReadStreams& streams = streams_of(file);
  const BlockRange window =
      was_requested ? streams.on_prefetch_hit(read.first, max_window_size()) : streams.on_miss(read, max_window_size());
  add_window(requests, file, window);
  if (!was_requested && requests.size() == 1)
    add_neighbors(requests, file, streams.neighbors_of(read.first, arena_.size(file.ref) / kBlockSize));
  lock.unlock();
  send(requests);
  files_.advise_read(file.ref, window);
}

void BlockFetcher::handle_hints(const Arena::KeyedEntry& file, std::vector<BlockRange> hints) {
  std::ranges::sort(hints, {}, &BlockRange::first);
  std::vector<BlockRange> windows;
  Requests requests;
  {
    const MutexLock lock(mutex_);
    for (const BlockRange hint : hints)
      if (hint.count == 0)
        add_window(requests, file,
                   windows.emplace_back(streams_of(file).on_prefetch_hit(hint.first, max_window_size())));
    uint32_t allowance = prefetch_allowance();
    for (const BlockRange hint : hints)
      for (uint32_t blkno = hint.first; blkno < hint.end() && allowance > 0; ++blkno)
        allowance -= add_block(requests, file, blkno, Priority::kPrefetch);
  }
  send(requests);
  for (const BlockRange window : windows) files_.advise_read(file.ref, window);
}

void BlockFetcher::release_overdue() {
  const MutexLock lock(mutex_);
  std::erase_if(waiters_, [this](const auto& waiting) REQUIRES(mutex_) {
    const bool is_overdue = in_flight_.at(waiting.first)->is_overdue();
    if (is_overdue) mailboxes_.reply(waiting.second, EAGAIN);
    return is_overdue;
  });
}

void BlockFetcher::send(const Requests& requests) {
  for (const std::shared_ptr<Request>& request : requests) {
    const EntryKey& key = request->tickets.front().file.key;
    std::vector<uint32_t> blknos;
    Lsn not_modified_since;
    for (const FillTicket& ticket : request->tickets) {
      blknos.push_back(first_blkno(key) + ticket.blkno);
      not_modified_since = std::max(not_modified_since, files_.not_modified_since(ticket));
    }
    outstanding_ += blknos.size();
    source_->request_pages(block_file(key), std::move(blknos), not_modified_since, request->priority,
                           [this, request](std::span<const FetchedPage> pages) {
                             handle_response(*request, pages);
                             outstanding_ -= pages.size();
                           });
  }
}

// --- Responses ---

std::vector<Fill> BlockFetcher::make_fills(const Request& request, std::span<const FetchedPage> pages) {
  const uint32_t base = first_blkno(request.tickets.front().file.key);
  std::vector<Fill> fills;
  fills.reserve(pages.size());
  const MutexLock lock(mutex_);
  for (const auto& [blkno, page] : pages) {
    const auto ticket = std::ranges::find(request.tickets, blkno - base, &FillTicket::blkno);
    CHECK(ticket != request.tickets.end());
    Fill& fill = fills.emplace_back();
    fill.ticket = &*ticket;
    fill.need = waiters_.contains(block_id(*ticket)) ? SlotPriority::kUrgent : SlotPriority::kEvictable;
    fill.marks = kFetchedMark;
    if (std::ranges::count(request.readahead_triggers, ticket->blkno) != 0) fill.marks |= kReadaheadMark;
    if (!page)
      fill.outcome = fail(page.error());
    else if (page->size() == kBlockSize)
      fill.page = *page;
    else
      fill.outcome = fail(ErrorCode::kCorrupt,
                          "storage returned a page with an invalid size of " + std::to_string(page->size()) + " bytes");
  }
  return fills;
}

void BlockFetcher::handle_response(const Request& request, std::span<const FetchedPage> pages) {
  std::vector<Fill> fills = make_fills(request, pages);
  files_.fill_all(fills);
  Replies replies;
  {
    const MutexLock lock(mutex_);
    for (const Fill& fill : fills) finish_block(request, fill, replies);
  }
  for (const auto& [waiter, error] : replies) mailboxes_.reply(waiter, error);
  for (const Fill& fill : fills)
    if (request.is_readahead && fill.slot)
      scans_.on_fetched(fill.ticket->file, fill.ticket->blkno, fill.ticket->snapshot.word);
}

void BlockFetcher::finish_block(const Request& request, const Fill& fill, Replies& replies) {
  const FillTicket& ticket = *fill.ticket;
  const BlockId id = block_id(ticket);
  const bool is_prefetch = request.priority == Priority::kPrefetch;
  const bool is_unchanged = ticket.snapshot.cell->word.load() == ticket.snapshot.word.raw;
  // A failed fetch is not an error if the block has been removed or changed since the request. The waiting processes
  // then get a normal reply and check the block again. They may even be waiting for a block of a newer file, which has
  // reused the removed file's entry index in the arena.
  const bool has_failed = !fill.outcome && arena_.is_alive(ticket.file.ref) && (is_unchanged || !fill.page.empty());
  if (is_prefetch) --prefetch_in_flight_;
  if (!fill.outcome) {
    errors_ += has_failed;
  } else if (*fill.outcome == FillOutcome::kFilled) {
    ++blocks_filled_;
    if (!is_prefetch && request.tickets.size() == 1 && may_be_btree_leaf(fill.page.data()))
      streams_of(ticket.file).on_leaf_fetched();
    if (is_prefetch && !request.is_for_neighbors) unread_.push_back({id, *fill.slot, Clock::now()});
  } else {
    ++fills_discarded_;
    if (is_unchanged) prefetch_paused_until_ = Clock::now() + kPrefetchPause;
  }

  const auto latest = in_flight_.find(id);
  if (latest == in_flight_.end()) return;
  if (latest->second == &request)
    in_flight_.erase(latest);
  else if (fill.outcome != FillOutcome::kFilled)
    return;  // A newer request for this block is in flight, and its completion will reply to the waiters.
  const auto [first, end] = waiters_.equal_range(id);
  const int error = !has_failed ? 0 : is_prefetch ? EAGAIN : Mailboxes::errno_of(fill.outcome.error());
  // A base backup takes no relation locks. So it may request a block whose drop or truncation storage has already
  // applied from WAL, while PostgreSQL has not changed the local file yet.
  const bool is_missing = error == EIO && fill.outcome.error().code == ErrorCode::kNotFound;
  const auto expects_missing = [&](const auto& waiting) { return is_missing && waiting.second.is_backup; };
  const bool is_unexpected = !std::all_of(first, end, expects_missing);
  if (is_unexpected && has_failed && !is_prefetch && fill.outcome.error().code != ErrorCode::kCanceled)
    log::warn("could not fetch a block from storage",
              {{"file", cache_path_of(ticket.file.key)}, {"blkno", ticket.blkno}, {"error", fill.outcome.error()}});
  for (auto each = first; each != end; ++each)
    replies.emplace_back(each->second, expects_missing(*each) ? ENOENT : error);
  waiters_.erase(first, end);
}

void BlockFetcher::add_metrics(CacheMetrics& metrics) const {
  const MutexLock lock(mutex_);
  metrics.blocks_awaited = blocks_awaited_;
  metrics.blocks_readahead = blocks_prefetched_;
  metrics.blocks_filled = blocks_filled_;
  metrics.fills_discarded = fills_discarded_;
  metrics.fetch_errors += errors_;
}

}  // namespace helium::vfs
