// Follows a heap tuple back through the updates of its row, in the history of one state.
//
// The last change that put a tuple at a TID has created the tuple that is there now. So going backwards needs neither
// the outcomes of transactions nor the records of pruning. It belongs to one thread.

#pragma once

#include <functional>
#include <map>
#include <vector>

#include "pageserver/changes/history_search.h"
#include "pageserver/changes/new_tuples.h"

namespace helium::pageserver {

struct StoredTuple {
  pg::RelTag rel;
  Tid tid;
  uint32_t xmin = 0;
};

// How a tuple came to its place.
struct TupleCreation {
  NewTuple tuple;
  // The end of the record. If that has expired, this is the first retained LSN, and the tuple has no predecessor.
  Lsn lsn;
  bool has_expired = false;
};

// The oldest known version of a row.
struct RowOrigin {
  pg::RelTag rel;
  Tid tid;
  Lsn lsn;  // as TupleCreation::lsn, or 0 if the tuple existed at the floor
  bool operator==(const RowOrigin&) const = default;
};

class TupleHistory {
 public:
  // It reads the versions after `floor_lsn`, which must be retained.
  TupleHistory(const TimelineState& state, Lsn floor_lsn, Clock::time_point deadline)
      : state_(state), floor_lsn_(floor_lsn), deadline_(deadline) {}

  // Calls `visit` for each version of the row, newest first. Returns nothing if the state does not have the tuple.
  // Errors: kTimeout after the deadline or for a block with millions of changes, and those of reading.
  Result<std::optional<RowOrigin>> follow(const StoredTuple& tuple,
                                          const std::function<void(Tid, const TupleCreation&)>& visit);

  // Returns the block as it was in the state's history, or no bytes if it did not exist.
  Result<Bytes> read_page(const pg::RelTag& rel, uint32_t block, Lsn at) const;

 private:
  using Creations = std::vector<TupleCreation>;  // ordered by offset, and then newest first
  struct Block {
    Lsn last_lsn;
    // The versions up to this LSN were not read. An image layer leaves out a truncated block, and so hides them.
    Lsn hidden_lsn{};
    Creations creations{};
    Bytes page{};  // in the state; read on demand
  };

  Result<Block*> load_block(const layer::Key& key, Lsn at);
  Status read_timeline(const layer::Key& key, const TimelineState& last, Block& block) const;
  Status read_versions(const layer::Key& key, const Timeline& timeline, Lsn after, Lsn at, Block& block) const;

  const TimelineState state_;
  const Lsn floor_lsn_;
  const Clock::time_point deadline_;
  std::map<layer::Key, Block> blocks_;
  size_t cached_bytes_ = 0;
};

}  // namespace helium::pageserver
