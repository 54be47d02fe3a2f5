#include "diff/merge/rows/serial_keys.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <string>

#include "diff/base/quote.h"
#include "diff/merge/rows/row_decision.h"
#include "diff/merge/rows/row_sql.h"

namespace helium::diff::merge {
namespace {

// The values of a serial column in the rows that the resolutions discard.
struct DiscardedKeys {
  std::vector<std::string> of_source, of_target;
};

struct ReferringColumn {
  Relation table;  // the root of its partition tree
  std::string name, constraint;
};

Result<DiscardedKeys> find_discarded_keys(Session& session, const MergeInput& input, const StagedTable& table,
                                          size_t column) {
  DiscardedKeys keys;
  HELIUM_TRY(session.for_each_row(table.sql().select_inserts_of_existing_keys(), {}, [&](Row& found) -> Status {
    HELIUM_ASSIGN(const RowVersions row, table.read_change(found.number(0)));
    const auto resolution = input.resolutions.find(conflict_id(table.layout(), row));
    if (resolution == input.resolutions.end()) return {};
    const std::string key = row.any()[column].value_or("");
    if (resolution->second.choice != Choice::kSource) keys.of_source.push_back(key);
    if (resolution->second.choice != Choice::kTarget) keys.of_target.push_back(key);
    return {};
  }));
  return keys;
}

// A foreign key depends on its columns in both tables.
std::vector<ReferringColumn> find_referring_columns(const schema::Catalog& catalog, const TableLayout& table,
                                                    const std::string& key_column) {
  const auto root_of = [&](schema::ObjectId id) {
    const schema::ObjectId root = catalog.root_of(id), parent = catalog.schema_of(root);
    return Relation{.schema = parent == schema::kNone ? "" : catalog[parent].name, .name = catalog[root].name};
  };
  std::vector<ReferringColumn> found;
  for (const schema::Object& constraint : catalog.objects) {
    if (!schema::is_foreign_key(constraint) || constraint.link == schema::kNone) continue;
    if (root_of(constraint.link).display_name() != table.display_name()) continue;
    const auto is_key = [&](schema::ObjectId id) {
      return catalog[id].kind == schema::Kind::kColumn && catalog[id].parent == constraint.link &&
             catalog[id].name == key_column;
    };
    if (std::ranges::none_of(constraint.dependencies, is_key)) continue;
    for (const schema::ObjectId id : constraint.dependencies) {
      if (catalog[id].kind == schema::Kind::kColumn && catalog[id].parent == constraint.parent && !is_key(id))
        found.push_back({root_of(constraint.parent), catalog[id].name, constraint.name});
    }
  }
  return found;
}

// The base did not have the keys, so only rows that the source inserted or updated can refer to them.
Result<std::vector<Row>> find_reference_in_source(Session& session, const std::list<StagedTable>& tables,
                                                  const ReferringColumn& column, const std::vector<std::string>& keys) {
  for (const StagedTable& table : tables) {
    if (keys.empty() || table.layout().display_name() != column.table.display_name()) continue;
    for (size_t i = 0; i < table.layout().columns.size(); ++i) {
      const Column& staged = table.layout().columns[i];
      if (staged.name != column.name || staged.role == ColumnRole::kTargetOnly) continue;
      return session.query(fmt::format("SELECT {0} FROM {1} s WHERE op <> 'd' AND {0} = ANY ($1::text[]) LIMIT 1",
                                       output_text(fmt::format("s.new_{}", i)), table.sql().stage()),
                           {array_text(keys)});
    }
  }
  return std::vector<Row>();
}

Result<std::vector<Row>> find_reference_in_target(Session& session, const ReferringColumn& column,
                                                  const std::vector<std::string>& keys) {
  if (keys.empty()) return std::vector<Row>();
  const std::string table = quote_qualified(column.table.schema, column.table.name);
  // The second script may be the one that creates the column.
  HELIUM_ASSIGN(const std::vector<Row> existing,
                session.query("SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = $2",
                              {table, column.name}));
  if (existing.empty()) return existing;
  return session.query(fmt::format("SELECT {0} FROM {1} t WHERE {0} = ANY ($1::text[]) LIMIT 1",
                                   output_text("t." + quote_identifier(column.name)), table),
                       {array_text(keys)});
}

Problem describe_wrong_reference(const TableLayout& table, const ReferringColumn& column, const char* side,
                                 const std::string& key) {
  return {.kind = "serial_key",
          .message = fmt::format("a resolution discards the {0}'s row of table {1}, so the {0}'s rows in table {2} "
                                 "would refer to an unrelated row with the same key",
                                 side, table.display_name(), column.table.display_name()),
          .hint = "On the source branch, use UPDATE to give the row an unused key, and to change the rows that refer "
                  "to it. Then merge again. A resolution cannot change a key.",
          .object = column.table.display_name(),
          .constraint = column.constraint,
          .detail = fmt::format("A row has {} = {}.", column.name, key)};
}

}  // namespace

Status check_serial_key_resolutions(Session& session, const MergeInput& input, const schema::Catalog& merged,
                                    const std::list<StagedTable>& tables, std::vector<Problem>& problems) {
  for (const StagedTable& table : tables) {
    const TableLayout& layout = table.layout();
    if (!layout.has_serial_key || input.resolutions.empty()) continue;
    const bool has_sequence = std::ranges::any_of(
        table.changes().key, [&](size_t position) { return table.changes().columns[position].has_sequence; });
    for (size_t i = 0; i < layout.columns.size(); ++i) {
      const Column& key = layout.columns[i];
      if (key.role != ColumnRole::kKey || (has_sequence && !table.changes().columns[key.position].has_sequence))
        continue;
      HELIUM_ASSIGN(const DiscardedKeys keys, find_discarded_keys(session, input, table, i));
      for (const ReferringColumn& column : find_referring_columns(merged, layout, key.name)) {
        HELIUM_ASSIGN(const std::vector<Row> source, find_reference_in_source(session, tables, column, keys.of_source));
        HELIUM_ASSIGN(const std::vector<Row> target, find_reference_in_target(session, column, keys.of_target));
        if (!source.empty()) problems.push_back(describe_wrong_reference(layout, column, "source", source[0].text(0)));
        if (!target.empty()) problems.push_back(describe_wrong_reference(layout, column, "target", target[0].text(0)));
      }
    }
  }
  return {};
}

}  // namespace helium::diff::merge
