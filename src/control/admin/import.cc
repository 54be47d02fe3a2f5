// Commits the result of `helium timeline import`.

#include "common/base/output.h"
#include "control/admin/changes.h"
#include "control/admin/commands.h"
#include "control/clients/imports.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"

namespace helium::admin {

// Commits the import by recording it as a branch in control.db. As with any branch, the safekeepers create the timeline
// when its first endpoint starts.
Status register_import(state::Cluster& cluster, const BranchSelector& branch, TenantId tenant_id,
                       TimelineId timeline_id, const std::string& report) {
  HELIUM_ASSIGN(const state::WorkLock lock, clients::lock_end_of_import(cluster, timeline_id));
  const size_t line_end = report.find('\n');
  HELIUM_ASSIGN(const control::Catalog catalog,
                control::merge_catalog({}, report.substr(0, line_end), state::unix_millis()));
  const std::string notes = "Check the following before you use the branch:\n" + report.substr(line_end + 1);

  const TenantTimelineId id{tenant_id, timeline_id};
  const std::string& name = branch.name;
  HELIUM_TRY(cluster.load());
  HELIUM_ASSIGN(const json timeline_info, clients::call_pageserver(cluster.config, "GET", clients::timeline_path(id)));
  state::TimelineConfig timeline;
  timeline.id = id.timeline;
  timeline.branch.id = state::readable_id("br", to_string(id.timeline));
  HELIUM_ASSIGN(timeline.start_lsn, clients::lsn_field(timeline_info, "initdb_lsn"));
  timeline.pg_version = static_cast<int>(clients::number_field(timeline_info, "pg_version"));
  timeline.system_id = timeline_info.value("system_identifier", "");
  const auto plan = [&](state::TenantConfig& tenant, control::Operation& operation, state::Instant) -> Status {
    HELIUM_TRY(clients::choose_timeline_id(cluster.config, to_string(id.timeline)));
    // Use a fallback name if the requested one was taken during the import.
    timeline.branch_name = tenant.find_branch(name) ? "imported_" + to_string(id.timeline).substr(0, 8) : name;
    control::stage_catalog(cluster, id.tenant, tenant.timelines.emplace_back(timeline), catalog);
    operation.action = "import_data";
    operation.branch_id = timeline.branch.id;
    return {};
  };
  HELIUM_TRY(change_tenant(cluster, id.tenant, plan));

  print_line("Imported timeline '{}' (PostgreSQL {}) at Lsn {} for tenant: {}, as branch '{}'", to_string(timeline.id),
             timeline.pg_version, to_string(timeline.start_lsn), to_string(tenant_id), timeline.branch_name);
  print_line("{1}Settings were not imported. Pass them as -c name=value to 'helium endpoint create {0} --branch-name "
             "{0}{2}'.",
             timeline.branch_name, notes, branch.tenant_id.empty() ? "" : " --tenant-id " + branch.tenant_id);
  return {};
}

}  // namespace helium::admin
