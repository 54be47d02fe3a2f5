#include "proxy/rest/rest_response.h"

#include <fmt/format.h>

#include <charconv>

#include "proxy/sql/sql_response.h"
#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

constexpr const char* kRestContentType = "application/json; charset=utf-8";

int rest_status_of(std::string_view sqlstate, bool has_token) {
  if (sqlstate == kInsufficientPrivilege) return has_token ? 403 : 401;
  // The first entry that the SQLSTATE begins with applies.
  constexpr std::pair<std::string_view, int> kStatuses[] = {
      {"23503", 409}, {"23505", 409}, {"25006", 405}, {"42883", 404}, {"42P01", 404}, {"P0001", 400},
      {"28", 401},    {"08", 503},    {"53", 503},    {"57P", 503},   {"54", 413},    {"25", 500},
      {"40", 500},    {"55", 500},    {"57", 500},    {"58", 500},    {"P0", 500},    {"XX", 500}};
  for (const auto& [prefix, status] : kStatuses) {
    if (sqlstate.starts_with(prefix)) return status;
  }
  return sqlstate.empty() ? 503 : 400;
}

std::optional<uint64_t> parse_count(std::string_view text) {
  uint64_t count = 0;
  return std::from_chars(text.begin(), text.end(), count).ec == std::errc() ? std::optional(count) : std::nullopt;
}

}  // namespace

std::vector<std::string_view> data_row_values(std::string_view payload) {
  std::vector<std::string_view> values;
  for (size_t at = 2; at + 4 <= payload.size(); at += values.back().size()) {
    uint32_t size = 0;
    for (int i = 0; i < 4; ++i) size = size << 8 | static_cast<uint8_t>(payload[at++]);
    values.push_back(payload.substr(at, size == UINT32_MAX ? 0 : size));
  }
  return values;
}

RestResult<RestRows> parse_rest_rows(std::string_view payload, const RestRequest& request) {
  const std::vector<std::string_view> values = data_row_values(payload);
  if (values.size() != 3 || values[0].size() < 2 || !parse_count(values[1]))
    return std::unexpected(RestError{500, "PGRSTX00", "the database's response is malformed"});
  RestRows rows{std::string(values[0]), *parse_count(values[1]), parse_count(values[2])};
  if (!request.wants_one_object || rows.count == 1) return rows;
  // Clients recognize an empty result by the words "0 rows".
  return std::unexpected(RestError{406, "PGRST116", "one JSON object was requested, but there is not exactly one row",
                                   fmt::format("The result contains {} rows", rows.count)});
}

HttpResponse rest_response(const RestRequest& request, const RestStatement& statement, RestRows rows) {
  const bool is_insert = request.action == RestRequest::Action::kInsert;
  const uint64_t first = request.selection.offset;
  const std::string range = rows.count == 0 || is_insert ? "*" : fmt::format("{}-{}", first, first + rows.count - 1);
  HttpResponse response{
      is_insert ? 201 : 200, {{"content-range", range + "/" + (rows.total ? std::to_string(*rows.total) : "*")}}, ""};
  if (!request.returns_rows || statement.returns_nothing) {
    if (!is_insert) response.status = 204;
    return response;
  }
  if (rows.total > rows.count) response.status = 206;
  response.headers.emplace_back("content-type", kRestContentType);
  const bool is_array = !request.wants_one_object && !statement.returns_one_value;
  response.body = is_array          ? std::move(rows.json)
                  : rows.count == 0 ? "null"
                                    : rows.json.substr(1, rows.json.size() - 2);
  return response;
}

HttpResponse rest_error_response(const RestError& error) {
  const auto or_null = [](const std::string& text) { return text.empty() ? nlohmann::json() : nlohmann::json(text); };
  const nlohmann::json body{{"code", error.code},
                            {"message", error.message},
                            {"details", or_null(error.details)},
                            {"hint", or_null(error.hint)}};
  HttpResponse response{error.status,
                        {{"content-type", kRestContentType}},
                        body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)};
  if (error.status == 401) response.headers.emplace_back("www-authenticate", "Bearer");
  return response;
}

RestError to_rest_error(const Refusal& refusal, bool has_token) {
  nlohmann::json fields = try_parse_json(sql_error_response(refusal).body);
  if (!fields.is_object()) fields = nlohmann::json::object();
  return {rest_status_of(refusal.sqlstate, has_token), refusal.sqlstate, refusal.message, fields.value("detail", ""),
          fields.value("hint", "")};
}

}  // namespace helium::proxy
