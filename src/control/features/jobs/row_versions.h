// Finds the versions of one row by reading it in earlier states. Does no I/O itself.
//
// A row's xmin names the transaction that wrote it, and the state before that commit has the previous version. A row
// that does not exist has no xmin, so it is searched at doubling distances in the WAL, and then in some of the states
// between those. Its deletion is found by bisection. In a long history, that search can miss a row that existed for
// less WAL than was written since its deletion, unless the row existed at the start of the branch.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/lsn.h"
#include "common/base/result.h"

namespace helium::jobs {

struct RowField {
  std::string name;
  std::optional<std::string> value;
  std::string digest{};  // A hash of the whole value if `value` is only its beginning, and otherwise empty.
};
using RowFields = std::map<int, RowField>;  // By column number, which a rename does not change.

// What one state has of the row.
struct RowInState {
  bool has_table = true;
  std::optional<RowFields> fields{};  // Unset if the row does not exist.
  uint64_t xmin = 0, xmax = 0;
  uint64_t next_xid = 0;  // The first transaction id that the state has not seen.
};

struct RowCommit {
  uint64_t xid = 0;
  Lsn lsn, before_lsn;  // The first state that shows the commit, and the last one that does not.
  std::string time;
};

// The history in which the row is searched.
class RowSource {
 public:
  virtual ~RowSource() = default;
  virtual Lsn branch_start() const = 0;
  // Returns the newest state at or before `lsn`, or nullopt if that is not retained or may not be read.
  virtual Result<std::optional<Lsn>> state_at(Lsn lsn) = 0;
  // Reads the row in a state that state_at() has returned. This is the expensive call.
  virtual Result<RowInState> read(Lsn lsn) = 0;
  // Returns nullopt unless the transaction has committed in the retained history up to `lsn`.
  virtual Result<std::optional<RowCommit>> find_commit(uint64_t xid, Lsn lsn) = 0;
};

struct RowVersion {
  std::string change;               // "added", "changed", "removed", or "unknown" if the state before is not retained.
  std::optional<RowFields> fields;  // Unset for "removed".
  std::vector<int> changed_columns{};
  std::optional<RowCommit> commit{};
};

// Passes the versions to `emit`, newest first, until it returns false. `newest` is the row as of `lsn`. A write that
// changed no value, such as a rewrite of the table, is not a version. Returns why the search has ended: "created" if
// nothing older was found, "retention", or "limit" if `emit` returned false or `reads_max` states were read.
Result<std::string> find_row_versions(RowSource& source, Lsn lsn, RowInState newest, size_t reads_max,
                                      const std::function<bool(const RowVersion&)>& emit);

}  // namespace helium::jobs
