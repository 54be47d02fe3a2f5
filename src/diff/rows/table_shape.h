// Chooses the columns and the key with which a table's rows are compared and stored (DiffTable in summary.h). It is
// pure.

#pragma once

#include <utility>
#include <vector>

#include "diff/file/summary.h"
#include "diff/rows/relations.h"

namespace helium::diff::rows {

// One of `in_a` and `in_b` may be null. `column_pairs` has the attnums in A and B of the columns that both have, and
// `leaves_in_b` has the relations that store the rows in B.
DiffTable describe_table(const RelationFacts* in_a, const RelationFacts* in_b,
                         const std::vector<std::pair<int, int>>& column_pairs,
                         const std::vector<const RelationFacts*>& leaves_in_b);

}  // namespace helium::diff::rows
