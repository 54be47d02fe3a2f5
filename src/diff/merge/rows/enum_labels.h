// Gives the enum values of a changed row the labels that they have after the merge. Rows are compared by their text, so
// a renamed label would otherwise look like a change of every row that has it. It is pure.

#pragma once

#include <string>
#include <string_view>

#include "diff/file/copy_text.h"
#include "diff/schema/schema_merge.h"

namespace helium::diff::merge {

// Takes the text of an enum value or of an array of them. `labels` must not be nested.
// Source: array_out() in src/backend/utils/adt/arrayfuncs.c of PostgreSQL 14 to 19.
Value rename_labels(const Value& value, const schema::RenamedLabels& labels);

}  // namespace helium::diff::merge
