#include "proxy/session/greeting.h"

#include <fmt/format.h>
#include <stringprep.h>

#include <algorithm>
#include <bit>
#include <cstdlib>

#include "common/base/timestamp.h"
#include "common/wire/pgwire.h"
#include "common/wire/proxy_link.h"

namespace helium::proxy {
namespace {

constexpr uint32_t kProtocol3 = 3 << 16;

bool consume_prefix(std::string_view& text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return false;
  text.remove_prefix(prefix.size());
  return true;
}

bool is_target_id(std::string_view text) {
  constexpr size_t kLabelBytes = 63;
  return (text.starts_with("ep-") || text.starts_with("br-")) && text.size() <= kLabelBytes &&
         text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == std::string_view::npos;
}

ClientResult<void> set_target_id(Target& target, std::string_view id) {
  constexpr std::string_view kPooler = "-pooler";
  if (id.ends_with(kPooler)) {
    id.remove_suffix(kPooler.size());
    target.is_pooled = true;
  }
  if (!is_target_id(id))
    return refuse(kNotAuthorized, "invalid endpoint id", "An endpoint id has the form ep-cool-mode-12ab34cd.");
  if (!target.id.empty() && target.id != id) {
    return refuse(kNotAuthorized,
                  fmt::format("the connection specifies two different endpoints, {} and {}", target.id, id),
                  "Use the same endpoint id in the host name, the options and the user name.");
  }
  target.id = id;
  return {};
}

// Parses one word of the startup parameter "options". If it is an option for the proxy, such as endpoint=ID, stores its
// value in `target` and returns true. Otherwise returns false.
ClientResult<bool> read_option(std::string_view word, Target& target) {
  if (consume_prefix(word, "endpoint=") || consume_prefix(word, "project=")) {
    HELIUM_TRY(set_target_id(target, word));
  } else if (consume_prefix(word, "neon_lsn:")) {
    const Result<Lsn> lsn = parse_lsn(word);
    if (!lsn) return refuse(kNotAuthorized, "invalid value for neon_lsn", "Use the form neon_lsn:0/16B5A50.");
    target.lsn = to_string(*lsn);
  } else if (consume_prefix(word, "neon_timestamp:")) {
    const Result<Timestamp> time = parse_timestamp(word);
    if (!time)
      return refuse(kNotAuthorized, "invalid value for neon_timestamp",
                    "Use the form neon_timestamp:2026-11-22T06:00:00Z.");
    target.timestamp = format_timestamp(*time);
  } else {
    return false;
  }
  return true;
}

// Applies the proxy's own options to `target`, and returns the other options unchanged.
ClientResult<std::string> extract_proxy_options(std::string_view options, Target& target) {
  constexpr std::string_view kSpaces = " \t\n\v\f\r";  // PostgreSQL splits at each of them
  std::string others;
  while (!options.empty()) {
    size_t size = 0;
    while (size < options.size() && !kSpaces.contains(options[size])) size += options[size] == '\\' ? 2 : 1;
    const std::string_view with_space = options.substr(0, size + 1);
    HELIUM_ASSIGN(const bool is_proxy_option, read_option(options.substr(0, size), target));
    if (!is_proxy_option) others += with_space;
    options.remove_prefix(with_space.size());
  }
  return others;
}

ClientResult<void> check_point_in_time(const Target& target) {
  const int points = !target.lsn.empty() + !target.timestamp.empty();
  if (target.id.empty() || points == (target.id.starts_with("br-") ? 1 : 0)) return {};
  return refuse(kNotAuthorized, "a branch id requires exactly one point in time, and an endpoint id allows none",
                "To read a branch at a point in time, use the branch id instead of the endpoint id, and add either "
                "neon_lsn:LSN or neon_timestamp:TIME to the options.");
}

// Of "user", "database" and "options", PostgreSQL uses the last occurrence.
std::string last_value(const StartupParameters& parameters, std::string_view key) {
  std::string last;
  for (const auto& [name, value] : parameters) {
    if (name == key) last = value;
  }
  return last;
}

}  // namespace

StartupParameters startup_parameters(std::string_view body) {
  StartupParameters parameters;
  const auto take = [&body] {
    std::string text(body.substr(0, body.find('\0')));
    body.remove_prefix(std::min(text.size() + 1, body.size()));
    return text;
  };
  body.remove_prefix(std::min<size_t>(4, body.size()));
  for (std::string name = take(); !name.empty(); name = take()) parameters.emplace_back(std::move(name), take());
  return parameters;
}

ClientResult<Greeting> read_greeting(std::string_view server_name, uint16_t minor_version,
                                     const StartupParameters& parameters) {
  Greeting greeting;
  greeting.minor_version = minor_version;
  Target& target = greeting.target;
  std::string label(server_name.substr(0, server_name.find('.')));
  std::ranges::transform(label, label.begin(), [](unsigned char c) { return std::tolower(c); });
  if (is_target_id(label)) HELIUM_TRY(set_target_id(target, label));
  HELIUM_ASSIGN(const std::string options, extract_proxy_options(last_value(parameters, "options"), target));
  std::string role = last_value(parameters, "user");
  if (const size_t at = role.rfind('@'); at != std::string::npos && is_target_id(role.substr(at + 1))) {
    HELIUM_TRY(set_target_id(target, role.substr(at + 1)));
    role.erase(at);
  }
  if (role.empty()) return refuse(kNotAuthorized, "no PostgreSQL user name specified in startup packet");
  // Truncate the role name to PostgreSQL's maximum length before checking it. Otherwise the proxy could check one name
  // while PostgreSQL truncates it and logs in another role.
  greeting.role = role.substr(0, wire::kSqlNameBytes);
  if (wire::is_reserved_role(greeting.role)) {
    return refuse(kNotAuthorized,
                  fmt::format("role \"{}\" is reserved and cannot log in through the proxy", printable(greeting.role)),
                  "Use one of the project's roles, or run 'helium psql' on the cluster's machine.");
  }
  HELIUM_TRY(check_point_in_time(target));
  greeting.database = last_value(parameters, "database").substr(0, wire::kSqlNameBytes);
  if (greeting.database.empty()) greeting.database = greeting.role;

  greeting.parameters.emplace_back("user", greeting.role);
  if (!options.empty()) greeting.parameters.emplace_back("options", options);
  for (const auto& [name, value] : parameters) {
    if (name.starts_with("_pq_."))
      greeting.extensions.push_back(name);
    else if (name != "user" && name != "options")
      greeting.parameters.emplace_back(name, value);
  }
  return greeting;
}

// PostgreSQL 18 added protocol 3.2. No version up to 18 supports a protocol extension.
Bytes negotiate(Greeting& greeting, int pg_version) {
  const uint16_t latest = pg_version >= 18 ? 2 : 0;
  if (greeting.minor_version <= latest && greeting.extensions.empty()) return {};
  greeting.minor_version = std::min(greeting.minor_version, latest);
  wire::MessageWriter out;
  out.begin('v').u32(kProtocol3 | greeting.minor_version).u32(static_cast<uint32_t>(greeting.extensions.size()));
  for (const std::string& name : greeting.extensions) out.text(name);
  return out.end().take();
}

Bytes encode_startup(const Greeting& greeting) {
  wire::MessageWriter out;
  out.u32(0).u32(kProtocol3 | greeting.minor_version);
  for (const auto& [name, value] : greeting.parameters) out.text(name).text(value);
  Bytes packet = out.u8(0).take();
  store(packet.data(), std::byteswap(static_cast<uint32_t>(packet.size())));
  return packet;
}

ClientResult<std::string> take_endpoint_from_password(std::string_view password, Target& target) {
  if (!consume_prefix(password, "endpoint=")) return no_endpoint_specified();
  const size_t end = password.find_first_of(";$");
  if (end == std::string_view::npos) return no_endpoint_specified();
  HELIUM_TRY(set_target_id(target, password.substr(0, end)));
  HELIUM_TRY(check_point_in_time(target));
  return std::string(password.substr(end + 1));
}

std::unexpected<Refusal> no_endpoint_specified() {
  return refuse(kNotAuthorized, "the connection does not specify an endpoint",
                "Connect to the endpoint's host name with TLS, add options=endpoint=ID, or log in as ROLE@ID. "
                "In a URI, write options=endpoint%3DID or ROLE%40ID.");
}

std::string sasl_prepared(const std::string& password) {
  char* prepared = nullptr;
  if (::stringprep_profile(password.c_str(), &prepared, "SASLprep", STRINGPREP_NO_UNASSIGNED) != STRINGPREP_OK)
    return password;
  const std::string text = prepared;
  std::free(prepared);
  return text.empty() ? password : text;
}

std::string printable(std::string_view text) {
  std::string out;
  for (const char c : text)
    out += c >= ' ' && c <= '~' ? std::string(1, c) : fmt::format("\\x{:02x}", static_cast<uint8_t>(c));
  return out;
}

}  // namespace helium::proxy
