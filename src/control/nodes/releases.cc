#include "control/nodes/releases.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "common/state/names.h"

namespace helium::nodes {
namespace {

std::string describe_outdated_daemons(const state::NodeConfig& node, const node::NodeReport& report) {
  return fmt::format("node '{}' still runs programs that have been replaced on its disk ({})", node.name,
                     fmt::join(report.outdated_daemons, ", "));
}

constexpr const char* kRestartNodeHint = "Run 'helium restart --keep-endpoints' on that node.";

}  // namespace

Status check_node_release(const state::ClusterConfig& config, const state::Release& release) {
  const Status fits = state::check_release_fits(release, config.cluster_version, "the node");
  return fits ? fits : fail(ErrorCode::kInvalid, fits.error().message, fits.error().hint);
}

Result<uint32_t> version_to_finalize(const state::ClusterConfig& config, const RecentReports& reports,
                                     const state::Release& own) {
  state::Release newest = own;
  for (const state::NodeConfig& each : config.nodes) {
    const auto found = reports.find(each.id);
    if (found == reports.end())
      return fail(ErrorCode::kInvalid,
                  fmt::format("the release of node '{}' is unknown, because it is down", each.name),
                  "Start the node with the new release, or remove it with 'helium node remove'.");
    if (found->second.cluster_version > newest.cluster_version)
      newest = {found->second.version, found->second.cluster_version};
  }
  const std::string hint = fmt::format("Install Helium {} there, and restart its daemons.", newest.name);
  for (const state::NodeConfig& each : config.nodes) {
    const node::NodeReport& report = reports.at(each.id);
    if (report.cluster_version < newest.cluster_version)
      return fail(ErrorCode::kInvalid, fmt::format("node '{}' still runs Helium {}", each.name, report.version), hint);
    if (!report.outdated_daemons.empty())
      return fail(ErrorCode::kInvalid, describe_outdated_daemons(each, report), kRestartNodeHint);
  }
  if (own.cluster_version < newest.cluster_version)
    return fail(ErrorCode::kInvalid, fmt::format("the leader's machine has the command of Helium {}", own.name), hint);
  return newest.cluster_version;
}

std::vector<std::string> describe_unfinished_upgrade(const state::ClusterConfig& config, const RecentReports& reports) {
  std::vector<std::string> warnings;
  std::map<std::string, std::vector<std::string>> nodes_by_release;
  bool are_all_newer = true;
  for (const state::NodeConfig& each : config.nodes) {
    const auto found = reports.find(each.id);
    are_all_newer &= found != reports.end() && found->second.cluster_version > std::max(config.cluster_version, 1u);
    if (found == reports.end()) continue;
    nodes_by_release[found->second.version].push_back(each.name);
    if (!found->second.outdated_daemons.empty())
      warnings.push_back(fmt::format("{}. {}", describe_outdated_daemons(each, found->second), kRestartNodeHint));
  }
  if (nodes_by_release.size() > 1) {
    std::vector<std::string> groups;
    for (const auto& [release, names] : nodes_by_release)
      groups.push_back(fmt::format("{} on {}", release, state::join_names(names)));
    warnings.push_back(
        fmt::format("the nodes run different releases ({}). Upgrade the older ones.", fmt::join(groups, "; ")));
  } else if (are_all_newer && !nodes_by_release.empty() && warnings.empty()) {
    warnings.push_back(fmt::format("all nodes run Helium {}, but the upgrade is not final. Run 'helium cluster "
                                   "finalize' when you no longer need to go back.",
                                   nodes_by_release.begin()->first));
  }
  return warnings;
}

}  // namespace helium::nodes
