#include "proxy/sql/sql_request.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include "common/base/text/json.h"

namespace helium::proxy {
namespace {

std::unexpected<Refusal> invalid_request(std::string message) { return refuse(kProtocolViolation, std::move(message)); }

std::unexpected<Refusal> invalid_connection_string(std::string_view reason) {
  return refuse(kProtocolViolation, fmt::format("invalid header Neon-Connection-String: {}", reason),
                "Send a URI of the form postgresql://ROLE:PASSWORD@HOST/DATABASE.");
}

// Removes and returns the text before the first `separator`, or all of it, and removes the separator too.
std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(part.size() + 1, text.size()));
  return part;
}

// Like the URL parser of browsers, this leaves a "%" unchanged that does not begin an escape.
ClientResult<std::string> decode_uri_part(std::string_view text, bool plus_is_space = false) {
  std::string decoded;
  for (size_t at = 0; at < text.size(); ++at) {
    uint8_t byte = 0;
    const char* const digits = text.data() + at + 1;
    if (text[at] == '%' && at + 2 < text.size() && std::from_chars(digits, digits + 2, byte, 16).ptr == digits + 2) {
      decoded += static_cast<char>(byte);
      at += 2;
    } else {
      decoded += plus_is_space && text[at] == '+' ? ' ' : text[at];
    }
  }
  if (decoded.contains('\0')) return invalid_connection_string("it contains a zero byte");
  return decoded;
}

// Returns whether arrays and objects are nested so deeply that a recursive function could overflow the stack.
bool is_nested_too_deeply(std::string_view json) {
  constexpr int kDepthMax = 100;
  int depth = 0;
  bool in_string = false;
  for (size_t at = 0; at < json.size() && depth <= kDepthMax; ++at) {
    const char c = json[at];
    if (c == '\\') ++at;
    if (c == '"') in_string = !in_string;
    if (!in_string) depth += (c == '[' || c == '{') - (c == ']' || c == '}');
  }
  return depth > kDepthMax;
}

// Converts a value as node-postgres does: an array becomes an array literal, and an object becomes JSON text.
std::string parameter_text(const nlohmann::json& value) {
  if (value.is_string()) return value.get<std::string>();
  if (!value.is_array()) return value.dump();
  std::string literal = "{";
  for (const nlohmann::json& element : value) {
    if (literal.size() > 1) literal += ',';
    if (element.is_null() || element.is_array()) {
      literal += element.is_null() ? "NULL" : parameter_text(element);
      continue;
    }
    literal += '"';
    for (const char c : parameter_text(element)) literal.append(c == '"' || c == '\\', '\\') += c;
    literal += '"';
  }
  return literal + "}";
}

// Neon's MCP server always passes the option FILECACHE to EXPLAIN, which only Neon's patched PostgreSQL has. It is
// replaced by spaces, so that positions in error messages stay correct.
void remove_filecache_option(std::string& query) {
  constexpr std::string_view kPrefix = "EXPLAIN (ANALYZE, VERBOSE, BUFFERS, ", kOption = "FILECACHE,";
  if (query.starts_with(kPrefix) && query.compare(kPrefix.size(), kOption.size(), kOption) == 0)
    query.replace(kPrefix.size(), kOption.size(), kOption.size(), ' ');
}

ClientResult<void> add_statement(const nlohmann::json& object, SqlRequest& request) {
  const auto query = object.find("query"), parameters = object.find("params"), array_mode = object.find("arrayMode");
  if (query == object.end() || !query->is_string()) return invalid_request("the field \"query\" must be a string");
  SqlStatement& statement = request.statements.emplace_back();
  statement.text = query->get<std::string>();
  if (statement.text.contains('\0')) return invalid_request("a query must not contain a zero byte");
  remove_filecache_option(statement.text);
  const bool has_array_mode = array_mode != object.end() && array_mode->is_boolean();
  request.array_modes.push_back(has_array_mode ? std::optional(array_mode->get<bool>()) : std::nullopt);

  if (parameters == object.end() || parameters->is_null()) return {};
  if (!parameters->is_array() || parameters->size() > UINT16_MAX)
    return invalid_request("the field \"params\" must be an array of at most 65535 values");
  for (const nlohmann::json& value : *parameters)
    statement.parameters.push_back(value.is_null() ? std::nullopt : std::optional(parameter_text(value)));
  return {};
}

}  // namespace

ClientResult<ConnectionString> parse_connection_string(std::string_view uri) {
  if (uri.empty()) return invalid_connection_string("it is missing");
  if (!uri.starts_with("postgresql://") && !uri.starts_with("postgres://"))
    return invalid_connection_string("it has the wrong scheme");
  uri.remove_prefix(uri.find("//") + 2);
  std::string_view query = take_until(uri, '#');
  std::string_view path = take_until(query, '?');
  const std::string_view authority = take_until(path, '/');
  const size_t at = authority.rfind('@');
  if (at == authority.npos) return invalid_connection_string("it names no role");
  std::string_view credentials = authority.substr(0, at), host = authority.substr(at + 1);

  StartupParameters parameters{{"user", ""}, {"database", ""}, {"client_encoding", "UTF8"}};
  HELIUM_ASSIGN(parameters[0].second, decode_uri_part(take_until(credentials, ':')));
  HELIUM_ASSIGN(parameters[1].second, decode_uri_part(path));
  while (!query.empty()) {
    std::string_view value = take_until(query, '&');
    const std::string_view name = take_until(value, '=');
    if (name != "options" && name != "application_name") continue;
    HELIUM_ASSIGN(parameters.emplace_back(name, "").second, decode_uri_part(value, true));
  }

  ConnectionString result;
  HELIUM_ASSIGN(result.greeting, read_greeting(take_until(host, ':'), 0, parameters));
  HELIUM_ASSIGN(result.password, decode_uri_part(credentials));
  if (result.greeting.target.id.empty()) {
    HELIUM_ASSIGN(result.password, take_endpoint_from_password(result.password, result.greeting.target));
  }
  return result;
}

ClientResult<std::string> parse_batch_options(const HttpHeaders& headers) {
  struct Choice {
    std::string_view header, value, clause;
  };
  static constexpr Choice kChoices[] = {
      {"neon-batch-isolation-level", "ReadUncommitted", " ISOLATION LEVEL READ UNCOMMITTED"},
      {"neon-batch-isolation-level", "ReadCommitted", " ISOLATION LEVEL READ COMMITTED"},
      {"neon-batch-isolation-level", "RepeatableRead", " ISOLATION LEVEL REPEATABLE READ"},
      {"neon-batch-isolation-level", "Serializable", " ISOLATION LEVEL SERIALIZABLE"},
      {"neon-batch-read-only", "true", " READ ONLY"},
      {"neon-batch-read-only", "false", ""},
      {"neon-batch-deferrable", "true", " DEFERRABLE"},
      {"neon-batch-deferrable", "false", ""},
  };
  std::string begin = "BEGIN";
  for (const auto& header : headers) {
    if (std::ranges::count(kChoices, header.first, &Choice::header) == 0) continue;
    const auto choice = std::ranges::find_if(
        kChoices, [&header](const Choice& each) { return each.header == header.first && each.value == header.second; });
    if (choice == std::end(kChoices))
      return invalid_request(
          fmt::format("invalid value \"{}\" of the header {}", printable(header.second), header.first));
    begin += choice->clause;
  }
  return begin;
}

ClientResult<SqlRequest> parse_sql_request(std::string_view body) {
  if (is_nested_too_deeply(body)) return invalid_request("the body is nested too deeply");
  const nlohmann::json object = try_parse_json(body);
  if (!object.is_object()) return invalid_request("the body is not a JSON object");
  SqlRequest request;
  const auto queries = object.find("queries");
  request.is_batch = queries != object.end();
  if (!request.is_batch) {
    HELIUM_TRY(add_statement(object, request));
    return request;
  }
  if (!queries->is_array()) return invalid_request("the field \"queries\" must be an array");
  for (const nlohmann::json& query : *queries) HELIUM_TRY(add_statement(query, request));
  return request;
}

}  // namespace helium::proxy
