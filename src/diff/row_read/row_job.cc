#include "diff/row_read/row_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>

#include "common/base/sha256.h"
#include "common/base/text/utf8_prefix.h"
#include "diff/base/quote.h"
#include "diff/base/session.h"

namespace helium::diff {
namespace {

using nlohmann::json;

constexpr const char* kSelectTables = R"(
  SELECT c.oid, nspname, relname, relkind = 'p' FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND nspname !~ '^(pg_|information_schema$)' AND )";

// The last field is the schema of the type's own equality operator. An extension's type, such as citext, has its own.
constexpr const char* kSelectColumns = R"(
  SELECT attnum, attname, format_type(atttypid, atttypmod),
         coalesce((SELECT nspname FROM pg_operator JOIN pg_namespace n ON n.oid = oprnamespace
                   WHERE oprname = '=' AND oprleft = oprright AND oprleft IN (t.oid, typbasetype)
                   ORDER BY pg_operator.oid LIMIT 1), 'pg_catalog')
  FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
  WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum)";

struct RowColumn {
  int number = 0;           // In the newest state, or negative if that state lacks the column.
  std::string newest_name;  // The name by which the key refers to the column.
  std::string name, type, operator_schema;
};

// A name without a schema means the table in "public", or else the only table of that name.
Result<Row> find_named_table(Session& session, const std::string& name) {
  HELIUM_ASSIGN(const std::vector<Row> tables,
                session.query(std::string(kSelectTables) + "parse_ident($1) IN (ARRAY[relname::text], "
                                                           "ARRAY[nspname::text, relname::text]) "
                                                           "ORDER BY nspname <> 'public' LIMIT 2",
                              {name}));
  if (tables.empty())
    return fail(ErrorCode::kNotFound,
                fmt::format("table '{}' does not exist, or is not an ordinary logged table", name));
  if (tables.size() > 1 && tables[0].text(1) != "public")
    return fail(ErrorCode::kInvalid, fmt::format("several schemas have a table '{}'", name), "Add the schema.");
  return tables[0];
}

Result<std::optional<Row>> find_earlier_table(Session& session, const json& newest) {
  HELIUM_ASSIGN(
      const std::vector<Row> tables,
      session.query(
          std::string(kSelectTables) + "(c.oid = $1 OR (nspname = $2 AND relname = $3)) ORDER BY c.oid <> $1 LIMIT 1",
          {newest.at("oid").dump(), newest.at("schema").get<std::string>(), newest.at("name").get<std::string>()}));
  if (tables.empty()) return std::nullopt;
  return tables[0];
}

Result<std::vector<RowColumn>> read_row_columns(Session& session, const Row& table, const json& newest) {
  HELIUM_ASSIGN(const std::vector<Row> rows, session.query(kSelectColumns, {table.text(0)}));
  std::vector<RowColumn> columns;
  for (const Row& row : rows) {
    const int number = static_cast<int>(row.number(0));
    RowColumn column{number, row.text(1), row.text(1), row.text(2), row.text(3)};
    if (!newest.is_null()) {
      const bool is_same_table = newest.at("oid").get<uint32_t>() == table.oid(0);
      column.number = -number;
      column.newest_name.clear();
      for (const json& each : newest.at("columns")) {
        if (is_same_table ? each.at("number").get<int>() != number : each.at("name").get<std::string>() != column.name)
          continue;
        column.number = each.at("number").get<int>();
        column.newest_name = each.at("name").get<std::string>();
      }
    }
    columns.push_back(std::move(column));
  }
  return columns;
}

}  // namespace

json describe_row_field(int number, const std::string& name, const std::optional<std::string>& value) {
  json field{{"number", number}, {"name", name}, {"value", nullptr}};
  if (!value) return field;
  field["value"] = std::string(utf8_prefix(*value, kRowValueBytesMax));
  if (value->size() <= kRowValueBytesMax) return field;
  std::string digest;
  for (const std::byte each : Sha256().add(as_bytes(*value)).finish())
    digest += fmt::format("{:02x}", static_cast<unsigned>(each));
  field["digest"] = digest;
  return field;
}

Result<json> run_row_job(const json& job) {
  const json newest = job.value("newest", json());
  HELIUM_ASSIGN(const std::unique_ptr<Session> session, Session::connect(job.at("connection")));
  HELIUM_ASSIGN(const Row snapshot, session->query_one("SELECT pg_snapshot_xmax(pg_current_snapshot())"));
  json result{{"table", nullptr}, {"next_xid", snapshot.number(0)}, {"row", nullptr}};
  std::optional<Row> table;
  if (newest.is_null()) {
    HELIUM_ASSIGN(table, find_named_table(*session, job.at("table").get<std::string>()));
  } else {
    HELIUM_ASSIGN(table, find_earlier_table(*session, newest));
  }
  if (!table) return result;
  HELIUM_ASSIGN(const std::vector<RowColumn> columns, read_row_columns(*session, *table, newest));

  std::string condition = "true";
  Values key;
  for (const auto& [name, value] : job.at("key").items()) {
    const auto column = std::ranges::find(columns, name, &RowColumn::newest_name);
    if (column == columns.end() && !newest.is_null()) return result;
    if (column == columns.end())
      return fail(ErrorCode::kNotFound, fmt::format("table '{}' has no column '{}'", table->text(2), name));
    key.emplace_back(value.get<std::string>());
    condition += fmt::format(" AND {} OPERATOR({}.=) ${}", quote_identifier(column->name),
                             quote_identifier(column->operator_schema), key.size());
  }
  result["table"] = {
      {"oid", table->oid(0)}, {"schema", table->text(1)}, {"name", table->text(2)}, {"columns", json::array()}};
  std::string select_list = "xmin, xmax";
  for (const RowColumn& column : columns) {
    result["table"]["columns"].push_back({{"number", column.number}, {"name", column.name}, {"type", column.type}});
    select_list += ", " + quote_identifier(column.name);
  }
  HELIUM_ASSIGN(
      const std::vector<Row> rows,
      session->query(fmt::format("SELECT {} FROM {}{} WHERE {} LIMIT 2", select_list, table->boolean(3) ? "" : "ONLY ",
                                 quote_qualified(table->text(1), table->text(2)), condition),
                     key));
  if (rows.size() > 1)
    return fail(ErrorCode::kInvalid, "the key matches more than one row", "Give all columns of a unique key.");
  if (rows.empty()) return result;
  result["row"] = {{"xmin", rows[0].number(0)}, {"xmax", rows[0].number(1)}, {"fields", json::array()}};
  for (size_t i = 0; i < columns.size(); ++i)
    result["row"]["fields"].push_back(describe_row_field(columns[i].number, columns[i].name, rows[0].value(i + 2)));
  return result;
}

}  // namespace helium::diff
