// Declares `helium config` and `helium restart`.
#pragma once

#include "cli/arguments.h"

namespace helium::cli {

void add_config_commands(CommandLine& line);

// Restarts the proxy with the stored settings, or starts it. Sessions stay open unless its address has changed.
Status restart_proxy(state::Cluster& cluster);

// Adds an option for each setting. `config` has the defaults, gets the values, and must outlive the command.
void add_setting_options(CLI::App& command, state::ClusterConfig& config);
// Returns kInvalid if this machine cannot listen there.
Status check_listen_host(const std::string& host);
// Returns kInvalid for an invalid domain, certificate or key. It only warns if the certificate has other names.
Status check_new_certificate(const state::ProxyConfig& proxy);

}  // namespace helium::cli
