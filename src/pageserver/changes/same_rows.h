// Decides whether a tuple of one state and a tuple of another are versions of the same row
// (docs/internals/merge.md#the-identity-of-a-row). Values cannot show that: a row that has reused the key of another
// one looks like an update.
//
// Two tuples count as the same row only if the retained history proves it. Thread safe.

#pragma once

#include <string>
#include <vector>

#include "common/base/text/fields.h"
#include "common/wire/changes/row_match.h"
#include "pageserver/changes/tuple_history.h"

namespace helium::pageserver {

// A merge has copied rows from a state of another timeline.
struct CopiedRows {
  uint32_t xid = 0;  // the subtransaction that wrote them
  Lsn lsn;           // after the last of them
  std::string source_timeline_id;
  Lsn source_lsn;
  bool replaces_rows =
      false;  // Its updates with NewTuple::has_key_lock may have given a row the values of an unrelated one.
};
HELIUM_REQUIRED_FIELDS(CopiedRows, xid, lsn, source_timeline_id, source_lsn, replaces_rows)

struct TuplesOfState {
  TimelineState state;
  std::vector<CopiedRows> merges;  // all that the state contains
  std::vector<StoredTuple> tuples;
  ColumnsByFile columns{};
};

using wire::RowMatch;

// Compares the tuples of `a` with those of `b` at the same positions, which must have the same key. It is fastest if
// they are ordered by their TIDs. Errors: kInvalid if their numbers differ, and those of find_changed_blocks().
// It runs on shard 0, and `call_shard` must lead to read_tuples_of_shard().
Result<std::vector<RowMatch>> match_rows(const TuplesOfState& a, const TuplesOfState& b, Clock::time_point deadline,
                                         const CallShard& call_shard);

}  // namespace helium::pageserver
