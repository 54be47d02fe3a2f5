#include "proxy/greeting.h"

#include <fmt/format.h>
#include <stringprep.h>

#include <algorithm>
#include <cstdlib>

#include "base/timestamp.h"
#include "wire/pgwire.h"
#include "wire/proxy_link.h"

namespace helium::proxy {
namespace {

bool cut_prefix(std::string_view& text, std::string_view prefix) {
  if (!text.starts_with(prefix)) return false;
  text.remove_prefix(prefix.size());
  return true;
}

bool looks_like_id(std::string_view text) {
  constexpr size_t kLabelBytes = 63;
  return (text.starts_with("ep-") || text.starts_with("br-")) && text.size() <= kLabelBytes &&
         text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-") == std::string_view::npos;
}

Verdict<void> name_target(Target& target, std::string_view id) {
  constexpr std::string_view kPooler = "-pooler";
  if (id.ends_with(kPooler)) id.remove_suffix(kPooler.size());
  if (!looks_like_id(id)) return refuse(kNotAuthorized, "the endpoint's id is malformed", "It looks like ep-cool-mode-12ab34cd.");
  if (!target.id.empty() && target.id != id) {
    return refuse(kNotAuthorized, fmt::format("two endpoints are named, {} and {}", target.id, id), "Name one.");
  }
  target.id = id;
  return {};
}

// False: the word is not for us.
Verdict<bool> read_option(std::string_view word, Target& target) {
  if (cut_prefix(word, "endpoint=") || cut_prefix(word, "project=")) {
    HELIUM_TRY(name_target(target, word));
  } else if (cut_prefix(word, "neon_lsn:")) {
    const Result<Lsn> lsn = parse_lsn(word);
    if (!lsn) return refuse(kNotAuthorized, "neon_lsn is malformed", "It looks like neon_lsn:0/16B5A50.");
    target.lsn = to_string(*lsn);
  } else if (cut_prefix(word, "neon_timestamp:")) {
    const Result<Timestamp> time = parse_timestamp(word);
    if (!time) return refuse(kNotAuthorized, "neon_timestamp is malformed", "It looks like neon_timestamp:2026-11-22T06:00:00Z.");
    target.timestamp = format_timestamp(*time);
  } else {
    return false;
  }
  return true;
}

// Returns the others, as they were written.
Verdict<std::string> take_own_options(std::string_view options, Target& target) {
  std::string others;
  while (!options.empty()) {
    size_t size = 0;
    while (size < options.size() && options[size] != ' ') size += options[size] == '\\' ? 2 : 1;
    const std::string_view with_space = options.substr(0, size + 1);
    HELIUM_ASSIGN(const bool is_ours, read_option(options.substr(0, size), target));
    if (!is_ours) others += with_space;
    options.remove_prefix(with_space.size());
  }
  return others;
}

Verdict<void> check_point_in_time(const Target& target) {
  const int points = !target.lsn.empty() + !target.timestamp.empty();
  if (target.id.empty() || points == (target.id.starts_with("br-") ? 1 : 0)) return {};
  return refuse(kNotAuthorized, "a branch is read at one point in time, an endpoint at none",
                "Put the branch's id in place of the endpoint's, and neon_lsn:LSN or neon_timestamp:TIME into the options.");
}

// Takes extensions of the protocol out: we speak none.
Bytes negotiate(uint16_t minor_version, std::map<std::string, std::string>& parameters) {
  constexpr uint32_t kVersion = 3 << 16;
  const auto first = parameters.lower_bound("_pq_."), end = parameters.lower_bound("_pq_/");
  if (minor_version == 0 && first == end) return {};
  wire::MessageWriter out;
  out.begin('v').u32(kVersion).u32(static_cast<uint32_t>(std::distance(first, end)));
  for (auto it = first; it != end; it = parameters.erase(it)) out.text(it->first);
  return out.end().take();
}

}  // namespace

Verdict<Greeting> read_greeting(std::string_view server_name, uint16_t minor_version,
                                std::map<std::string, std::string> parameters) {
  Target target;
  std::string label(server_name.substr(0, server_name.find('.')));
  std::ranges::transform(label, label.begin(), [](unsigned char c) { return std::tolower(c); });
  if (looks_like_id(label)) HELIUM_TRY(name_target(target, label));
  if (const auto options = parameters.find("options"); options != parameters.end()) {
    HELIUM_ASSIGN(options->second, take_own_options(options->second, target));
  }
  std::string role = parameters["user"];
  if (const size_t at = role.rfind('@'); at != std::string::npos && looks_like_id(role.substr(at + 1))) {
    HELIUM_TRY(name_target(target, role.substr(at + 1)));
    parameters["user"] = role.erase(at);
  }
  // PostgreSQL would cut a longer one, and so mean another role than we do.
  if (role.empty() || role.size() > wire::kSqlNameBytes) return refuse(kNotAuthorized, "a user name has 1 to 63 bytes");
  if (wire::is_reserved_role(role)) {
    return refuse(kNotAuthorized, fmt::format("role \"{}\" does not come through the proxy", printable(role)),
                  "Use a role of the project, or 'helium psql' on the cluster's machine.");
  }
  HELIUM_TRY(check_point_in_time(target));
  Bytes negotiation = negotiate(minor_version, parameters);
  return Greeting{std::move(target), std::move(role), std::move(parameters), std::move(negotiation)};
}

Verdict<std::string> take_endpoint_from_password(std::string_view password, Target& target) {
  if (!cut_prefix(password, "endpoint=")) return no_endpoint_named();
  const size_t end = password.find_first_of(";$");
  if (end == std::string_view::npos) return no_endpoint_named();
  HELIUM_TRY(name_target(target, password.substr(0, end)));
  HELIUM_TRY(check_point_in_time(target));
  return std::string(password.substr(end + 1));
}

std::unexpected<Refusal> no_endpoint_named() {
  return refuse(kNotAuthorized, "no endpoint is named",
                "Connect by TLS to the endpoint's host name, or add options=endpoint=ID, or log in as ROLE@ID.");
}

std::string sasl_prepared(const std::string& password) {
  char* prepared = nullptr;
  if (::stringprep_profile(password.c_str(), &prepared, "SASLprep", STRINGPREP_NO_UNASSIGNED) != STRINGPREP_OK) return password;
  const std::string text = prepared;
  std::free(prepared);
  return text.empty() ? password : text;
}

std::string printable(std::string_view text) {
  std::string out;
  for (const char c : text) out += c >= ' ' && c <= '~' ? std::string(1, c) : fmt::format("\\x{:02x}", static_cast<uint8_t>(c));
  return out;
}

}  // namespace helium::proxy
