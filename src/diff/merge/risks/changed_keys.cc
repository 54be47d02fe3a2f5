#include "diff/merge/risks/changed_keys.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/text/json.h"
#include "diff/base/queries.h"
#include "diff/merge/risks/keys_reused_in_target.h"
#include "diff/merge/risks/related_tables.h"
#include "diff/base/quote.h"
#include "diff/schema/sql_text.h"
#include "diff/merge/rows/target_table.h"

namespace helium::diff::merge {
namespace {

void add_changed_key(const MergeInput& input, const std::string& table, std::string message, Outcome& outcome) {
  const char* const hint =
      input.is_undo ? "Compare the rows with 'helium diff'."
      : !input.migration.empty()
          ? "Merge without --with-rows, and write the other rows in the target yourself."
          : "Find the row with 'helium diff'. If it has got another key or table, revert the other side's change of it, and repeat that after the merge.";
  add_risk(input, outcome, {.kind = "changed_key", .message = std::move(message), .hint = hint, .object = table});
}

void add_moved_row(const MergeInput& input, const TableLayout& table, const char* side, Outcome& outcome) {
  add_changed_key(
      input, table.display_name(),
      fmt::format("the {} may have given a row of table {} another key or table, and the other side has changed that "
                  "row, so the merge could duplicate it or lose the change",
                  side, table.display_name()),
      outcome);
}

void add_row_in_other_table(const MergeInput& input, const TableLayout& table, Outcome& outcome) {
  add_changed_key(input, table.display_name(),
                  fmt::format("the target lacks a row of table {} that the source has updated or deleted, and may have "
                              "moved it to another table of the same tree, so the merge could lose that change",
                              table.display_name()),
                  outcome);
}

// The target lacks rows that the source has updated. This looks for their old values among the target's newer rows.
// `has_rows_elsewhere` is that of RelatedTables. Those tables can have other columns, so they are not searched.
Status check_rows_moved_in_target(Session& session, BaseRows& base, const MergeInput& input, const StagedTable& table,
                                  bool has_rows_elsewhere, Outcome& outcome) {
  constexpr size_t kRowsMax = 100'000;  // With more, it assumes that it would find one.
  const TableLayout& layout = table.layout();
  const auto hash_of = [&](const auto& value_at) {
    Values values;
    for (size_t i = 0; i < layout.columns.size(); ++i)
      if (layout.columns[i].identifies_row && layout.columns[i].converted_from.empty()) values.push_back(value_at(i));
    return std::hash<std::string>()(encode_copy_line(values));
  };
  std::set<size_t> missing;
  HELIUM_TRY(session.for_each_row(table.sql().select_updates_of_missing_rows(), {}, [&](Row& update) -> Status {
    if (missing.size() == kRowsMax) return {};
    HELIUM_ASSIGN(const RowVersions row, table.read_change(update.number(0)));
    if (row.base) missing.insert(hash_of([&](size_t i) { return (*row.base)[i]; }));
    return {};
  }));
  if (missing.empty()) return {};
  if (has_rows_elsewhere) {
    add_row_in_other_table(input, layout, outcome);
    return {};
  }
  bool is_found = missing.size() == kRowsMax;
  HELIUM_ASSIGN(const std::string is_new, base.describe_new_rows(session, table.sql().target(), input.fork));
  if (base.is_missed()) return {};
  HELIUM_TRY(session.for_each_row(table.sql().select_rows_where(is_new), {}, [&](Row& row) {
    is_found |= missing.contains(hash_of([&](size_t i) { return row.value(1 + i); }));
    return Status();
  }));
  if (is_found) add_moved_row(input, layout, "target", outcome);
  return {};
}

Status check_rows_deleted_by_both(Session& session, BaseRows& base, const MergeInput& input, const StagedTable& table,
                                  bool source_has_inserted, bool has_rows_elsewhere, Outcome& outcome) {
  HELIUM_ASSIGN(const std::vector<Row> deleted, session.query(table.sql().find_row_deleted_by_both()));
  if (deleted.empty()) return {};
  if (!source_has_inserted && has_rows_elsewhere) {
    add_row_in_other_table(input, table.layout(), outcome);
    return {};
  }
  if (!source_has_inserted) {
    HELIUM_ASSIGN(const std::string is_new, base.describe_new_rows(session, table.sql().target(), input.fork));
    if (base.is_missed()) return {};
    HELIUM_ASSIGN(const std::vector<Row> moved, session.query(table.sql().find_row_with_other_key(is_new)));
    if (moved.empty()) return {};
  }
  const std::string name = table.layout().display_name();
  add_changed_key(
      input, name,
      fmt::format("both sides removed the same key from table {}, and the {} may have given its row another "
                  "key or table, so the merge could duplicate the row or keep a deleted one",
                  name, source_has_inserted ? "source" : "target"),
      outcome);
  return {};
}

// A missing row of a table without a key is a conflict. Its choices concern only that table and not a moved row, so
// each of them could duplicate the row, lose it, or keep a deleted one.
Status check_missing_rows_without_key(Session& session, BaseRows& base, const MergeInput& input,
                                      const StagedTable& table, bool has_inserts_elsewhere, bool has_rows_elsewhere,
                                      Outcome& outcome) {
  const TableLayout& layout = table.layout();
  if (has_inserts_elsewhere || (layout.is_partitioned && table.outcome().writes.inserted > 0)) {
    add_moved_row(input, layout, "source", outcome);
  } else if (has_rows_elsewhere) {
    add_row_in_other_table(input, layout, outcome);
  } else if (layout.is_partitioned) {
    HELIUM_ASSIGN(const std::string is_new, base.describe_new_rows(session, table.sql().target(), input.fork));
    if (base.is_missed()) return {};
    HELIUM_ASSIGN(const std::vector<Row> rows, session.query(table.sql().select_rows_where(is_new) + " LIMIT 1"));
    if (!rows.empty()) add_row_in_other_table(input, layout, outcome);
  }
  return {};
}

void add_reused_key(const MergeInput& input, const std::string& table, const char* side, const std::string& key,
                    const std::string& consequence, Outcome& outcome) {
  add_risk(
      input, outcome,
      {.kind = "changed_key",
       .message =
           fmt::format("the {} may have given {} of table {} to another row, so {}", side, key, table, consequence),
       .hint =
           "A key was deleted or changed and then used again. Helium must also assume that if it cannot follow the row, as through a rewrite of the table or beyond the restore window. Compare the rows with 'helium diff'.",
       .object = table,
       .causes = {fmt::format("of table {} to another row, so {}", table, consequence)}});
}

// One --accept covers all of them, so the message has their number and names many. `keys` may be only the first ones.
std::string describe_keys(const std::vector<std::string>& keys, size_t count) {
  if (keys.empty()) return "a key";
  return fmt::format("the {} ({}){}", count == 1 ? "key" : "keys", fmt::join(keys, "), ("),
                     count > keys.size() ? fmt::format(" and {} more", count - keys.size()) : "");
}

Result<std::string> describe_keys(const StagedTable& table, const std::vector<int64_t>& ids) {
  std::vector<std::string> keys;
  for (size_t k = 0; k < std::min(ids.size(), kNamedKeysMax); ++k) {
    HELIUM_ASSIGN(const RowVersions row, table.read_change(ids[k]));
    std::vector<std::string> texts;
    for (size_t i = 0; i < table.layout().columns.size(); ++i)
      if (table.layout().columns[i].role == ColumnRole::kKey) texts.push_back(row.any()[i].value_or(""));
    keys.push_back(schema::join(texts));
  }
  return describe_keys(keys, ids.size());
}

// Returns the referring table, the referenced columns, and the condition that joins a row p with a referring row t.
constexpr const char* kReferences = R"(
  SELECT conrelid::regclass, json_agg(p.attname),
         string_agg(format('p.%I OPERATOR(%s.%s) t.%I', p.attname, oprnamespace::regnamespace, oprname, t.attname), ' AND ')
  FROM pg_constraint CROSS JOIN unnest(conkey, confkey, conpfeqop) pair (own, other, equality)
  JOIN pg_attribute t ON (t.attrelid, t.attnum) = (conrelid, own)
  JOIN pg_attribute p ON (p.attrelid, p.attnum) = (confrelid, other) JOIN pg_operator o ON o.oid = equality
  WHERE (confrelid = $1::oid OR pg_partition_root(confrelid) = $1::oid) AND conparentid = 0
  GROUP BY conname, 1 ORDER BY conname)";

// Maps each table that a foreign key of the source refers to, to the foreign keys of both sides that do. It has only
// the root of a partitioned table.
using ForeignKeysByTable = std::map<schema::ObjectId, std::vector<ColumnPairs>>;

ForeignKeysByTable group_foreign_keys(const schema::SchemaMerge& merge) {
  const schema::Catalog& source = merge.source().b;
  ForeignKeysByTable groups;
  for (const schema::Object& key : source.objects)
    if (schema::is_foreign_key(key) && key.link != schema::kNone) groups.try_emplace(source.root_of(key.link));
  for (const ColumnPairs& pairs : list_foreign_keys(merge)) {
    if (pairs[0].second == schema::kNone) continue;
    const auto group = groups.find(source.root_of(source[pairs[0].second].parent));
    if (group != groups.end()) group->second.push_back(pairs);
  }
  return groups;
}

// Appends rows like those of kReferences, for the foreign keys that only the second script will create.
void add_references_of_source(const schema::SchemaMerge& merge, const ForeignKeysByTable& foreign_keys,
                              const StagedTable& table, std::vector<Row>& references) {
  const schema::Catalog& source = merge.source().b;
  const schema::ObjectId own = source.find_relation(table.changes().b->oid);
  if (own == schema::kNone || !foreign_keys.contains(source.root_of(own))) return;
  for (const ColumnPairs& pairs : foreign_keys.at(source.root_of(own))) {
    const auto other = merge.target_relation(source[source[pairs[0].first].parent].oid);
    std::vector<std::string> names, conditions;
    for (const auto& [from, to] : pairs) {
      if (!other || from == schema::kNone || to == schema::kNone || !other->columns.contains(source[from].name)) break;
      for (const Column& column : table.layout().columns) {
        if (column.role == ColumnRole::kTargetOnly || table.changes().columns[column.position].name != source[to].name)
          continue;
        names.push_back(column.name);
        conditions.push_back(fmt::format("p.{} {} t.{}", quote_identifier(column.name),
                                         column.equality.empty() ? "=" : column.equality,
                                         quote_identifier(other->columns.at(source[from].name).name)));
      }
    }
    if (names.size() == pairs.size())
      references.push_back({{schema::identifier(other->schema) + "." + schema::identifier(other->name),
                             nlohmann::json(names).dump(), fmt::format("{}", fmt::join(conditions, " AND "))}});
  }
}

// Takes a row of kReferences. Returns true if the source has moved a referenced value to a row with another key.
Result<bool> is_referenced_value_moved(Session& session, const StagedTable& table, const Row& reference) {
  const std::vector<Column>& columns = table.layout().columns;
  const auto names = parse_json(reference.text(1)).get<std::set<std::string>>();
  std::vector<size_t> referenced;
  bool has_whole_key = true;
  for (size_t i = 0; i < columns.size(); ++i) {
    if (names.contains(columns[i].name) && columns[i].role != ColumnRole::kTargetOnly) referenced.push_back(i);
    has_whole_key &= columns[i].role != ColumnRole::kKey || names.contains(columns[i].name);
  }
  if (has_whole_key || referenced.empty()) return false;
  HELIUM_ASSIGN(const std::vector<Row> moved, session.query(table.sql().find_values_that_changed_rows(referenced)));
  return !moved.empty();
}

// The target's new rows would have followed or prevented a changed key. Instead they would refer to the row that has
// reused it.
Status check_references_to_reused_keys(Session& session, BaseRows& base, const MergeInput& input,
                                       const schema::SchemaMerge& merge, const ForeignKeysByTable& foreign_keys,
                                       const std::list<StagedTable>& tables, const StagedTable& table,
                                       Outcome& outcome) {
  const TableLayout& layout = table.layout();
  HELIUM_ASSIGN(std::vector<Row> referring, session.query(kReferences, {std::to_string(layout.root_oid)}));
  add_references_of_source(merge, foreign_keys, table, referring);
  std::set<std::string> reported;
  for (const Row& reference : referring) {
    const std::string& other = reference.text(0);
    HELIUM_ASSIGN(const bool is_moved, is_referenced_value_moved(session, table, reference));
    if (!(is_moved || table.has_replaced_rows()) || reported.contains(other)) continue;
    // The old references of a table that is left out do not follow the key either.
    HELIUM_ASSIGN(const uint32_t oid, find_relation(session, other));
    const bool is_left_out = table.is_in_partial_diff() && std::ranges::none_of(tables, [&](const StagedTable& each) {
                               return each.layout().oid == oid;
                             });
    HELIUM_ASSIGN(const std::string is_new,
                  is_left_out ? Result<std::string>("true") : base.describe_new_rows(session, other, input.fork));
    if (base.is_missed()) return {};
    // The result is NULL, or a list with the ids of the changes if they are known.
    const std::string query = is_moved
                                  ? fmt::format("SELECT (SELECT '[]' FROM {} t WHERE {} LIMIT 1)", other, is_new)
                                  : fmt::format("SELECT json_agg(DISTINCT p.ctid) FROM ({}) p JOIN {} t ON {} WHERE {}",
                                                table.sql().select_replaced_rows(), other, reference.text(2), is_new);
    HELIUM_ASSIGN(const std::optional<std::string> found, try_read_line(session, query));
    if (found && !decode_copy_field(*found)) continue;
    HELIUM_ASSIGN(const std::string key,
                  describe_keys(table, parse_json(found.value_or("[]")).get<std::vector<int64_t>>()));
    reported.insert(other);
    add_reused_key(input, layout.display_name(), "source", key,
                   fmt::format("the target's rows in {} could refer to an unrelated one", other), outcome);
  }
  return {};
}

// If the source has given a key to another row, the target's change of the first row would stay with the key.
Status check_changes_of_replaced_rows(Session& session, const MergeInput& input, const StagedTable& table,
                                      Outcome& outcome) {
  const TableLayout& layout = table.layout();
  std::vector<int64_t> found;
  HELIUM_TRY(session.for_each_row(table.sql().select_replaced_rows(), {}, [&](Row& target) -> Status {
    HELIUM_ASSIGN(const RowVersions row, table.read_change(target.number(0)));
    for (size_t i = 0; i < layout.columns.size() && row.base && row.source; ++i) {
      const Column& column = layout.columns[i];
      const Value value = target.value(1 + i);
      const bool is_changed =
          column.role == ColumnRole::kKey ? !value : column.role != ColumnRole::kNew && value != (*row.base)[i];
      const bool is_only_converted = !column.converted_from.empty() && value == (*row.source)[i];
      if (!is_changed || is_only_converted) continue;
      found.push_back(target.number(0));
      break;
    }
    return {};
  }));
  if (found.empty()) return {};
  HELIUM_ASSIGN(const std::string key, describe_keys(table, found));
  add_reused_key(input, layout.display_name(), "source", key,
                 "the target's change of that row could end up in an unrelated one", outcome);
  return {};
}

}  // namespace

Status check_changed_keys(Session& session, BaseRows& base, const MergeInput& input, const schema::SchemaMerge& merge,
                          const std::list<StagedTable>& tables, Outcome& outcome) {
  const ForeignKeysByTable foreign_keys = merge.has_changes() ? group_foreign_keys(merge) : ForeignKeysByTable();
  const RelatedTables related(merge);
  // A row that has reused a key is an update in the diff, but it may have come from another key or table.
  const auto has_inserts = [](const StagedTable& table) {
    return table.outcome().writes.inserted > 0 || table.has_replaced_rows();
  };
  std::map<size_t, int> tables_with_inserts;  // by group
  for (const StagedTable& table : tables)
    if (has_inserts(table)) ++tables_with_inserts[related.group_of(table.changes().b->oid)];
  for (const StagedTable& table : tables) {
    const TableLayout& layout = table.layout();
    const WriteCounts& writes = table.outcome().writes;
    const uint32_t oid = table.changes().b->oid;
    const bool has_rows_elsewhere = related.has_rows_elsewhere(oid);
    const int inserting = tables_with_inserts[related.group_of(oid)];
    const bool has_inserts_elsewhere = inserting > (has_inserts(table) ? 1 : 0);
    if (table.missing_rows() > 0)
      HELIUM_TRY(check_missing_rows_without_key(session, base, input, table, has_inserts_elsewhere, has_rows_elsewhere,
                                                outcome));
    if (!layout.has_key) continue;
    if (writes.deleted > 0)
      HELIUM_TRY(check_rows_deleted_by_both(session, base, input, table, inserting > 0, has_rows_elsewhere, outcome));
    if (writes.deleted > 0 && inserting > 0) {
      HELIUM_ASSIGN(const std::vector<Row> moved,
                    session.query(table.sql().find_change_of_moved_row(has_inserts_elsewhere)));
      if (!moved.empty()) add_moved_row(input, layout, "source", outcome);
    }
    if (writes.updated > 0)
      HELIUM_TRY(check_rows_moved_in_target(session, base, input, table, has_rows_elsewhere, outcome));
    if (writes.updated + writes.deleted > 0 || table.has_replaced_rows())
      HELIUM_TRY(check_references_to_reused_keys(session, base, input, merge, foreign_keys, tables, table, outcome));
    if (table.has_replaced_rows()) HELIUM_TRY(check_changes_of_replaced_rows(session, input, table, outcome));
  }
  HELIUM_ASSIGN(const std::set<ReusedKey> reused, find_keys_reused_in_target(session, base, merge, tables));
  for (const ReusedKey& key : reused) {
    add_reused_key(input, key.table, "target", describe_keys(key.values, key.count),
                   fmt::format("the source's changes in {} could be joined with an unrelated one", key.changed_table),
                   outcome);
  }
  return {};
}

void check_partial_moves(const MergeInput& input, const std::vector<PartialMove>& moves, Outcome& outcome) {
  std::vector<std::string> pairs;
  std::string object;
  bool has_unread_table = false;
  for (const PartialMove& move : moves) {
    if (input.is_target_base || !(input.merges_rows || move.is_in_schema)) continue;
    pairs.push_back(fmt::format("between {} and {}", move.selected, move.left_out));
    object = move.selected;
    has_unread_table |= move.is_unread;
  }
  if (pairs.empty()) return;
  add_risk(input, outcome,
           {.kind = "changed_key",
            .message = fmt::format("rows may have moved {}, and the {} would change only one of those tables, so it "
                                   "could lose or duplicate the rows",
                                   list_briefly(pairs), input.is_undo ? "undo" : "merge"),
            .hint = has_unread_table
                        ? "Helium does not compare the rows of an unlogged or foreign table. If rows have "
                          "moved, move them yourself."
                        : "Name both tables, or their partitioned table. 'helium diff' shows whether a row has moved.",
            .object = object,
            .causes = pairs});
}

void check_removed_children(const MergeInput& input, const std::vector<RemovedChild>& of_migration,
                            const std::vector<std::string>& of_earlier_merges, Outcome& outcome) {
  std::vector<std::string> names = of_migration.empty() ? of_earlier_merges : std::vector<std::string>();
  for (const RemovedChild& child : of_migration)
    if (!std::ranges::contains(names, child.name)) names.push_back(child.name);
  if (names.empty() || !input.merges_rows || input.is_target_base) return;
  add_changed_key(
      input, names[0],
      fmt::format("{} {}, so the merge cannot tell whether a row has moved between there and the parent's "
                  "other tables, and could keep a deleted row",
                  of_migration.empty() ? "an earlier merge has detached or dropped" : "the migration detaches or drops",
                  list_briefly(names)),
      outcome);
}

void check_keys_of_migration(const MergeInput& input, const schema::Catalog& target,
                             const std::set<uint32_t>& tables_with_inserts, const std::list<StagedTable>& tables,
                             Outcome& outcome) {
  std::map<uint32_t, WriteCounts> writes;
  for (const StagedTable& table : tables) writes[table.layout().root_oid] = table.outcome().writes;
  for (const schema::Object& sequence : target.objects) {
    if (sequence.kind != schema::Kind::kSequence || sequence.link == schema::kNone) continue;
    const schema::ObjectId table = target[sequence.link].parent;
    if (!tables_with_inserts.contains(target[table].oid)) continue;
    const auto may_refer = [&](const schema::Object& key) {
      if (!schema::is_foreign_key(key) || key.link != table) return false;
      const WriteCounts& counts = writes[target[target.root_of(key.parent)].oid];
      return counts.inserted + counts.updated > 0;
    };
    const WriteCounts own = writes[target[table].oid];
    if (own.updated + own.deleted == 0 && std::ranges::none_of(target.objects, may_refer)) continue;
    add_changed_key(
        input, target.full_name(table),
        fmt::format("the migration inserts rows into table {}, which may get other keys than in the source, "
                    "and the source's other rows may change them or refer to them",
                    target.full_name(table)),
        outcome);
  }
}

}  // namespace helium::diff::merge
