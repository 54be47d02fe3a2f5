// Carries out a plan: reads the tables and sequences of two states, and writes their differences to the diff file.

#pragma once

#include "diff/base/session.h"
#include "diff/file/diff_file.h"
#include "diff/rows/plan.h"

namespace helium::diff::rows {

// Both sessions must be in a transaction. With ChangedFiles::all_blocks, this is the full comparison. For a merge, it
// also writes the documents "replaced_rows" and "written_partitions". It writes "partial_moves" if rows may have moved
// between the plan's tables and those that it leaves out.
//
// A table or sequence that the role may not read, or whose rows cannot be stored, is listed as not compared. Any other
// error of the sessions or the writer is returned.
Status compare_rows(Session& a, Session& b, const Plan& plan, const ChangedFiles& changes, bool is_for_merge,
                    RowsBug planted_bug, DiffWriter& writer);

}  // namespace helium::diff::rows
