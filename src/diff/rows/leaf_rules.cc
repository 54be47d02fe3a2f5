#include "diff/rows/leaf_rules.h"

#include <algorithm>

namespace helium::diff::rows {

bool LeafRules::shows_same_values(const RelationFacts& in_a, const RelationFacts& in_b,
                                  const std::vector<DiffColumn>& columns) {
  // In another access method, a TID need not name the block that has the row.
  if ((!in_a.is_heap || !in_b.is_heap) && bug_ != RowsBug::kIgnoresAccessMethod) return false;
  return std::ranges::all_of(columns, [&](const DiffColumn& column) { return shows_same_value(in_a, in_b, column); });
}

bool LeafRules::shows_same_value(const RelationFacts& in_a, const RelationFacts& in_b, const DiffColumn& column) {
  const bool checks_missing = bug_ != RowsBug::kIgnoresMissingValues && bug_ != RowsBug::kFillsWithNull;
  // A partition has the column names of its parent, but numbers of its own.
  const ColumnFacts* const new_column = in_b.column_named(column.name);
  if (new_column == nullptr) return false;
  if (column.old_name.empty()) {
    // The number of columns never falls. If A never reached this number, no tuple from before the fork has the column.
    // Otherwise A may have dropped it, and the tuples have values that only B shows.
    if (new_column->number <= in_a.column_count && bug_ != RowsBug::kIgnoresDroppedColumns) return false;
    return new_column->missing_value == column.fill || !checks_missing;
  }
  const ColumnFacts* const old_column = in_a.column_named(column.old_name);
  if (old_column == nullptr || old_column->number != new_column->number || old_column->is_virtual) return false;
  if (old_column->missing_value != new_column->missing_value && checks_missing) return false;
  if (old_column->type != new_column->type) return bug_ == RowsBug::kIgnoresColumnTypes;
  return prints_same_text(new_column->type);
}

bool LeafRules::prints_same_text(uint32_t type) {
  // The entry is false while the parts are examined, which ends a cycle.
  if (const auto [known, is_new] = known_types_.emplace(type, false); !is_new) return known->second;
  if (!a_.types.contains(type) || !b_.types.contains(type)) return false;
  const TypeFacts &in_a = a_.types.at(type), &in_b = b_.types.at(type);
  if (in_a.output_function != in_b.output_function || in_a.parts != in_b.parts) return false;
  // These types store an OID and print the object's current name.
  if (in_b.output_function.starts_with("reg") || in_b.output_function == "aclitemout") return false;
  for (const auto& [oid, label] : in_a.labels) {
    const auto other = in_b.labels.find(oid);
    if (other != in_b.labels.end() && other->second != label && bug_ != RowsBug::kIgnoresEnumLabels) return false;
  }
  const bool is_same = std::ranges::all_of(in_b.parts, [&](const auto& part) { return prints_same_text(part.second); });
  return known_types_[type] = is_same;
}

}  // namespace helium::diff::rows
