// Declares `helium merge`, `helium undo` and `helium merge-request`.
#pragma once

#include "cli/projects/project_commands.h"

namespace helium::cli {

void add_merge_commands(CommandLine& line);

}  // namespace helium::cli
