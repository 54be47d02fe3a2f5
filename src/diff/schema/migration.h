// Generates the SQL that turns one schema into another. It is pure. docs/reference/schema-diff.md describes the result.

#pragma once

#include <set>
#include <string>
#include <vector>

#include "diff/schema/matching.h"

namespace helium::diff::schema {

struct Problem {
  std::string object;   // such as "column public.t.c"
  std::string message;  // a full sentence that names the object
};

struct Migration {
  // Each of these statements adds an enum value, and may be repeated. They must be committed before the scripts run,
  // because a transaction cannot use a value that it has added.
  std::vector<std::string> enum_values;
  // The scripts that run before and after the rows are written, in one transaction. They are empty if there is nothing
  // to do. After the first one, all tables, columns and sequences have their new names, and except for `text_columns`
  // their new types.
  std::string before, after;
  // The changes that the scripts do not make. The user must write scripts for them.
  std::vector<Problem> unsupported;
  std::vector<std::string> notes;  // sentences about harmless differences that remain, such as the order of columns
  // The columns of B that have the type text between the scripts (MigrationOptions::changed_columns).
  std::set<ObjectId> text_columns;
  std::vector<bool> is_dropped;  // for each object of A. The scripts may create it again.
};

struct MigrationOptions {
  // The database has exactly the rows of A, and the rows that it has between the scripts are equal as text in A and B.
  // That holds for `diff --sql`. It does not hold for a merge, whose target has rows of its own.
  bool has_only_known_rows = false;
  // The database may have further rows, and the caller writes only those whose text differs between A and B. That holds
  // for a merge of rows. A column that a cast would give another text is then treated like `changed_columns`.
  bool writes_changed_rows = false;
  std::set<ObjectId> already_dropped;  // constraints of A that the caller has dropped
  std::set<ObjectId> set_later;        // sequences of B whose values the caller sets after the scripts
  // The columns of B whose values the caller replaces between the scripts. If such a column gets another type, its old
  // values may not fit, so the first script converts it to text and the second one to the new type.
  std::set<ObjectId> changed_columns;
  // The second script attaches the partitions, because the caller first removes rows that would prevent that.
  bool attaches_after_rows = false;
};

// Returns whether an assignment cast converts between the types without changing a value that fits the new type.
bool converts_by_assignment(const std::string& from, const std::string& to);

// Returns the migration from A to B.
Migration plan_migration(Comparison comparison, const MigrationOptions& options = {});

}  // namespace helium::diff::schema
