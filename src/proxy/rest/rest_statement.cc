#include "proxy/rest/rest_statement.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>

#include "proxy/rest/rest_syntax.h"

namespace helium::proxy {
namespace {

using RestKey = RestSchema::ForeignKey;

std::string quote_name(std::string_view name) {
  std::string text = "\"";
  for (const char c : name) text.append(c == '"' ? 2 : 1, c);
  return text + '"';
}

template <typename Items, typename Format>
std::string join_sql(const Items& items, std::string_view separator, Format format) {
  std::string text;
  for (const auto& item : items) text.append(text.empty() ? "" : separator).append(format(item));
  return text;
}

std::string array_literal(const std::vector<std::string>& values) {
  const auto element = [](const std::string& value) {
    std::string text = "\"";
    for (const char c : value) text.append(c == '"' || c == '\\', '\\') += c;
    return text + '"';
  };
  return "{" + join_sql(values, ",", element) + "}";
}

// How the rows of an embedded table relate to a row of the enclosing one.
struct RestRelation {
  const RestKey* key = nullptr;
  bool key_is_in_parent = false;
  const RestKey* second_key = nullptr;  // For a join table: `key` leads to the parent, and this one to the child.
  bool is_one_row() const { return key_is_in_parent || (second_key == nullptr && key->is_unique); }
};

class RestTranslator {
 public:
  RestTranslator(RestRequest& request, const RestSchema& schema, uint64_t max_rows)
      : request_(request), schema_(schema), max_rows_(max_rows) {}

  RestStatement translate() {
    using enum RestRequest::Action;
    RestSelection& root = request_.selection;
    std::string table = root.field.column, source = qualified(table), prefix;
    if (request_.action != kRead) {
      prefix = fmt::format("WITH source AS MATERIALIZED ({}) ", request_.action == kCall ? call(table) : write());
      source = "source";
    }
    std::string rows = "'[]'", page = "SELECT FROM source";
    if (request_.returns_rows) {
      const std::string value = is_scalar_ ? "page.value" : "page.*";
      rows = fmt::format("coalesce(json_agg({}), '[]')", value);
      if (request_.strips_nulls) rows = "json_strip_nulls(" + rows + ")";
      page = select(root, table, source, 0, "true", request_.action == kRead || request_.action == kCall);
    }
    const std::string total = request_.counts_rows ? fmt::format("(SELECT count(*) FROM {} t0 WHERE {})", source,
                                                                 condition(root, table, 0, "true"))
                                                   : "NULL";
    result_.sql.text = fmt::format("{}SELECT {}::text, count(*), {} FROM ({}) page", prefix, rows, total, page);
    return std::move(result_);
  }

 private:
  std::string parameter(std::string value) {
    if (result_.sql.parameters.size() == UINT16_MAX)
      throw RestError{400, "PGRST100", "the request has too many values"};
    result_.sql.parameters.emplace_back(std::move(value));
    return fmt::format("${}", result_.sql.parameters.size());
  }
  std::string qualified(const std::string& name) const { return quote_name(request_.schema) + "." + quote_name(name); }

  // --- reading ---

  std::string field(const RestField& field, int depth) {
    std::string text = fmt::format("t{}.{}", depth, quote_name(field.column));
    for (const RestField::Step& step : field.path) {
      const bool is_index = step.key.find_first_not_of("0123456789", step.key.starts_with('-')) == std::string::npos;
      text = fmt::format("({} {} {}::{})", text, step.as_text ? "->>" : "->", parameter(step.key),
                         is_index ? "int" : "text");
    }
    return text;
  }

  std::string comparison(const RestFilter& filter, int depth) {
    static const std::map<std::string_view, std::string_view> kOperators{{"eq", "="},
                                                                         {"neq", "<>"},
                                                                         {"gt", ">"},
                                                                         {"gte", ">="},
                                                                         {"lt", "<"},
                                                                         {"lte", "<="},
                                                                         {"like", "LIKE"},
                                                                         {"ilike", "ILIKE"},
                                                                         {"match", "~"},
                                                                         {"imatch", "~*"},
                                                                         {"cs", "@>"},
                                                                         {"cd", "<@"},
                                                                         {"ov", "&&"},
                                                                         {"sl", "<<"},
                                                                         {"sr", ">>"},
                                                                         {"nxr", "&<"},
                                                                         {"nxl", "&>"},
                                                                         {"adj", "-|-"},
                                                                         {"isdistinct", "IS DISTINCT FROM"}};
    static const std::map<std::string_view, std::string_view> kSearches{
        {"fts", "to"}, {"plfts", "plainto"}, {"phfts", "phraseto"}, {"wfts", "websearch_to"}};
    static const std::map<std::string_view, std::string_view> kStates{
        {"null", "NULL"}, {"not_null", "NOT NULL"}, {"true", "TRUE"}, {"false", "FALSE"}, {"unknown", "UNKNOWN"}};
    const std::string left = field(filter.field, depth);
    std::string value = filter.value;
    if (const auto search = kSearches.find(filter.op); search != kSearches.end()) {
      const std::string language = filter.modifier.empty() ? "" : parameter(filter.modifier) + "::regconfig, ";
      return fmt::format("{} @@ {}_tsquery({}{}::text)", left, search->second, language, parameter(value));
    }
    const auto op = kOperators.find(filter.op);
    if (filter.op.ends_with("like")) std::ranges::replace(value, '*', '%');
    if (op != kOperators.end() && (filter.modifier == "any" || filter.modifier == "all"))
      return fmt::format("{} {} {} ({})", left, op->second, filter.modifier, parameter(value));
    if (filter.modifier.empty()) {
      if (op != kOperators.end()) return fmt::format("{} {} {}", left, op->second, parameter(value));
      if (filter.op == "in")
        return fmt::format("{} = ANY ({})", left, parameter(array_literal(parse_rest_list(value))));
      if (const auto state = kStates.find(value); filter.op == "is" && state != kStates.end())
        return fmt::format("{} IS {}", left, state->second);
    }
    throw RestError{400, "PGRST100",
                    fmt::format("the Data API does not support the filter \"{}.{}\"", filter.op, value)};
  }

  std::string filter(const RestFilter& each, int depth) {
    const auto operand = [&](const RestFilter& inner) { return filter(inner, depth); };
    const std::string text = each.operands.empty()
                                 ? comparison(each, depth)
                                 : join_sql(each.operands, each.op == "or" ? " OR " : " AND ", operand);
    return fmt::format("{}({})", each.is_negated ? "NOT " : "", text);
  }

  // Returns the WHERE clause of a selection. `link` relates its rows to the enclosing row.
  std::string condition(const RestSelection& rows, const std::string& table, int depth, std::string link) {
    for (const RestFilter& each : rows.filters) link += " AND " + filter(each, depth);
    for (const RestSelection& child : rows.outputs) {
      if (!child.is_inner) continue;
      const RestRelation relation = find_relation(table, child);
      const std::string child_table = table_of(relation);
      link += fmt::format(" AND EXISTS (SELECT FROM {} t{} WHERE {})", qualified(child_table), depth + 1,
                          condition(child, child_table, depth + 1, join_condition(relation, depth)));
    }
    return link;
  }

  std::string select(const RestSelection& rows, const std::string& table, const std::string& source, int depth,
                     const std::string& link, bool is_limited) {
    std::vector<std::string> outputs;
    for (const RestSelection& each : rows.outputs) {
      if (each.is_table && each.outputs.empty())
        find_relation(table, each);  // The table is embedded only to filter, but it must exist.
      else
        outputs.push_back(output(each, table, depth));
    }
    std::string text = fmt::format("SELECT {} FROM {} t{} WHERE {}", fmt::join(outputs, ", "), source, depth,
                                   condition(rows, table, depth, link));
    const auto term = [&](const RestOrder& order) { return field(order.field, depth) + order.direction; };
    if (!rows.order.empty()) text += " ORDER BY " + join_sql(rows.order, ", ", term);
    const uint64_t limit =
        std::min(rows.limit.value_or(UINT64_MAX), is_limited && max_rows_ > 0 ? max_rows_ : UINT64_MAX);
    if (limit != UINT64_MAX) text += fmt::format(" LIMIT {}", limit);
    return rows.offset > 0 ? fmt::format("{} OFFSET {}", text, rows.offset) : text;
  }

  std::string output(const RestSelection& each, const std::string& table, int depth) {
    if (each.alias.empty()) return fmt::format("t{}.*", depth);
    if (!each.is_table)
      return fmt::format("{}{}{} AS {}", field(each.field, depth), each.cast.empty() ? "" : "::", each.cast,
                         quote_name(each.alias));
    const RestRelation relation = find_relation(table, each);
    const std::string child = table_of(relation);
    return fmt::format("(SELECT {} FROM ({}) e) AS {}",
                       relation.is_one_row() ? "to_json(e.*)" : "coalesce(json_agg(e.*), '[]')",
                       select(each, child, qualified(child), depth + 1, join_condition(relation, depth), true),
                       quote_name(each.alias));
  }

  // --- embedding ---

  static std::string table_of(const RestRelation& relation) {
    if (relation.second_key) return relation.second_key->target;
    return relation.key_is_in_parent ? relation.key->target : relation.key->table;
  }

  static std::string key_condition(const RestKey& key, std::string_view table, std::string_view target) {
    std::string text;
    for (size_t i = 0; i < key.columns.size(); ++i)
      text += fmt::format("{}{}.{} = {}.{}", i > 0 ? " AND " : "", table, quote_name(key.columns[i]), target,
                          quote_name(key.target_columns[i]));
    return text;
  }

  std::string join_condition(const RestRelation& relation, int depth) const {
    const std::string parent = fmt::format("t{}", depth), child = fmt::format("t{}", depth + 1);
    if (relation.key_is_in_parent) return key_condition(*relation.key, parent, child);
    if (!relation.second_key) return key_condition(*relation.key, child, parent);
    return fmt::format("EXISTS (SELECT FROM {} j WHERE {} AND {})", qualified(relation.key->table),
                       key_condition(*relation.key, "j", parent), key_condition(*relation.second_key, "j", child));
  }

  // A table is embedded by its name, or by the name or the column of a foreign key that leads to it.
  RestRelation find_relation(const std::string& parent, const RestSelection& child) const {
    const std::string& name = child.field.column;
    const auto is_named = [](const RestKey& key, const std::string& word) {
      return key.name == word || (key.columns.size() == 1 && key.columns[0] == word);
    };
    std::multimap<std::string_view, const RestKey*> keys_to_child;  // by the join table
    for (const RestKey& key : schema_.foreign_keys) {
      if (key.target == name && key.is_in_primary_key) keys_to_child.emplace(key.table, &key);
    }
    constexpr size_t kChoicesShown = 10;
    std::vector<RestRelation> found;
    for (const RestKey& key : schema_.foreign_keys) {
      if (found.size() >= kChoicesShown) break;
      const bool fits_hint = child.hint.empty() || is_named(key, child.hint);
      // In a table that refers to itself, the table's name means the rows that refer to this one.
      if (fits_hint && key.table == parent && ((key.target == name && name != parent) || is_named(key, name)))
        found.push_back({&key, true});
      if (fits_hint && key.target == parent && key.table == name) found.push_back({&key});
      if (key.target != parent || !key.is_in_primary_key || (!child.hint.empty() && child.hint != key.table)) continue;
      for (auto [second, end] = keys_to_child.equal_range(key.table); second != end && found.size() < kChoicesShown;
           ++second) {
        if (second->second != &key) found.push_back({&key, false, second->second});
      }
    }
    if (found.size() == 1) return found[0];
    if (found.empty())
      throw RestError{400, "PGRST200", fmt::format("no foreign key relates \"{}\" and \"{}\"", parent, name)};
    const auto choice = [&](const RestRelation& each) {
      return name + "!" + (each.second_key ? each.key->table : each.key->name);
    };
    throw RestError{300, "PGRST201", fmt::format("more than one foreign key relates \"{}\" and \"{}\"", parent, name),
                    "", "Use one of: " + join_sql(found, ", ", choice)};
  }

  // --- writing and calling ---

  std::string conflict_clause() const {
    if (request_.on_conflict == RestRequest::OnConflict::kFail) return "";
    const auto& key = request_.conflict_columns.empty() ? schema_.primary_key : request_.conflict_columns;
    if (key.empty())
      throw RestError{400, "PGRST100", "the table has no primary key", "", "Name the unique columns in on_conflict."};
    const auto assignment = [](const std::string& name) { return fmt::format("{0} = excluded.{0}", quote_name(name)); };
    const bool merges = request_.on_conflict == RestRequest::OnConflict::kMerge && !request_.columns.empty();
    return fmt::format(" ON CONFLICT ({}) DO {}", join_sql(key, ", ", quote_name),
                       merges ? "UPDATE SET " + join_sql(request_.columns, ", ", assignment) : "NOTHING");
  }

  // Moves the filters from the selection into the statement, so that an update also returns rows that no longer match.
  std::string write() {
    RestSelection& root = request_.selection;
    const std::string table = qualified(root.field.column), columns = join_sql(request_.columns, ", ", quote_name);
    // RETURNING t0.* needs the privilege to select, which a role that only inserts does not have.
    const std::string returning = request_.returns_rows ? " RETURNING t0.*" : " RETURNING 1";
    if (request_.action == RestRequest::Action::kInsert)
      return fmt::format(
          "INSERT INTO {0} AS t0 {1} SELECT {2} FROM json_populate_recordset(NULL::{0}, {3}::json){4}{5}", table,
          columns.empty() ? "" : "(" + columns + ")", columns, parameter(std::move(request_.body)), conflict_clause(),
          returning);
    const std::string where = condition(root, root.field.column, 0, "true");
    root.filters.clear();
    if (request_.action == RestRequest::Action::kDelete)
      return fmt::format("DELETE FROM {} t0 WHERE {}{}", table, where, returning);
    const auto assignment = [](const std::string& name) { return fmt::format("{0} = body.{0}", quote_name(name)); };
    return fmt::format("UPDATE {0} t0 SET {1} FROM json_populate_record(NULL::{0}, {2}::json) body WHERE {3}{4}", table,
                       join_sql(request_.columns, ", ", assignment), parameter(std::move(request_.body)), where,
                       returning);
  }

  // Returns the function that has all its required arguments, and takes the most of the given ones.
  const RestSchema::Function& find_function(const std::string& name, const std::vector<std::string>& given) const {
    const RestSchema::Function* best = nullptr;
    size_t best_count = 0;
    bool is_ambiguous = false;
    const std::set<std::string_view> names(given.begin(), given.end());
    for (const RestSchema::Function& each : schema_.functions) {
      size_t count = 0, missing = 0;
      for (size_t i = 0; i < each.names.size(); ++i) {
        const bool is_given = !each.names[i].empty() && names.contains(each.names[i]);
        count += is_given;
        missing += !is_given && i < each.required;
      }
      if (missing > 0 || (!request_.is_read_only && count < given.size()) || (best && count < best_count)) continue;
      is_ambiguous = best && count == best_count;
      best = &each;
      best_count = count;
    }
    const std::string signature = fmt::format("{}.{}({})", request_.schema, name, fmt::join(given, ", "));
    if (best == nullptr) throw RestError{404, "PGRST202", "there is no function " + signature};
    if (is_ambiguous) throw RestError{300, "PGRST203", "more than one function matches " + signature};
    return *best;
  }

  // Replaces `name` with that of the table whose rows the function returns.
  std::string call(std::string& name) {
    std::vector<std::string> given = request_.is_read_only ? std::vector<std::string>() : request_.columns;
    for (const auto& [key, value] : request_.arguments) given.push_back(key);
    const RestSchema::Function& function = find_function(name, given);
    std::vector<std::string> arguments, definitions;
    for (size_t i = 0; i < function.names.size(); ++i) {
      if (function.names[i].empty() || std::ranges::count(given, function.names[i]) == 0) continue;
      const std::string argument = quote_name(function.names[i]);
      std::string value = "body." + argument;
      if (request_.is_read_only) {
        const auto found =
            std::ranges::find_if(request_.arguments, [&](const auto& each) { return each.first == function.names[i]; });
        if (found == request_.arguments.end()) continue;
        value = parameter(found->second) + "::" + function.types[i];
        request_.arguments.erase(found);
      } else {
        definitions.push_back(argument + " " + function.types[i]);
      }
      const bool is_variadic = function.is_variadic && i + 1 == function.names.size();
      arguments.push_back(fmt::format("{}{} => {}", is_variadic ? "VARIADIC " : "", argument, value));
    }
    for (const auto& [key, value] : request_.arguments) {
      if (RestResult<void> added = add_rest_parameter(request_.selection, key, value); !added) throw added.error();
    }
    const std::string body = definitions.empty()
                                 ? ""
                                 : fmt::format("json_to_record({}::json) body ({}), ",
                                               parameter(std::move(request_.body)), fmt::join(definitions, ", "));
    const std::string text = fmt::format("SELECT f.* FROM {}{}({}) f{}", body, qualified(name),
                                         fmt::join(arguments, ", "), function.returns_rows ? "" : " (value)");
    is_scalar_ = !function.returns_rows;
    result_.returns_one_value = !function.returns_set;
    result_.returns_nothing = function.returns_void;
    name = function.table;
    return text;
  }

  RestRequest& request_;
  const RestSchema& schema_;
  const uint64_t max_rows_;
  RestStatement result_;
  bool is_scalar_ = false;
};

}  // namespace

RestResult<RestStatement> translate_rest_request(RestRequest& request, const RestSchema& schema,
                                                 uint64_t max_rows) try {
  return RestTranslator(request, schema, max_rows).translate();
} catch (RestError& error) {
  return std::unexpected(std::move(error));
}

}  // namespace helium::proxy
