// The control plane's part in running endpoints and jobs in sandboxes (docs/internals/sandbox.md).
//
// The functions block, and do nothing in a cluster that does not isolate tenants. Any thread or process may call them,
// but not under the cluster lock.

#pragma once

#include <filesystem>

#include "common/state/cluster_dir.h"
#include "common/state/config.h"
#include "common/state/endpoint.h"

namespace helium::node {

// Returns kInvalid if the configuration lacks a setting that isolation needs. Does no I/O.
Status check_isolation_settings(const state::ClusterConfig& config);
// Creates a sandbox as a trial, on the file system of `dir`, which need not exist. The error says what is missing.
Status check_isolation_supported(const state::ClusterConfig& config, std::filesystem::path dir);

// Returns the flags that make compute_ctl run the endpoint in a sandbox. It stops frozen endpoints if their disk
// space is needed.
Result<std::vector<std::string>> sandbox_flags(const state::ClusterDir& cluster, const state::Endpoint& endpoint);
// Removes the mount that a killed supervisor has left in the directory of an endpoint that no longer runs.
void unmount_sandbox(const std::filesystem::path& endpoint_dir);

}  // namespace helium::node
