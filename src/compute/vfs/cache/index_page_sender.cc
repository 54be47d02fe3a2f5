#include "compute/vfs/cache/index_page_sender.h"

#include <algorithm>

#include "common/base/log.h"
#include "common/base/threads/mutex.h"
#include "common/base/threads/periodic_task.h"
#include "common/pg/page/page_message.h"
#include "compute/vfs/shared/file_names.h"

namespace helium::vfs {
namespace {

constexpr uint32_t kMaxPagesPerBatch = 512;
// An index build that inserts at random positions rewrites a page for each row, so its pages would be sent again and
// again. Sending stops when the pages sent for a file reach this multiple of its size, because growing the cache is
// then cheaper than writing more WAL.
constexpr uint64_t kMaxSendsPerBlock = 4;
// While the cache can grow by this many slots (1 GB), no page has to be sent soon.
constexpr uint64_t kAmpleSlots = (1 << 30) / kBlockSize;

bool is_index_build_page(ByteView page, uint32_t blkno) {
  return pg::page_class(page, blkno) == pg::PageClass::kNeverLogged &&
         pg::page_kind(page, blkno) != pg::PageKind::kHeap;
}

uint32_t blkno_in_fork(const ResidentBlock& block) { return first_blkno(block.file.key) + block.blkno; }

}  // namespace

void IndexPageSender::start(PageSource* source) {
  source_ = source;
  if (arena_.header().auxiliary_ready.load() != 0)
    thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
}

void IndexPageSender::run(const std::stop_token& stop) {
  using namespace std::chrono_literals;
  for (auto pause = 0ms; sleep_unless_stopped(stop, pause);) {
    const bool has_wal_writer = arena_.header().task_runner_pids[0].load() != 0;
    evictor_.set_sender_active(has_wal_writer);
    const bool has_ample_space = file_.size() + kAmpleSlots < disk_space_.budget() && disk_space_.waits() == 0;
    pause = has_ample_space ? 1000ms : 200ms;
    if (is_eager_ || !has_wal_writer || evictor_.sweep_stats().to_send > 0) pause = 20ms;
    const Batch batch = has_wal_writer && is_needed() ? choose_batch() : Batch();
    if (batch.empty()) continue;
    const Status sent = send_batch(batch, stop);
    pause = sent ? 0s : 30s;
    evictor_.set_sender_active(sent.has_value());
    if (!sent && !stop.stop_requested())
      log::info("could not send the pages of an index build to storage, so they stay in the cache",
                {{"error", sent.error()}});
  }
}

// Returns true if pages should be sent now: when writers are waiting for cache space, or when the pages of index builds
// take up half of a nearly full cache.
bool IndexPageSender::is_needed() {
  const uint64_t waits = disk_space_.waits();
  const bool has_waiters = std::exchange(waits_, waits) != waits;
  const uint32_t pages = evictor_.sweep_stats().to_send;
  return is_eager_ || (has_waiters && pages > 0) ||
         (pages > file_.size() / 2 && arena_.block_slots().free() < file_.size() / 8);
}

bool IndexPageSender::should_send(const ResidentBlock& block) {
  const auto sent = pages_sent_.find(block.file.ref);
  const uint64_t max_pages = kMaxSendsPerBlock * (arena_.size(block.file.ref) / kBlockSize);
  if (sent != pages_sent_.end() && sent->second > max_pages && arena_.header().disk_full.load() == 0) return false;
  std::byte page[kBlockSize];
  return file_.read(block.snapshot.slot, page) && is_index_build_page(page, blkno_in_fork(block));
}

IndexPageSender::Batch IndexPageSender::choose_batch() {
  std::erase_if(pages_sent_, [this](const auto& file) { return !arena_.is_alive(file.first); });
  Batch batch;
  uint32_t remaining = std::clamp(file_.size() / 4, 1u, kMaxPagesPerBatch);
  for (uint32_t end = file_.end(), left = end; left > 0 && remaining > 0; --left) {
    clock_hand_ = (clock_hand_ + 1) % end;
    const std::optional<ResidentBlock> block = resident_block_in(arena_, clock_hand_);
    if (!block || !block->snapshot.word.unreplayable() || !evictor_.claim_for_sending(*block) || !should_send(*block))
      continue;
    batch[block->file.ref].push_back(*block);
    --remaining;
  }
  return batch;
}

Status IndexPageSender::wait_for_storage(Lsn lsn, const std::stop_token& stop) {
  while (!source_->can_serve(lsn)) {
    if (stop.stop_requested()) return fail(ErrorCode::kCanceled, "the compute is stopping");
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return {};
}

Status IndexPageSender::send_batch(const Batch& batch, const std::stop_token& stop) {
  HELIUM_ASSIGN(const Lsn copied_lsn, outbox_.copy_position(stop));
  std::vector<Bytes> messages;
  for (const auto& [file, blocks] : batch) {
    // Before sending a file's first pages, check that storage has the file. It may belong to an unlogged index, which
    // cannot be recognized locally because its init fork is created only after the build.
    if (!pages_sent_.contains(file)) {
      const EntryKey& key = blocks.front().file.key;
      HELIUM_TRY(wait_for_storage(copied_lsn, stop));
      HELIUM_ASSIGN(const ForkSizes forks, source_->rel_info(key.spcnode, key.dbnode, key.relnode, copied_lsn));
      if (!forks[0]) continue;
    }
    pages_sent_[file] += blocks.size();
    add_messages(blocks, copied_lsn, messages);
  }
  if (messages.empty()) return {};
  HELIUM_ASSIGN(const Lsn lsn, outbox_.insert_messages(messages, stop));
  HELIUM_TRY(wait_for_storage(lsn, stop));
  for (const auto& [file, blocks] : batch)
    if (pages_sent_.contains(file)) evict_confirmed(blocks, lsn);
  arena_.block_slots().wake_waiters();
  return {};
}

void IndexPageSender::add_messages(const std::vector<ResidentBlock>& blocks, Lsn copied_lsn,
                                   std::vector<Bytes>& messages) {
  const pg::AuxiliaryKey key = std::to_array(arena_.header().auxiliary_key);
  for (const ResidentBlock& block : blocks) {
    pg::PageMessage message{std::get<pg::RelTag>(block_file(block.file.key)), blkno_in_fork(block), copied_lsn};
    if (!file_.read(block.snapshot.slot, message.page) ||
        !still_valid(block.snapshot.word, {block.snapshot.cell->word.load()}))
      continue;
    if (is_index_build_page(message.page, message.blkno))
      messages.push_back(pg::encode_page_message(message, key).to_bytes());
  }
}

void IndexPageSender::evict_confirmed(const std::vector<ResidentBlock>& blocks, Lsn lsn) {
  std::vector<uint32_t> blknos;
  for (const ResidentBlock& block : blocks) blknos.push_back(blkno_in_fork(block));
  const auto stored = wait_for_pages(*source_, block_file(blocks.front().file.key), blknos, lsn);
  for (const ResidentBlock& block : blocks)
    if (const Result<Bytes>& page = stored.at(blkno_in_fork(block))) evictor_.evict_if_equal(block, *page, lsn);
}

}  // namespace helium::vfs
