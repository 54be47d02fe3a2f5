// Declares `helium node`, and the commands of `helium cluster` for several machines and for sandboxes.

#include <fmt/format.h>

#include <iostream>
#include <thread>
#include <string>

#include "cli/offline/commands/commands.h"
#include "cli/offline/nodes/node_commands.h"
#include "cli/prompt.h"
#include "common/base/output.h"
#include "control/nodes/join_tokens.h"
#include "control/nodes/node_rules.h"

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

// A leader that is drained hands over, which ends its commands. The next leader then waits for the drain.
Status drain_on_any_leader(const ApiClient& api, const std::string& name, bool waits) {
  for (int retries = 0;; ++retries) {
    const Status drained = HELIUM_CALL(api, drain_node, name, waits);
    if (drained || retries == 6 || !is_server_lost(drained.error())) return drained;
    std::this_thread::sleep_for(std::chrono::milliseconds(500));
  }
}

// Like `helium status`, it must work while there is no leader.
Status print_nodes(const ApiClient& api) {
  if (api.is_remote()) return HELIUM_CALL(api, list_nodes, api_options().as_json);
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  return admin::list_nodes(cluster, api_options().as_json);
}

Command with_machine_options(const Command& command, NodeOptions& options, int address_traits = 0) {
  return command.option("--name", options.name, "Name of the node. Default: this machine's host name.")
      .option("--zone", options.zone,
              "Zone of the node. Nodes in different zones should not fail together. Default: the node's name.")
      .option("--label", options.labels, "A label of the node, as NAME=VALUE. It may be repeated.")
      .option("--node-port", options.port, "Port of the node's agent.", kIsPort | kShowsDefault)
      .option("--address", options.address, "Host name or IP address at which other nodes reach this one.",
              address_traits);
}

void add_to_cluster_group(const Command& group) {
  static NodeOptions first;
  static state::etcd::ExternalEtcd etcd{.prefix = "/helium"};
  const Command enable = add_command(
      group, "enable", "Make this machine the first node of a cluster that others can join. It restarts the cluster.",
      [] { return enable_nodes(first, etcd); });
  with_machine_options(enable, first, kRequired)
      .option("--etcd", etcd.urls,
              "The https:// URLs of an existing etcd cluster, separated by commas. Default: Helium runs etcd on "
              "the control nodes.");
  enable.last_option()->delimiter(',');
  enable.option("--etcd-ca-file", etcd.ca_file, "File with the CA of etcd's certificates. Default: the system's CAs.")
      .needs("--etcd");
  enable.option("--etcd-cert-file", etcd.cert_file, "File with a client certificate for etcd.").needs("--etcd");
  enable.option("--etcd-key-file", etcd.key_file, "File with that certificate's key.").needs("--etcd");
  enable.needs("--etcd-cert-file").get()->get_option("--etcd-cert-file")->needs("--etcd-key-file");
  enable.option("--etcd-prefix", etcd.prefix, "Prefix of Helium's keys in etcd.", kShowsDefault).needs("--etcd");

  static admin::PlacementOptions placement;
  add_command(group, "finalize",
              "End a rolling upgrade after all nodes run the new release. You cannot go back afterwards.",
              HELIUM_ADMIN_ACTION(finalize_upgrade));
  add_command(group, "placement", "Show or change how a cluster on several machines reacts to failures.",
              HELIUM_ADMIN_ACTION(configure_placement, placement))
      .option("--replace-after", placement.replace_after,
              "Time after which a safekeeper or a secondary that is down is replaced, such as 5min.")
      .option("--return-delay", placement.return_delay,
              "Time for which a node gets no work after it has returned. It doubles with each recent failure.")
      .option("--failover-window", placement.failover_window,
              "After two failovers within this time, a project or endpoint waits as long again. 0s removes the "
              "limit.")
      .flag("--pause", placement.pause, "Begin no further moves or failovers.")
      .flag("--resume", placement.resume, "End a pause.")
      .excludes("--pause")
      .flag("--json", placement.as_json, "Print the nodes, the moves in progress and the violated rules as JSON.");
  add_command(
      group, "isolate",
      "Run each endpoint in its own sandbox from now on. This cannot be undone. It stops all endpoints, and empties their "
      "unlogged tables. See docs/operations/isolation.md.",
      HELIUM_ADMIN_ACTION(isolate_cluster, confirmation()))
      .deletion_flag();
}

void add_join_commands(const Command& group) {
  static admin::TokenOptions token;
  static bool reads_token = false;
  const AdminAction print_token{[](const ApiClient& api) -> Status {
    if (reads_token) {
      HELIUM_ASSIGN(token.secret, read_own_token());
    }
    return HELIUM_CALL(api, print_join_token, token);
  }};
  add_command(group, "token", "Print a token with which one machine can join the cluster.", print_token)
      .json_value("token")
      .option("--roles", token.roles,
              "Roles that the node may have: all, or any of control, safekeeper, pageserver, compute and proxy.",
              kShowsDefault)
      .option("--expires-in", token.lifetime,
              "Time for which the token is valid. Default: 1h, and no limit for a reusable token.")
      .flag("--reusable", token.is_reusable, "Let any number of machines join with the token.")
      .flag("--from-stdin", reads_token, "Read the token from the standard input instead of creating one.")
      .excludes("--json")
      .option("--name", token.name, "Name of the token. An earlier token with that name is revoked.");
  add_command(group, "revoke-tokens", "Revoke all join tokens. Nodes that have joined are not affected.",
              HELIUM_ADMIN_ACTION(revoke_join_tokens));

  static JoinOptions join;
  add_command(group, "join", "Make this machine a node of a cluster, and start it.", [] { return join_cluster(join); })
      .option("control", join.control, "HOST[:PORT] of a control node.", kRequired)
      .option("--token-file", join.token_file, "File with the output of 'helium node token'.", kRequired)
      .option("--roles", join.roles, "Roles of the node. Default: all that the token allows.")
      .flag("--replace", join.replaces,
            "Remove the node with the same name and address first. Use it for a machine that has lost its disk.");
  with_machine_options(group["join"], join.node);
}

}  // namespace

void add_node_commands(CommandLine& line) {
  static std::string name, stop_timeout = "5min", ready_timeout = "0s";
  static bool cancels_stop = false, does_not_wait = false, is_forced = false;
  add_to_cluster_group(line["cluster"]);
  const Command group = line.group("node", "Manage the machines of a cluster.");
  add_join_commands(group);
  add_command(group, "prepare-stop", "Move this node's work away, and wait until it can stop without failing a query.",
              [] { return cancels_stop ? cancel_node_stop() : prepare_node_stop(stop_timeout); })
      .option("--timeout", stop_timeout, "Time after which the command fails.", kShowsDefault)
      .flag("--cancel", cancels_stop, "End the preparation, so that the node takes work again.");
  add_command(group, "ready", "Succeed if this node is running and has caught up.", [] {
    return wait_until_node_is_ready(ready_timeout);
  }).option("--timeout", ready_timeout, "Time for which the command waits for that.", kShowsDefault);
  add_command(group, "list", "List the nodes, their health and their data.", AdminAction{print_nodes})
      .json_flag(api_options().as_json);

  const auto add = [&](const char* word, const char* description, const AdminAction& action) {
    return add_command(group, word, description, action).option("node", name, "Name of the node.", kRequired);
  };
  const AdminAction drain{[](const ApiClient& api) { return drain_on_any_leader(api, name, !does_not_wait); }};
  add("drain", "Move all data of a node to other nodes, and give it no new data. Queries continue.", drain)
      .flag("--no-wait", does_not_wait, "Return without waiting until the node is empty.");
  add("undrain", "Let a drained node take data again.", HELIUM_ADMIN_ACTION(undrain_node, name));
  add("remove", "Remove a node from the cluster for good, and revoke its key.",
      HELIUM_ADMIN_ACTION(remove_node, name, is_forced))
      .flag("--force", is_forced,
            "Remove a node that has not been drained, such as a lost machine. Each branch must keep a majority "
            "of its safekeepers.");
  add_command(group, "renew-key", "Replace a node's key now. Nodes also do that every 30 days.", [] {
    return renew_node_key(name);
  }).option("node", name, "Name of the node. Default: this machine.");
}

}  // namespace helium::cli
