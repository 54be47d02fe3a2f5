// Limits a comparison to some tables, for `--table`. It is pure.

#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <vector>

#include "diff/schema/matching.h"

namespace helium::diff::schema {

struct Scope {
  // A name has SQL's syntax, with or without the schema, and may be the name in either state. An empty list selects
  // everything.
  std::vector<std::string> tables;
  bool is_merge = false;  // The name of a partition selects only that partition, and not its whole tree.
  bool is_undo = false;   // What the tables need is selected only if A lacks it, because other tables may use it too.
};

struct Selection {
  std::vector<bool> a, b;  // whether each object is selected. Matched objects agree.
};

// Selects the named tables with their partitions, parts, sequences and statistics objects, and the schemas, types,
// functions and extensions that they need in B.
Selection select_tables(const Comparison& comparison, const Scope& scope);

// Returns the objects that only B has, that are not selected, and that depend on a selected table or on what is
// restored with it. DROP ... CASCADE removes such objects together with the table.
std::vector<ObjectId> find_missing_dependents(const Comparison& comparison, const Selection& selection);

// Returns the tables of A that are not selected, and inherit from a table in which a selected column is added, dropped
// or converted. PostgreSQL would make that change in them too.
std::vector<ObjectId> find_affected_children(const Comparison& comparison, const Selection& selection);

// The OIDs of the partitions whose rows a merge cannot write through the root of their tree, in A and in B. These are
// the ones that were created, dropped, attached or detached, and those of a tree that is only partly selected.
struct SeparatePartitions {
  std::set<uint32_t> a, b;
};
SeparatePartitions find_separate_partitions(const Comparison& comparison, const Selection& selection);

}  // namespace helium::diff::schema
