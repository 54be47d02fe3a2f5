// Finds the settings with which a branch preloads libraries. The temporary servers of a copy or an upgrade need them,
// because some extensions refuse to load in any other way. docs/operations/postgresql-settings.md describes the rule.
#pragma once

#include <map>
#include <string>
#include "control/store/cluster.h"

namespace helium::control {

// Returns shared_preload_libraries, the search paths for libraries and extensions, and the settings of the preloaded
// libraries. A library's settings have its name as their prefix, with or without "pg_". Other names with a dot are left
// out, because applications keep secrets in them. The names must be in lower case. The function is pure.
std::map<std::string, std::string> select_library_settings(const std::map<std::string, std::string>& settings);

// Applies select_library_settings() to the settings of the timeline's primary, or to those of its project if it has
// none. The result includes values from ALTER SYSTEM, so it is only for a server that is isolated like the primary.
// The function blocks. Errors: those of control.db.
Result<std::map<std::string, std::string>> load_library_settings(const state::Cluster& cluster,
                                                                 const TenantTimelineId& id);

}  // namespace helium::control
