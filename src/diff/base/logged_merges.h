// Reads the table helium.merges, which lists the merges and undos that a state contains (docs/internals/merge.md).

#pragma once

#include <set>
#include <string>
#include <vector>

#include "diff/base/session.h"

namespace helium::diff {

// A row of helium.merges.
struct LoggedMerge {
  std::string request_id;
  std::string kind;  // "merge", "undo" or "partial_undo"
  std::string source_branch_id, source_timeline_id;
  uint64_t source_lsn = 0, base_lsn = 0;  // An undo has reverted the commits after the first, up to the second.
  uint64_t lsn = 0;                       // shortly before its own commit
  uint64_t xid = 0;
  std::set<std::string> tables;    // the names and OIDs of the tables whose rows an undo has changed
  std::set<std::string> reverted;  // the request ids of the rows that an undo has reverted
  std::string migration_digest;
  uint32_t rows_xid = 0;       // the subtransaction that wrote the merged rows, or 0
  bool replaces_rows = false;  // It has written a row that may have reused a key in the source as an update.
};

// In the order of their commits.
using MergeHistory = std::vector<LoggedMerge>;

// Errors: those of the session, and kInvalid if reading the table could run a user's code.
Result<MergeHistory> read_history(Session& session);

// Returns 0 if the text is not an LSN.
uint64_t lsn_number(const std::string& text);

}  // namespace helium::diff
