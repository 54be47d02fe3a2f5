// Keeps the documents of endpoints in control.db and the files in their directories consistent. The lookups that
// endpoints.h declares are implemented next to these functions. The functions block.
#pragma once

#include "control/core/endpoints/endpoints.h"

namespace helium::control {

// One document for each endpoint that has been started. Each launch of the agent writes it again.
inline constexpr const char* kLaunchKind = "launch";

// Returns the point-in-time endpoints of all projects.
std::vector<Endpoint> point_in_time_endpoints(const state::Cluster& cluster);
// Returns the names of the endpoints that have this TCP port.
std::vector<std::string> endpoints_with_port(const state::Cluster& cluster, uint16_t port);
// Removes the endpoint and its ALTER SYSTEM settings from control.db. Remove its directory first, because a directory
// without a document would be imported again.
Status remove_endpoint_record(const state::Cluster& cluster, const std::string& name);

// Returns the writes that record a launch of the endpoint's agent.
std::vector<state::Document> launch_documents(const Endpoint& endpoint, uint64_t start_number);
// Returns the start number of the last recorded launch, or 0.
Result<uint64_t> recorded_start_number(const state::Cluster& cluster, const std::string& name);

// Copies the settings that ALTER SYSTEM has saved in the endpoint's directory to control.db, if they have changed.
Status import_system_settings(const state::Cluster& cluster, const Endpoint& endpoint);
// Writes these settings from control.db if the directory lacks them, and otherwise imports them.
Status sync_system_settings(const state::Cluster& cluster, const Endpoint& endpoint);
// These functions do the first half of that for an endpoint on another node. The leader loads the stored settings,
// which are empty if there are none, and the node writes them if its directory lacks them.
Result<std::string> stored_system_settings(const state::Cluster& cluster, const std::string& name);
Status restore_system_settings(const state::Cluster& cluster, const std::string& name, const std::string& stored);
// Returns the stored settings in the format of postgresql.auto.conf, or an empty string if there are none.
Result<std::string> stored_system_settings_text(const state::Cluster& cluster, const std::string& name);

// Imports the endpoints that have a directory but no document, because control.db was replaced by an older copy. Skips
// directories whose registration is damaged or cannot be trusted.
Status import_endpoint_directories(const state::Cluster& cluster);
// Makes all derived files and control.db consistent: keys, the CA, registrations and ALTER SYSTEM settings. It visits
// every endpoint, so only the start of the cluster and of helium_control call it. The caller must hold the cluster
// lock.
// With more than kTenantsCheckedAtStartMax tenants, it leaves an endpoint that has its endpoint.json to its next start.
Status sync_derived_files(const state::Cluster& cluster);
inline constexpr size_t kTenantsCheckedAtStartMax = 100;

}  // namespace helium::control
