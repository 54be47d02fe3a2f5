#include "diff/schema/repair_checks.h"

#include <fmt/format.h>
#include "diff/base/quote.h"
#include "diff/schema/schema_diff.h"
#include "diff/schema/sql_text.h"

namespace helium::diff::schema {
namespace {

constexpr std::string_view kWritesOfTransaction =
    "(SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_xact_user_tables)";

// Returns a statement that raises `message` if the query has a row. The row's only value is the error's detail.
std::string fail_if_found(const std::string& query, const std::string& message) {
  const std::string body =
      fmt::format(" DECLARE helium_detail text := (\n  {} LIMIT 1);\nBEGIN IF helium_detail IS NOT NULL THEN\n"
                  "  RAISE USING MESSAGE = {}, DETAIL = helium_detail;\nEND IF; END ",
                  query, quote_literal(message));
  std::string tag = "$check$";
  for (int number = 1; body.contains(tag); ++number) tag = fmt::format("$check{}$", number);
  return "DO " + tag + body + tag + ";\n";
}

bool is_table_column(const Catalog& catalog, ObjectId id) {
  return catalog[id].kind == Kind::kColumn && catalog[catalog[id].parent].kind == Kind::kTable;
}

}  // namespace

std::string lock_repaired_tables(const Comparison& comparison, const RowPlan& plan) {
  const Catalog& a = comparison.a;
  std::set<ObjectId> tables = plan.written_tables;
  for (ObjectId id = 0; id < a.size(); ++id) {
    const bool is_dropped = comparison.matching.to_b[id] == kNone;
    if (a[id].kind == Kind::kTable && is_dropped) tables.insert(id);
    if (is_table_column(a, id) && (is_dropped || comparison.differs(id, "type"))) tables.insert(a[id].parent);
  }
  std::string sql = "SET LOCAL lock_timeout = '10s';\n";
  for (const ObjectId id : tables) sql += "LOCK TABLE " + a.full_name(id) + " IN EXCLUSIVE MODE;\n";
  return sql;
}

std::string check_repaired_tables(const Comparison& comparison, const std::vector<TableWork>& tables) {
  const Catalog& a = comparison.a;
  const CatalogIndex index(a);
  std::map<ObjectId, uint64_t> deleted_rows;
  std::string sql;
  for (const TableWork& work : tables) {
    if (work.a == kNone) continue;
    deleted_rows[work.a] = work.table->deleted;
    std::vector<std::string> names;
    for (const ObjectId column : index.parts_of(work.a, Kind::kColumn)) names.push_back(a[column].name);
    sql += fail_if_found(fmt::format("SELECT attname FROM pg_attribute WHERE attrelid = {}::regclass AND attnum > 0\n"
                                     "  AND NOT attisdropped AND attname <> ALL ({})",
                                     quote_literal(a.full_name(work.a)), quote_literal(array_text(names))),
                         "table " + a.full_name(work.a) + " has a column that this script does not know");
  }
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (a[id].kind != Kind::kTable || a[id].link != kNone || comparison.matching.to_b[id] != kNone) continue;
    sql += fail_if_found(fmt::format("SELECT count(*) || ' rows instead of {0}' FROM {1}{2} HAVING count(*) <> {0}",
                                     deleted_rows[id], a[id].has("partition key") ? "" : "ONLY ", a.full_name(id)),
                         "table " + a.full_name(id) + " would be dropped, but its rows have changed");
  }
  // A diff does not have the values of such a column, so it cannot tell the old ones from later ones.
  for (const ObjectId id : dropped_columns(comparison)) {
    sql += fail_if_found(
        fmt::format(
            "SELECT 'Remove this check from the script if you do not need them.'\n  FROM {} t WHERE num_nulls(t.{}) = 0",
            a.full_name(a[id].parent), identifier(a[id].name)),
        fmt::format("column {} of {} would be dropped, but it has values", a[id].name, a.full_name(a[id].parent)));
  }
  return sql;
}

std::string check_conversions(const Comparison& comparison) {
  const auto& [a, b, matching] = comparison;
  std::string sql;
  for (ObjectId id = 0; id < a.size(); ++id) {
    if (!is_table_column(a, id) || matching.to_b[id] == kNone || !comparison.differs(id, "type")) continue;
    const std::string& type = b[matching.to_b[id]].get("type");
    if (type.contains('.')) continue;  // A type of the user may not exist before the script has created it.
    const std::string text = text_of_column("t." + identifier(a[id].name));
    sql += fail_if_found(
        fmt::format("SELECT {0} FROM {1} t\n  WHERE {0} <> concat({0}::{2})", text, a.full_name(a[id].parent), type),
        fmt::format("a later value in column {} of {} would change with the type {}", a[id].name,
                    a.full_name(a[id].parent), type));
  }
  return sql;
}

std::string begin_counting_writes() {
  return fmt::format("DO $$ BEGIN PERFORM set_config('repair.writes', {}::text, true); END $$;\n",
                     kWritesOfTransaction);
}

std::string check_write_count(uint64_t rows) {
  return fail_if_found(
      fmt::format("SELECT n || ' rows were written instead of {0}. The count needs track_counts.'\n"
                  "  FROM (SELECT {1}\n    - current_setting('repair.writes')::numeric) writes (n) WHERE n <> {0}",
                  rows, kWritesOfTransaction),
      "a foreign key or a trigger would change other rows that refer to the deleted ones");
}

RowChecks::RowChecks(const DiffTable& table, std::string& out) : table_(table), out_(out) {
  for (size_t i = 0; i < table.columns.size(); ++i)
    if (!table.b || !table.columns[i].old_name.empty()) positions_.push_back(i);
}

void RowChecks::expect(const Values& old_row, uint64_t count) {
  constexpr size_t kCheckBytesMax = 1 << 20;
  std::vector<std::string> values;
  for (const size_t position : positions_) values.push_back(quote_literal(old_row[position]));
  rows_ += fmt::format(",\n    ({}, {}, ARRAY[{}]::text[])", ++row_count_, count, join(values));
  if (rows_.size() >= kCheckBytesMax) flush();
}

void RowChecks::flush() {
  if (rows_.empty()) return;
  std::vector<std::string> fields;
  std::string key;  // This condition lets PostgreSQL use the index.
  for (const size_t position : positions_) {
    const DiffColumn& column = table_.columns[position];
    const std::string name = "t." + identifier(column.old_name.empty() ? column.name : column.old_name);
    fields.push_back(text_of_column(name));
    if (std::ranges::count(table_.key, position) > 0)
      key += fmt::format("{} = v.fields[{}]::{} AND ", name, fields.size(),
                         column.old_name.empty() ? column.type : column.old_type);
  }
  const std::string name = identifier(table_.a->schema) + "." + identifier(table_.a->name);
  out_ += fail_if_found(
      fmt::format("SELECT 'Expected: ' || left(v.fields::text, 500) FROM (VALUES{}\n"
                  "  ) v (id, copies, fields) LEFT JOIN {}{} t ON {}v.fields = ARRAY[\n    {}]::text[]\n"
                  "  GROUP BY v.id, v.copies, v.fields HAVING count(t.ctid) < v.copies",
                  rows_.substr(1), table_.is_partitioned ? "" : "ONLY ", name, key, join(fields, ",\n    ")),
      "a row of " + name + " has changed since, or was deleted");
  rows_.clear();
}

}  // namespace helium::diff::schema
