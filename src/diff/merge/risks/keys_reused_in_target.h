// Finds keys that the target has given to another row since the base, and that the source's changes use: as the key of
// an updated row, or in a foreign key. A merge would join those changes with an unrelated row.
//
// A row that has all values of the base's row counts as that row. For the others, diff/base/row_identity.h decides.

#pragma once

#include <list>
#include <set>
#include <string>

#include "diff/merge/risks/base_rows.h"
#include "diff/merge/rows/staged_table.h"

namespace helium::diff::merge {

struct ReusedKey {
  std::string table;          // the table that has the key
  std::string changed_table;  // the table whose changes use it
  std::string value;          // the text of one such key
  auto operator<=>(const ReusedKey&) const = default;
};

// The tables must not be decided yet. A changed table that the role cannot read counts as having reused its keys. The
// result is incomplete if base.is_missed() afterwards. Errors: those of the sessions.
Result<std::set<ReusedKey>> find_keys_reused_in_target(Session& target, BaseRows& base,
                                                       const schema::SchemaMerge& merge,
                                                       const std::list<StagedTable>& tables);

}  // namespace helium::diff::merge
