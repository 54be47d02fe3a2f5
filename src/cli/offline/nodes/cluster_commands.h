// Declares `helium cluster finalize`, and the options of `helium cluster enable` for an existing etcd cluster.

#pragma once

#include <functional>

#include "cli/arguments.h"

namespace helium::cli {

void add_finalize_command(CommandLine& line);

void add_etcd_options(CLI::App& enable_command);
// Calls `enable`. If --etcd was given, it checks that etcd cluster before the call, and stores the options after it.
Status with_etcd_options(const std::function<Status()>& enable);

}  // namespace helium::cli
