// Implements `helium node list`, `drain`, `undrain` and `remove`, `helium endpoint move`, and `helium cluster
// placement` and `finalize`.

#include <algorithm>
#include <fmt/format.h>
#include <set>
#include <string>
#include <thread>

#include "common/base/ids.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/http/client.h"
#include "common/state/endpoint.h"
#include "common/state/notice.h"
#include "common/state/table.h"
#include "control/admin/commands.h"
#include "control/admin/nodes.h"
#include "control/controller/records.h"
#include "control/core/computes/compute_moves.h"
#include "control/features/backup/state_upload.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/node_removal.h"
#include "control/nodes/node_rules.h"
#include "control/nodes/orders.h"
#include "control/nodes/releases.h"
#include "control/store/endpoint_records.h"
#include "control/store/etcd/replica.h"

namespace helium::admin {
namespace {

constexpr Timeout kNodePollInterval{250};

Result<state::NodeId> set_node_status(state::Cluster& cluster, const std::string& name, state::NodeStatus status) {
  state::NodeId id = 0;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const state::NodeConfig node, find_named_node(cluster, name));
    id = node.id;
    config.find_node(id)->status = status;
    return {};
  }));
  return id;
}

// Waits for a status that reflects everything that has been committed before the call.
Result<placement::PlacementStatus> fetch_current_placement(const state::Cluster& cluster) {
  HELIUM_ASSIGN(const state::Revision revision, cluster.state().records().revision());
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  for (; std::chrono::steady_clock::now() < deadline; std::this_thread::sleep_for(kNodePollInterval)) {
    const Result<placement::PlacementStatus> status = controller::fetch_placement_status(cluster.config);
    if (!status && state::etcd::is_replica(cluster.dir())) continue;  // The leader may be changing.
    if (!status)
      return fail(ErrorCode::kUnavailable, "the control plane does not respond: " + status.error().message,
                  "Run 'helium start', and then this command again.");
    if (status->revision >= static_cast<int64_t>(revision)) return status;
  }
  return fail(ErrorCode::kTimeout, "the control plane's status of the nodes is out of date", "Check 'helium logs'.");
}

Result<placement::NodePlacement> placement_of(const placement::PlacementStatus& status, state::NodeId id) {
  const auto found = std::ranges::find(status.nodes, id, &placement::NodePlacement::id);
  if (found == status.nodes.end()) return fail(ErrorCode::kNotFound, "the node has been removed");
  return *found;
}

std::string describe_load(const placement::NodePlacement& node) {
  const auto count = [](uint64_t number, const char* one, const char* several) {
    return fmt::format("{} {}", number, number == 1 ? one : several);
  };
  const std::string storage =
      fmt::format("the WAL of {}, the pages of {}, and {}", count(node.timelines, "branch", "branches"),
                  count(node.tenants, "project", "projects"), count(node.secondaries, "secondary", "secondaries"));
  if (node.endpoints > 0) return count(node.endpoints, "running endpoint", "running endpoints") + ", " + storage;
  return node.timelines + node.tenants + node.secondaries == 0 ? "sleeping endpoints, or moves in progress" : storage;
}

Status wait_until_drained(const state::Cluster& cluster, state::NodeId id) {
  // The nodes that could take the data may only be starting, so a drain counts as blocked after this time.
  constexpr auto kBlockedTimeout = std::chrono::seconds(10);
  auto unblocked_at = std::chrono::steady_clock::now();
  std::set<std::string> printed;
  const auto print_once = [&](const std::string& text) {
    if (printed.insert(text).second) print_progress("{} ...", text);
  };
  for (;; std::this_thread::sleep_for(kNodePollInterval)) {
    HELIUM_TRY(state::check_not_interrupted());
    HELIUM_ASSIGN(const placement::PlacementStatus status, fetch_current_placement(cluster));
    HELIUM_ASSIGN(const placement::NodePlacement node, placement_of(status, id));
    if (!node.is_draining) return fail(ErrorCode::kExists, "another command has ended the drain");
    if (node.is_empty) return {};
    print_once(fmt::format("Node '{}' still has {}", node.name, describe_load(node)));
    for (const placement::MoveStatus& move : status.moves) {
      if (!move.error.empty()) print_once(fmt::format("{}: retrying after the error: {}", move.message, move.error));
    }
    const auto blocked = std::ranges::find(status.violations, "drain_blocked", &placement::ViolationStatus::rule);
    if (blocked == status.violations.end() || !status.moves.empty())
      unblocked_at = std::chrono::steady_clock::now();
    else if (std::chrono::steady_clock::now() - unblocked_at > kBlockedTimeout)
      return fail(
          ErrorCode::kUnavailable, blocked->message,
          fmt::format("{} The node stays draining until you run 'helium node undrain {}'.", blocked->hint, node.name));
  }
}

Status check_is_drained(const state::Cluster& cluster, const state::NodeConfig& node) {
  HELIUM_ASSIGN(const placement::PlacementStatus status, fetch_current_placement(cluster));
  HELIUM_ASSIGN(const placement::NodePlacement placed, placement_of(status, node.id));
  if (placed.is_empty) return {};
  return fail(ErrorCode::kInvalid, fmt::format("node '{}' still has {}", node.name, describe_load(placed)),
              fmt::format("Run 'helium node drain {}' first. If the machine is lost, use --force.", node.name));
}

// A leader that is draining hands over to another control node, if there is one that is not draining.
void wait_for_other_leader(const state::Cluster& cluster) {
  const auto can_lead = [](const state::NodeConfig& each) {
    return each.has_role(state::NodeRole::kControl) && each.status == state::NodeStatus::kActive;
  };
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(10);
  while (std::ranges::any_of(cluster.config.nodes, can_lead) && !state::etcd::is_follower(cluster.dir()) &&
         std::chrono::steady_clock::now() < deadline)
    std::this_thread::sleep_for(kNodePollInterval);
}

Status check_control_keeps_majority(const state::Cluster& cluster, const state::NodeConfig& removed) {
  size_t others = 0, up = 0;
  for (const controller::NodeSummary& each : controller::fetch_node_overview(cluster.config).nodes) {
    if (each.config.id == removed.id || !each.config.has_role(state::NodeRole::kControl)) continue;
    ++others;
    up += each.health == "up";
  }
  if (up > others / 2) return {};
  return fail(ErrorCode::kInvalid,
              fmt::format("without node '{}', only {} of the {} control nodes would be up", removed.name, up, others),
              "Start the other control nodes, or remove those that are lost first.");
}

Status change_placement_time(const std::string& text, uint64_t& seconds) {
  if (text.empty()) return {};
  HELIUM_ASSIGN(seconds, parse_duration(text));
  if (seconds > 365 * 86400) return fail(ErrorCode::kInvalid, fmt::format("'{}' is longer than a year", text));
  return {};
}

}  // namespace

Result<state::NodeConfig> find_named_node(const state::Cluster& cluster, const std::string& name) {
  HELIUM_TRY(check_has_network(cluster));
  return nodes::find_node_by_name(cluster.config, name);
}

Status check_has_network(const state::Cluster& cluster) {
  if (cluster.config.has_network()) return {};
  return fail(ErrorCode::kInvalid, "this cluster runs on one machine, and has no nodes with an address",
              "Run 'helium cluster enable' to give this machine one.");
}

void warn_of_outdated_nodes(state::Cluster& cluster) {
  if (const Status applied = nodes::wait_for_nodes(cluster, std::chrono::seconds(10)); !applied)
    print_progress("warning: {}. Each node applies it when it reaches the control plane again.",
                   applied.error().message);
}

json nodes_as_json(const controller::NodeOverview& overview) {
  json list = json::array();
  for (const controller::NodeSummary& each : overview.nodes) {
    list.push_back(each.config);
    list.back().update({{"health", each.health},
                        {"is_leader", each.is_leader},
                        {"timelines", each.placement.timelines},
                        {"tenants", each.placement.tenants},
                        {"secondaries", each.placement.secondaries},
                        {"endpoints", each.placement.endpoints},
                        {"report", each.report}});
  }
  return list;
}

std::string nodes_as_table(const controller::NodeOverview& overview) {
  std::vector<std::vector<std::string>> rows;
  std::set<std::string> releases;
  for (const controller::NodeSummary& each : overview.nodes) releases.insert(each.release());
  releases.erase("");
  for (const controller::NodeSummary& each : overview.nodes) {
    const auto count = [&](uint64_t number) { return each.placement.id == 0 ? "-" : std::to_string(number); };
    const state::NodeConfig& node = each.config;
    rows.push_back({node.name, node.host, node.zone,
                    node.roles == state::all_node_roles() ? "all" : state::format_node_roles(node.roles),
                    count(each.placement.timelines), count(each.placement.tenants), count(each.placement.endpoints),
                    each.describe_state()});
    if (releases.size() > 1 && !each.release().empty()) rows.back().back() += ", release " + each.release();
  }
  return state::format_table({"NODE", "ADDRESS", "ZONE", "ROLES", "BRANCHES", "PROJECTS", "RUNNING", "STATE"}, rows);
}

Status list_nodes(state::Cluster& cluster, bool as_json) {
  HELIUM_TRY(check_has_network(cluster));
  const controller::NodeOverview overview = controller::fetch_node_overview(cluster.config);
  print_to(stdout, "{}", as_json ? nodes_as_json(overview).dump(2) + "\n" : nodes_as_table(overview));
  return {};
}

Status drain_node(state::Cluster& cluster, const std::string& name, bool waits) {
  HELIUM_ASSIGN(const state::NodeId id, set_node_status(cluster, name, state::NodeStatus::kDraining));
  if (!waits) {
    print_line("Node '{}' is draining. Run 'helium node list' to see the progress.", name);
    return {};
  }
  print_progress("Draining node '{}'. The drain continues if you interrupt this command ...", name);
  if (id == cluster.config.own_node) wait_for_other_leader(cluster);
  HELIUM_TRY(wait_until_drained(cluster, id));
  print_line("Node '{}' is drained.", name);
  return {};
}

Status undrain_node(state::Cluster& cluster, const std::string& name) {
  HELIUM_TRY(set_node_status(cluster, name, state::NodeStatus::kActive));
  print_line("Node '{}' takes data again.", name);
  return {};
}

Status move_endpoint_to_node(state::Cluster& cluster, const std::string& endpoint, const std::string& node_name) {
  HELIUM_ASSIGN(const state::NodeConfig node, find_named_node(cluster, node_name));
  {
    const state::WaitNotice notice("the endpoint's transactions to end, and for its start");
    HELIUM_TRY(control::move_endpoint(cluster, endpoint, node.id));
  }
  HELIUM_ASSIGN(const state::Endpoint moved, control::load_endpoint(cluster, endpoint));
  print_line("Endpoint '{}' is on node '{}'.", endpoint, state::node_name_of(cluster.config, moved));
  return {};
}

Status remove_node(state::Cluster& cluster, const std::string& name, bool is_forced) {
  HELIUM_ASSIGN(const state::NodeConfig node, find_named_node(cluster, name));
  if (!is_forced && node.id != cluster.config.own_node) HELIUM_TRY(check_is_drained(cluster, node));
  HELIUM_TRY(cluster.refresh());
  const nodes::HasCopy has_copy = nodes::find_intact_copies(cluster.config);
  if (node.has_role(state::NodeRole::kControl) && node.id != cluster.config.own_node)
    HELIUM_TRY(check_control_keeps_majority(cluster, node));
  HELIUM_TRY(nodes::remove_node_from_cluster(cluster, node.id, has_copy));
  warn_of_outdated_nodes(cluster);
  print_line("Node '{}' was removed, and its key is revoked. On that machine, run 'helium stop', and delete the "
             "cluster directory.",
             name);
  if (node.has_role(state::NodeRole::kControl))
    print_progress("note: a control node has the keys that sign tokens and certificates. To replace them, run 'helium "
                   "auth rotate'.");
  const auto tokens = nodes::list_valid_join_tokens(cluster);
  if (tokens && std::ranges::any_of(*tokens, &nodes::JoinToken::is_reusable))
    print_progress("note: the machine can join again if it has a reusable token. To prevent that, run 'helium node "
                   "revoke-tokens'.");
  return {};
}

Status finalize_upgrade(state::Cluster& cluster) {
  if (!cluster.config.has_network()) {
    print_line("This cluster runs on one machine, where an upgrade is final at once.");
    return {};
  }
  const Result<nodes::RecentReports> reports = controller::fetch_recent_reports(cluster.config);
  if (!reports)
    return fail(ErrorCode::kUnavailable, "the control plane does not respond: " + reports.error().message,
                "Run 'helium start', and then this command again.");
  uint32_t before = 0;
  // The check runs under the lock, so that a node which has just joined is not overlooked.
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_ASSIGN(const uint32_t version, nodes::version_to_finalize(config, *reports, state::own_release()));
    before = config.cluster_version;
    config.cluster_version = std::max(before, version);
    return {};
  }));
  // A restore with the previous release must refuse the cluster too.
  if (const Status uploaded = backup::upload_state(cluster); !uploaded)
    return fail(ErrorCode::kUnavailable, uploaded.error().message, "Run the same command again.");
  warn_of_outdated_nodes(cluster);
  print_line("The upgrade to Helium {} {} final. The cluster version is {}.", state::own_release().name,
             before == cluster.config.cluster_version ? "was already" : "is now", cluster.config.cluster_version);
  return {};
}

Status configure_placement(state::Cluster& cluster, const PlacementOptions& options) {
  HELIUM_TRY(check_has_network(cluster));
  controller::Settings settings;
  HELIUM_TRY(cluster.update([&](state::ClusterConfig&) -> Status {
    HELIUM_ASSIGN(settings, controller::load_settings(cluster));
    const state::Document before = controller::settings_document(settings);
    HELIUM_TRY(change_placement_time(options.replace_after, settings.replace_after_seconds));
    HELIUM_TRY(change_placement_time(options.return_delay, settings.return_delay_seconds));
    HELIUM_TRY(change_placement_time(options.failover_window, settings.failover_window_seconds));
    if (options.pause || options.resume) settings.is_paused = options.pause;
    if (state::Document after = controller::settings_document(settings); after != before)
      cluster.stage(std::move(after));
    return {};
  }));
  if (options.as_json) {
    const HostPort control{cluster.config.host, cluster.config.control.listen.http_port};
    const Result<std::string> status = http::expect_ok(http::request(control, "GET", "/v1/placement"));
    if (!status)
      return fail(ErrorCode::kUnavailable, "the control plane does not respond: " + status.error().message,
                  "Start it with 'helium start'.");
    print_line("{}", *status);
    return {};
  }
  print_line("automatic moves  {}", settings.is_paused ? "paused" : "on");
  print_line("replace after    {}", format_duration(settings.replace_after_seconds));
  print_line("return delay     {}", format_duration(settings.return_delay_seconds));
  print_line("failover window  {}", format_duration(settings.failover_window_seconds));
  return {};
}

}  // namespace helium::admin
