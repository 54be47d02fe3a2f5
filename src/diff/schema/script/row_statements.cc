#include "diff/schema/script/row_statements.h"

#include <fmt/format.h>

#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

constexpr size_t kMaxHeldBytes = 1 << 20;
constexpr size_t kMaxInsertedRows = 1000;

std::string qualified(const Relation& relation) {
  return identifier(relation.schema) + "." + identifier(relation.name);
}

std::string row_literal(const Value& value, const std::string& type) {
  const bool is_number = type == "integer" || type == "bigint" || type == "smallint" || type.starts_with("numeric");
  if (value && is_number && !value->empty() && value->find_first_not_of("-.0123456789") == std::string::npos)
    return *value;
  return quote_literal(value);
}

}  // namespace

std::string text_of_old_value(const TableWork& work, size_t position, const Value& value) {
  if (!value || !work.prints_names[position]) return quote_literal(value);
  // The diff has qualified names, but the script's search path hides some schemas.
  return fmt::format("concat({}::{})", quote_literal(value), old_type_of(work.table->columns[position]));
}

std::string RowStatements::table_name(const Relation& relation) const {
  return (table_.is_partitioned ? "" : "ONLY ") + qualified(relation);
}

std::string RowStatements::key_condition(const Values& row, bool in_a) const {
  std::vector<std::string> conditions;
  for (const size_t position : table_.key) {
    const DiffColumn& column = table_.columns[position];
    const bool has_old = in_a && !column.old_name.empty();
    const std::string& type = has_old ? column.old_type : column.type;
    // A constant of a composite type or of a type such as regclass needs a cast.
    const bool needs_cast = type.contains('.') || type.starts_with("reg");
    conditions.push_back(fmt::format("{} = {}{}", identifier(has_old ? column.old_name : column.name),
                                     row_literal(row[position], type), needs_cast ? "::" + type : ""));
  }
  return join(conditions, " AND ");
}

void RowStatements::remove(const Values& old_row, uint64_t count) {
  written_rows_ += count;
  if (!table_.key.empty()) {
    out_ += fmt::format("DELETE FROM {} WHERE {};\n", table_name(*table_.a), key_condition(old_row, true));
    return;
  }
  std::vector<std::string> values;
  for (size_t i = 0; i < old_row.size(); ++i)
    if (!table_.b || !table_.columns[i].old_name.empty()) values.push_back(text_of_old_value(work_, i, old_row[i]));
  hold(fmt::format("({}, {}, ARRAY[{}]::text[])", held_.size(), count, join(values)), false);
}

void RowStatements::update(const Values& old_row, const Values& new_row) {
  std::vector<std::string> assignments;
  for (size_t i = 0; i < new_row.size(); ++i) {
    const DiffColumn& column = table_.columns[i];
    if (old_row[i] != new_row[i] && !column.is_generated)
      assignments.push_back(identifier(column.name) + " = " + row_literal(new_row[i], column.type));
  }
  if (assignments.empty()) return;
  ++written_rows_;
  out_ += fmt::format("UPDATE {} SET {} WHERE {};\n", table_name(*table_.b), join(assignments),
                      key_condition(new_row, false));
}

void RowStatements::insert(const Values& new_row) {
  ++written_rows_;
  std::vector<std::string> values;
  for (size_t i = 0; i < new_row.size(); ++i)
    if (!table_.columns[i].is_generated) values.push_back(row_literal(new_row[i], table_.columns[i].type));
  if (values.empty()) {
    out_ += "INSERT INTO " + qualified(*table_.b) + " DEFAULT VALUES;\n";
  } else {
    hold("(" + join(values) + ")", true);
  }
}

void RowStatements::hold(std::string row, bool is_insert) {
  holds_inserts_ = is_insert;
  used_bytes_ += row.size();
  held_.push_back(std::move(row));
  if (used_bytes_ >= kMaxHeldBytes || (is_insert && held_.size() == kMaxInsertedRows)) flush();
}

void RowStatements::flush() {
  if (held_.empty()) return;
  std::vector<std::string> columns;
  if (holds_inserts_) {
    bool overrides = false;
    for (const DiffColumn& column : table_.columns) {
      if (!column.is_generated) columns.push_back(identifier(column.name));
      overrides |= column.is_identity_always;
    }
    out_ += fmt::format("INSERT INTO {} ({}){} VALUES\n  {};\n", qualified(*table_.b), join(columns),
                        overrides ? " OVERRIDING SYSTEM VALUE" : "", join(held_, ",\n  "));
  } else {
    for (const DiffColumn& column : table_.columns)
      if (!table_.b || !column.old_name.empty())
        columns.push_back(text_of_column("t." + identifier(old_name_of(column))));
    // One scan of the table serves all the rows of the statement.
    out_ += fmt::format(
        "DELETE FROM {0} WHERE (tableoid, ctid) IN (SELECT relation, place FROM (\n"
        "  SELECT t.tableoid AS relation, t.ctid AS place, v.copies, row_number() OVER (PARTITION BY v.id) AS copy\n"
        "  FROM {0} t JOIN (VALUES\n    {1}\n  ) v (id, copies, fields) ON v.fields = ARRAY[{2}]::text[]\n"
        ") found WHERE copy <= copies);\n",
        table_name(*table_.a), join(held_, ",\n    "), join(columns));
  }
  held_.clear();
  used_bytes_ = 0;
}

}  // namespace helium::diff::schema
