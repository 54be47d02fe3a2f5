#include "control/clients/placement/choice.h"

#include <algorithm>
#include <map>
#include <tuple>

#include "common/base/text/fields.h"
#include "control/clients/health.h"
#include "control/clients/storage_api.h"
#include "control/election/stopping_nodes.h"
#include "control/store/documents.h"

namespace helium::clients {

HELIUM_FIELDS(AvoidedDaemons, safekeepers, pageservers, down_safekeepers)

namespace {

constexpr const char* kAvoidedDaemonsId = "avoided_daemons";

std::vector<uint64_t> pageservers_that_take_work(const state::Cluster& cluster) {
  const state::ClusterConfig& config = cluster.config;
  const AvoidedDaemons avoided = load_avoided_daemons(cluster);
  std::vector<uint64_t> ids = config.pageservers_by_shard_count();
  std::erase_if(ids, [&](uint64_t id) {
    const state::NodeConfig* node = config.find_node(config.find_pageserver(id)->node);
    return node == nullptr || node->status != state::NodeStatus::kActive || avoided.pageservers.contains(id) ||
           election::is_node_stopping(cluster, node->id);
  });
  return ids;
}

}  // namespace

state::Document avoided_daemons_document(const AvoidedDaemons& avoided) {
  return {kPlacementKind, kAvoidedDaemonsId, "", nlohmann::json(avoided).dump()};
}

AvoidedDaemons load_avoided_daemons(const state::Cluster& cluster) {
  return control::load_document<AvoidedDaemons>(cluster, kPlacementKind, kAvoidedDaemonsId).value_or(AvoidedDaemons());
}

std::vector<uint64_t> choose_safekeepers(const state::ClusterConfig& config, const AvoidedDaemons& avoided) {
  std::vector<uint64_t> candidates = config.active_safekeepers(), chosen;
  if (config.is_placement_manual()) return candidates;
  const auto node_of = [&](uint64_t id) { return config.find_node(config.find_safekeeper(id)->node); };
  std::erase_if(candidates, [&](uint64_t id) { return node_of(id) == nullptr; });
  std::map<state::NodeId, uint64_t> newest;
  for (const uint64_t id : candidates) newest[node_of(id)->id] = std::max(newest[node_of(id)->id], id);
  std::map<uint64_t, size_t> loads;
  bool has_quorums = false;
  for (const state::TenantConfig& tenant : config.tenants) {
    for (const state::TimelineConfig& timeline : tenant.timelines) {
      for (const uint64_t id : timeline.members) ++loads[id];
      has_quorums |= timeline.members.size() > 1;
    }
  }
  // Two members would stop commits when either fails, so a growing cluster goes from one to three.
  if (candidates.size() == 2 && newest.size() == 2 && !has_quorums)
    return {candidates[node_of(candidates[0])->status == state::NodeStatus::kDraining ||
                               avoided.down_safekeepers.contains(candidates[0])
                           ? 1
                           : 0]};
  const auto rank = [&](uint64_t id) {
    const state::NodeConfig* node = node_of(id);
    const auto in_zone = std::ranges::count(chosen, node->zone, [&](uint64_t other) { return node_of(other)->zone; });
    // The first two members must create the timeline now. The third can do so when it returns.
    const bool prevents_creation = avoided.down_safekeepers.contains(id) && chosen.size() + 1 < kTargetWalCopies;
    return std::tuple(prevents_creation, std::ranges::count(chosen, node, node_of),
                      node->status == state::NodeStatus::kDraining, avoided.safekeepers.contains(id), in_zone,
                      id != newest[node->id], loads[id]);
  };
  while (chosen.size() < kTargetWalCopies && !candidates.empty()) {
    const auto best = std::ranges::min_element(candidates, {}, rank);
    chosen.push_back(*best);
    candidates.erase(best);
  }
  std::ranges::sort(chosen);
  return chosen;
}

std::vector<uint64_t> responding_pageservers_for_new_shards(const state::Cluster& cluster) {
  std::vector<uint64_t> ids;
  for (const uint64_t id : pageservers_that_take_work(cluster)) {
    if (ids.size() < pg::kShardsMax && check_pageserver(cluster.config, id)) ids.push_back(id);
  }
  return ids;
}

Result<uint64_t> choose_pageserver_for_new_tenant(const state::Cluster& cluster) {
  for (const uint64_t id : pageservers_that_take_work(cluster)) {
    if (check_pageserver(cluster.config, id)) return id;
  }
  return choose_pageserver(cluster.config);
}

Status check_member_majority(const state::Cluster& cluster, const TenantTimelineId& id) {
  const state::TimelineConfig* timeline = cluster.config.find_timeline(id);
  return check_safekeeper_majority(cluster.config, timeline != nullptr ? timeline->members : std::vector<uint64_t>());
}

}  // namespace helium::clients
