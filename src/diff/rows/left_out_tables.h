// Finds the tables whose rows a diff leaves out, although rows can have moved between them and the compared tables.
// Those are the tables of a tree that the filters do not select, and its unlogged and foreign tables. A merge or an
// undo of only the compared tables would lose or duplicate such a row. It is pure.

#pragma once

#include "common/base/result.h"
#include "diff/rows/plan.h"
#include "diff/schema/matching.h"

namespace helium::diff::rows {

// Sets Plan::left_out and Plan::unread, and the members `group` and `leaves_its_tree` of the tables. `plan` is that of
// `input`. Errors: those of make_plan().
Status add_left_out_tables(const schema::Comparison& schemas, PlanInput input, bool is_undo, Plan& plan);

}  // namespace helium::diff::rows
