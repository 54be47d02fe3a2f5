// Finds out whether two tuples with the same key, in two states, are versions of the same row. Only the WAL shows that,
// so this sends requests to the job's caller, which passes them to the pageserver. Without a response, only tuples with
// equal values count as the same row. It belongs to the sessions' thread.

#pragma once

#include <compare>
#include <string>
#include <string_view>
#include <vector>

#include "diff/base/session.h"

namespace helium::diff {

struct TupleAddress {
  uint32_t table = 0, block = 0, offset = 0, xmin = 0;  // The table is the OID of a leaf.
  auto operator<=>(const TupleAddress&) const = default;
};

// An SQL expression for the address of a row, in a query that reads one table.
inline constexpr const char* kTupleAddressSql = "pg_catalog.concat(tableoid, ctid, xmin)";
// Takes a value of that expression. Any other text gives an address that no tuple has.
TupleAddress parse_tuple_address(std::string_view text);

struct TuplePair {
  TupleAddress a, b;
  int64_t id = 0;                 // The caller chooses it.
  bool has_equal_values = false;  // They then count as the same row, unless the history proves the opposite.
  auto operator<=>(const TuplePair&) const = default;
};

struct OtherRows {
  std::vector<int64_t> ids;        // The pairs that may not be the same row, in ascending order.
  bool has_missing_tuple = false;  // For some of them, the reason may be that their WAL is not flushed.
};

struct KeyInState {
  Session& session;
  std::vector<std::string> columns{};  // the names of those by which the tuples were paired
};

// The sessions must be idle. Errors: those of the sessions and of read_history(), and kCanceled.
Result<OtherRows> find_other_rows(const KeyInState& a, const KeyInState& b, std::vector<TuplePair> pairs);

}  // namespace helium::diff
