// Copies the settings of ALTER SYSTEM between control.db and the directory of an endpoint on any node. The functions
// block.

#pragma once

#include <string>

#include "common/base/result.h"
#include "common/state/endpoint.h"
#include "control/store/cluster.h"

namespace helium::control {

// Copies the settings that ALTER SYSTEM has saved in the endpoint's directory to control.db, if they have changed.
Status import_system_settings(const state::Cluster& cluster, const Endpoint& endpoint);
// Writes these settings from control.db if the directory lacks them, and otherwise imports them.
Status sync_system_settings(const state::Cluster& cluster, const Endpoint& endpoint);
// These functions do the first half of that for an endpoint on another node. The leader loads the stored settings,
// which are empty if there are none, and the node writes them if its directory lacks them.
Result<std::string> stored_system_settings(const state::Cluster& cluster, const std::string& name);
// Returns the stored settings in the format of postgresql.auto.conf, or an empty string if there are none.
Result<std::string> stored_system_settings_text(const state::Cluster& cluster, const std::string& name);

}  // namespace helium::control
