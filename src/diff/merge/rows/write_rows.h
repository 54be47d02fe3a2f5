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
// no other session sees them. Only a table's owner may make them.
class Suspensions {
 public:
  explicit Suspensions(Session& session) : session_(session) {}

  // Adds statements to `locks` that disable triggers and rules, whose effects are already in the diff, and that stop
  // forcing row security on the owner. The caller must run them. Foreign keys and constraint triggers stay enabled.
  Status plan_triggers_and_policies(const TableLayout& table, std::vector<Lock>& locks);
  // Drops the index of a unique or exclusion constraint. restore() creates it again, and thereby checks the rows.
  Status suspend_unique_index(const std::string& quoted_name);
  // Allows updates of the GENERATED ALWAYS identity columns that the source changed.
  Status suspend_identities(const StagedTable& table);
  // No trigger event may be pending.
  Status restore();

 private:
  Status suspend(const std::string& statement, std::string undo);

  Session& session_;
  std::vector<std::string> undo_;
};

// By the OID of a table, or of the root of its partition tree.
using CountsByTable = std::map<uint32_t, WriteCounts>;

// Returns the numbers of rows that the session has written since it read `earlier`.
Result<CountsByTable> read_write_counts(Session& session, const CountsByTable& earlier = {});

// Runs one statement that deletes, then updates, then inserts in all tables, and then all deferred checks. PostgreSQL
// checks foreign keys at the end of a statement, so the order of the tables does not matter. Returns a problem for each
// table in which the numbers of written rows differ from the plan, which happens if a foreign key's action reaches rows
// that only the target has.
Result<std::vector<Problem>> write_rows(Session& session, const std::list<StagedTable>& tables,
                                        Suspensions& suspensions);

}  // namespace helium::diff::merge
