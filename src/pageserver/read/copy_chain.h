// Bounds the cost of reading a database that was created by file copy from a database that is itself a copy.
//
// A copied fork stores no blocks, only a link to its source (RelSizeValue::CopiedFrom), so a copy of a copy is a chain
// of links. A read follows the chain, and garbage collection retains every link of it. So every
// kCopiesBetweenShortening-th copy links to an early source directly, and stores an image of each block that was
// changed on the way.
//
// Shortening only saves time and space: the reader follows a chain of any length. A fork keeps its plain link if it has
// changed too much or cannot be read, so nothing here fails a record. Not thread safe.
//
// A shard looks only at its own blocks, so its links may differ from those of other shards.

#pragma once

#include <set>

#include "pageserver/read/page_reader.h"
#include "pageserver/ingest/record_writer.h"

namespace helium::pageserver {

inline constexpr uint32_t kCopiesBetweenShortening = 16;

// Creates the forks of a database that one WAL record copies. On every kCopiesBetweenShortening-th consecutive copy, it
// links the forks directly to an earlier source database, to keep reads short. It does so for all forks at once,
// because garbage collection can drop a database only when no fork links to it.
class ForkCopier {
 public:
  // The most page images that are stored for one WAL record. They stay in memory until the next flush, and this many
  // take 64 MB.
  static constexpr size_t kImagesMax = 8192;

  // `sources` are all forks that will be copied, as of `source_lsn`, the end of the previous record. `reader` and `out`
  // outlive the copier.
  ForkCopier(const PageReader& reader, std::span<const PageReader::RelFork> sources, Lsn source_lsn, RecordWriter& out);

  // Returns the size value of `target` as a copy of `source`, and adds to the RecordWriter the page images that this
  // value relies on.
  RelSizeValue copy(const PageReader::RelFork& source, const pg::RelTag& target);

 private:
  using CopiedFrom = RelSizeValue::CopiedFrom;

  Result<CopiedFrom> shorten(const PageReader::RelFork& source, const pg::RelTag& target, CopiedFrom link);
  // Adds to `changed` the blocks below `nblocks` that `fork` has written itself as of `at`, instead of reading them
  // from its source. Returns false if there are too many to store or to search.
  Result<bool> add_changed_blocks(const pg::RelTag& fork, const CopiedFrom& from, uint32_t nblocks, Lsn at,
                                  std::set<uint32_t>& changed) const;

  const PageReader& reader_;
  const pg::BlockOwnership ownership_ = reader_.store().ownership();
  const Lsn source_lsn_;
  RecordWriter& out_;
  // The value of CopiedFrom::copies for this copy: 1 for a copy of an original, 2 for a copy of a copy, and so on.
  uint32_t copies_ = 1;
  size_t images_left_ = kImagesMax;
  bool is_store_unavailable_ = false;
};

}  // namespace helium::pageserver
