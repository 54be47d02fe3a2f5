// Finds the tables that the table filters leave out, although rows can have moved between them and the selected tables.
// A merge or an undo of only the selected tables would lose or duplicate such a row. It is pure.

#pragma once

#include "common/base/result.h"
#include "diff/rows/plan.h"
#include "diff/schema/matching.h"

namespace helium::diff::rows {

// Sets Plan::left_out, and the members `group` and `leaves_its_tree` of all tables. `plan` is that of `input`.
// Errors: those of make_plan().
Status add_left_out_tables(const schema::Comparison& schemas, PlanInput input, Plan& plan);

}  // namespace helium::diff::rows
