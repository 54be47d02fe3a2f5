#include "control/admin/find_setting.h"

#include <fmt/format.h>

#include <map>

#include "common/state/names.h"
#include "common/state/suggest.h"
#include "control/admin/commands.h"
#include "control/core/endpoints/inherited_settings.h"

namespace helium::admin {
namespace {

// An empty value removes the setting.
Setting postgres_setting(const std::string& name) {
  return {std::string(kPostgresSettingPrefix) + name, Effect::kEndpointRestart,
          [name](const state::ClusterConfig& config) {
            return config.postgres.settings.contains(name) ? config.postgres.settings.at(name) : "";
          },
          [name](state::ClusterConfig& config, const std::string& text) -> Status {
            if (text.empty())
              config.postgres.settings.erase(name);
            else
              config.postgres.settings[name] = text;
            return {};
          }};
}

}  // namespace

Result<const Setting*> find_setting(const std::string& name) {
  if (name.starts_with(kPostgresSettingPrefix)) {
    static thread_local std::map<std::string, Setting> postgres_settings;
    HELIUM_ASSIGN(const auto parsed, state::parse_setting(name.substr(kPostgresSettingPrefix.size()) + "="));
    const std::string pg_name = control::normalize_setting_name(parsed.first);
    return &postgres_settings.try_emplace(pg_name, postgres_setting(pg_name)).first->second;
  }
  std::vector<std::string> names;
  for (const Setting& setting : all_settings()) {
    if (setting.name == name) return &setting;
    names.push_back(setting.name);
  }
  const std::map<std::string, std::string> fixed_settings = {
      {"auth", "Run 'helium auth enable' to turn authentication on."},
      {"isolation", "Run 'helium cluster isolate' to give each endpoint a sandbox."},
      {"num-safekeepers", "Use 'helium admin safekeeper add' and 'helium admin safekeeper replace'."},
      {"num-pageservers", "Use 'helium admin pageserver add' and 'helium admin pageserver remove'."},
      {"object-store", "Changing it would not move the data. See docs/reference/configuration.md."}};
  if (fixed_settings.contains(name))
    return fail(ErrorCode::kNotFound, fmt::format("'helium config' cannot change '{}'", name), fixed_settings.at(name));
  std::string hint = "Run 'helium config get' to list the settings.";
  if (name.contains('_'))
    hint = fmt::format("For a setting of PostgreSQL, write 'postgres.{}'.", name);
  else if (name.starts_with("sso") || name.starts_with("oidc"))
    hint = "Use 'helium sso set' for single sign-on.";
  else if (name.contains("backup"))
    hint = "The setting 'wal-upload-interval' says how soon commits are backed up.";
  else if (name.starts_with("pageserver-") || name.starts_with("safekeeper-") || name.starts_with("storage-broker-"))
    hint = "The ports of the storage daemons are in config.json. See docs/reference/configuration.md.";
  const std::vector<std::string> similar = state::similar_words(name, names);
  const std::string guess = similar.empty() ? "" : "; did you mean " + state::join_alternatives(similar) + "?";
  return fail(ErrorCode::kNotFound, fmt::format("unknown setting '{}'{}", name, guess), hint);
}

// Accepts both "NAME VALUE" and "NAME=VALUE".
Result<Assignments> parse_assignments(const std::vector<std::string>& words) {
  Assignments assignments;
  for (auto word = words.begin(); word != words.end(); ++word) {
    const size_t equals = word->find('=');
    HELIUM_ASSIGN(const Setting* setting, find_setting(word->substr(0, equals)));
    if (equals == word->npos && word + 1 == words.end()) {
      return fail(ErrorCode::kInvalid, fmt::format("setting '{}' needs a value", *word),
                  fmt::format("To return to the default, run 'helium config unset {}'.", *word));
    }
    assignments.emplace_back(setting, equals == word->npos ? *++word : word->substr(equals + 1));
  }
  return assignments;
}

Status assign_settings(state::ClusterConfig& config, const Assignments& assignments) {
  const uint16_t management_port = config.control.listen.http_port;
  for (const auto& [setting, value] : assignments) {
    if (Status set = setting->set(config, value); !set)
      return fail(std::move(set).error().context(fmt::format("invalid value for '{}'", setting->name)));
  }
  if (!config.has_network()) return {};
  // The other nodes send their reports to this port, and could not learn of a new one.
  config.control.listen.http_port = management_port;
  config.control.listen.are_chosen = config.proxy.listen.are_chosen = true;
  return {};
}

Status store_settings(state::Cluster& cluster, const std::vector<std::string>& words) {
  HELIUM_ASSIGN(const Assignments assignments, parse_assignments(words));
  return cluster.update([&](state::ClusterConfig& config) { return assign_settings(config, assignments); });
}

}  // namespace helium::admin
