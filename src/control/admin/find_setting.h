// Finds a setting by the name that a user has typed, and assigns it.
#pragma once

#include "common/state/settings/settings.h"

namespace helium::admin {

using state::all_settings;
using state::Effect;
using state::Setting;

// The setting "postgres.NAME" is PostgreSQL's setting NAME for all endpoints. all_settings() does not list these.
inline constexpr std::string_view kPostgresSettingPrefix = "postgres.";
// The kNotFound error suggests similar names, or explains why an option of `helium init` cannot be changed.
Result<const Setting*> find_setting(const std::string& name);

// They are valid on the thread that has found the settings.
using Assignments = std::vector<std::pair<const Setting*, std::string>>;
Result<Assignments> parse_assignments(const std::vector<std::string>& words);
Status assign_settings(state::ClusterConfig& config, const Assignments& assignments);

}  // namespace helium::admin
