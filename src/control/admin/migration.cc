// Implements `helium tenant migrate` and `helium admin pageserver drain`.

#include <algorithm>

#include "common/base/output.h"
#include "control/admin/commands.h"
#include "control/admin/nodes.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/operations/migration.h"
#include "common/state/notice.h"

namespace helium::admin {
namespace {

// Migrates a tenant off the pageserver `drained`. Without `to`, an interrupted migration continues to its original
// target if that pageserver responds.
Status migrate_off_pageserver(state::Cluster& cluster, const state::TenantConfig& tenant, uint64_t drained,
                              std::optional<uint64_t> to) {
  const uint64_t pending_target = tenant.moving_to.value_or(drained) != drained ? *tenant.moving_to : tenant.pageserver;
  if (!to && pending_target != drained && clients::check_pageserver(cluster.config, pending_target))
    to = pending_target;
  HELIUM_ASSIGN(const uint64_t target, to ? *to : clients::choose_pageserver(cluster.config, drained));
  return control::migrate_tenant(cluster, tenant.id, target);
}

}  // namespace

Status drain_pageserver(state::Cluster& cluster, uint64_t id, std::optional<uint64_t> to) {
  HELIUM_TRY(cluster.config.find_pageserver(id));
  HELIUM_TRY(check_manages_daemons_by_hand(cluster.config));
  if (to == id)
    return fail(ErrorCode::kInvalid, fmt::format("cannot drain pageserver {} to itself", id),
                "Pass another pageserver to --to.");
  if (to)
    HELIUM_TRY(clients::check_pageserver(cluster.config, *to));
  else
    HELIUM_TRY(clients::choose_pageserver(cluster.config, id));
  Status first_error;
  for (const state::TenantConfig& tenant : state::SharedList(cluster.config.tenants)) {
    HELIUM_TRY(state::check_not_interrupted());
    if (tenant.needs_pageserver(id)) keep_first_error(first_error, migrate_off_pageserver(cluster, tenant, id, to));
  }
  if (first_error)
    print_line("pageserver {0} has no tenants. Run 'helium admin pageserver remove {0}' to remove it from the cluster.",
               id);
  return first_error;
}

Status migrate_tenant(state::Cluster& cluster, const std::string& tenant_id, uint64_t to) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  return control::migrate_tenant(cluster, tenant->id, to);
}

}  // namespace helium::admin
