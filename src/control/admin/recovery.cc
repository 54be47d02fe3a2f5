// Implements `helium cluster confirm`, and `helium timeline recover` and `adopt`.

#include <chrono>
#include <filesystem>

#include "common/base/output.h"
#include "control/admin/commands.h"
#include "control/features/backup/restore_record.h"
#include "control/clients/timelines.h"
#include "control/restore/branch_recovery.h"

namespace helium::admin {

Status confirm_restore(state::Cluster& cluster) {
  HELIUM_TRY(backup::check_restore_is_finished(cluster));
  HELIUM_ASSIGN(backup::RestoreRecord record, backup::load_restore_record(cluster));
  if (record.step == backup::RestoreStep::kConfirmed) {
    print_line("There is no restore to confirm");
    return {};
  }
  HELIUM_TRY(cluster.state().put(
      {backup::restore_document({.step = backup::RestoreStep::kConfirmed, .incarnation = record.incarnation})}));
  print_line("The restore is confirmed. Branches expire and are purged again");
  return {};
}

Status recover_timeline(state::Cluster& cluster, const RecoverArguments& arguments) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, arguments.tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* branch, clients::find_branch(*tenant, arguments.branch_name));
  HELIUM_TRY(restore::recover_branch(cluster, {tenant->id, branch->id}, arguments.accepts_loss));
  print_line("Run 'helium start' to start the safekeepers and the branch's endpoints.");
  return {};
}

Status adopt_timeline(state::Cluster& cluster, const RecoverArguments& arguments) {
  HELIUM_ASSIGN(const TimelineId timeline, parse_timeline_id(arguments.timeline_id));
  Result<TenantId> tenant = parse_tenant_id(arguments.tenant_id);  // The state may not have this tenant.
  if (!tenant) {
    HELIUM_ASSIGN(const state::TenantConfig* known, clients::find_tenant(cluster.config, arguments.tenant_id));
    tenant = known->id;
  }
  return restore::adopt_timeline(cluster, {*tenant, timeline}, arguments.branch_name);
}

}  // namespace helium::admin
