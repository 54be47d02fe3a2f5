// Exports a timeline, upgrades the export with stock pg_upgrade, and checks the result.
//
// The export is upgraded in place with hard links, so the disk holds the data once. When run as root, the process
// irreversibly becomes the user that runs PostgreSQL after the export. Progress is printed to stderr. The process must
// be single-threaded.

#pragma once

#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "compute/transfer/export_reader.h"
#include "compute/transfer/postgres_launcher.h"

namespace helium::transfer {

// The code of errors that are caused by the branch's content. Their message and hint contain no path of the server.
inline constexpr ErrorCode kUpgradeRefused{200};

struct UpgradeRequest {
  ExportSource source;
  std::filesystem::path work_dir;  // Must not exist. The result is its subdirectory `new`.
  std::filesystem::path old_bin_dir, new_bin_dir;
  int new_pg_version = 0;
  bool is_dry_run = false;
  // If false, the upgrade is refused for a branch with unlogged tables, replication slots or subscriptions.
  bool accepts_losses = false;
  LibrarySettings library_settings;  // For both versions.
};

struct ExportedTimeline {
  std::map<uint32_t, std::string> tablespaces;  // Their locations by OID.
  bool has_checksums = false;
  std::vector<std::string> warnings;
};
// The first step. It reads from the pageserver, and runs no code of the tenant. `work_dir` must be an absolute path.
Result<ExportedTimeline> export_for_upgrade(const UpgradeRequest& request);
// The second step. It needs no network, and leaves a cleanly stopped cluster that the pageserver can import. Returns
// warnings for the user.
Result<std::vector<std::string>> upgrade_export(const UpgradeRequest& request, const ExportedTimeline& exported);

}  // namespace helium::transfer
