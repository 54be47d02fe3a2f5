#include "control/findings/zone_loss.h"

#include "control/core/computes/assignments.h"
#include "control/core/units/unit_meter.h"
#include "control/nodes/partial_failures.h"
#include "control/store/endpoint_records.h"

namespace helium::findings {
namespace {

// Returns true if the node is up, and its daemons whose names begin like this work.
bool could_take_over(const controller::NodeOverview& overview, const controller::NodeSummary& node,
                     std::string_view daemon) {
  const auto found = overview.reports.find(node.config.id);
  if (node.health == "down" || found == overview.reports.end() || found->second.disk.is_full()) return false;
  if (daemon == "pageserver" && found->second.store_silent_seconds >= nodes::kStoreSilentSeconds) return false;
  return std::ranges::any_of(found->second.daemons,
                             [&](const auto& each) { return each.is_healthy && each.name.starts_with(daemon); });
}

std::vector<std::string> find_missing_roles(const controller::NodeOverview& overview, const ZoneLossInput& input,
                                            const std::string& zone) {
  using enum state::NodeRole;
  std::vector<std::string> reasons;
  std::set<int> versions;  // Those that the zone's pageservers serve, and no remaining one has.
  for (const placement::ComputeView& each : input.computes)
    if (each.pageserver_zone == zone) versions.insert(each.pg_version);
  for (const auto& [role, daemon] :
       {std::pair(kControl, "control"), {kSafekeeper, "safekeeper"}, {kPageserver, "pageserver"}, {kProxy, "proxy"}}) {
    size_t all = 0, lost = 0, remaining = 0;
    for (const controller::NodeSummary& each : overview.nodes) {
      if (!each.config.has_role(role)) continue;
      ++all;
      lost += each.config.zone == zone;
      if (each.config.zone == zone || !could_take_over(overview, each, daemon)) continue;
      ++remaining;
      const auto view = std::ranges::find(input.nodes, each.config.id, &placement::ComputeNodeView::id);
      if (role == kPageserver)
        std::erase_if(versions,
                      [&](int version) { return view == input.nodes.end() || view->platforms.contains(version); });
    }
    // The end of a node's lease needs half of the safekeeper nodes.
    const size_t needed = role == kControl ? all / 2 + 1 : role == kSafekeeper ? (all + 1) / 2 : 1;
    if (lost > 0 && remaining < needed)
      reasons.push_back(fmt::format("only {} of {} nodes with the role {} would work", remaining, all, daemon));
    else if (role == kPageserver && !versions.empty())
      reasons.push_back(fmt::format("no pageserver would have PostgreSQL {}", *versions.begin()));
  }
  return reasons;
}

// Places the zone's endpoints as a failover would. Returns the others, by what the nodes lack.
std::map<std::string, std::vector<std::string>> find_stranded_endpoints(const state::ClusterConfig& config,
                                                                        const nodes::RecentReports& reports,
                                                                        ZoneLossInput input, const std::string& zone) {
  std::map<std::string, std::vector<std::string>> stranded;
  for (const placement::ComputeView& compute : input.computes) {
    const state::NodeConfig* const home = config.find_node(compute.node);
    if (home == nullptr || home->zone != zone || compute.is_temporary) continue;
    std::vector<placement::ComputeNodeView*> targets;
    for (placement::ComputeNodeView& each : input.nodes) targets.push_back(&each);
    const auto require = [&](const std::string& what, auto holds) {
      if (std::erase_if(targets, [&](const auto* node) { return !holds(*node); }) > 0 && targets.empty())
        stranded[what].push_back(compute.name);
    };
    const double units = input.needed_units[compute.name];
    require("with the role compute is up", [&](const auto& node) {
      return node.zone != zone && node.has_compute_role && !node.health.is_down() && reports.contains(node.id);
    });
    require(fmt::format("has PostgreSQL {} with '{}'", compute.pg_version, compute.platform),
            [&](const auto& node) { return placement::is_compatible(node, compute); });
    require("reaches its pageserver", [&](const auto& node) {
      return std::ranges::all_of(compute.pageservers, [&](uint64_t id) {
        const state::NodeConfig* const storage = config.find_node(config.find_pageserver(id)->node);
        return (storage != nullptr && storage->zone == zone) ||
               !reports.at(node.id).unreachable.contains(fmt::format("pageserver-{}", id));
      });
    });
    require("has enough capacity", [&](const auto& node) {
      return !input.free_units.contains(node.id) || input.free_units[node.id] >= units;
    });
    if (targets.empty()) continue;
    placement::ComputeNodeView* const chosen = std::ranges::min(targets, {}, &placement::ComputeNodeView::load);
    ++chosen->load;
    if (input.free_units.contains(chosen->id)) input.free_units[chosen->id] -= units;
  }
  return stranded;
}

}  // namespace

ZoneLossInput read_zone_loss_input(const state::Cluster& cluster) {
  constexpr int64_t kSleepingPerNode = 64;
  const control::ComputeNodeRecords records = control::load_compute_nodes(cluster);
  ZoneLossInput input{
      control::view_compute_nodes(cluster, records).value_or(std::vector<placement::ComputeNodeView>())};
  for (const placement::ComputeNodeView& node : input.nodes) {
    std::map<std::string, bool> is_running;
    for (const auto& found : {control::active_assignments_on(cluster, node.id),
                              control::assignments_on(cluster, node.id, kSleepingPerNode)})
      for (const control::Assignment& each : found.value_or(std::vector<control::Assignment>()))
        is_running[each.name] = each.is_running;
    for (const auto& [name, runs] : is_running) {
      const Result<state::Endpoint> endpoint = control::find_endpoint(cluster, name);
      if (!endpoint) continue;
      input.computes.push_back(control::view_compute(cluster, records, *endpoint));
      if (runs) input.needed_units[name] = endpoint->api_settings.min_units;
    }
    if (!cluster.config.compute_limits.enabled || !node.health.is_up()) continue;
    double& units = input.free_units[node.id];
    const Result<limits::MachineLoad> load = control::measure_node(cluster, node.id);
    while (load && !load->missing_for("", units + wire::kUnitsMin) && units < 100'000) units += wire::kUnitsMin;
  }
  return input;
}

void add_zone_loss_findings(const state::ClusterConfig& config, const controller::NodeOverview& overview,
                            const ZoneLossInput& input, Findings& findings) {
  std::set<std::string> zones;
  for (const controller::NodeSummary& each : overview.nodes)
    if (each.health != "down") zones.insert(each.config.zone);
  if (zones.size() < 2) return;
  for (const std::string& zone : zones) {
    std::vector<std::string> reasons = find_missing_roles(overview, input, zone);
    for (const auto& [reason, names] : find_stranded_endpoints(config, overview.reports, input, zone))
      reasons.push_back(fmt::format("endpoint {}{} could not move, because no other node {}", names[0],
                                    names.size() > 1 ? fmt::format(" and {} more", names.size() - 1) : "", reason));
    if (!reasons.empty())
      findings.add("zone_loss_unsafe", fmt::format("without zone '{}', {}", zone, fmt::join(reasons, "; ")));
  }
}

}  // namespace helium::findings
