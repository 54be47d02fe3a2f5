// Writes the staged rows of all tables, and checks that nothing else was written. Errors: those of the session.

#pragma once

#include <list>
#include <string>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/merge/outcome.h"
#include "diff/merge/staged_table.h"

namespace helium::diff::merge {

// Switches off what would change or hide the merge's rows, until restore(). The changes are part of the transaction, so
// no other session sees them. Only a table's owner may make them.
class Suspensions {
 public:
  explicit Suspensions(Session& session) : session_(session) {}

  // Disables triggers and rules, whose effects are already in the diff, and stops forcing row security on the owner.
  // Foreign keys and constraint triggers stay enabled.
  Status suspend_triggers_and_policies(const TableLayout& table);
  // Allows updates of the GENERATED ALWAYS identity columns that the source changed.
  Status suspend_identities(const StagedTable& table);
  // No trigger event may be pending.
  Status restore();

 private:
  Status suspend(const std::string& statement, std::string undo);

  Session& session_;
  std::vector<std::string> undo_;
};

// Returns one statement that deletes, then updates, then inserts in all tables, or an empty string if there is nothing
// to write. PostgreSQL checks foreign keys at the end of a statement, so the order of the tables does not matter.
std::string write_statement(const std::list<StagedTable>& tables);

// Runs that statement and all deferred checks. Returns a problem for each table in which the numbers of written rows
// differ from the plan, which happens if a foreign key's action reaches rows that only the target has.
Result<std::vector<Problem>> write_rows(Session& session, const std::list<StagedTable>& tables);

}  // namespace helium::diff::merge
