#include "proxy/postgrest/plan.h"

#include <fmt/format.h>

#include <algorithm>

#include "proxy/postgrest/call.h"
#include "proxy/postgrest/write.h"

namespace helium::postgrest {
namespace {

// The name by which a filter or an order can refer to the result of a function that returns no columns.
constexpr const char* kScalarColumn = "pgrst_scalar";

std::string json_object(const std::map<std::string, std::string>& members) {
  Names list;
  for (const auto& [name, value] : members) list.push_back(json_string(name) + ":" + json_string(value));
  return "{" + join(list, ",") + "}";
}

std::string with_charset(const std::string& type) {
  const bool is_text =
      type.starts_with("application/vnd.pgrst.") ||
      has_name({"application/json", "application/geo+json", "text/csv", "text/plain", "text/xml"}, type);
  return is_text ? type + "; charset=utf-8" : type;
}

class Planner {
 public:
  Planner(Request& request, const Catalog& catalog) : request_(request), catalog_(catalog), relationships_(catalog) {}

  std::optional<Plan> make() {
    resolve_root();
    const size_t name_count = request_.catalog_names.size();
    resolve_embedded(root_);
    if (request_.catalog_names.size() > name_count) return std::nullopt;
    check_preferences();
    const bool is_read_only = request_.is_get_or_head() || (function_ != nullptr && !function_->is_volatile);
    plan_.begin = is_read_only ? "BEGIN READ ONLY" : "BEGIN";
    plan_.statements.push_back(settings_statement());
    if (plan_.estimates_count) {
      SqlBuilder sql;
      const std::string query = SelectWriter(request_, sql).matches(root_);
      plan_.statements.push_back(sql.finish("EXPLAIN (FORMAT JSON) " + query));
    }
    plan_.statements.push_back(main_statement());
    return std::move(plan_);
  }

 private:
  // --- names ---

  const Table* table_with_id(const std::string& id) const {
    const auto found = std::ranges::find(catalog_.tables, id, &Table::id);
    return found == catalog_.tables.end() ? nullptr : &*found;
  }

  void resolve_root() {
    root_ = {.rows = &request_.selection, .alias = request_.name()};
    if (request_.action == Request::Action::kCall) {
      function_ = &find_function(request_, catalog_);
      root_.table = table_with_id(function_->table_id);
      return;
    }
    for (const Table& table : catalog_.tables) {
      if (table.is_exposed && table.name == request_.name()) root_.table = &table;
    }
    if (root_.table == nullptr)
      reject(404, "PGRST205",
             fmt::format("Could not find the table '{}.{}' in the schema cache", request_.schema, request_.name()));
  }

  // The alias begins with the name, because PostgreSQL's errors show it. PostgreSQL would truncate a long one.
  std::string new_alias(const std::string& name) {
    std::string alias;
    do alias = fmt::format("{}_{}", name.size() <= 50 ? name : "table", ++alias_count_);
    while (alias == root_.alias);
    return alias;
  }

  // A function of the parent's row takes precedence over the foreign keys.
  void resolve_table(const Source& parent, Source& child) {
    const std::string parent_id = parent.table != nullptr ? parent.table->id : "none";
    for (const Function& function : catalog_.functions) {
      if (function.name != child.rows->field.column || function.argument_table_id != parent_id) continue;
      child.table = parent.table != nullptr ? table_with_id(function.table_id) : nullptr;
      if (child.table == nullptr) break;
      child.function = &function;
      return;
    }
    child.link = relationships_.find(request_.schema, parent_id,
                                     parent.table != nullptr ? parent.table->name : request_.name(), *child.rows);
    const Relation& relation = *child.link.child.relation;
    child.table = table_with_id(relation.id);
    if (child.table != nullptr || has_name(added_names_, relation.name)) return;
    if (has_name(request_.catalog_names, relation.name))
      reject(500, "PGRST002", "Could not read the database's schema");
    request_.catalog_names.push_back(relation.name);
    added_names_.push_back(relation.name);
  }

  void resolve_embedded(Source& parent) {
    for (const Selection& rows : parent.rows->outputs) {
      if (!rows.is_table) continue;
      Source child{.rows = &rows};
      resolve_table(parent, child);
      if (child.table == nullptr) continue;
      child.alias = new_alias(child.table->name);
      child.join_alias = new_alias(child.table->name);
      resolve_embedded(child);
      parent.embedded.push_back(std::move(child));
    }
  }

  // --- preferences and settings ---

  void check_preferences() {
    using enum Request::Action;
    Preferences& preferences = request_.preferences;
    const Request::Action action = request_.action;
    if (!preferences.timezone.empty() && !catalog_.knows_timezone) {
      if (preferences.is_strict()) reject_preferences({"timezone=" + preferences.timezone});
      preferences.timezone.clear();
    }
    if (action != kInsert) preferences.resolution.clear();
    if (action != kInsert && action != kUpdate) preferences.missing.clear();
    if (!request_.is_write()) preferences.representation.clear();
    if (action != kUpdate && action != kDelete && action != kCall) preferences.max_affected.clear();
    plan_.estimates_count = action == kRead && (preferences.count == "planned" || preferences.count == "estimated");
    if (function_ == nullptr) return;
    if (!preferences.max_affected.empty() && !function_->returns_set)
      reject(400, "PGRST128",
             "Function must return SETOF or TABLE when max-affected preference is used with handling=strict");
    // Otherwise anybody could try passwords with a function that counts the failed attempts.
    if (preferences.tx == "rollback" && function_->is_volatile && !request_.is_get_or_head() &&
        !request_.message.anonymous_role.empty())
      reject(400, "PGRST122", "A request without a token cannot roll back a call of a volatile function");
  }

  Statement settings_statement() {
    const Message& message = request_.message;
    std::map<std::string, std::string> headers, cookies;
    for (const auto& [name, value] : message.headers) {
      if (name != "cookie") headers[name] = value;
      for (const std::string_view cookie : split(name == "cookie" ? std::string_view(value) : "", ';')) {
        const size_t equals = std::min(cookie.find('='), cookie.size());
        cookies[std::string(cookie.substr(0, equals))] = cookie.substr(std::min(equals + 1, cookie.size()));
      }
    }
    Names search_path{request_.schema};
    for (const std::string& schema : request_.settings.extra_search_path) search_path.push_back(schema);
    Pairs settings{{"search_path", quote_names(search_path)},
                   {"request.method", message.method},
                   {"request.path", "/" + join(message.resource, "/")},
                   {"request.headers", json_object(headers)},
                   {"request.cookies", json_object(cookies)}};
    // These claims have no signature, so auth.session() does not return them.
    if (!message.anonymous_role.empty())
      settings.emplace_back("request.jwt.claims", json_object({{"role", message.anonymous_role}}));
    if (!request_.preferences.timezone.empty()) settings.emplace_back("timezone", request_.preferences.timezone);
    if (function_ != nullptr) add_function_settings(settings);
    SqlBuilder sql;
    Names calls;
    for (auto& [name, value] : settings)
      calls.push_back(
          fmt::format("pg_catalog.set_config('{}', {}, true) IS NULL", name, sql.parameter(std::move(value))));
    return sql.finish("SELECT " + join(calls, ", "));
  }

  // These two settings of a function take effect only if they are set before the statement begins.
  void add_function_settings(Pairs& settings) {
    for (const std::string& setting : function_->settings) {
      const std::string value = to_lower(setting.substr(setting.find('=') + 1));
      if (setting.starts_with("statement_timeout=") && value_of(settings, "statement_timeout").empty())
        settings.emplace_back("statement_timeout", value);
      if (setting.starts_with("default_transaction_isolation=") &&
          has_name({"read committed", "repeatable read", "serializable"}, value))
        plan_.begin += " ISOLATION LEVEL " + value;
    }
  }

  // --- the media type ---

  bool returns_scalar() const { return function_ != nullptr && !function_->returns_columns; }
  bool selects_everything() const { return root_.rows->outputs.size() == 1 && root_.rows->outputs[0].is_star(); }
  std::string page_row() const { return returns_scalar() ? column_of("page", kScalarColumn) : "page.*"; }

  std::string binary_body(const std::string& value, const MediaDomain& domain) {
    plan_.content_type = domain.name == "*/*" ? "application/octet-stream" : with_charset(domain.name);
    plan_.is_body_hex = true;
    return fmt::format("encode({}({}), 'hex')", domain.send_function, value);
  }

  // Returns the SQL for a body that the database's owner has defined, or an empty string.
  std::string custom_body(const std::string& type) {
    if (function_ != nullptr && !function_->returns_set && selects_everything() && returns_scalar() &&
        (function_->result.name == "*/*" || function_->result.name == type))
      return binary_body("(array_agg(" + page_row() + "))[1]", function_->result);
    const std::string table_id = root_.table != nullptr && selects_everything() ? root_.table->id : "none";
    for (const auto& [id, name] : Pairs{{table_id, "*/*"}, {table_id, type}, {"0", type}}) {
      for (const MediaHandler& handler : catalog_.media_handlers) {
        if (handler.table_id != id || handler.result.name != name) continue;
        const std::string cast = id == "0" || root_.table == nullptr ? "" : "::" + root_.table->sql_name;
        return binary_body(fmt::format("{}(page.*{})", handler.function, cast), handler.result);
      }
    }
    return "";
  }

  // Returns the SQL for a body in JSON or CSV, or an empty string for another type.
  std::string standard_body(std::string type) {
    if (type == "*/*" || type == "application/vnd.pgrst.array+json") type = "application/json";
    plan_.content_type = with_charset(type);
    // A line has the text format of a row, without its parentheses.
    if (type == "text/csv")
      return "concat((SELECT string_agg(key, ',') FROM (SELECT json_object_keys(json_agg(page.*) -> 0)) keys (key)), "
             "chr(10), string_agg(left(substr((page.*)::text, 2), -1), chr(10)))";
    const bool strips_nulls = type.ends_with(";nulls=stripped");
    type = type.substr(0, type.find(';'));
    plan_.needs_one_row = type == "application/vnd.pgrst.object+json";
    if (!plan_.needs_one_row && type != "application/json" && type != "application/vnd.pgrst.array+json") return "";
    const bool is_array = !plan_.needs_one_row && (function_ == nullptr || function_->returns_set);
    const std::string body = "coalesce(json_agg(" + page_row() + (is_array ? "), '[]')" : ") -> 0, 'null')");
    return strips_nulls ? "json_strip_nulls(" + body + ")" : body;
  }

  // Chooses the media type, and returns the SQL that aggregates the rows of `page` into the body.
  std::string choose_body() {
    const Names& types = request_.accepted_types;
    // A client that wants a query plan does not expect the statement to run, whatever else it accepts.
    const bool wants_plan =
        to_lower(value_of(request_.message.headers, "accept")).contains("application/vnd.pgrst.plan");
    for (size_t i = 0; i < types.size() && !wants_plan; ++i) {
      std::string body = types[i].starts_with("application/vnd.pgrst.") ? "" : custom_body(types[i]);
      if (body.empty()) body = standard_body(types[i]);
      if (!body.empty()) return body;
    }
    reject(406, "PGRST107", "None of these media types are available: " + join(types, ", "), "",
           wants_plan ? "The Data API does not return query plans. Run EXPLAIN in SQL." : "");
  }

  // --- the statement ---

  // Returns the definition of kResultRows.
  std::string result_rows(SqlBuilder& sql) {
    SelectWriter select(request_, sql);
    const std::string alias = quote_name(root_.alias);
    if (function_ != nullptr) {
      const Call call = write_call(request_, *function_, sql);
      if (returns_scalar())
        return fmt::format("SELECT {} AS {}{}{}", call.expression, kScalarColumn,
                           call.from_item.empty() ? "" : " FROM ", call.from_item);
      return fmt::format("SELECT {} FROM {}{}{} {}", select.result_columns(root_, {}), call.from_item,
                         call.from_item.empty() ? "" : ", ", call.expression, alias);
    }
    const Names primary_key = relationships_.primary_key(root_.table->id);
    if (request_.action == Request::Action::kInsert && request_.preferences.representation == "headers-only")
      plan_.location_columns = primary_key;
    const std::string columns = select.result_columns(root_, plan_.location_columns);
    if (request_.action == Request::Action::kUpdate && request_.columns.empty())
      return fmt::format("SELECT {} FROM {} {} WHERE false", columns, root_.table->sql_name, alias);
    return write_statement(request_, root_, primary_key, sql) + " RETURNING " + columns;
  }

  std::string total_count(SqlBuilder& sql) {
    const std::string& count = request_.preferences.count;
    if (request_.is_write() || (count != "exact" && count != "estimated")) return "NULL";
    // An estimated count is exact up to the most rows that a response can have.
    const int64_t max_rows = request_.settings.max_rows;
    const std::string limit = plan_.estimates_count && max_rows > 0 ? fmt::format(" LIMIT {}", max_rows + 1) : "";
    return fmt::format("(SELECT count(*) FROM ({}{}) matches)", SelectWriter(request_, sql).matches(root_), limit);
  }

  std::string first_key() const {
    Names values;
    for (const std::string& name : plan_.location_columns)
      values.push_back("to_json(" + quote_name(name) + ") #>> '{}'");
    return values.empty()
               ? "NULL"
               : fmt::format("(SELECT json_build_array({}) FROM {} LIMIT 1)", join(values, ", "), kResultRows);
  }

  // PostgreSQL inlines kResultRows if the statement reads it once and calls no volatile function, so that the filters
  // and the order can use the indexes below a function. The outer query reads the settings after the functions have
  // run.
  Statement main_statement() {
    SqlBuilder sql;
    const std::string body = choose_body();
    plan_.returns_void = function_ != nullptr && function_->returns_void;
    plan_.has_body = request_.returns_rows() && request_.message.method != "HEAD";
    const std::string with =
        request_.action == Request::Action::kRead ? "" : fmt::format("WITH {} AS ({}) ", kResultRows, result_rows(sql));
    const std::string page =
        request_.returns_rows() ? SelectWriter(request_, sql).page(root_) : fmt::format("SELECT FROM {}", kResultRows);
    const std::string total = total_count(sql);
    const std::string affected = request_.is_write() || !request_.preferences.max_affected.empty()
                                     ? fmt::format("(SELECT count(*) FROM {})", kResultRows)
                                     : "NULL";
    return sql.finish(fmt::format(
        "{}SELECT result.*, current_setting('{}', true), {}, current_setting('response.status', true), "
        "current_setting('response.headers', true) FROM (SELECT {}, count(*), {}, {} FROM ({}) page) result",
        with, kUpdatedRowsSetting, first_key(), plan_.has_body ? body : "NULL", total, affected, page));
  }

  Request& request_;
  const Catalog& catalog_;
  Relationships relationships_;
  Source root_;
  const Function* function_ = nullptr;
  Names added_names_;
  int alias_count_ = 0;
  Plan plan_;
};

}  // namespace

RestResult<std::optional<Plan>> make_plan(Request& request, std::string_view catalog) try {
  constexpr size_t kCatalogNamesMax = 130;  // The request's own table, and two names for each embedded one.
  if (request.catalog_names.size() > kCatalogNamesMax) reject(500, "PGRST002", "Could not read the database's schema");
  const Catalog parsed = parse_catalog(catalog);
  return Planner(request, parsed).make();
} catch (RestError& error) {
  return std::unexpected(std::move(error));
}

}  // namespace helium::postgrest
