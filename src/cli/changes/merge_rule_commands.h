// The commands `helium merge-rule ...`, which say how a merge decides a column that both branches have changed.
#pragma once

#include "cli/projects/project_commands.h"

namespace helium::cli {

void add_merge_rule_commands(CommandLine& line);

}  // namespace helium::cli
