// Finds out whether contents that a diff does not compare have changed. A merge must not skip those that have.

#pragma once

#include "diff/base/session.h"
#include "diff/rows/plan.h"

namespace helium::diff::rows {

// Changes Plan::not_compared, so that it lists large objects only if they differ and may belong to the planned tables,
// and so that the table of a new extension has the kind "table" if users have written to it.
// Errors: those of the sessions.
Status examine_other_contents(Session& a, Session& b, const PlanInput& input, Plan& plan);

}  // namespace helium::diff::rows
