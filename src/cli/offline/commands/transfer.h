// The commands `timeline import` and `export` (docs/guides/import-export.md). The program helium_transfer processes the
// files.

#pragma once

#include "cli/offline/commands/commands.h"
#include "control/clients/branch_point.h"

namespace helium::cli {

struct ImportOptions {
  std::string tenant_id;
  std::string branch_name = "imported";
  // The source of the import: `from` is the path of a data directory or base backup, and `from_server` is the
  // connection string of a running server. Exactly one of them is set.
  std::string from, from_server;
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
