// The commands `timeline import` and `export` (docs/guides/import-export.md). The program helium_transfer processes the
// files.

#pragma once

#include "cli/commands/commands.h"
#include "control/clients/branch_point.h"

namespace helium::cli {

struct ImportOptions {
  std::string tenant_id;
  std::string branch_name = "imported";
  std::string from, from_server;  // Exactly one of these is set.
};
Status import_timeline(const ImportOptions& options);

// Removes what killed imports left: their temporary copies of the source cluster, and timelines that never got a branch
// name. Prints errors instead of returning them. Takes the cluster lock.
void clean_up_abandoned_imports(state::Cluster& cluster);

struct ExportOptions {
  std::string tenant_id;
  std::string branch_name = "main";
  clients::PointInTime moment;
  std::string to;
};
// Execs helium_transfer, so it returns only on failure.
Status export_timeline(const ExportOptions& options);

}  // namespace helium::cli
