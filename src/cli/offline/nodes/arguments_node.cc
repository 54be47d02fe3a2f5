// Declares `helium cluster enable` and `helium node`.

#include <fmt/format.h>

#include <iostream>
#include <thread>
#include <string>
#include <vector>

#include "cli/arguments.h"
#include "cli/offline/nodes/cluster_commands.h"
#include "cli/offline/nodes/node_commands.h"
#include "cli/remote/admin_command.h"
#include "common/base/output.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/node_rules.h"
#include "cli/offline/commands/commands.h"

namespace helium::cli {
namespace {

constexpr size_t kOwnTokenSizeMin = 32;

// Reads a token that the user has created from the standard input.
Result<std::string> read_own_token() {
  std::string token;
  std::getline(std::cin, token);
  token.erase(token.find_last_not_of(" \r") + 1);
  if (token.size() >= kOwnTokenSizeMin) return token;
  return fail(ErrorCode::kInvalid, fmt::format("a join token must have at least {} characters", kOwnTokenSizeMin),
              "Create one with 'openssl rand -hex 32'.");
}

bool is_server_lost(const Error& error) {
  return error.code == ErrorCode::kTimeout || error.code == ErrorCode::kUnavailable;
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
                                 [] { return with_etcd_options([] { return enable_nodes(first); }); });
  add_machine_options(command, first)->required();
  add_etcd_options(*command);
  add_finalize_command(line);

  CLI::App& group = *add_group(line.app, "node", "Manage the machines of a cluster.");
  static admin::TokenOptions token;
  static bool reads_token = false;
  command = add_action(line, group, "token", "Print a token with which one machine can join the cluster.",
                       AdminAction{[](const ApiClient& api) -> Status {
                         if (reads_token) {
                           HELIUM_ASSIGN(token.secret, read_own_token());
                         }
                         return HELIUM_CALL(api, print_join_token, token);
                       }});
  command
      ->add_option("--roles", token.roles,
                   "Roles that the node may have: all, or any of control, safekeeper, pageserver, compute and proxy.")
      ->capture_default_str();
  command->add_option("--expires-in", token.lifetime,
                      "Time for which the token is valid. Default: 1h, and no limit for a reusable token.");
  command->add_flag("--reusable", token.is_reusable, "Let any number of machines join with the token.");
  command->add_flag("--from-stdin", reads_token, "Read the token from the standard input instead of creating one.");
  command->add_option("--name", token.name, "Name of the token. An earlier token with that name is revoked.");
  add_action(line, group, "revoke-tokens", "Revoke all join tokens. Nodes that have joined are not affected.",
             HELIUM_ADMIN_ACTION(revoke_join_tokens));

  static JoinOptions join;
  command = add_action(line, group, "join", "Make this machine a node of a cluster, and start it.",
                       [] { return join_cluster(join); });
  command->add_option("control", join.control, "HOST[:PORT] of a control node.")->required();
  command->add_option("--token-file", join.token_file, "File with the output of 'helium node token'.")->required();
  command->add_option("--roles", join.roles, "Roles of the node. Default: all that the token allows.");
  command->add_flag(
      "--replace", join.replaces,
      "Remove the node with the same name and address first. Use it for a machine that has lost its disk.");
  add_machine_options(command, join.node);

  static std::string stop_timeout = "5min", ready_timeout = "0s";
  static bool cancels_stop = false;
  command = add_action(line, group, "prepare-stop",
                       "Move this node's work away, and wait until it can stop without failing a query.",
                       [] { return cancels_stop ? cancel_node_stop() : prepare_node_stop(stop_timeout); });
  command->add_option("--timeout", stop_timeout, "Time after which the command fails.")->capture_default_str();
  command->add_flag("--cancel", cancels_stop, "End the preparation, so that the node takes work again.");
  add_action(line, group, "ready", "Succeed if this node is running and has caught up.",
             [] { return wait_until_node_is_ready(ready_timeout); })
      ->add_option("--timeout", ready_timeout, "Time for which the command waits for that.")
      ->capture_default_str();

  static bool as_json = false;
  add_action(line, group, "list", "List the nodes, their health and their data.",
             AdminAction{[](const ApiClient& api) -> Status {
               if (api.is_remote()) return HELIUM_CALL(api, list_nodes, as_json);
               // Like `helium status`, it must work while there is no leader.
               HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
               return admin::list_nodes(cluster, as_json);
             }})
      ->add_flag("--json", as_json, "Print the output as JSON.");

  static std::string name;
  static bool does_not_wait = false, is_forced = false;
  const auto add_for_node = [&](const char* word, const char* description, const AdminAction& action) {
    CLI::App* added = add_action(line, group, word, description, action);
    added->add_option("node", name, "Name of the node.")->required();
    return added;
  };
  add_for_node("drain", "Move all data of a node to other nodes, and give it no new data. Queries continue.",
               AdminAction{[](const ApiClient& api) {
                 // A leader that is drained hands over, which ends its commands. The next leader then waits for the
                 // drain.
                 Status drained = HELIUM_CALL(api, drain_node, name, !does_not_wait);
                 for (int retries = 0; retries < 6 && !drained && is_server_lost(drained.error()); ++retries) {
                   std::this_thread::sleep_for(std::chrono::milliseconds(500));
                   drained = HELIUM_CALL(api, drain_node, name, !does_not_wait);
                 }
                 return drained;
               }})
      ->add_flag("--no-wait", does_not_wait, "Return without waiting until the node is empty.");
  add_for_node("undrain", "Let a drained node take data again.", HELIUM_ADMIN_ACTION(undrain_node, name));
  add_for_node("remove", "Remove a node from the cluster for good, and revoke its key.",
               HELIUM_ADMIN_ACTION(remove_node, name, is_forced))
      ->add_flag("--force", is_forced,
                 "Remove a node that has not been drained, such as a lost machine. Each branch must keep a majority of "
                 "its safekeepers.");
  add_action(line, group, "renew-key", "Replace a node's key now. Nodes also do that every 30 days.", [] {
    return renew_node_key(name);
  })->add_option("node", name, "Name of the node. Default: this machine.");
}

}  // namespace helium::cli
