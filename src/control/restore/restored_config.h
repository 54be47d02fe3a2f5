// Adapts a downloaded configuration to the machine and the object store of a restore.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "common/state/config.h"

namespace helium::restore {

// What differs from the original's configuration. All paths are absolute.
struct MachineOptions {
  StoreLocation store;
  std::optional<std::string> pg_distrib_dir{};
  int port_offset = 0;  // It is added to every port.
};

// Applies `machine`, ends migrations between pageservers, and removes the pageservers of lost nodes. `dir` is the new
// cluster directory. Returns kInvalid if a port would leave the valid range, or if `machine` does not suit the
// surviving nodes. It does no I/O.
Status adapt_config(state::ClusterConfig& config, const MachineOptions& machine, const std::filesystem::path& dir);

// Makes the proxy use its own certificate if the configured files do not exist, and returns a warning in that case.
std::optional<std::string> drop_missing_certificate(state::ProxyConfig& proxy);

// Checks that this machine has the PostgreSQL versions of all branches, and that the storage daemons' ports are free.
Status check_machine(const state::ClusterConfig& config);

}  // namespace helium::restore
