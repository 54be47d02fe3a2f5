// Checks which commands can run on this node, and implements `helium node renew-key`.

#include <CLI/CLI.hpp>

#include "cli/remote/api_command.h"
#include "cli/remote/contexts.h"
#include "common/http/client.h"
#include "node/daemons/front.h"
#include "node/daemons/node_orders.h"
#include <algorithm>
#include <thread>
#include "cli/offline/nodes/node_commands.h"
#include "common/base/output.h"
#include "control/admin/nodes.h"
#include "control/store/keys.h"
#include "node/daemons/daemons.h"

namespace helium::cli {
namespace {

// The commands, and groups of commands, that need nothing but this machine's own daemons and files.
constexpr std::string_view kLocalCommands[] = {"init",
                                               "start",
                                               "stop",
                                               "restart",
                                               "status",
                                               "doctor",
                                               "logs",
                                               "admin bundle",
                                               "service",
                                               "completion",
                                               "context",
                                               "config get",
                                               "postgres",
                                               "admin layer",
                                               "node join",
                                               "node prepare-stop",
                                               "node ready",
                                               "node renew-key",
                                               "cluster restore",
                                               "admin safekeeper start",
                                               "admin safekeeper stop",
                                               "admin safekeeper dump",
                                               "admin safekeeper verify",
                                               "admin pageserver start",
                                               "admin pageserver stop",
                                               "admin pageserver restart",
                                               "admin pageserver status"};

constexpr Timeout kNodePollInterval{250};

Status request_renewal(const state::Cluster& cluster, const state::NodeConfig& node) {
  if (node.id != cluster.config.own_node) {
    HELIUM_TRY(check_has_control_role(cluster.config, "helium node renew-key " + node.name));
    HELIUM_TRY(http::expect_ok(http::request({node.host, node.port}, "POST", "/v1/renew_key")));
    return {};
  }
  if (!node::find_daemon(node::node_agent_daemon(cluster)))
    return fail(ErrorCode::kUnavailable, "this node is not running", "Run 'helium start'.");
  return node::request_key_renewal(cluster);
}

}  // namespace

Status check_has_control_role(const state::ClusterConfig& config, const std::string& command) {
  if (config.runs_role(state::NodeRole::kControl)) return {};
  return fail(ErrorCode::kInvalid, fmt::format("'{}' works only on the node that runs the control plane", command),
              fmt::format("Run it on {}.", config.control_addresses().at(0).host));
}

Status check_command_runs_here(const CLI::App& app) {
  const Result<state::Cluster> unopened = state::Cluster::locate();
  if (!unopened || !node::read_applied_orders(*unopened)) return {};
  std::string path;
  for (const CLI::App* command = &app; !command->get_subcommands().empty();) {
    command = command->get_subcommands().front();
    path += (path.empty() ? "" : " ") + command->get_name();
    if (std::ranges::count(kLocalCommands, path) > 0) return {};
  }
  if (selected_context(api_options().context).value_or("") != kLocalContext) return {};
  HELIUM_ASSIGN(const state::Cluster cluster, state::Cluster::open());
  return check_has_control_role(cluster.config, "helium " + path);
}

Status check_contact_with_control(const state::Cluster& cluster) {
  HELIUM_TRY(node::check_not_removed(cluster));
  const Result<std::string> body = http::expect_ok(
      http::request(node::node_agent_daemon(cluster).status, "GET", "/v1/last_report", "", std::chrono::seconds(5)));
  if (!body) return fail(ErrorCode::kUnavailable, "this node sends no reports", "Run 'helium start'.");
  HELIUM_ASSIGN(const auto last, node::decode_message<nlohmann::json>(*body));
  const std::string error = last.value("error", "");
  if (error.empty()) return {};
  return fail(ErrorCode::kUnavailable, "this node cannot report to the control plane: " + error,
              fmt::format("Check that Helium runs on {}, and the network between the two machines.",
                          cluster.config.control_addresses().at(0).host));
}

Status renew_node_key(const std::string& name) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_TRY(admin::check_has_network(cluster));
  HELIUM_TRY(node::check_not_removed(cluster));
  HELIUM_ASSIGN(
      const state::NodeConfig before,
      admin::find_named_node(cluster, name.empty() ? cluster.config.find_node(cluster.config.own_node)->name : name));
  HELIUM_TRY(request_renewal(cluster, before));
  print_progress("Waiting until all nodes accept the new key of node '{}' ...", before.name);
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  for (; std::chrono::steady_clock::now() < deadline; std::this_thread::sleep_for(kNodePollInterval)) {
    HELIUM_TRY(cluster.refresh());
    HELIUM_ASSIGN(const state::NodeConfig current, admin::find_named_node(cluster, before.name));
    if (std::ranges::count(current.keys, before.keys.front()) > 0) continue;
    if (cluster.config.runs_role(state::NodeRole::kControl)) {
      HELIUM_TRY(state::publish_trust(cluster));
      admin::warn_of_outdated_nodes(cluster);
    }
    print_line("Node '{}' has a new key, and its old key is revoked.", before.name);
    return {};
  }
  return fail(ErrorCode::kTimeout, fmt::format("node '{}' still uses its old key", before.name),
              "The renewal continues by itself when all nodes are up. Run 'helium node list' on a control node.");
}

}  // namespace helium::cli
