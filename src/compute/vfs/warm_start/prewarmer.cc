#include "compute/vfs/warm_start/prewarmer.h"

#include <bit>

#include "common/base/log.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {

void Prewarmer::start(PageSource* source, HotBlocks hot) {
  listed_ = hot.blocks();
  state_ = PrewarmState::kRunning;
  thread_ = std::jthread([this, source, hot = std::move(hot)](const std::stop_token& stop) {
    log_progress("prewarm started");
    const PrewarmState end = run(*source, hot, stop);
    if (stop.stop_requested()) return;
    log_progress(end == PrewarmState::kDone ? "prewarm finished" : "prewarm stopped because the cache is nearly full");
    state_ = end;
  });
}

void Prewarmer::start_small_relations(PageSource* source, std::vector<RelationId> relations) {
  small_relations_thread_ =
      std::jthread([this, source, relations = std::move(relations)] { run_small_relations(*source, relations); });
}

void Prewarmer::log_progress(const char* message) const {
  log::info(message, {{"blocks", done_.load()}, {"of", listed_.load()}, {"fetched", fetched_.load()}});
}

PrewarmState Prewarmer::run(PageSource& source, const HotBlocks& hot, const std::stop_token& stop) {
  using Clock = std::chrono::steady_clock;
  constexpr Clock::duration kLogInterval = std::chrono::seconds(10), kMaxBackoff = std::chrono::milliseconds(200);
  constexpr int kBackoffFactor = 3;
  const uint64_t evicted = evictor_.evicted_for_space();
  uint32_t last_seq = arena_.header().request_seq.load();
  Clock::time_point last_log = Clock::now();
  for (const HotFork& fork : hot.forks) {
    const bool is_known = make_known(fork.id, request_sizes(source, fork.id));
    for (const auto& [chunk, bits] : fork.chunks) {
      if (stop.stop_requested()) return PrewarmState::kRunning;
      if (is_full(evicted)) return PrewarmState::kFull;
      const Clock::time_point start_time = Clock::now();
      if (is_known)
        fetched_ += store_pages(request_blocks(source, fork.id.fork(fork.fork), chunk, bits, Priority::kPrefetch),
                                fork.is_hot ? kHot : kCold);
      done_ += static_cast<uint64_t>(std::popcount(bits));
      if (const uint32_t now = arena_.header().request_seq.load(); std::exchange(last_seq, now) != now)
        std::this_thread::sleep_for(std::min(kBackoffFactor * (Clock::now() - start_time), kMaxBackoff));
      if (start_time - last_log < kLogInterval) continue;
      last_log = start_time;
      log_progress("prewarm in progress");
    }
  }
  return PrewarmState::kDone;
}

void Prewarmer::run_small_relations(PageSource& source, const std::vector<RelationId>& relations) {
  constexpr uint32_t kSmallBlocks = 4 * kChunkBlocks;
  const uint64_t evicted = evictor_.evicted_for_space();
  if (is_full(evicted)) return;
  std::vector<std::future<Result<ForkSizes>>> sizes;
  for (const RelationId& id : relations) sizes.push_back(request_sizes(source, id));
  std::vector<PendingFetch> pending;
  for (size_t i = 0; i < relations.size(); ++i) {
    const BlockFile fork = relations[i].fork(pg::Fork::kMain);
    const EntryRef file = make_known(relations[i], std::move(sizes[i])) ? arena_.find(key_of(fork, 0)) : EntryRef();
    const uint64_t blocks = file ? arena_.size(file) / kBlockSize : 0;
    for (uint32_t chunk = 0; blocks <= kSmallBlocks && chunk * kChunkBlocks < blocks; ++chunk)
      pending.push_back(request_blocks(source, fork, chunk, ~uint64_t{0}, Priority::kAwaited));
  }
  for (PendingFetch& each : pending) {
    if (!is_full(evicted)) store_pages(std::move(each), kCold);
  }
}

bool Prewarmer::is_full(uint64_t evicted_before) const {
  return evictor_.evicted_for_space() != evicted_before ||
         blocks_.size() >= uint64_t{arena_.block_slots().free()} + disk_space_.budget() / 4 * 3;
}

std::future<Result<ForkSizes>> Prewarmer::request_sizes(PageSource& source, const RelationId& id) const {
  if (inspector_.is_known(id.fork(pg::Fork::kMain))) return {};
  return callback_to_future<Result<ForkSizes>>(
      [&](auto done) { source.request_rel_info(id.spcnode, id.dbnode, id.relnode, Lsn(), done); });
}

bool Prewarmer::make_known(const RelationId& id, std::future<Result<ForkSizes>> pending) {
  if (!pending.valid()) return true;
  const Result<ForkSizes> sizes = pending.get();
  if (!sizes || !(*sizes)[0] || (*sizes)[static_cast<size_t>(pg::Fork::kInit)]) return false;
  const EntryKey key = relation_key(id.spcnode, id.dbnode, id.relnode);
  const EntryRef relation = arena_.find_or_add(key);
  return relation && files_.make_relation_known({relation, key}, *sizes, {});
}

Prewarmer::PendingFetch Prewarmer::request_blocks(PageSource& source, const BlockFile& fork, uint32_t chunk,
                                                  uint64_t bits, Priority priority) {
  const EntryKey key = key_of(fork, chunk / kChunksPerFile);
  const EntryRef file = arena_.find(key);
  PendingFetch pending;
  std::vector<uint32_t> blknos;
  Lsn required;
  for (; file && bits != 0; bits &= bits - 1) {
    const uint32_t blkno = chunk * kChunkBlocks + static_cast<uint32_t>(std::countr_zero(bits)),
                   blkno_in_segment = blkno % kSegmentBlocks;
    if (blkno_in_segment >= arena_.size(file) / kBlockSize) break;
    const BlockSnapshot snapshot = arena_.touch_state(arena_.entry(file.index), blkno_in_segment);
    // A removed file's cells are reused, so the snapshot is this file's only if the file still exists after it was
    // taken.
    if (snapshot.cell == nullptr || snapshot.plan() != ReadPlan::kFetch || !arena_.is_alive(file)) continue;
    pending.tickets[blkno] = {{file, key}, blkno_in_segment, snapshot};
    required = std::max(required, files_.not_modified_since(pending.tickets[blkno]));
    blknos.push_back(blkno);
  }
  pending.pages = callback_to_future<PagesByBlock>(
      [&](auto done) { collect_pages(source, fork, blknos, required, priority, done); });
  return pending;
}

uint64_t Prewarmer::store_pages(PendingFetch pending, Heat heat) {
  const PagesByBlock pages = pending.pages.get();
  std::vector<Fill> fills;
  for (const auto& [blkno, page] : pages) {
    if (page && page->size() == kBlockSize) fills.push_back({&pending.tickets.at(blkno), *page});
  }
  files_.fill_all(fills);
  uint64_t filled = 0;
  for (const Fill& each : fills) {
    if (each.outcome != FillOutcome::kFilled) continue;
    ++filled;
    if (const BlockSnapshot now = arena_.read_state(arena_.entry(each.ticket->file.ref.index), each.ticket->blkno);
        now.plan() == ReadPlan::kRead)
      arena_.block_slots().heat(now.slot).store(heat);
  }
  return filled;
}

}  // namespace helium::vfs
