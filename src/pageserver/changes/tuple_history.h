// Follows a heap tuple back through the updates of its row, in the history of one state.
//
// The last change that put a tuple at a TID has created the tuple that is there now. So going backwards needs neither
// the outcomes of transactions nor the records of pruning. It belongs to one thread.
//
// It runs on shard 0, and gets the histories of other blocks from their owners. To need few requests, it can defer
// those reads: the call fails, and the caller repeats it after fetch_deferred().

#pragma once

#include <functional>
#include <map>
#include <set>

#include "pageserver/changes/block_history.h"
#include "pageserver/changes/shard_requests.h"

namespace helium::pageserver {

struct StoredTuple {
  pg::RelTag rel;
  Tid tid;
  uint32_t xmin = 0;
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
  // It reads the versions after `floor_lsn`, which must be retained. The calls of `shards` must lead to
  // read_tuples_of_shard(). The last two arguments must outlive it.
  TupleHistory(const TimelineState& state, Lsn floor_lsn, const ColumnsByFile& columns, const ShardRequests& shards)
      : state_(state), floor_lsn_(floor_lsn), columns_(columns), shards_(shards) {}

  // Calls `visit` for each version of the row, newest first. Returns nothing if the state does not have the tuple.
  // Errors: kTimeout after the deadline or for a block with millions of changes, and those of reading.
  Result<std::optional<RowOrigin>> follow(const StoredTuple& tuple,
                                          const std::function<void(Tid, const TupleCreation&)>& visit);

  // Returns the tuple as it was in the state's history.
  Result<TupleValues> read_tuple(const pg::RelTag& rel, Tid tid, Lsn at);

  // Defers the reads from other shards from now on. That ends by itself when repeating calls becomes too costly.
  void begin_deferring();
  uint64_t deferred_calls() const { return deferred_calls_; }
  Status fetch_deferred();

 private:
  struct Read {
    pg::RelTag rel;
    Tid tid;  // The offset 0 stands for the history of the block.
    Lsn at;
    auto operator<=>(const Read&) const = default;
  };

  Result<const BlockHistory*> load_block(const pg::RelTag& rel, uint32_t blkno, Lsn at);
  void remember(const layer::Key& key, BlockHistory block);
  bool forget_if_above(size_t bytes);
  Status fetch_or_defer(const Read& read);
  Status fetch(const std::set<Read>& reads);

  const TimelineState state_;
  const Lsn floor_lsn_;
  const ColumnsByFile& columns_;
  const ShardRequests& shards_;
  BlockHistoryReader own_blocks_{state_, floor_lsn_, columns_, shards_.deadline};
  std::map<layer::Key, BlockHistory> blocks_;
  std::map<Read, TupleValues> fetched_tuples_;
  size_t cached_bytes_ = 0;
  std::set<Read> deferred_;
  uint64_t deferred_calls_ = 0;
  int rounds_left_ = 0;  // Reads are deferred while this is positive.
};

// Does the part of another shard. Throws nlohmann::json::exception for a malformed request.
Result<nlohmann::json> read_tuples_of_shard(const TimelineState& state, const nlohmann::json& request);

}  // namespace helium::pageserver
