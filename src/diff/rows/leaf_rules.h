// Decides whether the tuples that a table has kept since the fork show the same values in both states. Only then is it
// enough to compare the changed blocks. The rules are in docs/internals/diff.md. It is pure.

#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "diff/file/summary.h"
#include "diff/rows/planted_bugs.h"
#include "diff/rows/relations.h"

namespace helium::diff::rows {

class LeafRules {
 public:
  // The facts must outlive this object.
  LeafRules(const StateFacts& a, const StateFacts& b, RowsBug planted_bug) : a_(a), b_(b), bug_(planted_bug) {}

  // `in_a` and `in_b` are the same ordinary table or leaf partition, and `columns` are those that the diff reads.
  bool shows_same_values(const RelationFacts& in_a, const RelationFacts& in_b, const std::vector<DiffColumn>& columns);

 private:
  bool shows_same_value(const RelationFacts& in_a, const RelationFacts& in_b, const DiffColumn& column);
  bool prints_same_text(uint32_t type);

  const StateFacts& a_;
  const StateFacts& b_;
  const RowsBug bug_;
  std::map<uint32_t, bool> known_types_;
};

}  // namespace helium::diff::rows
