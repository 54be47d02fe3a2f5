#include "compute/vfs/cache/page_carrier.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/pg/page/page_message.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kCarriedPerTurnMax = 512;
// A build that inserts at random positions rewrites a page for each row. Once it has sent this multiple of the file's
// size through WAL, growing the cache is the cheaper option.
constexpr uint64_t kCarriedPerBlockMax = 4;

bool is_page_of_build(ByteView page, uint32_t blkno) {
  return pg::page_class(page, blkno) == pg::PageClass::kNeverLogged && pg::page_kind(page, blkno) != pg::PageKind::kHeap;
}

uint32_t blkno_in_fork(const Resident& block) { return first_blkno(block.file.key) + block.blkno; }

}  // namespace

void PageCarrier::start(PageSource* source) {
  source_ = source;
  if (arena_.header().auxiliary_ready.load() != 0) thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
}

void PageCarrier::run(const std::stop_token& stop) {
  using namespace std::chrono_literals;
  for (auto pause = 0ms; sleep_unless_stopped(stop, pause);) {
    const bool has_wal_writer = arena_.header().errand_pids[0].load() != 0;
    evictor_.expect_carrier(has_wal_writer);
    pause = is_eager_ || !has_wal_writer || evictor_.census().to_carry > 0 ? 20ms : 200ms;
    const Batch batch = has_wal_writer && is_needed() ? choose() : Batch();
    if (batch.empty()) continue;
    const Status carried = carry(batch, stop);
    pause = carried ? 0s : 30s;
    evictor_.expect_carrier(carried.has_value());
    if (!carried && !stop.stop_requested()) log::info("could not send the pages of an index build to storage, so they stay in the cache", {{"error", carried.error()}});
  }
}

// Returns true if writers are waiting, or if index builds take up half of a nearly full cache.
bool PageCarrier::is_needed() {
  const uint64_t waits = room_.waits();
  const bool has_waiters = std::exchange(waits_, waits) != waits;
  const uint32_t pages = evictor_.census().to_carry;
  return is_eager_ || (has_waiters && pages > 0) || (pages > file_.size() / 2 && arena_.block_slots().free() < file_.size() / 8);
}

bool PageCarrier::is_worth_it(const Resident& block) {
  const auto carried = carried_.find(block.file.ref);
  const uint64_t most = kCarriedPerBlockMax * (arena_.size(block.file.ref) / kBlockSize);
  if (carried != carried_.end() && carried->second > most && arena_.header().disk_full.load() == 0) return false;
  std::byte page[kBlockSize];
  return file_.read(block.seen.slot, page) && is_page_of_build(page, blkno_in_fork(block));
}

PageCarrier::Batch PageCarrier::choose() {
  std::erase_if(carried_, [this](const auto& file) { return !arena_.is_alive(file.first); });
  Batch batch;
  uint32_t wanted = std::clamp(file_.size() / 4, 1u, kCarriedPerTurnMax);
  for (uint32_t end = file_.end(), left = end; left > 0 && wanted > 0; --left) {
    hand_ = (hand_ + 1) % end;
    const std::optional<Resident> block = resident_of(arena_, hand_);
    if (!block || !block->seen.word.kept() || !evictor_.take_to_carry(*block) || !is_worth_it(*block)) continue;
    batch[block->file.ref].push_back(*block);
    --wanted;
  }
  return batch;
}

Status PageCarrier::await_storage(Lsn lsn, const std::stop_token& stop) {
  while (!source_->serves(lsn)) {
    if (stop.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return {};
}

Status PageCarrier::carry(const Batch& batch, const std::stop_token& stop) {
  HELIUM_ASSIGN(const Lsn copied_lsn, outbox_.copy_position(stop));
  std::vector<Bytes> messages;
  for (const auto& [file, blocks] : batch) {
    // Check that storage has the file. An unlogged index gets its init fork only after the build.
    if (!carried_.contains(file)) {
      const EntryKey& key = blocks.front().file.key;
      HELIUM_TRY(await_storage(copied_lsn, stop));
      HELIUM_ASSIGN(const ForkSizes forks, source_->rel_info(key.spcnode, key.dbnode, key.relnode, copied_lsn));
      if (!forks[0]) continue;
    }
    carried_[file] += blocks.size();
    add_messages(blocks, copied_lsn, messages);
  }
  if (messages.empty()) return {};
  HELIUM_ASSIGN(const Lsn lsn, outbox_.deliver(messages, stop));
  HELIUM_TRY(await_storage(lsn, stop));
  for (const auto& [file, blocks] : batch)
    if (carried_.contains(file)) let_go(blocks, lsn);
  arena_.block_slots().wake_waiters();
  return {};
}

void PageCarrier::add_messages(const std::vector<Resident>& blocks, Lsn copied_lsn, std::vector<Bytes>& messages) {
  const pg::AuxiliaryKey key = std::to_array(arena_.header().auxiliary_key);
  for (const Resident& block : blocks) {
    pg::PageMessage message{std::get<pg::RelTag>(block_file(block.file.key)), blkno_in_fork(block), copied_lsn};
    if (!file_.read(block.seen.slot, message.page) || !still_valid(block.seen.word, {block.seen.cell->word.load()})) continue;
    if (is_page_of_build(message.page, message.blkno)) messages.push_back(pg::encode_page_message(message, key).to_bytes());
  }
}

void PageCarrier::let_go(const std::vector<Resident>& blocks, Lsn lsn) {
  std::vector<uint32_t> blknos;
  for (const Resident& block : blocks) blknos.push_back(blkno_in_fork(block));
  const auto stored = wait_for_pages(*source_, block_file(blocks.front().file.key), blknos, lsn);
  for (const Resident& block : blocks)
    if (const Result<Bytes>& page = stored.at(blkno_in_fork(block))) evictor_.evict_if_equal(block, *page, lsn);
}

}  // namespace helium::vfs
