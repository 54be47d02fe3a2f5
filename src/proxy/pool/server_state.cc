#include "proxy/pool/server_state.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/text/percent_encoding.h"
#include "common/wire/proxy_link.h"

namespace helium::proxy {
namespace {

// DISCARD ALL, except that prepared statements and plans remain.
constexpr std::string_view kResetSession =
    "RESET ALL;SET SESSION AUTHORIZATION DEFAULT;RESET ROLE;CLOSE ALL;UNLISTEN *;DISCARD TEMP;DISCARD SEQUENCES;"
    "SELECT pg_catalog.pg_advisory_unlock_all();";
// Removes what a client could have changed for the next: prepared statements, plans, and the seed of random().
constexpr std::string_view kResetShared =
    "DEALLOCATE ALL;DISCARD PLANS;"
    "SELECT pg_catalog.setseed(pg_catalog.float8div(pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(),0),1e19));";
constexpr size_t kStatementsPerConnection = 2000;

// Returns an SQL expression for `value`. It consists of ASCII without backslashes, so it means the same under any
// settings of the previous user.
std::string setting_expression(const std::string& value) {
  if (std::ranges::all_of(value, [](char c) { return c >= ' ' && c <= '~' && c != '\'' && c != '\\'; }))
    return "'" + value + "'";
  return fmt::format("pg_catalog.convert_from(pg_catalog.decode('{}', 'hex'), pg_catalog.getdatabaseencoding())",
                     wire::hex_name(value));
}

bool is_role_setting(std::string_view name) { return name == "session_authorization" || name == "role"; }

// The result is a boolean, because the client's encoding may be unable to represent the value.
std::string set_expression(const std::string& name, const std::string& value) {
  return fmt::format("pg_catalog.set_config({}, {}, false) IS NULL,", setting_expression(name),
                     setting_expression(value));
}

}  // namespace

std::pair<std::string, std::string> parse_parameter_status(std::string_view payload) {
  const std::string_view name = payload.substr(0, payload.find('\0'));
  payload.remove_prefix(std::min(name.size() + 1, payload.size()));
  return {std::string(name), std::string(payload.substr(0, payload.find('\0')))};
}

SessionReport parse_session_report(std::string_view value) {
  constexpr size_t kReportBytesMax = 16 << 10;  // only a hostile server sends more
  SessionReport report{value.starts_with('+'), value.starts_with('-')};
  if (value.empty() || value.size() > kReportBytesMax) return report;
  report.has_lasting_state = value.substr(1) == "!";
  Settings settings;
  for (value.remove_prefix(1); !value.empty();) {
    const std::string_view item = value.substr(0, value.find(' ', 1));
    value.remove_prefix(item.size());
    const size_t equals = item.find('=');
    if (!item.starts_with(' ') || equals == item.npos) return report;
    const Result<std::string> name = percent_decode(item.substr(1, equals - 1)),
                              text = percent_decode(item.substr(equals + 1));
    if (!name || !text) return report;
    settings[*name] = *text;
  }
  report.settings = std::move(settings);
  return report;
}

void ServerState::record_setting(const std::string& name, const std::string& value) {
  constexpr size_t kSettingsMax = 100;       // only a hostile server reports more
  constexpr size_t kSettingBytesMax = 1024;  // each client has a copy, and search_path can have any length
  if (name == kSessionReportName) {
    sends_reports = true;
    if (parse_session_report(value).has_lasting_state) is_reusable = false;
  } else if (reported.size() < kSettingsMax) {
    reported[name.substr(0, wire::kSqlNameBytes)] = value.substr(0, kSettingBytesMax);
  }
}

std::string ServerState::clean() {
  std::string sql(std::exchange(user, 0) == 0 ? "" : kResetSession);
  if (std::exchange(must_reset_shared, false) || statements.size() > kStatementsPerConnection) {
    sql += kResetShared;
    statements.clear();
  }
  return sql;
}

std::string ServerState::hand_over(uint64_t new_user, const Settings& overrides) {
  Settings relevant = overrides;
  relevant.erase("application_name");
  if (statement_settings && relevant != *statement_settings) must_reset_shared = true;
  statement_settings = std::move(relevant);

  std::string sql = clean();
  user = new_user;
  if (overrides.empty()) return sql;
  // One statement sets them all, so that a short statement_timeout does not cancel the rest. The role comes last,
  // because it may lack the privilege to change the others.
  sql += "SELECT ";
  for (const auto& [name, value] : overrides) {
    if (!is_role_setting(name)) sql += set_expression(name, value);
  }
  for (const char* name : {"session_authorization", "role"}) {
    if (const auto found = overrides.find(name); found != overrides.end()) sql += set_expression(name, found->second);
  }
  sql.pop_back();
  return sql;
}

}  // namespace helium::proxy
