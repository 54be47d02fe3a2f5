#include "diff/merge/rows/row_decision.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <span>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/sha256.h"

namespace helium::diff::merge {
namespace {

// Returns the positions of the three-way merged columns for which `is_selected` is true.
template <typename Predicate>
std::vector<size_t> value_columns(const TableLayout& table, Predicate is_selected) {
  std::vector<size_t> positions;
  for (size_t i = 0; i < table.columns.size(); ++i) {
    if (table.columns[i].role == ColumnRole::kValue && is_selected(i)) positions.push_back(i);
  }
  return positions;
}

std::vector<size_t> differing_columns(const TableLayout& table, const Values& x, const Values& y) {
  return value_columns(table, [&](size_t i) { return x[i] != y[i]; });
}

// Returns the value that the column's rule gives, if it decides.
std::optional<Value> apply_rule(const TableLayout& table, const RowVersions& row, size_t i) {
  const Value &source = (*row.source)[i], &target = (*row.target)[i];
  const Rule rule = table.columns[i].rule;
  if (rule == Rule::kSource || (rule == Rule::kOnce && source == target)) return std::make_optional(source);
  if (rule == Rule::kTarget) return std::make_optional(target);
  if (row.computed.contains(i)) return std::make_optional(Value(row.computed.at(i)));
  return std::nullopt;
}

// Equal values may come from two upserts that each added 1, so they need a rule too.
Verdict judge_insert(const TableLayout& table, const RowVersions& row) {
  if (!row.target) return {};
  const std::vector<size_t> differing = differing_columns(table, *row.source, *row.target);
  if (table.has_serial_key) return {.kind = "serial_key", .is_conflict = true, .conflicting_columns = differing};
  Verdict verdict{.kind = "both_inserted"};
  std::vector<size_t> equal;
  for (const size_t i : value_columns(table, [&](size_t i) { return (*row.source)[i] || (*row.target)[i]; })) {
    const bool is_equal = (*row.source)[i] == (*row.target)[i];
    (apply_rule(table, row, i) ? verdict.equal_columns : is_equal ? equal : verdict.conflicting_columns).push_back(i);
  }
  if (verdict.conflicting_columns.empty()) verdict.conflicting_columns = std::move(equal);
  verdict.is_conflict = !verdict.conflicting_columns.empty();
  return verdict;
}

Verdict judge_delete(const TableLayout& table, const RowVersions& row) {
  if (!row.target) return {.kind = "both_deleted"};
  std::vector<size_t> changed = differing_columns(table, *row.base, *row.target);
  if (changed.empty()) return {};
  return {.kind = "deleted_in_source", .is_conflict = true, .conflicting_columns = std::move(changed)};
}

Verdict judge_update(const TableLayout& table, const RowVersions& row) {
  std::vector<size_t> changed = differing_columns(table, *row.base, *row.source);
  if (!row.target) return {.kind = "deleted_in_target", .is_conflict = true, .conflicting_columns = std::move(changed)};
  Verdict verdict;
  for (const size_t i : changed) {
    if ((*row.target)[i] == (*row.base)[i]) continue;
    (apply_rule(table, row, i) ? verdict.equal_columns : verdict.conflicting_columns).push_back(i);
    verdict.kind = "both_updated";
  }
  verdict.is_conflict = !verdict.conflicting_columns.empty();
  return verdict;
}

// Returns the target's row with the source's changes. The target's values of the columns in `except` stay.
Values combine(const TableLayout& table, const RowVersions& row, const std::vector<size_t>& except) {
  Values merged = *row.target;
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const Column& column = table.columns[i];
    if (!column.is_written() || std::ranges::find(except, i) != except.end()) continue;
    if (column.role == ColumnRole::kNew || !row.base || (*row.base)[i] != (*row.source)[i])
      merged[i] = (*row.source)[i];
  }
  return merged;
}

Result<RowVersion> edit(const TableLayout& table, Values row, const Resolution& resolution) {
  for (const auto& [name, value] : resolution.values) {
    const auto column = std::ranges::find(table.columns, name, &Column::name);
    if (column == table.columns.end()) {
      return fail(ErrorCode::kInvalid,
                  fmt::format("table {} has no column \"{}\" that a resolution can set", table.display_name(), name));
    }
    Value& current = row[column - table.columns.begin()];
    if (current != value && !column->is_written()) {
      return fail(
          ErrorCode::kInvalid,
          fmt::format("a resolution cannot change column \"{}\" of table {}, because {}", name, table.display_name(),
                      column->role == ColumnRole::kKey ? "it is part of the key" : "the source does not have it"));
    }
    current = value;
  }
  return RowVersion(std::move(row));
}

}  // namespace

std::string_view to_string(Choice choice) {
  return choice == Choice::kSource ? "source" : choice == Choice::kTarget ? "target" : "edit";
}

Verdict judge_row(const TableLayout& table, const RowVersions& row) {
  if (!row.base) return judge_insert(table, row);
  return row.source ? judge_update(table, row) : judge_delete(table, row);
}

Result<RowVersion> merge_row(const TableLayout& table, const RowVersions& row, const Verdict& verdict,
                             const Resolution* resolution) {
  const Choice choice = resolution ? resolution->choice : Choice::kSource;
  RowVersion merged;
  if (row.source && row.target) {
    // Two inserted rows are alternatives, so the target's row does not get the other row's values in new columns.
    const bool is_replaced = row.base || choice != Choice::kTarget;
    const Choice side = choice == Choice::kEdit ? resolution->for_omitted : choice;
    const std::vector<size_t> except = side == Choice::kSource ? std::vector<size_t>() : verdict.conflicting_columns;
    merged = is_replaced ? combine(table, row, except) : *row.target;
    for (const size_t i : verdict.equal_columns) (*merged)[i] = *apply_rule(table, row, i);
  } else if (choice == Choice::kEdit) {
    merged = row.source ? row.source : row.target;
  } else {
    merged = choice == Choice::kSource ? row.source : row.target;
  }
  if (choice != Choice::kEdit || !merged) return merged;
  return edit(table, std::move(*merged), *resolution);
}

std::string hash_values(const Values& parts, size_t digits) {
  const std::string line = encode_copy_line(parts);
  const Sha256::Digest digest = Sha256().add(as_bytes(line)).finish();
  return hex(std::span(reinterpret_cast<const uint8_t*>(digest.data()), digits / 2));
}

std::string conflict_id(const TableLayout& table, const RowVersions& row) {
  Values parts = {table.schema, table.name};
  for (size_t i = 0; i < table.columns.size(); ++i) {
    if (table.columns[i].role == ColumnRole::kKey) parts.push_back(row.any()[i]);
  }
  return hash_values(parts, 32);
}

std::string conflict_version(const TableLayout& table, const RowVersions& row) {
  Values parts;
  for (const RowVersion* version : {&row.base, &row.source, &row.target}) {
    parts.emplace_back(*version ? "row" : "none");
    for (size_t i = 0; *version && i < table.columns.size(); ++i) {
      if (version != &row.target || table.columns[i].role != ColumnRole::kNew) parts.push_back((**version)[i]);
    }
  }
  return hash_values(parts, 16);
}

}  // namespace helium::diff::merge
