// Implements `timeline rebuild`, which recreates the pageserver's data for a branch from the branch's WAL.

#include <algorithm>
#include <nlohmann/json.hpp>
#include <vector>

#include "cli/commands/commands.h"
#include "common/base/output.h"
#include "control/core/endpoints/endpoints.h"
#include "control/clients/now.h"
#include "control/clients/storage_api.h"
#include "control/clients/timelines.h"

namespace helium::cli {
namespace {

// Returns the branch and all its descendants.
std::vector<const TimelineConfig*> with_branches(const TenantConfig& tenant, const TimelineConfig& root) {
  std::vector<const TimelineConfig*> branches{&root};
  for (size_t i = 0; i < branches.size(); ++i)
    for (const TimelineConfig& timeline : tenant.timelines)
      if (timeline.ancestor_id == branches[i]->id) branches.push_back(&timeline);
  return branches;
}

}  // namespace

Status rebuild_timeline(const std::string& branch_name, const std::string& tenant_id) {
  HELIUM_ASSIGN(Cluster cluster, Cluster::open());
  HELIUM_ASSIGN(const TenantConfig* tenant, find_tenant(cluster.config, tenant_id));
  HELIUM_ASSIGN(const TimelineConfig* root, find_branch(*tenant, branch_name));
  const std::vector<const TimelineConfig*> branches = with_branches(*tenant, *root);
  for (const Endpoint& endpoint : load_endpoints(cluster))
    for (const TimelineConfig* branch : branches)
      if (endpoint.timeline == branch->id && compute_state(cluster, endpoint) == ComputeState::kRunning)
        return fail(ErrorCode::kInvalid,
                    fmt::format("cannot rebuild while endpoint '{}' is running on branch '{}'", endpoint.name, branch->branch_name),
                    fmt::format("Stop it with 'helium endpoint stop {}'.", endpoint.name));
  std::vector<Lsn> had;
  nlohmann::json order{{"safekeepers", nlohmann::json::array()}};
  for (const TimelineConfig* branch : branches) {
    HELIUM_ASSIGN(const PageserverTimeline before, pageserver_timeline(cluster.config, {tenant->id, branch->id}));
    // After an interrupted rebuild the pageserver has only part of the data, so get the end from the safekeepers.
    HELIUM_ASSIGN(const Lsn end, resolve_now(cluster.config, tenant->id, *branch));
    had.push_back(std::max(end, before.last_record_lsn));
  }
  for (const uint64_t id : cluster.config.active_safekeepers())
    order["safekeepers"].push_back(to_string(cluster.config.address_for_others(*cluster.config.find_safekeeper(id)).pg()));
  HELIUM_TRY(order_rebuild(cluster.config, {tenant->id, root->id}, order.dump()));
  for (size_t i = 0; i < branches.size(); ++i) {
    HELIUM_TRY(follow_ingest(cluster.config, {tenant->id, branches[i]->id}, branches[i]->branch_name, had[i]));
    say("branch '{}' was rebuilt from its WAL, {} to {}", branches[i]->branch_name, to_string(branches[i]->start_lsn),
        to_string(had[i]));
  }
  return {};
}

}  // namespace helium::cli
