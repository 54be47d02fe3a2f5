#include "proxy/postgrest/request.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <map>

#include "proxy/postgrest/body.h"

namespace helium::postgrest {
namespace {

Request::Action action_of(const Message& message) {
  using enum Request::Action;
  const std::string& method = message.method;
  const bool is_read = method == "GET" || method == "HEAD";
  if (message.resource.size() == 2 && message.resource[0] == "rpc") {
    if (is_read || method == "POST") return kCall;
    reject(405, "PGRST101", fmt::format("Cannot use the {} method on RPC", method));
  }
  if (message.resource.size() != 1)
    reject(404, "PGRST125", "Invalid path specified in request URL", "",
           message.resource.empty() ? "The path must end with /rest/v1/TABLE or /rest/v1/rpc/FUNCTION." : "");
  if (is_read) return kRead;
  if (method == "POST") return kInsert;
  if (method == "PUT") return kPut;
  if (method == "PATCH") return kUpdate;
  if (method == "DELETE") return kDelete;
  reject(405, "PGRST117", "Unsupported HTTP method: " + method);
}

Preferences read_preferences(const Pairs& headers) {
  struct Known {
    std::string_view name;
    std::string Preferences::* member;
    std::string_view values;  // Each one is between commas. If it is empty, the value is free.
  };
  static constexpr Known kKnown[] = {{"resolution", &Preferences::resolution, ",merge-duplicates,ignore-duplicates,"},
                                     {"missing", &Preferences::missing, ",default,null,"},
                                     {"return", &Preferences::representation, ",representation,minimal,headers-only,"},
                                     {"count", &Preferences::count, ",exact,planned,estimated,"},
                                     {"tx", &Preferences::tx, ",commit,rollback,"},
                                     {"handling", &Preferences::handling, ",strict,lenient,"},
                                     {"timezone", &Preferences::timezone, ""},
                                     {"max-affected", &Preferences::max_affected, ""}};
  Preferences preferences;
  Names invalid;
  for (const auto& [header, list] : headers) {
    if (header != "prefer") continue;
    for (const std::string_view each : split(list, ',')) {
      const std::string_view name = each.substr(0, each.find('='));
      const std::string value(each.substr(std::min(name.size() + 1, each.size())));
      const Known* known = std::ranges::find(kKnown, name, &Known::name);
      if (known == std::end(kKnown) || value.empty() || (name == "max-affected" && !to_integer(value)) ||
          (!known->values.empty() && !known->values.contains("," + value + ",")))
        invalid.emplace_back(each);
      else if ((preferences.*known->member).empty())
        preferences.*known->member = value;
    }
  }
  if (preferences.is_strict() && !invalid.empty()) reject_preferences(invalid);
  if (!preferences.is_strict()) preferences.max_affected.clear();
  return preferences;
}

// Orders the media types by their weight, and then by how specific they are (RFC 9110, section 12.5.1). Of the
// parameters, only `nulls=stripped` remains.
Names read_accepted_types(std::string_view header) {
  std::multimap<double, std::string> ranked;
  const std::string lower = to_lower(header.empty() ? "*/*" : header);
  for (const std::string_view each : split(lower, ',')) {
    const std::vector<std::string_view> parts = split(each, ';');
    if (parts.empty()) continue;
    std::string type(parts[0]);
    if (type == "application/vnd.pgrst.object" || type == "application/vnd.pgrst.array") type += "+json";
    double weight = 1, specificity = -static_cast<double>(std::count(type.begin(), type.end(), '*'));
    for (size_t i = 1; i < parts.size(); ++i) {
      if (parts[i].starts_with("q="))
        weight = std::atof(std::string(parts[i].substr(2)).c_str());
      else
        ++specificity;
      if (parts[i] == "nulls=stripped" && type.starts_with("application/vnd.pgrst.")) type += ";nulls=stripped";
    }
    if (weight > 0) ranked.emplace(-weight - specificity * 1e-6, std::move(type));
  }
  Names types;
  for (auto& [rank, type] : ranked) types.push_back(std::move(type));
  return types;
}

[[noreturn]] void reject_range(std::string_view details) {
  reject(416, "PGRST103", "Requested range not satisfiable", details);
}

int64_t parse_row_number(std::string_view text) {
  constexpr int64_t kRowNumberMax = INT64_MAX / 4;  // The sums of a few such numbers do not overflow.
  const std::optional<int64_t> number = to_integer(text);
  if (!number) reject(400, "PGRST100", fmt::format("\"{}\" is not a number of rows", text));
  return std::clamp(*number, -kRowNumberMax, kRowNumberMax);
}

// Limits a selection to the rows from `first` up to, but not including, `end`.
void restrict_range(Selection& rows, int64_t first, std::optional<int64_t> end) {
  if (rows.limit == 0) {
    rows.offset = 0;
    return;
  }
  if (rows.limit) end = std::min(end.value_or(INT64_MAX), rows.offset + *rows.limit);
  rows.offset = std::max(rows.offset, first);
  if (end && *end <= rows.offset) reject_range("Limit should be greater than or equal to zero.");
  if (end) rows.limit = *end - rows.offset;
}

// Reads a header such as "Range: 10-19" or "Range: 10-". Other forms are ignored.
void read_range_header(Selection& rows, std::string_view range) {
  const size_t dash = range.find('-');
  if (dash == 0 || dash == range.npos || dash != range.rfind('-') ||
      range.find_first_not_of("0123456789-") != range.npos)
    return;
  const int64_t first = parse_row_number(range.substr(0, dash));
  std::optional<int64_t> end;
  if (dash + 1 < range.size()) end = parse_row_number(range.substr(dash + 1)) + 1;
  if (end && *end <= first)
    reject_range("The lower boundary must be lower than or equal to the upper boundary in the Range header.");
  restrict_range(rows, first, end);
}

void add_parameter(Request& request, const std::string& name, const std::string& value) {
  const std::string word = name.substr(name.rfind('.') + 1);
  const bool is_option = word == "order" || word == "limit" || word == "offset";
  if (request.action == Request::Action::kCall && request.is_get_or_head() && !is_option && word != "and" &&
      word != "or" && !is_comparison(value)) {
    request.arguments.emplace_back(name, value);
    return;
  }
  const ParameterName parsed = parse_parameter_name(name);
  Selection* rows = &request.selection;
  for (const std::string& table : parsed.embedded) rows = &rows->outputs[find_embedded(*rows, table)];
  if (word == "order")
    rows->order = parse_order(value);
  else if (word == "limit")
    rows->limit = parse_row_number(value);
  else if (word == "offset")
    rows->offset = parse_row_number(value);
  else
    rows->filters.push_back(parse_filter(parsed, value));
}

void read_query(Request& request) {
  const Pairs parameters = decode_parameters(request.message.query);
  request.selection.outputs = parse_outputs(value_of(parameters, "select"));
  std::map<std::string, std::string> options;
  for (const auto& [name, value] : parameters) {
    const std::string word = name.substr(name.rfind('.') + 1);
    if (has_name({"select", "columns", "on_conflict", "order", "limit", "offset"}, word) &&
        options.emplace(name, value).first->second != value)
      reject(400, "PGRST100", fmt::format("The parameter \"{}\" has more than one value", name));
    if (name == "columns")
      request.columns = parse_names(value);
    else if (name == "on_conflict")
      request.conflict_columns = parse_names(value);
    else if (name != "select")
      add_parameter(request, name, value);
  }
}

// Checks a selection and those inside it, and collects the names of their tables.
void finish_selection(Request& request, Selection& rows) {
  restrict_range(rows, 0, std::nullopt);
  if (!has_name(request.catalog_names, rows.field.column)) request.catalog_names.push_back(rows.field.column);
  for (Selection& output : rows.outputs) {
    if (!output.aggregate.empty() && !request.settings.allows_aggregates)
      reject(400, "PGRST123", "Use of aggregate functions is not allowed");
    request.embeds_tables |= output.is_table;
    if (output.is_table) finish_selection(request, output);
  }
}

// PostgREST applies these options only to the response, so the write would affect more rows than the client expects.
void check_write(const Request& request) {
  const Selection& rows = request.selection;
  if (request.action == Request::Action::kPut && (rows.limit || rows.offset > 0))
    reject(400, "PGRST114", "limit/offset querystring parameters are not allowed for PUT");
  if (rows.limit || rows.offset > 0 || std::ranges::any_of(rows.outputs, &Selection::is_inner))
    reject(400, "PGRST100", "A write cannot have a limit, an offset or an inner join");
  if (request.action == Request::Action::kInsert && !rows.filters.empty())
    reject(400, "PGRST100", "An insert cannot have filters");
}

}  // namespace

size_t find_embedded(const Selection& parent, const std::string& name) {
  for (const bool is_alias : {true, false}) {
    for (size_t i = 0; i < parent.outputs.size(); ++i) {
      const Selection& output = parent.outputs[i];
      if (output.is_table && (is_alias ? output.key : output.field.column) == name) return i;
    }
  }
  reject(400, "PGRST108", fmt::format("'{}' is not an embedded resource in this request", name), "",
         fmt::format("Verify that '{}' is included in the 'select' query parameter.", name));
}

void reject_preferences(const Names& invalid) {
  reject(400, "PGRST122", "Invalid preferences given with handling=strict",
         "Invalid preferences: " + join(invalid, ", "));
}

std::optional<Path> parse_path(std::string_view path) {
  const std::vector<std::string_view> parts = split(path, '/');
  if (path.contains("%00") || path.contains('\0')) return std::nullopt;
  for (size_t at = 1; at <= 2 && at + 1 < parts.size(); ++at) {
    if (parts[at] != "rest" || parts[at + 1] != "v1" || (at == 2 && !parts[0].starts_with("ep-"))) continue;
    Path result{at == 2 ? std::string(parts[0]) : "", decode_url(parts[at - 1]), {}};
    for (size_t i = at + 2; i < parts.size(); ++i) result.resource.push_back(decode_url(parts[i]));
    return result;
  }
  return std::nullopt;
}

RestResult<Request> parse_request(Message message, Settings settings) try {
  Request request{.action = action_of(message), .settings = std::move(settings), .message = std::move(message)};
  const Pairs& headers = request.message.headers;
  const Names& schemas = request.settings.schemas;
  request.selection = {.field = {request.message.resource.back()}, .is_table = true};
  request.schema = value_of(headers, request.is_get_or_head() ? "accept-profile" : "content-profile");
  if (request.schema.empty() && !schemas.empty()) request.schema = schemas.front();
  if (!has_name(schemas, request.schema))
    reject(406, "PGRST106", "Invalid schema: " + request.schema, "",
           "Only the following schemas are exposed: " + join(schemas, ", "));
  request.preferences = read_preferences(headers);
  request.accepted_types = read_accepted_types(value_of(headers, "accept"));
  read_query(request);
  finish_selection(request, request.selection);
  if (request.message.method == "GET") read_range_header(request.selection, value_of(headers, "range"));
  if (request.is_write()) check_write(request);
  read_body(request);
  return request;
} catch (RestError& error) {
  return std::unexpected(std::move(error));
}

}  // namespace helium::postgrest
