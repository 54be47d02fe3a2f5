// Implements `helium cluster confirm`, `scrub` and `drill`, and `helium timeline recover`, `adopt` and `rebuild`. A
// rebuild recreates the pageserver's data for a branch from the branch's WAL.

#include "common/base/output.h"
#include "control/admin/commands.h"
#include "control/clients/timelines.h"
#include "control/features/backup/restore_record.h"
#include "control/restore/branch_recovery.h"
#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>
#include "common/state/endpoint.h"
#include "control/clients/now.h"
#include "control/clients/storage_api.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "control/store/endpoint_records.h"
#include "control/features/verification/drill.h"
#include "control/features/verification/scrub.h"

namespace helium::admin {
namespace {

// Returns the branch and all its descendants.
std::vector<const state::TimelineConfig*> branch_and_descendants(const state::TenantConfig& tenant,
                                                                 const state::TimelineConfig& root) {
  std::vector<const state::TimelineConfig*> branches{&root};
  for (size_t i = 0; i < branches.size(); ++i)
    for (const state::TimelineConfig& timeline : tenant.timelines)
      if (timeline.ancestor_id == branches[i]->id) branches.push_back(&timeline);
  return branches;
}

// Returns an invalid id for all projects.
Result<TenantId> tenant_to_verify(state::Cluster& cluster, const std::string& project) {
  if (!cluster.object_store())
    return fail(ErrorCode::kInvalid, "this cluster has no object store, and therefore no backup");
  if (project.empty()) return TenantId();
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, project));
  return tenant->id;
}

}  // namespace

Status scrub_store(state::Cluster& cluster, const std::string& project) {
  HELIUM_ASSIGN(const TenantId tenant, tenant_to_verify(cluster, project));
  return verification::scrub_now(cluster, tenant);
}

Status drill_backup(state::Cluster& cluster, const std::string& project) {
  HELIUM_ASSIGN(const TenantId tenant, tenant_to_verify(cluster, project));
  return verification::run_drill(cluster, tenant);
}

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
  HELIUM_TRY(
      restore::recover_branch(cluster, {tenant->id, branch->id}, arguments.accepts_loss, arguments.skips_damaged));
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
  return restore::adopt_timeline(cluster, {*tenant, timeline}, arguments.branch_name, arguments.skips_damaged);
}

Status rebuild_timeline(state::Cluster& cluster, const std::string& branch_name, const std::string& tenant_id) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* root, clients::find_branch(*tenant, branch_name));
  const std::vector<const state::TimelineConfig*> branches = branch_and_descendants(*tenant, *root);
  for (const state::TimelineConfig* branch : branches) {
    HELIUM_ASSIGN(const std::vector<state::Endpoint> on_branch,
                  control::endpoints_on(cluster, {tenant->id, branch->id}));
    HELIUM_TRY(control::stop_frozen(cluster, on_branch));
  }
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  for (const state::Endpoint& endpoint : endpoints)
    for (const state::TimelineConfig* branch : branches)
      if (endpoint.timeline == branch->id && control::compute_state(cluster, endpoint) == state::ComputeState::kRunning)
        return fail(ErrorCode::kInvalid,
                    fmt::format("cannot rebuild while endpoint '{}' is running on branch '{}'", endpoint.name,
                                branch->branch_name),
                    fmt::format("Stop it with 'helium endpoint stop {}'.", endpoint.name));
  std::vector<Lsn> end_lsns;
  json request{{"safekeepers", json::array()}};
  for (const state::TimelineConfig* branch : branches) {
    HELIUM_ASSIGN(const clients::PageserverTimeline before,
                  clients::pageserver_timeline(cluster.config, {tenant->id, branch->id}));
    // Get the branch's end LSN from the safekeepers, because after an interrupted rebuild the pageserver has only part
    // of the branch's data and would report too low an LSN.
    HELIUM_ASSIGN(const Lsn end, clients::resolve_now(cluster.config, tenant->id, *branch));
    end_lsns.push_back(std::max(end, before.last_record_lsn));
  }
  for (const uint64_t id : cluster.config.active_safekeepers())
    request["safekeepers"].push_back(
        to_string(cluster.config.advertised_address(*cluster.config.find_safekeeper(id)).pg()));
  HELIUM_TRY(clients::request_rebuild(cluster.config, {tenant->id, root->id}, request.dump()));
  for (size_t i = 0; i < branches.size(); ++i) {
    HELIUM_TRY(clients::wait_for_ingest_with_progress(cluster.config, {tenant->id, branches[i]->id},
                                                      branches[i]->branch_name, end_lsns[i]));
    print_line("branch '{}' was rebuilt from its WAL, {} to {}", branches[i]->branch_name,
               to_string(branches[i]->start_lsn), to_string(end_lsns[i]));
  }
  return {};
}

}  // namespace helium::admin
