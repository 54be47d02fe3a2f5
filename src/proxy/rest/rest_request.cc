#include "proxy/rest/rest_request.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>
#include <ranges>
#include <set>

#include "proxy/rest/rest_syntax.h"

namespace helium::proxy {
namespace {

constexpr size_t kRestColumnsMax = 1600;  // MaxHeapAttributeNumber in PostgreSQL's htup_details.h

[[noreturn]] void reject_rest(std::string message, std::string code = "PGRST100") {
  throw RestError{400, std::move(code), std::move(message)};
}

std::vector<std::string_view> split_rest_text(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (const auto part : std::views::split(text, separator)) {
    std::string_view trimmed(part.begin(), part.end());
    while (trimmed.starts_with(' ')) trimmed.remove_prefix(1);
    if (!trimmed.empty()) parts.push_back(trimmed);
  }
  return parts;
}

std::string decode_rest_text(std::string_view text, bool is_query) {
  std::string decoded;
  for (size_t i = 0; i < text.size(); ++i) {
    unsigned char c = static_cast<unsigned char>(text[i]);
    if (c == '+' && is_query) {
      c = ' ';
    } else if (c == '%') {
      const std::string_view digits = text.substr(i + 1, 2);
      if (digits.size() != 2 || std::from_chars(digits.begin(), digits.end(), c, 16).ptr != digits.end())
        reject_rest("the URL has an invalid percent-encoding");
      i += 2;
    }
    if (c == 0) reject_rest("the URL contains a zero byte");
    decoded += static_cast<char>(c);
  }
  return decoded;
}

uint64_t parse_row_count(std::string_view text) {
  int64_t count = -1;
  if (std::from_chars(text.begin(), text.end(), count).ptr != text.end() || count < 0)
    reject_rest(fmt::format("\"{}\" is not a valid number of rows", text));
  return static_cast<uint64_t>(count);
}

void add_parameter(RestSelection& selection, std::string_view name, const std::string& value) {
  for (RestSelection& output : selection.outputs) {
    if (output.is_table && name.starts_with(output.alias + "."))
      return add_parameter(output, name.substr(output.alias.size() + 1), value);
  }
  if (name == "order")
    selection.order = parse_rest_order(value);
  else if (name == "limit")
    selection.limit = parse_row_count(value);
  else if (name == "offset")
    selection.offset = parse_row_count(value);
  else
    selection.filters.push_back(parse_rest_filter(name, value));
}

// Collects the keys of a JSON object, or of all objects in an array. It stores no values, so its memory is bounded.
struct RowKeys : nlohmann::json_sax<nlohmann::json> {
  std::set<std::string> keys;
  bool is_array = false;
  size_t depth = 0;

  size_t row_depth() const { return is_array ? 2 : 1; }
  bool is_in_row() const { return depth >= row_depth(); }
  bool null() override { return is_in_row(); }
  bool boolean(bool) override { return is_in_row(); }
  bool number_integer(int64_t) override { return is_in_row(); }
  bool number_unsigned(uint64_t) override { return is_in_row(); }
  bool number_float(double, const std::string&) override { return is_in_row(); }
  bool string(std::string&) override { return is_in_row(); }
  bool binary(binary_t&) override { return false; }
  bool start_object(size_t) override { return ++depth; }
  bool end_object() override { return depth--; }
  bool start_array(size_t) override {
    if (depth > 0 && !is_in_row()) return false;
    is_array |= depth == 0;
    return ++depth;
  }
  bool end_array() override { return depth--; }
  bool key(std::string& name) override {
    if (depth != row_depth()) return true;
    keys.insert(name);
    return keys.size() <= kRestColumnsMax && name.size() < 256 && !name.contains('\0');
  }
  bool parse_error(size_t, const std::string&, const nlohmann::detail::exception&) override { return false; }
};

void read_rest_body(RestRequest& request, const HttpRequest& http, std::string body) {
  using enum RestRequest::Action;
  if (const std::string type = lower_case(http.header("content-type")); !type.empty() && !type.contains("json"))
    throw RestError{415, "PGRST107", "the Data API accepts only JSON"};
  if (body.empty() && request.action == kCall) body = "{}";
  RowKeys rows;
  if (!nlohmann::json::sax_parse(body, &rows) || (rows.is_array && request.action != kInsert))
    reject_rest("the body must be a JSON object, or for an insert an array of objects", "PGRST102");
  if (request.columns.empty()) request.columns.assign(rows.keys.begin(), rows.keys.end());
  if (request.columns.empty() && request.action == kUpdate) reject_rest("the body names no column", "PGRST102");
  request.body = request.action == kInsert && !rows.is_array ? "[" + body + "]" : std::move(body);
}

RestRequest::Action rest_action(const HttpRequest& http, const RestPath& path) {
  using enum RestRequest::Action;
  const bool is_call = path.resource.size() == 2 && path.resource[0] == "rpc";
  if (!is_call && path.resource.size() != 1)
    throw RestError{404, "PGRST125", "the path must end with /rest/v1/TABLE or /rest/v1/rpc/FUNCTION"};
  if (http.method == "GET" || http.method == "HEAD") return is_call ? kCall : kRead;
  if (http.method == "POST") return is_call ? kCall : kInsert;
  if (http.method == "PATCH" && !is_call) return kUpdate;
  if (http.method == "DELETE" && !is_call) return kDelete;
  throw RestError{405, "PGRST117", "the Data API does not support this method here"};
}

void read_preferences(RestRequest& request, const HttpRequest& http) {
  using enum RestRequest::Action;
  request.returns_rows = request.action == kRead || request.action == kCall;
  for (const auto& [name, value] : http.headers) {
    for (const std::string_view each : split_rest_text(name == "prefer" ? std::string_view(value) : "", ',')) {
      if (each == "return=representation")
        request.returns_rows = true;
      else if (each == "count=exact" || each == "count=planned" || each == "count=estimated")
        request.counts_rows = true;
      else if (each == "resolution=merge-duplicates")
        request.on_conflict = RestRequest::OnConflict::kMerge;
      else if (each == "resolution=ignore-duplicates")
        request.on_conflict = RestRequest::OnConflict::kIgnore;
      // Ignoring a preference such as tx=rollback or max-affected would do what the client wants to prevent.
      else if (each != "return=minimal" && each != "missing=null" && !each.starts_with("handling="))
        reject_rest(fmt::format("the Data API does not support the preference \"{}\"", each), "PGRST122");
    }
  }
  const std::string accept = lower_case(http.header("accept"));
  request.wants_one_object = accept.starts_with("application/vnd.pgrst.object");
  request.strips_nulls = accept.contains("nulls=stripped");
  if (!accept.empty() && !request.wants_one_object && !accept.starts_with("application/vnd.pgrst.array") &&
      !accept.contains("application/json") && !accept.contains("*/*"))
    reject_rest("the Data API responds only with JSON", "PGRST107");
}

void read_rest_query(RestRequest& request, std::string_view target) {
  std::vector<std::pair<std::string, std::string>> parameters;
  for (const std::string_view part :
       split_rest_text(target.substr(std::min(target.find('?'), target.size() - 1) + 1), '&')) {
    const size_t equals = std::min(part.find('='), part.size());
    std::string name = decode_rest_text(part.substr(0, equals), true);
    std::string value = decode_rest_text(part.substr(std::min(equals + 1, part.size())), true);
    if (name == "select")
      request.selection.outputs = parse_rest_outputs(value);
    else if (name == "columns")
      request.columns = parse_rest_names(value);
    else if (name == "on_conflict")
      request.conflict_columns = parse_rest_names(value);
    else
      parameters.emplace_back(std::move(name), std::move(value));
  }
  if (request.action == RestRequest::Action::kCall && request.is_read_only) {
    request.arguments = std::move(parameters);
    return;
  }
  for (const auto& [name, value] : parameters) add_parameter(request.selection, name, value);
}

// Reads a header such as "Range: 10-19" or "Range: 10-".
void read_row_range(RestSelection& selection, std::string_view range) {
  if (range.empty()) return;
  const size_t dash = range.find('-');
  if (dash == range.npos) reject_rest("the Range header must look like 0-9", "PGRST103");
  selection.offset = parse_row_count(range.substr(0, dash));
  if (dash + 1 == range.size()) return;
  const uint64_t last = parse_row_count(range.substr(dash + 1));
  if (last < selection.offset) throw RestError{416, "PGRST103", "the range ends before it begins"};
  selection.limit = last - selection.offset + 1;
}

// A write must never affect other rows than the client expects, so options that would apply only to the response are
// rejected.
void check_rest_write(const RestRequest& request) {
  const RestSelection& rows = request.selection;
  if (rows.limit || rows.offset > 0 || std::ranges::any_of(rows.outputs, &RestSelection::is_inner))
    reject_rest("a write cannot have a limit, an offset or an inner join");
  if (request.action == RestRequest::Action::kInsert && !rows.filters.empty())
    reject_rest("an insert cannot have filters");
}

}  // namespace

bool RestSelection::embeds_tables() const { return std::ranges::any_of(outputs, &RestSelection::is_table); }

bool RestRequest::needs_schema() const {
  return action == Action::kCall || selection.embeds_tables() ||
         (action == Action::kInsert && on_conflict != OnConflict::kFail && conflict_columns.empty());
}

std::optional<RestPath> parse_rest_path(std::string_view path) try {
  const std::vector<std::string_view> parts = split_rest_text(path, '/');
  for (size_t at = 1; at <= 2 && at + 1 < parts.size(); ++at) {
    if (parts[at] != "rest" || parts[at + 1] != "v1" || (at == 2 && !parts[0].starts_with("ep-"))) continue;
    RestPath result{at == 2 ? std::string(parts[0]) : "", decode_rest_text(parts[at - 1], false), {}};
    for (size_t i = at + 2; i < parts.size(); ++i) result.resource.push_back(decode_rest_text(parts[i], false));
    return result;
  }
  return std::nullopt;
} catch (const RestError&) {
  return std::nullopt;
}

RestResult<RestRequest> parse_rest_request(const HttpRequest& http, const RestPath& path, std::string body,
                                           const std::vector<std::string>& schemas) try {
  using enum RestRequest::Action;
  RestRequest request;
  request.action = rest_action(http, path);
  request.is_read_only = http.method == "GET" || http.method == "HEAD";
  request.selection = {.field = {path.resource.back()}, .is_table = true, .outputs = {{.field = {"*"}}}};
  request.schema = http.header(request.is_read_only ? "accept-profile" : "content-profile");
  if (request.schema.empty() && !schemas.empty()) request.schema = schemas.front();
  if (std::ranges::count(schemas, request.schema) == 0)
    throw RestError{406, "PGRST106", fmt::format("the schema must be one of: {}", fmt::join(schemas, ", "))};
  read_preferences(request, http);
  if (request.is_read_only) read_row_range(request.selection, http.header("range"));
  read_rest_query(request, http.target);
  if (request.action != kRead && request.action != kCall) check_rest_write(request);
  if (!request.is_read_only && request.action != kDelete) read_rest_body(request, http, std::move(body));
  return request;
} catch (RestError& error) {
  return std::unexpected(std::move(error));
}

RestResult<void> add_rest_parameter(RestSelection& selection, const std::string& name, const std::string& value) try {
  add_parameter(selection, name, value);
  return {};
} catch (RestError& error) {
  return std::unexpected(std::move(error));
}

}  // namespace helium::proxy
