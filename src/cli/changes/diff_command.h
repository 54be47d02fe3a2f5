// Declares `helium diff` and `helium row-history`.
#pragma once

#include "cli/changes/diff_text.h"
#include "cli/projects/project_commands.h"

namespace helium::cli {

void add_diff_commands(CommandLine& line);

// Prints a finished diff: its schema changes, up to `rows_per_table` rows of each table, and its summary.
Status print_diff(const ProjectClient& project, const json& diff, uint64_t rows_per_table);

// Runs a diff whose request `body` has the field "undo", and prints its SQL. A summary goes to stderr.
Status print_repair_script(const ProjectClient& project, const json& body);

}  // namespace helium::cli
