// Declares `helium cluster enable` and `helium node`, and implements the commands that need only the state.

#include "cli/arguments.h"
#include "cli/nodes/node_commands.h"
#include "cli/text.h"
#include "common/base/output.h"
#include "common/base/quantity.h"
#include "common/http/client.h"
#include "control/nodes/join_tokens.h"

namespace helium::cli {
namespace {

struct TokenOptions {
  std::string roles = "all", lifetime = "1h";
};

Status check_has_nodes(const state::Cluster& cluster) {
  if (!cluster.config.nodes.empty()) return {};
  return fail(ErrorCode::kInvalid, "this cluster runs on one machine, and has no nodes",
              "Run 'helium cluster enable' to make this machine its first node.");
}

Status print_join_token(const state::Cluster& cluster, const TokenOptions& options) {
  HELIUM_TRY(check_has_nodes(cluster));
  HELIUM_ASSIGN(const state::NodeRoles roles, state::parse_node_roles(options.roles));
  HELIUM_ASSIGN(const uint64_t seconds, parse_duration(options.lifetime));
  const auto lifetime_ms = static_cast<state::UnixMillis>(1000 * std::min<uint64_t>(seconds, 365 * 86400));
  HELIUM_ASSIGN(const std::string token,
                nodes::create_join_token(cluster, {.roles = state::format_node_roles(roles),
                                                   .expires_at = state::unix_millis() + lifetime_ms}));
  print_progress("Save this token in a file on the new machine, and run 'helium node join {} --token-file FILE' there:",
                 to_string(HostPort{cluster.config.host, cluster.config.control.listen.http_port}));
  print_line("{}", token);
  return {};
}

Status list_nodes(const state::Cluster& cluster, bool as_json) {
  HELIUM_TRY(check_has_nodes(cluster));
  const HostPort control{cluster.config.host, cluster.config.control.listen.http_port};
  const nlohmann::json reports = nlohmann::json::parse(
      http::expect_ok(http::request(control, "GET", "/v1/node/reports")).value_or("{}"), nullptr, false);
  nlohmann::json list = nlohmann::json::array();
  std::vector<std::vector<std::string>> rows;
  for (const state::NodeConfig& each : cluster.config.nodes) {
    const auto received = reports.find(std::to_string(each.id));
    const bool is_up = received != reports.end() && received->at("age_ms") < 5000;
    list.push_back(each);
    list.back()["health"] = is_up ? "up" : "down";
    if (received != reports.end()) list.back()["report"] = received->at("report");
    rows.push_back({each.name, each.host, each.zone, state::format_node_roles(each.roles), is_up ? "up" : "down"});
  }
  fmt::print("{}", as_json ? list.dump(2) + "\n" : format_table({"NODE", "ADDRESS", "ZONE", "ROLES", "HEALTH"}, rows));
  return {};
}

CLI::Option* add_machine_options(CLI::App* command, NodeOptions& options) {
  command->add_option("--name", options.name, "Name of the node. Default: this machine's host name.");
  command->add_option("--zone", options.zone,
                      "Zone of the node. Nodes in different zones should not fail together. Default: the node's name.");
  command->add_option("--label", options.labels, "A label of the node, as NAME=VALUE. It may be repeated.");
  add_port_option(command, "--node-port", options.port, "Port of the node's agent.");
  return command->add_option("--address", options.address,
                             "Host name or IP address at which other nodes reach this one.");
}

}  // namespace

void add_node_commands(CommandLine& line) {
  static NodeOptions first;
  CLI::App* command = add_action(line, *line.app.get_subcommand("cluster"), "enable",
                                 "Make this machine the first node of a cluster that others can join. It restarts the "
                                 "cluster.",
                                 [] { return enable_nodes(first); });
  add_machine_options(command, first)->required();

  CLI::App& group = *add_group(line.app, "node", "Manage the machines of a cluster.");
  static TokenOptions token;
  command = add_action(line, group, "token", "Print a token with which one machine can join the cluster.",
                       [] { return with_open_cluster(print_join_token, token); });
  command->add_option("--roles", token.roles, "Roles that the node may have, separated by commas.")
      ->capture_default_str();
  command->add_option("--expires-in", token.lifetime, "Time for which the token is valid.")->capture_default_str();

  static JoinOptions join;
  command = add_action(line, group, "join", "Make this machine a node of a cluster, and start it.",
                       [] { return join_cluster(join); });
  command->add_option("control", join.control, "HOST[:PORT] of a control node.")->required();
  command->add_option("--token-file", join.token_file, "File with the output of 'helium node token'.")->required();
  command->add_option("--roles", join.roles, "Roles of the node. Default: all that the token allows.");
  add_machine_options(command, join.node);

  static bool as_json = false;
  add_action(line, group, "list", "List the nodes and their health.", [] {
    return with_open_cluster(list_nodes, as_json);
  })->add_flag("--json", as_json, "Print the output as JSON.");
}

}  // namespace helium::cli
