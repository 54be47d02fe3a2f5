#include "vfs/prewarmer.h"

#include <bit>

#include "base/log.h"
#include "vfs/file_names.h"

namespace helium::vfs {

void Prewarmer::start(PageSource* source, HotBlocks hot) {
  source_ = source;
  listed_ = hot.blocks();
  state_ = PrewarmState::kRunning;
  thread_ = std::jthread([this, hot = std::move(hot)](const std::stop_token& stop) {
    tell_log("prewarm begins");
    const PrewarmState end = run(hot, stop);
    if (stop.stop_requested()) return;
    tell_log(end == PrewarmState::kDone ? "prewarm is done" : "prewarm ends: the cache is full enough");
    state_ = end;
  });
}

void Prewarmer::tell_log(const char* what) const {
  log::info(what, {{"blocks", done_.load()}, {"of", listed_.load()}, {"fetched", fetched_.load()}});
}

PrewarmState Prewarmer::run(const HotBlocks& hot, const std::stop_token& stop) {
  using Clock = std::chrono::steady_clock;
  constexpr Clock::duration kLogInterval = std::chrono::seconds(10), kRestMax = std::chrono::milliseconds(200);
  constexpr int kRestPerFetch = 3;
  const uint64_t evicted = evictor_.evicted();
  uint32_t bell = arena_.header().doorbell.load();
  Clock::time_point logged = Clock::now();
  for (const HotFork& fork : hot.forks) {
    const bool is_known = make_known(fork.id);
    for (const auto& [chunk, bits] : fork.chunks) {
      if (stop.stop_requested()) return PrewarmState::kRunning;
      if (evictor_.evicted() != evicted || blocks_.size() >= uint64_t{arena_.block_slots().free()} + room_.budget() / 4 * 3)
        return PrewarmState::kFull;
      const Clock::time_point began = Clock::now();
      if (is_known) fetch(fork, chunk, bits);
      done_ += static_cast<uint64_t>(std::popcount(bits));
      if (const uint32_t now = arena_.header().doorbell.load(); std::exchange(bell, now) != now)
        std::this_thread::sleep_for(std::min(kRestPerFetch * (Clock::now() - began), kRestMax));
      if (began - logged < kLogInterval) continue;
      logged = began;
      tell_log("prewarm goes on");
    }
  }
  return PrewarmState::kDone;
}

bool Prewarmer::make_known(const RelationId& id) {
  if (inspector_.is_known(id.fork(pg::Fork::kMain))) return true;
  const Result<ForkSizes> sizes = source_->rel_info(id.spcnode, id.dbnode, id.relnode, Lsn());
  if (!sizes || !(*sizes)[0] || (*sizes)[static_cast<size_t>(pg::Fork::kInit)]) return false;
  const EntryKey key = relation_key(id.spcnode, id.dbnode, id.relnode);
  const EntryRef relation = arena_.find_or_add(key);
  return relation && files_.make_relation_known({relation, key}, *sizes, {});
}

void Prewarmer::fetch(const HotFork& fork, uint32_t chunk, uint64_t bits) {
  const BlockFile what = fork.id.fork(fork.fork);
  const EntryKey key = key_of(what, chunk / kChunksPerFile);
  const EntryRef file = arena_.find(key);
  if (!file) return;
  std::map<uint32_t, FillTicket> tickets;
  std::vector<uint32_t> blknos;
  Lsn required;
  for (; bits != 0; bits &= bits - 1) {
    const uint32_t blkno = chunk * kChunkBlocks + static_cast<uint32_t>(std::countr_zero(bits)), here = blkno % kSegmentBlocks;
    if (here >= arena_.size(file) / kBlockSize) break;
    const SeenBlock seen = arena_.touch(arena_.entry(file.index), here);
    if (seen.cell == nullptr || seen.plan() != ReadPlan::kFetch || !arena_.is_alive(file)) continue;  // the life behind the word
    tickets[blkno] = {{file, key}, here, seen};
    required = std::max(required, files_.not_modified_since(tickets[blkno]));
    blknos.push_back(blkno);
  }
  if (blknos.empty()) return;
  for (const auto& [blkno, page] : wait_for_pages(*source_, what, blknos, required, Priority::kAhead)) {
    if (!page || page->size() != kBlockSize) continue;
    const FillTicket& ticket = tickets.at(blkno);
    if (files_.fill(ticket, *page, Need::kPassing) != FillOutcome::kFilled) continue;
    ++fetched_;
    if (const SeenBlock now = arena_.look(arena_.entry(file.index), ticket.blkno); now.plan() == ReadPlan::kRead)
      arena_.block_slots().heat(now.slot).store(fork.is_hot ? kHot : kCold);
  }
}

}  // namespace helium::vfs
