// Writes the staged rows of all tables, and checks that nothing else was written. Errors: those of the session.

#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/merge/outcome.h"
#include "diff/merge/rows/staged_table.h"

namespace helium::diff::merge {

// Switches off what would change or hide the merge's rows, until restore(). The changes are part of the transaction, so
// no other session sees them. Only a table's owner may make them. An endpoint blocks no other session for that
// (compute/vfs/preload/postgres/tables/suspensions.h), while stock PostgreSQL locks the table.
class Suspensions {
 public:
  explicit Suspensions(Session& session) : session_(session) {}

  // Disables triggers and rules, whose effects are already in the diff, and stops forcing row security on the owner.
  // Foreign keys and constraint triggers stay enabled.
  Status suspend_triggers(const TableLayout& table);
  // Lets the rows violate a unique index or an exclusion constraint until the statement has written all of them.
  Status defer_index(const std::string& quoted_name);
  // Allows updates of the GENERATED ALWAYS identity columns that the source changed.
  Status suspend_identities(const StagedTable& table);
  // No trigger event may be pending.
  Status restore();

 private:
  Status suspend(const char* kind, const char* query, const std::string& relation);

  Session& session_;
  std::vector<std::string> undo_;
};

// By the OID of a table, or of the root of its partition tree.
using CountsByTable = std::map<uint32_t, WriteCounts>;

// Returns the numbers of rows that the session has written since it read `earlier`.
Result<CountsByTable> read_write_counts(Session& session, const CountsByTable& earlier = {});

struct WrittenRows {
  std::optional<uint32_t> xid;  // their xmin, if there are any
  std::vector<Problem> problems;
};

// Runs one statement that deletes, then updates, then inserts in all tables, and then all deferred checks. PostgreSQL
// checks foreign keys at the end of a statement, so the order of the tables does not matter. Returns a problem for each
// table in which the numbers of written rows differ from the plan, which happens if a foreign key's action reaches rows
// that only the target has.
Result<WrittenRows> write_rows(Session& session, const std::list<StagedTable>& tables, Suspensions& suspensions);

}  // namespace helium::diff::merge
