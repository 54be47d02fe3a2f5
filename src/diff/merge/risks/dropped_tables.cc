#include "diff/merge/risks/dropped_tables.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <set>
#include <utility>

#include "diff/base/job.h"
#include "diff/base/quote.h"
#include "diff/merge/risks/related_tables.h"
#include "diff/merge/rows/row_sql.h"
#include "diff/schema/schema_diff.h"

namespace helium::diff::merge {
namespace {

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

// The source may have deleted a row before it dropped the table, and that delete would miss the row in another table of
// its tree. Or it may have copied the rows to a table that this merge leaves out, and the next merge would no longer
// see the target's deletes. `added` is the number from count_new_rows().
Status check_moved_rows(Session& session, const MergeInput& input, const Relation& table, const DiffTable& changes,
                        int64_t added, bool is_in_tree, Outcome& outcome) {
  HELIUM_ASSIGN(const Row all,
                session.query_one("SELECT count(*) FROM ONLY " + quote_qualified(table.schema, table.name)));
  if (std::cmp_greater_equal(all.number(0) - added, changes.deleted)) return {};
  add_risk(
      input, outcome,
      {.kind = is_in_tree ? "changed_key" : "missed_rows",
       .message = fmt::format(
           "the target has changed or removed rows of table {}, which the merge drops, and {}", table.display_name(),
           is_in_tree ? "may have moved them to another table of the same tree, where they would remain"
                      : "the source may have copied their old versions to a table that the merge leaves out"),
       .hint = is_in_tree
                   ? "Find those rows with 'helium diff', and delete them in the target if they should not remain."
                   : "Pass the branch's SQL with --migration FILE, so that it runs on the target's own rows.",
       .object = table.display_name()});
  return {};
}

Status add_table_conflict(const Relation& table, const TableConflict& conflict, ConflictLog& log, Outcome& outcome) {
  TableOutcome counts{.schema = table.schema, .name = table.name};
  HELIUM_TRY(log.add_conflict({.schema = table.schema, .name = table.name}, conflict, counts));
  add_table_outcome(outcome, counts);
  return {};
}

// Returns the tables or columns of the base that the merge drops from the target. The target may have dropped one too,
// and a partial merge may keep it.
std::vector<schema::ObjectId> dropped_by_merge(const schema::SchemaMerge& merge, schema::Kind kind) {
  std::vector<schema::ObjectId> dropped;
  if (kind == schema::Kind::kColumn) dropped = schema::dropped_columns(merge.source());
  for (schema::ObjectId id = 0; kind == schema::Kind::kTable && id < merge.source().a.size(); ++id)
    if (merge.source().a[id].kind == kind) dropped.push_back(id);
  std::erase_if(dropped, [&](schema::ObjectId id) {
    const schema::ObjectId in_target = merge.target().matching.to_b[id];
    return in_target == schema::kNone || merge.merged().matching.to_b[in_target] != schema::kNone;
  });
  return dropped;
}

Relation relation_of(const schema::Catalog& catalog, schema::ObjectId table) {
  const schema::ObjectId parent = catalog.schema_of(table);
  return {catalog[table].oid, parent == schema::kNone ? "pg_catalog" : catalog[parent].name, catalog[table].name};
}

}  // namespace

Result<std::vector<Lock>> prepare_checks_of_dropped_data(BaseRows& base, const schema::SchemaMerge& merge) {
  const schema::Catalog& target = merge.target().b;
  std::set<schema::ObjectId> tables;
  for (const schema::ObjectId id : dropped_by_merge(merge, schema::Kind::kTable)) tables.insert(id);
  for (const schema::ObjectId id : dropped_by_merge(merge, schema::Kind::kColumn)) {
    tables.insert(merge.source().a[id].parent);
    HELIUM_TRY(base.prepare_column(merge.target(), id));
  }
  std::vector<Lock> locks;
  for (const schema::ObjectId id : tables) {
    const std::string name = target.full_name(merge.target().matching.to_b[id]);
    locks.push_back({"table " + name, fmt::format("LOCK TABLE {} IN ACCESS EXCLUSIVE MODE", name)});
  }
  return locks;
}

Status check_tables_dropped_in_source(Session& session, const MergeInput& input, const DiffReader& diff,
                                      const schema::SchemaMerge& merge, ConflictLog& log, Outcome& outcome) {
  const schema::Catalog &base = merge.source().a, &target = merge.target().b;
  const RelatedTables related(merge);
  for (const schema::ObjectId id : dropped_by_merge(merge, schema::Kind::kTable)) {
    const schema::ObjectId in_target = merge.target().matching.to_b[id];
    if (target[in_target].has("partition key") || target[in_target].has("unlogged")) continue;
    // The diff file has the rows of a dropped partition under its own name.
    const DiffTable* changes = nullptr;
    for (const DiffTable& table : diff.summary().tables) {
      if (table.a && table.a->oid == base[id].oid) changes = &table;
    }
    const Relation table = relation_of(target, in_target);
    report_progress("decide", "checking the rows of " + table.display_name() + ", which the source dropped");
    if (changes) HELIUM_TRY(copy_deleted_rows(session, diff, *changes));
    HELIUM_ASSIGN(const Row added, count_new_rows(session, table, changes));
    if (changes) HELIUM_TRY(session.execute("DROP TABLE pg_temp.helium_merge_base"));
    const bool is_in_tree = input.merges_rows && related.has_remaining_table(id);
    if (changes && (is_in_tree || (!diff.summary().table_filters.empty() && !input.is_undo)))
      HELIUM_TRY(check_moved_rows(session, input, table, *changes, added.number(0), is_in_tree, outcome));
    if (added.number(0) == 0) continue;
    const TableConflict conflict{.kind = "table_dropped_in_source",
                                 .count = added.number(0),
                                 .fingerprint = added.text(1),
                                 .only_choice = Choice::kSource};
    HELIUM_TRY(add_table_conflict(table, conflict, log, outcome));
  }
  return {};
}

Status check_columns_dropped_in_source(Session& session, BaseRows& base, const schema::SchemaMerge& merge,
                                       ConflictLog& log, Outcome& outcome) {
  for (const schema::ObjectId id : dropped_by_merge(merge, schema::Kind::kColumn)) {
    const schema::Object& column = merge.target().b[merge.target().matching.to_b[id]];
    const Relation table = relation_of(merge.target().b, column.parent);
    report_progress("decide", "checking a column of " + table.display_name() + " that the source dropped");
    HELIUM_ASSIGN(const std::optional<int64_t> count, base.count_changed_values(session, merge.target(), id));
    if (!count) continue;
    // The conflict has no fingerprint. A default may fill the column until the merge, and no resolution would last.
    const TableConflict conflict{
        .kind = "column_dropped_in_source", .count = *count, .only_choice = Choice::kSource, .column = column.name};
    HELIUM_TRY(add_table_conflict(table, conflict, log, outcome));
  }
  return {};
}

Status check_table_dropped_in_target(const DiffTable& changes, ConflictLog& log, Outcome& outcome) {
  const TableConflict conflict{.kind = "table_dropped_in_target",
                               .count = static_cast<int64_t>(changes.inserted + changes.updated + changes.deleted),
                               .only_choice = Choice::kTarget};
  outcome.not_merged.push_back({changes.relation().display_name(), "The target does not have this table."});
  return add_table_conflict(changes.relation(), conflict, log, outcome);
}

}  // namespace helium::diff::merge
