// Declares `helium config` and `helium restart`.
#pragma once

#include "cli/arguments.h"

namespace helium::cli {

void add_config_commands(CommandLine& line);

// Restarts the proxy with the stored settings, or starts it. Sessions stay open unless its address has changed.
Status restart_proxy(state::Cluster& cluster);

// Adds an option for each setting. `config` has the defaults, gets the values, and must outlive the command.
void add_setting_options(CLI::App& command, state::ClusterConfig& config);

}  // namespace helium::cli
