// The statements with which a repair script (sql_script.h) fails instead of overwriting changes that were made after
// state A. They use the names and types of A, and each raises an error or does nothing. The functions are pure.

#pragma once

#include "diff/schema/script/row_plan.h"
#include "diff/schema/script/row_statements.h"
#include "diff/schema/migration.h"

namespace helium::diff::schema {

// Returns the statements that keep other writers out of the tables that the script writes, alters or drops.
std::string lock_repaired_tables(const Comparison& comparison, const RowPlan& plan);
// Returns the check that what `migration` alters or drops is still defined as in `original`. That is comparison.a
// before the script has disabled triggers. The check needs a search path without the user's schemas.
std::string check_definitions(const Catalog& original, const Comparison& comparison, const Migration& migration);
// Returns the statement that adds those of `schemas` (quoted names) to the search path in which no other role can have
// put a function or an operator. An overload there would run with the rights of the script's user.
std::string add_safe_schemas_to_path(const std::set<std::string>& schemas);
// Returns the checks that no trigger or rule of a written table is enabled, once the known ones are disabled.
std::string check_no_triggers(const Catalog& a, const RowPlan& plan);
// Returns the checks that no written table has a new column, and that no dropped table or column has unknown values.
std::string check_repaired_tables(const Comparison& comparison, const std::vector<TableWork>& tables);
// Returns the checks that the remaining values keep their text when their columns get the types of B.
std::string check_conversions(const Comparison& comparison);

// These two surround statements that write rows. The check fails if a foreign key or a trigger has made them write
// more than `rows` rows.
std::string begin_counting_writes();
std::string check_write_count(uint64_t rows);

// Appends the checks that rows of a table still exist with the values that they have in A. Call flush() at the end.
class RowChecks {
 public:
  // `work` and `out` must outlive this object.
  RowChecks(const TableWork& work, std::string& out);
  void expect(const Values& old_row, uint64_t count);
  void flush();

 private:
  const TableWork& work_;
  const DiffTable& table_;
  std::string& out_;
  std::vector<size_t> positions_;  // of the columns that A has
  std::string rows_;
  size_t row_count_ = 0;
};

}  // namespace helium::diff::schema
