// PageCarrier is the thread that makes the pages of index builds evictable when the cache is full. PostgreSQL logs
// these pages only at the end of the build, so the thread sends them to storage through WAL as page messages
// (common/pg/page/page_message.h).
//
// The thread holds no block meanwhile, and does not assume that storage has accepted a message. It fetches each page
// back, and evicts the block only if the block has the same bytes at that moment. Each block is tried once per write.
//
// Ownership: The objects passed in must outlive it.
// Errors: After an error, these blocks stay in the cache for a while, and the cache grows.
// Threads: Call start() and stop() from one thread.

#pragma once

#include <map>
#include <thread>
#include <vector>

#include "compute/vfs/eviction/disk_room.h"
#include "compute/vfs/cache/outbox.h"
#include "compute/vfs/page_source.h"

namespace helium::vfs {

class PageCarrier {
 public:
  // If `is_eager` is set, pages are sent even while the cache has free space.
  PageCarrier(Arena arena, const BlocksFile& file, Evictor& evictor, const DiskRoom& room, Outbox& outbox, bool is_eager)
      : arena_(arena), file_(file), evictor_(evictor), room_(room), outbox_(outbox), is_eager_(is_eager) {}

  void start(PageSource* source);
  void stop() { thread_ = {}; }

 private:
  using Batch = std::map<EntryRef, std::vector<Resident>>;

  void run(const std::stop_token& stop);
  bool is_needed();
  Batch choose();
  bool is_worth_it(const Resident& block);
  Status carry(const Batch& batch, const std::stop_token& stop);
  Status await_storage(Lsn lsn, const std::stop_token& stop);
  void add_messages(const std::vector<Resident>& blocks, Lsn copied_lsn, std::vector<Bytes>& messages);
  void let_go(const std::vector<Resident>& blocks, Lsn lsn);

  const Arena arena_;
  const BlocksFile& file_;
  Evictor& evictor_;
  const DiskRoom& room_;
  Outbox& outbox_;
  const bool is_eager_;
  PageSource* source_ = nullptr;

  uint32_t hand_ = 0;
  uint64_t waits_ = 0;                    // DiskRoom::waits() at the previous check.
  std::map<EntryRef, uint64_t> carried_;  // Pages sent so far, for each file that storage is known to have.
  std::jthread thread_;
};

}  // namespace helium::vfs
