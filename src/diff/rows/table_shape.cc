#include "diff/rows/table_shape.h"

#include <algorithm>
#include <optional>

namespace helium::diff::rows {
namespace {

// A partitioned table has no attmissingval of its own, and a rewrite clears that of a partition. If the partitions
// differ, this takes the least text, so that it agrees with the generated ADD COLUMN (CatalogIndex::missing_value()).
Value fill_value(const std::string& column_name, const std::vector<const RelationFacts*>& leaves) {
  Value least;
  for (const RelationFacts* leaf : leaves) {
    const ColumnFacts* const column = leaf->column_named(column_name);
    if (column != nullptr && column->missing_value && (!least || column->missing_value < least))
      least = column->missing_value;
  }
  return least;
}

// Returns the positions of a key's columns in `attnums`, or nothing if one is not there.
std::optional<std::vector<size_t>> key_positions(const KeyFacts& key, const std::vector<int>& attnums) {
  std::vector<size_t> positions;
  for (const int number : key.columns) {
    const auto found = std::ranges::find(attnums, number);
    if (found == attnums.end()) return std::nullopt;
    positions.push_back(static_cast<size_t>(found - attnums.begin()));
  }
  return positions;
}

bool has_primary_key(const RelationFacts& table) { return !table.keys.empty() && table.keys[0].is_primary; }

// The attnums are those of DiffTable::columns in each state, with 0 for a column that the state does not have.
void choose_key(const RelationFacts& in_a, const std::vector<int>& attnums_in_a, const RelationFacts& in_b,
                const std::vector<int>& attnums_in_b, DiffTable& table) {
  for (const KeyFacts& new_key : in_b.keys) {
    const auto positions = key_positions(new_key, attnums_in_b);
    for (const KeyFacts& old_key : in_a.keys) {
      const auto old_positions = key_positions(old_key, attnums_in_a);
      if (!table.key.empty() || !positions || !old_positions) continue;
      if (!std::ranges::is_permutation(*positions, *old_positions)) continue;
      table.key = *positions;
      table.is_key_primary = old_key.is_primary && new_key.is_primary;
    }
  }
  table.has_changed_key = table.key.empty() ? !in_a.keys.empty() || !in_b.keys.empty()
                                            : !table.is_key_primary && (has_primary_key(in_a) || has_primary_key(in_b));
}

}  // namespace

DiffTable describe_table(const RelationFacts* in_a, const RelationFacts* in_b,
                         const std::vector<std::pair<int, int>>& column_pairs,
                         const std::vector<const RelationFacts*>& leaves_in_b) {
  const RelationFacts& shape = in_b != nullptr ? *in_b : *in_a;
  const bool is_in_both = in_a != nullptr && in_b != nullptr;
  DiffTable table{.is_partitioned = shape.kind == 'p'};
  if (in_a != nullptr) table.a = in_a->name;
  if (in_b != nullptr) table.b = in_b->name;

  std::vector<int> attnums, old_attnums;
  for (const ColumnFacts& column : shape.columns) {
    const ColumnFacts* old_column = in_b == nullptr ? &column : nullptr;
    const auto pair = std::ranges::find(column_pairs, column.number, &std::pair<int, int>::second);
    if (is_in_both && pair != column_pairs.end()) old_column = in_a->column_numbered(pair->first);
    const bool is_added = is_in_both && old_column == nullptr;
    // The values of such a column follow from the schema, and would make every row count as updated.
    if (column.is_virtual || (is_added && column.is_stored_generated)) continue;
    table.columns.push_back({.name = column.name,
                             .type = column.type_name,
                             .old_name = old_column != nullptr ? old_column->name : "",
                             .old_type = old_column != nullptr ? old_column->type_name : "",
                             .fill = is_added ? fill_value(column.name, leaves_in_b) : std::nullopt,
                             .is_generated = column.is_stored_generated,
                             .is_identity_always = column.is_identity_always,
                             .has_sequence = !column.sequences.empty()});
    attnums.push_back(column.number);
    old_attnums.push_back(old_column != nullptr ? old_column->number : 0);
  }
  choose_key(is_in_both ? *in_a : shape, is_in_both ? old_attnums : attnums, shape, attnums, table);
  return table;
}

}  // namespace helium::diff::rows
