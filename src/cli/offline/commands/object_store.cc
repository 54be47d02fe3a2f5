#include "cli/offline/commands/object_store.h"

#include "cli/offline/commands/commands.h"
#include "common/base/output.h"
#include "control/clients/timelines.h"

namespace helium::cli {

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

Status fsck_tenant(const std::string& tenant_id) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  const auto store = cluster.object_store();
  if (!store)
    return fail(ErrorCode::kInvalid, "this cluster has no object store",
                "Run 'helium admin layer dump FILE...' to check the files on the pageserver's disk.");
  std::vector<std::string> arguments{"--datadir", cluster.pageserver_files(tenant->pageserver).dir.string(), "--fsck",
                                     to_string(tenant->id)};
  append_arguments(*store, arguments);
  return state::exec_sibling_program("pageserver", std::move(arguments));
}

Status dump_layers(std::vector<std::string> files, bool with_entries) {
  if (with_entries) files.emplace_back("--entries");
  return state::exec_sibling_program("layer_dump", std::move(files));
}

}  // namespace helium::cli
