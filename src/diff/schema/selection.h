// Limits a comparison to some tables, for `--table`. It is pure.

#pragma once

#include <string>
#include <vector>

#include "diff/schema/matching.h"

namespace helium::diff::schema {

struct Selection {
  std::vector<bool> a, b;  // whether each object is selected. Matched objects agree.
};

// Selects the named tables with their partitions, parts, sequences and statistics objects, and the schemas, types,
// functions and extensions that they need in B. A name has SQL's syntax, with or without the schema, and may be the
// name in either state. An empty list selects everything.
Selection select_tables(const Comparison& comparison, const std::vector<std::string>& tables);

}  // namespace helium::diff::schema
