#include "cli/commands/object_store.h"

#include "cli/commands/commands.h"
#include "common/base/output.h"
#include "control/clients/store_ownership.h"

namespace helium::cli {

Status attach_tenant_and_take_store_over(const std::string& tenant_id) {
  HELIUM_TRY(set_tenant_attached(tenant_id, true));
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const bool has_changed, clients::take_over_store(cluster));
  if (has_changed) print_line("this cluster directory took the object store over, and other copies no longer upload");
  return {};
}

void warn_of_incomplete_uploads(const state::Cluster& cluster) {
  for (const state::SafekeeperConfig& safekeeper : cluster.config.safekeepers) {
    const process::DaemonFiles files = cluster.safekeeper_files(safekeeper.id);
    std::error_code ignored;
    if (safekeeper.role == state::SafekeeperRole::kRetired ||
        !std::filesystem::exists(files.dir / "upload_incomplete", ignored))
      continue;
    print_progress("warning: safekeeper {} could not upload all of its WAL, so the object store may lack commits. Keep "
                   "this cluster directory, and check '{}'.",
                   safekeeper.id, files.log_file.string());
  }
}

}  // namespace helium::cli
