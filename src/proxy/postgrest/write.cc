#include "proxy/postgrest/write.h"

#include <fmt/format.h>

#include <set>

namespace helium::postgrest {
namespace {

// Returns a query with one row for each object in the body, and one column for each column to write.
std::string body_rows(Request& request, const Table& table, SqlBuilder& sql) {
  const bool uses_defaults = request.preferences.missing == "default" && request.action != Request::Action::kPut;
  Names list, definitions;
  for (const std::string& name : request.columns) {
    const Column* column = table.find_column(name);
    if (column == nullptr)
      reject(400, "PGRST204",
             fmt::format("Could not find the '{}' column of '{}' in the schema cache", name, table.name));
    const std::string definition = quote_name(name) + " " + (column->from_json.empty() ? column->type : "json");
    std::string value = "r." + quote_name(name);
    if (!column->from_json.empty()) value = column->from_json + "(" + value + ")";
    // The default is computed only for the objects that lack the key, so a sequence advances only for those.
    if (uses_defaults && !column->default_value.empty())
      value = fmt::format("CASE WHEN e.object ? {} THEN (SELECT {} FROM jsonb_to_record(e.object) r ({})) "
                          "ELSE CAST(({}) AS {}) END",
                          sql.parameter(name), value, definition, column->default_value, column->type);
    else
      definitions.push_back(definition);
    list.push_back(sql.counted(value + " AS " + quote_name(name)));
  }
  const std::string body = sql.parameter(std::move(request.message.body));
  if (!uses_defaults && !definitions.empty())
    return fmt::format("SELECT {} FROM json_to_recordset({}::json) r ({})", join(list, ", "), body,
                       join(definitions, ", "));
  return fmt::format("SELECT {} FROM jsonb_array_elements({}::jsonb) e (object){}", join(list, ", "), body,
                     definitions.empty() ? "" : ", jsonb_to_record(e.object) r (" + join(definitions, ", ") + ")");
}

std::string assignments(const Names& columns, std::string_view source) {
  Names list;
  for (const std::string& name : columns) list.push_back(quote_name(name) + " = " + column_of(source, name));
  return join(list, ", ");
}

std::string conflict_clause(const Names& key, const Names& updated_columns) {
  if (updated_columns.empty()) return fmt::format(" ON CONFLICT ({}) DO NOTHING", quote_names(key));
  return fmt::format(" ON CONFLICT ({0}) DO UPDATE SET {1} WHERE set_config('{2}', "
                     "(coalesce(nullif(current_setting('{2}', true), ''), '0')::bigint + 1)::text, true) IS NOT NULL",
                     quote_names(key), assignments(updated_columns, "excluded"), kUpdatedRowsSetting);
}

void check_put_filters(const Selection& rows, const Names& primary_key) {
  std::set<std::string> columns;
  bool is_valid = !primary_key.empty();
  for (const Filter& filter : rows.filters) {
    is_valid &= filter.kind == Filter::Kind::kCompare && filter.sql == "=" && !filter.is_negated &&
                filter.modifier.empty() && filter.field.path.empty();
    columns.insert(filter.field.column);
  }
  if (!is_valid || Names(columns.begin(), columns.end()) != primary_key)
    reject(405, "PGRST105", "Filters must include all and only primary key columns with 'eq' operators");
}

}  // namespace

std::string write_statement(Request& request, const Source& root, const Names& primary_key, SqlBuilder& sql) {
  using enum Request::Action;
  const std::string alias = quote_name(root.alias), target = root.table->sql_name + " AS " + alias;
  const Names& columns = request.columns;
  if (request.action == kPut) check_put_filters(*root.rows, primary_key);
  const std::string where = where_clause(SelectWriter(request, sql).write_conditions(root));
  if (request.action == kDelete) return "DELETE FROM " + target + where;
  const std::string rows = body_rows(request, *root.table, sql);
  if (request.action == kUpdate)
    return fmt::format("UPDATE {} SET {} FROM ({}) \"request body\"{}", target, assignments(columns, "request body"),
                       rows, where);

  // The filters of a PUT select the object whose key is in the URL.
  const std::string insert = fmt::format("INSERT INTO {} {} SELECT * FROM ({}) {}{}", target,
                                         columns.empty() ? "" : "(" + quote_names(columns) + ")", rows, alias, where);
  if (request.action == kPut) return insert + conflict_clause(primary_key, columns);
  std::string& resolution = request.preferences.resolution;
  const Names& key = request.conflict_columns.empty() ? primary_key : request.conflict_columns;
  if (key.empty()) resolution.clear();
  return resolution.empty() ? insert
                            : insert + conflict_clause(key, resolution == "merge-duplicates" ? columns : Names());
}

}  // namespace helium::postgrest
