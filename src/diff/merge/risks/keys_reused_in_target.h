// Finds keys that the target has given to another row since the base, and that the source's changes use: as the key of
// a changed row, or in a foreign key. A merge would join those changes with an unrelated row.

#pragma once

#include <list>
#include <set>
#include <string>

#include "diff/merge/risks/base_rows.h"
#include "diff/merge/rows/staged_table.h"

namespace helium::diff::merge {

// Pairs each referring column of a foreign key with the referenced one, as objects of the source or kNone.
using ColumnPairs = std::vector<std::pair<schema::ObjectId, schema::ObjectId>>;
// Returns the foreign keys that either side has on the source's columns.
std::set<ColumnPairs> list_foreign_keys(const schema::SchemaMerge& merge);

inline constexpr size_t kNamedKeysMax = 50;

struct ReusedKey {
  std::string table;                  // the table that has the key
  std::string changed_table;          // the table whose changes use it
  std::vector<std::string> values{};  // the texts of the first such keys
  size_t count = 0;
  auto operator<=>(const ReusedKey&) const = default;
};

// The tables must not be decided yet. A changed table that the role cannot read counts as having reused its keys. The
// result is incomplete if base.is_missed() afterwards. Errors: those of the sessions.
Result<std::set<ReusedKey>> find_keys_reused_in_target(Session& target, BaseRows& base,
                                                       const schema::SchemaMerge& merge,
                                                       const std::list<StagedTable>& tables);

}  // namespace helium::diff::merge
