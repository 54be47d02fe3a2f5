#include "proxy/postgrest/response.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "common/base/text/json.h"
#include "common/base/text/json_depth.h"
#include "common/base/text/percent_encoding.h"

namespace helium::postgrest {
namespace {

[[noreturn]] void reject_result() { reject(500, "PGRSTX00", "The database's response is malformed"); }

// Returns a discarded value if the text is not JSON.
nlohmann::json untrusted_json(std::string_view text) { return try_parse_json(is_too_complex(text) ? "" : text); }

std::optional<int64_t> count_in(const std::optional<std::string>& value) {
  if (!value || value->empty()) return std::nullopt;
  const std::optional<int64_t> count = to_integer(*value);
  if (!count || *count < 0 || *count > INT64_MAX / 4) reject_result();
  return count;
}

int64_t planned_count(const Row& row) {
  const nlohmann::json plans = untrusted_json(row.size() == 1 ? row[0].value_or("") : "");
  return static_cast<int64_t>(std::clamp(plans.at(0).at("Plan").at("Plan Rows").get<double>(), 0.0, 1e18));
}

std::string decode_hex(const std::string& text) {
  std::string bytes;
  for (size_t i = 0; i + 1 < text.size(); i += 2) {
    unsigned char byte = 0;
    std::from_chars(text.data() + i, text.data() + i + 2, byte, 16);
    bytes += static_cast<char>(byte);
  }
  return bytes;
}

bool is_final_status(int64_t status) { return status >= 200 && status <= 599; }

// Adds a header that a function has set. The console and other projects can have the same host name or domain, so the
// headers that affect more than this response are rejected, and so are those that describe the connection.
void add_custom_header(Pairs& headers, const std::string& given_name, const std::string& value) {
  constexpr size_t kHeadersMax = 100, kHeaderBytesMax = 8 << 10;
  constexpr std::string_view kReserved =
      " alt-svc clear-site-data connection content-length keep-alive nel report-to service-worker-allowed "
      "strict-transport-security trailer transfer-encoding upgrade ";
  const std::string name = to_lower(given_name);
  bool is_valid = !name.empty() && name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_.") == name.npos &&
                  !kReserved.contains(" " + name + " ") && headers.size() < kHeadersMax &&
                  name.size() + value.size() <= kHeaderBytesMax &&
                  std::ranges::none_of(value, [](unsigned char c) { return (c < ' ' && c != '\t') || c == 127; });
  if (name == "set-cookie") {
    const std::string cookie = to_lower(value);
    const std::vector<std::string_view> parts = split(cookie, ';');
    // A browser sends the value of a cookie without a name as if it were NAME=VALUE.
    is_valid &=
        !parts.empty() && !parts[0].starts_with('=') && !parts[0].substr(0, parts[0].find('=')).contains("helium");
    for (size_t i = 1; i < parts.size(); ++i) is_valid &= !parts[i].starts_with("domain");
  }
  if (!is_valid)
    reject(500, "PGRST111", fmt::format("A function cannot set the header '{}' to this value", name.substr(0, 100)));
  headers.emplace_back(name, value);
}

// Replaces the headers that have the name of a custom one.
void override_headers(Pairs& headers, const Pairs& custom) {
  std::erase_if(headers, [&](const auto& header) {
    return std::ranges::any_of(custom, [&](const auto& each) { return each.first == header.first; });
  });
  headers.insert(headers.end(), custom.begin(), custom.end());
}

void apply_response_settings(const Row& row, Response& response) {
  if (const std::string text = row[kStatusSetting].value_or(""); !text.empty()) {
    const int64_t status = to_integer(text).value_or(0);
    if (!is_final_status(status)) reject(500, "PGRST112", "response.status guc must be a valid status code");
    response.status = static_cast<int>(status);
  }
  if (row[kHeadersSetting].value_or("").empty()) return;
  const nlohmann::json list = untrusted_json(*row[kHeadersSetting]);
  const auto is_header = [](const nlohmann::json& each) {
    return each.is_object() && each.size() == 1 && each.begin()->is_string();
  };
  if (!list.is_array() || !std::all_of(list.begin(), list.end(), is_header))
    reject(500, "PGRST111",
           "response.headers guc must be a JSON array composed of objects with a single key and a string value");
  Pairs custom;
  for (const nlohmann::json& each : list)
    add_custom_header(custom, each.begin().key(), each.begin()->get<std::string>());
  override_headers(response.headers, custom);
}

std::string content_range(int64_t first, int64_t count, std::optional<int64_t> total) {
  return (count == 0 || total == 0 ? "*" : fmt::format("{}-{}", first, first + count - 1)) + "/" +
         (total ? std::to_string(*total) : "*");
}

// The path is relative to the URL of the Data API.
std::string location_of(const Request& request, const Pairs& parameters) {
  std::string text = "/" + percent_encode(request.name());
  for (const auto& [name, value] : parameters)
    text += (text.contains('?') ? "&" : "?") + percent_encode(name) + "=" + percent_encode(value);
  return text;
}

Response read_response(const Request& request, const Plan& plan, const std::vector<Row>& rows, int64_t count) {
  const int64_t first = request.selection.offset, max_rows = request.settings.max_rows;
  std::optional<int64_t> total = count_in(rows.back()[kTotalCount]);
  if (plan.estimates_count && (!total || max_rows == 0 || *total > max_rows))
    total = std::max(total.value_or(0), planned_count(rows[rows.size() - 2]));
  Response response{total && count < *total ? 206 : 200, {{"content-range", content_range(first, count, total)}}};
  if (total && first > *total)
    throw RestError{416,
                    "PGRST103",
                    "Requested range not satisfiable",
                    fmt::format("An offset of {} was requested, but there are only {} rows.", first, *total),
                    "",
                    response.headers};
  if (request.action == Request::Action::kRead) {
    const Pairs parameters = decode_parameters(request.message.query);
    const std::multimap<std::string, std::string> sorted(parameters.begin(), parameters.end());
    // Clients and load balancers reject responses with large headers.
    if (std::string location = location_of(request, Pairs(sorted.begin(), sorted.end())); location.size() <= 2000)
      response.headers.emplace_back("content-location", std::move(location));
  }
  if (plan.returns_void) response.status = 204;
  return response;
}

Response write_response(const Request& request, const Plan& plan, const Row& row, int64_t affected) {
  using enum Request::Action;
  const Preferences& preferences = request.preferences;
  const bool has_inserted = affected > count_in(row[kUpdatedCount]).value_or(0);
  Response response{request.returns_rows() ? 200 : 204};
  if (request.action == kPut) {
    if (affected != 1) reject(400, "PGRST115", "Payload values do not match URL in primary key column(s)");
    if (request.returns_rows() && has_inserted) response.status = 201;
    return response;
  }
  if (request.action == kInsert)
    response.status = preferences.resolution == "merge-duplicates" && !has_inserted ? 200 : 201;
  const bool is_counted = preferences.count == "exact" || preferences.count == "estimated";
  response.headers.emplace_back("content-range", content_range(0, request.action == kUpdate ? affected : 0,
                                                               is_counted ? std::optional(affected) : std::nullopt));
  if (row[kFirstKey]) {
    const nlohmann::json values = untrusted_json(*row[kFirstKey]);
    Pairs filters;
    for (const std::string& column : plan.location_columns) {
      const nlohmann::json& value = values.at(filters.size());
      filters.emplace_back(column, value.is_null() ? "is.null" : "eq." + value.get<std::string>());
    }
    response.headers.emplace_back("location", location_of(request, filters));
  }
  return response;
}

std::string applied_preferences(const Preferences& given) {
  Names applied;
  const auto add = [&](const char* name, const std::string& value) {
    if (!value.empty()) applied.push_back(name + value);
  };
  add("resolution=", given.resolution);
  add("missing=", given.missing);
  add("return=", given.representation);
  add("count=", given.count);
  add("tx=", given.tx);
  add("handling=", given.handling);
  add("timezone=", given.timezone);
  add("max-affected=", given.max_affected);
  return join(applied, ", ");
}

// Reads an error that a function raised with the SQLSTATE PGRST. Its message and its detail are JSON objects.
RestError custom_error(const RestError& raised) {
  const auto reject_field = [](const std::string& details, std::string_view hint) {
    reject(500, "PGRST121", "Could not parse JSON in the \"RAISE SQLSTATE 'PGRST'\" error", details, hint);
  };
  const auto text_in = [](nlohmann::json& object, const char* name) {
    return object.is_object() && object[name].is_string() ? object[name].get<std::string>() : "";
  };
  nlohmann::json body = untrusted_json(raised.message), head = untrusted_json(raised.details);
  if (!body.is_object() || !body["code"].is_string() || !body["message"].is_string())
    reject_field("Invalid JSON value for MESSAGE: '" + raised.message + "'",
                 "MESSAGE must be a JSON object with obligatory keys: 'code', 'message' and optional keys: 'details', "
                 "'hint'.");
  if (!head.is_object() || !head["status"].is_number_integer() || !is_final_status(head["status"].get<int64_t>()) ||
      !head["headers"].is_object())
    reject_field(
        raised.details.empty() ? "DETAIL is missing in the RAISE statement"
                               : "Invalid JSON value for DETAIL: '" + raised.details + "'",
        "DETAIL must be a JSON object with obligatory keys: 'status', 'headers' and optional key: 'status_text'.");
  RestError error{head["status"].get<int>(), text_in(body, "code"), text_in(body, "message"), text_in(body, "details"),
                  text_in(body, "hint")};
  for (const auto& header : head["headers"].items())
    add_custom_header(error.headers, header.key(), text_in(head["headers"], header.key().c_str()));
  return error;
}

int status_of_sqlstate(std::string_view sqlstate, bool has_token) {
  if (sqlstate == "42501") return has_token ? 403 : 401;
  // The first entry that the SQLSTATE begins with applies.
  constexpr std::pair<std::string_view, int> kStatuses[] = {
      {"21000", 500}, {"23503", 409}, {"23505", 409}, {"25006", 405}, {"42883", 404}, {"42P01", 404}, {"42P17", 500},
      {"53400", 500}, {"57P01", 503}, {"P0001", 400}, {"08", 503},    {"09", 500},    {"0L", 403},    {"0P", 403},
      {"25", 500},    {"28", 403},    {"2D", 500},    {"38", 500},    {"39", 500},    {"3B", 500},    {"40", 500},
      {"53", 503},    {"54", 500},    {"55", 500},    {"57", 500},    {"58", 500},    {"F0", 500},    {"HV", 500},
      {"P0", 500},    {"PT", 500},    {"XX", 500}};
  for (const auto& [prefix, status] : kStatuses) {
    if (sqlstate.starts_with(prefix)) return status;
  }
  return 400;
}

}  // namespace

RestResult<Response> make_response(const Request& request, const Plan& plan, std::vector<Row> rows) try {
  if (rows.size() < 2 || rows.back().size() != kResultColumnCount) reject_result();
  Row& row = rows.back();
  const int64_t count = count_in(row[kPageCount]).value_or(0), affected = count_in(row[kAffectedCount]).value_or(0);
  // Clients recognize an empty result by the words "0 rows".
  if (plan.needs_one_row && count != 1 && request.action != Request::Action::kPut)
    reject(406, "PGRST116", "Cannot coerce the result to a single JSON object",
           fmt::format("The result contains {} rows", count));
  if (affected > to_integer(request.preferences.max_affected).value_or(INT64_MAX))
    reject(400, "PGRST124", "Query result exceeds max-affected preference constraint",
           fmt::format("The query affects {} rows", affected));
  Response response =
      request.is_write() ? write_response(request, plan, row, affected) : read_response(request, plan, rows, count);
  if (request.returns_rows() && !plan.returns_void) {
    response.headers.emplace_back("content-type", plan.content_type);
    const bool has_profile =
        !value_of(request.message.headers, request.is_get_or_head() ? "accept-profile" : "content-profile").empty();
    if (has_profile || request.settings.schemas.size() > 1)
      add_custom_header(response.headers, "content-profile", request.schema);
    if (row[kBody]) response.body = plan.is_body_hex ? decode_hex(*row[kBody]) : std::move(*row[kBody]);
  }
  if (std::string applied = applied_preferences(request.preferences); !applied.empty())
    response.headers.emplace_back("preference-applied", std::move(applied));
  apply_response_settings(row, response);
  if (response.status == 204 || response.status == 304) response.body.clear();
  return response;
} catch (RestError& error) {
  return std::unexpected(std::move(error));
} catch (const nlohmann::json::exception&) {
  return std::unexpected(RestError{500, "PGRSTX00", "The database's response is malformed"});
}

RestError statement_error(RestError error, bool has_token) try {
  if (error.code == "PGRST") return custom_error(error);
  const int64_t chosen = error.code.starts_with("PT") ? to_integer(error.code.substr(2)).value_or(0) : 0;
  error.status = is_final_status(chosen) ? static_cast<int>(chosen) : status_of_sqlstate(error.code, has_token);
  // The extension safeupdate reports a write without a filter with the SQLSTATE of a subquery that has several rows.
  if (error.code == "21000" && error.message.ends_with("requires a WHERE clause")) error.status = 400;
  return error;
} catch (RestError& invalid) {
  return std::move(invalid);
}

RestError proxy_error(RestError error, bool has_token) {
  const std::string& code = error.code;
  error.status = code.starts_with("28")                    ? 401
                 : code.starts_with("54")                  ? 413
                 : code.empty() || code.starts_with("57P") ? 503
                                                           : status_of_sqlstate(code, has_token);
  return error;
}

Response error_response(const RestError& error) {
  const auto or_null = [](const std::string& text) { return text.empty() ? "null" : json_string(text); };
  Response response{error.status,
                    {{"content-type", "application/json; charset=utf-8"},
                     {"proxy-status", "PostgREST; error=" + percent_encode(error.code.substr(0, 100))}}};
  if (error.status == 401) response.headers.emplace_back("www-authenticate", "Bearer");
  override_headers(response.headers, error.headers);
  if (error.status != 204 && error.status != 304)
    response.body = fmt::format(R"({{"code":{},"details":{},"hint":{},"message":{}}})", json_string(error.code),
                                error.has_json_details ? error.details : or_null(error.details), or_null(error.hint),
                                json_string(error.message));
  return response;
}

}  // namespace helium::postgrest
