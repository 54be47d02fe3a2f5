// timeline import and export (docs/import_export.md). The program helium_transfer does the work on files.

#pragma once

#include "cli/commands.h"
#include "storage_client/branch_point.h"

namespace helium::cli {

struct ImportOptions {
  std::string tenant_id;
  std::string branch_name = "imported";
  std::string from, from_server;  // one of them
};
Status import_timeline(const ImportOptions& options);

// What killed imports left: their copies, and timelines that got no name. Trouble is told. Takes the cluster's lock.
void clear_dead_imports(Cluster& cluster);

struct ExportOptions {
  std::string tenant_id;
  std::string branch_name = "main";
  Moment moment;
  std::string to;
};
// Becomes another program: returns only when it fails.
Status export_timeline(const ExportOptions& options);

}  // namespace helium::cli
