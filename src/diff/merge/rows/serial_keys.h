// Checks the resolutions of `serial_key` conflicts. The two rows of such a conflict are unrelated, so a row that
// referred to the discarded one would refer to the wrong row after the merge.

#pragma once

#include <list>
#include <vector>

#include "common/base/result.h"
#include "diff/base/session.h"
#include "diff/merge/merge_input.h"
#include "diff/merge/outcome.h"
#include "diff/merge/rows/staged_table.h"
#include "diff/schema/catalog.h"

namespace helium::diff::merge {

// Adds a problem for each foreign key of `merged`, the merged schema, through which rows refer to a row that a
// resolution discards. An edit discards both rows. Of a key with several columns, only the one from the sequence is
// compared, which can only block more. The tables must be locked, and not yet decided.
// Errors: those of the session and of the diff file.
Status check_serial_key_resolutions(Session& session, const MergeInput& input, const schema::Catalog& merged,
                                    const std::list<StagedTable>& tables, std::vector<Problem>& problems);

}  // namespace helium::diff::merge
