// Reads which tuples were put into a heap block, in the history of one state. This shard must own the block. A reader
// belongs to one thread.

#pragma once

#include <map>
#include <vector>

#include "common/base/text/fields.h"
#include "pageserver/changes/history_search.h"
#include "pageserver/changes/new_tuples.h"

namespace helium::pageserver {

inline constexpr size_t kTupleHistoryBytesMax = 64 << 20;

inline Lsn just_before(Lsn lsn) { return Lsn(lsn.bytes() - 1); }

// How a tuple came to its place.
struct TupleCreation {
  NewTuple tuple;
  // The end of the record. If that has expired, this is the first retained LSN, and the tuple has no predecessor.
  Lsn lsn;
  bool has_expired = false;
};

struct BlockHistory {
  Lsn last_lsn;
  // The versions up to this LSN were not read. An image layer leaves out a truncated block, and so hides them.
  Lsn hidden_lsn{};
  std::vector<TupleCreation> creations{};      // ordered by offset, and then newest first
  std::vector<std::pair<Lsn, Lsn>> expired{};  // What the block held between the LSNs of each pair is unknown.

  bool covers(Lsn at) const { return at == last_lsn || (at > hidden_lsn && at < last_lsn); }
};

// Both fields are absent if there is no such tuple. See also key_of_tuple().
struct TupleValues {
  std::optional<uint32_t> xmin;
  std::optional<Bytes> key;
};

HELIUM_REQUIRED_FIELDS(StoredColumn, length, alignment, is_key)
using ColumnsByFile = std::map<uint32_t, std::vector<StoredColumn>>;

class BlockHistoryReader {
 public:
  // It reads the versions after `floor_lsn`, which must be retained. `columns` must outlive it.
  BlockHistoryReader(const TimelineState& state, Lsn floor_lsn, const ColumnsByFile& columns,
                     Clock::time_point deadline)
      : state_(state), floor_lsn_(floor_lsn), columns_(columns), deadline_(deadline) {}

  // Returns at least the creations of the tuples that the block has at `at`.
  // Errors: kTimeout after the deadline or for a block with millions of changes, and those of reading.
  Result<BlockHistory> read_block(const pg::RelTag& rel, uint32_t blkno, Lsn at) const;
  Result<TupleValues> read_tuple(const pg::RelTag& rel, Tid tid, Lsn at);

 private:
  Status read_timeline(const layer::Key& key, const TimelineState& last, BlockHistory& block) const;
  Status read_versions(const layer::Key& key, const Timeline& timeline, Lsn after, Lsn at, BlockHistory& block) const;

  const TimelineState state_;
  const Lsn floor_lsn_;
  const ColumnsByFile& columns_;
  const Clock::time_point deadline_;
  std::optional<std::pair<layer::Key, Lsn>> page_version_;  // of the page that read_tuple() has read last
  Bytes page_;
};

}  // namespace helium::pageserver
