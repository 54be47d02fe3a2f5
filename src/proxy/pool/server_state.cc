#include "proxy/pool/server_state.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/wire/proxy_link.h"

namespace helium::proxy {
namespace {

// The steps of DISCARD ALL, which cannot be combined with other commands, and a new seed for random().
//
// Prepared statements and cached plans must go too. A client could replace a statement from within a function, or have
// it planned under its own settings, and would thus decide what the next client runs.
constexpr std::string_view kResetSession =
    "RESET ALL;SET SESSION AUTHORIZATION DEFAULT;RESET ROLE;CLOSE ALL;DEALLOCATE ALL;UNLISTEN *;DISCARD PLANS;"
    "DISCARD TEMP;DISCARD SEQUENCES;SELECT pg_catalog.pg_advisory_unlock_all(),"
    "pg_catalog.setseed(pg_catalog.float8div(pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(),0),1e19));";

// Returns an SQL expression for `value`. It consists of ASCII without backslashes, so it means the same under any
// settings of the previous user.
std::string setting_expression(const std::string& value) {
  if (std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~' && c != '\'' && c != '\\'; }))
    return "'" + value + "'";
  return fmt::format("pg_catalog.convert_from(pg_catalog.decode('{}', 'hex'), pg_catalog.pg_client_encoding())",
                     wire::hex_name(value));
}

std::string set_statement(const std::string& name, const std::string& value) {
  return fmt::format("SELECT pg_catalog.set_config('{}', {}, false);", name, setting_expression(value));
}

}  // namespace

std::pair<std::string, std::string> parse_parameter_status(std::string_view payload) {
  const std::string_view name = payload.substr(0, payload.find('\0'));
  payload.remove_prefix(std::min(name.size() + 1, payload.size()));
  return {std::string(name), std::string(payload.substr(0, payload.find('\0')))};
}

bool follows_client(std::string_view setting) {
  // The settings with the flag GUC_REPORT in PostgreSQL 18, without the read-only ones and session_authorization.
  constexpr std::string_view kNames[] = {
      "application_name", "client_encoding",  "DateStyle",   "default_transaction_read_only",
      "IntervalStyle",    "scram_iterations", "search_path", "standard_conforming_strings",
      "TimeZone"};
  return std::ranges::count(kNames, setting) > 0;
}

void ServerState::record_setting(const std::string& name, const std::string& value) {
  constexpr size_t kSettingsMax = 100;  // only a hostile server reports more
  if (reported.size() < kSettingsMax) reported[name] = value;
}

std::string ServerState::clean() {
  statements.clear();
  return std::string(std::exchange(user, 0) == 0 ? "" : kResetSession);
}

std::string ServerState::hand_over(uint64_t new_user, const Settings& overrides) {
  std::string sql = clean();
  user = new_user;
  // The other values are in the client's encoding, so that is set first.
  if (const auto encoding = overrides.find("client_encoding"); encoding != overrides.end())
    sql += set_statement(encoding->first, encoding->second);
  for (const auto& [name, value] : overrides) {
    if (name != "client_encoding") sql += set_statement(name, value);
  }
  return sql;
}

}  // namespace helium::proxy
