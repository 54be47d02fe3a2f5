// Implements `timeline rebuild`, which recreates the pageserver's data for a branch from the branch's WAL.

#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>

#include "common/base/output.h"
#include "control/admin/commands.h"
#include "control/clients/now.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"
#include "control/core/computes/frozen_endpoints.h"
#include "control/core/computes/node_calls.h"
#include "common/state/endpoint.h"
#include "control/store/endpoint_records.h"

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

}  // namespace

Status rebuild_timeline(state::Cluster& cluster, const std::string& branch_name, const std::string& tenant_id) {
  HELIUM_ASSIGN(const state::TenantConfig* tenant, clients::find_tenant(cluster.config, tenant_id));
  HELIUM_ASSIGN(const state::TimelineConfig* root, clients::find_branch(*tenant, branch_name));
  const std::vector<const state::TimelineConfig*> branches = branch_and_descendants(*tenant, *root);
  for (const state::TimelineConfig* branch : branches)
    HELIUM_TRY(control::stop_frozen(cluster, control::endpoints_on(cluster, {tenant->id, branch->id})));
  for (const state::Endpoint& endpoint : control::load_endpoints(cluster))
    for (const state::TimelineConfig* branch : branches)
      if (endpoint.timeline == branch->id && control::compute_state(cluster, endpoint) == state::ComputeState::kRunning)
        return fail(ErrorCode::kInvalid,
                    fmt::format("cannot rebuild while endpoint '{}' is running on branch '{}'", endpoint.name,
                                branch->branch_name),
                    fmt::format("Stop it with 'helium endpoint stop {}'.", endpoint.name));
  std::vector<Lsn> end_lsns;
  nlohmann::json request{{"safekeepers", nlohmann::json::array()}};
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
