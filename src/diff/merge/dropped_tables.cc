#include "diff/merge/dropped_tables.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <utility>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/row_sql.h"
#include "diff/schema/schema_diff.h"

namespace helium::diff::merge {
namespace {

constexpr const char* kFindAlteredTable = R"(
  SELECT oid FROM pg_class WHERE oid = to_regclass($1) AND relkind = 'r' AND relpersistence = 'p'
  AND oid IN (SELECT to_regclass(name) FROM unnest($2::text[]) name))";

// Copies the rows that the source deleted from `changes` to a temporary table, in which column c_i has the text of the
// column at position i.
Status copy_deleted_rows(Session& session, const DiffReader& diff, const DiffTable& changes) {
  std::string columns;
  for (size_t i = 0; i < changes.columns.size(); ++i) columns += fmt::format(", c_{} text COLLATE \"C\"", i);
  HELIUM_TRY(
      session.execute(fmt::format("CREATE TEMPORARY TABLE pg_temp.helium_merge_base (copies bigint{})", columns)));
  HELIUM_TRY(session.begin_copy("COPY pg_temp.helium_merge_base FROM STDIN"));
  HELIUM_TRY(diff.read_rows(changes.id, {.change = Change::kDelete}, [&](const RowChange& row) -> Result<bool> {
    HELIUM_TRY(session.copy_line(fmt::format("{}{}{}", row.count, columns.empty() ? "" : "\t", row.old_line)));
    return true;
  }));
  HELIUM_TRY(session.end_copy());
  HELIUM_TRY(session.execute("ANALYZE pg_temp.helium_merge_base"));
  return {};
}

// Returns the number of the table's rows that are not among the copied rows, and a checksum of them. `changes` is null
// if the base had no rows.
Result<Row> count_new_rows(Session& session, const Relation& table, const DiffTable* changes) {
  HELIUM_ASSIGN(
      const std::vector<Row> columns,
      session.query("SELECT attname FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped",
                    {std::to_string(table.oid)}));
  std::vector<std::string> present = {"''::text"}, copied = {"''::text"};
  for (const Row& column : columns) {
    if (changes) {
      const auto in_base = std::ranges::find(changes->columns, column.text(0), &DiffColumn::old_name);
      if (in_base == changes->columns.end()) continue;
      copied.push_back(fmt::format("c_{}", in_base - changes->columns.begin()));
    }
    present.push_back(output_text("t." + quote_identifier(column.text(0))));
  }
  const std::string except =
      changes ? fmt::format("EXCEPT ALL SELECT ARRAY[{}] FROM pg_temp.helium_merge_base, generate_series(1, copies)",
                            fmt::join(copied, ", "))
              : "";
  return session.query_one(
      fmt::format("SELECT count(*), sum(hash_array(texts)) FROM (SELECT ARRAY[{}] AS texts FROM ONLY {} t {}) rows",
                  fmt::join(present, ", "), quote_qualified(table.schema, table.name), except));
}

Status add_table_conflict(const Relation& table, const TableConflict& conflict, ConflictLog& log, Outcome& outcome) {
  TableOutcome counts{.schema = table.schema, .name = table.name};
  HELIUM_TRY(log.add_conflict({.schema = table.schema, .name = table.name}, conflict, counts));
  add_table_outcome(outcome, counts);
  return {};
}

}  // namespace

Status check_tables_dropped_in_source(Session& session, const DiffReader& diff, const schema::Comparison& comparison,
                                      const schema::SchemaMerge& merge, const std::vector<std::string>& altered_tables,
                                      ConflictLog& log, Outcome& outcome) {
  // The diff file has the rows of a partition under its root.
  const schema::Catalog &base = comparison.a, &target = merge.target().b;
  std::map<uint32_t, std::vector<Relation>> dropped_by_root;
  for (schema::ObjectId id = 0; id < base.size(); ++id) {
    if (base[id].kind != schema::Kind::kTable || comparison.matching.to_b[id] != schema::kNone) continue;
    const schema::ObjectId in_target = merge.target().matching.to_b[id];
    if (in_target == schema::kNone || target.schema_of(in_target) == schema::kNone) continue;
    Relation table{.schema = target[target.schema_of(in_target)].name, .name = target[in_target].name};
    HELIUM_ASSIGN(
        const std::vector<Row> found,
        session.query(kFindAlteredTable, {quote_qualified(table.schema, table.name), array_text(altered_tables)}));
    if (found.empty()) continue;
    table.oid = found[0].oid(0);
    schema::ObjectId root = id;
    for (size_t depth = 0; base[root].link != schema::kNone && depth < base.size(); ++depth) root = base[root].link;
    dropped_by_root[base[root].oid].push_back(std::move(table));
  }

  for (const auto& [root_oid, tables] : dropped_by_root) {
    const DiffTable* changes = nullptr;
    for (const DiffTable& table : diff.summary().tables) {
      if (table.a && table.a->oid == root_oid) changes = &table;
    }
    report_progress("decide", "checking the rows of " + tables[0].display_name() + ", which the source dropped");
    if (changes) HELIUM_TRY(copy_deleted_rows(session, diff, *changes));
    for (const Relation& table : tables) {
      HELIUM_ASSIGN(const Row added, count_new_rows(session, table, changes));
      if (added.number(0) == 0) continue;
      const TableConflict conflict{.kind = "table_dropped_in_source",
                                   .count = added.number(0),
                                   .fingerprint = added.text(1),
                                   .only_choice = Choice::kSource};
      HELIUM_TRY(add_table_conflict(table, conflict, log, outcome));
    }
    if (changes) HELIUM_TRY(session.execute("DROP TABLE pg_temp.helium_merge_base"));
  }
  return {};
}

Status check_columns_dropped_in_source(Session& session, const schema::Comparison& comparison,
                                       const schema::SchemaMerge& merge, ConflictLog& log, Outcome& outcome) {
  const schema::Catalog &base = comparison.a, &target = merge.target().b;
  const std::vector<schema::ObjectId>& in_target = merge.target().matching.to_b;
  const schema::CatalogIndex base_index(base);
  for (const schema::ObjectId id : schema::dropped_columns(comparison)) {
    // The target may have dropped the column too, and a partial merge may keep it.
    const schema::ObjectId column = in_target[id];
    if (column == schema::kNone || merge.merged().matching.to_b[column] != schema::kNone) continue;
    const schema::ObjectId table = target[column].parent;
    if (target.schema_of(table) == schema::kNone) continue;
    const Relation relation{.schema = target[target.schema_of(table)].name, .name = target[table].name};
    report_progress("decide", "checking a column of " + relation.display_name() + " that the source dropped");

    std::vector<schema::ObjectId> key;
    const std::string numbers = " " + base[id].detail("checksum key");
    for (const schema::ObjectId other : base_index.parts_of(base[id].parent, schema::Kind::kColumn)) {
      if (numbers.contains(fmt::format(" {} ", base[other].number)) && in_target[other] != schema::kNone)
        key.push_back(in_target[other]);
    }
    HELIUM_ASSIGN(const std::optional<schema::ColumnChecksum> checksum,
                  schema::read_column_checksum(session, target, column, key));
    if (checksum && (checksum->count == 0 || checksum->sum == base[id].detail("checksum"))) continue;
    // The conflict has no fingerprint. A default may fill the column until the merge, and no resolution would last.
    const TableConflict conflict{.kind = "column_dropped_in_source",
                                 .count = checksum ? checksum->count : 0,
                                 .only_choice = Choice::kSource,
                                 .column = target[column].name};
    HELIUM_TRY(add_table_conflict(relation, conflict, log, outcome));
  }
  return {};
}

Status check_table_dropped_in_target(const DiffTable& changes, ConflictLog& log, Outcome& outcome) {
  const TableConflict conflict{.kind = "table_dropped_in_target",
                               .count = static_cast<int64_t>(changes.inserted + changes.updated),
                               .only_choice = Choice::kTarget};
  if (conflict.count == 0) return {};
  outcome.not_merged.push_back({changes.relation().display_name(), "The target does not have this table."});
  return add_table_conflict(changes.relation(), conflict, log, outcome);
}

}  // namespace helium::diff::merge
