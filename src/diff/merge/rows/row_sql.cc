#include "diff/merge/rows/row_sql.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string_view>

#include "diff/base/quote.h"

namespace helium::diff::merge {
namespace {

std::string target_value(const Column& column) { return "t." + quote_identifier(column.name); }

// Like output_text(), but faster for the common types whose cast to text gives the same result.
std::string target_text(const Column& column) {
  for (const std::string_view type : {"text", "smallint", "integer", "bigint", "uuid"}) {
    if (column.storage_type == type && !column.is_domain) return target_value(column) + "::text COLLATE \"C\"";
  }
  return output_text(target_value(column));
}

// IS NULL would also be true for a composite value whose fields are all NULL.
std::string is_unchanged(size_t i) {
  return fmt::format("(s.old_{0} IS NULL AND s.new_{0} IS NOT DISTINCT FROM NULL)", i);
}

std::string computed_rule(const Column& column, size_t i) {
  const std::string value = target_value(column) + "::" + column.storage_type;
  if (column.rule == Rule::kSum)
    return fmt::format("({0} + (s.new_{1} - s.old_{1}::{2}))::{2}", value, i, column.storage_type);
  return fmt::format("CASE num_nulls({0}, s.new_{1}) WHEN 0 THEN greatest({0}, s.new_{1}) END", value, i);
}

std::string updated_value(const Column& column, size_t i) {
  return fmt::format("CASE WHEN {} THEN {} ELSE s.new_{} END", is_unchanged(i), target_value(column), i);
}

std::string join_or(const std::vector<std::string>& parts, std::string_view separator, std::string_view if_empty) {
  return parts.empty() ? std::string(if_empty) : fmt::format("{}", fmt::join(parts, separator));
}

}  // namespace

std::string output_text(const std::string& expression) {
  return fmt::format("(CASE WHEN {0} IS DISTINCT FROM NULL THEN pg_catalog.concat({0}) COLLATE \"C\" END)", expression);
}

RowSql::RowSql(const TableLayout& table, size_t number)
    : table_(table), stage_(fmt::format("pg_temp.helium_merge_{}", number)) {}

std::string RowSql::target() const {
  return (table_.is_partitioned ? "" : "ONLY ") + quote_qualified(table_.schema, table_.name);
}

std::string RowSql::create_stage() const {
  std::string columns = table_.has_key ? ", old_hash bigint, new_hash bigint, is_replaced boolean" : ", copies bigint";
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.is_written()) columns += fmt::format(", old_{} text COLLATE \"C\"", i);
    if (column.role != ColumnRole::kTargetOnly) columns += fmt::format(", new_{} {}", i, column.storage_type);
  }
  return fmt::format("CREATE TEMPORARY TABLE {} (id bigint, op \"char\"{})", stage_, columns);
}

std::string RowSql::analyze_stage() const {
  std::string columns = "op";
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (table_.columns[i].role == ColumnRole::kKey) columns += fmt::format(", new_{}", i);
  }
  return fmt::format("ANALYZE {} ({})", stage_, columns);
}

std::string RowSql::drop_stage() const { return fmt::format("DROP TABLE IF EXISTS {0}, {0}_delete", stage_); }

std::string RowSql::convert_old_values(size_t i, const std::string& old_type) const {
  const Column& column = table_.columns[i];
  const std::string value =
      fmt::format("old_{}{}::{}", i, old_type.empty() ? "" : "::" + old_type, column.storage_type);
  return fmt::format("UPDATE {0} SET old_{1} = {2} WHERE old_{1} IS NOT NULL", stage_, i, output_text(value));
}

std::string RowSql::clear_unchanged(size_t i) const {
  return fmt::format("UPDATE {0} SET old_{1} = NULL, new_{1} = NULL WHERE op = 'u' AND old_{1} = {2}", stage_, i,
                     output_text(fmt::format("new_{}", i)));
}

std::string RowSql::delete_empty_updates() const {
  std::string conditions;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (table_.columns[i].is_written()) conditions += " AND " + is_unchanged(i);
  }
  return fmt::format("DELETE FROM {} s WHERE op = 'u'{}", stage_, conditions);
}

std::string RowSql::key_texts(const std::string& alias) const {
  std::vector<std::string> texts;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (table_.columns[i].role == ColumnRole::kKey) texts.push_back(output_text(fmt::format("{}.new_{}", alias, i)));
  }
  return join_or(texts, ", ", "''::text");
}

std::string RowSql::find_repeated_key() const {
  return fmt::format("SELECT FROM {} s GROUP BY {} HAVING count(*) > 1 LIMIT 1", stage_, key_texts("s"));
}

std::string RowSql::delete_empty_pairs() const {
  std::string conditions;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (!table_.columns[i].is_written()) continue;
    conditions += fmt::format(" AND d.old_{} IS NOT DISTINCT FROM {}", i, output_text(fmt::format("i.new_{}", i)));
  }
  return fmt::format("WITH removed AS (DELETE FROM {0} WHERE id IN (SELECT unnest(ARRAY[d.id, i.id]) FROM {0} d, {0} i "
                     "WHERE d.op = 'd' AND i.op = 'i' AND ({1}) = ({2}){3}) RETURNING op) "
                     "SELECT count(*) FILTER (WHERE op = 'd'), count(*) FILTER (WHERE op = 'i') FROM removed",
                     stage_, key_texts("d"), key_texts("i"), conditions);
}

std::string RowSql::lock_rows() const {
  if (!table_.has_key) {
    return fmt::format("SELECT count(*) FROM (SELECT FROM {} t JOIN {}_delete s ON t.ctid = s.tid "
                       "AND t.tableoid = s.relation FOR UPDATE OF t) locked",
                       target(), stage_);
  }
  return fmt::format(
      "SELECT count(*) FROM (SELECT FROM {} t JOIN {} s ON {} WHERE s.op IN ('u', 'd') FOR NO KEY UPDATE OF t) locked",
      target(), stage_, keys_match());
}

std::string RowSql::rows_losing_values(const std::vector<std::string>& names) const {
  if (!table_.has_key)
    return fmt::format("FROM {} t, {}_delete s WHERE t.ctid = s.tid AND t.tableoid = s.relation", target(), stage_);
  std::vector<std::string> unchanged;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.role != ColumnRole::kKey && std::ranges::count(names, column.name) > 0)
      unchanged.push_back(column.is_written() ? is_unchanged(i) : "NULL");
  }
  return fmt::format("FROM {} t, {} s WHERE {} AND (s.op = 'd' OR s.op = 'u' AND NOT ({}))", target(), stage_,
                     keys_match(), join_or(unchanged, " AND ", "true"));
}

std::string RowSql::find_row_deleted_by_both() const {
  return fmt::format("SELECT FROM {} s WHERE op = 'd' AND NOT EXISTS (SELECT FROM {} t WHERE {}) LIMIT 1", stage_,
                     target(), keys_match());
}

std::string RowSql::find_row_with_other_key(const std::string& condition) const {
  std::vector<std::string> staged, present, keys;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.role == ColumnRole::kKey)
      keys.push_back(target_text(column) + " = " + output_text(fmt::format("s.new_{}", i)));
    if (!column.identifies_row) continue;
    staged.push_back(fmt::format("s.old_{}", i));
    present.push_back(target_text(column));
  }
  return fmt::format("SELECT FROM (SELECT * FROM {0} s WHERE op = 'd' AND NOT EXISTS (SELECT FROM {1} t WHERE {2})) s "
                     "JOIN {1} t ON ARRAY[{3}] = ARRAY[{4}] AND ({5}) WHERE {6} LIMIT 1",
                     stage_, target(), keys_match(), join_or(staged, ", ", "''::text"),
                     join_or(present, ", ", "''::text"), keys.size() > 1 ? join_or(keys, " OR ", "") : "true",
                     condition);
}

std::string RowSql::find_change_of_moved_row(bool has_inserts_elsewhere) const {
  std::vector<std::string> differences;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (table_.columns[i].role == ColumnRole::kValue && table_.columns[i].converted_from.empty())
      differences.push_back(fmt::format("s.old_{} IS DISTINCT FROM {}", i, target_text(table_.columns[i])));
  }
  return fmt::format("SELECT FROM {0} s JOIN {1} t ON {2} WHERE s.op = 'd' AND ({3}) AND "
                     "({4} OR s.old_hash IN (SELECT new_hash FROM {0} WHERE op = 'i' OR is_replaced)) LIMIT 1",
                     stage_, target(), keys_match(), join_or(differences, " OR ", "false"), has_inserts_elsewhere);
}

std::string RowSql::select_updates_of_missing_rows() const {
  return fmt::format("SELECT s.id FROM {} s WHERE op = 'u' AND NOT EXISTS (SELECT FROM {} t WHERE {})", stage_,
                     target(), keys_match());
}

std::string RowSql::select_rows_where(const std::string& condition) const {
  return fmt::format("SELECT 0{} FROM {} t WHERE {}", all_target_values(), target(), condition);
}

std::string RowSql::lock_replaced_rows() const {
  return fmt::format(
      "SELECT count(*) FROM (SELECT FROM {} t JOIN {} s ON {} WHERE s.is_replaced FOR UPDATE OF t) locked", target(),
      stage_, keys_match());
}

std::string RowSql::select_replaced_rows() const {
  return fmt::format("SELECT s.id AS ctid{} FROM {} s LEFT JOIN {} t ON {} WHERE s.is_replaced", all_target_values(),
                     stage_, target(), keys_match());
}

std::string RowSql::select_updated_rows() const {
  return fmt::format("SELECT s.old_hash{}, t.xmin FROM {} s JOIN {} t ON {} WHERE s.op IN ('u', 'd')",
                     all_target_values(), stage_, target(), keys_match());
}

std::string RowSql::select_written_values(const std::vector<size_t>& columns) const {
  std::vector<std::string> values, unchanged;
  for (const size_t i : columns) {
    const Column& column = table_.columns[i];
    values.push_back(output_text(column.is_written() ? updated_value(column, i) : fmt::format("s.new_{}", i)));
    if (column.is_written()) unchanged.push_back(is_unchanged(i));
  }
  return fmt::format("SELECT DISTINCT {0} FROM {1} s LEFT JOIN {2} t ON s.op = 'u' AND {3} "
                     "WHERE (s.op = 'i' OR s.op = 'u' AND NOT ({4})) AND num_nulls({0}) = 0",
                     join_or(values, ", ", ""), stage_, target(), keys_match(), join_or(unchanged, " AND ", "true"));
}

std::string RowSql::find_values_that_changed_rows(const std::vector<size_t>& columns) const {
  std::vector<std::string> before, after;
  for (const size_t i : columns) {
    before.push_back(target_text(table_.columns[i]));
    const std::string staged = output_text(fmt::format("s.new_{}", i));
    after.push_back(table_.columns[i].is_written()
                        ? fmt::format("CASE WHEN {} THEN {} ELSE {} END", is_unchanged(i), before.back(), staged)
                        : staged);
  }
  return fmt::format(
      "WITH changes AS (SELECT s.id, s.op, ARRAY[{}] AS before, ARRAY[{}] AS after FROM {} s LEFT JOIN {} t ON {}) "
      "SELECT FROM changes a JOIN changes b ON a.before = b.after AND a.id <> b.id "
      "WHERE b.op <> 'd' AND num_nulls(VARIADIC a.before) = 0 LIMIT 1",
      fmt::join(before, ", "), fmt::join(after, ", "), stage_, target(), keys_match());
}

std::string RowSql::all_target_values() const {
  std::string values;
  for (const Column& column : table_.columns) values += ", " + target_value(column);
  return values;
}

// The index's operator lets PostgreSQL use the index. The diff pairs rows by the text of their keys, so if the operator
// ignores some differences, as those of citext and numeric do, the text must be equal too.
std::string RowSql::keys_match() const {
  std::vector<std::string> conditions;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.role != ColumnRole::kKey) continue;
    const std::string staged = fmt::format("s.new_{}", i);
    if (!column.equality.empty()) {
      conditions.push_back(fmt::format("{}{} {} {}", target_value(column),
                                       column.is_domain ? "::" + column.storage_type : "", column.equality, staged));
    }
    if (!column.has_exact_equality) conditions.push_back(target_text(column) + " = " + output_text(staged));
  }
  return join_or(conditions, " AND ", "false");
}

// The join reads only the columns that it compares, which keeps its hash table small. The rest of the target's row is
// read afterwards, and only for the selected changes.
std::string RowSql::select_diverged(const std::vector<bool>& is_updated, bool has_deletes) const {
  std::string staged, converted, computed;
  std::vector<std::string> in_delete, in_update;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.role == ColumnRole::kKey) staged += fmt::format(", s.new_{}", i);
    if (column.role != ColumnRole::kValue) continue;
    if (!column.converted_from.empty()) converted += fmt::format(", s.old_{0}, s.new_{0}", i);
    if (column.has_computed_rule()) computed += ", " + computed_rule(column, i);
    if (column.has_computed_rule() && column.converted_from.empty()) staged += fmt::format(", s.old_{0}, s.new_{0}", i);
    const std::string differs = fmt::format("{} IS DISTINCT FROM s.old_{}", target_text(column), i);
    if (has_deletes) in_delete.push_back(differs);
    if (is_updated[i]) in_update.push_back(fmt::format("(NOT {} AND {})", is_unchanged(i), differs));
  }
  return fmt::format(
      "SELECT s.stage_tid, s.id, s.tid IS NOT NULL{0}{1}{8} FROM ("
      "SELECT s.ctid AS stage_tid, s.id, t.ctid AS tid{2}{1} FROM {3} s LEFT JOIN {4} t ON {5} "
      "WHERE CASE WHEN t.ctid IS NULL THEN s.op <> 'i' WHEN s.op = 'u' THEN {6} WHEN s.op = 'd' THEN {7} ELSE true END "
      "ORDER BY s.id OFFSET 0) s "
      "LEFT JOIN LATERAL (SELECT t.* FROM {4} t WHERE t.ctid = s.tid AND {5} OFFSET 0) t ON true ORDER BY s.id",
      all_target_values(), converted, staged, stage_, target(), keys_match(), join_or(in_update, " OR ", "false"),
      join_or(in_delete, " OR ", "false"), computed);
}

std::string RowSql::select_inserts_of_existing_keys() const {
  return fmt::format("SELECT s.id FROM {} s JOIN {} t ON {} WHERE s.op = 'i'", stage_, target(), keys_match());
}

// Two staged rows can be equal in the columns that the target has, so they are grouped first.
std::string RowSql::find_rows_to_delete() const {
  std::vector<std::string> staged, present;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (table_.columns[i].role != ColumnRole::kValue) continue;
    staged.push_back(fmt::format("old_{}", i));
    present.push_back(target_text(table_.columns[i]));
  }
  return fmt::format(
      "CREATE TEMPORARY TABLE {0}_delete AS SELECT id, copies, relation, tid FROM ("
      "SELECT s.id, s.copies, t.tableoid AS relation, t.ctid AS tid, row_number() OVER (PARTITION BY s.id) AS number "
      "FROM (SELECT ARRAY[{1}] AS texts, min(id) AS id, sum(copies) AS copies FROM {0} WHERE op = 'd' GROUP BY 1) s "
      "LEFT JOIN {2} t ON ARRAY[{3}] = s.texts) matches WHERE number <= copies; ANALYZE {0}_delete (tid)",
      stage_, join_or(staged, ", ", "''::text"), target(), join_or(present, ", ", "''::text"));
}

std::string RowSql::count_missing_rows() const {
  return fmt::format(
      "SELECT coalesce(sum(missing), 0), min(id) FROM (SELECT id, copies - count(tid) AS missing FROM {}_delete "
      "GROUP BY id, copies) counts WHERE missing > 0",
      stage_);
}

std::string RowSql::delete_rows() const {
  if (table_.has_key) {
    return fmt::format("DELETE FROM {} t USING {} s WHERE s.op = 'd' AND {}", target(), stage_, keys_match());
  }
  return fmt::format("DELETE FROM {} t USING {}_delete s WHERE t.ctid = s.tid AND t.tableoid = s.relation", target(),
                     stage_);
}

std::string RowSql::update_rows(const std::vector<bool>& is_updated) const {
  std::vector<std::string> assignments;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    if (!is_updated[i]) continue;
    assignments.push_back(quote_identifier(table_.columns[i].name) + " = " + updated_value(table_.columns[i], i));
  }
  return fmt::format("UPDATE {} t SET {} FROM {} s WHERE s.op = 'u' AND {}", target(), fmt::join(assignments, ", "),
                     stage_, keys_match());
}

std::string RowSql::insert_rows() const {
  std::vector<std::string> names, values;
  for (size_t i = 0; i < table_.columns.size(); ++i) {
    const Column& column = table_.columns[i];
    if (column.role == ColumnRole::kTargetOnly || column.is_generated) continue;
    names.push_back(quote_identifier(column.name));
    values.push_back(fmt::format("s.new_{}", i));
  }
  return fmt::format(
      "INSERT INTO {} {} SELECT {} FROM {} s{} WHERE s.op = 'i'", quote_qualified(table_.schema, table_.name),
      names.empty() ? "" : fmt::format("({}) OVERRIDING SYSTEM VALUE", fmt::join(names, ", ")), fmt::join(values, ", "),
      stage_, table_.has_key ? "" : ", pg_catalog.generate_series(1::bigint, s.copies)");
}

}  // namespace helium::diff::merge
