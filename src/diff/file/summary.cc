#include "diff/file/summary.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

namespace helium::diff {
namespace {

using nlohmann::json;

json relation_json(const Relation& relation) {
  return {{"oid", relation.oid}, {"schema", relation.schema}, {"name", relation.name}};
}

json sequence_json(const SequenceValue& value) {
  json object = relation_json(value.relation);
  object["last_value"] = value.last_value;
  object["is_called"] = value.is_called;
  return object;
}

Relation parse_relation(const json& object) {
  return {.oid = object.at("oid"), .schema = object.at("schema"), .name = object.at("name")};
}

SequenceValue parse_sequence(const json& object) {
  return {
      .relation = parse_relation(object), .last_value = object.at("last_value"), .is_called = object.at("is_called")};
}

DiffTable parse_table(const json& object) {
  DiffTable table;
  table.id = object.at("id");
  if (!object.at("a").is_null()) table.a = parse_relation(object.at("a"));
  if (!object.at("b").is_null()) table.b = parse_relation(object.at("b"));
  table.is_partitioned = object.at("is_partitioned");
  for (const json& column : object.at("columns")) {
    table.columns.push_back(
        {.name = column.at("name"),
         .type = column.at("type"),
         .old_name = column.at("old_name"),
         .old_type = column.at("old_type"),
         .fill = column.at("fill").is_null() ? Value() : Value(column.at("fill").get<std::string>()),
         .is_generated = column.at("is_generated"),
         .is_identity_always = column.at("is_identity_always"),
         .has_sequence = column.at("has_sequence")});
  }
  table.key = object.at("key").get<std::vector<size_t>>();
  table.is_key_primary = object.at("is_key_primary");
  table.has_changed_key = object.at("has_changed_key");
  table.has_changed_partitions = object.at("has_changed_partitions");
  table.inserted = object.at("inserted");
  table.updated = object.at("updated");
  table.deleted = object.at("deleted");
  return table;
}

bool is_valid_table(const DiffTable& table, size_t position) {
  for (const size_t column : table.key) {
    if (column >= table.columns.size()) return false;
  }
  return (table.a || table.b) && table.id == static_cast<int64_t>(position + 1);
}

}  // namespace

json to_json(const DiffTable& table) {
  json columns = json::array();
  for (const DiffColumn& column : table.columns) {
    columns.push_back({{"name", column.name},
                       {"type", column.type},
                       {"old_name", column.old_name},
                       {"old_type", column.old_type},
                       {"fill", column.fill ? json(*column.fill) : json()},
                       {"is_generated", column.is_generated},
                       {"is_identity_always", column.is_identity_always},
                       {"has_sequence", column.has_sequence}});
  }
  return {{"id", table.id},
          {"a", table.a ? relation_json(*table.a) : json()},
          {"b", table.b ? relation_json(*table.b) : json()},
          {"is_partitioned", table.is_partitioned},
          {"columns", std::move(columns)},
          {"key", table.key},
          {"is_key_primary", table.is_key_primary},
          {"has_changed_key", table.has_changed_key},
          {"has_changed_partitions", table.has_changed_partitions},
          {"inserted", table.inserted},
          {"updated", table.updated},
          {"deleted", table.deleted}};
}

json to_json(const Summary& summary) {
  json tables = json::array(), sequences = json::array(), not_compared = json::array();
  for (const DiffTable& table : summary.tables) tables.push_back(to_json(table));
  for (const DiffSequence& sequence : summary.sequences) {
    sequences.push_back({{"a", sequence.a ? sequence_json(*sequence.a) : json()}, {"b", sequence_json(sequence.b)}});
  }
  for (const NotCompared& entry : summary.not_compared) {
    not_compared.push_back({{"kind", entry.kind}, {"name", entry.name}, {"reason", entry.reason}});
  }
  return {{"is_full", summary.is_full},
          {"table_filters", summary.table_filters},
          {"tables", std::move(tables)},
          {"sequences", std::move(sequences)},
          {"not_compared", std::move(not_compared)},
          {"statistics",
           {{"tables", summary.statistics.tables},
            {"whole_tables", summary.statistics.whole_tables},
            {"blocks_read", summary.statistics.blocks_read},
            {"rows_read", summary.statistics.rows_read}}}};
}

Result<Summary> parse_summary(const json& object) try {
  Summary summary;
  summary.is_full = object.at("is_full");
  summary.table_filters = object.at("table_filters").get<std::vector<std::string>>();
  for (const json& entry : object.at("tables")) {
    DiffTable table = parse_table(entry);
    if (!is_valid_table(table, summary.tables.size())) {
      return fail(ErrorCode::kCorrupt, fmt::format("read the summary of a diff: table {} is not valid", table.id));
    }
    summary.tables.push_back(std::move(table));
  }
  for (const json& entry : object.at("sequences")) {
    DiffSequence sequence{.b = parse_sequence(entry.at("b"))};
    if (!entry.at("a").is_null()) sequence.a = parse_sequence(entry.at("a"));
    summary.sequences.push_back(std::move(sequence));
  }
  for (const json& entry : object.at("not_compared")) {
    summary.not_compared.push_back({.kind = entry.at("kind"), .name = entry.at("name"), .reason = entry.at("reason")});
  }
  const json& statistics = object.at("statistics");
  summary.statistics = {.tables = statistics.at("tables"),
                        .whole_tables = statistics.at("whole_tables"),
                        .blocks_read = statistics.at("blocks_read"),
                        .rows_read = statistics.at("rows_read")};
  return summary;
} catch (const json::exception& error) {
  return fail(ErrorCode::kCorrupt, fmt::format("read the summary of a diff: {}", error.what()));
}

}  // namespace helium::diff
