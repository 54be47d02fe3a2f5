// Finds the columns that the migration of an undo has converted back. ALTER COLUMN ... TYPE reaches every row of the
// target, and the diff shows whether it gives the base's rows their earlier values.
//
// Both sessions must be in a transaction. Errors: those of the sessions.

#pragma once

#include <map>
#include <set>
#include <string>

#include "diff/base/session.h"
#include "diff/merge/risks/migration_signs.h"

namespace helium::diff::merge {

struct ColumnVersion {
  std::string table, name;  // They are quoted for SQL.
  std::string type, xmin;   // from pg_attribute
  std::string files;        // of the table, or of its partitions
};
using ColumnVersions = std::map<ColumnAddress, ColumnVersion>;

// Reads the columns of the application's tables.
Result<ColumnVersions> read_column_versions(Session& session);

// Returns the columns of `before` that have been converted in `target` since. It leaves out those for which `base` has
// only NULL, zero or empty values, because a wrong or missing conversion would give those too.
Result<std::set<ColumnAddress>> find_reverted_conversions(Session& target, Session& base, const ColumnVersions& before);

}  // namespace helium::diff::merge
