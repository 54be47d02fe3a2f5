// IndexPageSender is the thread that makes the pages of index builds evictable when the cache is full. PostgreSQL logs
// these pages only at the end of the build, so the thread sends them to storage through WAL as page messages
// (common/pg/page/page_message.h).
//
// The thread locks no block while it waits, and does not assume that storage has accepted a message. It fetches each
// page back, and evicts the block only if the block has the same bytes at that moment. Each block is tried once per
// write.
//
// Ownership: The objects passed in must outlive it.
// Errors: After an error, these blocks stay in the cache for a while, and the cache grows.
// Threads: Call start() and stop() from one thread.

#pragma once

#include <map>
#include <thread>
#include <vector>

#include "compute/vfs/eviction/disk_space_manager.h"
#include "compute/vfs/cache/outbox.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

class IndexPageSender {
 public:
  // If `is_eager` is set, pages are sent even while the cache has free space.
  IndexPageSender(Arena arena, const BlocksFile& file, Evictor& evictor, const DiskSpaceManager& disk_space,
                  Outbox& outbox, bool is_eager)
      : arena_(arena), file_(file), evictor_(evictor), disk_space_(disk_space), outbox_(outbox), is_eager_(is_eager) {}

  void start(PageSource* source);
  void stop() { thread_ = {}; }

 private:
  using Batch = std::map<EntryRef, std::vector<ResidentBlock>>;

  void run(const std::stop_token& stop);
  bool is_needed();
  Batch choose_batch();
  bool should_send(const ResidentBlock& block);
  Status send_batch(const Batch& batch, const std::stop_token& stop);
  Status wait_for_storage(Lsn lsn, const std::stop_token& stop);
  void add_messages(const std::vector<ResidentBlock>& blocks, Lsn copied_lsn, std::vector<Bytes>& messages);
  void evict_confirmed(const std::vector<ResidentBlock>& blocks, Lsn lsn);

  const Arena arena_;
  const BlocksFile& file_;
  Evictor& evictor_;
  const DiskSpaceManager& disk_space_;
  Outbox& outbox_;
  const bool is_eager_;
  PageSource* source_ = nullptr;

  uint32_t clock_hand_ = 0;
  uint64_t waits_ = 0;                       // DiskSpaceManager::waits() at the previous check.
  std::map<EntryRef, uint64_t> pages_sent_;  // Pages sent so far, for each file that storage is known to have.
  std::jthread thread_;
};

}  // namespace helium::vfs
