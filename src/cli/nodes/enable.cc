// Implements `helium cluster enable`.

#include <unistd.h>

#include "cli/commands/commands.h"
#include "cli/nodes/node_commands.h"
#include "common/auth/node_identity.h"
#include "common/base/output.h"
#include "control/nodes/node_rules.h"
#include "control/state/keys.h"

namespace helium::cli {

Result<node::JoinRequest> describe_this_machine(const NodeOptions& options) {
  char machine[256] = {};
  ::gethostname(machine, sizeof(machine) - 1);
  node::JoinRequest request{.version = HELIUM_VERSION, .name = options.name, .host = options.address};
  if (request.name.empty()) request.name = std::string(machine, std::strcspn(machine, "."));
  request.zone = options.zone.empty() ? request.name : options.zone;
  request.port = options.port;
  for (const std::string& label : options.labels) {
    const size_t equals = label.find('=');
    if (equals == 0 || equals == label.npos)
      return fail(ErrorCode::kInvalid, fmt::format("invalid label '{}': it must be NAME=VALUE", label));
    request.labels[label.substr(0, equals)] = label.substr(equals + 1);
  }
  if (const Result<Fd> listener = tcp_listen({options.address, 0}); !listener)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not an address of this machine", options.address),
                "Pass the host name or IP address at which the other nodes reach this machine with --address.");
  return request;
}

Status enable_nodes(const NodeOptions& options) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  HELIUM_ASSIGN(const node::JoinRequest machine, describe_this_machine(options));
  state::NodeConfig first{
      .name = machine.name, .host = machine.host, .port = machine.port, .zone = machine.zone, .labels = machine.labels};
  if (cluster.config.nodes.empty() || cluster.config.host != machine.host) {
    state::ClusterConfig trial = cluster.config;
    HELIUM_ASSIGN(const state::NodeId id, nodes::add_first_node(trial, first));
    HELIUM_TRY(stop_cluster(node::StopMode::kFast));
    HELIUM_ASSIGN(auth::NodeIdentity identity, auth::ensure_node_identity(state::keys_dir(cluster)));
    identity.id = id;
    HELIUM_TRY(auth::write_node_identity(state::keys_dir(cluster), identity));
    first.keys = {identity.key.public_key()};
    HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
      HELIUM_TRY(nodes::add_first_node(config, first));
      return {};
    }));
  }
  HELIUM_TRY(start_cluster(true));
  print_line("This machine is now node '{}'. To add another, run 'helium node token'.", first.name);
  return {};
}

}  // namespace helium::cli
