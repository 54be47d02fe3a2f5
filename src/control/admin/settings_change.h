// Checks a change of settings against this machine, and reports it. The functions block.
//
// `helium config` calls them directly for a local cluster, because a setting may keep helium_control from starting.

#pragma once

#include <set>
#include "control/admin/find_setting.h"
#include "control/store/cluster.h"

namespace helium::admin {

struct SettingsChange {
  std::set<Effect> effects;
  std::vector<std::string> previous, wanted;  // Each is NAME=VALUE, for store_settings().
};

// Stores none of the settings. Returns kInvalid with advice if the cluster would not work with them.
Result<SettingsChange> check_settings_change(state::Cluster& cluster, const Assignments& assignments);

// Prints the stored values, and what must restart to apply them.
void print_settings_change(state::Cluster& cluster, const Assignments& assignments, const SettingsChange& change,
                           bool is_running, bool has_restarted);

// Returns kInvalid if this machine cannot listen there.
Status check_listen_host(const std::string& host);
// Returns kInvalid for an invalid domain, certificate or key. It only warns if the certificate has other names.
Status check_new_certificate(const state::ProxyConfig& proxy);

}  // namespace helium::admin
