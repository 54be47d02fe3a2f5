#include "control/nodes/partial_failures.h"

#include <fmt/format.h>

namespace helium::nodes {
namespace {

// Returns the faulty nodes for each of whose `roles` enough healthy nodes remain.
std::set<state::NodeId> select_replaceable(const state::ClusterConfig& config, const RecentReports& reports,
                                           const std::set<state::NodeId>& faulty,
                                           std::initializer_list<state::NodeRole> roles) {
  std::set<state::NodeId> replaceable = faulty;
  for (const state::NodeRole role : roles) {
    if (replaceable.empty()) break;
    size_t all = 0, healthy = 0;
    for (const state::NodeConfig& each : config.nodes) {
      all += each.has_role(role);
      healthy += each.has_role(role) && reports.contains(each.id) && !faulty.contains(each.id) &&
                 reports.at(each.id).disk_error.empty();
    }
    const bool needs_majority = role == state::NodeRole::kControl || role == state::NodeRole::kSafekeeper;
    if (2 * healthy >= all + needs_majority) continue;
    for (const state::NodeConfig& each : config.nodes)
      if (each.has_role(role)) replaceable.erase(each.id);
  }
  return replaceable;
}

}  // namespace

std::set<state::NodeId> find_nodes_with_bad_disks(const state::ClusterConfig& config, const RecentReports& reports) {
  std::set<state::NodeId> bad;
  for (const auto& [id, report] : reports)
    if (report.disk.is_full() || report.disk.is_slow) bad.insert(id);
  using enum state::NodeRole;
  return select_replaceable(config, reports, bad, {kControl, kSafekeeper, kPageserver, kCompute});
}

std::set<state::NodeId> find_cut_off_nodes(const state::ClusterConfig& config, const RecentReports& reports) {
  std::set<state::NodeId> cut_off;
  for (const auto& [id, report] : reports) {
    size_t relays = 0, unreachable = 0;
    for (const state::NodeConfig& other : config.nodes) {
      if (other.id == id || !other.has_role(state::NodeRole::kCompute) || !reports.contains(other.id)) continue;
      ++relays;
      unreachable += !report.unreachable.empty() && report.unreachable.contains(fmt::format("relay-{}", other.id));
    }

    if ((relays >= 2 && unreachable == relays) || is_unreachable_for_all(reports, id, fmt::format("relay-{}", id)))
      cut_off.insert(id);
  }
  return select_replaceable(config, reports, cut_off, {state::NodeRole::kCompute, state::NodeRole::kProxy});
}

bool is_unreachable_for_all(const RecentReports& reports, state::NodeId node, const std::string& daemon) {
  return reports.size() >= 2 + reports.count(node) && std::ranges::all_of(reports, [&](const auto& each) {
           return each.first == node || each.second.unreachable.contains(daemon);
         });
}

bool lacks_store_alone(const state::ClusterConfig& config, const RecentReports& reports, state::NodeId node) {
  // After an outage, the nodes notice its end at different times.
  constexpr uint32_t kRecoverySeconds = 60;
  const uint32_t silent = reports.contains(node) ? reports.at(node).store_silent_seconds : 0;
  return silent >= kStoreSilentSeconds &&
         std::ranges::any_of(config.pageservers, [&](const state::PageserverConfig& each) {
           return reports.contains(each.node) &&
                  reports.at(each.node).store_working_seconds >= std::min(silent, kRecoverySeconds);
         });
}

}  // namespace helium::nodes
