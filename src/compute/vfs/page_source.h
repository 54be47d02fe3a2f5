// PageSource is the interface through which the cache fetches pages and relation sizes from storage. The agent
// implements it with its pageserver connections, and tests implement it with a directory.
//
// Units: Block numbers count 8 KiB blocks over the whole fork (all segment files), or over one SLRU segment.
// Ownership: The implementation must outlive the CacheServer that was started with it.
// Errors: The cache logs each error once, and the waiting PostgreSQL process gets EIO. So the implementation itself
// should retry retryable errors, such as lost connections, for as long as it sees fit. On kFenced it must call
// CacheServer::fence() before it returns.
// Threads: The methods are called from several threads at once. They must not block, and must not call back into the
// CacheServer except for fence(). `done` may be called from any thread, even before the method returns.

#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/lsn.h"
#include "common/base/result.h"
#include "common/pg/rel.h"

namespace helium::vfs {

// A sequence of blocks: a fork of a relation, or one segment of an SLRU.
using BlockFile = std::variant<pg::RelTag, pg::SlruSegment>;

// The size of each fork in blocks, indexed by fork number. An element is empty if the fork does not exist.
using ForkSizes = std::array<std::optional<uint32_t>, pg::kForkCount>;

using RelSizes = std::vector<std::pair<pg::RelTag, uint32_t>>;

// Requests that a process waits for (kAwaited) do not queue after prefetches (kPrefetch).
enum class Priority : uint8_t { kAwaited, kPrefetch };

struct FetchedPage {
  uint32_t blkno = 0;
  Result<ByteView> page;
};

class PageSource {
 public:
  virtual ~PageSource() = default;

  // Requests the sizes of all forks of a relation. A relation that does not exist yields a success without any fork.
  // The cache calls this once per relation and run of the compute, before the relation is changed locally, and also for
  // locally created files. An invalid `not_modified_since` means the LSN at which the compute started.
  using SizesDone = std::function<void(Result<ForkSizes>)>;
  virtual void request_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since,
                                SizesDone done) = 0;
  // Blocks until the response arrives.
  Result<ForkSizes> rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since);

  // Requests all forks of all relations of a database, as of the LSN at which the compute started. Relations that this
  // compute has created since may or may not be included. For shared relations, pass dbnode 0 and the global
  // tablespace. The cache calls this at most twice per database: after several of its relations were looked up, and
  // when a process lists its directory.
  using RelsDone = std::function<void(Result<RelSizes>)>;
  virtual void request_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) = 0;

  // Requests pages. `done` receives each block exactly once, in any order, in non-empty batches. A page has 8192 bytes
  // and is valid only during the callback. `not_modified_since` is an LSN after the last change that this compute wrote
  // to any of these blocks, or invalid if there was none.
  using PagesDone = std::function<void(std::span<const FetchedPage>)>;
  virtual void request_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since,
                             Priority priority, PagesDone done) = 0;
  // Like request_pages(), but calls `done` once for each page.
  using PageDone = std::function<void(uint32_t blkno, Result<ByteView> page)>;
  void get_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, PageDone done,
                 Priority priority = Priority::kAwaited);

  // Returns whether WAL is committed up to `lsn` and storage could serve a read at that LSN without waiting. `lsn` is
  // the end of a record. It must not block, because the cache polls it.
  virtual bool can_serve(Lsn lsn) = 0;

  // Returns the number of shards, which serve a long range of blocks in parallel. It never falls.
  virtual uint32_t shard_count() const { return 1; }
};

// Turns a callback-based call into a future. `start` receives the callback that delivers the result.
template <typename Response, typename Start>
std::future<Response> callback_to_future(Start start) {
  const auto promise = std::make_shared<std::promise<Response>>();
  std::future<Response> future = promise->get_future();
  start([promise](Response response) { promise->set_value(std::move(response)); });
  return future;
}

// collect_pages() and wait_for_pages() deliver copies of the pages once all of them have arrived.
using PagesByBlock = std::map<uint32_t, Result<Bytes>>;
void collect_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos,
                   Lsn not_modified_since, Priority priority, std::function<void(PagesByBlock)> done);
PagesByBlock wait_for_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos,
                            Lsn not_modified_since);

}  // namespace helium::vfs
