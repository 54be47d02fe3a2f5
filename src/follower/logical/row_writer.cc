#include "follower/logical/row_writer.h"

#include <fmt/format.h>
#include "follower/logical/net_changes.h"
#include <cstring>

namespace helium::follower::logical {
namespace {

using NetRows = std::vector<const NetChange*>;

TextRows old_keys(const Table& table, const NetRows& rows) {
  TextRows keys;
  for (const NetChange* row : rows)
    for (size_t i = 0; i < table.key.size(); ++i) keys.add(i, (*row->before)[table.key[i]]);
  return keys;
}

std::string delete_statement(const Table& table, const NetRows& rows) {
  const std::string keys = old_keys(table, rows).sql();
  if (table.has_key()) return "DELETE FROM ONLY " + table.name + " t USING " + keys + " WHERE " + table.key_condition();
  // Rows are compared as text, because not every type has an equality. Only as many duplicates as listed are deleted.
  std::string values;
  for (size_t i = 0; i < table.columns.size(); ++i) add_item(values, fmt::format("k{}", i));
  return fmt::format(R"(
    DELETE FROM ONLY {0} WHERE ctid = ANY (ARRAY(SELECT id FROM (
      SELECT id, wanted, row_number() OVER (PARTITION BY line) AS number
      FROM (SELECT ctid, ROW({1})::text COLLATE "C" FROM ONLY {0}) t(id, line)
      JOIN (SELECT ROW({2})::text COLLATE "C", count(*) FROM {3} GROUP BY 1) v(line, wanted) USING (line)) _
    WHERE number <= wanted)))",
                     table.name, table.column_list(), values, keys);
}

// The same columns are unchanged in all rows.
std::string update_statement(const Table& table, const NetRows& rows) {
  TextRows values = old_keys(table, rows);
  std::string assignments, condition = table.key_condition();
  for (size_t i = 0, next = table.key.size(); i < table.columns.size(); ++i) {
    if (rows[0]->after[i]->state == Field::kUnchanged) continue;
    for (const NetChange* row : rows) values.add(next, *row->after[i]);
    const Column& column = table.columns[i];
    const std::string equation = fmt::format("{} = v.k{}::{}", quote_identifier(column.name), next++, column.type);
    // UPDATE cannot set such a column, so it must have the value already.
    if (column.is_always_identity)
      condition += " AND t." + equation;
    else
      add_item(assignments, equation);
  }
  return "UPDATE ONLY " + table.name + " t SET " + assignments + " FROM " + values.sql() + " WHERE " + condition;
}

Result<bool> insert_rows(Session& target, const Table& table, const NetRows& rows) {
  if (rows.empty()) return true;
  HELIUM_TRY(target.begin_copy(table.copy_in_statement()));
  bool is_complete = true;
  std::string line;
  for (const NetChange* row : rows) {
    line.clear();
    for (const Field* field : row->after) {
      is_complete &= field->state != Field::kUnchanged;
      (line += field->state == Field::kText ? diff::encode_copy_field(field->text) : "\\N") += '\t';
    }
    if (!line.empty()) line.pop_back();
    HELIUM_TRY(target.copy_line(line));
  }
  HELIUM_ASSIGN(const uint64_t count, target.end_copy());
  return is_complete && count == rows.size();
}

Result<bool> write_combined(Session& target, const Table& table, const std::vector<NetChange>& rows) {
  NetRows deleted, inserted;
  std::map<std::string, NetRows> updated;
  for (const NetChange& row : rows) {
    if (row.before != nullptr && !row.is_deleted && table.has_key()) {
      std::string unchanged;
      for (const Field* field : row.after) unchanged += field->state == Field::kUnchanged ? 'u' : '-';
      updated[unchanged].push_back(&row);
      continue;
    }
    if (row.before != nullptr) deleted.push_back(&row);
    if (!row.is_deleted) inserted.push_back(&row);
  }
  if (!deleted.empty()) {
    HELIUM_ASSIGN(const uint64_t count, target.execute(delete_statement(table, deleted)));
    if (count != deleted.size()) return false;
  }
  for (const auto& [unchanged, group] : updated) {
    HELIUM_ASSIGN(const uint64_t count, target.execute(update_statement(table, group)));
    if (count != group.size()) return false;
  }
  return insert_rows(target, table, inserted);
}

}  // namespace

void TextRows::add(size_t column, const Field& field) {
  if (column >= arrays_.size()) arrays_.resize(column + 1);
  std::string& array = arrays_[column];
  if (!array.empty()) array += ',';
  if (field.state != Field::kText) return void(array += "NULL");
  array += '"';
  for (const char* rest = field.text.c_str(); *rest != '\0';) {
    const size_t plain = std::strcspn(rest, "\"\\");
    array.append(rest, plain);
    rest += plain;
    if (*rest != '\0') (array += '\\') += *rest++;
  }
  array += '"';
}

std::string TextRows::sql() const {
  std::string columns;
  for (size_t i = 0; i < arrays_.size(); ++i)
    add_item(columns, fmt::format("unnest({}::text[]) AS k{}", quote_literal("{" + arrays_[i] + "}"), i));
  return "(SELECT " + columns + ") v";
}

Result<bool> write_changes(Session& target, const Table& table, std::span<const RowChange> changes) {
  Result<bool> written =
      attempt(target, [&] { return write_combined(target, table, combine_changes(changes, table.key)); });
  if (!written || *written || changes.size() <= 1) return written;
  // The order matters if one row takes over a unique value of another. Smaller groups keep more of it.
  written = write_changes(target, table, changes.first(changes.size() / 2));
  if (!written || !*written) return written;
  return write_changes(target, table, changes.subspan(changes.size() / 2));
}

}  // namespace helium::follower::logical
