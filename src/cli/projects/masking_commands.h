// Declares `helium masking`, and the options of `helium branch create` that make a schema-only or anonymized copy.
#pragma once

#include "cli/projects/project_commands.h"

namespace helium::cli {

void add_masking_commands(CommandLine& line);

struct CopyOptions {
  bool is_schema_only = false, is_anonymized = false;
  std::string rules_file, to_project;
  bool is_set() const { return is_schema_only || is_anonymized || !to_project.empty(); }
};
void add_copy_options(CLI::App& command, CopyOptions& options);

// Creates a copy and waits for it. `request` is the request that would create an ordinary branch in `project`.
Status create_branch_copy(const ProjectClient& project, const nlohmann::json& request, const CopyOptions& options);

}  // namespace helium::cli
