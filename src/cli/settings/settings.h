// The table of the settings that `helium config` reads and changes. Each is also an option of `helium init`.
// The table's functions only parse and format, except that paths are made absolute.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "control/state/config.h"

namespace helium::cli {

// What must happen before a changed setting takes effect.
enum class Effect { kImmediate, kApiRestart, kProxyRestart, kEndpointRestart, kPageserverRestart, kClusterRestart };

struct Setting {
  std::string name;
  Effect effect;
  // Returns the value in a form that `set` accepts. It is empty if the setting has no value of its own.
  std::function<std::string(const state::ClusterConfig&)> get;
  // Returns kInvalid for a malformed value.
  std::function<Status(state::ClusterConfig&, const std::string&)> set;
  std::string description{};  // For a switch, it says what "true" does, as in "Write the password ...".
};

const std::vector<Setting>& all_settings();
// The setting "postgres.NAME" is PostgreSQL's setting NAME for all endpoints. all_settings() does not list these.
inline constexpr std::string_view kPostgresSettingPrefix = "postgres.";
// The kNotFound error suggests similar names, or explains why an option of `helium init` cannot be changed.
Result<const Setting*> find_setting(const std::string& name);

}  // namespace helium::cli
