#include "control/api/handlers/diff_views.h"

#include <algorithm>

#include "common/base/text/utf8_prefix.h"

namespace helium::api {
namespace {

std::string quoted_if_needed(const std::string& name) {
  const auto is_plain = [](char each) {
    return (each >= 'a' && each <= 'z') || (each >= '0' && each <= '9') || each == '_';
  };
  if (!name.empty() && (name[0] < '0' || name[0] > '9') && std::ranges::all_of(name, is_plain)) return name;
  std::string quoted = "\"";
  for (const char each : name) quoted.append(each == '"' ? 2 : 1, each);
  return quoted + "\"";
}

json diff_table_view(const diff::DiffTable& table) {
  json view{{"id", table.id},
            {"name", relation_name(table.relation())},
            {"columns", json::array()},
            {"key", json::array()},
            {"rows_added", table.inserted},
            {"rows_removed", table.deleted},
            {"rows_changed", table.updated}};
  if (table.a && relation_name(*table.a) != relation_name(table.relation())) view["old_name"] = relation_name(*table.a);
  for (const diff::DiffColumn& column : table.columns)
    view["columns"].push_back({{"name", column.name}, {"type", column.type}});
  for (const size_t position : table.key) view["key"].push_back(table.columns.at(position).name);
  return view;
}

// A sequence that has not been used yet has no value.
json sequence_value_view(const std::optional<diff::SequenceValue>& value) {
  return value && value->is_called ? json(std::to_string(value->last_value)) : json();
}

std::vector<std::string_view> fields_of(const diff::DiffTable& table, std::string_view line) {
  const auto fields = diff::split_copy_line(line, table.columns.size());
  if (!fields) throw Error{.code = ErrorCode::kCorrupt, .message = "a row of a diff has the wrong number of fields"};
  return *fields;
}

}  // namespace

std::string relation_name(const diff::Relation& relation) {
  return quoted_if_needed(relation.schema) + "." + quoted_if_needed(relation.name);
}

json diff_result_view(const diff::Summary& summary, json schema_changes) {
  json view{{"tables", json::array()}, {"sequences", json::array()}, {"not_compared", json::array()}};
  uint64_t added = 0, removed = 0, changed = 0;
  for (const diff::DiffTable& table : summary.tables) {
    view["tables"].push_back(diff_table_view(table));
    added += table.inserted;
    removed += table.deleted;
    changed += table.updated;
  }
  for (const diff::DiffSequence& sequence : summary.sequences) {
    const json old_value = sequence_value_view(sequence.a), new_value = sequence_value_view(sequence.b);
    if (!sequence.a && new_value.is_null()) continue;  // It is only a schema change.
    view["sequences"].push_back(
        {{"name", relation_name(sequence.b.relation)}, {"old_value", old_value}, {"new_value", new_value}});
  }
  for (const diff::NotCompared& each : summary.not_compared)
    view["not_compared"].push_back({{"kind", each.kind}, {"name", each.name}, {"reason", each.reason}});
  view["summary"] = {{"schema_changes", schema_changes.size()},
                     {"tables_changed", summary.tables.size()},
                     {"rows_added", added},
                     {"rows_removed", removed},
                     {"rows_changed", changed},
                     {"not_compared", summary.not_compared.size()}};
  view["statistics"] = {{"tables", summary.statistics.tables},
                        {"whole_tables", summary.statistics.whole_tables},
                        {"blocks_read", summary.statistics.blocks_read},
                        {"rows_read", summary.statistics.rows_read}};
  view["schema_changes"] = std::move(schema_changes);
  return view;
}

json diff_row_view(const diff::DiffTable& table, const diff::RowChange& row, size_t value_bytes) {
  const bool has_old = row.change != diff::Change::kInsert, has_new = row.change != diff::Change::kDelete;
  json view{{"change", !has_old  ? "added"
                       : has_new ? "changed"
                                 : "removed"},
            {"old", has_old ? json::object() : json()},
            {"new", has_new ? json::object() : json()},
            {"changed_columns", json::array()},
            {"count", row.count}};
  const std::vector<std::string_view> none;
  const auto old_fields = has_old ? fields_of(table, row.old_line) : none;
  const auto new_fields = has_new ? fields_of(table, row.new_line) : none;
  for (size_t i = 0; i < table.columns.size(); ++i) {
    const std::string& name = table.columns[i].name;
    bool is_truncated = false;
    const auto value_of = [&](std::string_view field) {
      // An escaped byte takes two, so this prefix is enough to tell whether the value is too long.
      const diff::Value value = diff::decode_copy_field(field.substr(0, 2 * value_bytes + 4));
      is_truncated |= value && value->size() > value_bytes;
      return value ? json(std::string(utf8_prefix(*value, value_bytes))) : json();
    };
    if (has_old) view["old"][name] = value_of(old_fields[i]);
    if (has_new) view["new"][name] = value_of(new_fields[i]);
    if (has_old && has_new && old_fields[i] != new_fields[i]) view["changed_columns"].push_back(name);
    if (is_truncated) view["truncated_columns"].push_back(name);
  }
  return view;
}

}  // namespace helium::api
