// PageCarrier: the thread that lets pages of index builds leave a full cache. PostgreSQL logs them only at the build's end, so it
// puts them into WAL as page messages (pg/page_message.h).
//
// It holds nothing meanwhile, and does not count on storage having taken a message: it fetches each page back, and the block leaves
// only if it has those very bytes at that moment. A block is tried once for each write.
// Ownership: what it is given outlives it. Errors: such blocks stay for a while, and the cache grows. Threads: start, stop from one.

#pragma once

#include <map>
#include <thread>
#include <vector>

#include "vfs/disk_room.h"
#include "vfs/outbox.h"
#include "vfs/page_source.h"

namespace helium::vfs {

class PageCarrier {
 public:
  // `is_eager`: also while the cache has room.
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
  uint64_t waits_ = 0;                    // as last seen
  std::map<EntryRef, uint64_t> carried_;  // pages of each file that storage is known to have
  std::jthread thread_;
};

}  // namespace helium::vfs
