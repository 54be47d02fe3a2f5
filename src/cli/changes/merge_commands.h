// Declares `helium merge`, `helium undo` and `helium merge-request`.
#pragma once

#include "cli/projects/project_commands.h"

namespace helium::cli {

void add_merge_commands(CommandLine& line);

// Declares `helium merge-rule`, which says how a merge decides a column that both branches have changed.
void add_merge_rule_commands(CommandLine& line);

}  // namespace helium::cli
