#include "compute/vfs/warm_start/prewarmer.h"

#include <bit>

#include "common/base/log.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {

void Prewarmer::start(PageSource* source, HotBlocks hot) {
  listed_ = hot.blocks();
  state_ = PrewarmState::kRunning;
  thread_ = std::jthread([this, source, hot = std::move(hot)](const std::stop_token& stop) {
    tell_log("prewarm started");
    const PrewarmState end = run(*source, hot, stop);
    if (stop.stop_requested()) return;
    tell_log(end == PrewarmState::kDone ? "prewarm finished" : "prewarm stopped because the cache is nearly full");
    state_ = end;
  });
}

void Prewarmer::start_whole(PageSource* source, std::vector<RelationId> relations) {
  whole_thread_ = std::jthread([this, source, relations = std::move(relations)] { run_whole(*source, relations); });
}

void Prewarmer::tell_log(const char* what) const {
  log::info(what, {{"blocks", done_.load()}, {"of", listed_.load()}, {"fetched", fetched_.load()}});
}

PrewarmState Prewarmer::run(PageSource& source, const HotBlocks& hot, const std::stop_token& stop) {
  using Clock = std::chrono::steady_clock;
  constexpr Clock::duration kLogInterval = std::chrono::seconds(10), kRestMax = std::chrono::milliseconds(200);
  constexpr int kRestPerFetch = 3;
  const uint64_t evicted = evictor_.evicted();
  uint32_t bell = arena_.header().doorbell.load();
  Clock::time_point logged = Clock::now();
  for (const HotFork& fork : hot.forks) {
    const bool is_known = make_known(fork.id, ask_sizes(source, fork.id));
    for (const auto& [chunk, bits] : fork.chunks) {
      if (stop.stop_requested()) return PrewarmState::kRunning;
      if (is_full(evicted)) return PrewarmState::kFull;
      const Clock::time_point began = Clock::now();
      if (is_known) fetched_ += land(ask(source, fork.id.fork(fork.fork), chunk, bits, Priority::kAhead), fork.is_hot ? kHot : kCold);
      done_ += static_cast<uint64_t>(std::popcount(bits));
      if (const uint32_t now = arena_.header().doorbell.load(); std::exchange(bell, now) != now)
        std::this_thread::sleep_for(std::min(kRestPerFetch * (Clock::now() - began), kRestMax));
      if (began - logged < kLogInterval) continue;
      logged = began;
      tell_log("prewarm in progress");
    }
  }
  return PrewarmState::kDone;
}

void Prewarmer::run_whole(PageSource& source, const std::vector<RelationId>& relations) {
  constexpr uint32_t kSmallBlocks = 4 * kChunkBlocks;
  const uint64_t evicted = evictor_.evicted();
  if (is_full(evicted)) return;
  std::vector<std::future<Result<ForkSizes>>> sizes;
  for (const RelationId& id : relations) sizes.push_back(ask_sizes(source, id));
  std::vector<Asked> asked;
  for (size_t i = 0; i < relations.size(); ++i) {
    const BlockFile what = relations[i].fork(pg::Fork::kMain);
    const EntryRef file = make_known(relations[i], std::move(sizes[i])) ? arena_.find(key_of(what, 0)) : EntryRef();
    const uint64_t blocks = file ? arena_.size(file) / kBlockSize : 0;
    for (uint32_t chunk = 0; blocks <= kSmallBlocks && chunk * kChunkBlocks < blocks; ++chunk)
      asked.push_back(ask(source, what, chunk, ~uint64_t{0}, Priority::kAwaited));
  }
  for (Asked& each : asked) {
    if (!is_full(evicted)) land(std::move(each), kCold);
  }
}

bool Prewarmer::is_full(uint64_t evicted_before) const {
  return evictor_.evicted() != evicted_before || blocks_.size() >= uint64_t{arena_.block_slots().free()} + room_.budget() / 4 * 3;
}

std::future<Result<ForkSizes>> Prewarmer::ask_sizes(PageSource& source, const RelationId& id) const {
  if (inspector_.is_known(id.fork(pg::Fork::kMain))) return {};
  return future_answer<Result<ForkSizes>>([&](auto done) { source.ask_rel_info(id.spcnode, id.dbnode, id.relnode, Lsn(), done); });
}

bool Prewarmer::make_known(const RelationId& id, std::future<Result<ForkSizes>> asked) {
  if (!asked.valid()) return true;
  const Result<ForkSizes> sizes = asked.get();
  if (!sizes || !(*sizes)[0] || (*sizes)[static_cast<size_t>(pg::Fork::kInit)]) return false;
  const EntryKey key = relation_key(id.spcnode, id.dbnode, id.relnode);
  const EntryRef relation = arena_.find_or_add(key);
  return relation && files_.make_relation_known({relation, key}, *sizes, {});
}

Prewarmer::Asked Prewarmer::ask(PageSource& source, const BlockFile& what, uint32_t chunk, uint64_t bits, Priority priority) {
  const EntryKey key = key_of(what, chunk / kChunksPerFile);
  const EntryRef file = arena_.find(key);
  Asked asked;
  std::vector<uint32_t> blknos;
  Lsn required;
  for (; file && bits != 0; bits &= bits - 1) {
    const uint32_t blkno = chunk * kChunkBlocks + static_cast<uint32_t>(std::countr_zero(bits)), here = blkno % kSegmentBlocks;
    if (here >= arena_.size(file) / kBlockSize) break;
    const SeenBlock seen = arena_.touch(arena_.entry(file.index), here);
    // The incarnation must be checked after reading the word.
    if (seen.cell == nullptr || seen.plan() != ReadPlan::kFetch || !arena_.is_alive(file)) continue;
    asked.tickets[blkno] = {{file, key}, here, seen};
    required = std::max(required, files_.not_modified_since(asked.tickets[blkno]));
    blknos.push_back(blkno);
  }
  asked.pages = future_answer<PagesByBlock>([&](auto done) { collect_pages(source, what, blknos, required, priority, done); });
  return asked;
}

uint64_t Prewarmer::land(Asked asked, Heat heat) {
  const PagesByBlock pages = asked.pages.get();
  std::vector<Fill> fills;
  for (const auto& [blkno, page] : pages) {
    if (page && page->size() == kBlockSize) fills.push_back({&asked.tickets.at(blkno), *page});
  }
  files_.fill_all(fills);
  uint64_t filled = 0;
  for (const Fill& each : fills) {
    if (each.outcome != FillOutcome::kFilled) continue;
    ++filled;
    if (const SeenBlock now = arena_.look(arena_.entry(each.ticket->file.ref.index), each.ticket->blkno); now.plan() == ReadPlan::kRead)
      arena_.block_slots().heat(now.slot).store(heat);
  }
  return filled;
}

}  // namespace helium::vfs
