// Implements `helium cluster enable`.

#include <netdb.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstring>

#include "cli/offline/commands/commands.h"
#include "cli/offline/nodes/node_commands.h"
#include "common/auth/node_identity.h"
#include "common/base/output.h"
#include "common/process/ports.h"
#include "common/state/endpoint.h"
#include "common/state/release.h"
#include "control/core/computes/node_calls.h"
#include "control/nodes/node_rules.h"
#include "control/store/endpoint_records.h"
#include "node/daemons/daemons.h"
#include <fmt/format.h>
#include <filesystem>
#include <optional>
#include <string>
#include "common/base/ids.h"
#include "control/election/etcd_member.h"
#include "control/store/etcd/external.h"
#include "control/store/etcd/replica.h"
#include "control/store/etcd/state_log.h"

namespace helium::cli {
namespace {

// Stops the cluster, and stores this machine as its first node. Returns the endpoints that were running.
Result<std::vector<state::Endpoint>> become_first_node(state::Cluster& cluster, state::NodeConfig first) {
  if (cluster.config.host != "127.0.0.1") first.labels.emplace(state::kEndpointHostLabel, cluster.config.host);
  state::ClusterConfig trial = cluster.config;
  HELIUM_ASSIGN(const state::NodeId id, nodes::set_first_address(trial, first));
  const char* const port_hint = "Choose another port with --node-port.";
  if (const std::optional<std::string> owner = state::port_owner(trial, first.port))
    return fail(ErrorCode::kExists, fmt::format("port {} belongs to {}", first.port, *owner), port_hint);
  HELIUM_TRY(process::wait_for_port({first.host, first.port}, "the node agent", port_hint));
  HELIUM_ASSIGN(const std::vector<state::Endpoint> endpoints, control::load_endpoints(cluster));
  std::vector<state::Endpoint> running = control::running_among(cluster, endpoints);

  print_line("Stopping the cluster, so that its daemons can move to {}.", first.host);
  HELIUM_TRY(tolerate_unclean_stop(stop_cluster_and_unit(node::StopMode::kFast)));
  print_line("Creating the key of node '{}'.", first.name);
  HELIUM_ASSIGN(auth::NodeIdentity identity, auth::ensure_node_identity(state::keys_dir(cluster)));
  identity.id = id;
  HELIUM_TRY(auth::write_node_identity(state::keys_dir(cluster), identity));
  first.keys = {identity.key.public_key()};
  HELIUM_TRY(cluster.update([&](state::ClusterConfig& config) -> Status {
    HELIUM_TRY(nodes::set_first_address(config, first));
    return {};
  }));
  return running;
}

// Completes the options, and checks that they can be used.
Result<state::etcd::ExternalEtcd> check_etcd_options(const state::Cluster& cluster, state::etcd::ExternalEtcd etcd) {
  if (node::has_etcd_member(cluster))
    return fail(ErrorCode::kInvalid, "this cluster already runs etcd itself, and cannot move to another etcd cluster",
                "Omit --etcd.");
  for (std::string* file : {&etcd.ca_file, &etcd.cert_file, &etcd.key_file}) {
    if (!file->empty()) *file = std::filesystem::absolute(*file).lexically_normal();
  }
  const bool has_state = state::etcd::is_replica(cluster.dir());
  HELIUM_ASSIGN(const auto stored, state::etcd::read_external_etcd(cluster.dir()));
  // The random part keeps clusters apart, including a restored cluster and its original.
  if (!etcd.prefix.ends_with('/')) etcd.prefix += '/';
  etcd.prefix = has_state && stored ? stored->prefix : fmt::format("{}{:016x}/", etcd.prefix, random_u64());
  HELIUM_TRY(state::etcd::check_external_etcd(etcd, has_state));
  return etcd;
}

}  // namespace

std::string default_node_name() {
  char machine[256] = {};
  ::gethostname(machine, sizeof(machine) - 1);
  return std::string(machine, std::strcspn(machine, "."));
}

std::string local_address_of(const Fd& socket) {
  sockaddr_storage address{};
  socklen_t size = sizeof(address);
  char host[NI_MAXHOST] = "";
  ::getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &size);
  ::getnameinfo(reinterpret_cast<sockaddr*>(&address), size, host, sizeof(host), nullptr, 0, NI_NUMERICHOST);
  return host;
}

Result<node::JoinRequest> describe_this_machine(const NodeOptions& options) {
  node::JoinRequest request{.version = state::own_release().name, .name = options.name, .host = options.address};
  request.cluster_version = state::own_release().cluster_version;
  if (request.name.empty()) request.name = default_node_name();
  request.zone = options.zone.empty() ? request.name : options.zone;
  request.port = options.port;
  for (const std::string& label : options.labels) {
    const size_t equals = label.find('=');
    if (equals == 0 || equals == label.npos)
      return fail(ErrorCode::kInvalid, fmt::format("invalid label '{}': it must be NAME=VALUE", label));
    request.labels[label.substr(0, equals)] = label.substr(equals + 1);
  }
  const char* const hint =
      "Pass the host name or IP address at which the other nodes reach this machine with --address.";
  const Result<Fd> listener = tcp_listen({options.address, 0});
  if (!listener)
    return fail(ErrorCode::kInvalid, fmt::format("'{}' is not an address of this machine", options.address), hint);
  // Debian's /etc/hosts gives the machine's own name the address 127.0.1.1.
  if (const std::string bound = local_address_of(*listener); bound.starts_with("127.") || bound == "::1")
    return fail(ErrorCode::kInvalid,
                fmt::format("other machines cannot reach '{}', which is {} here", options.address, bound), hint);
  return request;
}

Status enable_nodes(const NodeOptions& options, state::etcd::ExternalEtcd etcd) {
  HELIUM_ASSIGN(state::Cluster cluster, state::Cluster::open());
  if (!etcd.urls.empty()) {
    HELIUM_ASSIGN(etcd, check_etcd_options(cluster, etcd));
  }
  HELIUM_ASSIGN(const node::JoinRequest machine, describe_this_machine(options));
  std::vector<state::Endpoint> were_running;
  if (!cluster.config.has_network() || cluster.config.host != machine.host) {
    state::NodeConfig first{.name = machine.name, .host = machine.host, .port = machine.port, .zone = machine.zone};
    first.labels = machine.labels;
    HELIUM_ASSIGN(were_running, become_first_node(cluster, std::move(first)));
  }
  HELIUM_TRY(start_cluster_and_unit(true));
  HELIUM_TRY(cluster.load());
  // The start has left out the endpoints that suspend when they are idle.
  std::vector<std::string> names;
  for (const state::Endpoint& each : were_running) {
    if (!control::find_compute(cluster, each)) names.push_back(each.name);
  }
  HELIUM_TRY(HELIUM_CALL(ApiClient(), start_endpoints, names));
  print_line("This machine is now node '{}'. To add another, run 'helium node token'.",
             cluster.config.find_node(cluster.config.own_node)->name);
  if (etcd.urls.empty()) return {};
  HELIUM_TRY(
      election::install_etcd_member(cluster, {{state::etcd::kExternalFile, state::etcd::encode_external(etcd)}}));
  print_line("With several control nodes, the state is in the existing etcd cluster, under '{}'.", etcd.prefix);
  return {};
}

}  // namespace helium::cli
