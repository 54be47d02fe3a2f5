// PageSource: where the cache gets what it does not have. Implemented by the compute agent on top of its
// pageserver connections; tests use a directory.
//
// Units: block numbers count 8 KiB blocks over the whole fork (all segment files), or over one SLRU segment.
// Ownership: the implementation outlives the CacheServer that was started with it.
// Errors: every error reaches the PostgreSQL process that waits as EIO, and is logged once by the cache; so
//   an implementation retries by itself what retrying may cure (lost connections), for as long as it sees fit.
//   On kFenced it calls CacheServer::fence() before it returns.
// Threads: called from several threads at once; must not block, nor call back into the CacheServer, except for fence().
//   `done` is called from any thread, perhaps before the call returns.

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

#include "base/bytes.h"
#include "base/lsn.h"
#include "base/result.h"
#include "pg/rel.h"

namespace helium::vfs {

// What blocks belong to: a fork of a relation, or one segment of an SLRU.
using BlockFile = std::variant<pg::RelTag, pg::SlruSegment>;

// By fork number: how many blocks the fork has, nothing when it does not exist.
using ForkSizes = std::array<std::optional<uint32_t>, pg::kForkCount>;

using RelSizes = std::vector<std::pair<pg::RelTag, uint32_t>>;

// What is awaited does not queue behind what is fetched ahead.
enum class Priority : uint8_t { kAwaited, kAhead };

struct FetchedPage {
  uint32_t blkno = 0;
  Result<ByteView> page;
};

class PageSource {
 public:
  virtual ~PageSource() = default;

  // All forks of a relation at once; a relation that does not exist is a success without any fork.
  // Asked once per relation and life of the compute, before anything was changed locally; and for files that were made here.
  // An invalid `not_modified_since` stands for the position the compute started at.
  using SizesDone = std::function<void(Result<ForkSizes>)>;
  virtual void ask_rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since, SizesDone done) = 0;
  Result<ForkSizes> rel_info(uint32_t spcnode, uint32_t dbnode, uint32_t relnode, Lsn not_modified_since);  // waits

  // Every fork of every relation of a database (dbnode 0 with the global tablespace: the shared ones), as it was at
  // the position the compute started at: what was created since by this compute may be left out or not.
  // Asked at most twice per database: when several of its relations were asked for, and when somebody reads its
  // directory.
  using RelsDone = std::function<void(Result<RelSizes>)>;
  virtual void ask_rels(uint32_t spcnode, uint32_t dbnode, RelsDone done) = 0;

  // Hands each block to `done` exactly once, in any order, together with those that came with it; never none.
  // A page is 8192 bytes, valid during the call only. `not_modified_since` lies behind the last change that was
  // written to one of these blocks here (invalid: none).
  using PagesDone = std::function<void(std::span<const FetchedPage>)>;
  virtual void ask_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, Priority priority,
                         PagesDone done) = 0;
  // The same, one by one.
  using PageDone = std::function<void(uint32_t blkno, Result<ByteView> page)>;
  void get_pages(const BlockFile& file, std::vector<uint32_t> blknos, Lsn not_modified_since, PageDone done,
                 Priority priority = Priority::kAwaited);

  // Whether WAL up to this end of a record is committed, and a read that names it would not have to wait. Does not block: it is
  // asked again.
  virtual bool serves(Lsn lsn) = 0;
};

// `ask` is given what to call with the answer.
template <typename Answer, typename Ask>
std::future<Answer> future_answer(Ask ask) {
  const auto promise = std::make_shared<std::promise<Answer>>();
  std::future<Answer> future = promise->get_future();
  ask([promise](Answer answer) { promise->set_value(std::move(answer)); });
  return future;
}

// Copies of the pages, when all are there.
using PagesByBlock = std::map<uint32_t, Result<Bytes>>;
void collect_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos, Lsn not_modified_since,
                   Priority priority, std::function<void(PagesByBlock)> done);
PagesByBlock wait_for_pages(PageSource& source, const BlockFile& file, const std::vector<uint32_t>& blknos, Lsn not_modified_since);

}  // namespace helium::vfs
